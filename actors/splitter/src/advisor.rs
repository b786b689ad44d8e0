//! Tells the user with whom a model would fit that is too large for this computer.
//!
//! It asks each connected member what it has, one at a time. An offer does not depend on the model,
//! so one question serves all models.

use crate::step::Step;
use messages::ports::split_store::{self, Oversized};
use messages::ports::stage_link::{Command, Event};
use messages::splitter::Requirements;
use messages::wire::stage::{Ask, FromHelper, Holdings, Offer, ToHelper};
use messages::{Label, Micros, Mono, Names, NodeId, Token};
use serde::{Deserialize, Serialize};
use split::{CANDIDATES_MAX, Helper, Planner};
use std::collections::{BTreeMap, BTreeSet};

/// A computer with GPUs asks their drivers for an offer.
const OFFER_WAIT: Micros = Micros::from_secs(10);
/// When a member is asked again, because its free memory changes.
const ASK_AGAIN: Micros = Micros::from_secs(300);
/// The first wait after a refusal, which a node gives while it starts. It doubles.
const RETRY: Micros = Micros::from_secs(2);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advisor {
    models: Vec<Oversized>,
    /// `None` until the networks have reported.
    members: Option<BTreeMap<NodeId, Member>>,
    question: Option<Question>,
    /// The last advice for each model, by its name.
    given: BTreeMap<String, String>,
    is_outdated: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Member {
    name: String,
    memory: Option<Memory>,
    /// Questions in a row that brought no offer.
    failures: u32,
    /// `None` until it was asked once.
    ask_at: Option<Mono>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Memory {
    Lent(Offer),
    /// So many bytes, once its user has run `lend-memory`.
    NotLent(u64),
}

#[derive(Debug, Serialize, Deserialize)]
struct Question {
    link: Token,
    peer: NodeId,
    until: Mono,
}

impl Advisor {
    pub(crate) const fn is_needed(&self) -> bool {
        !self.models.is_empty()
    }

    pub(crate) fn set_models(&mut self, models: Vec<Oversized>) {
        self.given
            .retain(|name, _| models.iter().any(|it| it.name == *name));
        (self.models, self.is_outdated) = (models, true);
    }

    /// The store may have missed the advice.
    pub(crate) fn repeat(&mut self) {
        self.given.clear();
        self.is_outdated = true;
    }

    pub(crate) fn set_members(&mut self, connected: &BTreeSet<NodeId>, names: &Names) {
        let members = self.members.get_or_insert_default();
        members.retain(|node, _| connected.contains(node));
        for node in connected {
            members.entry(*node).or_default().name = names.node(*node);
        }
        self.is_outdated = true;
    }

    pub(crate) fn link(&self) -> Option<Token> {
        self.question.as_ref().map(|it| it.link)
    }

    pub(crate) fn on_link(&mut self, event: &Event<FromHelper>, step: &mut Step<'_>) {
        if let Event::Frame(FromHelper::Offer(offer)) = event {
            self.finish(Some(Memory::Lent(*offer)), step);
        } else if let Event::Frame(FromHelper::NotLent(room)) = event {
            self.finish(Some(Memory::NotLent(*room)), step);
        } else if !matches!(
            event,
            Event::Frame(FromHelper::Alive | FromHelper::Holds(_)) | Event::Sent
        ) {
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
                Some(_) => (ASK_AGAIN, 0),
                None => (
                    RETRY.doubled(member.failures, ASK_AGAIN),
                    member.failures.saturating_add(1),
                ),
            };
            member.failures = failures;
            self.is_outdated |= member.memory != memory || member.ask_at.is_none();
            (member.memory, member.ask_at) = (memory, Some(step.now + wait));
        }
    }

    /// A model that members can be asked about.
    fn splittable(&self) -> Option<&Oversized> {
        self.models.iter().find(|it| it.costs.is_ok())
    }

    /// The member whose turn is next, and when.
    fn next(&self) -> Option<(Mono, NodeId)> {
        let members = self.splittable().and(self.members.as_ref())?.iter();
        (members.map(|(node, it)| (it.ask_at.unwrap_or_default(), *node))).min()
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        let until = self.question.as_ref().map(|it| it.until);
        until.or_else(|| self.next().map(|(at, _)| at))
    }

    /// Runs what is due.
    pub(crate) fn advance(&mut self, step: &mut Step<'_>) {
        if self
            .question
            .as_ref()
            .is_some_and(|it| it.until <= step.now)
        {
            self.finish(None, step);
        }
        if self.question.is_none()
            && let Some(((at, peer), model)) = self.next().zip(self.splittable())
            && at <= step.now
        {
            let ask = ToHelper::Ask(Ask {
                model: model.id,
                name: Label::truncated(&model.name),
                sample: None,
            });
            let (link, until) = (step.connect(peer), step.now + OFFER_WAIT);
            step.out.tell(Command::ToHelper(link, vec![ask]).into());
            self.question = Some(Question { link, peer, until });
        }
        self.advise(step);
    }

    /// Advises once each member was asked.
    fn advise(&mut self, step: &mut Step<'_>) {
        let Some(members) = self.members.as_ref().filter(|_| self.is_outdated) else {
            return;
        };
        if self.splittable().is_some() && members.values().any(|it| it.ask_at.is_none()) {
            return;
        }
        self.is_outdated = false;
        for oversized in &self.models {
            let (model, advice) = (oversized.name.clone(), advice(oversized, members));
            if self.given.insert(model.clone(), advice.clone()).as_ref() != Some(&advice) {
                step.store(split_store::Command::Advise { model, advice });
            }
        }
    }
}

fn advice<'a>(model: &Oversized, members: &'a BTreeMap<NodeId, Member>) -> String {
    let costs = match &model.costs {
        Ok(costs) => costs,
        Err(why) => return format!("it cannot be split: {why}"),
    };
    let requirements = Requirements {
        context: model.context,
        keeps_context: false,
        slots: 1,
        exact: false,
        snapshots: 0,
    };
    let helper = |member: &'a Member| {
        let (offer, lends) = match member.memory? {
            Memory::Lent(offer) => (offer, true),
            Memory::NotLent(room) => (Offer { room, ..model.own }, false),
        };
        let helper = Helper {
            offer: Offer { speed: 1, ..offer },
            holdings: Some(Holdings::default()),
            ..Helper::default()
        };
        Some((lends, member, helper))
    };
    let mut all = Vec::from_iter(members.values().filter_map(helper));
    all.sort_by_key(|(lends, _, helper)| (!lends, u64::MAX - helper.offer.room));
    all.truncate(CANDIDATES_MAX);
    let helpers = Vec::from_iter(all.iter().map(|(.., helper)| *helper));
    let lending = all.iter().filter(|(lends, ..)| *lends).count();
    let own = Offer {
        speed: 1,
        ..model.own
    };
    let plan = |count| Planner(costs).plan(requirements, own, &helpers[..count]);
    let Ok((_, shares)) = plan(lending).or_else(|_| plan(all.len())) else {
        return "no connected computer has room for the rest".to_owned();
    };
    let names = Vec::from_iter(shares.iter().map(|it| &*all[it.helper].1.name));
    let (shown, flag) = (names.join(" and "), names.join(","));
    let quote = if flag.contains(' ') { "\"" } else { "" };
    let after = match shares.iter().all(|it| it.helper < lending) {
        true => "",
        false => ", after `lend-memory` there",
    };
    format!("it would fit with {shown}: add --with {quote}{flag}{quote}{after}")
}
