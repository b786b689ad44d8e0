//! Turns the decisions of the session's components into effects.

use crate::backlog::FULL_RETRY;
use crate::links::Action;
use crate::report::Status;
use crate::streams::Attempt;
use crate::{PeerSession, State};
use kernel::{How, Outbox};
use messages::gossip_store::Input as Records;
use messages::observer::{self, Fact, FactKey};
use messages::peer_session::{Ended, Seed};
use messages::ports::transport::Command;
use messages::request_proxy::{self, NotOpened};
use messages::router::{self, Contact, PeerState};
use messages::wire::{ControlFrame, Deny};
use messages::{
    Address, Label, LinkId, List, Message, Mono, NodeId, SignedRecord, exchange, roster,
};

impl PeerSession {
    pub(crate) fn apply(&mut self, now: Mono, actions: Vec<Action>, out: &mut Outbox) {
        let peer = self.seed.peer;
        for action in actions {
            match action {
                Action::Send(link, frame) => self.send_on(link, frame, out),
                Action::Close(link, why) => self.close(link, &why, out),
                Action::Prove => {
                    self.send(ControlFrame::Proof(self.seed.proof.clone().into()), out);
                }
                Action::Judge(proof) => {
                    self.tell_roster(roster::Input::Judge { peer, proof }, out);
                }
                Action::Ping => self.ping(now, out),
                Action::Switched => self.live.heard(now),
                Action::ReportDuplicate => self.tell_roster(roster::Input::Duplicate { peer }, out),
                Action::Dropped => self.dropped += 1,
                Action::End(why) => self.end(why, out),
            }
        }
    }

    /// Reports changes to the router and the observer.
    pub(crate) fn report(&mut self, now: Mono, out: &mut Outbox) {
        let Seed { network, peer, .. } = self.seed;
        let ((accepting, load), (path, _)) = (self.peer.availability(), self.links.path());
        let is_active = self.is_active();
        let is_fresh = is_active && self.live.is_fresh();
        let state = PeerState {
            network,
            peer,
            contact: match (is_fresh && !self.leave.is_leaving(), self.live.has_warned()) {
                (true, false) => Contact::Fresh,
                (true, true) => Contact::Quiet,
                (false, _) => Contact::Silent,
            },
            models: List::new(),
            withheld: Vec::new(),
            paces: List::new(),
            accepting,
            load,
            in_flight: u32::try_from(self.streams.in_foreground()).unwrap_or(u32::MAX),
            rtt: path.rtt,
        };
        if let Some(state) = self.report.for_router(now, state, &self.peer, is_active) {
            out.tell(Message::Router(router::Input::Peer(state)));
        }
        let status = Status {
            phase: self.phase(),
            fresh: is_fresh && !self.live.seems_silent(now),
            path,
            streams: self.streams.count(),
            dropped: self.dropped,
            is_introduced: self.live.is_introduced(),
        };
        if let Some(fact) = self.report.fact(now, status, &self.peer) {
            let (key, fact) = (FactKey::Peer(network, peer), Box::new(Fact::Peer(fact)));
            out.tell(Message::Observer(observer::Input::Fact(key, fact)));
        }
    }

    /// Watches a restarted actor again and resends the state that it lost.
    pub(crate) fn resend(&mut self, now: Mono, who: Address, out: &mut Outbox) {
        let peer = self.seed.peer;
        if who == Address::Router {
            self.report.resync_router(None);
        } else if who == Address::Observer {
            self.report.resync_observer();
        } else if who == Address::Exchange {
            self.tell_exchange(out);
        } else if matches!(who, Address::GossipStore(_)) && self.is_active() {
            self.tell_records(Records::Active, out);
        } else if let Address::Roster(_) = who {
            // Order matters: the roster needs the revocations before it judges the peer, and must
            // judge the peer before it learns of the session.
            for record in self.backlog.revocations() {
                kernel::sometimes!(true, "session: a roster is told of revocations again");
                self.tell_revoked(record.clone().into(), out);
            }
            if let Some(proof) = self.links.handshake_mut().ask(now) {
                self.tell_roster(roster::Input::Judge { peer, proof }, out);
            }
            if self.is_active() {
                self.tell_roster(roster::Input::Active { peer }, out);
            }
            if let Some(own) = self.peer.own_record() {
                let (from, entries) = (peer, List::truncated([own.clone()]));
                let input = roster::Input::Introduced { from, entries };
                self.backlog.keep(input, now + FULL_RETRY);
            }
        }
    }

    /// Denies the peer or withdraws its admission.
    pub(crate) fn refuse(&mut self, why: Deny, out: &mut Outbox) {
        self.end(Ended::DeniedHere(why), out);
    }

