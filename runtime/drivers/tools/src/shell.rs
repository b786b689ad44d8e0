//! The tool `shell`.

use crate::child::{Output, Processes};
use crate::environment::Environment;
use std::path::{Component, Path, Prefix};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

#[cfg(unix)]
pub(crate) const ABOUT: &str = "Run a command with sh in the user's folder.";
#[cfg(windows)]
pub(crate) const ABOUT: &str = "Run a one-line command with cmd.exe in the user's folder.";
pub(crate) const ON_NETWORK: &str =
    "Commands cannot run in a network folder. Map it to a drive letter, and choose that.";
/// The wait for the rest of the output. A process that has detached itself may hold the pipes open.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);

/// One pipe keeps output and errors in order. The command waits for a line of input: if the node
/// died before the watchdog ran, nothing would end it.
#[cfg(unix)]
fn in_shell(line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command
        .env_clear()
        .args(["-c", "read _ && exec /bin/sh -c \"$1\" 2>&1", "sh", line]);
    command
}

/// Only a shell that starts after `chcp` writes UTF-8. The first shell fills the variable in after
/// it has parsed its own line, so the second one gets the command as it was approved.
#[cfg(windows)]
fn in_shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    // A bare name would be looked for in the user's folder first.
    let utf8 = r#""%SystemRoot%\System32\chcp.com" 65001 >nul"#;
    let both = format!(r#"{utf8} & "%ComSpec%" /D /S /C "!MESH_COMMAND!""#);
    command
        .env_clear()
        .env("MESH_COMMAND", line)
        .raw_arg(format!("/D /V:ON /S /C \"{both}\""));
    command
}

/// `cmd.exe` would run only a part of what the user approves.
pub(crate) fn check(line: &str, is_windows: bool) -> Result<(), &'static str> {
    let why = "cmd.exe runs only one line. Join the lines with &&, or write and run a .cmd file.";
    match is_windows && line.trim_end().contains(['\n', '\r']) {
        true => Err(why),
        false => Ok(()),
    }
}

/// `cmd.exe` cannot start in such a folder, and would run the command in the Windows folder.
pub(crate) fn is_on_network(folder: &Path) -> bool {
    let Some(Component::Prefix(prefix)) = folder.components().next() else {
        return false;
    };
    matches!(prefix.kind(), Prefix::UNC(..) | Prefix::VerbatimUNC(..))
}

/// If this is cancelled, `output` has what the command has written.
pub(crate) async fn run(
    line: &str,
    (folder, variables): (&Path, &Environment),
    output: &Output,
    most: usize,
) -> Result<String, String> {
    let mut command = in_shell(line);
    command.current_dir(folder).envs(&variables.0);
    let failed = |error| format!("The command could not be run: {error}");
    let mut processes = Processes::spawn(command, Duration::ZERO).map_err(failed)?;
    if let Some(mut input) = processes.first.stdin().take().filter(|_| cfg!(unix)) {
        input.write_all(b"\n").await.map_err(failed)?;
    }
    let first = &mut processes.first;
    let pipes = (first.stdout().take(), first.stderr().take());
    let reading = async { tokio::join!(output.read(pipes.0, most), output.read(pipes.1, most)) };
    let mut reading = std::pin::pin!(reading);
    let mut is_read = false;
    let status = loop {
        tokio::select! {
            status = processes.first.inner_mut().wait() => break status,
            _ = &mut reading, if !is_read => is_read = true,
        }
    };
    drop(processes);
    if !is_read {
        let _ = tokio::time::timeout(OUTPUT_WAIT, reading).await;
    }
    let text = output.take();
    match status.map_err(failed)? {
        status if status.success() => Ok(text),
        status => Err(format!("{text}\n[{status}]").trim_start().to_owned()),
    }
}

#[cfg(all(test, unix))]
mod tests {
    #[tokio::test]
    async fn a_command_does_not_start_if_the_node_dies_before_it_is_watched() {
        let mut command = super::in_shell("echo started");
        let ended = command.stdin(std::process::Stdio::null()).output().await;
        assert_eq!(ended.unwrap().stdout, b"");
    }
}
