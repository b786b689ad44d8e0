//! Display names of the members and the network.

use crate::identity::Identity;
use crate::members::{Members, capabilities_of};
use kernel::Deadline;
use messages::lan::MemberLocation;
use messages::limits::{NAMED_MAX, PLACES_MAX};
use messages::{
    Accepting, Capabilities, Credential, MemberFact, Micros, ModelAdvert, Mono, Name, NodeId, Rank,
    Title,
};
use serde::{Deserialize, Serialize};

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

fn fact(node: NodeId, credential: &Credential, computer: Name, is_here: bool) -> MemberFact {
    MemberFact {
        node,
        person: credential.person(),
        computer,
        rank: credential.rank(),
        basis: credential.basis(),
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
