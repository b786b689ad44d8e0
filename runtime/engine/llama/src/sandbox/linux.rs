//! The Linux sandbox: resource limits, Landlock and seccomp.

mod drivers;

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, RulesetStatus,
    path_beneath_rules,
};
use models::ipc::confinement::Confinement;
use models::ipc::protocol::Setup;
use rustix::process::{
    Resource, Rlimit, Signal, getpid, getrlimit, set_parent_process_death_signal, setrlimit,
};
use rustix::time::{ClockId, clock_gettime};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

pub(super) fn follow_parent() -> rustix::io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))
}

pub(super) fn others_time() -> Duration {
    let used = |clock| {
        let time = clock_gettime(clock);
        let seconds = Duration::from_secs(time.tv_sec.unsigned_abs());
        seconds + Duration::from_nanos(time.tv_nsec.unsigned_abs())
    };
    used(ClockId::ProcessCPUTime).saturating_sub(used(ClockId::ThreadCPUTime))
}

pub(super) fn limit_memory(bytes: u64) -> rustix::io::Result<()> {
    // The node may already have a lower limit.
    let maximum = getrlimit(Resource::Data).maximum;
    let current = Some(maximum.map_or(bytes, |maximum| maximum.min(bytes)));
    setrlimit(Resource::Data, Rlimit { current, maximum })
}

pub(super) fn enter(setup: &Setup) -> Result<Confinement, String> {
    let limits = match setup.gpus.is_empty() {
        true => &LIMITS[..],
        false => &LIMITS_OF_GPUS[..],
    };
    for (resource, limit) in limits.iter().copied() {
        // The node may already have a lower limit.
        let limit = getrlimit(resource)
            .maximum
            .map_or(limit, |it| it.min(limit));
        let (current, maximum) = (Some(limit), Some(limit));
        setrlimit(resource, Rlimit { current, maximum })
            .map_err(|error| format!("could not set a limit: {error}"))?;
    }
    let threads = std::fs::read_dir("/proc/self/task").map_or(1, Iterator::count);
    let mut found = confine(setup)?;
    if threads > 1 {
        found.lacks("some of its threads started before the sandbox, and are outside it");
    }
    Ok(found)
}

/// Applies the rules to this thread and any threads it spawns.
fn confine(setup: &Setup) -> Result<Confinement, String> {
    rustix::thread::set_no_new_privs(true)
        .map_err(|error| format!("privileges cannot be given up: {error}"))?;
    let mut found = Confinement::default();
    match confine_files(setup) {
        Ok(RulesetStatus::FullyEnforced) => found.holds(FILES),
        Ok(RulesetStatus::PartiallyEnforced) => {
            found.holds(FILES);
            found.lacks("this kernel supports only some of the rules for files");
        }
        Ok(RulesetStatus::NotEnforced) => {
            found.lacks("this kernel has no rules for files (Landlock)");
        }
        Err(error) => found.lacks(format!("its files are not confined: {error}")),
    }
    match confine_calls(!setup.gpus.is_empty()) {
        Ok(()) => found.holds(CALLS),
        Err(error) => found.lacks(format!("its system calls are not confined: {error}")),
    }
    Ok(found)
}

fn confine_files(setup: &Setup) -> Result<RulesetStatus, RulesetError> {
    let gpu = !setup.gpus.is_empty();
    let readable = setup.files.iter().map(|file| &**file).chain(MACHINE);
    let readable = (readable.map(PathBuf::from))
        .chain(crate::native::backends_folder())
        .chain(gpu.then(drivers::places).into_iter().flatten());
    let libraries = if gpu { GPU_READABLE } else { &[] };
    let devices = if gpu { GPU_WRITABLE } else { &[] };
    let threads = if gpu { THREADS } else { &[] };
    let cache = setup.cache.as_deref().filter(|_| gpu);
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(KNOWN))?
        .create()?
        .add_rules(path_beneath_rules(
            readable,
            AccessFs::ReadFile | AccessFs::ReadDir,
        ))?
        .add_rules(path_beneath_rules(libraries, AccessFs::from_read(KNOWN)))?
        .add_rules(path_beneath_rules(devices, AccessFs::from_all(KNOWN)))?
        .add_rules(path_beneath_rules(cache, AccessFs::from_all(KNOWN)))?
        .add_rules(path_beneath_rules(
            threads,
            AccessFs::WriteFile | AccessFs::Truncate,
        ))?
        .restrict_self()?;
    Ok(status.ruleset)
}

