//! Actor addressing, message parking, supervision and watches.
//!
//! # Role
//! A node's directory and supervisors as one pure data structure. It decides the outcome of every
//! message, start, stop, watch and exit, but runs nothing itself.
//!
//! # Invariants
//! An undeliverable message is returned to its sender, unless the sender is gone. A watch yields
//! exactly one Down. Parked messages reach a new incarnation after its Started and before any other
//! message. Incarnation numbers strictly increase. The observer learns each child's state, even if
//! its mailbox is temporarily full. An application actor's children stop with its incarnation,
//! before the next one starts.

mod children;
mod entry;
mod reports;
mod watches;

#[cfg(test)]
mod tests;

use crate::restart::{Decision, decide};
use crate::{
    Child, Deadline, Directory, Effect, Exit, How, Incarnation, ReturnReason, Signal, Source,
};
use children::Children;
use entry::{Entry, Parked, Phase};
use messages::observer::ChildState;
use messages::{ActorName, Address, Class, Label, Message, Mono, Now};
use reports::Unreported;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An action for the runtime to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Enqueue mail for an incarnation. If the mailbox rejects a message, call
    /// [`Switchboard::refused`].
    Deliver {
        /// The recipient.
        to: Address,
        /// The recipient's incarnation.
        incarnation: Incarnation,
        /// The sender.
        from: Source,
        /// The message or signal.
        mail: Mail,
    },
    /// Begin an incarnation; report [`Switchboard::started`] or [`Switchboard::exited`].
    Spawn {
        /// The child specification.
        child: Arc<Child>,
        /// Its new incarnation.
        incarnation: Incarnation,
    },
    /// End an incarnation, then call [`Switchboard::exited`].
    Halt {
        /// The actor to stop.
        who: Address,
        /// The incarnation to stop.
        incarnation: Incarnation,
        /// Whether to drain or kill it.
        how: How,
    },
    /// A message was parked until a restart. Used only for tracing.
    Parked {
        /// The recipient.
        to: Address,
        /// The message.
        message: Message,
    },
}

impl Action {
    const fn deliver(to: Address, incarnation: Incarnation, from: Source, mail: Mail) -> Self {
        Self::Deliver {
            to,
            incarnation,
            from,
            mail,
        }
    }
}

/// An item in a mailbox.
#[derive(Clone, Debug, PartialEq)]
pub enum Mail {
    /// A message.
    Message(Message),
    /// A signal.
    Signal(Signal),
}

/// The directory and the supervisors of one node.
#[derive(Debug)]
pub struct Switchboard {
    boot: u64,
    incarnations: u64,
    entries: Directory<Entry>,
    watchers: BTreeMap<Address, BTreeSet<Address>>,
    /// Reverse index of `watchers`, for removing an exited incarnation's watches.
    watching: BTreeMap<Address, BTreeSet<Address>>,
    wakeups: BTreeSet<(Mono, Address)>,
    unreported: Unreported,
    children: Children,
}

impl Switchboard {
    /// Creates an empty switchboard for the given boot.
    #[must_use]
    pub const fn new(boot: u64) -> Self {
        Self {
            boot,
            incarnations: 0,
            entries: Directory::new(),
            watchers: BTreeMap::new(),
            watching: BTreeMap::new(),
            wakeups: BTreeSet::new(),
            unreported: Unreported::NONE,
            children: Children::NONE,
        }
    }

