//! The processes of a tool. They end with its [`Processes`], or with the node.

use process_wrap::tokio::{ChildWrapper, CommandWrap};
use std::collections::VecDeque;
use std::io;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// A process and all that it starts.
#[derive(Debug)]
pub(crate) struct Processes {
    pub(crate) first: Box<dyn ChildWrapper>,
    /// It ends them when its input closes. Windows does the same for a job.
    #[cfg(unix)]
    watchdog: tokio::process::Child,
}

fn piped(mut command: Command) -> CommandWrap {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command.into()
}

impl Processes {
    /// In the end they get `grace` to exit, and as long again after SIGTERM.
    #[cfg(unix)]
    pub(crate) fn spawn(command: Command, grace: Duration) -> io::Result<Self> {
        let mut first = (piped(command).wrap(process_wrap::tokio::ProcessSession)).spawn()?;
        let leader = first.id().ok_or(io::ErrorKind::NotFound)?;
        let watchdog = Command::new("/bin/sh")
            // `pkill -f` would find many words in a command line with the script.
            .env("SCRIPT", include_str!("watchdog.sh"))
            .args(["-c", "eval \"$SCRIPT\"", "watchdog"])
            .args([leader.to_string(), grace.as_secs().to_string()])
            // Ctrl-C in the node's terminal must not reach it.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let watchdog = watchdog.inspect_err(|_| drop(first.start_kill()))?;
        Ok(Self { first, watchdog })
    }

    /// A job ends at once.
    #[cfg(windows)]
    pub(crate) fn spawn(command: Command, _grace: Duration) -> io::Result<Self> {
        use process_wrap::tokio::{CreationFlags, JobObject, KillOnDrop};
        // `CREATE_NO_WINDOW`: a console of its own, whose code page it may change.
        let flags = CreationFlags(0x0800_0000);
        let first = piped(command)
            .wrap(flags)
            .wrap(JobObject)
            .wrap(KillOnDrop)
            .spawn()?;
        Ok(Self { first })
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        #[cfg(unix)]
        if matches!(self.watchdog.try_wait(), Ok(None)) {
            return;
        }
        let _ = self.first.start_kill();
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Output(Arc<Mutex<Written>>);

#[derive(Debug, Default)]
struct Written {
    first: Vec<u8>,
    last: VecDeque<u8>,
    /// The bytes between those.
    skipped: u64,
}

impl Output {
    fn lock(&self) -> MutexGuard<'_, Written> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn read(&self, pipe: Option<impl AsyncRead + Unpin>, most: usize) {
        let (Some(mut pipe), mut buffer) = (pipe, vec![0; 16 << 10]) else {
            return;
        };
        while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
            self.add(&buffer[..count], most);
        }
    }

    /// Keeps so many bytes: half from the beginning, and half from the end.
    pub(crate) fn add(&self, bytes: &[u8], most: usize) {
        let mut it = self.lock();
        let (first, last) =
            bytes.split_at(bytes.len().min((most / 2).saturating_sub(it.first.len())));
        it.first.extend(first);
        it.last.extend(last);
        let excess = it.last.len().saturating_sub(most - most / 2);
        it.last.drain(..excess);
        it.skipped += excess as u64;
    }

    /// Leaves it empty.
    pub(crate) fn take(&self) -> String {
        let Written {
            first,
            last,
            skipped,
        } = std::mem::take(&mut *self.lock());
        let last = Vec::from(last);
        if skipped == 0 {
            return String::from_utf8_lossy(&[first, last].concat()).into_owned();
        }
        let [first, last] = [&first, &last].map(|it| String::from_utf8_lossy(it));
        let cut = char::REPLACEMENT_CHARACTER;
        let (first, last) = (first.trim_end_matches(cut), last.trim_start_matches(cut));
        format!("{first}\n[{skipped} bytes are left out here.]\n{last}")
    }
}