fn confine_calls(gpu: bool) -> Result<(), String> {
    let when = |argument, of, value| {
        SeccompCondition::new(argument, SeccompCmpArgLen::Dword, of, value)
            .and_then(|condition| SeccompRule::new(vec![condition]))
            .map_err(|error| error.to_string())
    };
    let me = u64::from(getpid().as_raw_nonzero().get().unsigned_abs());
    let others = when(0, SeccompCmpOp::Ne, me)?;
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> = DENIED
        .iter()
        .map(|call| (*call, Vec::new()))
        .chain(SIGNALS.iter().map(|call| (*call, vec![others.clone()])))
        .collect();
    if gpu {
        // NVIDIA's driver binds its own socket, to which no process can connect. Allow Unix sockets
        // only.
        let local = u64::from(libc::AF_UNIX.unsigned_abs());
        let foreign = when(0, SeccompCmpOp::Ne, local)?;
        rules.insert(libc::SYS_socket, vec![foreign]);
        for call in OF_GPUS {
            rules.remove(&call);
        }
        // The driver probes for a GPU sharing service, and carries on if it is missing.
        let connect = BTreeMap::from([(libc::SYS_connect, Vec::new())]);
        deny(connect, libc::ENOENT)?;
    }
    deny(rules, libc::EPERM)
}

fn deny(rules: BTreeMap<i64, Vec<SeccompRule>>, error: i32) -> Result<(), String> {
    let arch = std::env::consts::ARCH;
    let arch = arch
        .try_into()
        .map_err(|_| format!("{arch} has no filter"))?;
    let denied = SeccompAction::Errno(error.unsigned_abs());
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, denied, arch)
        .map_err(|error| error.to_string())?;
    let program = BpfProgram::try_from(filter).map_err(|error| error.to_string())?;
    seccompiler::apply_filter(&program).map_err(|error| error.to_string())
}

