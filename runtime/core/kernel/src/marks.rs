//! Coverage marks: code points that a simulation campaign must reach.
//!
//! A passing test proves nothing about branches it never took. [`sometimes!`](crate::sometimes)
//! marks limits, load shedding, retries and rare branches, and the simulator later checks which
//! were [`seen`]. The `marks` feature enables them. Without it, the condition is not evaluated and
//! the mark compiles away, so it has no cost or effect on a node.
//!
//! Marks are recorded per thread, because each simulation runs on one thread and tests run in
//! parallel. Machines never read them, so steps stay deterministic.

/// Whether marks are recorded in this build.
pub const ON: bool = cfg!(feature = "marks");

#[cfg(feature = "marks")]
mod recorded {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local! {
        static SEEN: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
    }

    /// Counts a mark. Only [`sometimes!`](crate::sometimes) should call this.
    pub fn reached(name: &'static str) {
        SEEN.with_borrow_mut(|seen| *seen.entry(name).or_default() += 1);
    }

    /// Clears this thread's marks.
    pub fn reset() {
        SEEN.with_borrow_mut(BTreeMap::clear);
    }

    /// The hit count of each mark on this thread since [`reset`].
    #[must_use]
    pub fn seen() -> BTreeMap<&'static str, u64> {
        SEEN.with_borrow(Clone::clone)
    }
}

#[cfg(feature = "marks")]
pub use recorded::{reached, reset, seen};

/// A no-op in builds without marks.
#[cfg(not(feature = "marks"))]
pub const fn reached(_: &'static str) {}

/// Marks a code point that at least one run in a campaign must reach with the condition true.
///
/// ```
/// let waiting = 3;
/// kernel::sometimes!(waiting > 2, "example: three wait");
/// ```
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal) => {
        if $crate::marks::ON && $condition {
            $crate::marks::reached($name);
        }
    };
}

#[cfg(all(test, feature = "marks"))]
mod tests;
