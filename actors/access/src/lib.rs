//! Access control for using and managing this computer.
//!
//! # Role
//! Maintains one table of API keys, browsers, phones, guests and grants. Logs clients in and out,
//! expires their access, and ends a grant when its membership ends. The driver checks each request
//! against the latest table and aborts responses to clients removed from it.
//!
//! # Inputs
//! `access::Input`: requests and files from the driver, named keys from the lender, and networks
//! from the observer. `Down` for all three.
//!
//! # Output
//! To the driver, in order: the table after each change, the writes, and one reply per request.
//!
//! | input          | in phase | next phase |
//! |----------------|----------|------------|
//! | loaded         | loading  | open       |
//! | write fails    | open     | unsaved    |
//! | write succeeds | unsaved  | open       |
//!
//! # Invariants
//! A change takes effect before it is persisted, so a full disk cannot delay a revocation. A grant
//! is valid only while its computer holds the original membership or a renewal of it.
//!
//! # Failure
//! Never fails. Failed writes are retried.
//!
//! # After restart
//! The driver rejects all keys during the restart. It then returns the clients from the last table,
//! so no client is logged out and no unsaved revocation is undone.

mod clients;
mod grants;
#[cfg(test)]
mod tests;

use grants::Reports;
use kernel::{Deadline, Failure, Machine, Outbox, Signal, View};
use messages::access::{Answer, Grants, Input, Request, Table, Visitors};
use messages::ports::access_store::Command;
use messages::{Address, Follower, Message, Micros, Mono, Now, QueryId, Token, lender, observer};
use serde::{Deserialize, Serialize};

/// Delay before retrying a failed or unacknowledged write.
const RETRY: Micros = Micros::from_secs(5);
/// Maximum interval between expiry checks, since the wall clock can jump, as after sleep.
const EXPIRY_CHECK: Micros = Micros::from_secs(5);
/// A roster reports offline members within this time of its first report.
const SETTLE: Micros = Micros::from_secs(3);
/// Maximum requests waiting for a write, far more than a household makes.
const WAITING_MAX: usize = 256;

const PARTNERS: [Address; 3] = [Address::AccessStore, Address::Lender, Address::Observer];

/// The access control actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Access {
    table: Table,
    is_loaded: bool,
    published: Option<Table>,
    /// The grants file as last read.
    file: Grants,
    reports: Reports,
    settles_at: Option<Mono>,
    is_settled: bool,
    /// The last write, and its retry time if it does not succeed.
    written: Option<Visitors>,
    token: u64,
    retry_at: Option<Mono>,
    is_unsaved: bool,
    waiting: Vec<QueryId>,
    expires_at: Option<Mono>,
}

fn tell(out: &mut Outbox, command: Command) {
    out.tell(Message::AccessStore(command));
}

impl Access {
    fn on_request(&mut self, now: Now, query: QueryId, request: Request, out: &mut Outbox) {
        if !self.is_loaded || self.waiting.len() >= WAITING_MAX {
            return tell(out, Command::Answer(query, Answer::Busy));
        }
        // Do not acknowledge a repeated revocation until it is persisted.
        let is_repeated = self.retry_at.is_some()
            && matches!(
                request,
                Request::RemovePhone(_) | Request::Guests(None) | Request::LogOut(_)
            );
        self.written.take_if(|_| is_repeated);
        let (done, token) = (
            clients::apply(&mut self.table.clients, now, request),
            self.token,
        );
        self.settle(now, out);
        match done {
            None if !is_repeated => tell(out, Command::Answer(query, Answer::Refused)),
            Some(()) if token == self.token => tell(out, Command::Answer(query, Answer::Done)),
            Some(()) | None => self.waiting.push(query),
        }
    }

    fn known_grants(&self) -> Grants {
        self.table
            .grants
            .clone()
            .into_iter()
            .chain(self.table.suspended.clone())
            .collect()
    }

    /// Merges the grants file. A grant's known state is kept until its line is edited, even if the
    /// file cannot be updated.
    fn on_file(&mut self, file: Grants, out: &mut Outbox) {
        let mut grants = self.known_grants();
        grants.retain(|key, _| file.contains_key(key));
        grants.extend(
            file.clone()
                .into_iter()
                .filter(|(key, it)| self.file.get(key) != Some(it)),
        );
        self.file = file;
        self.review(grants, out);
    }