/// The guarantee that Landlock provides.
const FILES: &str = "reads no file but its models, and writes none";
/// The guarantee that seccomp provides.
const CALLS: &str = "opens no connection, and starts no program";
/// No core dumps (they would contain prompts), no file writes, and enough descriptors for many
/// model files.
const LIMITS: [(Resource, u64); 3] = [
    (Resource::Core, 0),
    (Resource::Fsize, 0),
    (Resource::Nofile, 256),
];
/// GPU drivers write shader caches and share memory through anonymous files. Each GPU needs dozens
/// of descriptors.
const LIMITS_OF_GPUS: [(Resource, u64); 2] = [(Resource::Core, 0), (Resource::Nofile, 4_096)];
/// The newest Landlock ABI requested. Older kernels enforce the subset they support.
const KNOWN: ABI = ABI::V5;
/// The paths where ggml and libc read CPU and memory information.
const MACHINE: [&str; 2] = ["/proc", "/sys"];
/// Paths from which GPU drivers load libraries.
const GPU_READABLE: &[&str] = &[
    "/usr",
    "/lib",
    "/lib64",
    "/etc",
    "/opt",
    // Guix and NixOS.
    "/gnu/store",
    "/nix/store",
    "/run/opengl-driver",
];
/// GPU device nodes.
const GPU_WRITABLE: &[&str] = &["/dev"];
/// NVIDIA's driver names its threads here, and fails to start if it cannot.
const THREADS: &[&str] = &["/proc/self/task"];
/// System calls that only GPU drivers need.
const OF_GPUS: [i64; 4] = [
    libc::SYS_socketpair,
    libc::SYS_bind,
    libc::SYS_listen,
    libc::SYS_connect,
];
/// Sockets, programs, other processes, and calls that would bypass these rules.
const DENIED: [i64; 20] = [
    libc::SYS_socket,
    libc::SYS_socketpair,
    libc::SYS_connect,
    libc::SYS_bind,
    libc::SYS_listen,
    libc::SYS_accept,
    libc::SYS_accept4,
    libc::SYS_io_uring_setup,
    libc::SYS_execve,
    libc::SYS_execveat,
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_getfd,
    libc::SYS_pidfd_send_signal,
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_mount,
    libc::SYS_unshare,
];
/// Allowed only if the process signals itself, as an abort does.
const SIGNALS: [i64; 4] = [
    libc::SYS_kill,
    libc::SYS_tgkill,
    libc::SYS_rt_sigqueueinfo,
    libc::SYS_rt_tgsigqueueinfo,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forge::Home;
    use crate::serve::tests::model;
    use rustix::process::kill_process;
    use std::fs::File;
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::UnixStream;
    use std::path::Path;

    fn setup(path: &Path) -> Setup {
        Setup {
            files: model(path).files(),
            ..Setup::default()
        }
    }

    #[test]
    fn gpu_sandbox_allows_driver_calls_but_no_network() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let there = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut setup = setup(Path::new("/dev/null"));
            setup.gpus = vec!["CUDA0".to_owned()];
            confine(&setup).unwrap();
            let thread = rustix::thread::gettid().as_raw_nonzero();
            let name = format!("/proc/self/task/{thread}/comm");
            assert!(std::fs::write(name, "driver").is_ok());
            assert!(UnixStream::pair().is_ok());
            let service = UnixStream::connect("/tmp/nobody").unwrap_err();
            assert_eq!(service.kind(), std::io::ErrorKind::NotFound);
            assert!(std::net::TcpStream::connect(there).is_err());
            assert!(UdpSocket::bind("127.0.0.1:0").is_err());
            assert!(File::create("/tmp/driver-was-here").is_err());
        })
        .join()
        .unwrap();
    }

    #[test]
    fn detects_rules_that_block_model_file() {
        let home = Home::new("locked-out");
        let model = home.0.join("model");
        std::fs::write(&model, b"model").unwrap();
        std::thread::spawn(move || {
            let mut is_enforced = false;
            let checked = super::super::checked(&setup(&model), |_| {
                let found = confine(&setup(Path::new("/dev/null")))?;
                is_enforced = found.holds.contains(&FILES.to_owned());
                Ok(found)
            });
            let why = format!("it may not read {}", model.display());
            assert_eq!(checked.err(), is_enforced.then_some(why));
        })
        .join()
        .unwrap();
    }

    #[test]
    fn confined_thread_can_only_read_its_model() {
        let home = Home::new("box");
        let (model, other) = (home.0.join("model"), home.0.join("other"));
        std::fs::write(&model, b"model").unwrap();
        std::fs::write(&other, b"other").unwrap();
        let files = (model.clone(), other);
        std::thread::spawn(move || {
            let setup = setup(&files.0);
            let enforced = confine_files(&setup).unwrap() != RulesetStatus::NotEnforced;
            confine(&setup).unwrap();
            assert!(File::open(&files.0).is_ok());
            assert!(File::open("/proc/cpuinfo").is_ok());
            // Without Landlock, the log reports the gap and only the system call filter applies.
            assert_eq!(File::open(&files.1).is_err(), enforced);
            assert_eq!(File::create(&files.0).is_err(), enforced);
            assert!(TcpListener::bind("127.0.0.1:0").is_err());
            assert!(UdpSocket::bind("127.0.0.1:0").is_err());
            assert!(UnixStream::pair().is_err());
            assert!(std::process::Command::new("/bin/true").spawn().is_err());
            let parent = rustix::process::getppid().unwrap();
            assert!(kill_process(parent, Signal::CONT).is_err());
            assert!(kill_process(getpid(), Signal::CONT).is_ok());
        })
        .join()
        .unwrap();
    }
}
