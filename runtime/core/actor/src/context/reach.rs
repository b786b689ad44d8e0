//! Actor reachability, and notifications when it is lost.

use super::{Context, Kind};
use crate::nodes::Change;
use crate::{Actor, ActorId, Error, Event};
use messages::app::Loss;
use std::collections::BTreeSet;

impl<A: Actor> Context<A> {
    /// Whether this actor's exit is reported by a monitor or the supervisor rather than a
    /// directory.
    pub(super) fn is_unlisted(&self, actor: ActorId) -> bool {
        self.seed.name.is_child() || actor.name.is_child()
    }

    /// Checks reachability from local state. The exchange does the remaining checks.
    pub(super) fn check(&self, actor: ActorId) -> Result<(), Error> {
        if self.is_parent_of(actor) {
            let is_there = self.children.contains(actor.name);
            is_there.then_some(()).ok_or(Error::NoActor)
        } else if self.seed.name.is_child() {
            Ok(())
        } else {
            self.nodes.check(actor)
        }
    }

    /// Whether a tell was sent to this actor, so that a failure notice is plausible.
    pub(crate) fn has_told(&self, actor: ActorId) -> bool {
        self.told.contains(&actor)
    }

    /// Whether a tell was sent to an actor on this node.
    pub(crate) fn has_told_here(&self) -> bool {
        self.told.iter().any(|it| it.node == self.node())
    }

    /// Whether a local tell was dropped and the failure event is still queued.
    pub(crate) fn has_lost_tell(&self) -> bool {
        self.events.iter().any(|event| {
            use Error::{Busy, MailboxFull, NodeLost};
            let is_here = |to: &ActorId| to.node == self.node();
            matches!(event, Event::SendFailed(to, Busy | MailboxFull | NodeLost) if is_here(to))
        })
    }

    pub(crate) fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Up(id) if self.groups.contains(&id.name) => self.notify(Event::Up(id)),
                Change::Up(_) => {}
                Change::Down(id, why) => self.on_down(id, why),
            }
        }
    }

    /// Handles a loss that the exchange reports for an actor outside the directories.
    pub(crate) fn on_loss(&mut self, id: ActorId, loss: Loss) {
        if let Loss::TellRejected(why) = loss {
            if self.has_told(id) {
                self.notify(Event::SendFailed(id, why.into()));
            }
            return;
        }
        if loss == Loss::Absent && self.told.remove(&id) {
            self.notify(Event::SendFailed(id, Error::ActorEnded));
        }
        self.on_down(id, loss.into());
    }

    pub(crate) fn on_down(&mut self, id: ActorId, why: Error) {
        // For other errors, each ask is either rejected individually or was delivered after all.
        if why.is_loss() {
            self.fail_all(Kind::Ask(id), Kind::Failed(id, why));
        }
        // A parent already gets an event for each child exit.
        let is_own_end = why == Error::ActorEnded && self.is_parent_of(id);
        if self.told.remove(&id) && !is_own_end {
            self.notify(Event::SendFailed(id, why));
        }
        if self.watched.remove(&id) || self.groups.contains(&id.name) {
            self.notify(Event::Down(id, why));
        }
    }

    /// Handles an exchange exit, which loses all monitors and in-flight messages.
    pub(crate) fn lose_exchange(&mut self) {
        let changes = self.nodes.clear();
        self.apply(changes);
        self.force_all_stops();
        let asked = self.open.values().filter_map(|open| match open.kind {
            Kind::Ask(to) => Some(to),
            Kind::Timer | Kind::Failed(..) | Kind::Chat | Kind::Interrupted => None,
        });
        let all = asked.chain(self.told.iter().chain(&self.watched).copied());
        for id in BTreeSet::from_iter(all) {
            // The supervisor still reports exits of this actor's own children.
            let stays = self.is_parent_of(id) && self.watched.remove(&id);
            self.on_down(id, Error::NodeLost);
            self.watched.extend(stays.then_some(id));
        }
    }
}
