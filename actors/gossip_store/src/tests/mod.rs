//! Fixtures: keys, records and credentials.

mod admin;
mod agreement;
mod broadcast;
mod confirmation;
mod hostile;
mod merging;
mod offers;
mod page;
mod parts;
mod publishing;
mod world;

use crate::GossipStore;
use crate::registers::Registers;
use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use kernel::{
    Ctx, Effect, Entropy, Exit, Incarnation, Machine, Outbox, ReturnReason, Signal, Signer,
};
use messages::gossip_store::{AdminRequest, Fact, Input, Seed, Setting};
use messages::observer::Asker;
use messages::peer_session;
use messages::ports::control::{self, Answer};
use messages::ports::store::{Asker as OfStore, Command, Item, Key, Table};
use messages::wire::{Gossip, RootDigests};
use messages::{
    Accepting, Address, Credential, Grant, Kind, Label, List, Message, Micros, Mono, NetworkId,
    NodeId, Now, QueryId, Record, RecordClass, Signature, SignedGrant, SignedRecord, Stamp,
    TicketKey, Token, Wall, catalog_publisher, roster,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use world::{Sent, World};

const NETWORK: NetworkId = NetworkId([7; 32]);
/// A wall time larger than every relevant age limit.
const WALL: u64 = 1_800_000_000_000_000;

#[derive(Debug)]
struct NodeKey(SigningKey);

fn key(n: u8) -> NodeKey {
    NodeKey(SigningKey::from_bytes(&[n + 1; 32]))
}

fn id(n: u8) -> NodeId {
    NodeId(key(n).0.verifying_key().to_bytes())
}

fn member(n: u8) -> (NodeId, Option<TicketKey>) {
    (id(n), None)
}

impl Signer for NodeKey {
    fn node(&self) -> NodeId {
        NodeId(self.0.verifying_key().to_bytes())
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        Signature::from_bytes(&self.0.sign(bytes).to_bytes())
    }
}

fn record(n: u8, id_of: &str, stamp: u64, value: Option<&str>) -> SignedRecord {
    signed(
        n,
        Record {
            network: NETWORK,
            class: RecordClass::Public,
            kind: Kind::SESSION_CATALOG,
            author: id(n),
            id: Label::truncated(id_of),
            stamp: Stamp(stamp),
            value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        },
    )
}

fn prompt_of(n: u8, id_of: &str, stamp: u64, value: Option<&str>) -> SignedRecord {
    let mut record = record(n, id_of, stamp, value).record.clone();
    (record.kind, record.class) = (Kind::PROMPT, RecordClass::OptIn);
    signed(n, record)
}

fn signed(n: u8, record: Record) -> SignedRecord {
    let signature = key(n).sign(&record.signing_bytes());
    SignedRecord::new(record, signature)
}

fn is_of(signed: &SignedRecord) -> bool {
    crate::receive::is_signed(&key(0), signed)
}

fn admin(query: u64, request: AdminRequest) -> Input {
    Input::Admin {
        query: QueryId(query),
        asker: Asker::Control,
        request: Box::new(request),
    }
}

fn fact(id: &str, value: Option<&str>) -> Fact {
    Fact {
        class: RecordClass::Public,
        kind: Kind::SESSION_CATALOG,
        id: Label::truncated(id),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        after: Stamp(0),
        expects: None,
    }
}

fn row(signed: &SignedRecord) -> Item {
    let name = signed.record.key().0;
    let (key, value) = crate::writing::row(Table::Records, NETWORK, &name, Some(signed));
    (key, value.unwrap())
}

const fn store_is_down(why: Exit) -> Signal {
    Signal::down(Address::Store, why)
}

/// A commit from node 0, for simulating a returned message.
fn commit_of(token: Token) -> Message {
    let (asker, writes) = (OfStore::GossipStore(NETWORK), Vec::new());
    Message::Store(Command::Commit {
        asker,
        token,
        writes,
    })
}

fn store(n: u8, shares: bool) -> kernel::Bench<GossipStore> {
    let seed = Seed {
        network: NETWORK,
        me: id(n),
        shares,
    };
    let ctx = Ctx {
        entropy: Entropy::from_number(u64::from(n)),
        signer: Arc::new(key(n)),
        tree: Some(driver_gossip::tree),
    };
    kernel::Bench::new(GossipStore::new(seed, ctx), Wall(WALL))
}

/// An author's credential under `ticket`. Test rosters know each ticket's signature.
fn proof_by(ticket: u8, author: NodeId, expires: Option<Wall>) -> Credential {
    let grant = Grant {
        owner: id(0),
        label: Label::truncated("x"),
        ticket: TicketKey([ticket; 32]),
        name: Label::default(),
        issued: Wall(0),
        expires,
    };
    let signature = key(0).sign(&[]);
    let joined = key(ticket).sign(&author.0);
    let grant = SignedGrant { grant, signature };
    Credential::by_ticket(grant, joined)
}
