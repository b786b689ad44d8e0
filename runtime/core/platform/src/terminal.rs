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
