//! Downloader: tracks model downloads and chooses a source for each piece.
//!
//! # Role
//! The sole writer of the download list. Each download fetches what it can from several members in
//! parallel, and the rest from the hub. The fetcher does the I/O. `mesh-node pull` runs the same
//! machine in its own process, without a list.
//!
//! # Inputs
//! `downloader::Input`: requests from the gateway, events from the fetcher, providers from the
//! observer, member responses from the transport, and the placer's order. `Down` for the fetcher.
//!
//! # Output
//! One reply per request, within five seconds. To the library: each completed model. To the
//! placer: the result of its order, which is neither listed nor saved, and never uses the hub.
//!
//! | input        | in phase | next phase |
//! |--------------|----------|------------|
//! | list loaded  | loading  | open       |
//!
//! # Invariants
//! A start or removal is confirmed only after the list is written, or else flagged as unsaved.
//! Pieces are verified against their digests and written in order. A download buffers at most 24
//! pieces and has at most 12 requests in flight. There is no deadline unless a download is running
//! or a write has failed.
//!
//! # Failure
//! Never fails. A download that loses the fetcher is attempted up to three times, keeping the data
//! on disk.
//!
//! # After restart
//! Resumes the listed downloads and searches for their sources for 20 minutes. Completed downloads
//! and those that failed before the first byte are forgotten.

mod download;
mod hub;
mod list;
mod members;
#[cfg(test)]
mod tests;

use download::Download;
use kernel::{Awaited, Ctx, Deadline, Failure, Machine, Outbox, Signal, View, sometimes};
use list::List;
use messages::downloader::{
    ANSWER_WAIT, ASKED_BYTES_MAX, Answer, DOWNLOADS_MAX, Downloads, Error, Input, MemberAnswer,
    Providers, Request,
};
use messages::ports::fetcher::{Command, Event, Unfinished};
use messages::ports::{control, gateway, transport};
use messages::{Address, Label, Message, Mono, Now, QueryId, Token, observer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Manages a node's downloads.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Downloader {
    /// Keyed by the requested name.
    downloads: BTreeMap<String, Download>,
    list: List,
    /// Requests waiting for the list to be written.
    waiters: Awaited<QueryId, ()>,
    tokens: Tokens,
}

/// Generates tokens that are unique across incarnations.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Tokens(u64);

impl Tokens {
    const fn mint(&mut self) -> Token {
        self.0 += 1;
        Token(self.0)
    }
}

/// Ample, since changes come from a user on the web page.
const WAITERS_MAX: usize = 64;
/// The key of the placer's order. Users' names are trimmed, so none equals it.
const PLACED: &str = " ";

impl Downloader {
    /// Creates a downloader that has not loaded its list yet.
    #[must_use]
    pub fn new(_ctx: Ctx) -> Self {
        Self::default()
    }

    fn on_request(&mut self, now: Mono, query: QueryId, request: Request, out: &mut Outbox) {
        let changed = match request {
            Request::List => return answer(query, Ok(self.listed()), out),
            _ if self.waiters.len() >= WAITERS_MAX => Err(Error::Busy),
            Request::Start(asked) => self.start(now, asked.trim()),
            // The download may be in the list that is still loading.
            Request::Forget(_) if !self.list.is_loaded() => Err(Error::Busy),
            Request::Forget(asked) => {
                if let Some(download) = self.downloads.remove(asked.trim()) {
                    download.release(out);
                }
                Ok(())
            }
        };
        match changed {
            Ok(()) => self.waiters.ask(query, now + ANSWER_WAIT, ()),
            Err(error) => answer(query, Err(error), out),
        }
    }

    fn start(&mut self, now: Mono, asked: &str) -> Result<(), Error> {
        if !is_name(asked) {
            return Err(Error::InvalidName);
        }
        if let Some(download) = self.downloads.get_mut(asked) {
            download.try_again(now);
            return Ok(());
        }
        if self.of_users().count() >= DOWNLOADS_MAX {
            // Evict resumable downloads last.
            let ended = self.downloads.iter().filter(|(_, it)| !it.is_running());
            let spare = ended.min_by_key(|(_, it)| it.unfinished().is_some());
            let spare = spare.ok_or(Error::TooMany)?.0.clone();
            self.downloads.remove(&spare);
        }
        let (asked, file) = (asked.to_owned(), None);
        (self.downloads).insert(
            asked.clone(),
            Download::new(now, Unfinished { asked, file }),
        );
        Ok(())
    }

    fn on_event(&mut self, now: Mono, event: Event, out: &mut Outbox) {
        match event {
            Event::Loaded(all) if !self.list.is_loaded() => {
                self.list.on_loaded(&all);
                // The file may have been edited by hand.
                let valid = all.into_iter().filter(|it| is_name(&it.asked));
                for unfinished in valid.take(DOWNLOADS_MAX) {
                    sometimes!(true, "downloader: a download continues after a restart");
                    let place = self.downloads.entry(unfinished.asked.clone());
                    place.or_insert_with(|| Download::resumed(now, unfinished));
                }
            }
            Event::Loaded(_) | Event::Placed(..) => {}
            Event::Saved(token, is_written) => self.list.on_saved(now, token, is_written),
            Event::Worked(job, outcome) => match self.of(job) {
                Some(download) => download.on_outcome(now, outcome, out),
                // The job's `End` may have been lost.
                None => out.tell(Message::Fetcher(Command::End(job))),
            },
        }
    }

