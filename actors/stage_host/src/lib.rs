//! StageHost: runs stages of other members' split models on this node.
//!
//! # Role
//! The sole writer of memory loans. For each owner that connects, it offers the memory that the
//! user lends, fetches and loads the stage, forwards calls and finally frees the memory. It deletes
//! the stages of former members. Its runner manages the files and processes.
//!
//! # Inputs
//! `stage_host::Input`: connections and their events from the transport, runner events, networks
//! from the observer and terms from the lender. `Down` for each of these. Queries.
//!
//! # Output
//! To the transport: frames, two heartbeats per second and a reason before each close. To the
//! lender: each owner's token counts, once per second. To the runner: each loan's operations, in
//! this order:
//!
//! ```text
//! Inspect ▶ Measure ▶ Find ▶ Open, Append… ▶ Check ▶ Load ▶ Call… ▶ End
//! ```
//!
//! | input             | in phase      | next phase |
//! |-------------------|---------------|------------|
//! | runner ready      | starting      | idle       |
//! | a stage loads     | idle          | helping    |
//! | last process ends | helping       | idle       |
//! | runner down       | idle, helping | starting   |
//!
//! # Invariants
//! No stage loads beyond the user's limit, and memory counts as lent until its process exits. A
//! pause, a lower limit or a closed network ends the loans within the same step. A loan buffers at
//! most sixteen frames and one call's rows. With no loans or stored stages, it follows no network.
//!
//! # Failure
//! The stage host itself does not fail. If the runner or transport goes down, all loans end. Until
//! the lender and observer have reported, owners are refused after waiting eight seconds.
//!
//! # After restart
//! Its connections are closed, and it lends nothing until the old processes have exited. Owners
//! reconnect and reuse their stages on disk.

mod files;
mod loan;
mod refusal;
#[cfg(test)]
mod tests;

use files::Files;
use kernel::{
    Ctx, Deadline, Exit, Failure, Machine, Outbox, ReturnReason, Signal, View, sometimes,
};
use loan::{Budget, Loan, Phase};
use messages::lending::{Account, Used};
use messages::ports::lending_store::Terms;
use messages::ports::stage_link::{self, End, Link};
use messages::ports::stage_runner::{self, Event, Outcome};
use messages::ports::{control, transport};
use messages::stage_host::{Input, Seed};
use messages::wire::stage::{Ask, Sample, ToHelper};
use messages::{
    Address, Follower, Message, Micros, Mono, NetworkId, NetworkView, Now, Token, lender, observer,
};
use refusal::Refusal;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The transport's 32 connections, plus as many closed loans waiting for their memory to be freed.
const LOANS_MAX: usize = 64;
/// Usage is batched because a report per token would cost more than computing the token.
const REPORT_EVERY: Micros = Micros::from_secs(1);

/// Manages a node's memory loans.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StageHost {
    loans: BTreeMap<Token, Loan>,
    files: Files,
    /// `None` until the lender has reported.
    terms: Option<Terms>,
    /// Networks that must report before any stage is deleted.
    expected: BTreeSet<NetworkId>,
    /// `None` while not subscribed to the networks.
    networks: Option<Vec<NetworkView>>,
    /// Token of the last `Reset` sent to the runner, and whether it was answered.
    reset: Token,
    is_ready: bool,
    /// The last speed measurement.
    speed: Option<Speed>,
    /// When usage was last reported to the lender.
    reported: Mono,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Speed {
    sample: Sample,
    bytes_per_second: u64,
}

