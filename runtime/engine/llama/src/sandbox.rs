//! Drops the engine process's privileges before it reads an untrusted file.
//!
//! On Linux it can read its models and system information, has no access to other files, sockets,
//! programs or processes, and dies with its parent. A sandbox profile does nearly the same on
//! macOS. On Windows a job object stops it from starting programs, but not from accessing the
//! user's files.

use models::ipc::confinement::{Confinement, SANDBOX_EXIT};
use models::ipc::protocol::Setup;
use std::fs::File;
use std::io::Write;
use std::time::Duration;

#[cfg(target_os = "linux")]
mod linux;

/// Closes every descriptor but the standard streams. The sandbox does not restrict open ones, and a
/// node passes on those that its own parent left open. Call it before opening any.
pub(super) fn close_inherited() {
    #[cfg(unix)]
    #[expect(unsafe_code, reason = "it closes descriptors that nothing here owns")]
    // SAFETY: this process has neither opened a file nor started a thread yet.
    unsafe {
        close_fds::close_open_fds(3, &[]);
    }
}

/// Requests a kill signal when the parent's thread exits. If it has already exited, the next read
/// finds the pipe closed; other systems rely on that alone.
pub(super) fn follow_parent() -> Result<(), String> {
    #[cfg(target_os = "linux")]
    linux::follow_parent()
        .map_err(|error| format!("could not set the parent-death signal: {error}"))?;
    Ok(())
}

/// Drops all privileges not needed for `setup`, including for future threads, and returns the
/// enforced restrictions. If the sandbox fails or blocks the model files, exits with a code that
/// the parent recognises.
pub(super) fn enter(setup: &Setup) -> Confinement {
    if setup.is_unconfined {
        return Confinement::default();
    }
    checked(setup, confine).unwrap_or_else(|why| {
        log(&why);
        std::process::exit(SANDBOX_EXIT)
    })
}

/// Confines the process and checks that its model files are still readable.
fn checked(
    setup: &Setup,
    confine: impl FnOnce(&Setup) -> Result<Confinement, String>,
) -> Result<Confinement, String> {
    let readable: Vec<&String> = setup
        .files
        .iter()
        .filter(|it| File::open(it).is_ok())
        .collect();
    let confinement = confine(setup)?;
    for file in readable {
        if File::open(file).is_err_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied) {
            return Err(format!("it may not read {file}"));
        }
    }
    Ok(confinement)
}

fn confine(setup: &Setup) -> Result<Confinement, String> {
    #[cfg(target_os = "linux")]
    return linux::enter(setup);
    #[cfg(not(target_os = "linux"))]
    Ok(others(setup))
}

#[cfg(target_os = "macos")]
fn others(setup: &Setup) -> Confinement {
    use platform::macos::{confine, profile};
    // A multi-part model's files may be symlinks, and the sandbox checks their targets.
    let files: Vec<_> = setup.files.iter().map(std::path::PathBuf::from).collect();
    let real = files
        .iter()
        .filter_map(|file| platform::files::whole(file).ok());
    let files: Vec<_> = real.chain(files.iter().cloned()).collect();
    let mut found = Confinement::default();
    let program = std::env::current_exe().and_then(|own| platform::files::whole(&own));
    match confine(&profile(&files, program.ok().as_deref())) {
        Ok(()) => {
            found.holds("reads none of its user's files but its models, and writes only caches");
            found.holds("opens no connection, and starts no program");
        }
        Err(why) => found.lacks(format!("macOS could not sandbox it: {why}")),
    }
    found.lacks("macOS does not limit the memory of chat templates");
    found
}

#[cfg(windows)]
fn others(_setup: &Setup) -> Confinement {
    let mut found = Confinement::default();
    match platform::windows::job::confine(None) {
        Ok(()) => found.holds("starts no program"),
        Err(error) => found.lacks(format!("Windows could not restrict it: {error}")),
    }
    found.lacks("Windows lets it read its user's files and open connections");
    found
}

/// Limits this process's data memory.
pub(super) fn limit_memory(bytes: u64) -> Result<(), String> {
    let text = |error: std::io::Error| format!("could not set a limit: {error}");
    #[cfg(target_os = "linux")]
    linux::limit_memory(bytes).map_err(|error| text(error.into()))?;
    #[cfg(windows)]
    platform::windows::job::confine(Some(bytes)).map_err(text)?;
    let _ = (bytes, text);
    Ok(())
}

/// Writes one line to the parent's log.
pub(super) fn log(line: &str) {
    // If the log is closed, the error cannot be reported.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The process's CPU time, excluding the calling thread.
pub(super) fn others_time() -> Duration {
    #[cfg(target_os = "linux")]
    return linux::others_time();
    // Other systems use elapsed time, so a computation always appears to make progress.
    #[cfg(not(target_os = "linux"))]
    {
        static BEGIN: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
        BEGIN.get_or_init(super::heartbeat::now).elapsed()
    }
}

/// Exits immediately, so that llama.cpp's destructors cannot race with a computation.
pub(super) fn end() -> ! {
    // An abort would be reported as a crash, so it is only the fallback.
    #[cfg(unix)]
    let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    #[cfg(windows)]
    platform::windows::job::end();
    #[cfg(unix)]
    std::process::abort()
}
