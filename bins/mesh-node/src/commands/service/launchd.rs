//! A launch agent of macOS.

use super::{Service, ask, escaped, text, write_private};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// launchd knows a service for a moment after it has ended, and takes no other of its name.
const LOADS: u32 = 30;
const LOAD_WAIT: Duration = Duration::from_millis(500);

pub(super) fn check() -> Result<()> {
    let needs = "To install the service, you must be logged in at this Mac's screen";
    ask("launchctl", &["print", &domain()?])
        .context(needs)
        .map(drop)
}

/// launchd loads the file at the next login.
pub(super) fn enable(service: &Service) -> Result<()> {
    let path = path(service)?;
    let folder = path.parent().context("a folder")?;
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    write_private(&path, &agent(service)?)
}

pub(super) fn install(service: &Service, _before_login: bool) -> Result<()> {
    // One with other settings may be loaded.
    let _ = ask("launchctl", &["bootout", &target(service)?]);
    enable(service)?;
    let path = path(service)?;
    for _ in 1..LOADS {
        if ask("launchctl", &["bootstrap", &domain()?, text(&path)?]).is_ok() {
            return Ok(());
        }
        std::thread::sleep(LOAD_WAIT);
    }
    ask("launchctl", &["bootstrap", &domain()?, text(&path)?]).map(drop)
}

pub(super) fn start(service: &Service) -> Result<()> {
    ask("launchctl", &["kickstart", &target(service)?]).map(drop)
}

pub(super) fn uninstall(service: &Service) -> Result<()> {
    // It may not be loaded.
    let _ = ask("launchctl", &["bootout", &target(service)?]);
    disable(service)
}

pub(super) fn disable(service: &Service) -> Result<()> {
    let path = path(service)?;
    fs::remove_file(&path).with_context(|| path.display().to_string())
}

pub(super) fn is_installed(service: &Service) -> Result<bool> {
    Ok(path(service)?.exists())
}

/// Where macOS' own viewer of logs finds it.
pub(super) fn log(service: &Service) -> String {
    let folder = std::env::home_dir()
        .unwrap_or_default()
        .join("Library/Logs");
    folder
        .join(format!("{}.log", service.name))
        .display()
        .to_string()
}

pub(super) fn how_to_remove(program: &Path) -> String {
    format!("delete {}", program.display())
}

fn domain() -> Result<String> {
    Ok(format!("gui/{}", ask("id", &["-u"])?.trim()))
}

fn target(service: &Service) -> Result<String> {
    Ok(format!("{}/{}", domain()?, service.name))
}

fn path(service: &Service) -> Result<PathBuf> {
    let home =
        std::env::home_dir().context("Could not find the folder for launch agents. Set `HOME`.")?;
    let name = format!("{}.plist", service.name);
    Ok(home.join("Library/LaunchAgents").join(name))
}

/// The agent's file: it starts the node at login, and again unless it ended as it should. Without
/// its type macOS would slow the node down.
fn agent(service: &Service) -> Result<String> {
    let (program, home) = (text(&service.program)?, text(&service.home)?);
    let log = log(service);
    let words = [program, "--home", home, "serve", "--log-file", &log];
    let words = words.map(|word| format!("    <string>{}</string>\n", escaped(word)));
    let variables = service.variables.iter().map(|(name, value)| {
        let (name, value) = (escaped(name), escaped(value));
        format!("    <key>{name}</key><string>{value}</string>\n")
    });
    let kept = super::kept_variables(path(service), |line| {
        Some(
            line.strip_prefix("    <key>")?
                .split_once("</key><string>")?
                .0,
        )
    });
    let variables = String::from_iter([kept].into_iter().chain(variables));
    Ok(format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>Label</key>
  <string>{}</string>
  <key>ProgramArguments</key>
  <array>
{}  </array>
  <key>EnvironmentVariables</key>
  <dict>
{variables}  </dict>
  <key>RunAtLoad</key>
  <true/>
  <key>KeepAlive</key>
  <dict>
    <key>SuccessfulExit</key>
    <false/>
  </dict>
  <key>ProcessType</key>
  <string>Interactive</string>
  <key>ExitTimeOut</key>
  <integer>{}</integer>
</dict>
</plist>
"#,
        service.name,
        words.concat(),
        service.stop_timeout()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_argument() {
        let service = Service {
            name: "mesh-node".to_owned(),
            program: "/Applications/a & b/mesh-node".into(),
            home: "/Volumes/<é>".into(),
            variables: vec![("HTTPS_PROXY".into(), "a&b".into())],
        };
        let agent = agent(&service).unwrap();
        assert!(agent.contains("<string>/Applications/a &amp; b/mesh-node</string>"));
        assert!(agent.contains("<key>HTTPS_PROXY</key><string>a&amp;b</string>"));
        assert!(agent.contains("<string>/Volumes/&lt;é&gt;</string>"));
    }
}
