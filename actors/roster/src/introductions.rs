//! Member introductions. A newly active peer receives all other active members, one page at a time,
//! and then incremental updates.

use kernel::{Deadline, ReturnReason};
use membership::Revocations;
use messages::limits::INTRODUCTIONS_MAX;
use messages::peer_session::Input;
use messages::wire::Introduction;
use messages::{List, Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The updates still to be sent to each session.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Introductions {
    /// The position of the next page, for each peer that has not received them all.
    cursors: BTreeMap<NodeId, Cursor>,
    waiting: PendingUpdates,
    at: Option<Mono>,
}

/// Updates other than pages that are queued for the next round.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingUpdates {
    /// Peers whose session missed `Serves` because its mailbox was full.
    pub(crate) serves: BTreeSet<NodeId>,
    /// Peers whose session missed `Offers` because its mailbox was full.
    pub(crate) offers: BTreeSet<NodeId>,
    /// Reconnected members to introduce to peers that connected during their absence.
    pub(crate) back: BTreeSet<NodeId>,
}

/// Revocations come first, so that a peer never dials a revoked member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Cursor {
    Revocations(Option<TicketKey>),
    Members(Option<NodeId>),
}

impl Introductions {
    /// Restarts the peer's pages from the beginning.
    pub(crate) fn begin(&mut self, peer: NodeId) {
        self.cursors.insert(peer, Cursor::Revocations(None));
    }

    /// Whether the peer has pages outstanding.
    pub(crate) fn is_owed(&self, peer: NodeId) -> bool {
        self.cursors.contains_key(&peer)
    }

    /// Reintroduces a reconnected member. Peers that connected in its absence do not know it, and
    /// its unchanged record would not be forwarded.
    pub(crate) fn came_back(&mut self, now: Mono, peer: NodeId) {
        self.waiting.back.insert(peer);
        self.at.get_or_insert(now + PAGE_PAUSE);
    }

    /// Schedules a resend for a running session that missed a message.
    pub(crate) fn missed(
        &mut self,
        now: Mono,
        (peer, input): (NodeId, &Input),
        why: ReturnReason,
        is_active: bool,
    ) {
        let is_update = matches!(input, Input::Introduce(_) | Input::Revoke(_));
        if is_update && why == ReturnReason::Busy && is_active {
            kernel::sometimes!(true, "roster: a session is told all again");
            self.begin(peer);
        } else if let Input::Offers(_) = input {
            kernel::sometimes!(true, "roster: a session is told again what its peer offers");
            self.waiting.offers.insert(peer);
        } else if let Input::Serves(..) = input {
            // The session enforces the access that this node's owner grants to members.
            kernel::sometimes!(true, "roster: a session is told again what is served");
            self.waiting.serves.insert(peer);
        } else {
            return;
        }
        self.at = Some(now + FULL_AGAIN);
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.at, "tell a peer more")
    }

    /// Cancels the next round, keeping all queued updates.
    pub(crate) const fn pause(&mut self) {
        self.at = None;
    }

    /// Starts a round. Returns the peers due for their next page, and the other queued updates.
    pub(crate) fn take_round(&mut self, now: Mono) -> (Vec<NodeId>, PendingUpdates) {
        self.at = (self.cursors.len() > PEERS_MAX).then(|| now + PAGE_PAUSE);
        kernel::sometimes!(
            self.at.is_some(),
            "roster: peers are told of others in turns"
        );
        let peers = self.cursors.keys().copied().take(PEERS_MAX).collect();
        (peers, std::mem::take(&mut self.waiting))
    }

    /// The next page for a peer: revocations, then this node's `own` introduction and the `entry`
    /// of each other `active` peer. `active` must be sorted.
    pub(crate) fn take_page(
        &mut self,
        now: Mono,
        peer: NodeId,
        revoked: &Revocations,
        own: Option<Introduction>,
        active: &[NodeId],
        entry: impl Fn(NodeId) -> Option<Introduction>,
    ) -> Vec<Input> {
        let cursor = self.cursors.remove(&peer);
        let Some(cursor) = cursor.filter(|_| active.contains(&peer)) else {
            return Vec::new();
        };
        let mut page = Vec::new();
        let entry = |member| entry(member).filter(|_| member != peer);
        let next = match cursor {
            Cursor::Revocations(from) => page_of_revocations(revoked, from, &mut page)
                .or_else(|| page_of_members(own, active, entry, &mut page)),
            Cursor::Members(from) => {
                let rest = &active[active.partition_point(|member| Some(*member) <= from)..];
                page_of_members(None, rest, entry, &mut page)
            }
        };
        if let Some(next) = next {
            self.cursors.insert(peer, next);
            self.at.get_or_insert(now + PAGE_PAUSE);
        }
        page
    }
}

/// Adds revocations to a page. Returns the next cursor if more remain.
fn page_of_revocations(
    revoked: &Revocations,
    from: Option<TicketKey>,
    page: &mut Vec<Input>,
) -> Option<Cursor> {
    let mut last = None;
    for (ticket, record) in revoked.after(from).take(REVOCATIONS_A_PAGE) {
        kernel::sometimes!(true, "roster: revocations are passed to a new peer");
        page.push(Input::Revoke(record.clone().into()));
        last = Some(ticket);
    }
    revoked.after(Some(last?)).next()?;
    Some(Cursor::Revocations(last))
}

/// Adds members to a page. Returns the next cursor if more remain.
fn page_of_members(
    own: Option<Introduction>,
    members: &[NodeId],
    entry: impl Fn(NodeId) -> Option<Introduction>,
    page: &mut Vec<Input>,
) -> Option<Cursor> {
    let (mut entries, mut last, mut next) = (Vec::from_iter(own), None, None);
    for member in members {
        if entries.len() >= MEMBERS_A_PAGE {
            kernel::sometimes!(true, "roster: the members take several pages");
            next = Some(Cursor::Members(last));
            break;
        }
        last = Some(*member);
        entries.extend(entry(*member));
    }
    page.extend(frames(entries));
    next
}

/// Splits introductions into session messages that each fit in one frame.
pub(crate) fn frames(entries: impl IntoIterator<Item = Introduction>) -> Vec<Input> {
    let (mut frames, mut frame, mut bytes) = (Vec::new(), Vec::new(), 0);
    for entry in entries {
        let size = postcard::experimental::serialized_size(&entry).unwrap_or(0);
        if frame.len() == INTRODUCTIONS_MAX || bytes + size > FRAME_BYTES_MAX {
            kernel::sometimes!(true, "roster: a page takes several frames");
            frames.push(std::mem::take(&mut frame));
            bytes = 0;
        }
        bytes += size;
        frame.push(entry);
    }
    frames.push(frame);
    let frames = frames.into_iter().filter(|frame| !frame.is_empty());
    frames.map(List::truncated).map(Input::Introduce).collect()
}

/// Maximum peers per round, to keep each step short.
const PEERS_MAX: usize = 16;
/// Revocations per page. A mailbox holds sixteen such pages.
const REVOCATIONS_A_PAGE: usize = 64;
/// Members per page: two or three frames.
const MEMBERS_A_PAGE: usize = 64;
/// Delay between pages, in which a link can carry 100 KB.
const PAGE_PAUSE: Micros = Micros::from_millis(20);
/// Maximum frame size. Leaves more than one entry of headroom below the 64 KiB control frame limit.
const FRAME_BYTES_MAX: usize = 48 * 1024;
/// Retry delay when a session's mailbox is full.
const FULL_AGAIN: Micros = Micros::from_secs(1);
