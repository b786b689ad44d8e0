//! The end of the user's session. Windows announces a log-off and a shutdown to programs that have
//! a window, so this one has a window that nobody sees.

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
/// How long the system waits for a program: the usual value of its setting `HungAppTimeout`.
pub const GRACE: Duration = Duration::from_secs(5);

/// Listens from now on.
///
/// # Errors
/// The system's, if there is no thread for it.
pub fn watch() -> io::Result<()> {
    let mut started = Ok(());
    BEGIN.call_once(|| {
        let thread = std::thread::Builder::new().name("session".to_owned());
        started = thread.spawn(run).map(drop);
    });
    started
}

/// Waits until the session ends. The process is ended [`GRACE`] later.
pub async fn ended() {
    ENDED.notified().await;
}

/// Without a window, as on a computer without a desktop, nothing is announced.
fn run() {
    let class = WNDCLASSW {
        lpfnWndProc: Some(on_message),
        lpszClassName: w!("mesh-node"),
        ..WNDCLASSW::default()
    };
    let (none, name) = (null_mut(), w!("mesh-node"));
    // SAFETY: the texts are constants, and the class outlives the call.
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
        // The system may end the process as soon as this returns. It has ended by itself before.
        std::thread::sleep(GRACE);
    }
    // SAFETY: it is given what the system gave.
    unsafe { DefWindowProcW(window, message, detail, more) }
}
