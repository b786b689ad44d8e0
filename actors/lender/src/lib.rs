//! Lender: access control and per-account usage for this computer.
//!
//! # Role
//! The only writer of the owner's rules, the named keys and the ledger. It admits members' jobs and
//! requests from keys and guests, meters their usage, and decides whether the computer is idle. The
//! owner's own requests are metered but never wait for admission.
//!
//! # Inputs
//! `lender::Input`: admissions and reports from the gateway and from streams, reports from the
//! stage host, commands from the control socket, answers from its store and its idle probe. For
//! limits and keys, records from the gossip stores and members from the observer. `Down` of the
//! gateway, the transport, the observer, its store, and each stream that has a tab.
//!
//! # Output
//! A verdict for each admission, and a denial for admitted work that a rule change forbids before
//! it starts. On each change: the lending state to the publishers, the transport, the
//! stage host, the router and the store; the keys to access; their settings to the waker and the
//! locator. To the store: one load or save at a time. To a network's gossip store, at most every
//! two seconds: the local usage of each person with a network-wide limit.
//!
//! Admissions wait while the lender is *loading*, are denied while it is *closed*, and are
//! evaluated once it is *open*. It then stays open with its current rules, even if their file
//! becomes unreadable.
//!
//! | input            | in phase        | next phase |
//! |------------------|-----------------|------------|
//! | rules loaded     | loading, closed | open       |
//! | rules unreadable | loading         | closed     |
//! | store down       | loading         | closed     |
//!
//! # Invariants
//! Nothing is admitted before the rules and the day's usage are loaded. A change takes effect
//! before it is acknowledged, and is reported as stored only once written. Running work is never
//! interrupted. An idle lender has no deadline, unless `when_idle` needs the probe.
//!
//! # Failure
//! The lender itself never fails. If its store is down, it keeps its current rules and retries
//! every second. Without an idle measurement the computer counts as in use.
//!
//! # After restart
//! It reloads the rules and the usage, losing up to five seconds of usage. Running work is still
//! metered, because each report names its account, but holds no reservation. Network-wide counts
//! resume from the last published values, or else from the stored usage.

mod admissions;
mod claims;
mod idle;
mod networks;
mod storage;
mod subscribers;
#[cfg(test)]
mod tests;

use admissions::Admissions;
use idle::Idle;
use kernel::{Ctx, Deadline, Exit, Failure, Machine, Outbox, Signal, View};
use lending::{Account, Ledger, Lending};
use messages::lender::{Input, Model, Status, Work};
use messages::ports::lending_store::{Loaded, Saved, StoreError, Terms};
use messages::ports::{control, idle_probe};
use messages::{Address, Hold, MemberFact, Message, Micros, Mono, NetworkView, Now, QueryId};
use networks::Networks;
use serde::{Deserialize, Serialize};
use storage::{Lost, Query, Storage};
use subscribers::{DRIVERS, Subscribers};

/// Decides who may use this computer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Lender {
    lending: Lending,
    phase: Phase,
    admissions: Admissions,
    storage: Storage,
    idle: Idle,
    subscribers: Subscribers,
    networks: Networks,
    /// Until then a starting entry waits for its network's keys. A list without them would end
    /// their running answers.
    keys_due: Option<Mono>,
}

/// A gossip store sends its records once it has loaded, but nothing if it has none.
const RECORDS_WAIT: Micros = Micros::from_millis(1_500);
/// Only a failing roster takes this long to report the members.
const MEMBERS_WAIT: Micros = Micros::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// The first load is in progress. Admissions wait for it.
    Loading,
    /// The rules could not be read yet, so admissions are denied.
    Closed,
    Open,
}

impl Lender {
    /// Creates a lender with no rules loaded.
    #[must_use]
    pub fn new(_ctx: Ctx) -> Self {
        Self {
            lending: Lending {
                ledger: Ledger::with_storage(),
                // Assume the computer is in use until measured.
                is_in_use: true,
                ..Lending::default()
            },
            phase: Phase::Loading,
            admissions: Admissions::default(),
            storage: Storage::default(),
            idle: Idle::default(),
            subscribers: Subscribers::default(),
            networks: Networks::default(),
            keys_due: None,
        }
    }

