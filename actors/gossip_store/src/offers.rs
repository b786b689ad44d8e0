//! What nodes offer to members: this node's own offer, and those of others for the roster, which
//! connects to the nodes that a request needs.

use crate::own::Own;
use crate::registers::{Registers, is_due, is_outdated};
use messages::gossip_store::Fact;
use messages::limits::MODELS_MAX;
use messages::{Kind, Micros, Mono, NodeId, Now, RecordKey, SignedRecord, Stamp, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Members in one message: with 64 models each it takes some 2 MiB.
const PAGE: usize = 64;
/// How long the withdrawal of an offer is delayed. A node that starts again has its models loaded
/// by then, and publishes nothing.
pub(crate) const GRACE: Micros = Micros::from_secs(60);
/// The wait before a roster without room is told again.
const TELL_AGAIN: Micros = Micros::from_secs(1);

/// Members with their offers, for one message to the roster.
pub(crate) type Page = Vec<(NodeId, Vec<SignedRecord>)>;

/// This node's offer, and what the roster is to be told of others.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Offers {
    /// What is offered, and when the rest is withdrawn.
    withdraws: Option<(Mono, BTreeSet<RecordKey>)>,
    /// The roster had no room, and is told nothing before this.
    held: Option<Mono>,
    /// Nodes whose offers the roster has yet to be told.
    untold: BTreeSet<NodeId>,
}

impl Offers {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let withdraws = self.withdraws.as_ref().map(|(at, _)| *at);
        withdraws.into_iter().chain(self.held).min()
    }

    /// Takes all that this node offers, and makes the values renew records that are old. What the
    /// node offered before and does not any more is withdrawn after [`GRACE`].
    pub(crate) fn replace(&mut self, now: Now, offer: &mut [Fact], own: &Own, all: &Registers) {
        let mut stays = BTreeSet::new();
        for fact in offer {
            let key = all.own_key(fact);
            stays.insert(key);
            // Others may take an older record for that of a node that is gone.
            if let Some(known) = all.get(&key)
                && is_due(now.wall, known.record.stamp)
            {
                fact.after = known.record.stamp;
            }
        }
        let has_more = !withdrawals(&stays, own, all).is_empty();
        self.withdraws = has_more.then_some((now.mono + GRACE, stays));
    }

    /// The node is leaving: its whole offer is due to be withdrawn.
    pub(crate) fn leave(&mut self, now: Mono) {
        self.withdraws = Some((now, BTreeSet::new()));
    }

    /// Returns the withdrawals that are due.
    pub(crate) fn take_due(&mut self, now: Mono, own: &Own, registers: &Registers) -> Vec<Fact> {
        let Some((_, stays)) = self.withdraws.take_if(|(at, _)| *at <= now) else {
            return Vec::new();
        };
        let facts = withdrawals(&stays, own, registers);
        kernel::sometimes!(!facts.is_empty(), "gossip store: an offer is withdrawn");
        facts
    }

    /// Returns the offers that changed since the roster was told, in pages.
    pub(crate) fn take_changed(&mut self, now: Now, registers: &mut Registers) -> Vec<Page> {
        self.held.take_if(|until| *until <= now.mono);
        if self.held.is_some() {
            return Vec::new();
        }
        self.untold.append(&mut registers.take_offers());
        let changed = Vec::from_iter(std::mem::take(&mut self.untold));
        let offer = |author: &NodeId| (*author, valid_offer(now.wall, *author, registers));
        let page = |authors: &[NodeId]| authors.iter().map(offer).collect();
        changed.chunks(PAGE).map(page).collect()
    }

    /// The roster had no room for a page.
    pub(crate) fn returned(&mut self, now: Mono, page: &[(NodeId, Vec<SignedRecord>)]) {
        kernel::sometimes!(true, "gossip store: a roster has no room for offers");
        self.untold.extend(page.iter().map(|(author, _)| *author));
        self.held = Some(now + TELL_AGAIN);
    }
}

/// Withdraws the records of this node's earlier offers, except those that stay.
fn withdrawals(stays: &BTreeSet<RecordKey>, own: &Own, registers: &Registers) -> Vec<Fact> {
    registers
        .offers_of(registers.me())
        .chain(own.pending().map(|(_, signed)| signed))
        .filter(|signed| {
            let record = &signed.record;
            record.kind.is_offer() && record.value.is_some() && !stays.contains(&record.key())
        })
        .map(withdrawal)
        .collect()
}

/// The newest records of an author's offer, as many as a node may have.
fn valid_offer(now: Wall, author: NodeId, registers: &Registers) -> Vec<SignedRecord> {
    let of = |kind: Kind, most: usize| {
        let is_valid = move |signed: &&SignedRecord| {
            let record = &signed.record;
            record.kind == kind && record.value.is_some() && !is_outdated(now, record.stamp)
        };
        registers.offers_of(author).filter(is_valid).take(most)
    };
    let presets = of(Kind::PRESET, MODELS_MAX * messages::preset::PARTS_MAX);
    let models = of(Kind::MODEL, MODELS_MAX).chain(presets);
    models.chain(of(Kind::ADDRESSES, 1)).cloned().collect()
}

/// Withdraws a record of this node.
pub(crate) fn withdrawal(signed: &SignedRecord) -> Fact {
    let record = &signed.record;
    Fact {
        class: record.class,
        kind: record.kind,
        id: record.id.clone(),
        value: None,
        after: Stamp(0),
        expects: None,
    }
}
