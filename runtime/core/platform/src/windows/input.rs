//! Time since the last keyboard or mouse input in this session.

use std::time::Duration;

/// `LASTINPUTINFO`.
#[repr(C)]
struct LastInput {
    size: u32,
    at: u32,
}

#[link(name = "user32")]
unsafe extern "system" {
    fn GetLastInputInfo(info: *mut LastInput) -> i32;
}

#[link(name = "kernel32")]
unsafe extern "system" {
    safe fn GetTickCount() -> u32;
}

pub(crate) fn since_last() -> Option<Duration> {
    let mut info = LastInput { size: 8, at: 0 };
    // SAFETY: `size` matches the size of the struct.
    super::check(unsafe { GetLastInputInfo(&raw mut info) }).ok()?;
    let millis = GetTickCount().wrapping_sub(info.at);
    Some(Duration::from_millis(millis.into()))
}
