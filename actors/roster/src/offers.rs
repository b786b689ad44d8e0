//! What members serve, by their records, whether they are neighbours or not.
//!
//! Neighbours report what they serve. For every other member there are only its records: they make
//! it a candidate, and a dial shows whether it can be reached.

use crate::gate::OwnMembership;
use crate::members::{Addrs, RecordedProvider, capabilities_of};
use kernel::Deadline;
use messages::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use messages::{Kind, Label, List, Micros, ModelAdvert, ModelId, Mono, NodeId, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type Models = List<ModelAdvert, MODELS_MAX>;

/// What the router is told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offered {
    /// The models beyond the neighbours.
    pub(crate) models: List<ModelAdvert, LISTED_MAX>,
    /// Whether there are members beyond the neighbours.
    pub(crate) is_part: bool,
    /// The network's name, once this node is not a member any more.
    pub(crate) left: Option<Label<NAME_BYTES_MAX>>,
}

/// Members that serve models, and what the router knows of them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Offers {
    by: BTreeMap<NodeId, Models>,
    /// Members that a dial did not reach, and until when that counts.
    absent: BTreeMap<NodeId, Mono>,
    /// Models that neighbours served until they were lost, or serve.
    near: BTreeSet<ModelId>,
    /// Members that a new incarnation of the gossip store has not reported yet, and how long it may
    /// take.
    unconfirmed: Option<(Mono, BTreeSet<NodeId>)>,
    /// What the router was told. `None` where it may have any list: this roster has restarted, or a
    /// message was lost.
    told: Option<Offered>,
    tell_at: Option<Mono>,
}

impl Offers {
    pub(crate) fn new() -> Self {
        Self {
            told: Some(Offered::default()),
            ..Self::default()
        }
    }

    pub(crate) fn providers(&self, model: ModelId) -> impl Iterator<Item = NodeId> {
        let serves = move |models: &Models| models.iter().any(|advert| advert.model == model);
        let providers = self.by.iter().filter(move |(_, models)| serves(models));
        providers.map(|(peer, _)| *peer)
    }

    /// What a member serves, if it serves anything.
    pub(crate) fn of(&self, peer: NodeId) -> Option<Models> {
        self.by.get(&peer).cloned()
    }

    /// Takes all records of one author. Returns `None` if it serves nothing.
    pub(crate) fn update(
        &mut self,
        author: NodeId,
        records: &[SignedRecord],
    ) -> Option<RecordedProvider> {
        // An author that has published something may be back.
        self.absent.remove(&author);
        if let Some((_, unconfirmed)) = &mut self.unconfirmed {
            unconfirmed.remove(&author);
        }
        let (models, addrs) = read(records);
        if models.is_empty() {
            self.by.remove(&author);
            return None;
        }
        let ids = models.iter().map(|advert| advert.model).collect();
        self.by.insert(author, models);
        Some(RecordedProvider { addrs, models: ids })
    }

    /// Requests wait in vain once this node is removed, so the router hears of that at once.
    pub(crate) fn follow(&mut self, now: Mono, own: OwnMembership) {
        match own {
            OwnMembership::Unchanged => {}
            OwnMembership::Ended => self.tell_by(now),
            OwnMembership::Restored => self.touch(now),
        }
    }

    /// The reachable members may have changed: the router is told soon.
    pub(crate) fn touch(&mut self, now: Mono) {
        if !self.by.is_empty() || self.told != Some(Offered::default()) {
            self.tell_soon(now);
        }
    }

    pub(crate) fn tell_soon(&mut self, now: Mono) {
        self.tell_by(now + TELL_PAUSE);
    }

    pub(crate) fn tell_by(&mut self, at: Mono) {
        self.tell_at = Some(self.tell_at.map_or(at, |planned| planned.min(at)));
    }

    /// The router has restarted, and knows nothing.
    pub(crate) fn untold(&mut self, now: Mono) {
        self.told = Some(Offered::default());
        self.touch(now);
    }

    /// The router may have any list.
    pub(crate) fn tell_again(&mut self, at: Mono) {
        self.told = None;
        self.tell_by(at);
    }

    /// A dial did not reach a member.
    pub(crate) fn mark_absent(&mut self, now: Mono, peer: NodeId) {
        if self.by.contains_key(&peer) {
            self.absent.insert(peer, now + ABSENT_FOR);
        }
        self.touch(now);
    }

    /// A neighbour released this node, or replaces its records: its models were not lost with it.
    pub(crate) fn released(&mut self, now: Mono, peer: NodeId) {
        let models = self.by.get(&peer).into_iter();
        for advert in models.flat_map(|models| models.iter()) {
            self.near.remove(&advert.model);
        }
        self.touch(now);
    }

