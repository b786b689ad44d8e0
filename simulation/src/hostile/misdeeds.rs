//! Well-formed frames that abuse a peer's limits or trust.

use super::sealed;
use crate::About;
use crate::event::NodeIndex;
use crate::mesh::Mesh;
use bytes::Bytes;
use ed25519_dalek::SigningKey;
use messages::limits::{ADDRS_MAX, INTRODUCTIONS_MAX};
use messages::wire::{BATCH_RECORDS_MAX, ControlFrame, Frame, Gossip, Hello};
use messages::{
    Capabilities, Credential, Digest, Kind, List, NodeId, SignedRecord, Stamp, TicketKey,
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Ways in which a member can misbehave towards a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Misdeed {
    /// Revokes the peer's ticket without being its issuer.
    ForgedRevocation,
    /// As a controller, revokes this many tickets that it never issued.
    Revocations(u16),
    /// Publishes a record filled with bogus addresses.
    Addresses,
    /// Sends a second hello with a future protocol version.
    OtherVersion,
    /// Announces that it is leaving, but stays.
    FalseLeave,
    /// Sends this many frames, each filled with copies of its own introduction.
    Introductions(u16),
    /// Invents an author and presents a ticket for it.
    NewAuthor,
    /// Invents an author but presents its own credential.
    FalseProof,
    /// Sends this many of its own records with invalid signatures.
    Forgeries(u16),
    /// Sends this many of its own records with the maximum stamp.
    FutureRecords(u16),
}

impl Mesh {
    /// Performs the misdeed. Returns whether the two nodes are connected.
    pub(crate) fn misbehave(&mut self, (from, to): (NodeIndex, NodeIndex), by: Misdeed) -> bool {
        let frames = self.frames_of((from, to), by);
        let frames = frames.iter().map(|it| it.encode().unwrap_or_default());
        let sent = frames.filter(|it| self.send_control(from, to, it.clone()));
        sent.count() > 0
    }

    fn frames_of(&self, (from, to): (NodeIndex, NodeIndex), by: Misdeed) -> Vec<ControlFrame> {
        let key = &self.world.nodes[from].signer.key;
        let introductions = |capabilities: Capabilities, count| {
            let stamp = Stamp(self.world.now(from).wall.0);
            let own = self.introduction(key, capabilities.encode().ok(), stamp);
            ControlFrame::Introductions(List::truncated(vec![own; count]))
        };
        match by {
            Misdeed::ForgedRevocation => vec![self.revocation(from, self.ticket_key(to))],
            Misdeed::Revocations(count) => (0..count)
                .map(|n| self.revocation(from, TicketKey(made_up(n.into()).to_bytes())))
                .collect(),
            Misdeed::Addresses => {
                let ports = (1_024..).take(ADDRS_MAX);
                let addrs = ports.map(|port| SocketAddr::from(([192, 0, 2, 1], port)));
                let capabilities = Capabilities {
                    addrs: List::truncated(addrs),
                    ..Capabilities::default()
                };
                vec![introductions(capabilities, 1)]
            }
            Misdeed::OtherVersion => vec![ControlFrame::Hello(Hello {
                version: u16::MAX,
                flags: 0,
                boot: 1,
            })],
            Misdeed::FalseLeave => vec![ControlFrame::Leave(false)],
            Misdeed::Introductions(count) => {
                vec![introductions(Capabilities::default(), INTRODUCTIONS_MAX); count.into()]
            }
            Misdeed::NewAuthor | Misdeed::FalseProof => {
                let key = made_up(self.time());
                let author = NodeId(key.verifying_key().to_bytes());
                let holder = if by == Misdeed::NewAuthor {
                    author
                } else {
                    self.id(from)
                };
                let proof =
                    Gossip::Credentials(List::truncated([(author, self.credential(holder))]));
                let record = self.session_record(&key, author, 0, None);
                let mut frames = updates(&[record]);
                frames.push(ControlFrame::Gossip(Box::new(proof)));
                frames
            }
            Misdeed::Forgeries(count) | Misdeed::FutureRecords(count) => {
                let stamp = matches!(by, Misdeed::FutureRecords(_)).then_some(Stamp(u64::MAX));
                let key = stamp.map_or_else(|| made_up(0), |_| key.clone());
                let record = |id| self.session_record(&key, self.id(from), id, stamp);
                updates(&Vec::from_iter((0..count).map(record)))
            }
        }
    }

    fn revocation(&self, by: NodeIndex, ticket: TicketKey) -> ControlFrame {
        let (id, value) = match self.credential(self.id(by)) {
            Credential::Controller(right) => {
                let value = postcard::to_stdvec(&(ticket, &*right)).unwrap_or_default();
                (messages::key_under(self.id(by), ticket), value)
            }
            Credential::Owner { .. } | Credential::Ticket(_) | Credential::Delegated(_) => {
                (ticket, Vec::new())
            }
        };
        let about = (Kind::REVOCATION, &*id.to_string());
        let record = self.written(self.id(by), about, Bytes::from(value));
        ControlFrame::Revoke(sealed(&self.world.nodes[by].signer.key, record).into())
    }

    fn session_record(
        &self,
        key: &SigningKey,
        author: NodeId,
        id: u16,
        stamp: Option<Stamp>,
    ) -> SignedRecord {
        let about = (About::Session.kind().0, &*id.to_string());
        let mut record = self.written(author, about, Bytes::from_static(b"made up"));
        record.stamp = stamp.unwrap_or(record.stamp);
        sealed(key, record)
    }
}

pub(super) fn made_up(number: u64) -> SigningKey {
    SigningKey::from_bytes(&Digest::of("made up", &[&number.to_le_bytes()]).0)
}

fn updates(records: &[SignedRecord]) -> Vec<ControlFrame> {
    let update = |some: &[SignedRecord]| Gossip::Update(List::truncated(some.to_vec()));
    let updates = records.chunks(BATCH_RECORDS_MAX).map(update);
    updates.map(|it| ControlFrame::Gossip(it.into())).collect()
}
