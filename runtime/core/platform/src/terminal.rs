//! The terminal on standard input.
#![expect(unsafe_code, reason = "the C APIs of Unix and Windows")]

/// Discards unread terminal input. Has no effect on a pipe or file.
pub fn discard_input() {
    // SAFETY: both arguments are integers, which the OS validates.
    #[cfg(unix)]
    unsafe {
        libc::tcflush(libc::STDIN_FILENO, libc::TCIFLUSH);
    }
    // SAFETY: the OS validates the handle.
    #[cfg(windows)]
    unsafe {
        use windows_sys::Win32::System::Console::{
            FlushConsoleInputBuffer, GetStdHandle, STD_INPUT_HANDLE,
        };
        FlushConsoleInputBuffer(GetStdHandle(STD_INPUT_HANDLE));
    }
}

/// Whether the user can answer a prompt. Reading the terminal would suspend a background job.
#[must_use]
pub fn is_attended() -> bool {
    use std::io::{IsTerminal, stderr, stdin};
    // SAFETY: neither call takes a pointer, and the OS validates the descriptor.
    #[cfg(unix)]
    if unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) != libc::getpgrp() } {
        return false;
    }
    stdin().is_terminal() && stderr().is_terminal()
}
