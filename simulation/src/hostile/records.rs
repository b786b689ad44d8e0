//! Simulates forged records, offers from nonexistent nodes, and a member that runs a different
//! version and publishes unknown fields.

use super::sealed;
use crate::About;
use crate::event::NodeIndex;
use crate::mesh::Mesh;
use bytes::Bytes;
use ed25519_dalek::SigningKey;
use messages::limits::NAME_BYTES_MAX;
use messages::wire::{
    AUTHORS_MAX, AskId, BATCH_RECORDS_MAX, ControlFrame, ENTRIES_MAX, Entry, Frame, Gossip,
    IHAVES_MAX, Introduction, PLACES_MAX, Part, RootDigests, TreeMessage,
};
use messages::{
    Capabilities, Credential, Digest, Kind, Label, List, ModelAdvert, NetworkId, NodeId, Prefix,
    RecordClass, RecordKey, SignedRecord, Stamp,
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Ways to forge a record or abuse the gossip protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "forged_record")]
pub(crate) enum Unfit {
    /// The value was changed after signing.
    Altered,
    /// The stamp was increased after signing.
    Restamped,
    /// The record was turned into a deletion after signing.
    Deleted,
    /// The record is signed by the forger instead of its author.
    SignedByAnother,
    /// A deletion signed by the forger instead of its author.
    DeletedByAnother,
    /// The author signed a second value with the same stamp.
    SignedTwice,
    /// The record is signed for another network.
    OtherNetwork,
    /// The signature is valid, but the author is invented and not a member.
    UnknownAuthor,
    /// Unsolicited replies of maximum size, and a flood of queries.
    Extreme,
}

/// The number of queries in [`Unfit::Extreme`], above the per-peer limit.
const QUESTIONS: u32 = 2_000;

/// The version string that the member reports.
const VERSION: &str = "another version";
/// Tags of [`Capabilities`] fields: one omitted, one undecodable and one unknown.
const HARDWARE: u8 = 4;
const FEATURES: u8 = 9;
const UNKNOWN: u8 = 200;

impl Mesh {
    /// Sends a forgery of the record for session 0 of node `of`. Returns whether that record and a
    /// connection both exist.
    pub(crate) fn forge_record(
        &mut self,
        (from, to): (NodeIndex, NodeIndex),
        of: NodeIndex,
        how: Unfit,
    ) -> bool {
        let (author, (kind, _)) = (self.id(of), About::Session.kind());
        let mut records = self.records(of).into_iter();
        let found = records.find(|signed| {
            let record = &signed.record;
            (record.author, record.kind, &*record.id) == (author, kind, "0")
        });
        let Some(found) = found else { return false };
        let said = if how == Unfit::Extreme {
            extremes()
        } else {
            if how == Unfit::SignedTwice {
                // The checkers allow signing twice only after a node has lost data.
                self.world.show(of, &crate::checkers::Seen::Spoiled);
            }
            let forged = self.forged(from, of, found, how);
            let class = forged.record.class;
            let records = List::truncated([forged.clone()]);
            let payload = TreeMessage::Payload { hops: 0, records };
            let update = Gossip::Update(List::truncated([forged]));
            vec![update, Gossip::Tree(class, payload)]
        };
        let sent = said.into_iter().map(|gossip| {
            let frame = ControlFrame::Gossip(Box::new(gossip)).encode();
            frame.is_ok_and(|bytes| self.send_control(from, to, bytes))
        });
        sent.collect::<Vec<_>>().into_iter().all(|sent| sent)
    }

    /// Sets whether broadcast record updates and root digests are dropped. Returns whether the
    /// setting changed.
    pub fn lose_updates(&mut self, lost: bool) -> bool {
        self.disturb();
        std::mem::replace(&mut self.world.network.loses_updates, lost) != lost
    }

    fn forged(
        &self,
        from: NodeIndex,
        of: NodeIndex,
        mut signed: SignedRecord,
        how: Unfit,
    ) -> SignedRecord {
        let record = &mut signed.record;
        if !matches!(how, Unfit::Altered | Unfit::SignedTwice) {
            record.stamp.0 += 1_000;
        }
        let key_of = |node: NodeIndex| Some(self.world.nodes[node].signer.key.clone());
        let key = match how {
            Unfit::Altered => {
                record.value = Some(b"altered".to_vec().into());
                None
            }
            Unfit::Deleted => {
                record.value = None;
                None
            }
            Unfit::Restamped | Unfit::Extreme => None,
            Unfit::SignedByAnother => key_of(from),
            Unfit::DeletedByAnother => {
                record.value = None;
                key_of(from)
            }
            Unfit::SignedTwice => {
                record.value = Some(b"signed twice".to_vec().into());
                key_of(of)
            }
            Unfit::OtherNetwork => {
                record.network = NetworkId([9; 32]);
                record.value = Some(b"of another network".to_vec().into());
                key_of(of)
            }
            Unfit::UnknownAuthor => {
                let made_up = SigningKey::from_bytes(&[9; 32]);
                record.author = NodeId(made_up.verifying_key().to_bytes());
                record.id = Label::truncated("1");
                Some(made_up)
            }
        };
        match key {
            Some(key) => sealed(&key, signed.record.clone()),
            None => signed,
        }
    }

