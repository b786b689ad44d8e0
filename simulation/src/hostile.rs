//! Simulates misbehaving members, connection resets and user commands. All are injected as ordinary
//! packets and messages, so they go through the normal checks.

mod frames;
mod misdeeds;
mod records;
mod rows;
#[cfg(test)]
mod tools;

pub(crate) use frames::{Forged, Garbage};
pub(crate) use misdeeds::Misdeed;
pub(crate) use records::Unfit;
pub(crate) use rows::Rows;

use crate::event::NodeIndex;
use crate::mesh::{ClientId, Mesh};
use crate::network::{Body, OnWire, Packet};
use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use kernel::scripted;
use messages::peer_session::{Input as Session, LinkLoss};
use messages::ports::engine::Event;
use messages::ports::store::{Asker, Table};
use messages::request_proxy::Input as Proxy;
use messages::roster::Input as Roster;
use messages::wire::{ControlFrame, Frame, Introduction, JobReply, JobRequest};
use messages::{
    Address, ChatMessage, Credential, Digest, Job, JobId, Kind, Label, LinkId, List, Message,
    NodeId, Options, Prompt, Record, RecordClass, RequestId, Role, Sampling, Signature,
    SignedRecord, Stamp, StreamId, Text, TraceContext, Wall, inference_worker,
};

/// The first stream id for a hostile member, above any that an honest peer uses.
const STREAMS_FROM: u64 = 1 << 60;

impl Mesh {
    /// The connections to `peer`, as seen by `node`.
    #[must_use]
    pub fn links(&self, node: NodeIndex, peer: NodeIndex) -> Vec<u64> {
        let transport = self.boot(node).map(|boot| &boot.drivers.transport);
        transport.map_or_else(Vec::new, |it| it.connections_with(self.id(peer)))
    }

    /// Immediately resets both ends of all connections between two nodes. Returns the number of
    /// ends.
    pub fn reset_links(&mut self, one: NodeIndex, two: NodeIndex) -> usize {
        self.disturb();
        let mut ends = 0;
        for (at, peer) in [(one, two), (two, one)] {
            for connection in self.links(at, peer) {
                let close = self.packet(peer, at, connection, Body::Close);
                self.world.deliver(self.world.time, close);
                ends += 1;
            }
        }
        ends
    }

    /// Sends raw bytes as a control frame. Returns whether the nodes are connected.
    pub fn send_control(&mut self, from: NodeIndex, to: NodeIndex, bytes: Vec<u8>) -> bool {
        self.disturb();
        let network = self.network;
        let frame = OnWire::Bytes(bytes);
        self.send_on_link(from, to, |_| Body::Control { network, frame })
    }

    /// Opens a job stream with raw bytes as its request. Returns whether the nodes are connected.
    pub fn send_job(&mut self, from: NodeIndex, to: NodeIndex, bytes: Vec<u8>) -> bool {
        let network = self.network;
        self.send_on_link(from, to, |number| Body::JobOpen {
            network,
            stream: StreamId(STREAMS_FROM + number),
            bytes,
        })
    }

    /// Builds a valid job with id `number` for a member that bypasses its own request actors.
    pub(crate) fn job(&self, from: NodeIndex, number: u64, tokens: u32) -> Job {
        let request = RequestId {
            boot: u64::MAX,
            n: number,
        };
        let message = ChatMessage {
            role: Role::User,
            content: Text::from("hello"),
        };
        Job {
            id: JobId {
                origin: self.id(from),
                request,
                attempt: 1,
            },
            trace: TraceContext::begin([u64::MAX, number], number),
            model: scripted::model(),
            prompt: Prompt::Chat(List::truncated([message])),
            template_time: Wall(0),
            sampling: Sampling {
                temperature_e6: 1_000_000,
                top_p_e6: 1_000_000,
                seed: number,
            },
            max_tokens: Some(tokens),
            resume: List::default(),
            expect: None,
            tenant: Digest::default(),
            options: Options::default(),
        }
    }

