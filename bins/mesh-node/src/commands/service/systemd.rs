//! A unit of systemd's manager for the user.

use super::{Service, ask, text, write_private};
use crate::file::{below_home, variable};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

pub(super) fn check() -> Result<()> {
    let needs = "A service needs systemd, and you must be logged in. Otherwise, add `mesh-node \
                 serve` to this system's startup programs. Details";
    control(&["show-environment"]).context(needs).map(drop)
}

pub(super) fn install(service: &Service, before_login: bool) -> Result<()> {
    enable(service)?;
    if before_login {
        ask("loginctl", &["enable-linger"]).context("mesh-node will start only at login")?;
    }
    Ok(())
}

pub(super) fn enable(service: &Service) -> Result<()> {
    let path = path(service)?;
    let folder = path.parent().context("a folder")?;
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let is_new = !path.exists();
    write_private(&path, &unit(service)?)?;
    let enabled = control(&["daemon-reload"]).and_then(|_| control(&["enable", &name(service)]));
    if enabled.is_err() && is_new {
        // The file alone would count as an installed service.
        let _ = fs::remove_file(&path);
    }
    enabled.map(drop)
}

pub(super) fn start(service: &Service) -> Result<()> {
    control(&["start", &name(service)]).map(drop)
}

pub(super) fn uninstall(service: &Service) -> Result<()> {
    remove(service, &["disable", "--now", &name(service)])
}

pub(super) fn disable(service: &Service) -> Result<()> {
    remove(service, &["disable", &name(service)])
}

fn remove(service: &Service, disable: &[&str]) -> Result<()> {
    // Without a manager nothing runs, and the file is removed all the same.
    let _ = control(disable);
    let path = path(service)?;
    fs::remove_file(&path).with_context(|| path.display().to_string())?;
    let _ = control(&["daemon-reload"]);
    Ok(())
}

pub(super) fn is_installed(service: &Service) -> Result<bool> {
    Ok(path(service)?.exists())
}

pub(super) fn log(service: &Service) -> String {
    format!("journalctl --user -u {}", service.name)
}

pub(super) fn how_to_remove(program: &Path) -> String {
    if program.starts_with("/usr/lib") {
        "sudo apt remove mesh-node".to_owned()
    } else {
        format!("delete {}", program.display())
    }
}

fn control(words: &[&str]) -> Result<String> {
    ask("systemctl", &[&["--user"], words].concat())
}

fn name(service: &Service) -> String {
    format!("{}.service", service.name)
}

fn path(service: &Service) -> Result<PathBuf> {
    let set = variable("XDG_CONFIG_HOME").map(|folder| below_home(folder.into()));
    let folder = set.filter(|folder| folder.is_absolute());
    let folder = folder.or_else(|| Some(std::env::home_dir()?.join(".config")));
    let folder = folder
        .context("Could not find the folder for systemd units. Set `XDG_CONFIG_HOME` or `HOME`.")?;
    Ok(folder.join("systemd/user").join(name(service)))
}

/// The unit's file. A stop takes as long as running answers need. A crash is followed by a new
/// start however often it happens, and an engine that takes too much memory ends alone.
fn unit(service: &Service) -> Result<String> {
    // Nothing is tried again and again once the program is removed.
    let condition = text(&service.program)?.replace('%', "%%");
    let program = quoted(text(&service.program)?);
    let home = quoted(text(&service.home)?);
    let timeout = service.stop_timeout();
    // Unlike in a command line, a dollar sign is plain here.
    let line = |(name, value): &(String, String)| {
        let setting = quoted(&format!("{name}={value}")).replace("$$", "$");
        format!("Environment={setting}\n")
    };
    let mut variables = super::kept_variables(path(service), |line| {
        line.strip_prefix("Environment=\"")?.split('=').next()
    });
    variables.extend(service.variables.iter().map(line));
    Ok(format!(
        "[Unit]\n\
         Description=mesh-node: pools the models of people who trust each other\n\
         ConditionFileIsExecutable={condition}\n\
         StartLimitIntervalSec=0\n\
         \n\
         [Service]\n\
         ExecStart={program} --home {home} serve\n\
         {variables}\
         KillMode=mixed\n\
         OOMPolicy=continue\n\
         Restart=on-failure\n\
         RestartSec=5\n\
         TimeoutStopSec={timeout}\n\
         \n\
         [Install]\n\
         WantedBy=default.target\n"
    ))
}

/// One word of a command line, in which systemd replaces nothing.
fn quoted(word: &str) -> String {
    let mut quoted = String::from("\"");
    for letter in word.chars() {
        match letter {
            '"' | '\\' => quoted.push('\\'),
            '%' | '$' => quoted.push(letter),
            _ => {}
        }
        quoted.push(letter);
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_timeout_covers_the_drain() {
        let home = crate::check::tests::Folder::new("drain");
        std::fs::write(home.0.join("config.toml"), "drain = '2min'").unwrap();
        let unit = unit(&service(home.0.to_str().unwrap())).unwrap();
        assert!(unit.contains("TimeoutStopSec=150\n"), "{unit}");
    }

    fn service(home: &str) -> Service {
        Service {
            name: "mesh-node".to_owned(),
            program: "/opt/my programs/mesh-node".into(),
            home: home.into(),
            variables: vec![("HTTPS_PROXY".into(), "http://a:%40$$\"@proxy".into())],
        }
    }

    #[test]
    fn a_path_stays_one_word() {
        let unit = |home: &str| super::unit(&service(home));
        let line = r#"ExecStart="/opt/my programs/mesh-node" --home "/srv/é/100 %%$$\"x\\" serve"#;
        let found = unit(r#"/srv/é/100 %$"x\"#).unwrap();
        assert!(found.lines().any(|it| it == line), "{found}");
        let line = r#"Environment="HTTPS_PROXY=http://a:%%40$$\"@proxy""#;
        assert!(found.lines().any(|it| it == line), "{found}");
        assert!(unit("/srv/a\nExecStart=/bin/false").is_err());
    }
}
