//! Starts and ends an engine's process, and asks it single questions.

use crate::ENGINE_MARKER;
use crate::ipc::confinement::{Confinement, SANDBOX_EXIT};
use crate::ipc::pipes::Pipes;
use crate::ipc::protocol::{FRAME_BYTES_MAX, FromChild, ToChild, decode, encode, pieces, receive};
use messages::Label;
use messages::limits::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::io::{BufRead, BufReader, PipeReader, Read, Write, pipe};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::time::Duration;

/// A device on which llama.cpp computes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Its name in llama.cpp: `CUDA0`.
    pub name: Label<NAME_BYTES_MAX>,
    /// Its name by its manufacturer.
    pub description: Label<NAME_BYTES_MAX>,
    /// Its kind.
    pub kind: DeviceKind,
    /// Bytes of memory.
    pub total: u64,
    /// Bytes of it that are free.
    pub free: u64,
}

impl Device {
    /// Whether this is a GPU whose memory is the computer's main memory. llama.cpp lists Apple's
    /// GPUs like those with memory of their own.
    #[must_use]
    pub fn shares_memory(&self) -> bool {
        match self.kind {
            DeviceKind::Gpu => self.description.starts_with("Apple "),
            DeviceKind::Integrated => true,
            DeviceKind::Processor => false,
        }
    }
}

/// The kind of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceKind {
    /// A GPU with memory of its own, or one of Apple.
    Gpu,
    /// A GPU that uses the processor's memory.
    Integrated,
    /// The processor, or a library that computes on it.
    Processor,
}

/// The connections to a started child.
#[derive(Debug)]
pub struct Lines {
    /// Its process id.
    pub id: u32,
    /// Its standard input and output.
    pub pipes: Pipes,
    /// Its standard error.
    pub log: PipeReader,
}

/// Why an engine's process gave no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProcessError {
    /// It could not be started.
    #[error("{0}")]
    Start(String),
    /// This build has no engine.
    #[error("{0}")]
    Unsupported(&'static str),
    /// It exceeded its time or its memory.
    #[error("{0}")]
    TooCostly(&'static str),
    /// It cannot decode the file.
    #[error("{0}")]
    Rejected(String),
}

impl From<String> for ProcessError {
    fn from(why: String) -> Self {
        Self::Start(why)
    }
}

impl From<ProcessError> for String {
    fn from(error: ProcessError) -> Self {
        error.to_string()
    }
}

/// Starts the engine's process at once, for as long as this thread lives. `environment` are its
/// variables besides the allowlist.
pub fn spawn(
    command: &[String],
    environment: &[(String, String)],
) -> Result<(Child, Lines), ProcessError> {
    let mut words = command.iter().map(String::as_str).chain([ENGINE_MARKER]);
    let program = words.next().unwrap_or_default();
    let complaint = |error: std::io::Error| format!("the engine could not start: {error}");
    let (pipes, theirs) = Pipes::pair().map_err(complaint)?;
    let (log, errors) = pipe().map_err(complaint)?;
    let own = std::fs::read_link(OWN).unwrap_or_default();
    let program = running(program, own.to_str(), cfg!(feature = "portable"))?;
    let mut command = Command::new(program);
    command
        .args(words)
        .env_clear()
        .envs(environment.iter().map(|(name, value)| (name, value)))
        // Otherwise an abort starts a debugger and hangs.
        .env("GGML_NO_BACKTRACE", "1")
        .env("GOMP_SPINCOUNT", SPINS)
        .stderr(errors);
    // A key that interrupts the node at a terminal must not reach the child: the node handles it.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    #[cfg(windows)]
    std::os::windows::process::CommandExt::creation_flags(&mut command, OWN_GROUP);
    #[cfg(windows)]
    command.envs(std::env::vars_os().filter(|(name, _)| is_passed_on_windows(name)));
    let child = theirs
        .give(&mut command)
        .spawn()
        .map_err(|error| format!("the engine could not start: {program}: {error}"))?;
    let id = child.id();
    Ok((child, Lines { id, pipes, log }))
}

/// Whether the child gets this variable on Windows. Programs find their libraries by the first
/// ones, and the drivers of GPUs their caches of compiled shaders by the others.
#[cfg(any(windows, test))]
fn is_passed_on_windows(name: &std::ffi::OsStr) -> bool {
    let passed = "SYSTEMROOT SYSTEMDRIVE WINDIR PATH TEMP TMP \
                  LOCALAPPDATA APPDATA USERPROFILE PROGRAMDATA";
    passed.split(' ').any(|it| name.eq_ignore_ascii_case(it))
}

/// This process's own program under the path that stays, if `program` names it and another file has
/// taken its place since: both ends of the pipes are of one version. That does not help a program
/// with llama.cpp in files beside it, for they are of the new version too.
fn running<'a>(
    program: &'a str,
    own: Option<&str>,
    has_libraries: bool,
) -> Result<&'a str, String> {
    let replaced = own.and_then(|own| own.strip_suffix(" (deleted)"));
    match replaced == Some(program) {
        true if has_libraries => Err(REPLACED.to_owned()),
        true => Ok(OWN),
        false => Ok(program),
    }
}

