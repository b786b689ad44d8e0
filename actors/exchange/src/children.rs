//! Exit notifications to and about child actors.
//!
//! Children may be too numerous to list, or to notify about every node. Instead, the first message
//! or watch between a child and another actor creates a monitor, which ends with one `Down`.

use crate::monitors::Route;
use crate::{Exchange, Session};
use kernel::{Exit, Outbox};
use messages::app::Loss;
use messages::wire::actors::{ActorFrame, Body, Envelope, Rejection};
use messages::{ActorName, Address, NodeId};

impl Exchange {
    /// Whether the sender needs a monitor to detect the loss of this message. A parent and child
    /// need none, because their supervisor reports exits.
    pub(crate) fn needs_monitor(&self, node: NodeId, message: &Envelope) -> bool {
        let Envelope { from, to, body } = message;
        let is_family = || to.parent() == Some(*from) || from.parent() == Some(*to);
        (from.is_child() || to.is_child())
            && matches!(body, Body::Tell(_) | Body::Ask(..))
            && !(node == self.me && is_family())
    }

    /// Creates a monitor. On failure, the watcher receives its `Down` in this step.
    pub(crate) fn monitor(
        &mut self,
        watcher: ActorName,
        node: NodeId,
        target: ActorName,
        out: &mut Outbox,
    ) -> Result<(), Rejection> {
        let result = self.try_monitor(watcher, node, target, out);
        if let Err(why) = result {
            let downs = self.downs.entry(watcher).or_default();
            downs.insert((node, target, Loss::Rejected(why)));
        }
        result
    }

    fn try_monitor(
        &mut self,
        watcher: ActorName,
        node: NodeId,
        target: ActorName,
        out: &mut Outbox,
    ) -> Result<(), Rejection> {
        let session = match node == self.me {
            true => None,
            false => Some(self.route(watcher, node).ok_or(Rejection::Unreachable)?),
        };
        let route = (node, session.map(|(network, _)| network));
        if self.monitors.contains(watcher, route, target) {
            return Ok(());
        }
        if self.monitors.is_full(route) {
            return Err(Rejection::Busy);
        }
        if let Some(session) = session {
            let peer = self.peers.get_mut(&session);
            peer.ok_or(Rejection::Unreachable)?.watch(target)?;
            self.touch(session);
        } else if !self.local.is_up(target) {
            return Err(Rejection::NoActor);
        } else if target.is_child() {
            out.watch(Address::App(target));
        }
        if watcher.is_child() {
            out.watch(Address::App(watcher));
        }
        self.monitors.insert(watcher, route, target);
        Ok(())
    }

    /// Ends all monitors of a target and queues a `Down` for each watcher.
    pub(crate) fn report_down(&mut self, route: Route, target: ActorName, loss: Loss) {
        for watcher in self.monitors.remove_target(route, target) {
            let downs = self.downs.entry(watcher).or_default();
            downs.insert((route.0, target, loss));
        }
    }

    pub(crate) fn on_child_down(&mut self, name: ActorName, why: &Exit) {
        let has_run = !matches!(why, Exit::NoActor | Exit::StartFailed(_));
        self.report_down((self.me, None), name, loss(has_run));
        for (session, peer) in &mut self.peers {
            if peer.take_watched(name) {
                peer.push_notice(ActorFrame::Down((name, has_run)));
                self.touched.push(*session);
            }
        }
        let targets = self.monitors.remove_watcher(name);
        if !has_run && !targets.is_empty() {
            // A new child may have reused the key and created some of these monitors.
            let lost = |((node, _), target)| (node, target, Loss::NodeLost);
            (self.downs.entry(name).or_default()).extend(targets.into_iter().map(lost));
        }
    }

    /// Handles a peer's watch on a local child.
    pub(crate) fn on_watch_frame(&mut self, session: Session, name: ActorName, out: &mut Outbox) {
        let is_shared = name.is_child() && self.local.is_shared_with(name, session.0);
        let Some(peer) = self.peers.get_mut(&session) else {
            return;
        };
        if is_shared {
            peer.add_watched(name);
            out.watch(Address::App(name));
        } else {
            peer.push_notice(ActorFrame::Down((name, false)));
            self.touch(session);
        }
    }
}

pub(crate) const fn loss(has_run: bool) -> Loss {
    if has_run { Loss::Ended } else { Loss::Absent }
}
