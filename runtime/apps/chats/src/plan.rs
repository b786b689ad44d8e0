//! What to do next about one chat, so that its file agrees with its record.

use crate::catalog::{Catalog, Held};
use crate::record::{Live, NOWHERE, Record};
use crate::store::{Clock, Deleted, Operation};
use crate::version::Version;
use crate::{ChatId, NodeId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SyncAction {
    Nothing,
    /// It is the remainder of a chat, and has messages that this clock has deleted since.
    Delete(Clock),
    /// Its place is not one of the user's computers.
    Claim,
    /// The newest version has left with an unlinked computer, and cannot be compared with this.
    GiveUpHead,
    Disk(Operation),
    /// Fetch the newest version, and merge it into the file here.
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
    pub(crate) is_place_online: bool,
}

pub(crate) fn plan(catalog: &Catalog, id: ChatId, inputs: Inputs) -> SyncAction {
    match (catalog.record(id), catalog.held(id)) {
        (Some(Record::Live(live)), Some(held)) => {
            let deleted = catalog.deleted_before(id);
            match held.first.stamps().any(|it| deleted.covers(it)) {
                true => SyncAction::Delete(deleted),
                false => of_held(id, live, held, inputs),
            }
        }
        (Some(Record::Live(live)), None)
            if inputs.is_place_unlinked && live.origin == live.head.place.value =>
        {
            SyncAction::Forget(live.head.place.value)
        }
        (Some(Record::Live(live)), None) if live.head.place.value == NOWHERE => SyncAction::Nothing,
        (Some(Record::Live(live)), None) if wants(live, inputs) => SyncAction::Fetch,
        (Some(Record::Deleted(deleted)), Some(held)) => {
            SyncAction::Disk(of_deleted(catalog, id, deleted, held))
        }
        (None, _) | (_, None) => SyncAction::Nothing,
    }
}

/// A place that has lost its file, as after a restore, looks for it on the other computers.
fn wants(live: &Live, inputs: Inputs) -> bool {
    inputs.wants_copy || live.head.place.value == inputs.me
}

fn of_held(id: ChatId, live: &Live, held: &Held, inputs: Inputs) -> SyncAction {
    let head = &live.head;
    let (is_current, is_lost) = (held.is(head), head.place.value == NOWHERE);
    let is_behind = held.version.leads_to(&head.version);
    let is_abandoned = !inputs.is_place_own && inputs.may_claim;
    if is_current && (is_lost || is_abandoned) {
        SyncAction::Claim
    } else if is_abandoned && !is_behind && !is_lost {
        SyncAction::GiveUpHead
    } else if held.is_flat && inputs.is_place_online
        || !is_current && (is_lost || inputs.is_place_own || wants(live, inputs))
    {
        // Also before a release: this copy may have something that the newest version lacks.
        SyncAction::Fetch
    } else if held.label != live.label() {
        SyncAction::Disk(Operation::Relabel(id, live.label()))
    } else if !wants(live, inputs) && inputs.is_place_own {
        SyncAction::Release(head.place.value)
    } else {
        SyncAction::Nothing
    }
}

/// The deleted messages go. Those that were added meanwhile become a chat of their own.
fn of_deleted(catalog: &Catalog, id: ChatId, versions: &[Version], held: &Held) -> Operation {
    let own = &held.version;
    let is_known = versions.iter().any(|it| own.leads_to(it));
    let clock = catalog.clock(id).filter(|_| !is_known).cloned();
    let is_related = versions.iter().any(|it| own.is_related_to(it));
    let common = held
        .history
        .iter()
        .rfind(|(rank, _)| versions.iter().any(|it| it.includes(*rank)));
    // In a restored file, only later additions count as new. In one too far behind, nothing does.
    let is_restored =
        !is_related && clock.is_none() && !versions.iter().any(|it| own.is_forgotten_by(it));
    let known = common.or_else(|| held.history.first().filter(|_| is_restored));
    let known = known.filter(|_| !is_known).map(|(_, messages)| *messages);
    let turns = versions.iter().map(|it| own.common_turns(it)).max();
    let turns = turns
        .filter(|_| !is_known && (is_related || known.is_some()))
        .unwrap_or(u32::MAX);
    Operation::Prune(
        id,
        held.content.unwrap_or_default(),
        Deleted {
            clock,
            turns,
            known,
        },
    )
}
