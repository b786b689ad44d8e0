//! Helpers for sending messages from the roster to the other actors of its network.

use crate::neighbours::{Closed, Link};
use crate::tickets::Refusal;
use kernel::{Child, Outbox};
use messages::peer_session::Input as ToSession;
use messages::ports::control::{self, Answer};
use messages::ports::{store, transport};
use messages::steward::{self, RosterAnswer};
use messages::wire::Deny;
use messages::{
    Address, Label, Message, Mono, NetworkId, NodeId, Now, Proof, QueryId, Seed, SignedRecord,
    Wall, gossip_store, peer_session, relay_signaler, roster,
};

#[derive(Debug)]
pub(crate) struct Step<'a> {
    pub(crate) now: Mono,
    pub(crate) wall: Wall,
    pub(crate) network: NetworkId,
    pub(crate) outbox: &'a mut Outbox,
}

impl<'a> Step<'a> {
    pub(crate) const fn new(now: Now, network: NetworkId, outbox: &'a mut Outbox) -> Self {
        Self {
            now: now.mono,
            wall: now.wall,
            network,
            outbox,
        }
    }

    pub(crate) fn tell(&mut self, message: Message) {
        self.outbox.tell(message);
    }

    pub(crate) fn start_session(
        &mut self,
        seed: &roster::Seed,
        proof: Proof,
        peer: NodeId,
        link: Link,
    ) {
        let seed = Seed::Session(peer_session::Seed {
            network: self.network,
            me: seed.me,
            boot: seed.boot,
            peer,
            proof,
            link: link.id,
            dialled: link.dialled,
            has_actors: seed.has_actors,
        });
        let at = Address::Session(self.network, peer);
        self.outbox.start(Child::new(at, seed));
    }

    pub(crate) fn session(&mut self, peer: NodeId, inputs: impl IntoIterator<Item = ToSession>) {
        for input in inputs {
            self.tell(Message::Session(self.network, peer, input));
        }
    }

    /// Sends the same input to several sessions.
    pub(crate) fn sessions(&mut self, peers: Vec<NodeId>, input: &ToSession) {
        for peer in peers {
            self.session(peer, [input.clone()]);
        }
    }

    /// Ends the sessions of peers whose ticket was revoked.
    pub(crate) fn cut(&mut self, peers: Vec<NodeId>) {
        kernel::sometimes!(!peers.is_empty(), "roster: a revoked peer is cut");
        self.sessions(peers, &ToSession::Cut(Deny::Revoked));
    }

    pub(crate) fn transport(&mut self, command: transport::Command) {
        self.tell(Message::Transport(command));
    }

    pub(crate) fn close(&mut self, Link { id: link, .. }: Link, why: Closed) {
        let (network, why) = (self.network, Label::truncated(&why.to_string()));
        self.transport(transport::Command::Close { link, network, why });
    }

    /// Sends revocations to the relays, so that they reject the revoked peers.
    pub(crate) fn revoke_at_relays(&mut self, records: Vec<SignedRecord>) {
        if !records.is_empty() {
            let network = self.network;
            self.transport(transport::Command::Revoked { network, records });
        }
    }

    pub(crate) fn store(&mut self, commands: impl IntoIterator<Item = store::Command>) {
        for command in commands {
            self.tell(Message::Store(command));
        }
    }

    pub(crate) fn gossip_store(&mut self, input: gossip_store::Input) {
        self.tell(Message::GossipStore(self.network, input));
    }

    pub(crate) fn signaler(&mut self, input: relay_signaler::Input) {
        self.tell(Message::Signaler(self.network, input));
    }

    pub(crate) fn answer(&mut self, query: QueryId, answer: Answer) {
        if !steward::has_asked(query) {
            let answer = Box::new(answer);
            return self.tell(Message::Control(control::Command::Answer { query, answer }));
        }
        let answer = if let Answer::Ticket(text) = answer {
            RosterAnswer::Ticket(text)
        } else if answer == Answer::Unsaved {
            RosterAnswer::Unsaved
        } else {
            RosterAnswer::Done
        };
        self.tell(Message::Steward(steward::Input::Roster(query, answer)));
    }

    pub(crate) fn refuse(&mut self, query: QueryId, why: Refusal) {
        let sentence = Label::truncated(&why.to_string());
        if !steward::has_asked(query) {
            return self.answer(query, Answer::Refused(sentence));
        }
        let answer = if matches!(
            why,
            Refusal::Starting | Refusal::Busy | Refusal::NoAddress | Refusal::Connecting
        ) {
            RosterAnswer::Later(sentence)
        } else if why == Refusal::NotWritten {
            RosterAnswer::Failed(steward::Error::NotWritten)
        } else {
            RosterAnswer::Failed(steward::Error::Refused(sentence))
        };
        self.tell(Message::Steward(steward::Input::Roster(query, answer)));
    }
}
