//! A single download, from the requested name to the finished model.

mod sources;
mod transfer;

use crate::Tokens;
use crate::list::RESTART_WAIT;
use crate::members::Survey;
use kernel::{Outbox, sometimes};
use messages::downloader::{Downloaded, Failure, MemberAnswer, Question, Status};
use messages::placer::{self, Order};
use messages::ports::fetcher::{Command, Operation, Outcome, Unfinished};
use messages::ports::transport;
use messages::wire::files::FileQuestion;
use messages::{Address, Message, Micros, Mono, NodeId, Token, library};
use serde::{Deserialize, Serialize};
use sources::Search;
use transfer::Transfer;

/// Timeout for resolving a model: up to a dozen hub requests of 30 s each.
const RESOLVE_WAIT: Micros = Micros::from_secs(600);
/// A resumed download searches for sources for 20 minutes, with exponential backoff.
const RETRY_MIN: Micros = Micros::from_secs(5);
const RETRY_MAX: Micros = Micros::from_secs(640);
/// Limits retries of a file that keeps crashing the fetcher.
const ATTEMPTS_MAX: u8 = 3;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Download {
    /// The requested name, and the first file once it has been started.
    entry: Unfinished,
    /// Tags all messages of this attempt.
    job: Token,
    step: Step,
    /// The current step's deadline.
    until: Mono,
    /// `None` until the files are known.
    transfer: Option<Transfer>,
    notes: Vec<String>,
    interruptions: u8,
    /// Backoff before searching again if no source is found.
    retry_after: Option<Micros>,
    /// Set if it is a copy for a network.
    order: Option<Order>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Step {
    Starting,
    Resolving,
    /// Waiting for the observer to list providers, or to query it again.
    Searching(Search),
    /// Asking the providers for their file lists.
    Surveying(Search, Survey),
    Transferring,
    Ended(Result<Downloaded, Failure>),
}

/// The context for sending a download's messages.
pub(crate) struct Job<'a> {
    token: Token,
    out: &'a mut Outbox,
}

impl Job<'_> {
    fn work(&mut self, operation: Operation) {
        let work = Command::Work(self.token, operation);
        self.out.tell(Message::Fetcher(work));
    }

    fn ask(&mut self, peer: NodeId, about: FileQuestion) {
        let job = self.token;
        let question = transport::Command::Download(Box::new(Question { job, peer, about }));
        self.out.tell(Message::Transport(question));
    }
}

impl Download {
    pub(crate) const fn new(now: Mono, entry: Unfinished) -> Self {
        Self {
            entry,
            job: Token(0),
            step: Step::Starting,
            until: now,
            transfer: None,
            notes: Vec::new(),
            interruptions: 0,
            retry_after: None,
            order: None,
        }
    }

    pub(crate) fn placed(now: Mono, order: Order) -> Self {
        let (asked, file) = (order.source.name.clone(), None);
        Self {
            order: Some(order),
            ..Self::new(now, Unfinished { asked, file })
        }
    }

    pub(crate) fn is_for(&self, order: &Order) -> bool {
        self.order.as_ref() == Some(order)
    }

    /// Resumes a download after a restart. The network and members may come up after the node.
    pub(crate) fn resumed(now: Mono, entry: Unfinished) -> Self {
        Self {
            retry_after: entry.file.is_some().then_some(RETRY_MIN),
            ..Self::new(now, entry)
        }
    }

    /// Retries or fails a download that found no source.
    fn fail_or_retry(&mut self, now: Mono, failure: Failure, out: &mut Outbox) {
        let Some(pause) = self.retry_after.filter(|pause| *pause <= RETRY_MAX) else {
            return self.end(Err(failure), out);
        };
        self.release(out);
        (self.step, self.until) = (Step::Starting, now + pause);
        self.retry_after = Some(Micros(2 * pause.0));
    }

    pub(crate) const fn is_running(&self) -> bool {
        !matches!(self.step, Step::Ended(_))
    }

    pub(crate) fn has_job(&self, job: Token) -> bool {
        self.job == job && !matches!(self.step, Step::Starting | Step::Ended(_))
    }

    /// The entry to persist. A mistyped name is omitted, so it is not retried on every start.
    pub(crate) fn unfinished(&self) -> Option<Unfinished> {
        let is_cut = matches!(self.step, Step::Ended(Err(_))) && self.entry.file.is_some();
        (self.is_running() || is_cut).then(|| self.entry.clone())
    }

    pub(crate) fn status(&self) -> Status {
        let end = if let Step::Ended(end) = &self.step {
            Some(end.clone())
        } else {
            None
        };
        Status {
            asked: self.entry.asked.clone(),
            progress: self.transfer.as_ref().map(Transfer::progress),
            notes: self.notes.clone(),
            end,
        }
    }

