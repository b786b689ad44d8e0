//! The names of the members and of the network, for users.

use crate::identity::Identity;
use crate::members::{Members, capabilities_of};
use kernel::Deadline;
use messages::lan::Place;
use messages::limits::{NAMED_MAX, PLACES_MAX};
use messages::{
    Accepting, Capabilities, Credential, MemberFact, Micros, ModelAdvert, Mono, Name, NodeId, Rank,
    Title,
};
use serde::{Deserialize, Serialize};

/// When the names are reported next, and what the network is called.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Naming {
    due: Option<Mono>,
    /// The edition of the members that was reported; `None`: the report is out of date.
    edition: Option<u64>,
    title: Title,
    /// The other owners, present or not.
    owners: Vec<NodeId>,
    /// Those of them who have left.
    departed: Vec<NodeId>,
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

    /// Something else than the members has changed.
    pub(crate) const fn touch(&mut self) {
        self.edition = None;
    }

    /// Whether the report is to be made now. Otherwise it is planned, if it is out of date.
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

    /// The members for a report, this node first, and where the others are. Returns too whether the
    /// network has another name than before. `chosen` is the name that this node's user gave it.
    pub(crate) fn read(
        &mut self,
        node: &Identity,
        members: &Members,
        chosen: &Title,
    ) -> (Vec<MemberFact>, Vec<Place>, bool) {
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
            // Other members stay listed, so that nobody can hide from a removal.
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
        // Controllers repeat the name, for members who meet no owner.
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

fn place(node: NodeId, published: &Capabilities, is_here: bool, has_stopped: bool) -> Place {
    let has_mac = published.cards.iter().any(|card| card.mac.is_some());
    let lends = published.accepting != Accepting::Busy
        || !is_here
            && (published.features.iter()).any(|it| &**it == messages::waker::IDLE_IN_SLEEP);
    let may_wake = has_mac && !has_stopped && lends;
    // A split model would need its helpers too.
    let is_whole =
        |it: &&ModelAdvert| !it.compute.is_coming() && it.details.split.helpers.is_empty();
    let models = published.llms.iter().filter(|it| may_wake && is_whole(it));
    Place {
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

/// With up to so many members, each change is reported at once.
const FEW: usize = 32;
/// With more, changes within this time are one report: it reads a thousand records.
const PAUSE: Micros = Micros::from_secs(1);