    /// Opens `count` job streams between two members. Each requests `tokens` tokens, or is empty if
    /// that is `None`. Returns whether the nodes are connected.
    pub fn send_jobs(
        &mut self,
        (from, to): (NodeIndex, NodeIndex),
        count: u64,
        tokens: Option<u32>,
    ) -> bool {
        let mut any = false;
        for number in 0..count {
            let job = tokens.map(|tokens| Box::new(self.job(from, number, tokens)));
            let bytes = job.and_then(|job| JobRequest::from(job).encode().ok());
            any |= self.send_job(from, to, bytes.unwrap_or_default());
        }
        any
    }

    /// Delivers stale frames and a link loss for each of a node's closed connections. Returns the
    /// number of such connections.
    pub fn stale_messages(&mut self, node: NodeIndex) -> usize {
        let boot = self.boot(node);
        let gone = boot.map_or_else(Vec::new, |boot| boot.drivers.transport.gone());
        for (link, peer) in &gone {
            for input in stale(*link) {
                self.tell(node, Message::Session(self.network, *peer, input));
            }
        }
        gone.len()
    }

    /// Delivers a reply directly to a request, bypassing streams. Returns whether the request is
    /// alive.
    fn forge_reply(&mut self, client: ClientId, reply: JobReply) -> bool {
        let who = Address::Proxy(client.request);
        let is_alive = self.addresses(client.node).contains(&who);
        let message = Message::Proxy(client.request, Proxy::Reply(reply));
        self.tell(client.node, message);
        is_alive
    }

    /// Makes a node's engines drop all models without warning their workers.
    pub fn unload(&mut self, node: NodeIndex) {
        for who in self.addresses(node) {
            if let Address::Engine(device) = who
                && device != crate::drivers::processes::DEVICE
            {
                let models = List::default();
                let input = inference_worker::Input::Engine(Event::Ready { models });
                self.tell(node, Message::Worker(device, input));
            }
        }
    }

    /// Makes a node's engines report that they are reloading their models.
    pub(crate) fn report_loading(&mut self, node: NodeIndex) {
        self.unload(node);
        for (id, device) in (0..).zip(self.world.nodes[node].engines.clone()) {
            let mut advert = device.model.advert();
            advert.compute = messages::Compute::coming(0);
            let models = List::truncated([advert]);
            let input = inference_worker::Input::Engine(Event::Loading { models });
            self.tell(node, Message::Worker(messages::DeviceId(id), input));
        }
    }

    /// Drains a node as a real shutdown does: new work is rejected, running jobs get ten seconds to
    /// finish, and then the process exits gracefully.
    pub fn drain(&mut self, node: NodeIndex) {
        self.disturb();
        for who in self.addresses(node) {
            if let Address::Worker(device) = who {
                let drain = inference_worker::Input::Drain;
                self.tell(node, Message::Worker(device, drain));
            } else if let Address::Roster(network) = who {
                self.tell(node, Message::Roster(network, Roster::Leave));
            }
        }
        self.end_when_idle(node);
    }

    /// Makes a node's sessions announce its departure to their peers.
    pub(crate) fn leave_peers(&mut self, node: NodeIndex) {
        for who in self.addresses(node) {
            if let Address::Session(network, peer) = who {
                self.tell(node, Message::Session(network, peer, Session::Leave));
            }
        }
    }

    /// Builds a public record, stamped with node 0's current time.
    pub(crate) fn written(
        &self,
        author: NodeId,
        (kind, id): (Kind, &str),
        value: impl Into<Option<Bytes>>,
    ) -> Record {
        Record {
            network: self.network,
            class: RecordClass::Public,
            kind,
            author,
            id: Label::truncated(id),
            stamp: Stamp(self.world.now(0).wall.0),
            value: value.into(),
        }
    }

    /// Builds an introduction with these capabilities, signed by `key`.
    pub(crate) fn introduction(
        &self,
        key: &SigningKey,
        capabilities: Option<Bytes>,
        stamp: Stamp,
    ) -> Introduction {
        let author = NodeId(key.verifying_key().to_bytes());
        let mut record = self.written(author, (Kind::CAPABILITIES, ""), capabilities);
        record.stamp = stamp;
        Introduction {
            record: sealed(key, record),
            credential: self.credential(author),
        }
    }

