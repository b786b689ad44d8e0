//! Finds members that lend memory, and suggests helpers for models too large for this computer.
//!
//! It queries connected members one at a time. Offers do not depend on the model, so one query
//! covers all models.

use crate::step::Step;
use messages::group::{Group, NODES_MAX, Overview, Pool};
use messages::ports::split_store::{self, Oversized};
use messages::ports::stage_link::{Command, Event};
use messages::splitter::Requirements;
use messages::wire::stage::{Ask, FromHelper, Offer, ToHelper};
use messages::{Label, Micros, Mono, Names, NetworkId, NetworkView, NodeId, Token};
use serde::{Deserialize, Serialize};
use split::{Helper, Planner};
use std::collections::BTreeMap;

/// Offer timeout. A computer with GPUs has to query their drivers first.
const OFFER_WAIT: Micros = Micros::from_secs(10);
/// Polling interval per member, since free memory changes.
const POLL_EVERY: Micros = Micros::from_secs(300);
/// Polling interval during a survey, when someone may be enabling lending.
const SURVEY_POLL_EVERY: Micros = Micros::from_secs(5);
/// How long a survey runs after the user's last request. Also the polling interval of a
/// long-running survey, such as on a page left open.
const SURVEY: Micros = Micros::from_secs(30);
/// Initial backoff after a refusal, which is normal while a node starts. Doubles each time.
const RETRY: Micros = Micros::from_secs(2);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advisor {
    /// Bytes available for a model on this computer.
    pub(crate) room: u64,
    models: Vec<Oversized>,
    /// Start and end of the user's survey.
    survey: Option<(Mono, Mono)>,
    /// The connected members of each network. Communities come last.
    networks: Vec<(NetworkId, Vec<NodeId>)>,
    /// `None` until the networks have reported.
    members: Option<BTreeMap<NodeId, Member>>,
    question: Option<PendingQuery>,
    /// The last advice given, by model name.
    given: BTreeMap<String, String>,
    is_outdated: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Member {
    name: String,
    memory: Option<Memory>,
    /// Consecutive queries that returned no offer.
    failures: u32,
    /// When the last query ended, and the delay before the next.
    asked: Option<(Mono, Micros)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Memory {
    Lent(Offer),
    /// Bytes that it could lend if its user ran `lend-memory`.
    NotLent(u64),
}

#[derive(Debug, Serialize, Deserialize)]
struct PendingQuery {
    link: Token,
    peer: NodeId,
    until: Mono,
}

impl Member {
    const fn lends(&self) -> bool {
        matches!(self.memory, Some(Memory::Lent(_)))
    }

    const fn room(&self) -> u64 {
        match self.memory {
            Some(Memory::Lent(Offer { room, .. }) | Memory::NotLent(room)) => room,
            None => 0,
        }
    }
}

impl Advisor {
    pub(crate) const fn is_needed(&self) -> bool {
        !self.models.is_empty() || self.survey.is_some()
    }

    pub(crate) fn survey(&mut self, now: Mono) {
        self.survey = Some((self.survey.map_or(now, |(began, _)| began), now + SURVEY));
    }

    pub(crate) fn overview(&self, group: Option<Group>) -> Overview {
        let began = self.survey.map_or(Mono(0), |(began, _)| began);
        let is_fresh = |it: &Member| it.asked.is_some_and(|(at, _)| at >= began);
        let pool = |(network, nodes): &(NetworkId, Vec<NodeId>)| {
            let all = self.largest(nodes, Member::lends);
            let fits = |model: &&Oversized| helpers_for(model, &all).is_some();
            Pool {
                network: *network,
                lenders: all.iter().map(|(node, it)| (*node, it.room())).collect(),
                models: self
                    .models
                    .iter()
                    .filter(fits)
                    .map(|it| it.name.clone())
                    .collect(),
            }
        };
        let pools = self.networks.iter().map(pool);
        Overview {
            room: self.room,
            is_complete: (self.members.as_ref()).is_some_and(|all| all.values().all(is_fresh)),
            group,
            pools: pools.filter(|pool| !pool.lenders.is_empty()).collect(),
            loans: Vec::new(),
        }
    }

    /// Up to a group's worth of matching members: lenders first, then by memory, descending.
    fn largest(&self, nodes: &[NodeId], such: impl Fn(&Member) -> bool) -> Vec<(NodeId, &Member)> {
        let all = nodes
            .iter()
            .filter_map(|it| Some((*it, self.members.as_ref()?.get(it)?)));
        let mut all = Vec::from_iter(all.filter(|(_, it)| it.room() > 0 && such(it)));
        all.sort_by_key(|(_, it)| (!it.lends(), u64::MAX - it.room()));
        all.truncate(NODES_MAX);
        all
    }

    pub(crate) fn set_models(&mut self, models: Vec<Oversized>) {
        self.given
            .retain(|name, _| models.iter().any(|it| it.name == *name));
        (self.models, self.is_outdated) = (models, true);
    }

    /// Schedules the advice to be resent, in case the store missed it.
    pub(crate) fn repeat(&mut self) {
        self.given.clear();
        self.is_outdated = true;
    }

    pub(crate) fn set_members(&mut self, networks: &[NetworkView], names: &Names) {
        let mut views = Vec::from_iter(networks);
        views.sort_by_key(|view| view.standing.is_labelled);
        let connected = |view: &NetworkView| {
            let members = view.others().iter().filter(|it| it.is_here);
            (view.id, members.map(|it| it.node).collect())
        };
        self.networks = views.into_iter().map(connected).collect();
        let (mut known, mut members) = (self.members.take().unwrap_or_default(), BTreeMap::new());
        for node in self.networks.iter().flat_map(|(_, nodes)| nodes) {
            let before = || known.remove(node).unwrap_or_default();
            members.entry(*node).or_insert_with(before).name = names.node(*node);
        }
        (self.members, self.is_outdated) = (Some(members), true);
    }

    /// Clears member state after unsubscribing from the networks.
    pub(crate) fn forget_members(&mut self, step: &mut Step<'_>) {
        self.finish(None, step);
        (self.members, self.networks) = (None, Vec::new());
    }

    pub(crate) fn link(&self) -> Option<Token> {
        self.question.as_ref().map(|it| it.link)
    }

    pub(crate) fn on_link(&mut self, event: &Event<FromHelper>, step: &mut Step<'_>) {
        if let Event::Frame(FromHelper::Offer(offer)) = event {
            self.finish(Some(Memory::Lent(*offer)), step);
        } else if let Event::Frame(FromHelper::NotLent(room)) = event {
            self.finish(Some(Memory::NotLent(*room)), step);
        } else if !matches!(event, Event::Frame(FromHelper::Alive) | Event::Sent) {
            self.finish(None, step);
        }
    }

    fn finish(&mut self, memory: Option<Memory>, step: &mut Step<'_>) {
        let Some(question) = self.question.take() else {
            return;
        };
        step.close(question.link);
        if let Some(member) = (self.members.as_mut()).and_then(|it| it.get_mut(&question.peer)) {
            let (wait, failures) = match memory {
                Some(_) => (POLL_EVERY, 0),
                None => (
                    RETRY.doubled(member.failures, POLL_EVERY),
                    member.failures.saturating_add(1),
                ),
            };
            self.is_outdated |= member.memory != memory || member.asked.is_none();
            member.failures = failures;
            (member.memory, member.asked) = (memory, Some((step.now, wait)));
        }
    }

    /// The first oversized model that can be split.
    fn splittable(&self) -> Option<&Oversized> {
        self.models.iter().find(|it| it.costs.is_ok())
    }

    /// The next member to query, and when.
    fn next(&self) -> Option<(Mono, NodeId)> {
        let most = match self.survey {
            Some((began, end)) if end.since(began) < SURVEY + SURVEY => SURVEY_POLL_EVERY,
            Some(_) => SURVEY,
            None => self.splittable().map(|_| POLL_EVERY)?,
        };
        // A new survey ignores earlier replies, since a user may have just enabled lending.
        let began = self.survey.map_or(Mono(0), |(began, _)| began);
        let asked = |it: &Member| it.asked.filter(|(at, _)| *at >= began);
        let at = |it: &Member| asked(it).map_or(Mono(0), |(at, wait)| at + wait.min(most));
        (self.members.as_ref()?.iter())
            .map(|(node, it)| (at(it), *node))
            .min()
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        let until = self.question.as_ref().map(|it| it.until);
        let next = until.or_else(|| self.next().map(|(at, _)| at));
        next.into_iter()
            .chain(self.survey.map(|(_, end)| end))
            .min()
    }

    /// Handles timeouts, starts the next query and updates the advice.
    pub(crate) fn advance(&mut self, step: &mut Step<'_>) {
        if self
            .question
            .as_ref()
            .is_some_and(|it| it.until <= step.now)
        {
            self.finish(None, step);
        }
        self.survey.take_if(|(_, end)| *end <= step.now);
        if self.question.is_none()
            && let Some((_, peer)) = self.next().filter(|(at, _)| *at <= step.now)
        {
            let ask = ToHelper::Ask(Ask {
                architecture: Label::default(),
                // Naming a real model would make the helper end its existing loan for it.
                model: Ask::NO_MODEL,
                name: Label::truncated(self.splittable().map_or("", |model| &model.name)),
                sample: None,
            });
            let (link, until) = (step.connect(peer), step.now + OFFER_WAIT);
            step.out.tell(Command::ToHelper(link, vec![ask]).into());
            self.question = Some(PendingQuery { link, peer, until });
        }
        self.advise(step);
    }

    /// Updates the advice once every member has been queried.
    fn advise(&mut self, step: &mut Step<'_>) {
        let Some(members) = self.members.as_ref().filter(|_| self.is_outdated) else {
            return;
        };
        if self.splittable().is_some() && members.values().any(|it| it.asked.is_none()) {
            return;
        }
        self.is_outdated = false;
        for oversized in &self.models {
            let (model, advice) = (oversized.name.clone(), self.advice(oversized));
            if self.given.insert(model.clone(), advice.clone()).as_ref() != Some(&advice) {
                step.store(split_store::Command::Advise { model, advice });
            }
        }
    }

    fn advice(&self, model: &Oversized) -> String {
        if let Err(why) = &model.costs {
            return format!("it cannot be split: {why}");
        }
        let with = |such: fn(&Member) -> bool| {
            let mut networks = self.networks.iter();
            networks.find_map(|(_, nodes)| helpers_for(model, &self.largest(nodes, such)))
        };
        let list = |all: &[&Member]| Vec::from_iter(all.iter().map(|it| &*it.name)).join(" and ");
        if let Some(helpers) = with(Member::lends) {
            format!("it can run together with {}", list(&helpers))
        } else if let Some(mut helpers) = with(|_| true) {
            helpers.retain(|it| !it.lends());
            format!(
                "it could run together with other computers if {} lent memory",
                list(&helpers)
            )
        } else {
            "no connected computer has enough memory for the rest of it".to_owned()
        }
    }
}

/// The members that the planner would choose as helpers.
fn helpers_for<'a>(model: &Oversized, all: &[(NodeId, &'a Member)]) -> Option<Vec<&'a Member>> {
    let requirements = Requirements {
        context: model.context,
        keeps_context: false,
        slots: 1,
        exact: false,
        snapshots: 0,
    };
    let own = Offer {
        speed: 1,
        ..model.own
    };
    let helper = |member: &&Member| Helper {
        offer: match member.memory {
            Some(Memory::Lent(offer)) => Offer { speed: 1, ..offer },
            Some(Memory::NotLent(_)) | None => Offer {
                room: member.room(),
                ..own
            },
        },
        ..Helper::default()
    };
    let helpers = Vec::from_iter(all.iter().map(|(_, member)| member).map(helper));
    let (_, shares) = Planner(model.costs.as_ref().ok()?)
        .plan(requirements, own, &helpers)
        .ok()?;
    Some(shares.iter().map(|share| all[share.helper].1).collect())
}
