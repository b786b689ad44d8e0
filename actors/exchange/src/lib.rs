//! Exchange: routes messages between application actors.
//!
//! # Role
//! Tracks the application actors on this node and on each peer, and keeps one stream to each
//! admitted peer that has any. Forwards each message to a mailbox or stream, or returns a rejection
//! to its sender. It never inspects payloads or retransmits, and leaves admission to the sessions.
//! A node without application actors has no exchange.
//!
//! # Inputs
//! `exchange::Input`: messages and watches from application actors, admissions from sessions, and
//! stream events. `Down` for those actors and sessions.
//!
//! # Output
//! The node with the smaller id opens the stream, and each side sends its directory first. A peer
//! is up from the arrival of its directory until the stream ends. Actors in that network are
//! notified of each change. An actor in all networks reaches a node through the first network in
//! which it is up. Children are not listed in directories and receive no reports. Instead, an actor
//! is notified when a child that it watched or messaged exits, and a child when any such actor
//! exits.
//!
//! | input              | no stream   | stream open | peer up            |
//! |--------------------|-------------|-------------|--------------------|
//! | message for it     | Unreachable | Unreachable | queued, or Busy    |
//! | Accepted           | stream open | stream open | stream open        |
//! | Directory          | -           | peer up     | peer up            |
//! | Envelope           | -           | no stream   | delivered/rejected |
//! | Closed             | -           | no stream   | no stream          |
//! | session not active | forgotten   | forgotten   | forgotten          |
//!
//! # Invariants
//! A peer's tell or ask reaches only actors shared with the session's network. Child names are
//! never sent to a peer that has not announced support for children. A reply or notice reaches only
//! an actor that messaged its sender, or one in the same family. Messages are forwarded in order,
//! and none from an old stream follows one from a new stream. At most `WINDOW` batches per stream
//! are in flight to the transport.
//!
//! # Failure
//! Never fails. A stream that would lose a message is closed and reopened after a backoff.
//!
//! # After restart
//! Queued messages are lost, and actors treat every node as lost. Actors reattach, sessions report
//! again, and old streams are reset so that peers also detect the loss.

mod children;
mod incoming;
mod local;
mod monitors;
mod peer;

#[cfg(test)]
mod tests;

use kernel::{Deadline, Exit, Failure, How, Machine, Outbox, ReturnReason, Signal, View};
use local::Local;
use messages::app::{self, Loss, NodeActors};
use messages::exchange::{Admitted, Input, Seed};
use messages::ports::actor_stream::{Command, Stream};
use messages::ports::transport;
use messages::wire::actors::{Body, Envelope, Rejection};
use messages::{ActorName, Address, Message, Micros, Mono, Name, NetworkId, NodeId, Now, Token};
use monitors::Monitors;
use peer::Peer;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Retry delay when the mailbox of an actor or the transport is full.
const TELL_AGAIN: Micros = Micros::from_millis(100);

/// Maximum local deliveries per step: twice a mailbox's capacity. Each overflow is returned as a
/// signal, and more would fill the exchange's own mailbox.
const LOCAL_BURST_MAX: usize = 8_192;

type Session = (NetworkId, NodeId);
/// The lost targets of each watcher.
type Downs = BTreeMap<ActorName, BTreeSet<(NodeId, ActorName, Loss)>>;

/// Routes messages between application actors.
#[derive(Debug, Serialize, Deserialize)]
pub struct Exchange {
    me: NodeId,
    /// This incarnation's first id and the last stream id it allocated.
    ids: (Token, Token),
    local: Local,
    peers: BTreeMap<Session, Peer>,
    /// The networks that have had a session.
    networks: BTreeSet<NetworkId>,
    /// When to reopen each stream. Ignored if the peer has a stream by then.
    reopen: BTreeMap<Session, Mono>,
    /// Node reports that an actor missed, and when to resend them.
    untold: (BTreeSet<(ActorName, NodeId)>, Option<Mono>),
    monitors: Monitors,
    /// Notifications to send to watchers at the end of this step.
    downs: Downs,
    /// Downs, flushes and steps rejected by a full mailbox. Resent along with the reports.
    unsent: (Downs, Vec<Message>),
    /// When to reset all streams, after the transport's full mailbox rejected a close.
    reset_at: Option<Mono>,
    /// Peers whose queues changed in this step.
    touched: Vec<Session>,
    passed: u64,
    rejected: u64,
}

