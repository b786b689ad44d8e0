//! `mesh-node service` and `mesh-node uninstall`: the system starts the node at login and after a
//! crash, as it does with its own services.
//!
//! | file      | for                             |
//! |-----------|---------------------------------|
//! | `systemd` | Linux: a unit of the user       |
//! | `launchd` | macOS: a launch agent           |
//! | `task`    | Windows: a task of the scheduler |

// Tests look at the files for every system.
#[cfg(any(target_os = "macos", test))]
#[cfg_attr(
    not(target_os = "macos"),
    expect(dead_code, reason = "macOS alone runs it")
)]
mod launchd;
#[cfg(all(unix, not(target_os = "macos")))]
mod systemd;
#[cfg(any(windows, test))]
#[cfg_attr(not(windows), expect(dead_code, reason = "Windows alone runs it"))]
mod task;

#[cfg(target_os = "macos")]
use launchd as system;
#[cfg(all(unix, not(target_os = "macos")))]
use systemd as system;
#[cfg(windows)]
use task as system;

use super::{client, owners, stop, updates};
use crate::cli::{Service as ServiceCommand, Uninstall};
use crate::file::{self, File};
use crate::print::Output;
use anyhow::{Context, Result, bail, ensure};
use messages::Digest;
use node::store::{Home, HomeError, KEY_FILE};
use platform::home::{ENTRIES, Kind, UNFINISHED};
use serde_json::json;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// How often `install` looks whether the node answers: for a minute, as models are read first.
const LOOKS: u32 = 300;
/// The time between two looks.
const LOOK: Duration = Duration::from_millis(200);
/// Looks after which the system is asked again to start the node: the program before may have been
/// about to end.
const ASK_AGAIN: u32 = 25;

/// A node that the system runs.
#[derive(Debug)]
struct Service {
    /// What the system calls it: each home has a service of its own.
    name: String,
    program: PathBuf,
    home: PathBuf,
    /// What the user's shell has set for the node. The system's services do not inherit it.
    #[cfg_attr(
        all(windows, not(test)),
        expect(dead_code, reason = "tasks inherit the user's")
    )]
    variables: Vec<(String, String)>,
}

/// Those for downloads, for certificates, and for finding models. Proxies count in either case.
const VARIABLES: &str = "ALL_PROXY HTTP_PROXY HTTPS_PROXY NO_PROXY SSL_CERT_DIR SSL_CERT_FILE \
                         HF_ENDPOINT HF_HOME HF_HUB_CACHE HF_TOKEN HF_TOKEN_PATH LLAMA_CACHE \
                         OLLAMA_MODELS";

fn variables() -> Vec<(String, String)> {
    let names = VARIABLES.split(' ');
    let proxies = names.clone().filter(|it| it.ends_with("_PROXY"));
    let names = names
        .map(str::to_owned)
        .chain(proxies.map(str::to_lowercase));
    let with_value = |name: String| {
        let value = file::variable(&name)?.into_string().ok()?;
        Some((name, value))
    };
    let all = names
        .filter_map(with_value)
        .chain(crate::llama::for_drivers())
        .filter(|(_, value)| !value.is_empty());
    // A line break would begin another setting of the service.
    all.filter(|(name, value)| ![name, value].iter().any(|it| it.contains(char::is_control)))
        .collect()
}

impl Service {
    /// The seconds after which the system kills a stopping node.
    #[cfg(unix)]
    fn stop_timeout(&self) -> u64 {
        let drain = crate::serve::drain_time(&self.home, None);
        drain.as_secs().saturating_add(30)
    }

    fn of(home: &Path) -> Result<Self> {
        // Without a separator at its end, which may change the meaning of a quote behind it.
        let home: PathBuf = std::path::absolute(home)?.components().collect();
        let usual = file::home(None).ok();
        let name = if usual.is_some_and(|usual| usual == home) {
            "mesh-node".to_owned()
        } else {
            let digest = Digest::of("mesh-node service", &[home.as_os_str().as_encoded_bytes()]);
            format!("mesh-node-{}", &digest.to_string()[..8])
        };
        let program = std::env::current_exe().context("Could not find the path of this program")?;
        let package = updates::package().ok();
        let program = package
            .and_then(|it| it.current_program())
            .unwrap_or(program);
        Ok(Self {
            name,
            program,
            home,
            variables: variables(),
        })
    }
}

pub(super) fn run(home: &Path, command: &ServiceCommand) -> Result<Output> {
    let service = Service::of(home)?;
    match command {
        ServiceCommand::Install { before_login } => install(&service, *before_login),
        ServiceCommand::Status => status(&service),
        ServiceCommand::Uninstall => {
            let was_there = system::is_installed(&service)?;
            remove(&service)?;
            let line = if was_there {
                "mesh-node has stopped and will no longer start automatically."
            } else {
                "The service is not installed."
            };
            Ok(Output::new(json!({ "removed": was_there }), [line]))
        }
    }
}

