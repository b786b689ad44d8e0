//! The calls of a turn's latest round, and the approval of the current one.

use crate::journal::Journal;
use crate::{CallRef, Change, Readers, TurnId};
use actor::ToolCall;
use serde::{Deserialize, Serialize};

/// Rounds of calls in one turn. A model that needs more is usually in a loop.
pub const STEPS_MAX: u32 = 25;
/// Calls in one round: nobody reviews more.
pub const CALLS_MAX: usize = 16;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Calls {
    rounds: u32,
    /// Those of the last round: what the model calls each tool, and where the call is.
    all: Vec<(String, CallRef)>,
    /// The place of the current one.
    at: usize,
    /// What "Always" would cover.
    digest: String,
    /// Who may see its result, if it is proposed or approved.
    named: Option<Readers>,
}

impl Calls {
    /// Enters a round's calls in the journal. Returns whether they are within the limits.
    pub(super) fn begin(
        &mut self,
        turn: TurnId,
        calls: Vec<ToolCall>,
        journal: &mut Journal,
    ) -> bool {
        journal.add(&Change::Round);
        (self.rounds, self.at) = (self.rounds + 1, 0);
        self.all.clear();
        for ToolCall { name, arguments } in calls {
            let at = journal.end();
            self.all.push((name.clone(), CallRef { turn, at }));
            journal.add(&Change::Call(name, arguments));
        }
        self.rounds <= STEPS_MAX && self.all.len() <= CALLS_MAX
    }

    pub(super) const fn rounds(&self) -> u32 {
        self.rounds
    }

    pub(super) const fn place(&self) -> usize {
        self.at
    }

    /// The current call, and the model's name for its tool.
    pub(super) fn current(&self) -> Option<(&str, CallRef)> {
        let (alias, call) = self.all.get(self.at)?;
        Some((alias, *call))
    }

    pub(super) fn propose(&mut self, digest: String, named: Readers) {
        (self.digest, self.named) = (digest, Some(named));
    }

    pub(super) fn digest(&self) -> &str {
        &self.digest
    }

    pub(super) const fn named(&self) -> Option<&Readers> {
        self.named.as_ref()
    }

    /// Goes on to the next call, which has no approval. Returns whether there is one.
    pub(super) fn advance(&mut self) -> bool {
        (self.at, self.named) = (self.at + 1, None);
        self.at < self.all.len()
    }
}