    /// A ticket holder invents `count` members, each claiming to serve the network's models at an
    /// unreachable address. Returns whether their records were sent.
    pub fn false_offers(&mut self, (from, to): (NodeIndex, NodeIndex), count: u64) -> bool {
        let models = self.models(to);
        if models.is_empty() {
            return false;
        }
        let keys: Vec<SigningKey> = (0..count).map(super::misdeeds::made_up).collect();
        let mut sent = true;
        for some in keys.chunks(BATCH_RECORDS_MAX / 2) {
            let claims = some.iter().zip(0..).map(|(key, n)| {
                let addr = SocketAddr::from(([192, 0, 2, 1], 1_024 + n));
                self.claims(from, key, &models, addr)
            });
            let (introductions, records): (Vec<_>, Vec<_>) = claims.unzip();
            let records = records.into_iter().flatten();
            for frame in [
                ControlFrame::Introductions(List::truncated(introductions)),
                ControlFrame::Gossip(Box::new(Gossip::Update(List::truncated(records)))),
            ] {
                let bytes = frame.encode();
                sent &= bytes.is_ok_and(|bytes| self.send_control(from, to, bytes));
            }
        }
        sent
    }

    /// Builds a fake node's introduction and public records.
    fn claims(
        &self,
        from: NodeIndex,
        key: &SigningKey,
        models: &[ModelAdvert],
        addr: SocketAddr,
    ) -> (Introduction, [SignedRecord; 2]) {
        let author = NodeId(key.verifying_key().to_bytes());
        let own = Capabilities {
            llms: List::truncated(models.iter().take(1).cloned()),
            addrs: List::truncated([addr]),
            ..Capabilities::default()
        };
        let stamp = Stamp(self.world.now(from).wall.0);
        let signed = |kind, id: &str| {
            let mut record = self.written(author, (kind, id), own.encode().ok());
            record.stamp = stamp;
            sealed(key, record)
        };
        let model = models.first().map(|model| model.model.to_string());
        let records = [
            signed(Kind::MODEL, &model.unwrap_or_default()),
            signed(Kind::ADDRESSES, ""),
        ];
        let introduction = self.introduction(key, own.encode().ok(), stamp);
        (introduction, records)
    }

    /// Sends an introduction as a different version would: with one unknown, one missing and one
    /// undecodable field. Returns whether the nodes are connected.
    pub fn introduce(&mut self, (from, to): (NodeIndex, NodeIndex)) -> bool {
        let capabilities = Capabilities {
            llms: List::truncated(self.models(from)),
            app_version: Label::truncated(VERSION),
            ..Capabilities::default()
        };
        let capabilities = capabilities.encode().unwrap_or_default();
        let mut fields: Vec<(u8, Bytes)> = postcard::from_bytes(&capabilities).unwrap_or_default();
        fields.retain(|(tag, _)| *tag != HARDWARE);
        for (_, body) in fields.iter_mut().filter(|(tag, _)| *tag == FEATURES) {
            *body = Bytes::from_static(&[0xff; 3]);
        }
        fields.push((UNKNOWN, Bytes::from_static(b"what nobody knows")));
        let value = postcard::to_stdvec(&fields).ok().map(Bytes::from);
        let key = &self.world.nodes[from].signer.key;
        let introduction = self.introduction(key, value, Stamp(self.world.now(from).wall.0));
        let frame = ControlFrame::Introductions(List::truncated([introduction])).encode();
        frame.is_ok_and(|bytes| self.send_control(from, to, bytes))
    }
}

/// An unsolicited credential.
fn no_proof(n: usize) -> (NodeId, Credential) {
    let label = Label::truncated(&"x".repeat(NAME_BYTES_MAX));
    (
        NodeId([n.to_le_bytes()[0]; 32]),
        Credential::Owner { label },
    )
}

fn extremes() -> Vec<Gossip> {
    let ask = AskId(u32::MAX);
    let entry = |n: usize| Entry {
        key: RecordKey([n.to_le_bytes()[0]; 32]),
        stamp: Stamp(u64::MAX),
        digest: Digest([0xff; 32]),
    };
    let part = Part::Entries(List::truncated((0..ENTRIES_MAX).map(entry)));
    let lie = Digest([0xff; 32]);
    let mut gossip = vec![
        Gossip::Differ {
            ask,
            parts: List::truncated(vec![part; PLACES_MAX]),
        },
        Gossip::Have {
            ask,
            records: List::new(),
        },
        Gossip::RootDigests(RootDigests {
            public: lie,
            opt_in: Some(lie),
        }),
        Gossip::Credentials(List::truncated((0..AUTHORS_MAX).map(no_proof))),
        Gossip::Tree(
            RecordClass::Public,
            TreeMessage::IHave(List::truncated([(lie, u16::MAX); IHAVES_MAX])),
        ),
        Gossip::Tree(
            RecordClass::OptIn,
            TreeMessage::Graft {
                payload: Some(lie),
                hops: u16::MAX,
            },
        ),
    ];
    let announced = || TreeMessage::IHave(List::truncated([(lie, 1)]));
    gossip.extend((0..QUESTIONS).map(|_| Gossip::Tree(RecordClass::Public, announced())));
    let deepest = (0..Prefix::DEPTH_MAX).fold(Prefix::ROOT, |at, _| at.child(15));
    gossip.extend((0..QUESTIONS).map(|n| match n % 3 {
        2 => Gossip::Who(List::truncated([NodeId([0xff; 32]); AUTHORS_MAX])),
        0 => Gossip::Compare {
            ask: AskId(n),
            class: RecordClass::OptIn,
            places: List::truncated(vec![(deepest, lie); PLACES_MAX]),
        },
        _ => Gossip::Want {
            ask: AskId(n),
            class: RecordClass::Public,
            keys: List::truncated(vec![RecordKey([0xff; 32]); BATCH_RECORDS_MAX]),
        },
    }));
    gossip
}
