//! Reports the state of supervised actors to the observer.

use super::{Action, Switchboard};
use crate::{Deadline, Source};
use messages::observer::{ChildState, Input};
use messages::{Address, Message, Micros, Mono};
use std::collections::BTreeSet;

/// Retry interval. A full mailbox drains much faster, and the delay is imperceptible.
const REPEAT_EVERY: Micros = Micros::from_millis(100);

/// Children whose reports were rejected by the observer's full mailbox.
#[derive(Debug)]
pub(super) struct Unreported {
    /// Stores only addresses, since a newer report may have superseded the lost one.
    children: BTreeSet<Address>,
    not_before: Mono,
}

impl Unreported {
    pub(super) const NONE: Self = Self {
        children: BTreeSet::new(),
        not_before: Mono(0),
    };

    /// Schedules a retry if the rejected message is a report.
    pub(super) fn note(&mut self, message: &Message) {
        if let Message::Observer(Input::Supervised { address, .. }) = message {
            self.children.insert(*address);
        }
    }

    pub(super) fn deadline(&self) -> Option<Deadline> {
        let at = (!self.children.is_empty()).then_some(self.not_before);
        Deadline::at(at, "repeat a report")
    }
}

impl Switchboard {
    /// Reports a state to the observer, best effort. Requests are too short-lived to report.
    pub(super) fn report(&mut self, who: Address, mut state: ChildState, out: &mut Vec<Action>) {
        let is_shown = match who.as_child() {
            Some(name) => self.children.show(name, &mut state),
            None => !matches!(
                who,
                Address::Proxy(_) | Address::Stream(_) | Address::Observer
            ),
        };
        if is_shown {
            if let Some(entry) = self.entries.get_mut(&who) {
                entry.shown = Some(state.clone()).filter(|it| *it != ChildState::Gone);
            }
            let address = who;
            let message = Message::Observer(Input::Supervised { address, state });
            self.offer(Source::World, message, out);
        }
    }

    /// Sends every child's current state to a newly started observer.
    pub(super) fn report_all(&mut self, out: &mut Vec<Action>) {
        let shown = self.entries.walk();
        let shown = shown.filter_map(|(who, entry)| Some((who, entry.shown.clone()?)));
        for (who, state) in shown.collect::<Vec<_>>() {
            self.report(who, state, out);
        }
    }

    pub(super) fn repeat_reports(&mut self, now: Mono, out: &mut Vec<Action>) {
        if self.unreported.deadline().is_none_or(|it| it.at > now) {
            return;
        }
        self.unreported.not_before = now + REPEAT_EVERY;
        for address in std::mem::take(&mut self.unreported.children) {
            let shown = self.entries.get(&address).and_then(|it| it.shown.clone());
            let state = shown.unwrap_or(ChildState::Gone);
            let message = Message::Observer(Input::Supervised { address, state });
            self.offer(Source::World, message, out);
        }
    }
}