    /// Revokes a node's ticket by delivering a revocation to its issuer's roster.
    pub fn revoke(&mut self, node: NodeIndex) {
        self.disturb();
        let credential = self.credential(self.id(node));
        let Some(ticket) = credential.own_ticket() else {
            return;
        };
        let (issuer, value) = match &credential {
            Credential::Delegated(held) => {
                let by = &held.delegate.by;
                let value = postcard::to_stdvec(&(held.joined.grant.grant.ticket, by));
                let issuer = self.index(held.delegate.controller);
                (issuer.unwrap_or(self.owner), value.unwrap_or_default())
            }
            Credential::Owner { .. } | Credential::Ticket(_) | Credential::Controller(_) => {
                (self.owner, Vec::new())
            }
        };
        let about = (Kind::REVOCATION, &*ticket.to_string());
        let record = self.written(self.id(issuer), about, Bytes::from(value));
        let revoked = Roster::Revoked {
            from: self.id(issuer),
            record: sealed(&self.world.nodes[issuer].signer.key, record).into(),
        };
        self.tell(issuer, Message::Roster(self.network, revoked));
    }

    /// Whether node `at` has stored the revocation of `node`'s ticket.
    #[must_use]
    pub fn knows_revoked(&self, at: NodeIndex, node: NodeIndex) -> bool {
        let ticket = std::iter::once_with(|| self.ticket_key(node));
        node != self.owner && self.has_revoked(at, ticket)
    }

    /// Whether node `at` has stored the revocation of one of these tickets.
    pub(crate) fn has_revoked(
        &self,
        at: NodeIndex,
        mut tickets: impl Iterator<Item = messages::TicketKey>,
    ) -> bool {
        let mut rows = self.world.nodes[at].disk.load(Asker::Roster(self.network));
        rows.retain(|(key, _)| key.table == Table::Revoked);
        // Return early if possible, since deriving a ticket key is slow.
        !rows.is_empty() && tickets.any(|it| rows.iter().any(|(key, _)| key.row.as_ref() == it.0))
    }

    /// Whether an actor or driver is running on a node.
    #[must_use]
    pub fn is_alive(&self, node: NodeIndex, who: Address) -> bool {
        self.boot(node)
            .is_some_and(|boot| boot.switchboard.live(who).is_some())
    }

    /// The total number of dials that a node has started.
    #[must_use]
    pub fn dials(&self, node: NodeIndex) -> u64 {
        self.world.network.dials.get(&node).copied().unwrap_or(0)
    }

    fn send_on_link(
        &mut self,
        from: NodeIndex,
        to: NodeIndex,
        body: impl FnOnce(u64) -> Body,
    ) -> bool {
        let links = self.links(from, to);
        let Some(connection) = links.last() else {
            return false;
        };
        let body = body(self.world.network.packets);
        let packet = self.packet(from, to, *connection, body);
        self.world.send(vec![packet]);
        true
    }

    const fn packet(&self, from: NodeIndex, to: NodeIndex, connection: u64, body: Body) -> Packet {
        Packet {
            from,
            to,
            connection,
            body,
        }
    }
}

pub(crate) fn sealed(key: &SigningKey, record: Record) -> SignedRecord {
    let signature = key.sign(&record.signing_bytes());
    SignedRecord::new(record, Signature::from_bytes(&signature.to_bytes()))
}

/// Stale messages that a closed connection might still deliver.
fn stale(link: LinkId) -> [Session; 4] {
    [
        Session::Frame {
            link,
            frame: ControlFrame::Ping(1),
        },
        Session::Frame {
            link,
            frame: ControlFrame::Leave(true),
        },
        Session::BadFrame {
            link,
            why: Label::truncated("a frame of the past"),
        },
        Session::LinkDown {
            link,
            why: LinkLoss::Reset,
        },
    ]
}
