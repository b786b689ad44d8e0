//! A child process and its pipes, for asynchronous tasks.
//!
//! A separate thread starts it and waits for its end: Linux signals the parent's death to a child
//! when the *thread* that started it ends, so that thread must live as long as the driver does.

use models::ipc::process::{Ending, Lines, leave, spawn};
use models::ipc::protocol::{FRAME_BYTES_MAX, FrameError, FromChild, body_length, decode};
use std::io::{self, PipeReader, PipeWriter};
use std::sync::mpsc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct Starting {
    /// Dropping it kills the child and collects its exit status.
    pub(crate) keeper: mpsc::Sender<()>,
    /// The connections to it, or the reason why it did not start.
    pub(crate) lines: oneshot::Receiver<Result<Lines, String>>,
    /// How it ended, once it has ended and the keeper was dropped.
    pub(crate) ended: oneshot::Receiver<Ending>,
}

/// Starts a child in a thread of this name, as [`spawn`] does. `guard` is dropped when the child
/// has ended and its memory is free.
pub(crate) fn start(
    name: String,
    command: Vec<String>,
    environment: Vec<(String, String)>,
    guard: impl Send + 'static,
) -> Result<Starting, String> {
    let (keeper, released) = mpsc::channel();
    let (lines_sender, lines) = oneshot::channel();
    let (ended_sender, ended) = oneshot::channel();
    std::thread::Builder::new()
        .name(name)
        .spawn(move || {
            let (mut child, lines) = match spawn(&command, &environment).map_err(String::from) {
                Ok(found) => found,
                Err(why) => {
                    // If the driver is gone, the reason is not needed.
                    let _ = lines_sender.send(Err(why));
                    return;
                }
            };
            if lines_sender.send(Ok(lines)).is_ok() {
                // Nothing is ever sent: this returns when the keeper is dropped.
                let _ = released.recv();
            }
            let how = leave(&mut child);
            drop(guard);
            let _ = ended_sender.send(how);
        })
        .map_err(|error| format!("could not start a thread for the engine: {error}"))?;
    Ok(Starting {
        keeper,
        lines,
        ended,
    })
}

/// The bytes of memory that a process uses, as the system counts them.
pub(crate) fn memory_of(id: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let mut lines = status.lines();
    let line = lines.find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u32 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(u64::from(kib) * 1_024)
}

/// The next frame of a child; nothing if it has ended.
pub(crate) async fn read_frame(
    pipe: &mut (impl AsyncRead + Unpin),
) -> Result<Option<FromChild>, FrameError> {
    let Ok(length) = pipe.read_u32_le().await else {
        return Ok(None);
    };
    let mut body = vec![0; body_length(length, FRAME_BYTES_MAX)?];
    let read = pipe.read_exact(&mut body).await.ok();
    read.map(|_| decode(&body)).transpose()
}

/// Reads from a pipe in a task.
pub(crate) fn reading(input: PipeReader) -> io::Result<impl AsyncRead + Unpin + Send> {
    #[cfg(unix)]
    return tokio::net::unix::pipe::Receiver::from_owned_fd(input.into());
    // Windows' own pipes wait in threads.
    #[cfg(windows)]
    Ok(file(input.into()))
}

/// Writes to a pipe in a task.
pub(crate) fn writing(output: PipeWriter) -> io::Result<impl AsyncWrite + Unpin + Send> {
    #[cfg(unix)]
    return tokio::net::unix::pipe::Sender::from_owned_fd(output.into());
    #[cfg(windows)]
    Ok(file(output.into()))
}

#[cfg(windows)]
fn file(handle: std::os::windows::io::OwnedHandle) -> tokio::fs::File {
    tokio::fs::File::from_std(handle.into())
}

#[cfg(test)]
mod tests {
    #[cfg(target_os = "linux")]
    #[test]
    fn a_guard_is_held_until_its_child_has_ended() {
        use std::sync::mpsc::{TryRecvError, channel};
        let (guard, held) = channel::<()>();
        let command = ["/bin/sh", "-c", "read line"].map(String::from).to_vec();
        let starting = super::start("test".to_owned(), command, Vec::new(), guard).unwrap();
        let lines = starting.lines.blocking_recv().unwrap().unwrap();
        assert_eq!(held.try_recv(), Err(TryRecvError::Empty));
        drop(starting.keeper);
        held.recv().unwrap_err();
        assert!(!std::fs::exists(format!("/proc/{}", lines.id)).unwrap());
    }
}
