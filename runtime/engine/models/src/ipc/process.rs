//! Spawns and stops engine processes, and runs one-shot queries in them.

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

/// A llama.cpp compute device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// The llama.cpp device name, such as `CUDA0`.
    pub name: Label<NAME_BYTES_MAX>,
    /// The manufacturer's product name.
    pub description: Label<NAME_BYTES_MAX>,
    /// The device type.
    pub kind: DeviceKind,
    /// Total memory in bytes.
    pub total: u64,
    /// Free memory in bytes.
    pub free: u64,
    /// A digest of this program and of the drivers that it has loaded.
    pub software: u64,
}

impl Device {
    /// Whether this GPU uses unified memory. llama.cpp reports Apple GPUs as discrete.
    #[must_use]
    pub fn shares_memory(&self) -> bool {
        match self.kind {
            DeviceKind::Gpu => self.description.starts_with("Apple "),
            DeviceKind::Integrated => true,
            DeviceKind::Processor => false,
        }
    }
}

/// The type of a compute device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceKind {
    /// A discrete GPU, or an Apple GPU.
    Gpu,
    /// An integrated GPU that uses system RAM.
    Integrated,
    /// The CPU, or a library that runs on it.
    Processor,
}

/// The pipes to a spawned child.
#[derive(Debug)]
pub struct Lines {
    /// The process id.
    pub id: u32,
    /// The child's stdin and stdout.
    pub pipes: Pipes,
    /// The child's stderr.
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

/// Spawns an engine process that is tied to the lifetime of the calling thread. `environment` holds
/// variables in addition to the allowlist.
pub fn spawn(
    command: &[String],
    environment: &[(String, String)],
) -> Result<(Child, Lines), ProcessError> {
    let mut words = command.iter().map(String::as_str).chain([ENGINE_MARKER]);
    let program = words.next().unwrap_or_default();
    let complaint = |error: std::io::Error| format!("the engine could not start: {error}");
    let (pipes, theirs) = Pipes::pair().map_err(complaint)?;
    let (log, errors) = pipe().map_err(complaint)?;
    let own = std::fs::read_link(SELF_EXE).unwrap_or_default();
    let program = running(program, own.to_str(), cfg!(feature = "portable"))?;
    let mut command = Command::new(program);
    command
        .args(words)
        .env_clear()
        .envs(environment.iter().map(|(name, value)| (name, value)))
        // Otherwise, an abort launches a debugger and hangs.
        .env("GGML_NO_BACKTRACE", "1")
        .env("GOMP_SPINCOUNT", SPIN_COUNT)
        .stderr(errors);
    // Ctrl-C in a terminal must reach only the node, which handles it.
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

/// Whether the child inherits this variable on Windows. The first ones locate libraries, and the
/// rest locate GPU shader caches.
#[cfg(any(windows, test))]
fn is_passed_on_windows(name: &std::ffi::OsStr) -> bool {
    let passed = "SYSTEMROOT SYSTEMDRIVE WINDIR PATH TEMP TMP \
                  LOCALAPPDATA APPDATA USERPROFILE PROGRAMDATA";
    passed.split(' ').any(|it| name.eq_ignore_ascii_case(it))
}

/// Picks the executable so that parent and child have the same version. If `program` was replaced
/// on disk, returns a stable path to the running binary. Fails if llama.cpp is in separate
/// libraries, since those were replaced too.
fn running<'a>(
    program: &'a str,
    own: Option<&str>,
    has_libraries: bool,
) -> Result<&'a str, String> {
    let replaced = own.and_then(|own| own.strip_suffix(" (deleted)"));
    match replaced == Some(program) {
        true if has_libraries => Err(REPLACED.to_owned()),
        true => Ok(SELF_EXE),
        false => Ok(program),
    }
}

