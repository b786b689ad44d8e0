//! Downloader: which models are being fetched, and which piece comes from whom.
//!
//! # Role
//! The only writer of the list of downloads. Each download takes what members have of its files,
//! several members at once, and the rest from the hub. Its fetcher does the I/O. `mesh-node pull`
//! runs the same machine in its own process, without a list.
//!
//! # Inputs
//! `downloader::Input`: requests from the gateway, the fetcher's events, the observer's providers,
//! and members' answers from the transport. `Down` of the fetcher.
//!
//! # Output
//! One answer to each request, within five seconds. To the library: each model that has arrived.
//!
//! | input        | in phase | next phase |
//! |--------------|----------|------------|
//! | list loaded  | loading  | open       |
//!
//! # Invariants
//! A start or a removal is confirmed only once the list is written, or as unsaved. Pieces are
//! written in order, each after its digest is checked. A download holds 24 pieces at most, and has
//! 12 questions open. Without a running download or a failed write there is no deadline.
//!
//! # Failure
//! None of its own. A download that loses the fetcher begins again, three times at most, and keeps
//! what is on the disk.
//!
//! # After restart
//! It continues the downloads of the list, and looks for their sources for twenty minutes. It
//! forgets those that are done, and those that failed before their first byte.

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

/// The downloads of a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Downloader {
    /// By what their users have written.
    downloads: BTreeMap<String, Download>,
    list: List,
    /// The changes that wait for the list to be written.
    waiters: Awaited<QueryId, ()>,
    tokens: Tokens,
}

/// No two incarnations use the same tokens.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Tokens(u64);

impl Tokens {
    const fn mint(&mut self) -> Token {
        self.0 += 1;
        Token(self.0)
    }
}

/// Changes come from a person at the page.
const WAITERS_MAX: usize = 64;

impl Downloader {
    /// A downloader that has yet to read its list.
    #[must_use]
    pub fn new(_ctx: Ctx) -> Self {
        Self::default()
    }

    fn on_request(&mut self, now: Mono, query: QueryId, request: Request, out: &mut Outbox) {
        let changed = match request {
            Request::List => return answer(query, Ok(self.listed()), out),
            _ if self.waiters.len() >= WAITERS_MAX => Err(Error::Busy),
            Request::Start(asked) => self.start(now, asked.trim()),
            // The list may have it.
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
        if self.downloads.len() >= DOWNLOADS_MAX {
            // One that a restart would continue gives way last.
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
                // A user may have edited the file.
                let valid = all.into_iter().filter(|it| is_name(&it.asked));
                for unfinished in valid.take(DOWNLOADS_MAX) {
                    sometimes!(true, "downloader: a download continues after a restart");
                    let place = self.downloads.entry(unfinished.asked.clone());
                    place.or_insert_with(|| Download::resumed(now, unfinished));
                }
            }
            Event::Loaded(_) => {}
            Event::Saved(token, is_written) => self.list.on_saved(now, token, is_written),
            Event::Worked(job, outcome) => match self.of(job) {
                Some(download) => download.on_outcome(now, outcome, out),
                // Its `End` may have been lost.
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

    fn listed(&self) -> Downloads {
        Downloads {
            all: self.downloads.values().map(Download::status).collect(),
            is_unsaved: !self.list.holds(&self.unfinished()),
        }
    }

    fn unfinished(&self) -> Vec<Unfinished> {
        let all = self.downloads.values();
        all.filter_map(Download::unfinished).collect()
    }

    /// Ends each step: runs what is due, writes the list, and answers those who waited for that.
    fn advance(&mut self, now: Mono, out: &mut Outbox) {
        for download in self.downloads.values_mut() {
            download.advance(now, &mut self.tokens, out);
        }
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
