//! Model offers. Maintains this node's offer and forwards other nodes' offers to the roster, which
//! connects to the nodes that a request needs.

use crate::own::Own;
use crate::registers::{Registers, is_due, is_outdated};
use messages::gossip_store::Fact;
use messages::limits::MODELS_MAX;
use messages::{Kind, Micros, Mono, NodeId, Now, RecordKey, SignedRecord, Stamp, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Members per message: about 2 MiB at 64 models each.
const PAGE: usize = 64;
/// Delay before withdrawing an offer. A restarted node reloads its models within this time, so it
/// need not publish anything.
pub(crate) const GRACE: Micros = Micros::from_secs(60);
/// Retry delay when the roster's mailbox is full.
const TELL_AGAIN: Micros = Micros::from_secs(1);

/// One roster message's worth of members and their offers.
pub(crate) type Page = Vec<(NodeId, Vec<SignedRecord>)>;

/// This node's offer, and the changes in other offers pending for the roster.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Offers {
    /// When to withdraw stale records, and the keys that are still offered.
    withdraws: Option<(Mono, BTreeSet<RecordKey>)>,
    /// The earliest time to retry after the roster's mailbox was full.
    held: Option<Mono>,
    /// Nodes whose offers have not been sent to the roster yet.
    untold: BTreeSet<NodeId>,
}

impl Offers {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let withdraws = self.withdraws.as_ref().map(|(at, _)| *at);
        withdraws.into_iter().chain(self.held).min()
    }

    /// Replaces this node's offer and marks old records for renewal. Records missing from the new
    /// offer are withdrawn after [`GRACE`].
    pub(crate) fn replace(&mut self, now: Now, offer: &mut [Fact], own: &Own, all: &Registers) {
        let mut stays = BTreeSet::new();
        for fact in offer {
            let key = all.own_key(fact);
            stays.insert(key);
            // Renew it, or peers may assume from the old stamp that this node is gone.
            if let Some(known) = all.get(&key)
                && is_due(now.wall, known.record.stamp)
            {
                fact.after = known.record.stamp;
            }
        }
        let has_more = !withdrawals(&stays, own, all).is_empty();
        self.withdraws = has_more.then_some((now.mono + GRACE, stays));
    }

    /// Schedules immediate withdrawal of the whole offer, because the node is leaving.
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

    /// Returns the offers changed since the last report to the roster, in pages.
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

    /// Requeues a page rejected by the roster's full mailbox.
    pub(crate) fn returned(&mut self, now: Mono, page: &[(NodeId, Vec<SignedRecord>)]) {
        kernel::sometimes!(true, "gossip store: a roster has no room for offers");
        self.untold.extend(page.iter().map(|(author, _)| *author));
        self.held = Some(now + TELL_AGAIN);
    }
}

/// Builds withdrawals for this node's offer records that are not in `stays`.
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

/// An author's newest valid offer records, up to the per-node limits.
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