    /// Ends the session and notifies the other actors. Idempotent.
    pub(crate) fn end(&mut self, why: Ended, out: &mut Outbox) {
        if self.ended().is_some() {
            return;
        }
        if std::mem::replace(&mut self.state, State::Ended(why.clone())) == State::Active {
            self.tell_records(Records::Gone, out);
        }
        self.update_exchange(out);
        if let Ended::DeniedHere(deny) = &why {
            self.send(ControlFrame::Deny(deny.clone()), out);
        }
        for link in self.links.ids() {
            self.close(link, &reason(&why), out);
        }
        for attempt in self.streams.take_requested() {
            out.tell(not_opened(attempt, NotOpened::Unanswered));
        }
        let Seed { network, peer, .. } = self.seed;
        out.tell(Message::Router(router::Input::PeerGone {
            network,
            peer,
            is_final: matches!(why, Ended::DeniedHere(Deny::Revoked | Deny::Expired)),
        }));
        let is_refused = matches!(why, Ended::DeniedByPeer(_)) && !self.has_changed_proof;
        let refused = is_refused.then(|| self.seed.proof.clone().into());
        self.tell_roster(roster::Input::Ended { peer, why, refused }, out);
        let forget = observer::Input::Forget(FactKey::Peer(network, peer));
        out.tell(Message::Observer(forget));
        out.stop(Address::Session(network, peer), How::Drain);
    }

    pub(crate) fn ping(&mut self, now: Mono, out: &mut Outbox) {
        let number = self.live.ping(now, self.streams.ours() > 0);
        self.send(ControlFrame::Ping(number), out);
    }

    /// Pings a peer that may have dropped the connection.
    pub(crate) fn probe(&mut self, now: Mono, out: &mut Outbox) {
        let number = self.live.probe(now, self.streams.ours() > 0);
        self.send(ControlFrame::Ping(number), out);
    }

    /// Sends a frame only if the session is active. A peer that becomes active later catches up
    /// through the roster or by anti-entropy.
    pub(crate) fn pass_on(&self, frame: ControlFrame, out: &mut Outbox) {
        if self.is_active() {
            self.send(frame, out);
        }
    }

    pub(crate) fn send(&self, frame: ControlFrame, out: &mut Outbox) {
        self.send_on(self.links.in_use(), frame, out);
    }

    fn send_on(&self, link: LinkId, frame: ControlFrame, out: &mut Outbox) {
        out.tell(Message::Transport(Command::Send {
            link,
            network: self.seed.network,
            frame: Box::new(frame),
        }));
    }

    pub(crate) fn close(&self, link: LinkId, why: &str, out: &mut Outbox) {
        let (network, why) = (self.seed.network, Label::truncated(why));
        out.tell(Message::Transport(Command::Close { link, network, why }));
    }

    pub(crate) fn tell_roster(&self, input: roster::Input, out: &mut Outbox) {
        out.tell(Message::Roster(self.seed.network, input));
    }

    pub(crate) fn tell_revoked(&self, record: Box<SignedRecord>, out: &mut Outbox) {
        let from = self.seed.peer;
        self.tell_roster(roster::Input::Revoked { from, record }, out);
    }

    /// Notifies the exchange if the link for actor messages has changed.
    pub(crate) fn update_exchange(&mut self, out: &mut Outbox) {
        let is_open =
            self.seed.has_actors && self.is_active() && self.links.handshake().peer_has_actors();
        let link = is_open.then(|| self.links.in_use());
        if std::mem::replace(&mut self.actor_link, link) != link {
            self.tell_exchange(out);
        }
    }

    fn tell_exchange(&self, out: &mut Outbox) {
        let Seed { network, peer, .. } = self.seed;
        let person = self.links.handshake().peer_person();
        let admitted = (self.actor_link).map(|link| exchange::Admitted { link, person });
        out.tell(Message::Exchange(exchange::Input::Session {
            network,
            peer,
            admitted,
        }));
    }

    /// Sends the gossip store a message about the peer.
    pub(crate) fn tell_records(&self, what: impl FnOnce(NodeId) -> Records, out: &mut Outbox) {
        let Seed { network, peer, .. } = self.seed;
        out.tell(Message::GossipStore(network, what(peer)));
    }
}

pub(crate) fn not_opened((request, attempt): Attempt, why: NotOpened) -> Message {
    Message::Proxy(request, request_proxy::Input::NotOpened { attempt, why })
}

/// The close reason sent to the peer.
fn reason(why: &Ended) -> String {
    match why {
        Ended::LinkLost(_) => "the connection was lost".to_owned(),
        Ended::DeniedByPeer(Deny::Enough) => "the other computer has enough connections".to_owned(),
        Ended::DeniedByPeer(_) => "the other computer refused this one".to_owned(),
        Ended::DeniedHere(deny) => deny.to_string(),
        Ended::Left => "one of the two computers is leaving".to_owned(),
    }
}