impl StageHost {
    /// Creates a stage host with no loans.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            expected: seed.networks.into_iter().collect(),
            ..Self::default()
        }
    }

    fn on_input(&mut self, now: Mono, input: Input, out: &mut Outbox) {
        match input {
            Input::Accepted {
                link,
                peer,
                networks,
            } => {
                let mut loan = Loan::new(now, link, peer, networks);
                if self.loans.len() < LOANS_MAX {
                    self.loans.insert(link, loan);
                } else {
                    loan.refuse(&Refusal::TooMany, out);
                }
            }
            Input::Link(link, event) => self.on_link(now, link, event, out),
            Input::Runner(event) => self.on_runner(now, *event, out),
            Input::Network(view) => {
                if let Some(networks) = &mut self.networks {
                    self.expected.extend(view.all.iter().chain([&view.id]));
                    networks.retain(|it| it.id != view.id);
                    networks.push(*view);
                    self.review_files(now, out);
                }
            }
            Input::Loans(query) => {
                let loans = self.loans.values().filter_map(Loan::shown).collect();
                let answer = Box::new(control::Answer::Loans(loans));
                out.tell(Message::Control(control::Command::Answer { query, answer }));
            }
            Input::Terms(terms) => {
                self.terms = Some(terms);
                if terms.memory.unwrap_or(0) < self.lent_openly() {
                    sometimes!(true, "stage host: the user takes memory back");
                    self.refuse(|loan| loan.bytes > 0, &Refusal::TakenBack, out);
                }
                if terms.memory.is_none() {
                    let has_offer = |it: &Loan| it.is_admitted() && it.phase != Phase::Inspecting;
                    self.refuse(has_offer, &Refusal::TakenBack, out);
                }
            }
        }
    }

    fn on_link(
        &mut self,
        now: Mono,
        link: Token,
        event: stage_link::Event<ToHelper>,
        out: &mut Outbox,
    ) {
        let loan = self.loans.get_mut(&link).filter(|it| it.is_open());
        match (event, loan) {
            (stage_link::Event::Closed(_), Some(loan)) => loan.end(None, out),
            (stage_link::Event::Sent, Some(loan)) => loan.on_sent(),
            (stage_link::Event::Frame(frame), Some(loan)) => {
                let is_ask = matches!(frame, ToHelper::Ask(_));
                if let Err(why) = loan.on_frame(now, frame, out) {
                    loan.refuse(&why, out);
                } else if is_ask {
                    // The owner has abandoned its earlier connection and needs that memory.
                    let (owner, model) = (loan.owner, loan.model());
                    let earlier = self.loans.range_mut(..link).map(|(_, it)| it);
                    for earlier in earlier.filter(|it| it.owner == owner && it.model() == model) {
                        earlier.refuse(&Refusal::Replaced, out);
                    }
                }
            }
            // An earlier `Close` may have been lost.
            (stage_link::Event::Frame(_), None) => {
                out.tell(stage_link::Command::Close(Link(End::Helper, link)).into());
            }
            (stage_link::Event::Closed(_) | stage_link::Event::Sent, None) => {}
        }
    }

    fn on_runner(&mut self, now: Mono, event: Event, out: &mut Outbox) {
        match event {
            Event::Ready(reset, stored) if reset == self.reset => {
                self.is_ready = true;
                self.files.on_listed(&stored);
                self.review_files(now, out);
            }
            Event::Ready(..) => {}
            Event::Stored(stored) => self.files.on_listed(&stored),
            Event::Ended(link) => {
                self.loans.remove(&link);
                self.review_files(now, out);
            }
            Event::Worked(link, outcome) => self.on_outcome(now, link, outcome, out),
        }
    }

    fn on_outcome(&mut self, now: Mono, link: Token, outcome: Outcome, out: &mut Outbox) {
        // In a survey (no model), the owner's own loans count as available memory.
        let survey = self
            .loans
            .get(&link)
            .filter(|it| it.model() == Some(Ask::NO_MODEL));
        let survey = survey
            .filter(|it| it.phase == Phase::Inspecting)
            .map(|it| it.owner);
        let others = self.loans.values().filter(|it| Some(it.owner) != survey);
        let budget = Budget {
            limit: self.terms.and_then(|terms| terms.memory),
            lent: others.map(|loan| loan.bytes).sum(),
        };
        let Some(loan) = self.loans.get_mut(&link).filter(|it| it.is_open()) else {
            return;
        };
        if let (Phase::Measuring(sample), Outcome::Measured(speed @ 1..)) = (loan.phase, &outcome) {
            self.speed = Some(Speed {
                sample,
                bytes_per_second: *speed,
            });
        }
        // On Windows, even a stage from a local model file is written to disk.
        let may_write = matches!(outcome, Outcome::Found(_));
        if let Err(why) = loan.on_outcome(now, outcome, budget, out) {
            loan.refuse(&why, out);
        } else if may_write {
            self.files.add(loan.owner);
            self.review_files(now, out);
        }
    }

    fn review_files(&mut self, now: Mono, out: &mut Outbox) {
        let is_complete = |all: &&[NetworkView]| all.len() == self.expected.len();
        if let Some(networks) = self.networks.as_deref().filter(is_complete) {
            let has_loan = |owner| {
                self.loans
                    .values()
                    .any(|it| it.is_open() && it.owner == owner)
            };
            let left = self.files.review(now, networks, has_loan);
            self.refuse(|loan| left.contains(&loan.owner), &Refusal::Removed, out);
        }
    }

    /// Total bytes lent, including loans that are ending.
    fn lent(&self) -> u64 {
        self.loans.values().map(|loan| loan.bytes).sum()
    }

    fn lent_openly(&self) -> u64 {
        let open = self.loans.values().filter(|loan| loan.is_open());
        open.map(|loan| loan.bytes).sum()
    }

    fn refuse(&mut self, such: impl Fn(&Loan) -> bool, why: &Refusal, out: &mut Outbox) {
        for loan in self.loans.values_mut().filter(|loan| such(loan)) {
            loan.refuse(why, out);
        }
    }

    /// Whether lending to this loan's owner is currently allowed, or `None` if not yet known.
    fn is_allowed(&self, loan: &Loan) -> Option<bool> {
        if self.terms?.is_held {
            return Some(false);
        }
        let views = self.networks.iter().flatten();
        let views = Vec::from_iter(views.filter(|it| loan.networks.contains(&it.id)));
        let is_open = views.iter().any(|it| it.sharing.is_open);
        (is_open || views.len() == loan.networks.len()).then_some(is_open)
    }

    /// Whether to admit a waiting loan now. Fails if the loan must be refused.
    fn judge(&self, now: Mono, loan: &Loan) -> Result<bool, Refusal> {
        let is_allowed = self.is_allowed(loan);
        if is_allowed == Some(false) && loan.phase != Phase::Connected {
            return Err(Refusal::NotNow);
        }
        let Phase::Waiting(until) = loan.phase else {
            return Ok(false);
        };
        let is_known = self.is_ready && is_allowed.is_some();
        let is_earlier = |it: &Loan| {
            it.phase == Phase::Ending && it.owner == loan.owner && it.model() == loan.model()
        };
        let is_free = !self.loans.values().any(is_earlier) && !self.files.is_removing(loan.owner);
        match until <= now {
            true if !is_known => Err(Refusal::Starting),
            true => Ok(true),
            false => Ok(is_known && is_free),
        }
    }

    /// Sends offers whose speed is known and starts the next measurement.
    fn measure(&mut self, now: Mono, out: &mut Outbox) {
        let is_measuring = |loan: &Loan| matches!(loan.phase, Phase::Measuring(_));
        let mut is_busy = self.loans.values().any(is_measuring);
        for loan in self.loans.values_mut() {
            let Phase::Queued(sample) = loan.phase else {
                continue;
            };
            if let Some(known) = self.speed.filter(|known| known.sample == sample) {
                loan.make_offer(now, known.bytes_per_second, out);
            } else if !std::mem::replace(&mut is_busy, true) {
                loan.measure(sample, out);
            }
        }
    }

    /// Reports usage to the lender. Heartbeats wake this actor often enough for that.
    fn report(&mut self, now: Mono, out: &mut Outbox) {
        let is_due = now.since(self.reported) >= REPORT_EVERY;
        for loan in self.loans.values_mut().filter(|it| is_due || !it.is_open()) {
            let Some(model) = loan.model().filter(|_| loan.used != Used::default()) else {
                continue;
            };
            let report = lender::Report {
                network: None,
                work: lender::Work::Stages,
                account: Account::Helping,
                model,
                node: loan.owner,
                used: std::mem::take(&mut loan.used),
                is_last: false,
                milestone: None,
                is_passage: false,
            };
            out.tell(Message::Lender(lender::Input::Report(report.into())));
            self.reported = now;
        }
    }

    /// Drops admitted loans. The next `Reset` frees their memory; lending resumes after its reply.
    fn lose_runner(&mut self, out: &mut Outbox) {
        self.is_ready = false;
        for (_, mut loan) in self.loans.extract_if(.., |_, loan| loan.is_admitted()) {
            loan.refuse(&Refusal::Failed("its engine has restarted".to_owned()), out);
        }
    }

    fn on_returned(&mut self, message: &Message, why: ReturnReason, out: &mut Outbox) {
        if let Message::Transport(transport::Command::Stage(command)) = message {
            let link = command.link().map(|Link(_, link)| link);
            if let Some(loan) = link.and_then(|link| self.loans.get_mut(&link)) {
                loan.end(None, out);
            }
        } else if why.is_full() && message.to() == Address::StageRunner {
            self.lose_runner(out);
        }
    }

    /// Runs at the end of every step.
    fn advance(&mut self, time: Now, out: &mut Outbox) {
        let now = time.mono;
        let open = self.loans.iter().filter(|(_, loan)| loan.is_open());
        let verdicts = Vec::from_iter(open.map(|(link, loan)| (*link, self.judge(now, loan))));
        for (link, verdict) in verdicts {
            let Some(loan) = self.loans.get_mut(&link) else {
                continue;
            };
            match verdict.and_then(|admits| loan.keep_alive(now, out).map(|()| admits)) {
                Ok(true) => loan.admit(out),
                Ok(false) => {}
                Err(why) => loan.refuse(&why, out),
            }
        }
        self.measure(now, out);
        self.report(now, out);
        self.loans.retain(|_, loan| loan.phase != Phase::Over);
        if self.terms.is_some_and(|terms| terms.memory.is_none()) {
            self.files.remove_all(now);
        }
        self.files.advance(now, out);
        // Subscribe to the networks only when needed, as a community has a thousand members.
        let is_needed = !self.loans.is_empty() || !self.files.is_empty();
        if is_needed && self.networks.is_none() {
            self.networks = Some(Vec::new());
            self.follow(time, Address::Observer, out);
        } else if !is_needed && self.networks.take().is_some() {
            out.tell(Message::Observer(observer::Input::Unfollow(
                Follower::StageHost,
            )));
        }
    }
}

