//! Persists resolved helper names in `helpers.json`.

use crate::names::HelperNames;
use crate::step::Step;
use messages::ports::DriverError;
use messages::ports::split_store::{Command, Resolutions};
use messages::{Micros, Mono, Token};
use serde::{Deserialize, Serialize};

/// Retry delay for a failed write, such as on a full disk. The names still apply in memory.
const RETRY: Micros = Micros::from_secs(5);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NameFile {
    /// `None` until the file is read.
    names: Option<HelperNames>,
    /// The last write, if unconfirmed.
    unsaved: Option<Write>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Write {
    token: Token,
    retry_at: Mono,
}

impl NameFile {
    /// Only the first load counts: a restarted store rereads the file, which may be stale.
    pub(crate) fn on_loaded(&mut self, stored: Result<Resolutions, DriverError>) {
        self.names.get_or_insert_with(|| HelperNames::new(stored));
    }

    pub(crate) fn on_saved(&mut self, token: Token, is_durable: bool) {
        self.unsaved
            .take_if(|write| is_durable && write.token == token);
    }

    pub(crate) const fn get(&self) -> Option<&HelperNames> {
        self.names.as_ref()
    }

    pub(crate) const fn get_mut(&mut self) -> Option<&mut HelperNames> {
        self.names.as_mut()
    }

    pub(crate) fn sentences(&self) -> Vec<String> {
        self.get().map(HelperNames::sentences).unwrap_or_default()
    }

    pub(crate) fn restart_pending(&mut self) {
        self.names.iter_mut().for_each(HelperNames::restart_pending);
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        self.unsaved.map(|write| write.retry_at)
    }

    pub(crate) fn advance(&mut self, step: &mut Step<'_>) {
        let is_due = self.due().is_some_and(|at| at <= step.now);
        if let Some(names) = &mut self.names
            && (names.take_changed() || is_due)
        {
            let (token, retry_at) = (step.mint(), step.now + RETRY);
            step.store(Command::Save(token, names.resolutions()));
            self.unsaved = Some(Write { token, retry_at });
        }
    }
}
