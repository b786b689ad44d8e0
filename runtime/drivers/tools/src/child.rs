//! The processes of tools. Each runs in a group of its own, which ends with it.

use process_wrap::tokio::{ChildWrapper, CommandWrap, KillOnDrop};
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

#[cfg(unix)]
pub(crate) const ABOUT_SHELL: &str = "Run a command with sh in the user's folder.";
#[cfg(windows)]
pub(crate) const ABOUT_SHELL: &str = "Run a command with cmd.exe in the user's folder.";
/// The wait for the rest of the output. A process that has left the group may hold the pipes open.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Group(pub(crate) Box<dyn ChildWrapper>);

impl Group {
    pub(crate) fn spawn(mut command: Command) -> io::Result<Self> {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut command = CommandWrap::from(command);
        #[cfg(unix)]
        command.wrap(process_wrap::tokio::ProcessGroup::leader());
        #[cfg(windows)]
        command.wrap(process_wrap::tokio::JobObject);
        command.wrap(KillOnDrop).spawn().map(Self)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = self.0.start_kill();
    }
}

/// A watchdog reads the pipe from the node, and kills the group when that closes. So the command
/// also ends if the node is killed. Windows does the same for a job.
#[cfg(unix)]
fn in_shell(line: &str) -> Command {
    let script = "exec 3<&0 </dev/null 2>&1; (read _ <&3; kill -9 0) >/dev/null 2>&1 & \
                  exec /bin/sh -c \"$1\" 3<&-";
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script, "sh", line]);
    command
}

#[cfg(windows)]
fn in_shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    command.raw_arg(format!("/D /S /C \"{line}\""));
    command
}

/// The first bytes of a pipe, and the number of all.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) kept: Vec<u8>,
    all: u64,
}

impl Output {
    pub(crate) async fn read(&mut self, pipe: Option<impl AsyncRead + Unpin>, most: usize) {
        let (Some(mut pipe), mut buffer) = (pipe, vec![0; 16 << 10]) else {
            return;
        };
        while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
            self.all += count as u64;
            (self.kept).extend_from_slice(&buffer[..count.min(most - self.kept.len())]);
        }
    }
}

pub(crate) async fn shell(line: &str, folder: &Path, most: usize) -> Result<String, String> {
    let mut command = in_shell(line);
    command.current_dir(folder);
    let failed = |error| format!("The command could not be run: {error}");
    let mut group = Group::spawn(command).map_err(failed)?;
    // Waiting would close it, and so set the watchdog off.
    let _input = group.0.stdin().take().filter(|_| cfg!(unix));
    let pipes = (group.0.stdout().take(), group.0.stderr().take());
    let (mut out, mut errors, mut status) = (Output::default(), Output::default(), None);
    let waiting = async {
        status = Some(group.0.inner_mut().wait().await);
        let _ = group.0.start_kill();
        tokio::time::sleep(OUTPUT_WAIT).await;
    };
    let reading = async { tokio::join!(out.read(pipes.0, most), errors.read(pipes.1, most)) };
    tokio::select! {
        () = waiting => {}
        _ = reading => {}
    }
    let status = match status {
        Some(status) => status,
        None => group.0.inner_mut().wait().await,
    };
    let text = String::from_utf8_lossy(&[out.kept, errors.kept].concat()).into_owned();
    let text = crate::shortened(&text, out.all + errors.all, most);
    match status.map_err(failed)? {
        status if status.success() => Ok(text),
        status => Err(format!("{text}\n[{status}]").trim_start().to_owned()),
    }
}
