//! Detects the end of the user's session. Windows reports logoff and shutdown to programs with a
//! window, so this module creates a hidden one.

use std::io;
use std::ptr::{null, null_mut};
use std::sync::Once;
use std::time::Duration;
use tokio::sync::Notify;
use windows_sys::Win32::Foundation::{HWND, LPARAM, LRESULT, WPARAM};
use windows_sys::Win32::UI::WindowsAndMessaging::{
    CreateWindowExW, DefWindowProcW, DispatchMessageW, GetMessageW, MSG, RegisterClassW,
    WM_ENDSESSION, WNDCLASSW,
};
use windows_sys::w;

static ENDED: Notify = Notify::const_new();
static BEGIN: Once = Once::new();
/// How long Windows waits for a program to exit: the default `HungAppTimeout`.
pub const GRACE: Duration = Duration::from_secs(5);

/// Starts listening for the end of the session.
pub fn watch() -> io::Result<()> {
    let mut started = Ok(());
    BEGIN.call_once(|| {
        let thread = std::thread::Builder::new().name("session".to_owned());
        started = thread.spawn(run).map(drop);
    });
    started
}

/// Waits until the session ends. The process is killed [`GRACE`] later.
pub async fn ended() {
    ENDED.notified().await;
}

/// Runs the message loop. If no window can be created, as without a desktop, nothing is reported.
fn run() {
    let class = WNDCLASSW {
        lpfnWndProc: Some(on_message),
        lpszClassName: w!("mesh-node"),
        ..WNDCLASSW::default()
    };
    let (none, name) = (null_mut(), w!("mesh-node"));
    // SAFETY: the strings are constants, and the class outlives the call.
    let window = unsafe {
        RegisterClassW(&raw const class);
        CreateWindowExW(0, name, name, 0, 0, 0, 0, 0, none, none, none, null())
    };
    let mut message = MSG::default();
    // SAFETY: the message outlives both calls.
    while !window.is_null() && unsafe { GetMessageW(&raw mut message, window, 0, 0) } > 0 {
        unsafe { DispatchMessageW(&raw const message) };
    }
}

unsafe extern "system" fn on_message(
    window: HWND,
    message: u32,
    detail: WPARAM,
    more: LPARAM,
) -> LRESULT {
    if message == WM_ENDSESSION && detail != 0 {
        ENDED.notify_one();
        // Windows may kill the process once this returns, so block while it shuts down.
        std::thread::sleep(GRACE);
    }
    // SAFETY: the arguments are forwarded unchanged from the OS.
    unsafe { DefWindowProcW(window, message, detail, more) }
}