/// Builds the child's environment: the variables that the user allows, plus the location and size
/// limit of the GPU driver's kernel cache.
pub fn environment(allowed: &[(String, String)], cache: Option<&Path>) -> Vec<(String, String)> {
    let mut all = allowed.to_vec();
    let Some(cache) = cache else {
        // A CPU-only engine must not load GPU drivers. On Linux, the sandbox enforces this.
        let without = WITHOUT_GPUS.iter().filter(|_| !cfg!(target_os = "linux"));
        all.extend(without.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        return all;
    };
    if let Err(error) = std::fs::create_dir_all(cache) {
        // Without this directory, kernels are recompiled at every start.
        tracing::warn!("{}: {error}", cache.display());
    }
    let folder = cache.display().to_string();
    let folders = CACHE_FOLDERS.map(|name| (name, &*folder));
    let variables = folders.into_iter().chain(CACHE_SIZES);
    all.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    all
}

/// Lists llama.cpp's compute devices, keeping only the first name of each.
pub fn devices(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Vec<Device>, ProcessError> {
    let named = named_devices(command, environment)?.into_iter();
    let first = named.filter(|(_, is_repeated)| !is_repeated);
    Ok(first.map(|(device, _)| device).collect())
}

/// Lists llama.cpp's devices in a child process, flagging duplicates: several backends can expose
/// one GPU. Querying a driver allocates memory on every GPU and may crash. The child loads no
/// model, so it runs unsandboxed: some drivers create device files on first use.
///
/// # Errors
/// Returns a message if the process fails to start or exits without replying.
pub(crate) fn named_devices(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Vec<(Device, bool)>, String> {
    let list = |wait| Ok(ask_within(command, environment, &[ToChild::List], wait)?);
    // Downloads and split models also query devices, and should not each wait minutes on a hung
    // driver.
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

/// Retries with each timeout in turn until an attempt succeeds.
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

/// Queries which sandbox restrictions apply here, by having a child drop its privileges.
///
/// # Errors
/// Returns a message if the process fails to start or exits without replying.
pub fn confinement(
    command: &[String],
    environment: &[(String, String)],
) -> Result<Confinement, ProcessError> {
    ask(command, environment, &[ToChild::Confine])?.try_into()
}

/// Extracts up to `most` bytes of a document's text, and a list of omissions, in a sandboxed child
/// process.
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
    match answer {
        Ok(FromChild::Document(text, left_out)) => Ok((text, left_out)),
        Ok(FromChild::Undecodable(why)) => Err(ProcessError::Rejected(why)),
        Ok(_) | Err(_) => Err(ProcessError::TooCostly(
            "reading the document takes too much time or memory. Send only part of it",
        )),
    }
}

/// Converts an image to JPEG in a sandboxed child process.
pub fn convert_picture(command: &[String], file: &[u8]) -> Result<Vec<u8>, ProcessError> {
    if !crate::HAS_LLAMA || command.is_empty() {
        return Err(ProcessError::Unsupported(
            "This build of mesh-node cannot convert pictures.",
        ));
    }
    let frames = std::iter::once(ToChild::Picture(file.len())).chain(pieces(file));
    let answer = ask(command, &[], &frames.collect::<Vec<_>>());
    let answer = answer.inspect_err(|why| tracing::warn!("a picture was not converted: {why}"));
    match answer {
        Ok(FromChild::Picture(jpeg)) => Ok(jpeg.into()),
        Ok(FromChild::Undecodable(why)) => Err(ProcessError::Rejected(why)),
        Ok(_) | Err(_) => Err(ProcessError::TooCostly(
            "The picture takes too much time or memory. Send a smaller one.",
        )),
    }
}

/// Spawns an engine process for a single query.
fn ask(
    command: &[String],
    environment: &[(String, String)],
    question: &[ToChild],
) -> Result<FromChild, String> {
    Ok(ask_within(command, environment, question, ANSWER_WAIT)?)
}

/// Why a process did not reply.
#[derive(Debug)]
pub(crate) struct NoReply {
    why: String,
    pub(crate) ending: Ending,
    pub(crate) last_line: String,
    pub(crate) is_late: bool,
}

impl From<NoReply> for String {
    fn from(it: NoReply) -> Self {
        if it.ending == Ending::Unknown {
            return it.why;
        }
        format!("{}; it {}: {}", it.why, it.ending, it.last_line)
    }
}

pub(crate) fn ask_within(
    command: &[String],
    environment: &[(String, String)],
    question: &[ToChild],
    wait: Duration,
) -> Result<FromChild, NoReply> {
    let (mut child, lines) = spawn(command, environment).map_err(|error| NoReply {
        why: error.to_string(),
        ending: Ending::Unknown,
        last_line: String::new(),
        is_late: false,
    })?;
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
        // Killing the child unblocks the I/O thread.
        answer.inspect_err(|_| drop(child.kill()))
    });
    let (is_late, ending) = (answer.is_err(), leave(&mut child));
    let answer = answer.unwrap_or_else(|_| Err("it took too long".to_owned()));
    answer.map_err(|why| NoReply {
        why,
        ending,
        is_late,
        last_line: last_line(lines.log),
    })
}

/// Reads a process's log to EOF and returns the last line.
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
    loop {
        let body = receive(pipes, FRAME_BYTES_MAX)?.ok_or("it did not reply")?;
        let frame = decode(&body)?;
        // A process that starts a GPU has a heartbeat.
        if !matches!(frame, FromChild::Event(_) | FromChild::Loading { .. }) {
            return Ok(frame);
        }
    }
}

/// Kills the child if it is still running, and reaps it.
pub fn leave(child: &mut Child) -> Ending {
    // This fails only if the child has already exited.
    let _ = child.kill();
    child.wait().map_or(Ending::Unknown, Ending::of)
}

