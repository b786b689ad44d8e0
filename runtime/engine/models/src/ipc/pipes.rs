//! A portable duplex connection between two processes, using one pipe per direction.

use std::io::{self, PipeReader, PipeWriter, Read, Write, pipe};
use std::process::Command;

/// One end of the connection.
#[derive(Debug)]
pub struct Pipes {
    /// Reads from the other end.
    pub input: PipeReader,
    /// Writes to the other end.
    pub output: PipeWriter,
}

impl Pipes {
    /// Creates a connected pair.
    pub fn pair() -> io::Result<(Self, Self)> {
        let ((ours, their_output), (theirs, our_output)) = (pipe()?, pipe()?);
        let end = |input, output| Self { input, output };
        Ok((end(ours, our_output), end(theirs, their_output)))
    }

    /// The end inherited from the parent as stdin and stdout.
    pub fn own() -> io::Result<Self> {
        #[cfg(unix)]
        let (input, output) = {
            use std::os::fd::AsFd;
            let input = io::stdin().as_fd().try_clone_to_owned()?;
            (input, io::stdout().as_fd().try_clone_to_owned()?)
        };
        #[cfg(windows)]
        let (input, output) = {
            use std::os::windows::io::AsHandle;
            let input = io::stdin().as_handle().try_clone_to_owned()?;
            (input, io::stdout().as_handle().try_clone_to_owned()?)
        };
        Ok(Self {
            input: input.into(),
            output: output.into(),
        })
    }

    /// Attaches this end to the command's stdin and stdout.
    pub fn give(self, command: &mut Command) -> &mut Command {
        command.stdin(self.input).stdout(self.output)
    }
}

impl Read for &Pipes {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        (&self.input).read(bytes)
    }
}

impl Write for &Pipes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&self.output).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
