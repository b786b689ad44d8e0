//! Steward: carries out multi-step membership changes.
//!
//! # Role
//! Removes members, transfers networks and appoints co-owners. Each change issues new tickets to
//! some members and then revokes the old ones, through queries to the network's roster. The steward
//! is the sole writer of the table of unfinished changes. It also schedules readmission attempts
//! when a community refuses this node.
//!
//! # Inputs
//! `steward::Input`: changes from the control socket, replies from rosters and the store, and
//! networks from the observer. `Down` for the observer.
//!
//! # Output
//! To the control socket: one reply per change, and `Readmit`. Each change follows these steps:
//!
//! ```text
//! store the row ▶ Invite, Renew… ▶ wait until they are taken ▶ TicketRevoke… ▶ delete the row
//! ```
//!
//! | input                | in phase | next phase |
//! |----------------------|----------|------------|
//! | change               | idle     | changing   |
//! | unfinished row read  | idle     | changing   |
//! | last row is deleted  | changing | idle       |
//!
//! # Invariants
//! Nothing is revoked until every remaining member has been offered its new ticket. A row is
//! deleted only once its revocations are durable or refused. A full disk never delays a revocation.
//! A replacement ticket never has more rights or a later expiry than the original.
//!
//! # Failure
//! The steward itself does not fail. Unanswered queries and writes are retried. If the roster
//! refuses a new ticket while the user is waiting, the change aborts before revoking anything.
//!
//! # After restart
//! It loads unfinished changes, waits up to 15 s for the remaining members, and resumes. No caller
//! is waiting by then, so members left without a ticket are logged.

mod progress;
mod readmission;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use kernel::{Ctx, Deadline, Failure, Machine, Outbox, Signal, View, sometimes};
use messages::ports::control::{self, Answer};
use messages::ports::store::{self, Asker, Item};
use messages::steward::{self, Change, Error, Input, RosterAnswer, Seed};
use messages::{
    Address, Follower, Label, Message, Micros, Mono, NetworkId, NetworkView, Now, QueryId, Token,
    observer, roster,
};
use progress::{Progress, Step};
use readmission::Readmission;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum concurrent changes, equal to the control socket's connection limit.
const CHANGES_MAX: usize = 32;
/// Retry timeout for loading rows from the store.
const LOAD_WAIT: Micros = Micros::from_secs(5);

/// Manages one node's membership changes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Steward {
    /// Keyed by row name.
    changes: BTreeMap<Bytes, Progress>,
    networks: BTreeMap<NetworkId, Network>,
    /// Prefix of the row names created by this incarnation.
    prefix: Vec<u8>,
    /// The last id issued for a query, write or row.
    last: Token,
}

#[derive(Debug, Serialize, Deserialize)]
struct Network {
    view: Option<NetworkView>,
    /// When to request the rows from the store, or `None` once loaded.
    load_at: Option<Mono>,
    readmission: Readmission,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            view: None,
            load_at: Some(Mono(0)),
            readmission: Readmission::default(),
        }
    }
}