pub(super) fn starts_at_login(home: &Path) -> bool {
    Service::of(home).is_ok_and(|it| system::is_installed(&it).unwrap_or(false))
}

/// Adds or removes the service for the next login. The running node is left alone.
pub(super) fn set_at_login(home: &Path, is_on: bool) -> Result<()> {
    let service = Service::of(home)?;
    if is_on == system::is_installed(&service)? {
        return Ok(());
    }
    if !is_on {
        return system::disable(&service);
    }
    system::check()?;
    super::config::can_start(&service.home, &File::read(&service.home)?.0)?;
    system::enable(&service)
}

fn install(service: &Service, before_login: bool) -> Result<Output> {
    system::check()?;
    // The service would fail again and again by a mistake in the configuration.
    let file = File::read(&service.home)?.0;
    super::config::can_start(&service.home, &file)?;
    // Another program may run on the home: one of another version, or one that its user started.
    // It hands its answers over.
    end(&service.home)?;
    drop(Home::open(&service.home)?);
    system::install(service, before_login)?;
    for look in 0..LOOKS {
        if look % ASK_AGAIN == 0 {
            system::start(service)?;
        }
        if runs(&service.home).unwrap_or(false) {
            let lines = [
                "mesh-node is running. It will start automatically at login and after a crash."
                    .to_owned(),
                format!("Log: {}", system::log(service)),
            ];
            let output = Output::new(json!({ "installed": true }), lines);
            // Flags of an earlier start do not count.
            return Ok(if file.models.is_empty() {
                output.note(
                    "No model is set up yet. To add one, run `mesh-node config set models \
                     builtin`.",
                )
            } else {
                output
            });
        }
        std::thread::sleep(LOOK);
    }
    let log = system::log(service);
    bail!("The service is installed, but mesh-node is not responding. Check its log: {log}")
}

fn status(service: &Service) -> Result<Output> {
    let (installed, running) = (system::is_installed(service)?, runs(&service.home)?);
    let line = match (installed, running) {
        (true, true) => "installed, and the node runs",
        (true, false) => "installed but stopped; it will start at the next login",
        (false, true) => {
            "not installed; mesh-node is running, but will not start again automatically"
        }
        (false, false) => "not installed; run `mesh-node service install` to install it",
    };
    let log = system::log(service);
    let json = json!({ "installed": installed, "running": running, "log": log });
    let log = installed.then(|| format!("Log: {log}"));
    Ok(Output::new(json, [line.to_owned()].into_iter().chain(log)))
}

fn runs(home: &Path) -> Result<bool> {
    match client(home).running() {
        Err(error) if error.is_other_version() => Ok(true),
        answer => Ok(answer?.is_some()),
    }
}

/// Takes the service from the system, if it has one. It may run all the same until its node ends.
fn remove(service: &Service) -> Result<()> {
    if system::is_installed(service)? {
        system::uninstall(service)?;
        end(&service.home)?;
    }
    Ok(())
}

/// Ends the node of a home, also one that reads its models and does not hear commands yet.
fn end(home: &Path) -> Result<()> {
    for _ in 0..LOOKS {
        if update::Trial::runs_in(home) || runs(home)? {
            return stop(home).map(drop);
        }
        if !home.exists() {
            return Ok(());
        }
        match Home::open(home) {
            Err(HomeError::Taken { .. }) => std::thread::sleep(LOOK),
            opened => return Ok(opened.map(drop)?),
        }
    }
    bail!("mesh-node did not stop (folder: {}).", home.display())
}

/// Ends what runs, and removes what the user names.
pub(super) fn uninstall(home: &Path, arguments: &Uninstall) -> Result<Output> {
    let service = Service::of(home)?;
    let home = &service.home;
    let has_data = home.join(KEY_FILE).exists();
    let mut parts = Vec::new();
    if system::is_installed(&service)? {
        parts.push("the service that starts mesh-node".to_owned());
    }
    if arguments.data {
        ensure!(
            has_data,
            "{} is not a mesh-node data folder.",
            home.display()
        );
        let what = "this computer's key, networks, conversations and settings";
        parts.push(format!("{}: {what}", home.display()));
    }
    if !arguments.yes {
        let begin = "`mesh-node uninstall --yes` will stop mesh-node and remove:".to_owned();
        let data = (has_data && !arguments.data).then(|| {
            format!(
                "{} will be kept. Add `--data` to remove it too.",
                home.display()
            )
        });
        let lines = [begin].into_iter().chain(parts.clone()).chain(data);
        let lines = lines.chain(owners::warning(home));
        return Ok(Output::new(json!({ "would_remove": parts }), lines));
    }
    let handed = match owners::hand_over(home) {
        Ok(lines) => lines,
        Err(why) if arguments.data => return Err(why.context("Nothing was removed")),
        Err(why) => vec![format!(
            "This computer's network was not handed over: {why:#}"
        )],
    };
    remove(&service)?;
    end(home)?;
    if arguments.data {
        remove_data(home)?;
    }
    let program = match updates::package().ok().and_then(|it| it.root()) {
        Some(root) if cfg!(unix) => {
            format!("delete {}, and its links in ~/.local/bin", root.display())
        }
        Some(_) | None => system::how_to_remove(&service.program),
    };
    let lines = parts.iter().map(|part| format!("removed {part}"));
    let others = (arguments.data && home.exists())
        .then(|| format!("Models and other files were kept in {}", home.display()));
    let lines = handed.iter().cloned().chain(lines).chain(others);
    let lines = lines.chain([format!(
        "The program itself is still installed. To remove it: {program}"
    )]);
    Ok(Output::new(
        json!({ "removed": parts, "handover": handed }),
        lines,
    ))
}