    fn review(&mut self, grants: Grants, out: &mut Outbox) {
        (self.table.grants, self.table.suspended) =
            grants::sort(grants, &self.reports, self.is_settled);
        let known = self.known_grants();
        if known != self.file {
            tell(out, Command::UpdateGrants(self.file.clone(), known));
        }
    }

    /// Runs after every step: expires clients, then publishes and saves any changes.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        if !self.is_loaded {
            return;
        }
        clients::expire(&mut self.table.clients, now);
        let end = self.table.clients.next_end();
        self.expires_at = end.map(|end| now.mono + end.since(now.wall).min(EXPIRY_CHECK));
        if self.published.as_ref() != Some(&self.table) {
            self.published = Some(self.table.clone());
            tell(out, Command::Publish(self.table.clone().into()));
        }
        let visitors = &self.table.clients.visitors;
        if self.written.as_ref() != Some(visitors) {
            self.token += 1;
            (self.written, self.retry_at) = (Some(visitors.clone()), Some(now.mono + RETRY));
            tell(
                out,
                Command::Save(Token(self.token), visitors.clone().into()),
            );
        }
    }
}

impl Machine for Access {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Request(query, request) => self.on_request(now, query, *request, out),
            Input::Used(id) => {
                let phones = self.table.clients.visitors.phones.iter_mut();
                phones
                    .filter(|it| it.id == id)
                    .for_each(|it| it.used = now.wall);
            }
            Input::Loaded(clients, has_api_key) => {
                if !std::mem::replace(&mut self.is_loaded, true) {
                    (self.table.clients, self.table.has_api_key) = (*clients, has_api_key);
                }
                self.published = None;
            }
            Input::Grants(file) => self.on_file(file, out),
            Input::Saved(token, result) if token.0 == self.token => {
                self.is_unsaved = result.is_err();
                self.retry_at.take_if(|_| result.is_ok());
                let answer =
                    result.map_or_else(|why| Answer::Unsaved(why.to_string()), |()| Answer::Done);
                self.waiting
                    .drain(..)
                    .for_each(|query| tell(out, Command::Answer(query, answer.clone())));
            }
            Input::Saved(..) => {}
            Input::Keys(keys, proxy_keys) => {
                (self.table.keys, self.table.proxy_keys) = (Some(keys), proxy_keys);
            }
            Input::Network(view) => {
                self.reports.insert(view.id, view.members);
                if !self.is_settled && view.all.iter().all(|it| self.reports.contains_key(it)) {
                    self.settles_at.get_or_insert(now.mono + SETTLE);
                }
                self.review(self.known_grants(), out);
            }
        }
        self.settle(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        if let Signal::Started(incarnation) = signal {
            // Ensures that replies to an earlier incarnation never match.
            self.token = incarnation.n << 32;
            PARTNERS
                .into_iter()
                .for_each(|who| self.follow(now, who, out));
        }
        self.settle(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        PARTNERS.contains(&who)
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::AttachAccess));
        } else if who == Address::Observer {
            out.tell(Message::Observer(observer::Input::Follow(Follower::Access)));
        } else {
            self.published = None;
            tell(out, Command::Load);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.expires_at, "a link or a phone may end"),
            Deadline::at(self.retry_at, "write again"),
            Deadline::at(self.settles_at, "the members are known"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.retry_at.take_if(|at| *at <= now.mono).is_some() {
            self.retry_at = Some(now.mono + RETRY);
            tell(
                out,
                Command::Save(
                    Token(self.token),
                    self.table.clients.visitors.clone().into(),
                ),
            );
        }
        if self.settles_at.take_if(|at| *at <= now.mono).is_some() {
            self.is_settled = true;
            self.review(self.known_grants(), out);
        }
        self.settle(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let Table {
            keys,
            clients,
            grants,
            suspended,
            ..
        } = &self.table;
        let counts = [
            ("keys", keys.iter().flatten().count()),
            ("browsers", clients.visitors.browsers.len()),
            ("terminals", clients.browsers.len()),
            ("phones", clients.visitors.phones.len()),
            ("grants", grants.len()),
            ("suspended", suspended.len()),
            ("waiting", self.waiting.len()),
        ];
        let phase = match (self.is_loaded, self.is_unsaved) {
            (false, _) => "loading",
            (true, false) => "open",
            (true, true) => "unsaved",
        };
        View {
            phase,
            facts: counts.map(|(name, count)| (name, count.to_string())).into(),
        }
    }

    fn invariants(&self) {
        assert!(
            self.waiting.is_empty() || self.retry_at.is_some(),
            "a request waits for nothing"
        );
    }
}
