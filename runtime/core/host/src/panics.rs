//! What is kept of a panic: its place. Its text may quote what a user wrote (an index into a prompt
//! shows the prompt), so no text of a panic reaches an exit, a log or a view.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, Location, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

/// A process's panic hook.
type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

thread_local! {
    /// Whether this thread takes a step: this module handles a panic only then.
    static IN_TURN: Cell<bool> = const { Cell::new(false) };
    /// Where the last panic in a step was.
    static PLACE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Bytes of a sentence about an exit, in a log line or a view.
pub(crate) const WHY_BYTES_MAX: usize = 256;

/// Takes a step. A panic in it is returned as its place; the process's own hook, which prints its
/// text, is not called.
pub(crate) fn guard<T>(step: impl FnOnce() -> T) -> Result<T, String> {
    install_hook();
    IN_TURN.set(true);
    let result = catch_unwind(AssertUnwindSafe(step));
    IN_TURN.set(false);
    let place = PLACE.take();
    result.map_err(|_| place.unwrap_or_else(|| "at an unknown place".to_owned()))
}

/// A sentence about an exit, cut to the length of a log line.
pub(crate) fn bounded(mut why: String) -> String {
    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
    why
}

/// Puts a hook before the process's own, once.
fn install_hook() {
    static MINDED: Once = Once::new();
    MINDED.call_once(|| put_before(take_hook()));
}

/// Sets a hook that leaves panics outside of steps to this one.
pub(crate) fn put_before(others: Hook) {
    set_hook(Box::new(move |panic| match IN_TURN.get() {
        true => PLACE.set(Some(place_of(panic.location()))),
        false => others(panic),
    }));
}

fn place_of(location: Option<&Location<'_>>) -> String {
    location.map_or_else(
        || "at an unknown place".to_owned(),
        |at| bounded(format!("at {at}")),
    )
}
