//! Persists the download list.

use crate::Tokens;
use kernel::{Deadline, Outbox};
use messages::ports::fetcher::{Command, Unfinished};
use messages::{Address, Message, Micros, Mono, Token};
use serde::{Deserialize, Serialize};

/// Retry delay and timeout for list I/O. A full disk stays full until the user intervenes.
const RETRY_WAIT: Micros = Micros::from_secs(5);
/// Delay after losing the fetcher, which restarts within milliseconds.
pub(crate) const RESTART_WAIT: Micros = Micros::from_millis(250);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct List {
    is_loaded: bool,
    /// The list on disk, or `None` if unknown.
    stored: Option<Vec<Unfinished>>,
    writing: Option<(Token, Vec<Unfinished>)>,
    is_failing: bool,
    /// The earliest time for the next operation. Cleared when the current one succeeds.
    not_before: Option<Mono>,
}

impl List {
    pub(crate) const fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Whether the last write failed and no retry has started.
    pub(crate) const fn is_failing(&self) -> bool {
        self.is_failing
    }

    pub(crate) fn holds(&self, wanted: &[Unfinished]) -> bool {
        self.stored.as_deref() == Some(wanted)
    }

    pub(crate) fn on_loaded(&mut self, all: &[Unfinished]) {
        (self.is_loaded, self.stored, self.not_before) = (true, Some(all.to_vec()), None);
    }

    pub(crate) fn on_saved(&mut self, now: Mono, token: Token, is_written: bool) {
        if let Some((_, written)) = self.writing.take_if(|(it, _)| *it == token) {
            self.stored = is_written.then_some(written);
            self.is_failing = !is_written;
            self.not_before = self.is_failing.then(|| now + RETRY_WAIT);
        }
    }

    pub(crate) fn on_fetcher_down(&mut self, now: Mono) {
        if self.stored.is_none() {
            (self.writing, self.not_before) = (None, Some(now + RESTART_WAIT));
        }
    }

    pub(crate) fn advance(
        &mut self,
        now: Mono,
        wanted: &[Unfinished],
        tokens: &mut Tokens,
        out: &mut Outbox,
    ) {
        if self.holds(wanted) || self.not_before.is_some_and(|at| now < at) {
            return;
        }
        (self.stored, self.is_failing) = (None, false);
        self.not_before = Some(now + RETRY_WAIT);
        let command = if self.is_loaded {
            // Reuse the token when resending the same list, so that a slow first write still
            // counts.
            let same = self.writing.take().filter(|(_, list)| list == wanted);
            let token = same.map_or_else(|| tokens.mint(), |(token, _)| token);
            self.writing = Some((token, wanted.to_vec()));
            Command::Save(token, wanted.to_vec())
        } else {
            Command::Load
        };
        out.watch(Address::Fetcher);
        out.tell(Message::Fetcher(command));
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.not_before, "read or write the list again")
    }
}