impl Exchange {
    /// Creates an exchange for the actors in `seed`.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self {
            me: seed.me,
            ids: (Token(0), Token(0)),
            local: Local::new(seed.actors),
            peers: BTreeMap::new(),
            networks: BTreeSet::new(),
            reopen: BTreeMap::new(),
            untold: Default::default(),
            monitors: Monitors::default(),
            downs: BTreeMap::new(),
            unsent: Default::default(),
            reset_at: None,
            touched: Vec::new(),
            passed: 0,
            rejected: 0,
        }
    }

    /// The live streams to `node` in the actor's networks. The actor sends on the first.
    fn streams(&self, name: ActorName, node: NodeId) -> impl Iterator<Item = (Session, &Peer)> {
        let networks = self.networks.iter().copied();
        let its = networks.filter(move |network| self.local.is_in(name, *network));
        let peers = its.filter_map(move |network| self.peers.get_key_value(&(network, node)));
        peers.filter_map(|(session, peer)| peer.actors().map(|_| (*session, peer)))
    }

    fn route(&self, name: ActorName, node: NodeId) -> Option<Session> {
        self.streams(name, node).next().map(|(session, _)| session)
    }

    fn on_attach(&mut self, name: ActorName, incarnation: u64, out: &mut Outbox) {
        if name.is_child() || !self.local.has(name) {
            return;
        }
        out.watch(Address::App(name));
        if self.local.attach(name, incarnation) {
            self.announce(name, out);
        }
        let sessions = self.peers.keys().copied();
        let used = sessions.filter(|session| self.route(name, session.1) == Some(*session));
        for node in used.map(|(_, node)| node).chain([self.me]) {
            self.report(name, node, out);
        }
        out.tell(Message::App(name, app::Input::Attached(incarnation)));
    }

    /// Notifies local actors and eligible peers that an actor has started or exited.
    fn announce(&mut self, name: ActorName, out: &mut Outbox) {
        self.report_down((self.me, None), name, Loss::Ended);
        self.monitors.remove_watcher(name);
        for actor in self.local.names() {
            self.report(actor, self.me, out);
        }
        for (session @ (network, _), peer) in &mut self.peers {
            if self.local.is_shared_with(name, *network) {
                peer.push_directory(self.local.directory(Some(*network)));
                self.touched.push(*session);
            }
        }
    }

    /// Sends an actor the directory of a node.
    fn report(&self, name: ActorName, node: NodeId, out: &mut Outbox) {
        let actors = if node == self.me {
            let (epoch, actors) = (self.ids.0, self.local.directory(None));
            Some(NodeActors { epoch, actors })
        } else {
            let stream = self.streams(name, node).next();
            stream.and_then(|(_, peer)| peer.actors().cloned())
        };
        out.tell(Message::App(name, app::Input::Node(node, actors)));
    }

    fn report_to_all(&self, (network, node): Session, out: &mut Outbox) {
        let is_in_it = |name: &ActorName| self.local.is_in(*name, network);
        for name in self.local.names().filter(is_in_it) {
            self.report(name, node, out);
        }
    }

    /// Routes a message from a local actor.
    fn send(&mut self, node: NodeId, envelope: Envelope, out: &mut Outbox) {
        if !self.local.has(envelope.from) {
            return;
        }
        if self.needs_monitor(node, &envelope)
            && let Err(why) = self.monitor(envelope.from, node, envelope.to, out)
        {
            // A tell needs no rejection, because the `Down` covers it.
            if let Body::Ask(..) = envelope.body {
                self.reject_own(node, &envelope, why, out);
            }
            return;
        }
        if node == self.me {
            let person = self.local.person_of(envelope.from);
            return match self.local.has(envelope.to) {
                true => self.deliver(node, person, envelope, out),
                false => self.reject_own(node, &envelope, Rejection::NoActor, out),
            };
        }
        let route = self.route(envelope.from, node);
        let Some((session, peer)) = route.and_then(|it| Some((it, self.peers.get_mut(&it)?)))
        else {
            return self.reject_own(node, &envelope, Rejection::Unreachable, out);
        };
        match peer.push(envelope) {
            Ok(()) => self.passed += 1,
            Err(refused) => self.reject_own(node, &refused.0, refused.1, out),
        }
        self.touch(session);
    }

    fn touch(&mut self, session: Session) {
        if self.touched.last() != Some(&session) {
            self.touched.push(session);
        }
    }

    fn deliver(&mut self, node: NodeId, person: Name, envelope: Envelope, out: &mut Outbox) {
        self.passed += 1;
        if let Body::Rejected(None, why) = envelope.body
            && envelope.from.is_child()
        {
            // Batch these: one notice per child could overflow the sender's mailbox.
            let downs = self.downs.entry(envelope.to).or_default();
            downs.insert((node, envelope.from, Loss::TellRejected(why)));
            return;
        }
        let (to, envelope) = (envelope.to, Box::new(envelope));
        let input = app::Input::Deliver {
            node,
            person,
            envelope,
        };
        out.tell(Message::App(to, input));
    }

    /// Notifies a local actor that its message to `node` was rejected.
    fn reject_own(&mut self, node: NodeId, message: &Envelope, why: Rejection, out: &mut Outbox) {
        self.rejected += 1;
        if let Some(notice) = message.rejected(why) {
            self.deliver(node, Name::default(), notice, out);
        }
    }

    /// Notifies a remote actor that its message was rejected.
    fn reject_peers(&mut self, session: Session, message: &Envelope, why: Rejection) {
        self.rejected += 1;
        if let Some((peer, notice)) = self.peers.get_mut(&session).zip(message.rejected(why)) {
            // Without a stream, the sender sees this node as lost anyway.
            let _ = peer.push(notice);
            self.touch(session);
        }
    }

    fn on_session(&mut self, session: Session, admitted: Option<Admitted>, out: &mut Outbox) {
        if self.peers.get(&session).map(|it| &it.admitted) == admitted.as_ref() {
            return;
        }
        self.close(session, out);
        self.peers.remove(&session);
        self.reopen.remove(&session);
        if let Some(admitted) = admitted {
            out.watch(Address::Session(session.0, session.1));
            self.networks.insert(session.0);
            self.peers.insert(session, Peer::new(admitted));
            self.open(session, out);
        }
    }

    fn open(&mut self, session @ (network, peer): Session, out: &mut Outbox) {
        let found = self.peers.get(&session);
        let Some(found) = found.filter(|it| self.me < peer && it.stream().is_none()) else {
            return;
        };
        self.ids.1.0 += 1;
        let id = self.ids.1;
        let open = Command::Open(found.admitted.link);
        out.tell(Stream { network, peer, id }.command(open));
        self.begin(session, id);
    }

    fn begin(&mut self, session: Session, id: Token) {
        if let Some(peer) = self.peers.get_mut(&session) {
            peer.begin(id);
            peer.push_directory(self.local.directory(Some(session.0)));
            self.touched.push(session);
        }
    }

    /// Closes the stream to a peer, if any.
    fn close(&mut self, session @ (network, peer): Session, out: &mut Outbox) {
        let Some(found) = self.peers.get_mut(&session) else {
            return;
        };
        let was_up = found.actors().is_some();
        if let Some(id) = found.end() {
            out.tell(Stream { network, peer, id }.command(Command::Close));
        }
        if was_up {
            self.report_to_all(session, out);
            for target in self.monitors.targets_on((peer, Some(network))) {
                self.report_down((peer, Some(network)), target, Loss::NodeLost);
            }
        }
    }

    /// Closes a failed stream and schedules a reconnect.
    fn lose(&mut self, now: Mono, session: Session, out: &mut Outbox) {
        self.close(session, out);
        if let Some(peer) = self.peers.get_mut(&session) {
            self.reopen.insert(session, now + peer.back_off());
        }
    }

    fn is_current(&self, stream: Stream) -> bool {
        let peer = self.peers.get(&(stream.network, stream.peer));
        peer.is_some_and(|peer| peer.stream() == Some(stream.id))
    }

    fn on_returned(&mut self, now: Mono, message: Message, why: ReturnReason, out: &mut Outbox) {
        if let Message::Transport(command) = message {
            if let transport::Command::Actors(stream, _) = command
                && self.is_current(stream)
            {
                self.lose(now, (stream.network, stream.peer), out);
            } else if why.is_full() {
                self.reset_at.get_or_insert(now + TELL_AGAIN);
            }
        } else if let Message::App(name, app::Input::Node(node, _)) = message {
            if why.is_full() {
                self.untold.0.insert((name, node));
                self.untold.1.get_or_insert(now + TELL_AGAIN);
            }
        } else if let Message::App(child, app::Input::Step(.., app::Step::Stop)) = message
            && why == ReturnReason::StartFailed
        {
            out.stop(Address::App(child), How::Drain);
        } else if let Message::App(_, app::Input::Step(..) | app::Input::Flushed(_)) = message {
            if why.is_full() {
                self.unsent.1.push(message);
                self.untold.1.get_or_insert(now + TELL_AGAIN);
            }
        } else if let Message::App(name, app::Input::Down(downs)) = message {
            if why.is_full() {
                self.unsent.0.entry(name).or_default().extend(downs);
                self.untold.1.get_or_insert(now + TELL_AGAIN);
            }
        } else if let Message::App(name, app::Input::Deliver { node, envelope, .. }) = message {
            let why = match why.is_full() && self.local.is_up(name) {
                true => Rejection::MailboxFull,
                false => Rejection::NoActor,
            };
            if node == self.me {
                self.reject_own(node, &envelope, why, out);
            } else if let Some(session) = self.route(name, node) {
                self.reject_peers(session, &envelope, why);
            }
        }
    }

    fn on_down(&mut self, who: Address, why: &Exit, out: &mut Outbox) {
        if let Address::Session(network, peer) = who {
            self.on_session((network, peer), None, out);
        } else if let Some(name) = who.as_child() {
            self.on_child_down(name, why);
        } else if let Address::App(name) = who
            && self.local.on_down(name, why)
        {
            self.announce(name, out);
        }
    }

    /// Writes queued batches as far as each stream's window allows, then notifies watchers.
    fn flush(&mut self, now: Mono, out: &mut Outbox) {
        while let Some(session @ (network, peer)) = self.touched.pop() {
            let Some(found) = self.peers.get_mut(&session) else {
                continue;
            };
            while let Some((id, batch)) = found.next_batch() {
                out.tell(Stream { network, peer, id }.command(Command::Write(batch)));
            }
            if found.is_overrun() {
                self.lose(now, session, out);
            }
        }
        for (watcher, downs) in std::mem::take(&mut self.downs) {
            out.tell(Message::App(
                watcher,
                app::Input::Down(Vec::from_iter(downs)),
            ));
        }
    }
}