    /// The gossip store has restarted, and will report all offers again.
    pub(crate) fn begin_again(&mut self, now: Mono) {
        if !self.by.is_empty() {
            let all = self.by.keys().copied().collect();
            self.unconfirmed = Some((now + LOADED_WITHIN, all));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.tell_at, "tell the router what members serve")
    }

    /// The members whose offers a restarted gossip store has not found on its disk in time.
    pub(crate) fn take_lost(&mut self, now: Mono) -> BTreeSet<NodeId> {
        let late = self.unconfirmed.take_if(|(until, _)| *until <= now);
        late.map(|(_, lost)| lost).unwrap_or_default()
    }

    /// What to tell the router, if that is due and has changed. `is_whole`: every member may be a
    /// neighbour. `left`: the network's name, if this node is not a member any more. `confirms`:
    /// whether a neighbour's own introduction names a model, which is newer than its records.
    pub(crate) fn take_due(
        &mut self,
        now: Mono,
        is_active: impl Fn(NodeId) -> bool,
        confirms: impl Fn(NodeId, ModelId) -> bool,
        is_whole: bool,
        left: Option<Label<NAME_BYTES_MAX>>,
    ) -> Option<Offered> {
        self.tell_at.filter(|at| *at <= now)?;
        self.absent.retain(|_, until| *until > now);
        self.tell_at = self.absent.values().min().copied();
        let neighbours = self.by.iter().filter(|(peer, _)| is_active(**peer));
        let recorded = neighbours.flat_map(|(peer, all)| all.iter().map(|it| (*peer, it.model)));
        let (served, stale): (Vec<_>, Vec<_>) = recorded.partition(|it| confirms(it.0, it.1));
        // A stale record must not hide the offers of other members.
        for (_, model) in stale {
            self.near.remove(&model);
        }
        self.near.extend(served.into_iter().map(|(_, model)| model));
        let offered = Offered {
            models: self.elsewhere(is_active, is_whole, left.is_some()),
            is_part: !is_whole && left.is_none(),
            left,
        };
        let is_new = self.told.replace(offered.clone()).as_ref() != Some(&offered);
        kernel::sometimes!(
            is_new,
            "roster: the router hears of models beyond the neighbours"
        );
        is_new.then_some(offered)
    }

    /// The models of members that are neither neighbours nor found absent. Where every member may
    /// be a neighbour, any other member is not reachable. Where neighbours served a model and all
    /// were lost, this node may be cut off: it trusts the records of others once it has met one.
    /// A node that had to leave names all models, whose clients are told why they are missed.
    fn elsewhere(
        &self,
        is_active: impl Fn(NodeId) -> bool,
        is_whole: bool,
        is_out: bool,
    ) -> List<ModelAdvert, LISTED_MAX> {
        if is_whole && !is_out {
            return List::new();
        }
        let is_elsewhere = |peer| is_out || !is_active(peer) && !self.absent.contains_key(&peer);
        let offers = self.by.iter().filter(|(peer, _)| is_elsewhere(**peer));
        let offers: Vec<&Models> = offers.map(|(_, models)| models).collect();
        // Each member's first model, then each one's second: of too many models, no member takes
        // the places of others.
        let in_turns = (0..MODELS_MAX).flat_map(|at| {
            let offers = offers.iter();
            offers.filter_map(move |models| models.get(at))
        });
        let mut known = BTreeSet::new();
        let new = in_turns.filter(|advert| {
            let is_far = is_out || !self.near.contains(&advert.model);
            is_far && known.insert((advert.model, &advert.name))
        });
        List::truncated(new.cloned())
    }
}

/// The models in the records of one author, and where it is reached.
fn read(records: &[SignedRecord]) -> (Models, Addrs) {
    let mut models = Vec::new();
    let mut addrs = List::new();
    for signed in records {
        let Some(capabilities) = capabilities_of(signed) else {
            continue;
        };
        match signed.record.kind {
            Kind::MODEL => {
                // One model, under all its names.
                let id = capabilities.llms.first().map(|advert| advert.model);
                let names = capabilities.llms.into_vec().into_iter();
                models.extend(names.filter(|advert| Some(advert.model) == id));
            }
            Kind::ADDRESSES => addrs = capabilities.addrs,
            _ => {}
        }
    }
    models.truncate(MODELS_MAX);
    messages::preset::restore(&mut models, records);
    (List::truncated(models), addrs)
}

/// Changes within this time are told together.
const TELL_PAUSE: Micros = Micros::from_millis(250);
/// How long a member that a dial did not reach is left out: a computer restarts in less.
const ABSENT_FOR: Micros = Micros::from_secs(300);
/// How long a gossip store may take to read its rows.
const LOADED_WITHIN: Micros = Micros::from_secs(60);
