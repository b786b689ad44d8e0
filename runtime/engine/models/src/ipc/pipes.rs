//! The connection of two processes: a pipe for each direction, which every system has.

use std::io::{self, PipeReader, PipeWriter, Read, Write, pipe};
use std::process::Command;

/// One end of it.
#[derive(Debug)]
pub struct Pipes {
    /// What the other end writes.
    pub input: PipeReader,
    /// What the other end reads.
    pub output: PipeWriter,
}

impl Pipes {
    /// Both ends.
    pub fn pair() -> io::Result<(Self, Self)> {
        let ((ours, their_output), (theirs, our_output)) = (pipe()?, pipe()?);
        let end = |input, output| Self { input, output };
        Ok((end(ours, our_output), end(theirs, their_output)))
    }

    /// The end that a parent gave this process as its standard input and output.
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

    /// Gives this end to a process that is to be started.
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