impl Machine for Exchange {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Attach { name, incarnation } => self.on_attach(name, incarnation, out),
            Input::Send(all) => {
                for (count, (node, envelope)) in all.into_iter().enumerate() {
                    match count >= LOCAL_BURST_MAX && node == self.me {
                        true => self.reject_own(node, &envelope, Rejection::Busy, out),
                        false => self.send(node, envelope, out),
                    }
                }
            }
            Input::Watch {
                watcher,
                node,
                target,
            } => drop(self.monitor(watcher, node, target, out)),
            Input::Flush(name, id) => out.tell(Message::App(name, app::Input::Flushed(id))),
            Input::Step { from, to, id, step } => {
                out.tell(Message::App(to, app::Input::Step(from, id, step)));
            }
            Input::Session {
                network,
                peer,
                admitted,
            } => self.on_session((network, peer), admitted, out),
            Input::Stream(stream, event) => self.on_stream(now.mono, stream, event, out),
        }
        self.flush(now.mono, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                // The transport also prefixes its ids with its own incarnation, so they cannot
                // collide.
                let first = Token(incarnation.n << 32);
                self.ids = (first, first);
                out.tell(Message::Transport(transport::Command::ResetActors));
                for name in self.local.names() {
                    out.watch(Address::App(name));
                }
            }
            Signal::Down { who, why, .. } => self.on_down(who, &why, out),
            Signal::Returned { message, why } => self.on_returned(now.mono, *message, why, out),
        }
        self.flush(now.mono, out);
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.reopen.values().min().copied(), "open a stream again"),
            Deadline::at(self.reset_at, "reset the streams"),
            Deadline::at(self.untold.1, "tell an actor of a node again"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.reset_at.take_if(|at| *at <= now.mono).is_some() {
            out.tell(Message::Transport(transport::Command::ResetActors));
        }
        let due = self.reopen.extract_if(.., |_, at| *at <= now.mono);
        for (session, _) in Vec::from_iter(due) {
            self.open(session, out);
        }
        if self.untold.1.is_some_and(|at| at <= now.mono) {
            for (name, node) in std::mem::take(&mut self.untold).0 {
                self.report(name, node, out);
            }
            let (downs, others) = std::mem::take(&mut self.unsent);
            for (watcher, downs) in downs {
                self.downs.entry(watcher).or_default().extend(downs);
            }
            others.into_iter().for_each(|it| out.tell(it));
        }
        self.flush(now.mono, out);
        Ok(())
    }

    fn view(&self) -> View {
        let up = self.peers.values().filter(|it| it.actors().is_some());
        let queued: usize = self.peers.values().map(Peer::queued_bytes).sum();
        View {
            phase: "running",
            facts: vec![
                ("peers", self.peers.len().to_string()),
                ("peers up", up.count().to_string()),
                ("bytes queued", queued.to_string()),
                ("monitors", self.monitors.count().to_string()),
                ("passed on", self.passed.to_string()),
                ("rejected", self.rejected.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        assert!(self.touched.is_empty(), "a queue was not flushed");
        assert!(self.reopen.len() <= self.peers.len(), "a stream for nobody");
        self.peers.values().for_each(Peer::invariants);
        self.monitors.invariants();
    }
}
