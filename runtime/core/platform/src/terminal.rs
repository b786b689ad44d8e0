//! The terminal on standard input.
#![expect(unsafe_code, reason = "the C APIs of Unix and Windows")]

/// Discards what was typed but not read yet. It does nothing to a pipe or a file.
pub fn discard_input() {
    // SAFETY: it takes two numbers, and checks them.
    #[cfg(unix)]
    unsafe {
        libc::tcflush(libc::STDIN_FILENO, libc::TCIFLUSH);
    }
    // SAFETY: the system checks the handle.
    #[cfg(windows)]
    unsafe {
        use windows_sys::Win32::System::Console::{
            FlushConsoleInputBuffer, GetStdHandle, STD_INPUT_HANDLE,
        };
        FlushConsoleInputBuffer(GetStdHandle(STD_INPUT_HANDLE));
    }
}

/// Whether somebody can answer a question. Reading the terminal would stop a background job.
#[must_use]
pub fn is_attended() -> bool {
    use std::io::{IsTerminal, stderr, stdin};
    // SAFETY: both take at most a number, and check it.
    #[cfg(unix)]
    if unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) != libc::getpgrp() } {
        return false;
    }
    stdin().is_terminal() && stderr().is_terminal()
}
