//! Sample frames for every [`Gossip`] variant.

use super::{record, revocation};
use crate::tests::place;
use crate::wire::{AskId, ControlFrame, Entry, Gossip, Part, RootDigests, TreeMessage};
use crate::{Credential, Digest, Kind, Label, List, NodeId, Prefix, RecordClass, RecordKey, Stamp};

/// The sample record's key.
fn register() -> RecordKey {
    RecordKey::of(Kind::CAPABILITIES, NodeId([6; 32]), "x")
}

pub(in crate::wire::tests) fn entry(n: u8) -> Entry {
    Entry {
        key: RecordKey([n; 32]),
        stamp: Stamp(300),
        digest: Digest([n; 32]),
    }
}

pub(in crate::wire::tests) fn all() -> Vec<Gossip> {
    let (ask, digest) = (AskId(300), Digest([9; 32]));
    let places = [(Prefix::ROOT, digest), (place(&[0xa, 0xb, 0xc]), digest)];
    let branches = (0..16).map(|n| Digest([n; 32]));
    let parts = List::truncated([
        Part::Same,
        Part::Branches(List::truncated(branches)),
        Part::Entries(List::truncated([entry(1), entry(2)])),
    ]);
    let roots = |opt_in| {
        Gossip::RootDigests(RootDigests {
            public: digest,
            opt_in,
        })
    };
    let compare = |class, places| Gossip::Compare { ask, class, places };
    let want = |class, keys| Gossip::Want { ask, class, keys };
    let have = |records| Gossip::Have { ask, records };
    let of_both = List::truncated([record(Some(b"value")), revocation()]);
    let owner = Credential::Owner {
        label: Label::truncated("x"),
    };
    let proofs = [
        (NodeId([6; 32]), owner),
        (NodeId([7; 32]), super::by_ticket()),
    ];
    let lowest = [(place(&[0xf; 16]), digest)];
    vec![
        Gossip::Update(of_both.clone()),
        roots(None),
        roots(Some(Digest([8; 32]))),
        compare(RecordClass::Public, List::truncated(places)),
        compare(RecordClass::OptIn, List::truncated(lowest)),
        Gossip::Differ { ask, parts },
        want(RecordClass::Public, List::truncated([register()])),
        want(RecordClass::OptIn, List::new()),
        have(of_both),
        Gossip::Who(List::truncated([NodeId([6; 32])])),
        Gossip::Credentials(List::truncated(proofs)),
        have(List::new()),
    ]
}

/// A sample of each tree message.
fn of_trees() -> [Gossip; 6] {
    let (hops, digest) = (300, Digest([9; 32]));
    let payload = Some(digest);
    let records = List::truncated([record(Some(b"value"))]);
    let messages = [
        TreeMessage::Payload { hops, records },
        TreeMessage::Prune,
        TreeMessage::Graft { payload, hops },
        TreeMessage::IHave(List::truncated([(digest, hops)])),
        TreeMessage::Neighbor { is_alone: true },
        TreeMessage::Disconnect { stays: true },
    ];
    messages.map(|message| Gossip::Tree(RecordClass::Public, message))
}

/// All samples, wrapped in control frames.
pub(super) fn frames() -> impl Iterator<Item = ControlFrame> {
    let framed = |gossip| ControlFrame::Gossip(Box::new(gossip));
    all().into_iter().chain(of_trees()).map(framed)
}