    fn on_models(&mut self, models: Vec<Model>) {
        self.lending.contexts = models.iter().map(|it| (it.id, it.context)).collect();
        self.storage.remember(models);
    }

    fn on_network(&mut self, now: Now, view: &NetworkView, out: &mut Outbox) {
        let lending = &mut self.lending;
        let owners = view.members.members.iter().filter(|it| it.rank.is_owner());
        // A former member would not hear of revocations.
        let issuers = owners.clone().filter(|_| !view.members.is_out);
        lending
            .network_wide
            .set_key_issuers(view.id, issuers.map(|it| it.node).collect());
        (lending.network_wide)
            .suspend_keys(view.id, view.sharing.suspended == messages::Suspended::All);
        // Include departed owners, or another owner's older limit would take effect again.
        let departed = view.members.departed.iter().copied();
        let owners = owners.map(|it| it.node).chain(departed).collect();
        lending.network_wide.set_owners(view.id, owners);
        let members = view.members.members.iter().map(|it| it.node);
        lending.network_wide.set_members(view.id, members.collect());
        let person = |it: &MemberFact| (it.node, Account::Person(it.account.folded()).name());
        let persons = view.members.members.iter().map(person);
        lending.network_wide.set_persons(view.id, persons.collect());
        (lending.network_wide).set_hosts(view.id, &view.members.members);
        let me = view.members.members.first();
        self.admissions.set_owner(view.id, me.map(|it| &it.account));
        self.review(now, out);
    }

    fn on_loaded(&mut self, now: Now, loaded: Loaded, out: &mut Outbox) {
        let Some(queries) = self.storage.loaded(loaded.token) else {
            return;
        };
        for stored in loaded.days {
            if stored.day == self.lending.ledger.day() {
                self.lending.network_wide.load(stored.day, &stored.rows);
            }
            self.lending.ledger.load(stored.day, stored.rows);
        }
        match loaded.rules {
            Ok(rules) => {
                if self.storage.adopts(loaded.is_unsaved) {
                    self.lending.rules = rules;
                }
                if std::mem::replace(&mut self.phase, Phase::Open) != Phase::Open {
                    self.keys_due = Some(now.mono + RECORDS_WAIT);
                }
                self.apply(now, queries, out);
            }
            Err(error) => self.on_unreadable(now, &queries, &error, out),
        }
    }

    /// Rejects all changes, which would overwrite a file that the user may want to repair.
    fn on_unreadable(&mut self, now: Now, all: &[Query], error: &StoreError, out: &mut Outbox) {
        if self.phase != Phase::Open {
            self.phase = Phase::Closed;
            self.storage.back_off(now.mono);
        }
        for query in all {
            answer(query.id, Err(error.clone()), out);
        }
        self.enforce(now, out);
    }

    /// Applies changes immediately, and acknowledges them once the write finishes.
    fn apply(&mut self, now: Now, queries: Vec<Query>, out: &mut Outbox) {
        let changes = queries.iter().flat_map(|query| &query.changes);
        changes.for_each(|change| self.lending.rules.apply(change.clone()));
        let Lending {
            rules,
            network_wide,
            ..
        } = &mut self.lending;
        network_wide.set_entry(rules.entry);
        network_wide.set_invitees(&rules.invitees);
        // A revocation must not wait.
        self.keys_due
            .take_if(|_| queries.iter().any(|it| !it.changes.is_empty()));
        self.idle.enable(now.mono, self.lending.rules.when_idle);
        self.enforce(now, out);
        let ready = self.storage.save(now.mono, queries, &mut self.lending, out);
        self.answer_all(&ready, &Ok(()), out);
    }

    fn on_saved(&mut self, now: Now, saved: &Saved, out: &mut Outbox) {
        let ledger = &mut self.lending.ledger;
        let queries = self.storage.saved(now.mono, saved, ledger);
        self.answer_all(&queries, &saved.usage, out);
    }