/// Removes what the node itself has written. A home may be a folder that its user has for other
/// things too, and models are large and not the node's own.
fn remove_data(home: &Path) -> Result<()> {
    let own = ENTRIES.iter().filter(|(_, kind)| *kind != Kind::Separate);
    for name in own.flat_map(|(name, _)| [format!(".{name}{UNFINISHED}"), (*name).to_owned()]) {
        let path = home.join(name);
        let removed = match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Ok(about) if about.is_dir() => std::fs::remove_dir_all(&path),
            Ok(_) | Err(_) => std::fs::remove_file(&path),
        };
        removed.with_context(|| path.display().to_string())?;
    }
    // The node writes its own model beside those of its user.
    let models = std::fs::read_dir(home.join(platform::home::MODELS))
        .into_iter()
        .flatten();
    let own = |name: &std::ffi::OsStr| name.as_encoded_bytes().starts_with(b".builtin-");
    for model in models.flatten().filter(|model| own(&model.file_name())) {
        std::fs::remove_file(model.path()).with_context(|| model.path().display().to_string())?;
    }
    // Both stay if anything is in them.
    for folder in [home.join(platform::home::MODELS), home.to_owned()] {
        let _ = std::fs::remove_dir(folder);
    }
    Ok(())
}

/// Runs one of the system's programs, and returns what it prints.
fn ask(program: &str, words: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .output();
    let output = output.with_context(|| format!("could not run {program}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    bail!("{program} {}: {}", words.join(" "), why.trim())
}

/// Writes a service's file for its user alone, because a variable may hold a password.
#[cfg(any(unix, test))]
fn write_private(path: &Path, text: &str) -> Result<()> {
    // Otherwise it would keep its permissions.
    let _ = std::fs::remove_file(path);
    node::store::create(path, text.as_bytes()).with_context(|| path.display().to_string())
}

/// The lines of an installed service's file for the variables that this shell does not mention. An
/// installer or a second terminal must not take the proxy away.
#[cfg(any(unix, test))]
fn kept_variables(file: Result<PathBuf>, name_in: fn(&str) -> Option<&str>) -> String {
    let text = file.ok().and_then(|it| std::fs::read_to_string(it).ok());
    #[expect(clippy::disallowed_methods, reason = "an empty variable counts here")]
    let is_unset = |name: &str| {
        let spellings = [name.to_uppercase(), name.to_lowercase()];
        spellings.iter().all(|it| std::env::var_os(it).is_none())
    };
    let is_kept = |line: &&str| name_in(line).is_some_and(is_unset);
    let lines = text.iter().flat_map(|it| it.split_inclusive('\n'));
    lines.filter(is_kept).collect()
}

/// A path as text, which the systems' files of services need.
fn text(path: &Path) -> Result<&str> {
    let text = path
        .to_str()
        .filter(|text| !text.contains(char::is_control));
    text.with_context(|| {
        format!(
            "{}: a service cannot use a path that contains unprintable characters",
            path.display()
        )
    })
}

/// Text within XML.
#[cfg(any(target_os = "macos", windows, test))]
fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::tests::Folder;
    use std::fs;

    #[test]
    fn models_and_files_of_others_outlive_a_node() {
        let folder = Folder::new("uninstall");
        let home = folder.0.join("home");
        fs::create_dir_all(home.join("models")).unwrap();
        super::super::init(&home).unwrap();
        fs::write(home.join("models/own.gguf"), "large").unwrap();
        fs::write(home.join("models/.builtin-1.gguf"), "tiny").unwrap();
        fs::write(home.join("letter.txt"), "dear").unwrap();
        for name in ["served", "console.html", ".rules.json.mesh-node-new"] {
            fs::write(home.join(name), "own\n").unwrap();
        }
        remove_data(&home).unwrap();
        let left = fs::read_dir(&home).unwrap();
        let mut left: Vec<_> = left.map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["letter.txt", "models"]);
        assert!(home.join("models/own.gguf").exists());
        assert!(!home.join("models/.builtin-1.gguf").exists());
        fs::remove_file(home.join("models/own.gguf")).unwrap();
        fs::remove_file(home.join("letter.txt")).unwrap();
        remove_data(&home).unwrap();
        assert!(!home.exists());
    }
}
