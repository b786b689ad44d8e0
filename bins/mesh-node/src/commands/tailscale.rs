//! Puts the public listener behind `tailscale serve`, which gives it HTTPS inside the user's
//! tailnet. Written from the source of Tailscale's command line, and tested only against a mock.

use super::config;
use crate::file::File;
use crate::{flags, serve};
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::env::consts::EXE_SUFFIX;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A service's PATH lacks these.
const FOLDERS: [&str; 3] = [
    "/Applications/Tailscale.app/Contents/MacOS",
    "/opt/homebrew/bin",
    r"C:\Program Files\Tailscale",
];
/// Ten seconds in all. Each command only talks to the local daemon.
const POLLS: u32 = 500;
const POLL: Duration = Duration::from_millis(20);

#[expect(clippy::disallowed_methods, reason = "a command reads its environment")]
pub(super) fn find() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(FOLDERS.map(PathBuf::from));
    let mut programs = folders.map(|it| it.join(format!("tailscale{EXE_SUFFIX}")));
    programs.find(|it| it.is_absolute() && it.is_file())
}

fn run(program: &Path, arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    // Without a terminal, as under launchd, the Mac app's program would open its window.
    command.env("TAILSCALE_BE_CLI", "1");
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = child.context("Tailscale could not be started")?;
    let output = child.stdout.take().context("Tailscale has no output")?;
    let output = std::thread::spawn(|| std::io::read_to_string(output));
    for _ in 0..POLLS {
        if let Some(status) = child.try_wait()? {
            let why = child.wait_with_output()?.stderr;
            ensure!(
                status.success(),
                "Tailscale says: {}",
                String::from_utf8_lossy(&why).trim()
            );
            let text = output.join().ok().and_then(Result::ok).unwrap_or_default();
            return Ok(serde_json::from_str(&text).unwrap_or_default());
        }
        std::thread::sleep(POLL);
    }
    child.kill()?;
    child.wait()?;
    bail!("Tailscale did not answer. Check that it is running.")
}

/// Starts serving, and stores the address as `public_url`. The node must then restart.
pub(super) fn enable(home: &Path) -> Result<()> {
    let program = find().context("Tailscale is not installed on this computer.")?;
    let (file, flags) = (File::read(home)?.0, flags::read(&flags::of_running(home)));
    ensure!(
        flags.public_url.or(file.public_url).is_none(),
        "This computer already has a public address."
    );
    let status = run(&program, &["status", "--json", "--peers=false"])?;
    ensure!(
        status["BackendState"] == "Running",
        "Log in to Tailscale on this computer first."
    );
    // Without certificates, `serve` would wait for somebody to turn them on.
    let name = status["Self"]["DNSName"]
        .as_str()
        .filter(|_| status["CertDomains"][0].is_string());
    let name = name.context("Turn on HTTPS under DNS in Tailscale's admin console first.")?;
    let name = name.trim_end_matches('.');

    let own = flags.public.or(file.public);
    let mut address = own.unwrap_or(serve::PUBLIC);
    // Otherwise Tailscale would publish that program.
    ensure!(
        own.is_some() || TcpListener::bind(address).is_ok(),
        "Another program uses port {}.",
        address.port()
    );
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let (target, served) = (
        format!("http://{address}"),
        run(&program, &["serve", "status", "--json"])?,
    );
    // `serve` replaces another program's handler without asking.
    let is_ours = served["Web"][format!("{name}:443")]["Handlers"]["/"]["Proxy"] == *target;
    ensure!(
        is_ours || served["TCP"]["443"].is_null(),
        "Tailscale already serves another program at https://{name}."
    );
    run(&program, &["serve", "--bg", "--https=443", &target])?;
    let url = format!("https://{name}");
    config::change(home, "public_url", Some(&url), |text| {
        tracing::warn!("{text}")
    })
    .map(drop)
}
