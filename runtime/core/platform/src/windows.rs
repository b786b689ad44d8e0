//! Wrappers for the Windows API, which only this module calls.
#![expect(unsafe_code, reason = "the C API of Windows")]

pub(crate) mod disk;
pub(crate) mod hardware;
pub(crate) mod input;
pub mod job;
pub mod pipe;
pub(crate) mod power;
pub(crate) mod rights;
pub mod session;
pub mod user;

use std::io;
use std::os::windows::ffi::OsStrExt;
use std::path::Path;

/// Converts a zero return value to the last OS error.
pub(crate) fn check(returned: i32) -> io::Result<()> {
    match returned {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Converts a returned error code to a result.
fn check_code(code: u32) -> io::Result<()> {
    match code {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code.cast_signed())),
    }
}

/// Encodes a path as NUL-terminated UTF-16.
fn wide(text: &Path) -> Vec<u16> {
    text.as_os_str().encode_wide().chain([0]).collect()
}
