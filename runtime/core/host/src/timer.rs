//! A single timer for all of a node's deadlines.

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
    /// A specific incarnation of an actor.
    Actor(Address, Incarnation),
    /// The switchboard, to restart a child or resend a report.
    Switchboard,
}

/// Deadlines in sorted order. A target may have several, but only the earliest matters. A spurious
/// wake-up costs it just one deadline check.
#[derive(Debug, Default)]
pub(crate) struct Timer {
    deadlines: Mutex<BTreeSet<(Mono, WakeTarget)>>,
    /// Each child's deadline, tracked for removal because children may exit long before their
    /// timers fire.
    of_children: Mutex<BTreeMap<Incarnation, Mono>>,
    earlier: Notify,
}

impl Timer {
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

    /// Cancels the deadline of an exited child.
    pub(crate) fn forget(&self, child: Address, incarnation: Incarnation) {
        let armed = self.of_children.locked().remove(&incarnation);
        if let Some(at) = armed {
            (self.deadlines.locked()).remove(&(at, WakeTarget::Actor(child, incarnation)));
        }
    }

    /// Waits for the next deadline and returns the targets that are due.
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
    /// The minimum target, so that splitting at an instant includes all of that instant's entries.
    const fn lowest() -> Self {
        Self::Actor(Address::Store, Incarnation { boot: 0, n: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::ActorName;

    #[test]
    fn exited_child_leaves_no_deadline() {
        let child = Address::App(ActorName::HANDLE.child("a").unwrap());
        let (timer, incarnation) = (Timer::default(), Incarnation::default());
        for at in [9, 5] {
            timer.arm(Mono(at), WakeTarget::Actor(child, incarnation));
        }
        timer.forget(child, incarnation);
        assert!(timer.deadlines.locked().is_empty());
    }
}