impl Steward {
    /// Creates a steward with no changes loaded.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        let networks = seed.networks.into_iter();
        Self {
            networks: networks.map(|id| (id, Network::default())).collect(),
            ..Self::default()
        }
    }

    fn on_input(&mut self, now: Mono, input: Input, out: &mut Outbox) {
        match input {
            Input::Change(query, change) => self.begin(now, query, *change, out),
            Input::Network(view) => {
                let network = self.networks.entry(view.id).or_default();
                network.readmission.on_standing(now, view.standing);
                network.view = Some(*view);
            }
            Input::Roster(query, answer) => self.on_roster(now, query, answer, out),
            Input::Loaded(network, rows) => self.on_loaded(now, network, rows),
            Input::Committed(token) => self.on_written(now, token, true, out),
            Input::CommitFailed(token) => self.on_written(now, token, false, out),
        }
    }

    fn begin(&mut self, now: Mono, query: QueryId, change: Change, out: &mut Outbox) {
        if self.changes.len() >= CHANGES_MAX {
            return answer(query, Err(Error::Busy), out);
        }
        self.last.0 += 1;
        let row = Bytes::from([&self.prefix[..], &self.last.0.to_be_bytes()].concat());
        let mut step = Step::new(now, &mut self.last, out);
        let progress = Progress::begin(row.clone(), query, change, &mut step);
        self.changes.insert(row, progress);
    }

    fn on_roster(&mut self, now: Mono, query: QueryId, answer: RosterAnswer, out: &mut Outbox) {
        let mut all = self.changes.values_mut();
        if let Some(progress) = all.find(|it| it.awaited().map(steward::query) == Some(query)) {
            progress.on_roster(answer, &mut Step::new(now, &mut self.last, out));
        }
    }

    fn on_written(&mut self, now: Mono, token: Token, is_durable: bool, out: &mut Outbox) {
        let mut all = self.changes.values_mut();
        if let Some(progress) = all.find(|it| it.awaited() == Some(token)) {
            progress.on_written(is_durable, &mut Step::new(now, &mut self.last, out));
        }
    }

    fn on_loaded(&mut self, now: Mono, id: NetworkId, rows: Vec<Item>) {
        let network = self.networks.get_mut(&id);
        if network.and_then(|it| it.load_at.take()).is_none() {
            return;
        }
        let is_earlier = |(key, _): &Item| !key.row.starts_with(&self.prefix);
        for (key, value) in rows.into_iter().filter(is_earlier) {
            sometimes!(true, "steward: an interrupted change goes on");
            let change = messages::read_whole(&value).filter(|it: &Change| it.network == id);
            // Treat a corrupt row as an empty change, which deletes the row.
            let change = change.unwrap_or(Change {
                network: id,
                renewals: messages::List::new(),
                revocations: messages::List::new(),
            });
            let progress = Progress::resume(now, key.row.clone(), change);
            self.changes.insert(key.row, progress);
        }
    }

    /// Runs at the end of every step.
    fn advance(&mut self, now: Mono, out: &mut Outbox) {
        for (id, network) in &mut self.networks {
            if network.load_at.is_some_and(|at| at <= now) {
                network.load_at = Some(now + LOAD_WAIT);
                out.tell(Message::Store(store::Command::Load(Asker::Steward(*id))));
            }
            if network.readmission.take_due(now) {
                out.tell(Message::Control(control::Command::Readmit(*id)));
            }
        }
        let mut step = Step::new(now, &mut self.last, out);
        for progress in self.changes.values_mut() {
            let network = self.networks.get(&progress.network());
            progress.advance(network.and_then(|it| it.view.as_ref()), &mut step);
        }
        self.changes.retain(|_, progress| !progress.is_over());
    }
}

fn answer(query: QueryId, answer: steward::Answer, out: &mut Outbox) {
    let answer = Box::new(Answer::Steward(Box::new(answer)));
    out.tell(Message::Control(control::Command::Answer { query, answer }));
}

impl Machine for Steward {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        self.on_input(now.mono, input, out);
        self.advance(now.mono, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                self.prefix = [incarnation.boot, incarnation.n]
                    .map(u64::to_be_bytes)
                    .concat();
                self.last = Token(incarnation.n << 32);
                self.follow(now, Address::Observer, out);
            }
            Signal::Down { .. } => {}
            Signal::Returned { message, .. } => {
                if let Message::Roster(_, roster::Input::Admin { query, .. }) = *message {
                    let why = Label::truncated(&Error::NoNetwork.to_string());
                    self.on_roster(now.mono, query, RosterAnswer::Later(why), out);
                } else if let Message::Store(store::Command::Commit { token, .. }) = *message {
                    self.on_written(now.mono, token, false, out);
                }
            }
        }
        self.advance(now.mono, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        who == Address::Observer
    }

    fn resync(&mut self, _now: Now, _who: Address, out: &mut Outbox) {
        let follow = observer::Input::Follow(Follower::Steward);
        out.tell(Message::Observer(follow));
    }

    fn deadline(&self) -> Option<Deadline> {
        let networks = || self.networks.values();
        let changes = self.changes.values().map(Progress::due);
        let loads = networks().filter_map(|it| it.load_at);
        let readmissions = networks().filter_map(|it| it.readmission.due());
        Deadline::earliest([
            Deadline::at(changes.min(), "the next step of a change"),
            Deadline::at(loads.min(), "read unfinished changes"),
            Deadline::at(readmissions.min(), "ask a community again"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.advance(now.mono, out);
        Ok(())
    }

    fn view(&self) -> View {
        let networks = self.networks.values();
        let closed = networks.filter(|it| it.readmission.due().is_some());
        let steps: Vec<&str> = self.changes.values().map(Progress::step_name).collect();
        View {
            phase: if steps.is_empty() { "idle" } else { "changing" },
            facts: vec![
                ("changes", steps.len().to_string()),
                ("steps", steps.join(", ")),
                ("closed communities", closed.count().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        self.changes.values().for_each(Progress::invariants);
    }
}
