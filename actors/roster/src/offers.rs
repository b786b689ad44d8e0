//! The models that members serve according to their records, neighbours or not.
//!
//! Neighbours report their models directly. For other members, records only identify candidates; a
//! dial shows whether they are reachable.

use crate::gate::OwnMembership;
use crate::members::{Addrs, RecordedProvider, capabilities_of};
use kernel::Deadline;
use messages::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use messages::{Kind, Label, List, Micros, ModelAdvert, ModelId, Mono, NodeId, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type Models = List<ModelAdvert, MODELS_MAX>;

/// The update sent to the router.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offered {
    /// Models served by non-neighbours.
    pub(crate) models: List<ModelAdvert, LISTED_MAX>,
    /// Whether some members are not neighbours.
    pub(crate) is_part: bool,
    /// The network's name, set once this node's membership has ended.
    pub(crate) left: Option<Label<NAME_BYTES_MAX>>,
}

/// Members that serve models, and the router's view of them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Offers {
    by: BTreeMap<NodeId, Models>,
    /// Unreachable members, and until when they are left out.
    absent: BTreeMap<NodeId, Mono>,
    /// Models served by current neighbours or by neighbours that were lost.
    near: BTreeSet<ModelId>,
    /// The deadline for a restarted gossip store to report these members again.
    unconfirmed: Option<(Mono, BTreeSet<NodeId>)>,
    /// The last update sent to the router. `None` if unknown, after a restart or a lost message.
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

    pub(crate) fn of(&self, peer: NodeId) -> Option<Models> {
        self.by.get(&peer).cloned()
    }

    /// Replaces an author's offers from all its records. Returns `None` if it serves nothing.
    pub(crate) fn update(
        &mut self,
        author: NodeId,
        records: &[SignedRecord],
    ) -> Option<RecordedProvider> {
        // A new record suggests that the author is back online.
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

    /// Notifies the router immediately when this node is removed, so that requests fail fast.
    pub(crate) fn follow(&mut self, now: Mono, own: OwnMembership) {
        match own {
            OwnMembership::Unchanged => {}
            OwnMembership::Ended => self.tell_by(now),
            OwnMembership::Restored => self.touch(now),
        }
    }

    /// Schedules a router update because the reachable members may have changed.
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

    /// Resends the offers after a router restart.
    pub(crate) fn untold(&mut self, now: Mono) {
        self.told = Some(Offered::default());
        self.touch(now);
    }

    /// Forces an update by `at`, because the router's state is unknown.
    pub(crate) fn tell_again(&mut self, at: Mono) {
        self.told = None;
        self.tell_by(at);
    }

    /// Marks a member as unreachable after a failed dial.
    pub(crate) fn mark_absent(&mut self, now: Mono, peer: NodeId) {
        if self.by.contains_key(&peer) {
            self.absent.insert(peer, now + ABSENT_FOR);
        }
        self.touch(now);
    }

    /// Keeps a neighbour's models from counting as lost when it releases this node or replaces its
    /// records.
    pub(crate) fn released(&mut self, now: Mono, peer: NodeId) {
        let models = self.by.get(&peer).into_iter();
        for advert in models.flat_map(|models| models.iter()) {
            self.near.remove(&advert.model);
        }
        self.touch(now);
    }

    /// Marks all offers as unconfirmed after a gossip store restart.
    pub(crate) fn begin_again(&mut self, now: Mono) {
        if !self.by.is_empty() {
            let all = self.by.keys().copied().collect();
            self.unconfirmed = Some((now + LOADED_WITHIN, all));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.tell_at, "tell the router what members serve")
    }

    /// Returns the members whose offers a restarted gossip store did not confirm in time.
    pub(crate) fn take_lost(&mut self, now: Mono) -> BTreeSet<NodeId> {
        let late = self.unconfirmed.take_if(|(until, _)| *until <= now);
        late.map(|(_, lost)| lost).unwrap_or_default()
    }

    /// Returns the router update, if it is due and has changed. `is_whole`: every member can be a
    /// neighbour. `left`: the network's name, if this node's membership has ended. `confirms`:
    /// whether a neighbour's introduction, which is newer than its records, lists a model.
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

    /// The models of members that are neither neighbours nor marked absent. In a small mesh, any
    /// non-neighbour is unreachable. If all neighbours serving a model were lost, this node may be
    /// partitioned, so it ignores other offers of that model until it connects to a provider. A
    /// removed node lists all models, so that clients learn why they are unavailable.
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
        // Interleave the members' models, so that no member crowds out the others when the list is
        // truncated.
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

/// Extracts the models and addresses from one author's records.
fn read(records: &[SignedRecord]) -> (Models, Addrs) {
    let mut models = Vec::new();
    let mut addrs = List::new();
    for signed in records {
        let Some(capabilities) = capabilities_of(signed) else {
            continue;
        };
        match signed.record.kind {
            Kind::MODEL => {
                // A record holds one model, under all its names.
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

/// Changes within this window are batched into one update.
const TELL_PAUSE: Micros = Micros::from_millis(250);
/// How long an unreachable member is left out. Longer than a reboot takes.
const ABSENT_FOR: Micros = Micros::from_secs(300);
/// Timeout for the gossip store to load its rows.
const LOADED_WITHIN: Micros = Micros::from_secs(60);
