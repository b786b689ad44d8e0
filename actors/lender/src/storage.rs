//! Schedules the lender's loads and saves, and holds the commands that wait for them.
//!
//! One operation runs at a time. A command is applied after a load, because a user may have edited
//! the file, and answered after the save that follows.

use kernel::{Deadline, Outbox};
use lending::{Change, Ledger, Lending};
use messages::lender::Model;
use messages::ports::lending_store::{Command, DayRows, Save, Saved};
use messages::{Message, Micros, ModelId, Mono, Now, QueryId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A command from the owner.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Query {
    pub(crate) id: QueryId,
    pub(crate) changes: Vec<Change>,
    pub(crate) saves_usage: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Storage {
    tokens: u64,
    running: Option<Operation>,
    /// Commands waiting for the next load.
    queries: Vec<Query>,
    has_unsaved_rules: bool,
    /// When to save changed usage.
    save_at: Option<Mono>,
    /// The end of the backoff after a failure. Only a command starts an operation earlier.
    retry_at: Option<Mono>,
    /// Model names, cached because a model may be removed before its usage is saved.
    models: BTreeMap<ModelId, String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Operation {
    token: Token,
    is_load: bool,
    until: Mono,
    queries: Vec<Query>,
}

impl Storage {
    pub(crate) const fn has_unsaved_rules(&self) -> bool {
        self.has_unsaved_rules
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn is_late(&self, now: Mono) -> bool {
        self.running.as_ref().is_some_and(|it| it.until <= now)
    }

    /// Whether this message started the running operation.
    pub(crate) fn is_current(&self, message: &Message) -> bool {
        let Message::LendingStore(command) = message else {
            return false;
        };
        let token = match command {
            Command::Load { token, .. } => *token,
            Command::Save(save) => save.token,
            Command::Terms(_) => return false,
        };
        self.running.as_ref().is_some_and(|it| it.token == token)
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        match (&self.running, self.retry_at) {
            (Some(running), _) => Deadline::at(running.until, "the store's answer"),
            (None, Some(at)) => Deadline::at(at, "try the store again"),
            (None, None) => Deadline::at(self.save_at, "save the usage"),
        }
    }

    /// Seeds the tokens with the incarnation number, so that late replies to an earlier incarnation
    /// never match.
    pub(crate) const fn start(&mut self, incarnation: u64) {
        self.tokens = incarnation << 32;
    }

    pub(crate) fn remember(&mut self, models: Vec<Model>) {
        if self.models.len() > MODELS_MAX {
            self.models.clear();
        }
        (self.models).extend(models.into_iter().map(|it| (it.id, it.name)));
    }

    /// Returns false if the queue is full.
    pub(crate) fn enqueue(&mut self, now: Mono, query: Query) -> bool {
        if let Some(running) = &mut self.running {
            running.until = running.until.min(now + COMMAND_WAIT);
        }
        let has_room = self.queries.len() < QUERIES_MAX;
        if has_room {
            self.queries.push(query);
        }
        has_room
    }

    pub(crate) fn back_off(&mut self, now: Mono) {
        self.retry_at = Some(now + RETRY);
    }

    /// Starts the next due operation, unless one is running.
    pub(crate) fn advance(
        &mut self,
        now: Now,
        has_rules: bool,
        of: &mut Lending,
        out: &mut Outbox,
    ) {
        if self.running.is_some() {
            return;
        }
        self.retry_at.take_if(|at| *at <= now.mono);
        if self.retry_at.is_some() && self.queries.is_empty() {
            return;
        }
        let days = of.ledger.days_to_load(now.wall);
        if !has_rules || !days.is_empty() || !self.queries.is_empty() {
            let queries = std::mem::take(&mut self.queries);
            let token = self.begin(now.mono, true, queries);
            return out.tell(Message::LendingStore(Command::Load { token, days }));
        }
        if of.ledger.is_changed() {
            self.save_at.get_or_insert(now.mono + SAVE_USAGE_AFTER);
        }
        if self.has_unsaved_rules || self.save_at.is_some_and(|at| at <= now.mono) {
            let token = self.begin(now.mono, false, Vec::new());
            self.send_save(token, of, out);
        }
    }

    fn next_token(&mut self) -> Token {
        self.tokens += 1;
        Token(self.tokens)
    }

    fn begin(&mut self, now: Mono, is_load: bool, queries: Vec<Query>) -> Token {
        let token = self.next_token();
        let wait = if queries.is_empty() {
            STORE_WAIT
        } else {
            COMMAND_WAIT
        };
        self.running = Some(Operation {
            token,
            is_load,
            until: now + wait,
            queries,
        });
        token
    }

    fn send_save(&mut self, token: Token, lending: &mut Lending, out: &mut Outbox) {
        self.save_at = None;
        let days = lending.ledger.take_changed().into_iter();
        let save = Save {
            token,
            rules: self.has_unsaved_rules.then(|| lending.rules.clone()),
            days: days.map(|(day, rows)| DayRows { day, rows }).collect(),
            models: self.models.clone(),
        };
        out.tell(Message::LendingStore(Command::Save(Box::new(save))));
    }

    /// Completes a load and returns its waiting commands; `None` if the reply is stale.
    pub(crate) fn loaded(&mut self, token: Token) -> Option<Vec<Query>> {
        let running = self.running.take_if(|it| it.token == token)?;
        Some(running.queries)
    }

    /// Returns whether to adopt the loaded rules. Unsaved rules in memory take precedence.
    pub(crate) const fn adopts(&mut self, is_unsaved: bool) -> bool {
        let is_current = !self.has_unsaved_rules;
        self.has_unsaved_rules |= is_unsaved;
        is_current
    }

    /// Starts a save for these applied commands, or returns them if no save is needed.
    pub(crate) fn save(
        &mut self,
        now: Mono,
        queries: Vec<Query>,
        lending: &mut Lending,
        out: &mut Outbox,
    ) -> Vec<Query> {
        self.has_unsaved_rules |= queries.iter().any(|query| !query.changes.is_empty());
        let needs_save = |query: &Query| self.has_unsaved_rules || query.saves_usage;
        if !queries.iter().any(needs_save) {
            return queries;
        }
        let token = self.begin(now, false, queries);
        self.send_save(token, lending, out);
        Vec::new()
    }

    /// Completes a save and returns its waiting commands.
    pub(crate) fn saved(&mut self, now: Mono, saved: &Saved, ledger: &mut Ledger) -> Vec<Query> {
        let Some(running) = self.running.take_if(|it| it.token == saved.token) else {
            // The reply to a flush.
            if saved.usage.is_err() {
                ledger.touch();
            }
            return Vec::new();
        };
        if saved.usage.is_err() {
            ledger.touch();
        }
        // The rules cannot change while a save is running.
        self.has_unsaved_rules &= saved.rules.is_err();
        if self.has_unsaved_rules {
            self.back_off(now);
        }
        running.queries
    }

    /// Abandons the running operation.
    pub(crate) fn lost(&mut self, now: Mono, ledger: &mut Ledger) -> Lost {
        self.back_off(now);
        let mut lost = Lost::default();
        match self.running.take() {
            Some(running) if running.is_load => lost.unapplied = running.queries,
            Some(running) => {
                ledger.touch();
                lost.applied = running.queries;
            }
            None => {}
        }
        lost
    }

    /// Saves everything without waiting for the running operation, whose reply may never be
    /// handled.
    pub(crate) fn flush(&mut self, lending: &mut Lending, out: &mut Outbox) {
        if self.running.as_ref().is_some_and(|it| !it.is_load) {
            lending.ledger.touch();
        }
        let token = self.next_token();
        self.send_save(token, lending, out);
    }
}

/// The commands of an abandoned operation.
#[derive(Debug, Default)]
pub(crate) struct Lost {
    pub(crate) unapplied: Vec<Query>,
    pub(crate) applied: Vec<Query>,
}

/// A crash loses at most this much usage.
const SAVE_USAGE_AFTER: Micros = Micros::from_secs(5);
/// A command may wait for three operations, and the control socket times out after 15 s.
const COMMAND_WAIT: Micros = Micros::from_secs(4);
/// The timeout when no command is waiting. Allows for a disk to spin up.
const STORE_WAIT: Micros = Micros::from_secs(30);
/// A full disk is unlikely to recover sooner.
const RETRY: Micros = Micros::from_secs(1);
/// Twice the control socket's limit on concurrent commands.
const QUERIES_MAX: usize = 64;
/// Several times the number of models that clients can address at once.
const MODELS_MAX: usize = 1_024;
