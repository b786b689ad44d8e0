//! Runs one scenario's timeline of requests, faults and expectations, stepping event by event where
//! needed.

use super::Outcome;
use super::expectations::Admissions;
use super::faults::pairs;
use super::file::expectation::Expectation;
use super::file::{AskPart, Count, Trigger, Waiting, When};
use super::plan::{Expected, Plan, Planned};
use super::recovery::{FaultHistory, Recovered};
use super::reference::Reference;
use super::values::Who;
use crate::models::Model;
use crate::{Ask, ClientId, Mesh, MeshBuilder, State, millis, secs};
use kernel::Entropy;
use messages::Micros;
use std::collections::BTreeMap;

/// The interval at which client responses are polled.
const POLL_INTERVAL: Micros = millis(5);
/// How long a fault waits for its `waiting` condition to become true.
pub(crate) const WAITING_MAX: Micros = secs(1);
/// The maximum number of failures reported per run. The first few are enough to diagnose it.
const FAILURES_MAX: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) client: ClientId,
    /// The seed of the uninterrupted run.
    pub(super) seed: u64,
    /// The requested token limit. With `None`, the model stops on its own.
    pub(super) tokens: Option<u32>,
    pub(super) stop: Option<String>,
    pub(super) is_background: bool,
    /// Whether only some providers may serve it.
    pub(super) is_selective: bool,
    pub(super) at: u64,
    pub(super) over: Option<u64>,
    pub(super) conversation: Conversation,
    /// The zero-based turn number within the conversation.
    turn: u32,
}

/// Identifies a conversation by its file entry and its index within that entry.
pub(super) type Conversation = (usize, u64);

/// A scheduled follow-up turn.
#[derive(Clone, Copy, Debug)]
struct Question {
    at: u64,
    of: Conversation,
    turn: u32,
}

impl Asked {
    /// Records a request sent now, with the seed and length of its uninterrupted response.
    pub(super) const fn new(
        mesh: &Mesh,
        client: ClientId,
        (seed, tokens): (u64, Option<u32>),
    ) -> Self {
        Self {
            client,
            seed,
            tokens,
            stop: None,
            is_background: false,
            is_selective: false,
            at: mesh.time(),
            over: None,
            conversation: (0, 0),
            turn: 0,
        }
    }

    pub(crate) fn is_over(&self, mesh: &Mesh) -> bool {
        !mesh.answer(self.client).is_open()
    }
}

/// The progress of one timeline item.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    due: Option<u64>,
    happened: u64,
    /// When its last repetition fired.
    done: Option<u64>,
    /// Whether it is a fault that had an effect.
    struck: bool,
}