    fn answer_all(&self, all: &[Query], usage: &Result<(), StoreError>, out: &mut Outbox) {
        for query in all {
            let failed = usage.as_ref().err().filter(|_| query.saves_usage);
            let status = failed.cloned().map_or_else(|| Ok(self.status()), Err);
            answer(query.id, status, out);
        }
    }

    fn status(&self) -> Status {
        Status {
            rules: self.lending.rules.clone(),
            is_unsaved: self.storage.has_unsaved_rules(),
            is_idle_unknown: self.idle.is_unknown(),
            networks: self.lending.network_wide.report(self.lending.ledger.day()),
        }
    }

    /// Handles a store crash or timeout. Changes are still applied, because pausing must always
    /// work.
    fn on_store_lost(&mut self, now: Now, out: &mut Outbox) {
        let error = StoreError::Unreachable;
        let Lost { unapplied, applied } = self.storage.lost(now.mono, &mut self.lending.ledger);
        self.answer_all(&applied, &Err(error.clone()), out);
        if self.phase == Phase::Open {
            self.apply(now, unapplied, out);
        } else {
            self.on_unreadable(now, &unapplied, &error, out);
        }
    }

    /// Notifies subscribers of changes and re-evaluates all pending work.
    fn enforce(&mut self, now: Now, out: &mut Outbox) {
        self.lending.is_in_use = self.idle.is_in_use();
        if self.phase == Phase::Open {
            let terms = Terms {
                is_held: self.lending.is_held(),
                memory: self.lending.rules.memory,
            };
            let hold = match self.lending.rules.is_paused {
                true => Hold::Paused,
                false => Hold::InUse,
            };
            // Disable wake-up if idleness is unknown: the computer would wake only to refuse the
            // request.
            let can_lend = !self.idle.is_unknown();
            (self.subscribers).set_switches(&self.lending.rules, can_lend, out);
            self.subscribers.set_terms(terms, hold, out);
            self.review(now, out);
        } else {
            self.subscribers
                .set_terms(Terms::NOTHING, Hold::NoRules, out);
            self.admissions.deny_waiting(out);
        }
    }

    fn on_down(&mut self, now: Now, who: Address, out: &mut Outbox) {
        let lending = &mut self.lending;
        if let Address::Stream(stream) = who {
            return (self.admissions).close(now.wall, Work::Job(stream), lending, out);
        }

        if who == Address::LendingStore && self.storage.is_busy() {
            self.on_store_lost(now, out);
        }
    }

    /// Runs after every step: starts the next load or save, if one is due.
    fn advance(&mut self, now: Now, out: &mut Outbox) {
        self.lending.ledger.turn_to(now.wall);
        let is_open = self.phase == Phase::Open;
        self.storage.advance(now, is_open, &mut self.lending, out);
        self.networks.advance(now.mono, &mut self.lending, out);
    }

    /// Re-evaluates pending work after a rule, a key or a count changes.
    fn review(&mut self, now: Now, out: &mut Outbox) {
        if self.phase == Phase::Open {
            let lacks_keys = self.lending.network_wide.lacks_keys();
            self.keys_due.take_if(|at| !lacks_keys || *at <= now.mono);
            if self.keys_due.is_none() {
                self.subscribers.set_keys(&self.lending, out);
            }
            self.admissions.review_all(now.wall, &mut self.lending, out);
        }
    }
}

fn answer(query: QueryId, status: Result<Status, StoreError>, out: &mut Outbox) {
    let answer = Box::new(control::Answer::Rules(Box::new(status)));
    out.tell(Message::Control(control::Command::Answer { query, answer }));
}