    fn of(&mut self, job: Token) -> Option<&mut Download> {
        self.downloads.values_mut().find(|it| it.has_job(job))
    }

    fn on_input(&mut self, now: Mono, input: Input, out: &mut Outbox) {
        match input {
            Input::Request(query, request) => self.on_request(now, query, request, out),
            Input::Place(Some(order)) if self.downloads.values().any(|it| it.is_for(&order)) => {}
            Input::Place(order) => {
                if let Some(earlier) = self.downloads.remove(PLACED) {
                    earlier.release(out);
                }
                let download = order.map(|it| (PLACED.to_owned(), Download::placed(now, *it)));
                self.downloads.extend(download);
            }
            Input::Fetcher(event) => self.on_event(now, *event, out),
            Input::Providers(job, providers) => {
                if let Some(download) = self.of(job) {
                    download.on_providers(now, providers, out);
                }
            }
            Input::Member(question, answer) => {
                if let Some(download) = self.of(question.job) {
                    download.on_member(now, *question, answer, out);
                }
            }
        }
    }

    fn on_returned(&mut self, now: Mono, message: Message, out: &mut Outbox) {
        if let Message::Transport(transport::Command::Download(question)) = message {
            let refused = MemberAnswer::Refused(Label::truncated("mesh-node is reconnecting"));
            self.on_input(now, Input::Member(question, refused), out);
        } else if let Message::Observer(observer::Input::Providers(job, _)) = message {
            self.on_input(now, Input::Providers(job, Providers::Nobody), out);
        } else if let Message::Fetcher(Command::Work(job, _)) = message
            && let Some(download) = self.of(job)
        {
            download.interrupt(now, out);
        }
    }

    fn of_users(&self) -> impl Iterator<Item = &Download> {
        let all = self.downloads.iter().filter(|(key, _)| *key != PLACED);
        all.map(|(_, download)| download)
    }

    fn listed(&self) -> Downloads {
        Downloads {
            all: self.of_users().map(Download::status).collect(),
            is_unsaved: !self.list.holds(&self.unfinished()),
        }
    }

    fn unfinished(&self) -> Vec<Unfinished> {
        self.of_users().filter_map(Download::unfinished).collect()
    }

    /// Runs after every step: advances downloads, saves the list and replies to waiting requests.
    fn advance(&mut self, now: Mono, out: &mut Outbox) {
        for download in self.downloads.values_mut() {
            download.advance(now, &mut self.tokens, out);
        }
        (self.downloads).retain(|key, it| key != PLACED || it.is_running());
        let unfinished = self.unfinished();
        self.list.advance(now, &unfinished, &mut self.tokens, out);
        let answered = if self.list.holds(&unfinished) || self.list.is_failing() {
            self.waiters.take_all()
        } else {
            self.waiters.take_late(now)
        };
        for (query, ()) in answered {
            answer(query, Ok(self.listed()), out);
        }
    }
}

fn is_name(asked: &str) -> bool {
    (1..=ASKED_BYTES_MAX).contains(&asked.len()) && !asked.contains(char::is_control)
}

fn answer(query: QueryId, answer: Answer, out: &mut Outbox) {
    let answer = Box::new(control::Answer::Downloads(Box::new(answer)));
    out.tell(Message::Gateway(gateway::Command::Answer { query, answer }));
}

impl Machine for Downloader {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        self.on_input(now.mono, input, out);
        self.advance(now.mono, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        match signal {
            Signal::Started(incarnation) => {
                self.tokens = Tokens(incarnation.n << 32);
                out.tell(Message::Fetcher(Command::Reset));
            }
            Signal::Down { who, .. } => {
                debug_assert_eq!(who, Address::Fetcher);
                self.list.on_fetcher_down(now);
                for download in self.downloads.values_mut() {
                    download.interrupt(now, out);
                }
            }
            Signal::Returned { message, .. } => self.on_returned(now, *message, out),
        }
        self.advance(now, out);
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let downloads = self.downloads.values().filter_map(Download::due).min();
        Deadline::earliest([
            Deadline::at(downloads, "a download waits"),
            self.list.deadline(),
            self.waiters.deadline("a request needs an answer"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.advance(now.mono, out);
        Ok(())
    }

    fn view(&self) -> View {
        let all = self.downloads.values();
        let running = all.clone().filter(|it| it.is_running());
        let pieces: usize = all.map(Download::pieces_held).sum();
        View {
            phase: if self.list.is_loaded() {
                "open"
            } else {
                "loading"
            },
            facts: vec![
                ("downloads", self.downloads.len().to_string()),
                ("running", running.count().to_string()),
                ("pieces", pieces.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        for download in self.downloads.values() {
            assert_eq!(
                download.is_running(),
                download.due().is_some(),
                "it waits for good"
            );
        }
    }
}