/// How a process exited. Its display text completes a sentence about the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Ending {
    /// The process could not enter its sandbox.
    #[error("could not start in its sandbox")]
    NoSandbox,
    /// The system call filter killed the process.
    #[error("could not start in its sandbox: one of its system calls was blocked")]
    BlockedCall,
    /// SIGKILL, typically from the OOM killer.
    #[error("was ended by signal 9")]
    Killed,
    /// Any other signal.
    #[error("was ended by signal {0}")]
    Signal(i32),
    /// A Windows exception code, conventionally shown in hexadecimal.
    #[error("exited with {0:#x}")]
    Exception(i32),
    /// A normal exit with this code.
    #[error("exited with {0}")]
    Code(i32),
    /// No exit status is available. The process may be blocked on a device.
    #[default]
    #[error("did not exit")]
    Unknown,
}

impl Ending {
    /// Describes the end of an engine's process, after this last line of its log.
    #[must_use]
    pub fn describe(self, last_line: &str) -> String {
        let colon = if last_line.is_empty() { "" } else { ": " };
        format!("the engine's process {self}{colon}{last_line}")
    }

    /// Whether the process has crashed, rather than exited or been ended by somebody.
    #[must_use]
    pub const fn is_crash(self) -> bool {
        match self {
            // SIGHUP, SIGINT and SIGTERM.
            Self::Signal(signal) => !matches!(signal, 1 | 2 | 15),
            // Windows gives `abort` the code 3.
            Self::BlockedCall | Self::Exception(_) | Self::Code(3) => true,
            Self::NoSandbox | Self::Killed | Self::Code(_) | Self::Unknown => false,
        }
    }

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

/// Variables that stop the Vulkan loader and Metal from loading a driver.
const WITHOUT_GPUS: [(&str, &str); 2] = [
    ("VK_LOADER_DRIVERS_DISABLE", "*"),
    ("GGML_METAL_DEVICES", "0"),
];
/// Variables that set the drivers' kernel cache directories.
const CACHE_FOLDERS: [&str; 4] = [
    // Some builds of Mesa back a GPU's memory with files there, and crash if they cannot.
    "XDG_RUNTIME_DIR",
    "XDG_CACHE_HOME",
    "CUDA_CACHE_PATH",
    "__GL_SHADER_DISK_CACHE_PATH",
];
/// 256 MiB in each driver's notation, several times the size of llama.cpp's kernels.
const CACHE_SIZES: [(&str, &str); 3] = [
    ("MESA_SHADER_CACHE_MAX_SIZE", "256M"),
    ("CUDA_CACHE_MAXSIZE", "268435456"),
    ("__GL_SHADER_DISK_CACHE_SIZE", "268435456"),
];
/// The spin count before a llama.cpp thread sleeps at a barrier, roughly the cost of a wake-up.
/// OpenMP's default is dozens of times higher: on a busy computer, spinning threads starve the
/// others and responses take twice as long.
const SPIN_COUNT: &str = "4000";
/// `CREATE_NEW_PROCESS_GROUP` and `CREATE_NO_WINDOW`.
#[cfg(windows)]
const OWN_GROUP: u32 = 0x200 | 0x0800_0000;
/// The running executable, even if its file has been replaced.
const SELF_EXE: &str = "/proc/self/exe";
const REPLACED: &str = "another version of mesh-node has been installed. Restart mesh-node";
/// A large document takes several seconds.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
/// The first GPU query can take minutes while a virus scanner checks the libraries or Metal
/// compiles shaders. Both cache their results, so a retry is faster.
const LIST_WAITS: [Duration; 2] = [Duration::from_secs(120), Duration::from_secs(60)];
/// The GPU driver may still be starting just after login.
const RETRY_PAUSE: Duration = Duration::from_secs(if cfg!(feature = "gpu") { 5 } else { 0 });
/// Longer lines are truncated to their end.
const LINE_BYTES_MAX: u64 = 4_096;

#[cfg(test)]
mod tests {
    use super::{LIST_WAITS, REPLACED, SELF_EXE, patiently, running};

    #[test]
    fn waits_for_slow_driver_and_retries_on_failure() {
        // The seconds that each attempt takes, or `None` for a crash.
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
    fn windows_child_inherits_cache_paths_but_no_secrets() {
        let names = ["SystemRoot", "LocalAppData", "APPDATA", "HF_TOKEN", ""];
        let passed = names.map(|name| super::is_passed_on_windows(name.as_ref()));
        assert_eq!(passed, [true, true, true, false, false]);
    }

    #[test]
    fn engine_runs_same_version_as_node() {
        let program = "/usr/bin/mesh-node";
        let replaced = Some("/usr/bin/mesh-node (deleted)");
        assert_eq!(running(program, Some(program), true).unwrap(), program);
        assert_eq!(running(program, replaced, false).unwrap(), SELF_EXE);
        assert_eq!(running(program, replaced, true).unwrap_err(), REPLACED);
        // A different executable was configured.
        assert_eq!(running("/bin/other", replaced, true).unwrap(), "/bin/other");
    }
}
