//! Identifies Windows users by security identifier (SID).

use super::check;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::LocalFree;
use windows_sys::Win32::Security::Authorization::ConvertSidToStringSidW;
use windows_sys::Win32::Security::{GetTokenInformation, PSID, TOKEN_QUERY, TOKEN_USER, TokenUser};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

/// SYSTEM and Administrators, which have full access anyway.
pub(super) const PRIVILEGED: [&str; 2] = ["S-1-5-18", "S-1-5-32-544"];

/// The SID of this process's user.
pub fn own() -> io::Result<String> {
    // SAFETY: the call takes no arguments and returns a constant.
    let process = unsafe { GetCurrentProcess() };
    let mut token = null_mut();
    // SAFETY: the process is open, and `token` outlives the call.
    check(unsafe { OpenProcessToken(process, TOKEN_QUERY, &raw mut token) })?;
    // SAFETY: the handle is new and has no other owner.
    let token = unsafe { OwnedHandle::from_raw_handle(token) };
    // Space for `TOKEN_USER` and its SID, which is at most 68 bytes.
    let mut user = [0_u64; 16];
    let size = u32::try_from(size_of_val(&user)).unwrap_or(u32::MAX);
    let mut length = 0;
    // SAFETY: the buffer is `size` bytes long and aligned for the struct.
    let returned = unsafe {
        let user = user.as_mut_ptr().cast();
        GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            user,
            size,
            &raw mut length,
        )
    };
    check(returned)?;
    // SAFETY: the call initialised the struct at the start of the buffer.
    let sid = unsafe { (*user.as_ptr().cast::<TOKEN_USER>()).User.Sid };
    // SAFETY: the SID points into the buffer.
    unsafe { text_of(sid) }
}

/// Formats a SID as a string.
///
/// # Safety
/// `sid` must be a valid SID.
pub(super) unsafe fn text_of(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: the caller guarantees `sid`, and `text` outlives the call.
    check(unsafe { ConvertSidToStringSidW(sid, &raw mut text) })?;
    let mut characters = Vec::new();
    // SAFETY: the string is NUL-terminated and is freed once, after its last use.
    unsafe {
        let mut at = text;
        while *at != 0 {
            characters.push(*at);
            at = at.add(1);
        }
        LocalFree(text.cast());
    }
    Ok(String::from_utf16_lossy(&characters))
}
