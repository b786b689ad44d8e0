//! Steward: changes of membership that take several steps.
//!
//! # Role
//! Removes members, hands a network over and names co-owners. Each such change gives new tickets
//! to some members and then revokes old ones, by queries to the network's roster. The steward is
//! the only writer of the table of unfinished changes. It also decides when a community that does
//! not let this node in is asked again.
//!
//! # Inputs
//! `steward::Input`: changes from the control socket, answers of rosters and of the store, networks
//! from the observer. `Down` of the observer.
//!
//! # Output
//! One answer for each change, and `Readmit`, to the control socket. Each change takes these steps.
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
//! Nothing is revoked before each member who stays was offered its ticket. A row is deleted only
//! when its revocations are durable or refused. A full disk delays no revocation. A replacement
//! ticket has no more rights, and no later expiry, than the one that it replaces.
//!
//! # Failure
//! None of its own. A query or a write without an answer is repeated. If the roster refuses a new
//! ticket while the user waits, the change ends before anything is revoked.
//!
//! # After restart
//! It reads the unfinished changes, waits up to 15 s for the members who stay, and goes on. Nobody
//! waits for the answer then, so members who got no ticket are named in the log.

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

/// Changes underway: as many as the control socket has connections.
const CHANGES_MAX: usize = 32;
/// The wait for the store's rows before it is asked again.
const LOAD_WAIT: Micros = Micros::from_secs(5);

/// The changes of membership of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Steward {
    /// By the name of their rows.
    changes: BTreeMap<Bytes, Progress>,
    networks: BTreeMap<NetworkId, Network>,
    /// The names of this incarnation's rows begin with these bytes.
    prefix: Vec<u8>,
    /// The last number of a query, a write or a row.
    last: Token,
}

#[derive(Debug, Serialize, Deserialize)]
struct Network {
    view: Option<NetworkView>,
    /// When the store is asked for its rows; `None` once it has answered.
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
    /// A steward that has read nothing yet.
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
            // A damaged row is an empty change, which deletes it.
            let change = change.unwrap_or(Change {
                network: id,
                renewals: messages::List::new(),
                revocations: messages::List::new(),
            });
            let progress = Progress::resume(now, key.row.clone(), change);
            self.changes.insert(key.row, progress);
        }
    }

    /// Ends each step.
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