impl Machine for StageHost {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        self.on_input(now.mono, input, out);
        self.advance(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                self.reset = Token(incarnation.n << 32);
                for who in [Address::Transport, Address::StageRunner, Address::Lender] {
                    self.follow(now, who, out);
                }
                out.tell(stage_link::Command::Reset(End::Helper).into());
            }
            Signal::Down { .. } => {}
            Signal::Returned { message, why } => self.on_returned(&message, why, out),
        }
        self.advance(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        who != Address::Control
    }

    fn resends(&self, message: &Message) -> bool {
        self.follows(message.to())
            && !matches!(message, Message::Transport(transport::Command::Stage(_)))
    }

    fn lose(&mut self, _now: Now, who: Address, _why: &Exit, out: &mut Outbox) {
        if who == Address::Transport {
            self.loans.values_mut().for_each(|it| it.end(None, out));
        } else if who == Address::StageRunner {
            self.lose_runner(out);
        }
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::AttachStageHost));
        } else if who == Address::StageRunner {
            self.lose_runner(out);
            self.reset = Token(self.reset.0 + 1);
            out.tell(Message::StageRunner(stage_runner::Command::Reset(
                self.reset,
            )));
        } else if who == Address::Observer && self.networks.is_some() {
            out.tell(Message::Observer(observer::Input::Follow(
                Follower::StageHost,
            )));
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        let loans = self.loans.values().filter_map(Loan::due).min();
        Deadline::earliest([
            Deadline::at(loans, "an owner needs a sign of life"),
            Deadline::at(self.files.due(), "delete stages"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.advance(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: match self.lent() {
                _ if !self.is_ready => "starting",
                0 => "idle",
                _ => "helping",
            },
            facts: vec![
                ("loans", self.loans.len().to_string()),
                ("lent", split::size(self.lent())),
            ],
        }
    }

    fn invariants(&self) {
        assert!(self.loans.len() <= LOANS_MAX, "too many loans");
        let limit = self.terms.filter(|terms| !terms.is_held);
        let limit = limit.and_then(|terms| terms.memory).unwrap_or(0);
        assert!(
            self.lent_openly() <= limit,
            "more is lent than the user allows"
        );
    }
}
