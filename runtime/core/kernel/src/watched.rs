//! Schedules resyncs of watched actors.
//!
//! To resync an actor is to watch it and to send it all that it may have missed. The kernel does
//! that for every [`Machine::follows`]. An actor holds a `Watched` only to pace retries of its own.

use crate::{Deadline, Exit, Failure, Machine, Outbox, ReturnReason, Signal};
use messages::{Address, Micros, Mono, Now};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The next resync time for each watched actor that is absent or has a full mailbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched(BTreeMap<Address, Mono>);

impl Watched {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Delivers a signal, after resyncing a followed actor or scheduling that.
    pub(crate) fn signal(
        &mut self,
        machine: &mut impl Machine,
        now: Now,
        signal: Signal,
        out: &mut Outbox,
    ) -> Result<(), Failure> {
        match &signal {
            Signal::Down { who, why, .. } if machine.follows(*who) => {
                machine.lose(now, *who, why, out);
                if self.on_down(now.mono, *who, why) {
                    machine.follow(now, *who, out);
                }
            }
            Signal::Returned { message, why } if why.is_full() && machine.resends(message) => {
                crate::sometimes!(true, "kernel: a followed actor has no room");
                self.on_returned(now.mono, message.to(), *why);
            }
            Signal::Started(_) | Signal::Down { .. } | Signal::Returned { .. } => {}
        }
        machine.signal(now, signal, out)
    }

    /// Runs a deadline step, after the resyncs that are due.
    pub(crate) fn wake(
        &mut self,
        machine: &mut impl Machine,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), Failure> {
        for who in self.take_due(now.mono) {
            crate::sometimes!(true, "kernel: a followed actor is resynced later");
            machine.follow(now, who, out);
        }
        machine.on_deadline(now, out)
    }

    pub(crate) fn deadline_with(&self, machine: &impl Machine) -> Option<Deadline> {
        Deadline::earliest([machine.deadline(), self.deadline()])
    }

    /// Handles a Down. Returns true to resync now: a crashed actor restarts promptly and its
    /// messages are parked meanwhile. Otherwise schedules a later resync.
    pub fn on_down(&mut self, now: Mono, who: Address, why: &Exit) -> bool {
        let wait = match why {
            Exit::Failed(_) | Exit::Panicked(_) | Exit::Killed => {
                self.forget(who);
                return true;
            }
            Exit::NoActor => ABSENT,
            Exit::Normal | Exit::Stopped => REPLACED,
            Exit::StartFailed(_) => PARKED,
        };
        self.set(who, now + wait);
        false
    }

    /// Handles a returned message. If the mailbox was full, schedules a resync and returns true. An
    /// absent actor is reported by a Down instead.
    pub fn on_returned(&mut self, now: Mono, who: Address, why: ReturnReason) -> bool {
        if why.is_full() {
            self.0.entry(who).or_insert(now + FULL);
        }
        why.is_full()
    }

    /// Schedules a resync, replacing any earlier schedule.
    pub fn set(&mut self, who: Address, at: Mono) {
        self.0.insert(who, at);
    }

    /// Cancels an actor's resync.
    pub fn forget(&mut self, who: Address) {
        self.0.remove(&who);
    }

    /// Removes and returns the actors due for a resync.
    pub fn take_due(&mut self, now: Mono) -> Vec<Address> {
        let due = self.0.extract_if(.., |_, at| *at <= now);
        due.map(|(who, _)| who).collect()
    }

    /// The time of the earliest resync.
    #[must_use]
    pub fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.0.values().min().copied(), "resync an actor")
    }

    /// The number of pending resyncs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no resyncs are pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Resync delay for an absent actor, which may appear at any moment during startup.
const ABSENT: Micros = Micros::from_millis(250);
/// Resync delay for a stopped actor, which is replaced if the node rejoins its network.
const REPLACED: Micros = Micros::from_secs(1);
/// Resync delay for a parked actor, which its supervisor retries once a minute.
const PARKED: Micros = Micros::from_secs(10);
/// Resync delay after a full mailbox.
const FULL: Micros = Micros::from_secs(1);

#[cfg(test)]
mod tests {
    use super::Watched;
    use crate::{Exit, ReturnReason};
    use messages::{Address, Mono};

    #[test]
    fn rescheduling_replaces_previous_deadline() {
        let mut watched = Watched::default();
        watched.set(Address::Store, Mono(9));
        watched.set(Address::Store, Mono(5));
        watched.set(Address::Router, Mono(7));
        assert_eq!(watched.deadline().map(|due| due.at), Some(Mono(5)));
        assert_eq!(watched.take_due(Mono(4)), []);
        assert_eq!(watched.take_due(Mono(7)), [Address::Store, Address::Router]);
        assert!(watched.is_empty() && watched.deadline().is_none());
        watched.set(Address::Store, Mono(1));
        watched.forget(Address::Store);
        assert_eq!(watched.len(), 0);
    }

    #[test]
    fn resyncs_immediately_only_after_crash() {
        let (mut watched, who) = (Watched::default(), Address::Store);
        let parked = Exit::StartFailed("no disk".into());
        for (why, wait) in [
            (Exit::NoActor, 250),
            (Exit::Stopped, 1_000),
            (parked, 10_000),
        ] {
            assert!(!watched.on_down(Mono(1), who, &why));
            let due = watched.deadline().map(|due| due.at);
            assert_eq!(due, Some(Mono(1 + wait * 1_000)), "{why}");
        }
        assert!(watched.on_down(Mono(1), who, &Exit::Killed));
        assert!(watched.is_empty(), "nothing is left to do later");
    }

    #[test]
    fn repeated_returns_do_not_postpone_resync() {
        let (mut watched, who) = (Watched::default(), Address::Store);
        assert!(!watched.on_returned(Mono(1), who, ReturnReason::NoActor) && watched.is_empty());
        for now in [1, 500_000] {
            assert!(watched.on_returned(Mono(now), who, ReturnReason::Busy));
        }
        assert_eq!(watched.take_due(Mono(1_000_001)), [who]);
    }
}