impl Machine for Lender {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let (admissions, lending) = (&mut self.admissions, &mut self.lending);
        match input {
            Input::Admit(admit) => match self.phase {
                Phase::Loading => admissions.enqueue(*admit, out),
                Phase::Closed => admissions::deny_unavailable(admit.work, out),
                Phase::Open => admissions.admit(now.wall, *admit, lending, out),
            },
            Input::Report(report) => admissions.report(now.wall, *report, lending, out),
            Input::Close(work) => admissions.close(now.wall, work, lending, out),
            Input::Models(models) => self.on_models(models),
            Input::Attach(network) => self.subscribers.attach(Address::Publisher(network), out),
            Input::AttachAccess => self.subscribers.attach(Address::Access, out),
            Input::AttachWaker => self.subscribers.attach(Address::Waker, out),
            Input::AttachPlacer => self.subscribers.attach(Address::Placer, out),
            Input::AttachLocator => self.subscribers.attach(Address::Locator, out),
            Input::AttachStageHost => self.subscribers.attach(Address::StageHost, out),
            Input::Admin {
                query: id,
                changes,
                saves_usage,
            } => {
                let query = Query {
                    id,
                    changes,
                    saves_usage,
                };
                if !self.storage.enqueue(now.mono, query) {
                    answer(id, Err(StoreError::Unreachable), out);
                }
            }
            Input::Loaded(loaded) => self.on_loaded(now, *loaded, out),
            Input::Saved(saved) => self.on_saved(now, &saved, out),
            Input::Sample(sample) => {
                self.idle.take(now, sample);
                self.enforce(now, out);
            }
            Input::Records(records) => {
                let today = lending.ledger.turn_to(now.wall);
                if records.is_all && lending.rules.entry.is_none_or(|it| it == records.network) {
                    self.keys_due = self.keys_due.and(Some(now.mono + MEMBERS_WAIT));
                }
                lending.network_wide.take_records(today, *records);
                self.review(now, out);
            }
            Input::Network(view) => self.on_network(now, &view, out),
            Input::Flush => {
                self.networks.is_stopping = true;
                self.storage.flush(lending, out);
            }
        }
        self.advance(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                self.storage.start(incarnation.n);
                DRIVERS
                    .into_iter()
                    .for_each(|who| self.follow(now, who, out));
            }
            Signal::Down { who, .. } => self.on_down(now, who, out),
            Signal::Returned { message, why } => {
                let who = message.to();
                if !why.is_full() && !self.follows(who) {
                    // It attaches again when it restarts, and a gossip store resends its records.
                    self.subscribers.detach(who);
                } else if let Address::GossipStore(network) = who {
                    self.lending.network_wide.touch(network);
                }
                if self.storage.is_current(&message) {
                    self.on_store_lost(now, out);
                }
            }
        }
        self.advance(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        DRIVERS.contains(&who) || matches!(who, Address::Router | Address::Observer)
    }

    fn resends(&self, message: &Message) -> bool {
        self.follows(message.to()) || self.subscribers.is_attached(message.to())
    }

    fn lose(&mut self, now: Now, who: Address, _why: &Exit, out: &mut Outbox) {
        if who == Address::Gateway {
            (self.admissions).close_requests(now.wall, &mut self.lending, out);
        }
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Observer {
            return networks::subscribe(out);
        }
        self.subscribers.tell(who, out);
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            self.storage.deadline(),
            self.idle.deadline(),
            self.networks.deadline(),
            Deadline::at(self.keys_due, "the network's keys are late"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.storage.is_late(now.mono) {
            self.on_store_lost(now, out);
        }
        if self.keys_due.is_some() {
            self.review(now, out);
        }
        if self.idle.take_due(now.mono) {
            out.tell(Message::IdleProbe(idle_probe::Command::Measure));
            self.enforce(now, out);
        }
        self.advance(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let rules = &self.lending.rules;
        View {
            phase: match self.phase {
                Phase::Loading => "loading",
                Phase::Closed => "rules unreadable",
                Phase::Open if rules.is_paused => "paused",
                Phase::Open if self.lending.is_held() => "in use",
                Phase::Open => "lending",
            },
            facts: vec![
                ("admitted", self.admissions.admitted().to_string()),
                ("waiting", self.admissions.waiting().to_string()),
                ("keys", rules.keys.len().to_string()),
                (
                    "unsaved rules",
                    self.storage.has_unsaved_rules().to_string(),
                ),
            ],
        }
    }

    fn invariants(&self) {
        let is_open = self.phase == Phase::Open;
        let admitted = self.admissions.admitted();
        assert!(is_open || admitted == 0, "work was admitted without rules");
    }
}
