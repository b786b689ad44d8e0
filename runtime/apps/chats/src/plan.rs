//! What to do next about one chat, so that its file agrees with its record.

use crate::catalog::{Catalog, Held};
use crate::record::{Live, NOWHERE, Record};
use crate::store::Operation;
use crate::version::Version;
use crate::{ChatId, NodeId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    Nothing,
    /// The file has the newest content under another version.
    Adopt(Version),
    /// Its place is not one of the user's computers.
    Claim,
    /// The newest version has left with an unlinked computer, and cannot be compared with this.
    GiveUpHead,
    Disk(Operation),
    /// Fetch the newest version.
    Fetch,
    /// Delete this copy once that computer has read the chat back from its disk.
    Release(NodeId),
    /// It began on that computer and is kept there. That one was unlinked, and may delete it
    /// without a tombstone. The record of a chat from elsewhere stays, to outrank older ones.
    Forget(NodeId),
}

/// What the plan depends on besides the catalog.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inputs {
    pub(crate) me: NodeId,
    /// Whether this computer is to have the chat, wherever it is kept.
    pub(crate) wants_copy: bool,
    pub(crate) is_place_own: bool,
    pub(crate) is_place_unlinked: bool,
    pub(crate) may_claim: bool,
}

pub(crate) fn plan(catalog: &Catalog, id: ChatId, inputs: Inputs) -> Plan {
    match (catalog.record(id), catalog.held(id)) {
        (Some(Record::Live(live)), Some(held)) => of_held(catalog, id, live, held, inputs),
        (Some(Record::Live(live)), None)
            if inputs.is_place_unlinked && live.origin == live.head.place.value =>
        {
            Plan::Forget(live.head.place.value)
        }
        (Some(Record::Live(live)), None) if live.head.place.value == NOWHERE => Plan::Nothing,
        (Some(Record::Live(live)), None) if wants(live, inputs) => Plan::Fetch,
        (Some(Record::Deleted(deleted)), Some(held)) => {
            Plan::Disk(of_deleted(catalog, id, deleted, held))
        }
        (None, _) | (_, None) => Plan::Nothing,
    }
}

/// A place that has lost its file, as after a restore, looks for it on the other computers.
fn wants(live: &Live, inputs: Inputs) -> bool {
    inputs.wants_copy || live.head.place.value == inputs.me
}

fn of_held(catalog: &Catalog, id: ChatId, live: &Live, held: &Held, inputs: Inputs) -> Plan {
    let head = &live.head;
    let is_current = held.digest == head.digest;
    let is_behind = held.version.leads_to(&head.version) && held.version != head.version;
    let (is_lost, is_related) = (
        head.place.value == NOWHERE,
        held.version.is_related_to(&head.version),
    );
    if is_current && held.version != head.version {
        Plan::Adopt(head.version.clone())
    } else if is_current && is_lost {
        Plan::Claim
    } else if is_lost || !is_related && inputs.is_place_own {
        Plan::Fetch
    } else if !is_related && inputs.is_place_unlinked {
        Plan::GiveUpHead
    } else if !is_current && !is_behind {
        Plan::Disk(make_branch(catalog, id, held, &head.version))
    } else if !is_current && (wants(live, inputs) || inputs.is_place_own) {
        // Also before a release: this copy may have a picture that the newest version has lost.
        Plan::Fetch
    } else if !wants(live, inputs) && inputs.is_place_own {
        Plan::Release(head.place.value)
    } else if is_current && !inputs.is_place_own && inputs.may_claim {
        Plan::Claim
    } else if held.label != live.label() {
        Plan::Disk(Operation::Relabel(id, live.label()))
    } else {
        Plan::Nothing
    }
}

/// Moves a file that has diverged from the version `head` out of its way.
pub(crate) fn make_branch(catalog: &Catalog, id: ChatId, held: &Held, head: &Version) -> Operation {
    branch_off(catalog, id, derived(id, held.version.fork_from(head)), held)
}

/// Copies the file to the id of its branch, or reads that copy back if it exists. The worker then
/// deletes the file.
fn branch_off(catalog: &Catalog, id: ChatId, branch: ChatId, held: &Held) -> Operation {
    let covers = |other: &Held| other.digest == held.digest || is_later(other, held);
    // Another version may have that id already.
    let spare = derived(
        branch,
        held.version.run().wrapping_add(held.version.rank().0),
    );
    let mut ids = [branch, spare].into_iter();
    match ids.find(|to| catalog.held(*to).is_none_or(covers)) {
        Some(to) => catalog.held(to).map_or_else(
            || fork(id, held, to, 0),
            |copy| Operation::Parts(to, copy.digest),
        ),
        None => branch_off(catalog, id, derived(spare, 0), held),
    }
}

fn is_later(one: &Held, other: &Held) -> bool {
    other.version.leads_to(&one.version) && other.version != one.version
}

/// The deleted messages go. Those that were added here meanwhile become a chat of their own.
fn of_deleted(catalog: &Catalog, id: ChatId, deleted: &[Version], held: &Held) -> Operation {
    let remove = Operation::Remove(id, Some(held.digest));
    // Of a copy that is too far behind nobody can tell which messages are new.
    let own = &held.version;
    if (deleted.iter()).any(|it| own.leads_to(it) || own.is_forgotten_by(it)) {
        return remove;
    }
    let mut branches = deleted
        .iter()
        .map(|it| derived(id, held.version.fork_from(it)));
    if let Some(branch) = branches.find(|branch| catalog.record(*branch).is_some()) {
        return branch_off(catalog, id, branch, held);
    }
    let common = deleted.iter().map(|it| held.version.common_turns(it));
    let skip = common.max().unwrap_or(0);
    let [a, b, c, d, e, f, g, h, ..] = held.digest;
    let rest = derived(id, u64::from_le_bytes([a, b, c, d, e, f, g, h]));
    match held.turns <= skip || catalog.record(rest).is_some() {
        true => remove,
        false => fork(id, held, rest, skip),
    }
}

const fn fork(from: ChatId, held: &Held, to: ChatId, skip: u32) -> Operation {
    Operation::Fork {
        from,
        digest: held.digest,
        to,
        skip,
    }
}

/// An id that every computer derives alike: a round of `SplitMix64`.
pub(crate) const fn derived(id: ChatId, salt: u64) -> ChatId {
    let mut bits = (id.0 ^ salt.rotate_left(32)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ChatId(bits ^ (bits >> 31))
}
