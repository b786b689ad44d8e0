//! The tool `shell`.

use crate::child::{Output, Processes};
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;

#[cfg(unix)]
pub(crate) const ABOUT: &str = "Run a command with sh in the user's folder.";
#[cfg(windows)]
pub(crate) const ABOUT: &str = "Run a command with cmd.exe in the user's folder.";
/// The wait for the rest of the output. A process that has detached itself may hold the pipes open.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);

/// One pipe keeps output and errors in order.
#[cfg(unix)]
fn in_shell(line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "exec /bin/sh -c \"$1\" 2>&1", "sh", line]);
    command
}

#[cfg(windows)]
fn in_shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    command.raw_arg(format!("/D /S /C \"{line}\""));
    command
}

/// If this is cancelled, `output` has what the command has written.
pub(crate) async fn run(
    line: &str,
    folder: &Path,
    output: &Output,
    most: usize,
) -> Result<String, String> {
    let mut command = in_shell(line);
    command.current_dir(folder);
    let failed = |error| format!("The command could not be run: {error}");
    let mut processes = Processes::spawn(command, Duration::ZERO).map_err(failed)?;
    drop(processes.first.stdin().take());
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
