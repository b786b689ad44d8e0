//! Display names of the members and the network.

use crate::identity::Identity;
use crate::members::{Members, capabilities_of};
use kernel::Deadline;
use messages::lan::MemberLocation;
use messages::limits::{NAMED_MAX, PLACES_MAX};
use messages::{
    Accepting, Basis, Capabilities, Credential, MemberFact, Micros, ModelAdvert, Mono, Name,
    NodeId, Rank, Title, Wall,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How far this node's clock may be ahead of that of a member who revokes a ticket.
const SKEW_MAX: u64 = 60_000_000;
/// The longest chain of members that have invited each other.
const HOSTS_MAX: usize = 16;

/// The report schedule and the network's name.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Naming {
    due: Option<Mono>,
    /// The member table version last reported; `None` forces a new report.
    edition: Option<u64>,
    title: Title,
    /// The other owners, online or not.
    owners: Vec<NodeId>,
    /// The owners that have left.
    departed: Vec<NodeId>,
    is_out: bool,
    /// The tickets under which each member was last connected, since when, and whether it still is.
    seen: BTreeMap<NodeId, (Basis, Wall, bool)>,
}

impl Naming {
    pub(crate) const fn title(&self) -> &Title {
        &self.title
    }

    pub(crate) fn owners(&self) -> &[NodeId] {
        &self.owners
    }

    pub(crate) fn departed(&self) -> &[NodeId] {
        &self.departed
    }

    /// Forces a report after a change outside the member table.
    pub(crate) const fn touch(&mut self) {
        self.edition = None;
    }

    /// Forces a report when this node's own membership ends or returns.
    pub(crate) fn set_out(&mut self, is_out: bool) {
        if std::mem::replace(&mut self.is_out, is_out) != is_out {
            self.touch();
        }
    }

    /// Whether to report now. Otherwise schedules a report if anything changed.
    pub(crate) fn is_due(&mut self, now: Mono, members: &Members) -> bool {
        if self.edition == Some(members.edition()) {
            return false;
        }
        if members.len() <= FEW || self.due.is_some_and(|due| due <= now) {
            (self.due, self.edition) = (None, Some(members.edition()));
            return true;
        }
        self.due.get_or_insert(now + PAUSE);
        false
    }

    /// Notes in a report since when each member has been seen under its tickets.
    pub(crate) fn date(&mut self, members: &mut [MemberFact], now: Wall) {
        let before = std::mem::take(&mut self.seen);
        for it in members {
            it.since = match before.get(&it.node) {
                Some((basis, since, _)) if *basis == it.basis => Some(*since),
                _ if !it.is_here => None,
                // It has been connected since then, so it was not removed meanwhile.
                Some((_, since, true)) => Some(Wall(now.0.saturating_sub(SKEW_MAX)).max(*since)),
                Some((.., false)) | None => Some(now),
            };
            (self.seen).extend(
                it.since
                    .map(|since| (it.node, (it.basis, since, it.is_here))),
            );
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.due, "tell the names")
    }

    /// Builds a report: the members (this node first), where the others are, and whether the
    /// network name changed. `chosen` is the name set by this node's user.
    pub(crate) fn read(
        &mut self,
        node: &Identity,
        members: &Members,
        chosen: &Title,
    ) -> (Vec<MemberFact>, Vec<MemberLocation>, bool) {
        let seed = &node.seed;
        let fact = |id, credential: &Credential, computer, is_here| MemberFact {
            account: account_of(credential, node, members),
            earlier: members.history().of(id),
            ..fact(id, credential, computer, is_here)
        };
        let own = fact(seed.me, &seed.credential, seed.computer.clone(), true);
        let mut titles = vec![(own.rank, chosen.clone())];
        if own.rank == Rank::Founder {
            let first = Title {
                name: seed.computer.clone(),
                ..Title::default()
            };
            titles.push((own.rank, first));
        }
        let (mut facts, mut places) = (vec![own], Vec::new());
        (self.owners, self.departed) = Default::default();
        for (peer, credential, record, is_here) in members.foremost(NAMED_MAX - 1) {
            let published = record.and_then(capabilities_of).unwrap_or_default();
            self.owners
                .extend(credential.rank().is_owner().then_some(peer));
            // Other members stay listed, so that they cannot evade removal.
            if published.condition.has_left && credential.rank().is_owner() && !is_here {
                self.departed.push(peer);
            } else {
                if places.len() < PLACES_MAX {
                    places.push(place(peer, &published, is_here, members.has_stopped(peer)));
                }
                facts.push(fact(peer, credential, published.name, is_here));
            }
            titles.push((credential.rank(), published.title));
        }
        // Controllers republish the name, for members that never connect to an owner.
        let counts =
            |(rank, title): &(Rank, Title)| *rank >= Rank::Controller && !title.name.is_empty();
        let titles = titles.into_iter().filter(counts);
        let best = titles.max_by_key(|(rank, title)| (rank.is_owner(), title.chosen, *rank));
        let best = best.map(|(_, title)| title).unwrap_or_default();
        (
            facts,
            places,
            std::mem::replace(&mut self.title, best) != self.title,
        )
    }
}

/// The account of a credential. A successor that names none has that of the member who invited it.
pub(crate) fn account_of(shown: &Credential, node: &Identity, members: &Members) -> Name {
    let host_of = |guest: &&Credential| {
        let origin = guest.origin().filter(|_| guest.account().is_empty())?;
        let known = members.foremost(NAMED_MAX).map(|it| it.1);
        let is_host = |it: &&Credential| it.ticket().is_some_and(|it| origin.depends_on(it));
        known.chain([&node.seed.credential]).find(is_host)
    };
    let hosts = std::iter::successors(Some(shown), host_of).take(HOSTS_MAX);
    hosts.last().map(Credential::account).unwrap_or_default()
}

pub(crate) fn fact(
    node: NodeId,
    credential: &Credential,
    computer: Name,
    is_here: bool,
) -> MemberFact {
    MemberFact {
        node,
        person: credential.person(),
        computer,
        rank: credential.rank(),
        basis: credential.basis(),
        account: Name::default(),
        inviters: credential.inviters(),
        since: None,
        earlier: Vec::new(),
        predecessors: credential.replacement().predecessors.to_vec(),
        expires: credential.expires(),
        is_here,
    }
}

fn place(
    node: NodeId,
    published: &Capabilities,
    is_here: bool,
    has_stopped: bool,
) -> MemberLocation {
    let has_mac = published.cards.iter().any(|card| card.mac.is_some());
    let lends = published.accepting != Accepting::Busy
        || !is_here
            && (published.features.iter()).any(|it| &**it == messages::waker::IDLE_IN_SLEEP);
    let may_wake = has_mac && !has_stopped && lends;
    // A split model would need its helpers too.
    let is_whole =
        |it: &&ModelAdvert| !it.compute.is_coming() && it.details.split.helpers.is_empty();
    let models = published.llms.iter().filter(|it| may_wake && is_whole(it));
    MemberLocation {
        node,
        name: match published.name.is_empty() {
            true => Name::new(&node.short()),
            false => published.name.clone(),
        },
        is_here,
        cards: published.cards.clone(),
        wakes_for: models.cloned().collect(),
    }
}

/// Up to this many members, every change is reported immediately.
const FEW: usize = 32;
/// Batching window for larger networks, where a report may decode a thousand records.
const PAUSE: Micros = Micros::from_secs(1);