/// The child's environment besides the variables that the user allows: where a GPU's driver keeps
/// the programs that it compiles at the first start, and their maximum size.
pub fn environment(allowed: &[(String, String)], cache: Option<&Path>) -> Vec<(String, String)> {
    let mut all = allowed.to_vec();
    let Some(cache) = cache else {
        // An engine without GPUs must not depend on their drivers. Linux' sandbox sees to that.
        let without = WITHOUT_GPUS.iter().filter(|_| !cfg!(target_os = "linux"));
        all.extend(without.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        return all;
    };
    if let Err(error) = std::fs::create_dir_all(cache) {
        // Without this folder, each start compiles them again.
        tracing::warn!("{}: {error}", cache.display());
    }
    let folder = cache.display().to_string();
    let folders = CACHE_FOLDERS.map(|name| (name, &*folder));
    let variables = folders.into_iter().chain(CACHE_SIZES);
    all.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    all
}

/// The devices on which llama.cpp can compute, each under its first name.
///
/// # Errors
/// Returns a sentence if llama.cpp does not say.
pub fn devices(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Vec<Device>, String> {
    let named = named_devices(command, environment)?.into_iter();
    let first = named.filter(|(_, is_repeated)| !is_repeated);
    Ok(first.map(|(device, _)| device).collect())
}

/// Asks llama.cpp for its devices, in a process that `command` starts, and for each whether it came
/// before under another name: several libraries can compute on one GPU. Querying a GPU's driver
/// takes memory of each GPU, and may crash. This process reads no model, so it keeps its
/// privileges: some drivers create their device files at the first query.
///
/// # Errors
/// Returns a sentence if that process does not start, or ends without an answer.
pub(crate) fn named_devices(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Vec<(Device, bool)>, String> {
    let list = |wait| ask_within(command, environment, &[ToChild::List], wait);
    // Downloads and split models ask too, and should not each wait minutes for a driver that hangs.
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    let waits = if HAS_FAILED.load(Relaxed) {
        &[ANSWER_WAIT][..]
    } else {
        &LIST_WAITS
    };
    let answer = patiently(waits, RETRY_PAUSE, list);
    HAS_FAILED.store(answer.is_err(), Relaxed);
    let answer = answer.and_then(|answer| {
        let FromChild::Devices(devices) = answer else {
            return Err("it sent an unexpected reply".to_owned());
        };
        Ok(devices.into_vec())
    });
    answer.map_err(|why| format!("llama.cpp could not list the devices: {why}"))
}

/// Makes an attempt with each of these waits, until one succeeds.
fn patiently<T>(
    waits: &[Duration],
    pause: Duration,
    mut attempt: impl FnMut(Duration) -> Result<T, String>,
) -> Result<T, String> {
    let mut last = None;
    for wait in waits {
        if let Some(why) = &last {
            tracing::warn!("asking the graphics driver again: {why}");
            std::thread::sleep(pause);
        }
        match attempt(*wait) {
            Ok(answer) => return Ok(answer),
            Err(why) => last = Some(why),
        }
    }
    Err(last.unwrap_or_default())
}

/// Asks what keeps an engine's process from harm here. That process drops its privileges for it.
///
/// # Errors
/// Returns a sentence if that process does not start, or ends without an answer.
pub fn confinement(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Confinement, String> {
    ask(command, environment, &[ToChild::Confine])?.try_into()
}

/// The text of a document, of at most `most` bytes, and what it lacks. A confined process that
/// `command` starts reads it.
pub fn read_document(
    command: &[String],
    file: &[u8],
    most: usize,
) -> Result<(String, Vec<String>), ProcessError> {
    if !crate::HAS_LLAMA || command.is_empty() {
        return Err(ProcessError::Unsupported(
            "mesh-node was built without support for documents",
        ));
    }
    let length = file.len();
    let frames = std::iter::once(ToChild::Document { length, most }).chain(pieces(file));
    let answer = ask(command, &[], &frames.collect::<Vec<_>>());
    let answer = answer.inspect_err(|why| tracing::warn!("a document could not be read: {why}"));
    let Ok(FromChild::Document(read)) = answer else {
        return Err(ProcessError::TooCostly(
            "reading the document takes too much time or memory. Send only part of it",
        ));
    };
    read.map_err(ProcessError::Rejected)
}

/// A picture as a JPEG. A confined process that `command` starts decodes it.
pub fn convert_picture(command: &[String], file: &[u8]) -> Result<Vec<u8>, ProcessError> {
    if !crate::HAS_LLAMA || command.is_empty() {
        return Err(ProcessError::Unsupported(
            "This build of mesh-node cannot convert pictures.",
        ));
    }
    let frames = std::iter::once(ToChild::Picture(file.len())).chain(pieces(file));
    let answer = ask(command, &[], &frames.collect::<Vec<_>>());
    let answer = answer.inspect_err(|why| tracing::warn!("a picture was not converted: {why}"));
    let Ok(FromChild::Picture(jpeg)) = answer else {
        return Err(ProcessError::TooCostly(
            "The picture takes too much time or memory. Send a smaller one.",
        ));
    };
    jpeg.map(Into::into).map_err(ProcessError::Rejected)
}

/// Starts an engine's process for one question.
fn ask(
    command: &[String],
    environment: &[(String, String)],
    question: &[ToChild],
) -> Result<FromChild, String> {
    ask_within(command, environment, question, ANSWER_WAIT)
}

fn ask_within(
    command: &[String],
    environment: &[(String, String)],
    question: &[ToChild],
    wait: Duration,
) -> Result<FromChild, String> {
    let (mut child, lines) = spawn(command, environment)?;
    let (sender, answer) = mpsc::channel();
    let answer = std::thread::scope(|scope| {
        scope.spawn(|| sender.send(exchange(&lines.pipes, question)).is_ok());
        let (soon, later) = (wait.min(ANSWER_WAIT), wait.saturating_sub(ANSWER_WAIT));
        let answer = answer.recv_timeout(soon).or_else(|_| {
            if !later.is_zero() {
                tracing::warn!(
                    "waiting up to {} s more for the graphics driver",
                    later.as_secs()
                );
            }
            answer.recv_timeout(later)
        });
        answer.unwrap_or_else(|_| {
            // Its end wakes the thread.
            let _ = child.kill();
            Err("it took too long".to_owned())
        })
    });
    let ended = leave(&mut child);
    answer.map_err(|why| format!("{why}; it {ended}: {}", last_line(lines.log)))
}

/// Reads a process's log to its end, and returns the last line.
pub fn last_line(log: impl Read) -> String {
    let (mut log, mut last) = (BufReader::new(log), String::new());
    loop {
        let mut line = Vec::new();
        match (&mut log).take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
            Ok(1..) => String::from_utf8_lossy(line.trim_ascii())
                .as_ref()
                .clone_into(&mut last),
            Ok(0) | Err(_) => return last,
        }
    }
}

fn exchange(mut pipes: &Pipes, question: &[ToChild]) -> Result<FromChild, String> {
    for frame in question {
        let written = pipes.write_all(&encode(frame)?);
        written.map_err(|error| error.to_string())?;
    }
    let body = receive(pipes, FRAME_BYTES_MAX)?.ok_or("failed to fill whole buffer")?;
    Ok(decode(&body)?)
}

/// Kills the child if it is alive, and collects its exit status in any case.
pub fn leave(child: &mut Child) -> Ending {
    // This fails only if the child has ended.
    let _ = child.kill();
    child.wait().map_or(Ending::Unknown, Ending::of)
}

/// How a process has ended. Its text continues a sentence about the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Ending {
    /// It could not enter its sandbox.
    #[error("could not start in its sandbox")]
    NoSandbox,
    /// The filter of system calls killed it.
    #[error("could not start in its sandbox: one of its system calls was blocked")]
    BlockedCall,
    /// SIGKILL, which the system sends when memory runs out.
    #[error("was ended by signal 9")]
    Killed,
    /// Another signal.
    #[error("was ended by signal {0}")]
    Signal(i32),
    /// An exception of Windows. Their numbers are known in hexadecimal.
    #[error("exited with {0:#x}")]
    Exception(i32),
    /// Its exit code.
    #[error("exited with {0}")]
    Code(i32),
    /// There is no exit status: it may be waiting for a device.
    #[default]
    #[error("did not exit")]
    Unknown,
}

impl Ending {
    fn of(status: ExitStatus) -> Self {
        #[cfg(unix)]
        if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
            return match signal {
                libc::SIGSYS => Self::BlockedCall,
                libc::SIGKILL => Self::Killed,
                _ => Self::Signal(signal),
            };
        }
        match status.code() {
            Some(SANDBOX_EXIT) => Self::NoSandbox,
            Some(code @ ..0) => Self::Exception(code),
            Some(code) => Self::Code(code),
            None => Self::Unknown,
        }
    }
}

/// What keeps Vulkan's loader and Metal from starting a driver.
const WITHOUT_GPUS: [(&str, &str); 2] = [
    ("VK_LOADER_DRIVERS_DISABLE", "*"),
    ("GGML_METAL_DEVICES", "0"),
];
/// Where drivers keep compiled programs.
const CACHE_FOLDERS: [&str; 3] = [
    "XDG_CACHE_HOME",
    "CUDA_CACHE_PATH",
    "__GL_SHADER_DISK_CACHE_PATH",
];
/// A quarter of a gibibyte, in the notation of each driver: several times what llama.cpp's programs
/// take.
const CACHE_SIZES: [(&str, &str); 3] = [
    ("MESA_SHADER_CACHE_MAX_SIZE", "256M"),
    ("CUDA_CACHE_MAXSIZE", "268435456"),
    ("__GL_SHADER_DISK_CACHE_SIZE", "268435456"),
];
/// How often a thread of llama.cpp checks whether the others have finished before it sleeps: for
/// about as long as a wake-up takes. OpenMP's default is dozens of times as much. On a computer
/// with other work, each thread then takes the time that the others need, and answers take twice as
/// long.
const SPINS: &str = "4000";
/// `CREATE_NEW_PROCESS_GROUP` and `CREATE_NO_WINDOW`.
#[cfg(windows)]
const OWN_GROUP: u32 = 0x200 | 0x0800_0000;
/// This process's program, also where its file has been replaced.
const OWN: &str = "/proc/self/exe";
const REPLACED: &str = "another version of mesh-node has been installed. Restart mesh-node";
/// A large document takes seconds.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
/// The first query of the GPUs can take minutes: a virus scanner reads the libraries, or Metal
/// compiles its shaders. Both keep their results, so a second attempt needs less.
const LIST_WAITS: [Duration; 2] = [Duration::from_secs(120), Duration::from_secs(60)];
/// A driver may still be starting when a user logs in.
const RETRY_PAUSE: Duration = Duration::from_secs(if cfg!(feature = "gpu") { 5 } else { 0 });
/// Of a longer line, only the end is shown.
const LINE_BYTES_MAX: u64 = 4_096;

#[cfg(test)]
mod tests {
    use super::{LIST_WAITS, OWN, REPLACED, patiently, running};

    #[test]
    fn a_slow_driver_is_waited_for_and_a_failed_one_is_asked_again() {
        // The seconds that each attempt needs; nothing for a crash.
        for (needs, expected) in [
            ([Some(1), None], Ok(0)),
            ([Some(100), None], Ok(0)),
            ([None, Some(1)], Ok(1)),
            ([Some(150), Some(40)], Ok(1)),
            ([None, Some(999)], Err("no".to_owned())),
        ] {
            let mut attempts = needs.into_iter().enumerate();
            let found = patiently(&LIST_WAITS, std::time::Duration::ZERO, |wait| {
                let (at, needs) = attempts.next().unwrap();
                let is_in_time = needs.is_some_and(|it| it <= wait.as_secs());
                is_in_time.then_some(at).ok_or_else(|| "no".to_owned())
            });
            assert_eq!(found, expected, "{needs:?}");
        }
    }

    #[test]
    fn on_windows_drivers_find_their_caches_and_no_secret_is_passed() {
        let names = ["SystemRoot", "LocalAppData", "APPDATA", "HF_TOKEN", ""];
        let passed = names.map(|name| super::is_passed_on_windows(name.as_ref()));
        assert_eq!(passed, [true, true, true, false, false]);
    }

    #[test]
    fn an_engine_is_of_the_version_of_its_node() {
        let program = "/usr/bin/mesh-node";
        let replaced = Some("/usr/bin/mesh-node (deleted)");
        assert_eq!(running(program, Some(program), true).unwrap(), program);
        assert_eq!(running(program, replaced, false).unwrap(), OWN);
        assert_eq!(running(program, replaced, true).unwrap_err(), REPLACED);
        // Somebody chose another one.
        assert_eq!(running("/bin/other", replaced, true).unwrap(), "/bin/other");
    }
}