    /// Applies a step's effects in order, draining the list.
    pub fn apply(&mut self, from: Source, effects: &mut Vec<Effect>, out: &mut Vec<Action>) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Tell(message) => self.offer(from, message, out),
                Effect::Start(child) => self.start(from, child, out),
                Effect::Stop(who, how) => {
                    if !self.is_stale(from, who) {
                        self.stop(who, how, out);
                    }
                }
                Effect::Watch(who) => self.watch(from, who, out),
                Effect::Unwatch(who) => self.unwatch(from, who),
            }
        }
    }

    /// Delivers, parks or returns a message.
    pub fn offer(&mut self, from: Source, message: Message, out: &mut Vec<Action>) {
        let to = message.to();
        let Some(entry) = self.entries.get_mut(&to) else {
            crate::sometimes!(true, "kernel: a message finds nobody");
            return self.give_back(from, message, ReturnReason::NoActor, out);
        };
        crate::sometimes!(
            matches!(entry.phase, Phase::Failed { .. }),
            "kernel: a message to a failed child is returned"
        );
        crate::sometimes!(
            matches!(entry.phase, Phase::Stopping),
            "kernel: a message to a stopping child is returned"
        );
        crate::sometimes!(
            matches!(entry.phase, Phase::Waiting { .. }),
            "kernel: a message comes while its child restarts"
        );
        let first_start = entry.starts <= 1 && matches!(entry.phase, Phase::Starting(_));
        match &mut entry.phase {
            Phase::Live => {
                let mail = Mail::Message(message);
                out.push(Action::deliver(to, entry.incarnation, from, mail));
            }
            Phase::Starting(parked) | Phase::Waiting { parked, .. } => {
                match parked.park(from, message, first_start) {
                    Ok(message) => out.push(Action::Parked { to, message }),
                    Err(refused) => self.give_back(from, refused.0, refused.1, out),
                }
            }
            Phase::Failed { .. } => self.give_back(from, message, ReturnReason::StartFailed, out),
            Phase::Stopping => self.give_back(from, message, ReturnReason::NoActor, out),
        }
    }

    /// Returns a message rejected by a mailbox to its sender.
    pub fn refused(&mut self, from: Source, message: Message, out: &mut Vec<Action>) {
        crate::sometimes!(true, "kernel: a mailbox turns a message away");
        self.give_back(from, message, ReturnReason::Busy, out);
    }

    /// The entry for `who`, if `incarnation` is current.
    fn entry_of(&mut self, who: Address, incarnation: Incarnation) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(&who);
        entry.filter(|entry| entry.incarnation == incarnation)
    }

    /// Marks an incarnation live and delivers Started, followed by its parked messages.
    pub fn started(&mut self, who: Address, incarnation: Incarnation, out: &mut Vec<Action>) {
        let Some(entry) = self.entry_of(who, incarnation) else {
            return;
        };
        let parked = match &mut entry.phase {
            Phase::Starting(parked) => std::mem::take(parked),
            // The stop arrived during construction, when there was nothing to halt.
            Phase::Stopping => {
                crate::sometimes!(true, "kernel: a child is stopped while it is built");
                // The parent would mistake a kill for a failure.
                let how = who.as_child().map_or(How::Kill, |_| How::Drain);
                return out.push(Action::Halt {
                    who,
                    incarnation,
                    how,
                });
            }
            Phase::Live | Phase::Waiting { .. } | Phase::Failed { .. } => return,
        };
        entry.phase = Phase::Live;
        let starts = entry.starts;
        let started = Mail::Signal(Signal::Started(incarnation));
        out.push(Action::deliver(who, incarnation, Source::World, started));
        for (from, message) in parked.into_messages() {
            let mail = Mail::Message(message);
            out.push(Action::deliver(who, incarnation, from, mail));
        }
        if who == Address::Observer {
            self.report_all(out);
        }
        self.report(who, ChildState::Running { starts }, out);
    }

    /// Handles an exit or a failed start. Ignores stale incarnations.
    pub fn exited(
        &mut self,
        now: Now,
        who: Address,
        incarnation: Incarnation,
        exit: Exit,
        out: &mut Vec<Action>,
    ) {
        let Some(entry) = self.entry_of(who, incarnation) else {
            return;
        };
        let parked = match std::mem::replace(&mut entry.phase, Phase::Stopping) {
            Phase::Starting(parked) => parked,
            ended @ (Phase::Waiting { .. } | Phase::Failed { .. }) => {
                entry.phase = ended;
                return;
            }
            Phase::Live => Parked::default(),
            Phase::Stopping => return self.forget(who, &exit, Parked::default(), out),
        };
        let restart = entry.child.as_deref().map(Child::restart);
        let decision = restart.map_or(Decision::Forget, |restart| {
            decide(now.mono, restart, &exit, &mut entry.history)
        });
        let why = Label::truncated(&exit.to_string());
        match decision {
            Decision::Forget => self.forget(who, &exit, parked, out),
            Decision::Restart(wait) => {
                let at = now.mono + wait;
                let (parked, data) = parked.without_data();
                entry.phase = Phase::Waiting { at, parked };
                self.wakeups.insert((at, who));
                self.announce(who, incarnation, &exit, out);
                for (from, message) in data {
                    crate::sometimes!(
                        true,
                        "kernel: data that waited for a first start is returned"
                    );
                    self.give_back(from, message, ReturnReason::Busy, out);
                }
                self.report(who, ChildState::Restarting { why, at }, out);
            }
            Decision::Park(wait) => {
                let at = now.mono + wait;
                entry.phase = Phase::Failed { at };
                self.wakeups.insert((at, who));
                self.announce(who, incarnation, &exit, out);
                self.give_all_back(parked, ReturnReason::StartFailed, out);
                self.report(who, ChildState::Failed { why }, out);
            }
        }
    }

    /// Registers a leaf (one end of a stream), which is reachable immediately.
    pub fn leaf_up(&mut self, who: Address) -> Incarnation {
        let incarnation = self.next_incarnation();
        self.entries.insert(who, Entry::leaf(who, incarnation));
        incarnation
    }

    /// The time of the next restart or report retry.
    #[must_use]
    pub fn deadline(&self) -> Option<Deadline> {
        let restart = Deadline::at(self.wakeups.first().map(|(at, _)| *at), "restart a child");
        Deadline::earliest([restart, self.unreported.deadline()])
    }

    /// Restarts children whose backoff has elapsed and retries due reports.
    pub fn on_deadline(&mut self, now: Now, out: &mut Vec<Action>) {
        self.repeat_reports(now.mono, out);
        while let Some((at, who)) = self.wakeups.first().copied() {
            if at > now.mono {
                break;
            }
            self.wakeups.pop_first();
            let incarnation = self.next_incarnation();
            let Some(entry) = self.entries.get_mut(&who) else {
                continue;
            };
            let parked = match std::mem::replace(&mut entry.phase, Phase::Stopping) {
                Phase::Waiting { parked, .. } => parked,
                Phase::Failed { .. } => Parked::default(),
                other @ (Phase::Starting(_) | Phase::Live | Phase::Stopping) => {
                    crate::sometimes!(true, "kernel: a restart is overtaken");
                    entry.phase = other;
                    continue;
                }
            };
            entry.restart(incarnation, parked);
            if let Some(child) = entry.child.clone() {
                self.spawn(child, incarnation, out);
            }
        }
    }

    /// The specification and incarnation of the actor at `who`, if it is running.
    #[must_use]
    pub fn child(&self, who: Address) -> Option<(Arc<Child>, Incarnation)> {
        let incarnation = self.live(who)?;
        let child = self.entries.get(&who)?.child.clone()?;
        Some((child, incarnation))
    }

    /// The current incarnation at `who`, if it is live.
    #[must_use]
    pub fn live(&self, who: Address) -> Option<Incarnation> {
        let entry = self.entries.get(&who)?;
        matches!(entry.phase, Phase::Live).then_some(entry.incarnation)
    }

    /// All registered addresses with their current incarnations.
    pub fn addresses(&self) -> impl Iterator<Item = (Address, Incarnation)> + '_ {
        self.entries
            .walk()
            .map(|(who, entry)| (who, entry.incarnation))
    }

    /// Whether any registered address matches. Unlike [`Self::addresses`], this does not sort.
    pub fn has_any(&self, is_such: impl Fn(&Address) -> bool) -> bool {
        self.entries.each().any(|(who, _)| is_such(who))
    }

    /// The children of application actors that are reported to the observer.
    #[must_use]
    pub const fn shown_children(&self) -> &BTreeSet<ActorName> {
        &self.children.shown
    }

    /// Asserts the invariants that hold between calls.
    pub fn invariants(&self) {
        self.watch_invariants();
        self.children_invariants();
        for (at, who) in &self.wakeups {
            let entry = self.entries.get(who);
            let waits = entry.is_some_and(|entry| entry.waits_until() == Some(*at));
            assert!(waits, "a wakeup for nobody");
        }
        for (who, entry) in self.entries.each() {
            if let Some(at) = entry.waits_until() {
                assert!(entry.child.is_some(), "a leaf waits for a restart");
                assert!(self.wakeups.contains(&(at, *who)), "a child waits for ever");
            }
            assert!(
                entry.incarnation.n <= self.incarnations && entry.incarnation.boot == self.boot,
                "an incarnation to come"
            );
            entry.invariants();
        }
    }

    fn start(&mut self, from: Source, child: Arc<Child>, out: &mut Vec<Action>) {
        let at = child.at;
        if self.entries.contains(&at) {
            crate::sometimes!(true, "kernel: an address is taken");
            return;
        }
        if at.as_child().is_some_and(|it| !self.adopt(from, it, out)) {
            return;
        }
        let incarnation = self.next_incarnation();
        self.entries
            .insert(at, Entry::starting(Arc::clone(&child), incarnation));
        self.spawn(child, incarnation, out);
    }

    fn stop(&mut self, who: Address, how: How, out: &mut Vec<Action>) {
        let Some(entry) = self.entries.get_mut(&who) else {
            return;
        };
        let incarnation = entry.incarnation;
        let halt = Action::Halt {
            who,
            incarnation,
            how,
        };
        match std::mem::replace(&mut entry.phase, Phase::Stopping) {
            Phase::Live => out.push(halt),
            Phase::Starting(parked) => {
                // The actor stops as soon as it is built, so return its parked messages now.
                crate::sometimes!(true, "kernel: a child is stopped while it starts");
                out.push(halt);
                self.give_all_back(parked, ReturnReason::NoActor, out);
            }
            Phase::Waiting { at, parked } => {
                crate::sometimes!(
                    true,
                    "kernel: a child is stopped while it waits for its restart"
                );
                self.wakeups.remove(&(at, who));
                self.forget(who, &Exit::Stopped, parked, out);
            }
            Phase::Failed { at } => {
                self.wakeups.remove(&(at, who));
                self.forget(who, &Exit::Stopped, Parked::default(), out);
            }
            Phase::Stopping => {
                // A kill aborts a stuck drain.
                crate::sometimes!(how == How::Kill, "kernel: a drain is cut short");
                if how == How::Kill {
                    out.push(halt);
                }
            }
        }
    }

    /// Whether `from` is a stale incarnation of `who`, which must not affect its successor.
    fn is_stale(&self, from: Source, who: Address) -> bool {
        let Source::Actor(sender, incarnation) = from else {
            return false;
        };
        sender == who
            && self
                .entries
                .get(&who)
                .is_none_or(|entry| entry.incarnation != incarnation)
    }

    fn forget(&mut self, who: Address, exit: &Exit, parked: Parked, out: &mut Vec<Action>) {
        let Some(entry) = self.entries.remove(&who) else {
            return;
        };
        self.announce(who, entry.incarnation, exit, out);
        self.give_all_back(parked, ReturnReason::NoActor, out);
        if entry.child.is_some() {
            self.report(who, ChildState::Gone, out);
        }
        if let Some(name) = who.as_child() {
            self.disown(name, out);
        }
    }

    fn give_all_back(&mut self, parked: Parked, why: ReturnReason, out: &mut Vec<Action>) {
        for (from, message) in parked.into_messages() {
            self.give_back(from, message, why, out);
        }
    }

    fn give_back(
        &mut self,
        from: Source,
        message: Message,
        why: ReturnReason,
        out: &mut Vec<Action>,
    ) {
        if let Source::Actor(sender, incarnation) = from {
            let signal = Signal::Returned {
                message: Box::new(message),
                why,
            };
            self.signal(sender, Some(incarnation), signal, out);
        } else if why.is_full() {
            self.unreported.note(&message);
        }
    }

    /// Signals a live actor. If `only` is set, the incarnation must match.
    fn signal(
        &mut self,
        to: Address,
        only: Option<Incarnation>,
        signal: Signal,
        out: &mut Vec<Action>,
    ) {
        let Some(entry) = self.entries.get(&to) else {
            return;
        };
        let incarnation = entry.incarnation;
        if matches!(entry.phase, Phase::Live) && only.is_none_or(|only| only == incarnation) {
            let mail = Mail::Signal(signal);
            out.push(Action::deliver(to, incarnation, Source::World, mail));
        }
    }

    const fn next_incarnation(&mut self) -> Incarnation {
        self.incarnations += 1;
        Incarnation {
            boot: self.boot,
            n: self.incarnations,
        }
    }
}

/// Whether a message of this class may be parked during a restart.
pub(crate) const fn may_park(class: &Class) -> bool {
    matches!(class, Class::Control | Class::Coalesce(_) | Class::Frame(_))
}
