//! One timer for all deadlines of a node.

use crate::clock::Clock;
use kernel::{Incarnation, Mono};
use messages::Address;
use platform::Locked;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use tokio::sync::Notify;

/// The target of a wake-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WakeTarget {
    /// An actor, in one incarnation.
    Actor(Address, Incarnation),
    /// The switchboard: a child is to be started again, or a report repeated.
    Switchboard,
}

/// Deadlines in order. A sleeper may have several: only its earliest counts, and an early wake
/// costs it one check of its own deadline.
#[derive(Debug, Default)]
pub(crate) struct Timer {
    deadlines: Mutex<BTreeSet<(Mono, WakeTarget)>>,
    /// The deadline of each child. Those may come and go much faster than their timers end.
    of_children: Mutex<BTreeMap<Incarnation, Mono>>,
    earlier: Notify,
}

impl Timer {
    /// Asks for a wake-up.
    pub(crate) fn arm(&self, at: Mono, who: WakeTarget) {
        let mut deadlines = self.deadlines.locked();
        let first = deadlines.first().is_none_or(|(first, _)| at < *first);
        if let WakeTarget::Actor(address, incarnation) = who
            && address.as_child().is_some()
            && let Some(before) = self.of_children.locked().insert(incarnation, at)
        {
            deadlines.remove(&(before, who));
        }
        deadlines.insert((at, who));
        drop(deadlines);
        if first {
            self.earlier.notify_one();
        }
    }

    /// A child's incarnation has ended.
    pub(crate) fn forget(&self, child: Address, incarnation: Incarnation) {
        let armed = self.of_children.locked().remove(&incarnation);
        if let Some(at) = armed {
            (self.deadlines.locked()).remove(&(at, WakeTarget::Actor(child, incarnation)));
        }
    }

    /// Waits for the next deadlines and returns the sleepers to wake.
    pub(crate) async fn due(&self, clock: &Clock) -> Vec<WakeTarget> {
        loop {
            let next = {
                let mut deadlines = self.deadlines.locked();
                let now = clock.now().mono;
                let later = deadlines.split_off(&(now + kernel::Micros(1), WakeTarget::lowest()));
                let due = std::mem::replace(&mut *deadlines, later);
                if !due.is_empty() {
                    return due.into_iter().map(|(_, who)| who).collect();
                }
                deadlines.first().map(|(at, _)| *at)
            };
            match next {
                None => self.earlier.notified().await,
                Some(at) => {
                    tokio::select! {
                        biased;
                        () = self.earlier.notified() => {}
                        () = tokio::time::sleep_until(clock.instant(at)) => {}
                    }
                }
            }
        }
    }
}

impl WakeTarget {
    /// Sorts before every other, so that a split at an instant takes all of that instant.
    const fn lowest() -> Self {
        Self::Actor(Address::Store, Incarnation { boot: 0, n: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::ActorName;

    #[test]
    fn a_child_leaves_no_deadline_behind() {
        let child = Address::App(ActorName::HANDLE.child("a").unwrap());
        let (timer, incarnation) = (Timer::default(), Incarnation::default());
        for at in [9, 5] {
            timer.arm(Mono(at), WakeTarget::Actor(child, incarnation));
        }
        timer.forget(child, incarnation);
        assert!(timer.deadlines.locked().is_empty());
    }
}
