//! A power request, which `powercfg /requests` lists with its reason.

use crate::sleep::REASON;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use windows_sys::Win32::Foundation::INVALID_HANDLE_VALUE;
use windows_sys::Win32::System::Power::{
    PowerClearRequest, PowerCreateRequest, PowerRequestSystemRequired, PowerSetRequest,
};
use windows_sys::Win32::System::Threading::{
    POWER_REQUEST_CONTEXT_SIMPLE_STRING, REASON_CONTEXT, REASON_CONTEXT_0,
};

#[derive(Debug, Default)]
pub(crate) struct Inhibitor(Option<OwnedHandle>);

impl Inhibitor {
    /// Creates the power request unless it already exists.
    pub(crate) fn hold(&mut self) {
        self.0 = self.0.take().or_else(request);
    }
}

impl Drop for Inhibitor {
    fn drop(&mut self) {
        if let Some(request) = &self.0 {
            // SAFETY: the handle is an open power request.
            unsafe { PowerClearRequest(request.as_raw_handle(), PowerRequestSystemRequired) };
        }
    }
}

fn request() -> Option<OwnedHandle> {
    let mut reason = super::wide(REASON.as_ref());
    let context = REASON_CONTEXT {
        Version: 0,
        Flags: POWER_REQUEST_CONTEXT_SIMPLE_STRING,
        Reason: REASON_CONTEXT_0 {
            SimpleReasonString: reason.as_mut_ptr(),
        },
    };
    // SAFETY: the string is NUL-terminated and outlives the call, which copies it.
    let handle = unsafe { PowerCreateRequest(&raw const context) };
    if handle.is_null() || handle == INVALID_HANDLE_VALUE {
        return None;
    }
    // SAFETY: the handle is open, and nothing else owns it.
    let request = unsafe { OwnedHandle::from_raw_handle(handle) };
    // SAFETY: as above.
    let is_set = unsafe { PowerSetRequest(request.as_raw_handle(), PowerRequestSystemRequired) };
    (is_set != 0).then_some(request)
}
