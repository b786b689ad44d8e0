//! What a program inherits about signals.
#![expect(unsafe_code, reason = "the C API of Unix")]

/// Whether this process was started with the signal of a closed terminal ignored, as `nohup` does.
#[must_use]
pub fn ignores_hangup() -> bool {
    // SAFETY: the structure has numbers alone, for which zeros are right.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: nothing is set, and the structure outlives the call.
    let asked = unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) };
    asked == 0 && action.sa_sigaction == libc::SIG_IGN
}
