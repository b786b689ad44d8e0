//! Hands this process over to a newer version of the program, or to its copy at a fixed path.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};

/// Continues as another program. Returns only if that fails.
#[cfg(unix)]
pub(crate) fn continue_as(program: &Path, arguments: Vec<OsString>) -> io::Result<ExitCode> {
    use std::os::unix::process::CommandExt;
    Err(Command::new(program).args(arguments).exec())
}

/// Windows cannot replace a process, so this one waits for the other and passes its exit code on.
#[cfg(windows)]
pub(crate) fn continue_as(program: &Path, arguments: Vec<OsString>) -> io::Result<ExitCode> {
    // Killing this process must kill the other, but Ctrl-C must leave it time to stop.
    let _child = platform::windows::job::Descendants::hold();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build()?;
    let _ignored = runtime.block_on(async { crate::signals::StopSignals::new(true) })?;
    let code = Command::new(program).args(arguments).status()?.code();
    let code = code.and_then(|it| u8::try_from(it).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Runs the command line with the current version, unless that is this one.
pub(crate) fn run_current() -> Option<io::Result<ExitCode>> {
    let package = update::Package::of(crate::file::own_program().ok()?).ok()?;
    let arguments = std::env::args_os().skip(1).collect();
    let program = package.successor().transpose()?;
    Some(program.and_then(|it| continue_as(&it, arguments)))
}

/// Runs the command line from the fixed path, unless this process does or there is none.
pub(crate) fn run_at_fixed_path() -> Option<io::Result<ExitCode>> {
    let program = crate::file::own_program().ok()?;
    let package = update::Package::of(program).ok()?;
    if package.fixed_path() == platform::files::whole(&std::env::current_exe().ok()?).ok() {
        return None;
    }
    let copy = package.copy_to_fixed_path(program).transpose()?;
    Some(copy.and_then(|it| continue_as(&it, std::env::args_os().skip(1).collect())))
}