    pub(crate) fn pieces_held(&self) -> usize {
        self.transfer.as_ref().map_or(0, Transfer::pieces_held)
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        match self.step {
            Step::Ended(_) => None,
            Step::Transferring => self.transfer.as_ref().map(Transfer::due),
            Step::Starting | Step::Resolving | Step::Searching(_) | Step::Surveying(..) => {
                Some(self.until)
            }
        }
    }

    /// Handles a repeated request for the same download.
    pub(crate) fn try_again(&mut self, now: Mono) {
        if let Step::Ended(end) = &self.step {
            let mut entry = self.entry.clone();
            entry.file.take_if(|_| end.is_ok());
            *self = Self::new(now, entry);
        } else if matches!(self.step, Step::Starting) {
            (self.until, self.retry_after) = (now, None);
        }
    }

    /// Ends this download's job in the fetcher, if any.
    pub(crate) fn release(&self, out: &mut Outbox) {
        if self.has_job(self.job) {
            out.tell(Message::Fetcher(Command::End(self.job)));
        }
    }

    /// Handles a lost fetcher job. Data on disk is kept for the next attempt.
    pub(crate) fn interrupt(&mut self, now: Mono, out: &mut Outbox) {
        if !self.has_job(self.job) {
            return;
        }
        sometimes!(true, "downloader: a download has lost its fetcher");
        let interruptions = self.interruptions + 1;
        if interruptions >= ATTEMPTS_MAX {
            return self.end(Err(Failure::Interrupted), out);
        }
        self.release(out);
        *self = Self {
            interruptions,
            retry_after: self.retry_after,
            order: self.order.take(),
            ..Self::new(now + RESTART_WAIT, self.entry.clone())
        };
    }

    fn end(&mut self, end: Result<Downloaded, Failure>, out: &mut Outbox) {
        self.release(out);
        if let Some(order) = &self.order {
            let result = placer::Input::Copied(order.copy(), end.clone().map(drop));
            out.tell(Message::Placer(result));
        } else if let Ok(model) = &end {
            let arrived = library::Input::Downloaded(model.name.clone());
            out.tell(Message::Library(arrived));
        }
        if let Some(transfer) = &mut self.transfer {
            transfer.stop();
        }
        self.step = Step::Ended(end);
    }

    pub(crate) fn on_outcome(&mut self, now: Mono, outcome: Outcome, out: &mut Outbox) {
        if let Outcome::Failed(failure) = outcome {
            self.end(Err(failure), out);
        } else if let Outcome::Complete(model) = outcome {
            self.end(Ok(model), out);
        } else if let Outcome::Resolved(resolved) = outcome {
            self.on_resolved(now, resolved, out);
        } else {
            self.with_transfer(now, out, |transfer, job| {
                transfer.on_outcome(now, &outcome, job)
            });
        }
    }

    pub(crate) fn on_member(
        &mut self,
        now: Mono,
        question: Question,
        answer: MemberAnswer,
        out: &mut Outbox,
    ) {
        if let Step::Surveying(_, survey) = &mut self.step {
            if survey.on_answer(question.peer, answer) {
                self.end_survey(now, out);
            }
        } else if let Some(transfer) = &mut self.transfer {
            transfer.on_member(now, question, answer);
        }
    }

    /// Runs any work that is due.
    pub(crate) fn advance(&mut self, now: Mono, tokens: &mut Tokens, out: &mut Outbox) {
        match self.step {
            Step::Ended(_) => {}
            Step::Transferring => self.with_transfer(now, out, |it, job| it.advance(now, job)),
            _ if now < self.until => {}
            Step::Starting => {
                self.job = tokens.mint();
                (self.step, self.until) = (Step::Resolving, now + RESOLVE_WAIT);
                out.watch(Address::Fetcher);
                if let Some(order) = &self.order {
                    return self.survey_only(now, order.source.clone(), out);
                }
                let (token, asked) = (self.job, self.entry.asked.clone());
                Job { token, out }.work(Operation::Resolve(asked));
            }
            Step::Resolving => self.interrupt(now, out),
            Step::Searching(_) => self.on_search_due(now, out),
            Step::Surveying(..) => self.end_survey(now, out),
        }
    }

    fn with_transfer(
        &mut self,
        now: Mono,
        out: &mut Outbox,
        step: impl FnOnce(&mut Transfer, &mut Job<'_>) -> Result<(), Failure>,
    ) {
        let (token, Some(transfer)) = (self.job, &mut self.transfer) else {
            return;
        };
        let result = step(transfer, &mut Job { token, out });
        if let Some(file) = transfer.first_file() {
            self.entry.file = Some(file);
        }
        match result {
            Ok(()) => {}
            // The fetcher timed out, possibly only because the process was suspended.
            Err(Failure::Interrupted) => self.interrupt(now, out),
            Err(failure) => self.end(Err(failure), out),
        }
    }
}
