//! Inherited signal dispositions.
#![expect(unsafe_code, reason = "the C API of Unix")]

/// Whether this process was started with SIGHUP ignored, as under `nohup`.
#[must_use]
pub fn ignores_hangup() -> bool {
    // SAFETY: all fields are integers, for which zero is valid.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: this only queries the action, and the struct outlives the call.
    let asked = unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) };
    asked == 0 && action.sa_sigaction == libc::SIG_IGN
}
