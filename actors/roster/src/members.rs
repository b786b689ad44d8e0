//! The known members and their addresses. The table is private to this file.

use crate::eviction::{NoRoom, Presence, Provenance, SlotResult, Standing, Tally, Via};
use crate::history::History;
use crate::rows::{Row, StoredMember};
use messages::gossip_store::Input;
use messages::limits::{ADDRS_MAX, MEMBERS_MAX};
use messages::roster::Contact;
use messages::wire::Introduction;
use messages::{
    Accepting, Capabilities, Credential, EarlierTicket, List, ModelId, Mono, NodeId, NostrKey,
    SignedRecord, TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// A node's listen addresses.
pub(crate) type Addrs = List<SocketAddr, ADDRS_MAX>;

/// A provider as described by its gossip records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RecordedProvider {
    pub(crate) addrs: Addrs,
    pub(crate) models: Vec<ModelId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    credential: Credential,
    /// A replacement that it has not presented yet.
    offered: Option<Box<Credential>>,
    known: Known,
    /// The member's own record.
    record: Option<SignedRecord>,
    addrs: Addrs,
    serves: Box<[ModelId]>,
    via: Via,
    /// Whether the member has an admitted session.
    here: bool,
    /// When the member was last connected, or else when this node learnt of it.
    seen: Mono,
    /// Whether the member has reconnected and has not been reintroduced yet.
    back: bool,
    /// Whether the gossip store knows of the member.
    told: bool,
    /// Whether its last session ended with a graceful shutdown.
    has_stopped: bool,
}

/// How a member became known. A ticket holder can sign any number of credentials and complete a
/// handshake with each. Stored in the member's row, so the variant order must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Known {
    /// Other members presented the credential.
    Indirect,
    /// The member presented its own credential, which a relayed one never replaces.
    Presented,
    /// The member presented its own credential and had a lasting session.
    Lasted,
}

impl Member {
    /// Creates an unreported member without a record.
    fn new(credential: Credential, known: Known, via: Via, now: Mono) -> Self {
        Self {
            credential,
            offered: None,
            known,
            record: None,
            addrs: List::new(),
            serves: Box::default(),
            via,
            here: false,
            seen: now,
            back: false,
            told: false,
            has_stopped: false,
        }
    }

    /// Stores the member's latest record and its capabilities.
    fn publishes(&mut self, record: Option<SignedRecord>, capabilities: &Capabilities) {
        self.record = record;
        // A new record may mean that the member has restarted.
        self.has_stopped = false;
        self.addrs = capabilities.addrs.clone();
        self.serves = models_of(capabilities);
    }

    fn provenance(&self) -> Provenance {
        let (ticket, via) = (self.credential.ticket(), self.via);
        Provenance { ticket, via }
    }

    fn presence(&self) -> Presence {
        match self.known {
            _ if self.here => Presence::Here,
            Known::Lasted => Presence::Lasted,
            Known::Indirect | Known::Presented => Presence::Indirect,
        }
    }

    /// Replaces the credential. A ticket change is reported to the gossip store.
    fn comes_by(&mut self, credential: &Credential) {
        self.told &= self.credential.ticket() == credential.ticket();
        self.credential = credential.clone();
        self.offered.take_if(|it| **it == *credential);
    }

    /// Whether the member presented its own credential.
    fn is_judged(&self) -> bool {
        self.known >= Known::Presented
    }

    /// Whether the member's credential takes precedence over a relayed one. A ticket holder can
    /// make a credential for any node.
    fn stays(&self, other: &Credential) -> bool {
        self.is_judged() || self.credential.outlasts(other)
    }

    /// Whether a relayed credential leaves the member under the same ticket's quota.
    fn is_same(&self, other: &Credential) -> bool {
        self.stays(other) || self.credential.ticket() == other.ticket()
    }
}

