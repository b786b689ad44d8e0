//! Ground truth, derived from the world's disks, power and paths rather than from actors.

use crate::Mesh;
use crate::event::NodeIndex;
use crate::mesh::settings::Cause;
use crate::models::Model;
use lending::{Account, Used};
use messages::observer::{Asker, Fact, Input, ModelFact, ModelState, Snapshot};
use messages::waker::Sleep;
use messages::{Accepting, Address, Hold, Message, QueryId};
use std::collections::{BTreeMap, BTreeSet};

/// The idle time after which a computer with `when-idle` starts lending.
const IDLE_AFTER_US: u64 = 300_000_000;
/// How often a member may wake one computer in an hour.
const WAKES_MAX: usize = 30;

impl Mesh {
    pub(crate) fn runs(&self, node: NodeIndex) -> bool {
        self.is_up(node) && !self.is_frozen(node)
    }

    pub(crate) fn is_asleep(&self, node: NodeIndex) -> bool {
        self.world.nodes[node].clock.asleep_since().is_some()
    }

    /// Whether a node says that it has reached the wake limit, and enough requests explain that.
    /// A request wakes a computer once, and may come from another node.
    pub(super) fn has_spent_wakes(&self, node: NodeIndex, sleeper: NodeIndex) -> bool {
        let all = (0..self.world.nodes.len()).filter_map(|it| self.reasons(it));
        let mut shown = self.status(node).into_iter().flat_map(Snapshot::sleepers);
        all.map(|it| it.waking.len()).sum::<usize>() >= WAKES_MAX
            && shown.any(|it| it.node == self.id(sleeper) && it.state == Sleep::WokenTooOften)
    }

    pub(crate) fn is_member(&self, node: NodeIndex) -> bool {
        !self.knows_revoked(self.owner, node)
    }

    /// The running members.
    pub(crate) fn running(&self) -> Vec<NodeIndex> {
        let all = 0..self.world.nodes.len();
        all.filter(|it| self.runs(*it) && self.is_member(*it))
            .collect()
    }

    pub(super) fn is_cut(&self, one: NodeIndex, two: NodeIndex) -> bool {
        self.world.network.is_cut(one, two) || self.world.network.is_cut(two, one)
    }

    /// The members that a running member must have a session with.
    pub(super) fn peers(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let mut peers = self.running();
        peers.retain(|it| *it != node && !self.is_cut(node, *it));
        peers
    }

    /// Whether a node has a session with every other node.
    pub(super) fn hears_all(&self, node: NodeIndex) -> bool {
        let mut others = (0..self.world.nodes.len()).filter(|it| *it != node);
        others.all(|it| {
            self.peers(node).contains(&it) && self.is_active(node, it) && self.is_active(it, node)
        })
    }

    /// Why a node is not lending. `None` if indeterminate: a lender that restarted after a sleep
    /// mistakes the resume for input.
    pub(super) fn hold(&self, node: NodeIndex) -> Option<Option<Hold>> {
        let rules = self.rules(node);
        if rules.is_paused || !rules.when_idle {
            return Some(rules.is_paused.then_some(Hold::Paused));
        }
        match self.world.nodes[node].input {
            Some((at, _)) if self.time().cast_signed().abs_diff(at) >= IDLE_AFTER_US => Some(None),
            Some((_, Cause::Resume)) => None,
            Some((_, Cause::User)) | None => Some(Some(Hold::InUse)),
        }
    }

    /// Whether a node serves members, or `None` if indeterminate.
    pub(super) fn lends(&self, node: NodeIndex) -> Option<bool> {
        match self.accepting(node) {
            Accepting::Busy => Some(false),
            Accepting::Available | Accepting::Limited => Some(self.hold(node)?.is_none()),
        }
    }

    pub(crate) fn offers(&self, node: NodeIndex) -> BTreeSet<String> {
        let place = &self.world.nodes[node];
        let lacks_helper = |model| model == Model::First && place.split.is_some();
        let fixed = place.engines.iter().map(|it| it.model);
        let fixed = fixed.filter(|it| !lacks_helper(*it) || self.is_helped(node));
        let inventory =
            (self.inventory(node)).filter(|_| self.world.plan.scheduled.contains(&node));
        let entries = inventory.into_iter().flat_map(|it| &it.entries);
        let files = entries.filter(|it| !it.is_unloaded && Model::of(&it.file.name).is_none());
        let names = fixed.map(|it| it.advert().name.to_string());
        let files = files.map(|it| it.file.name.clone());
        names
            .chain(files.filter(|it| !self.has_failed(node, it)))
            .collect()
    }

    /// Whether a fault made a model's load fail. It may stay unserved until the user reloads it.
    pub(super) fn has_failed(&self, node: NodeIndex, model: &str) -> bool {
        let facts = self.status(node).into_iter().flat_map(|it| &it.facts);
        let is_failed = |it: &ModelFact| &*it.name == model && it.state == ModelState::Failed;
        let mut engines = facts.map(|(_, fact)| fact);
        self.struck_loads.contains(&(node, model.to_owned()))
            && engines.any(|it| matches!(it, Fact::Engine(all) if all.iter().any(is_failed)))
    }

    pub(crate) fn stored_usage(&self, node: NodeIndex) -> BTreeMap<Account, Used> {
        let mut all = BTreeMap::new();
        for row in self.world.nodes[node].disk.lending.usage.values().flatten() {
            let sum: &mut Used = all.entry(row.account.clone()).or_default();
            sum.requests += row.used.requests;
            sum.prompt_tokens += row.used.prompt_tokens;
            sum.answer_tokens += row.used.answer_tokens;
        }
        all
    }

    /// The persisted request count, summed over all users.
    pub(crate) fn stored_requests(&self, node: NodeIndex) -> u64 {
        let all = self.stored_usage(node).into_iter();
        let people = all.filter(|(it, _)| matches!(it, Account::Person(_)));
        people.map(|(_, used)| used.requests).sum()
    }

    pub(super) fn chat_figure(&self, node: NodeIndex, name: &str) -> u64 {
        let mut facts = self
            .facts(node, Address::App(chats::CHATS.untyped()))
            .into_iter();
        let figure = facts.find_map(|(of, value)| (of == name).then_some(value));
        figure.and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    /// The running members reachable from a node, directly or indirectly.
    pub(super) fn connected(&self, node: NodeIndex) -> BTreeSet<NodeIndex> {
        let (mut found, mut next) = (BTreeSet::from([node]), vec![node]);
        while let Some(at) = next.pop() {
            next.extend(self.peers(at).into_iter().filter(|it| found.insert(*it)));
        }
        found
    }

    /// Runs `mesh-node status` on every running node.
    pub(super) fn ask_for_status(&mut self) {
        for node in self.running() {
            if let Some(reasons) = &mut self.world.nodes[node].reasons {
                reasons.snapshot = None;
            }
            let (query, asker) = (QueryId(0), Asker::Control);
            self.tell(node, Message::Observer(Input::Query { query, asker }));
        }
    }

    pub(super) fn status(&self, node: NodeIndex) -> Option<&Snapshot> {
        self.reasons(node)?.snapshot.as_ref()
    }

    /// Runs `mesh-node limit` on every running node, if the owner has set a network-wide limit.
    pub(super) fn ask_for_limits(&mut self) {
        let records = self.records(self.owner);
        if (records.iter()).any(|it| it.record.kind == messages::Kind::LIMIT) {
            (self.running().into_iter()).for_each(|node| self.change_rules(node, Vec::new()));
        }
    }
}
