//! Captures only a panic's location. Panic messages may quote user text (an out-of-range index into
//! a prompt prints the prompt), so they never reach an exit reason, log or view.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, Location, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

thread_local! {
    /// Whether this thread is running a step. Only such panics are handled here.
    static IN_STEP: Cell<bool> = const { Cell::new(false) };
    /// The location of the last panic in a step.
    static PANIC_LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The maximum length of an exit reason in a log line or view.
pub(crate) const WHY_BYTES_MAX: usize = 256;

/// Runs a step, converting a panic into its location. The previous hook, which would print the
/// message, is not called.
pub(crate) fn guard<T>(step: impl FnOnce() -> T) -> Result<T, String> {
    install_hook();
    IN_STEP.set(true);
    let result = catch_unwind(AssertUnwindSafe(step));
    IN_STEP.set(false);
    let place = PANIC_LOCATION.take();
    result.map_err(|_| place.unwrap_or_else(|| "at an unknown place".to_owned()))
}

/// Truncates an exit reason to fit a log line.
pub(crate) fn bounded(mut why: String) -> String {
    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
    why
}

/// Installs this module's hook in front of the existing one, once.
fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| put_before(take_hook()));
}

/// Sets a hook that forwards panics outside steps to `others`.
pub(crate) fn put_before(others: Hook) {
    set_hook(Box::new(move |panic| match IN_STEP.get() {
        true => PANIC_LOCATION.set(Some(place_of(panic.location()))),
        false => others(panic),
    }));
}

fn place_of(location: Option<&Location<'_>>) -> String {
    location.map_or_else(
        || "at an unknown place".to_owned(),
        |at| bounded(format!("at {at}")),
    )
}