/// The members and the contacts of a network.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Members {
    contacts: BTreeMap<NodeId, Addrs>,
    table: BTreeMap<NodeId, Member>,
    /// Providers known from gossip records, whether or not they are in the member table.
    providers: BTreeMap<NodeId, RecordedProvider>,
    /// Disconnected members, indexed by ticket and introducer.
    tally: Tally,
    /// Members whose durable row is out of date.
    dirty: BTreeSet<NodeId>,
    history: History,
    /// Whether its durable row is out of date.
    is_history_dirty: bool,
    /// Membership changes not yet reported to the gossip store.
    unreported: BTreeSet<NodeId>,
    /// Members evicted since the last report, with their credentials.
    evicted: BTreeMap<NodeId, Credential>,
    /// The eviction count and the last eviction, for display.
    evictions: kernel::Reasons,
    /// Incremented on every change to the table.
    edition: u64,
}

impl Members {
    pub(crate) fn new(me: NodeId, contacts: &[Contact]) -> Self {
        let others = contacts.iter().filter(|contact| contact.node != me);
        kernel::sometimes!(
            contacts.len() > CONTACTS_MAX,
            "roster: too many contacts are named"
        );
        let others = others.map(|contact| (contact.node, contact.addrs.clone()));
        Self {
            contacts: others.take(CONTACTS_MAX).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn contacts(&self) -> Vec<NodeId> {
        self.contacts.keys().copied().collect()
    }

    pub(crate) fn all(&self) -> Vec<NodeId> {
        self.table.keys().copied().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    pub(crate) const fn edition(&self) -> u64 {
        self.edition
    }

    /// Up to `most` members, each with its credential, record and connection state. Connected
    /// members come first, then trusted ones.
    pub(crate) fn foremost(
        &self,
        most: usize,
    ) -> impl Iterator<Item = (NodeId, &Credential, Option<&SignedRecord>, bool)> {
        let order = [Presence::Here, Presence::Lasted, Presence::Indirect].into_iter();
        let all = order.flat_map(|presence| {
            let all = self.table.iter();
            all.filter(move |(_, member)| member.presence() == presence)
        });
        all.take(most)
            .map(|(peer, of)| (*peer, &of.credential, of.record.as_ref(), of.here))
    }

    pub(crate) fn credential(&self, peer: NodeId) -> Option<&Credential> {
        Some(&self.table.get(&peer)?.credential)
    }

    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn restore_history(&mut self, stored: History) {
        self.history.restore(stored);
        self.edition += 1;
    }

    /// Forgets the earlier tickets that depend on these.
    pub(crate) fn forget_tickets(&mut self, revoked: &[TicketKey]) {
        let has_changed = self.history.forget(revoked);
        self.is_history_dirty |= has_changed;
        self.edition += u64::from(has_changed);
    }

    /// A promotion changes nothing: a successor ends with the ticket that it derives from.
    fn note_change(&mut self, peer: NodeId, before: &Credential, after: &Credential) {
        let basis = before.basis();
        if basis.own.is_some() && basis.invitation() != after.basis().invitation() {
            let predecessors = before.replacement().predecessors.to_vec();
            let ticket = EarlierTicket {
                basis,
                predecessors,
            };
            self.is_history_dirty |= self.history.add(peer, ticket);
        }
    }

    /// The Nostr key in a member's own record.
    pub(crate) fn nostr_key(&self, peer: NodeId) -> Option<NostrKey> {
        capabilities_of(self.table.get(&peer)?.record.as_ref()?)?.nostr
    }

    #[cfg(test)]
    pub(crate) fn is_judged(&self, peer: NodeId) -> bool {
        self.table.get(&peer).is_some_and(Member::is_judged)
    }

    pub(crate) const fn evictions(&self) -> &kernel::Reasons {
        &self.evictions
    }

    /// Whether a peer is a member, a recorded provider or a user's contact.
    pub(crate) fn knows(&self, peer: NodeId) -> bool {
        self.table.contains_key(&peer)
            || self.contacts.contains_key(&peer)
            || self.providers.contains_key(&peer)
    }

    /// Updates a provider's models and addresses from its records; `None` removes it.
    pub(crate) fn offers(&mut self, peer: NodeId, provider: Option<RecordedProvider>) {
        match provider {
            Some(provider) => drop(self.providers.insert(peer, provider)),
            None => drop(self.providers.remove(&peer)),
        }
    }

    /// A peer's addresses: published ones first, then those from the ticket.
    pub(crate) fn addrs_of(&self, peer: NodeId) -> Addrs {
        let published = self.table.get(&peer).map(|member| &member.addrs);
        let of_records = self.providers.get(&peer).map(|provider| &provider.addrs);
        let known = [published, of_records, self.contacts.get(&peer)];
        let mut addrs: Vec<SocketAddr> = Vec::new();
        for addr in known.into_iter().flatten().flat_map(|addrs| addrs.iter()) {
            if may_be_dialled(addr) && !addrs.contains(addr) {
                addrs.push(*addr);
            }
        }
        kernel::sometimes!(addrs.len() > ADDRS_MAX, "roster: too many addresses");
        List::truncated(addrs)
    }

    /// Adds addresses reported by a member, valid until its next record. Returns whether any is
    /// new.
    pub(crate) fn called(&mut self, peer: NodeId, addrs: &[SocketAddr]) -> bool {
        let before = self.addrs_of(peer);
        let member = self.table.get_mut(&peer).map(|member| &mut member.addrs);
        if let Some(known) = member.or_else(|| self.contacts.get_mut(&peer)) {
            let others = known.iter().filter(|addr| !addrs.contains(addr));
            *known = List::truncated(addrs.iter().chain(others).copied().collect::<Vec<_>>());
        }
        self.addrs_of(peer)
            .iter()
            .any(|addr| !before.contains(addr))
    }

    /// Records that a member announced its shutdown.
    pub(crate) fn stopped(&mut self, peer: NodeId) {
        if let Some(member) = self.table.get_mut(&peer) {
            member.has_stopped = true;
            self.edition += 1;
        }
    }

    pub(crate) fn has_stopped(&self, peer: NodeId) -> bool {
        self.table
            .get(&peer)
            .is_some_and(|member| member.has_stopped)
    }

    /// Whether the node is a user's contact with no known record.
    pub(crate) fn is_only_contact(&self, peer: NodeId) -> bool {
        self.contacts.contains_key(&peer)
            && self.table.get(&peer).is_none_or(|it| it.record.is_none())
    }

    /// Records a credential that the member presented itself. Returns the evicted member, if any.
    pub(crate) fn judged(
        &mut self,
        now: Mono,
        peer: NodeId,
        credential: &Credential,
    ) -> SlotResult {
        if let Some(mut member) = self.take(peer) {
            member.back |= member.is_judged();
            if !member.is_judged() || member.credential != *credential {
                self.note_change(peer, &member.credential, credential);
                member.comes_by(credential);
                member.known = member.known.max(Known::Presented);
                self.dirty.insert(peer);
            }
            (member.here, member.seen, member.has_stopped) = (true, now, false);
            self.put(peer, member);
            return Ok(None);
        }
        kernel::sometimes!(self.is_full(), "roster: the members are too many");
        let evict = || self.tally.to_evict(credential.ticket(), now).ok_or(NoRoom);
        let evicted = self.is_full().then(evict).transpose()?;
        self.evict(evicted, EvictionReason::Connected);
        let mut member = Member::new(credential.clone(), Known::Presented, Via::Itself, now);
        member.here = true;
        self.put(peer, member);
        self.dirty.insert(peer);
        Ok(evicted)
    }

    /// Marks a connected member as trusted after a lasting session.
    pub(crate) fn lasted(&mut self, peer: NodeId) {
        let new = |member: &&Member| member.here && member.known != Known::Lasted;
        if self.table.get(&peer).filter(new).is_some()
            && let Some(mut member) = self.take(peer)
        {
            member.known = Known::Lasted;
            self.put(peer, member);
            self.dirty.insert(peer);
        }
    }

    /// Records a disconnect. Without a lasting session, the member now counts as known indirectly.
    /// Returns the evicted member, if any, which may be this one.
    pub(crate) fn left(&mut self, now: Mono, peer: NodeId) -> Option<NodeId> {
        self.table.get(&peer).filter(|member| member.here)?;
        let mut member = self.take(peer)?;
        (member.here, member.seen) = (false, now);
        let room = match member.presence() {
            Presence::Indirect => self.tally.room(member.provenance(), false),
            Presence::Here | Presence::Lasted => Ok(None),
        };
        self.put(peer, member);
        let (evicted, why) = match room {
            Ok(other) => (other?, EvictionReason::Share),
            Err(NoRoom) => (peer, EvictionReason::LeftEarly),
        };
        self.evict(Some(evicted), why);
        Some(evicted)
    }

    fn take(&mut self, peer: NodeId) -> Option<Member> {
        let member = self.table.remove(&peer)?;
        self.edition += 1;
        let of = (member.provenance(), member.presence());
        self.tally.count(of, (member.seen, peer), false);
        Some(member)
    }

    fn put(&mut self, peer: NodeId, member: Member) {
        let of = (member.provenance(), member.presence());
        self.tally.count(of, (member.seen, peer), true);
        if !member.told {
            self.unreported.insert(peer);
        }
        self.edition += 1;
        self.table.insert(peer, member);
    }

    fn is_full(&self) -> bool {
        self.table.len() >= MEMBERS_MAX
    }

    /// Whether a record is newer than its author's stored record.
    pub(crate) fn is_new(&self, signed: &SignedRecord) -> bool {
        let member = self.table.get(&signed.record.author);
        let known = member.and_then(|member| member.record.as_ref());
        known.is_none_or(|known| is_newer(signed, known))
    }

    /// Finds a slot for an introduced member, before the introduction is verified.
    pub(crate) fn room_for(&self, entry: &Introduction, from: NodeId) -> SlotResult {
        match self.table.get(&entry.record.record.author) {
            Some(known) if known.is_same(&entry.credential) => Ok(None),
            known => {
                let full = self.is_full() && known.is_none();
                self.tally.room(provenance_of(entry, from), full)
            }
        }
    }

    /// Stores a verified introduction, removing `evicted`: see [`Self::room_for`].
    pub(crate) fn introduced(
        &mut self,
        now: Mono,
        (entry, from): (&Introduction, NodeId),
        capabilities: &Capabilities,
        evicted: Option<NodeId>,
    ) {
        let author = entry.record.record.author;
        let provenance = provenance_of(entry, from);
        self.evict(
            evicted.filter(|other| *other != author),
            EvictionReason::Share,
        );
        let via = provenance.via;
        let new = || Member::new(entry.credential.clone(), Known::Indirect, via, now);
        let mut member = self.take(author).unwrap_or_else(new);
        if !member.stays(&entry.credential) {
            if member.credential.ticket() != provenance.ticket {
                member.via = via;
            }
            self.note_change(author, &member.credential, &entry.credential);
            member.comes_by(&entry.credential);
        }
        member.publishes(Some(entry.record.clone()), capabilities);
        self.put(author, member);
        self.dirty.insert(author);
    }

    /// Whether the member has reconnected. Clears the flag.
    pub(crate) fn is_back(&mut self, peer: NodeId) -> bool {
        let member = self.table.get_mut(&peer);
        member.is_some_and(|member| std::mem::take(&mut member.back))
    }

    /// Members that serve models, with their models.
    pub(crate) fn providers(&self) -> impl Iterator<Item = (NodeId, &[ModelId])> {
        let members = self.table.iter();
        let served = members.map(|(peer, member)| (*peer, &*member.serves));
        served.filter(|(_, models)| !models.is_empty())
    }

    /// Providers of any of these models that are known only from gossip records.
    pub(crate) fn serving_by_records(&self, models: &BTreeSet<ModelId>) -> Vec<NodeId> {
        let providers = self.providers.iter().filter(|(peer, provider)| {
            let serves = provider.models.iter().any(|it| models.contains(it));
            serves && self.served_by(**peer).is_empty()
        });
        providers.map(|(peer, _)| *peer).collect()
    }

    pub(crate) fn serving(&self, model: ModelId) -> impl Iterator<Item = NodeId> {
        let providers = self.providers();
        providers.filter_map(move |(peer, models)| models.contains(&model).then_some(peer))
    }

    pub(crate) fn served_by(&self, peer: NodeId) -> &[ModelId] {
        self.table.get(&peer).map_or(&[], |member| &member.serves)
    }

    /// Restores a member from the database, keeping any newer record received since.
    pub(crate) fn restore(&mut self, now: Mono, peer: NodeId, stored: StoredMember) {
        let (record, credential, known) = stored;
        let capabilities = record.as_ref().and_then(capabilities_of);
        let capabilities = capabilities.unwrap_or_default();
        let update = record.as_ref().is_some_and(|record| self.is_new(record));
        let Some(mut member) = self.take(peer) else {
            let mut member = Member::new(credential, known, Via::Before, now);
            member.publishes(record, &capabilities);
            return self.put_if_room(peer, member);
        };
        self.note_change(peer, &credential, &member.credential);
        if known > member.known {
            if !member.is_judged() {
                member.credential = credential;
            }
            member.known = known;
        }
        if update {
            member.publishes(record, &capabilities);
            self.dirty.insert(peer);
        }
        self.put_if_room(peer, member);
    }

    /// Inserts a member, if there is room; otherwise the next batch of writes deletes its row.
    fn put_if_room(&mut self, peer: NodeId, member: Member) {
        let room = match member.presence() {
            Presence::Here => true,
            Presence::Lasted => {
                // A trusted member takes precedence over one that is known indirectly.
                let least = self.tally.least().filter(|_| self.is_full());
                self.evict(least, EvictionReason::Connected);
                !self.is_full()
            }
            Presence::Indirect => self.tally.room(member.provenance(), self.is_full()) == Ok(None),
        };
        kernel::sometimes!(
            !room,
            "roster: a stored member is rejected for lack of room"
        );
        if room {
            self.put(peer, member);
        } else {
            self.dirty.insert(peer);
        }
    }

    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.is_history_dirty
    }

    /// The next batch of changed rows.
    pub(crate) fn take_dirty(&mut self) -> Vec<Row> {
        let batch = self.dirty.extract_if(.., |_| true).take(BATCH_MAX);
        let stored = |of: &Member| Box::new((of.record.clone(), of.credential.clone(), of.known));
        let row = |peer| Row::Member(peer, self.table.get(&peer).map(stored));
        let mut rows = Vec::from_iter(batch.map(row));
        if std::mem::take(&mut self.is_history_dirty) {
            rows.push(Row::History(self.history.clone()));
        }
        kernel::sometimes!(self.is_dirty(), "roster: members are written in parts");
        rows
    }

    /// Whether a peer is trusted or known indirectly.
    pub(crate) fn standing(&self, peer: NodeId) -> Standing {
        let member = self.table.get(&peer);
        let lasted = member.is_some_and(|member| member.known == Known::Lasted);
        let trusted = lasted || self.contacts.contains_key(&peer);
        let mut provenance = member.map(Member::provenance).unwrap_or_default();
        if trusted {
            provenance.via = Via::default();
        }
        Standing {
            trusted,
            provenance,
        }
    }

    /// Notes a member's replacement. A co-owner's is none, because it needs the network's key.
    pub(crate) fn offer(&mut self, peer: NodeId, credential: &Credential) {
        if let Some(member) = self.table.get_mut(&peer)
            && !credential.rank().is_owner()
        {
            member.offered = Some(credential.clone().into());
        }
    }

    /// Lists a member whose ticket has ended under its replacement, if it has a valid one. It is
    /// away until it joins with that, and a later removal must find it.
    pub(crate) fn keep_as_offered(
        &mut self,
        peer: NodeId,
        is_valid: impl Fn(&Credential) -> bool,
    ) -> bool {
        let offered = self.table.get_mut(&peer).and_then(|it| it.offered.take());
        let Some(offered) = offered.filter(|it| is_valid(it)) else {
            return false;
        };
        if let Some(mut member) = self.take(peer) {
            member.comes_by(&offered);
            member.here = false;
            self.dirty.insert(peer);
            self.put_if_room(peer, member);
        }
        self.table.contains_key(&peer)
    }

    /// Drops a member. A contact stays known, since a user added it.
    pub(crate) fn drop_member(&mut self, peer: NodeId) {
        if self.take(peer).is_some() {
            self.dirty.insert(peer);
            self.unreported.insert(peer);
        }
    }

    /// Evicts a member. Its records remain valid.
    fn evict(&mut self, peer: Option<NodeId>, why: EvictionReason) {
        if let Some(peer) = peer {
            self.evictions.add(Evicted { peer, why });
            let known = self.table.get(&peer).filter(|member| member.told);
            let credential = known.map(|member| member.credential.clone());
            self.evicted.extend(credential.map(|of| (peer, of)));
            self.drop_member(peer);
        }
    }

    pub(crate) fn with_credential(&self, is_such: impl Fn(&Credential) -> bool) -> Vec<NodeId> {
        let members = self.table.iter();
        let such = members.filter(|(_, member)| is_such(&member.credential));
        such.map(|(peer, _)| *peer).collect()
    }

    pub(crate) fn introduction(&self, peer: NodeId) -> Option<Introduction> {
        let member = self.table.get(&peer)?;
        let record = member.record.clone()?;
        let credential = member.credential.clone();
        Some(Introduction { record, credential })
    }

    /// The introduction of a member whose ticket has not expired.
    pub(crate) fn valid_introduction(&self, peer: NodeId, now: Wall) -> Option<Introduction> {
        let entry = self.introduction(peer);
        entry.filter(|entry| !entry.credential.is_over(now))
    }

    /// Returns the membership changes since the last call. Eviction does not invalidate a member's
    /// records.
    pub(crate) fn take_unreported(&mut self) -> Vec<Input> {
        let mut evicted = std::mem::take(&mut self.evicted);
        let unreported = std::mem::take(&mut self.unreported).into_iter();
        let told = unreported.map(|peer| match self.table.get_mut(&peer) {
            Some(member) => {
                member.told = true;
                Input::Member(peer, member.credential.ticket())
            }
            None => match evicted.remove(&peer) {
                Some(credential) => Input::Evicted(peer, credential),
                None => Input::NotMember(peer),
            },
        });
        told.collect()
    }

    /// Returns all members for a full resync of the gossip store, and marks them as reported.
    pub(crate) fn all_told(&mut self) -> Vec<(NodeId, Option<TicketKey>)> {
        self.unreported.clear();
        self.evicted.clear();
        let members = self.table.iter_mut().map(|(peer, member)| {
            member.told = true;
            (*peer, member.credential.ticket())
        });
        members.collect()
    }

    pub(crate) fn invariants(&self, me: NodeId) {
        assert!(self.table.len() <= MEMBERS_MAX, "too many members");
        assert!(self.contacts.len() <= CONTACTS_MAX, "too many contacts");
        assert!(!self.knows(me), "this node is its own peer");
        self.tally.invariants();
    }
}

pub(crate) fn capabilities_of(signed: &SignedRecord) -> Option<Capabilities> {
    Capabilities::decode(signed.record.value.as_deref()?).ok()
}

/// The models that a record's author serves to members.
fn models_of(capabilities: &Capabilities) -> Box<[ModelId]> {
    match capabilities.accepting {
        Accepting::Available | Accepting::Limited => {
            // A model with several names counts once.
            let mut known = BTreeSet::new();
            let models = capabilities.llms.iter().map(|advert| advert.model);
            models.filter(|model| known.insert(*model)).collect()
        }
        Accepting::Busy => Box::default(),
    }
}

/// The provenance that an introduction counts against.
fn provenance_of(entry: &Introduction, from: NodeId) -> Provenance {
    Provenance {
        ticket: entry.credential.ticket(),
        via: Via::Peer(from),
    }
}

/// Orders records by stamp, then digest. Most duplicates are identical, so no digest is computed.
fn is_newer(signed: &SignedRecord, known: &SignedRecord) -> bool {
    let (one, other) = (&signed.record, &known.record);
    let is_other = || signed != known && one.signing_bytes() > other.signing_bytes();
    one.stamp > other.stamp || (one.stamp == other.stamp && is_other())
}

/// Only unicast addresses with a non-zero port may be dialled.
fn may_be_dialled(addr: &SocketAddr) -> bool {
    let to_one = match addr.ip() {
        IpAddr::V4(ip) => !ip.is_unspecified() && !ip.is_multicast() && !ip.is_broadcast(),
        IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_multicast(),
    };
    to_one && addr.port() != 0
}

/// Maximum number of contacts. A ticket supplies one.
const CONTACTS_MAX: usize = 64;
/// Maximum members per write, small enough for a store that is running slowly.
const BATCH_MAX: usize = 64;

/// An eviction, formatted for display.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{}, because {why}", peer.short())]
struct Evicted {
    peer: NodeId,
    why: EvictionReason,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum EvictionReason {
    #[error("a connected member needed its place")]
    Connected,
    #[error("its ticket or introducer had more members than another")]
    Share,
    #[error("it left early, and too many members had done so")]
    LeftEarly,
}