pub(crate) struct Run<'a> {
    plan: &'a Plan,
    pub(crate) mesh: Mesh,
    pub(super) draw: Entropy,
    seed: u64,
    pub(crate) asked: BTreeMap<String, Vec<Asked>>,
    asks: Vec<Progress>,
    /// The pending turns of ongoing conversations.
    questions: Vec<Question>,
    faults: Vec<Progress>,
    expects: Vec<Progress>,
    failures: Vec<String>,
    pub(super) admissions: Admissions,
    /// Whether the current expectation is checked after every event.
    pub(super) looks_always: bool,
    /// The bytes that each node had sent before the last fault.
    pub(super) sent_before: Vec<u64>,
    pub(crate) fault_history: FaultHistory,
    pub(crate) reference: Reference,
    /// Set once the recovery check has run, which ends the run.
    pub(crate) recovered: Option<Recovered>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(plan: &'a Plan, seed: u64, builder: MeshBuilder) -> Self {
        let none_yet = |many: usize| vec![Progress::default(); many];
        let mut mesh = builder.build();
        mesh.hear_reasons();
        for trigger in plan.triggers() {
            if let Trigger::When(When::Packets(of)) = trigger {
                mesh.count_packets(of.from, of.to);
            }
        }
        for expected in &plan.expects {
            if let Expectation::Silent { .. } = expected.part.that {
                let all: Vec<usize> = (0..plan.file.mesh.nodes).collect();
                pairs(&all, &all).for_each(|(from, to)| mesh.count_packets(from, to));
            }
        }
        Self {
            plan,
            mesh,
            draw: Entropy::from_number(seed ^ u64::from_be_bytes(*b"scenario")),
            seed,
            asked: BTreeMap::new(),
            asks: none_yet(plan.asks.len()),
            questions: Vec::new(),
            faults: none_yet(plan.faults.len()),
            expects: none_yet(plan.expects.len()),
            failures: Vec::new(),
            admissions: Admissions::default(),
            looks_always: false,
            sent_before: Vec::new(),
            fault_history: FaultHistory::default(),
            reference: Reference::default(),
            recovered: None,
        }
    }

    /// Runs to completion. Calls `watch` at the start, after each instant at which a plan item
    /// fires, and at the end.
    pub(super) fn go(mut self, watch: &mut dyn FnMut(&mut Mesh)) -> Outcome {
        watch(&mut self.mesh);
        loop {
            self.look();
            let (mut any, before) = (false, self.mesh.time());
            while self.recovered.is_none() && (self.set_dues() | self.fire()) {
                any = true;
            }
            if any {
                watch(&mut self.mesh);
            }
            // Requests may have ended while the mesh was settling.
            if self.mesh.time() > before {
                self.look();
            }
            let (now, file) = (self.mesh.time(), &self.plan.file);
            let is_over = self.recovered.is_some() || now >= file.limit.0.0;
            if is_over || (self.is_done() && now >= file.lasts.0.0) {
                break;
            }
            self.advance();
        }
        let outcome = self.close();
        watch(&mut self.mesh);
        outcome
    }

    fn advance(&mut self) {
        let now = self.mesh.time();
        let all = self.asks.iter().chain(&self.faults).chain(&self.expects);
        let due = all
            .filter(|progress| progress.done.is_none())
            .filter_map(|progress| progress.due);
        // A node may already be backlogged when a `waiting` window opens.
        let waits = self.plan.triggers().filter_map(|trigger| {
            let Trigger::When(When::Waiting(of)) = trigger else {
                return None;
            };
            (of.from.0.0 > now).then_some(of.from.0.0)
        });
        let questions = self.questions.iter().map(|question| question.at);
        let until = due.chain(waits).chain(questions).min();
        let until = until.unwrap_or(u64::MAX);
        let until = until.min(now + POLL_INTERVAL.0);
        let file = &self.plan.file;
        let end = if self.is_done() {
            file.lasts
        } else {
            file.limit
        };
        let until = until.min(end.0.0).min(file.limit.0.0).max(now);
        if !self.watches() {
            return self.mesh.run_for(Micros(until - now));
        }
        while self.mesh.step(Micros(until - self.mesh.time())) {
            self.always(false);
            if self.comes_about() {
                return;
            }
        }
    }

    /// The triggers of faults and requests, with their progress.
    fn timeline(&self) -> impl Iterator<Item = (&Trigger, &Progress)> {
        let progress = self.faults.iter().chain(&self.asks);
        self.plan.triggers().zip(progress)
    }

    /// Whether anything must be checked after every event.
    fn watches(&self) -> bool {
        let always = self.plan.expects.iter().any(|it| it.part.always);
        let mut timeline = self.timeline();
        always || timeline.any(|(at, it)| matches!(at, Trigger::When(_)) && it.due.is_none())
    }

    fn comes_about(&self) -> bool {
        let comes = |trigger: &Trigger, progress: &Progress| {
            let when = match trigger {
                Trigger::When(when) => Some(when),
                Trigger::At(_) | Trigger::After(_) => None,
            };
            progress.due.is_none() && when.is_some_and(|when| self.holds(when))
        };
        let mut timeline = self.timeline().enumerate();
        timeline.any(|(index, (trigger, it))| !self.is_held(index) && comes(trigger, it))
    }

    /// Whether a fault with a `waiting` trigger is blocked on the previous fault in the file. It is
    /// not if that fault is scheduled after `from`.
    fn is_held(&self, index: usize) -> bool {
        let fault = self.plan.faults.get(index).map(|fault| &fault.trigger);
        let (Some(Trigger::When(When::Waiting(of))), 1..) = (fault, index) else {
            return false;
        };
        let before = &self.plan.faults[index - 1].trigger;
        let comes_later = matches!(before, Trigger::At(at) if *at > of.from);
        !comes_later && self.faults[index - 1].done.is_none()
    }

    /// Schedules the items whose due time is now known. Returns whether there were any.
    fn set_dues(&mut self) -> bool {
        let plan = self.plan;
        let (mut any, mut before) = (false, None);
        for (index, fault) in plan.faults.iter().enumerate() {
            let due = self.due(&fault.trigger, before);
            let is_held = self.is_held(index);
            any |= self.faults[index].settle(due.filter(|_| !is_held));
            before = self.faults[index].done;
        }
        let mut faults = self.faults.iter();
        let last = faults.try_fold(0, |last, fault| fault.done.map(|done| last.max(done)));
        for (index, ask) in plan.asks.iter().enumerate() {
            let due = self.due(&ask.trigger, last);
            any |= self.asks[index].settle(due);
        }
        for (index, expected) in plan.expects.iter().enumerate() {
            let trigger = expected.trigger.as_ref();
            let due = trigger.and_then(|trigger| self.due(trigger, last));
            any |= self.expects[index].settle(due);
        }
        any
    }

    fn due(&self, trigger: &Trigger, before: Option<u64>) -> Option<u64> {
        match trigger {
            Trigger::At(at) => Some(at.0.0),
            Trigger::After(after) => before.map(|before| before + after.0.0),
            Trigger::When(when) => self.holds(when).then(|| self.mesh.time()),
        }
    }

    fn holds(&self, when: &When) -> bool {
        let answer = |name: &str| self.first(name).map(|asked| self.mesh.answer(asked.client));
        let served = |name: &str| answer(name).is_some_and(|answer| answer.served_by.is_some());
        match when {
            When::Served(of) => served(of),
            When::Over(of) => self.first(of).is_some_and(|it| it.is_over(&self.mesh)),
            When::Packets(of) => self.mesh.counted_packets(of.from, of.to) >= of.number,
            When::Pieces(Count { of, number }) => answer(of).is_some_and(|it| it.deltas >= *number),
            When::Tokens(Count { of, number }) => served(of) && self.drawn() >= *number,
            When::Waiting(of) => {
                let now = self.mesh.time();
                now >= of.from.0.0 && !of.is_over(now) && self.mesh.waiting(of.node) >= of.number
            }
        }
    }

    /// Fires the items that are due. Returns whether there were any.
    fn fire(&mut self) -> bool {
        let (plan, now) = (self.plan, self.mesh.time());
        let mut any = false;
        // Check expectations before firing anything else at the same instant.
        for (index, expected) in plan.expects.iter().enumerate() {
            if self.expects[index].is_due(now) {
                self.expects[index].done = Some(now);
                any = true;
                if let Expectation::Recovers(_) = expected.part.that {
                    // Recovery ends the run, so check the `always` expectations one last time.
                    self.always(true);
                }
                if !expected.part.always {
                    self.judge(expected);
                }
                // This may have taken minutes, so the other items due at this instant are stale.
                if self.recovered.is_some() || expected.part.that == Expectation::Settles {
                    return true;
                }
            }
        }
        let is_due = |question: &mut Question| question.at <= now;
        let due: Vec<Question> = self.questions.extract_if(.., is_due).collect();
        for Question { of, turn, .. } in due {
            self.ask(&plan.asks[of.0].part, of, turn);
            any = true;
        }
        for (index, Planned { part, .. }) in plan.asks.iter().enumerate() {
            while self.asks[index].is_due(now) {
                let nth = self.asks[index].happened;
                self.ask(part, (index, nth), 0);
                let wait = part.arrive.wait(part.every.0, nth + 1, &mut self.draw);
                self.asks[index].again(now, part.count, wait);
                any = true;
            }
        }
        for (index, Planned { part, .. }) in plan.faults.iter().enumerate() {
            while self.faults[index].is_due(now) {
                self.mesh.look_at(part.network);
                self.sent_before
                    .clone_from(&self.mesh.world.network.sent_by);
                self.faults[index].struck |= self.strike(&part.what);
                self.faults[index].again(now, part.times, part.every.0);
                any = true;
            }
        }
        self.mesh.look_at(0);
        any
    }

    /// Sends one turn of a conversation. Most conversations have only one.
    pub(crate) fn ask(&mut self, part: &AskPart, of: Conversation, turn: u32) {
        let nth = of.0 as u64 * 1_000 + of.1;
        let own = || self.seed.wrapping_mul(10_000).wrapping_add(nth);
        let seed = part.text.unwrap_or_else(own);
        let seed = seed.wrapping_add(u64::from(turn) << 32);
        let mut ask = Ask::new(seed).top_k(part.top_k);
        ask = ask.reasoning_budget(part.reasoning_budget);
        (ask.account, ask.is_auto) = (part.account(), part.auto);
        ask.is_background = part.background;
        if let Some(bytes) = part.picture {
            ask = ask.picture(bytes);
        }
        if let Some(tokens) = part.tokens {
            ask = ask.max_tokens(tokens);
        }
        if let Some(stop) = &part.stop {
            ask = ask.stop(stop);
        }
        if let Some(bytes) = part.prompt {
            ask = ask.prompt_bytes(bytes);
        }
        let place = (part.turns > 1).then_some((nth, turn));
        if let Some((conversation, turn)) = part.text.zip(part.turn).or(place) {
            ask = ask
                .turn(conversation, turn)
                .document(part.prompt.unwrap_or(0));
        }
        ask.only = part.only.as_ref().map(|it| it.iter().copied().collect());
        if let Some(model) = &part.model {
            ask = ask.model(model);
        }
        if let Some(within) = part.within {
            ask = ask.within(within.0);
        }
        let model = part.model.as_deref().and_then(Model::of);
        let seed = model.unwrap_or_default().seed(seed);
        let client = self.mesh.ask(part.node, ask);
        self.reference.note_request(client, part, &self.mesh);
        let asked = Asked {
            stop: part.stop.clone(),
            is_background: part.background,
            is_selective: part.model.is_some() || part.only.is_some(),
            conversation: of,
            turn,
            ..Asked::new(&self.mesh, client, (seed, part.tokens))
        };
        let all = self.asked.entry(part.name.clone()).or_default();
        all.push(asked);
    }

    /// Marks ended requests, and schedules the next turn after each complete response.
    fn look(&mut self) {
        let (mesh, now) = (&self.mesh, self.mesh.time());
        for asked in self.asked.values_mut().flatten() {
            if asked.over.is_some() || !asked.is_over(mesh) {
                continue;
            }
            asked.over = Some(now);
            let (of, turn) = (asked.conversation, asked.turn + 1);
            let part = self.plan.asks.get(of.0).map(|ask| &ask.part);
            let is_whole = matches!(mesh.answer(asked.client).state, State::Finished { .. });
            if let Some(part) = part.filter(|part| is_whole && turn < part.turns) {
                let at = now + part.pause.0.0;
                self.questions.push(Question { at, of, turn });
            }
        }
    }

    /// Whether nothing is left to happen. Triggers that depend on an ended request never fire.
    fn is_done(&self) -> bool {
        let is_over = |of: &str| self.first(of).is_some_and(|asked| asked.over.is_some());
        let may_come = |(trigger, progress): (&Trigger, &Progress)| match trigger {
            _ if progress.due.is_some() => progress.done.is_none(),
            Trigger::When(
                When::Tokens(Count { of, .. })
                | When::Pieces(Count { of, .. })
                | When::Served(of)
                | When::Over(of),
            ) => !is_over(of),
            Trigger::At(_) | Trigger::When(When::Packets(_)) => true,
            Trigger::When(When::Waiting(of)) => !of.is_over(self.mesh.time()),
            // The item it depends on is in the timeline too.
            Trigger::After(_) => false,
        };
        let mut asked = self.asked.values().flatten();
        let goes_on = !self.questions.is_empty() || asked.any(|asked| asked.over.is_none());
        if goes_on || self.timeline().any(may_come) {
            return false;
        }
        let in_vain = self.timeline().any(|(_, progress)| progress.done.is_none());
        let mut expects = self.plan.expects.iter().zip(&self.expects);
        in_vain || expects.all(|(it, progress)| it.trigger.is_none() || progress.done.is_some())
    }

    /// Checks the `always` expectations that have been triggered.
    fn always(&mut self, is_end: bool) {
        let plan = self.plan;
        self.looks_always = !is_end;
        for (index, expected) in plan.expects.iter().enumerate() {
            let begun = expected.trigger.is_none() || self.expects[index].done.is_some();
            if expected.part.always && begun {
                self.judge(expected);
            }
        }
        self.looks_always = false;
    }

    fn judge(&mut self, expected: &Expected) {
        if self.failures.len() >= FAILURES_MAX {
            return;
        }
        self.mesh.look_at(expected.part.network);
        let (line, at) = (expected.line, self.mesh.time());
        let failures = self.meets(&expected.part.that).err();
        for why in failures.iter().flat_map(|all| all.lines()) {
            self.fail(format!("expectation of line {line}, at {at} µs: {why}"));
        }
        self.mesh.look_at(0);
    }

    pub(crate) fn close(&mut self) -> Outcome {
        self.look();
        let mut hanging = Vec::new();
        // The recovery check has already verified the requests that must end.
        if self.recovered.is_none() {
            hanging = self.hanging();
            self.always(true);
        }
        let plan = self.plan;
        let hangs = self.mesh.time() >= plan.file.limit.0.0;
        let mut unseen = Vec::new();
        for (index, expected) in plan.expects.iter().enumerate() {
            let line = expected.line;
            if expected.trigger.is_none() {
                if !expected.part.always {
                    self.judge(expected);
                }
            } else if self.expects[index].done.is_none() {
                unseen.push(line);
                if hangs {
                    self.fail(format!("expectation of line {line}: its moment never came"));
                }
            }
        }
        let violations = self.mesh.violations().iter().map(ToString::to_string);
        for broken in [hanging, self.broken_rules(), violations.collect()].concat() {
            self.fail(broken);
        }
        let faults = plan.faults.iter().zip(&self.faults);
        let missed = faults.filter(|(_, progress)| !progress.struck);
        let mut missed: Vec<usize> = missed.map(|(fault, _)| fault.line).collect();
        // List items can share a line.
        missed.dedup();
        unseen.dedup();
        Outcome {
            report: self.mesh.report(),
            missed,
            unseen,
            failures: std::mem::take(&mut self.failures),
        }
    }

    pub(crate) fn fail(&mut self, why: String) {
        if self.failures.len() < FAILURES_MAX {
            self.failures.push(why);
        }
    }

    pub(crate) fn first(&self, name: &str) -> Option<&Asked> {
        self.asked.get(name).and_then(|asked| asked.first())
    }

    pub(super) fn nodes(&self) -> usize {
        self.plan.file.mesh.nodes
    }

    /// The number of tokens generated by all engines.
    pub(super) fn drawn(&self) -> u64 {
        (0..self.nodes()).map(|node| self.mesh.drawn(node)).sum()
    }

    /// Resolves `who` to a node, if one currently matches.
    pub(super) fn find(&self, who: &Who) -> Option<usize> {
        match who {
            Who::Node(node) => Some(*node),
            Who::ServerOf(name) => {
                let asked = self.first(name)?;
                let server = self.mesh.answer(asked.client).served_by?;
                self.mesh.index(server)
            }
            Who::Busy => {
                let has_clients =
                    |node: usize| self.plan.asks.iter().any(|ask| ask.part.node == node);
                (0..self.nodes()).find(|node| self.mesh.jobs(*node) > 0 && !has_clients(*node))
            }
        }
    }

    pub(super) fn find_all(&self, who: &[Who]) -> Vec<usize> {
        who.iter().filter_map(|who| self.find(who)).collect()
    }
}

impl Waiting {
    const fn is_over(&self, now: u64) -> bool {
        now > self.from.0.0.saturating_add(WAITING_MAX.0)
    }
}

impl Progress {
    /// Sets the due time if it is unset. Returns whether it was newly set.
    fn settle(&mut self, due: Option<u64>) -> bool {
        let is_new = self.due.is_none() && due.is_some();
        self.due = self.due.or(due);
        is_new
    }

    fn is_due(&self, now: u64) -> bool {
        self.done.is_none() && self.due.is_some_and(|due| due <= now)
    }

    /// Counts one firing, and schedules the next if the item repeats.
    fn again(&mut self, now: u64, times: u64, every: Micros) {
        self.happened += 1;
        if self.happened < times {
            self.due = self.due.map(|due| due + every.0);
        } else {
            self.done = Some(now);
        }
    }
}
