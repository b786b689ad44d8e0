//! A task of Windows' scheduler.

use super::{Service, ask, escaped, text};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;

/// Starts the node without a window, and again after a crash.
const LAUNCHER: &str = "mesh-node-background.exe";

#[expect(
    clippy::unnecessary_wraps,
    reason = "other systems may lack what they need"
)]
pub(super) fn check() -> Result<()> {
    Ok(())
}

pub(super) fn install(service: &Service, _before_login: bool) -> Result<()> {
    enable(service)
}

pub(super) fn enable(service: &Service) -> Result<()> {
    let launcher = service.program.with_file_name(LAUNCHER);
    let launcher = launcher.exists().then_some(launcher);
    let launcher = launcher.with_context(|| {
        format!("{LAUNCHER} is missing from the folder that contains mesh-node.")
    })?;
    let task = task(&own_id()?, text(&launcher)?, text(&service.home)?);
    // The scheduler reads a file in UTF-16.
    let file = std::env::temp_dir().join(format!("mesh-node-{}.xml", std::process::id()));
    let units = [0xfeff].into_iter().chain(task.encode_utf16());
    let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    fs::write(&file, bytes).with_context(|| file.display().to_string())?;
    let made = ask(
        "schtasks",
        &[
            "/Create",
            "/F",
            "/TN",
            &name(service)?,
            "/XML",
            text(&file)?,
        ],
    );
    let _ = fs::remove_file(&file);
    made.map(drop)
}

pub(super) fn start(service: &Service) -> Result<()> {
    ask("schtasks", &["/Run", "/TN", &name(service)?]).map(drop)
}

pub(super) fn uninstall(service: &Service) -> Result<()> {
    disable(service)
}

/// Deleting a task does not end its program.
pub(super) fn disable(service: &Service) -> Result<()> {
    ask("schtasks", &["/Delete", "/F", "/TN", &name(service)?]).map(drop)
}

pub(super) fn is_installed(service: &Service) -> Result<bool> {
    // It fails for a task that there is not.
    Ok(ask("schtasks", &["/Query", "/TN", &name(service)?]).is_ok())
}

pub(super) fn log(service: &Service) -> String {
    service.home.join(LOG).display().to_string()
}

const LOG: &str = platform::home::LOG;

pub(super) fn how_to_remove(program: &Path) -> String {
    match program.with_file_name("uninstall.exe") {
        installer if installer.exists() => format!("run {}", installer.display()),
        _ => format!("delete {}", program.display()),
    }
}

/// All users of a computer have the same names of tasks.
fn name(service: &Service) -> Result<String> {
    Ok(format!("{} {}", service.name, own_id()?))
}

#[cfg(windows)]
fn own_id() -> Result<String> {
    platform::windows::user::own().context("Could not get the current user's id from Windows")
}

/// Another system's tests need one.
#[cfg(not(windows))]
#[expect(clippy::unnecessary_wraps, reason = "as on Windows")]
fn own_id() -> Result<String> {
    Ok("S-1-5-21-1-2-3-1001".to_owned())
}

/// The task: at the login of its user. The scheduler's defaults would end it after three days, or
/// on battery, and give it less time than other programs. Only priority 4 is normal for memory too:
/// with 5, Windows pages a model out first.
fn task(user: &str, launcher: &str, home: &str) -> String {
    let arguments = [
        "--home",
        home,
        "serve",
        "--log-file",
        &format!(r"{home}\{LOG}"),
    ];
    let arguments = arguments.map(argument).join(" ");
    let (launcher, arguments) = (escaped(&argument(launcher)), escaped(&arguments));
    format!(
        r#"<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <Triggers>
    <LogonTrigger><UserId>{user}</UserId></LogonTrigger>
  </Triggers>
  <Principals>
    <Principal id="Author">
      <UserId>{user}</UserId>
      <LogonType>InteractiveToken</LogonType>
      <RunLevel>LeastPrivilege</RunLevel>
    </Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>4</Priority>
  </Settings>
  <Actions Context="Author">
    <Exec>
      <Command>{launcher}</Command>
      <Arguments>{arguments}</Arguments>
    </Exec>
  </Actions>
</Task>
"#
    )
}

/// One argument of a program. A backslash before the last quote would make that a letter.
fn argument(text: &str) -> String {
    let end = if text.ends_with('\\') { r"\" } else { "" };
    format!("\"{text}{end}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_one_argument() {
        let task = task(
            "S-1-5-21",
            r"C:\my programs\mesh-node-background.exe",
            r"D:\a & b",
        );
        let arguments =
            r"<Arguments>&quot;--home&quot; &quot;D:\a &amp; b&quot; &quot;serve&quot; ";
        assert!(task.contains(arguments), "{task}");
        assert!(task.contains("<Priority>4</Priority>"), "{task}");
        assert_eq!(argument(r"D:\"), r#""D:\\""#);
    }
}
