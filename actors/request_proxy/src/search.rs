//! The search for a provider: which ones not to ask, when to ask again, and when to give up.

use kernel::Deadline;
use messages::router::{EXCLUDED_MAX, Via};
use messages::{List, Micros, Mono};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// What came of earlier questions to the router, and of earlier providers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProviderSearch {
    /// When the first refusal came since the request last made progress.
    since: Option<Mono>,
    /// The reason of the last refusal.
    pub(crate) why: Why,
    /// Providers that took the job and were lost since the request last made progress.
    pub(crate) lost: u32,
    /// Whether the router has known the model, although it had no provider to offer.
    pub(crate) has_seen_model: bool,
    /// Whether the router's last answer named a provider whose engine is loading the model again.
    pub(crate) awaits_engine: bool,
    /// Attempts that were refused for want of the model.
    pub(crate) without_model: u32,
    /// The search is not given up before this time.
    pub(crate) not_before: Mono,
    /// Providers that are not to be asked, oldest first; at most [`EXCLUDED_MAX`].
    ruled_out: VecDeque<RuledOut>,
}

/// The state of the question to the router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Asked. Without an answer by this time, the question was lost with a dead router.
    Asked(Mono),
    /// To be asked again at this time.
    Pause(Mono),
    /// Not asked before something else happens.
    Held,
}

/// Why there is no provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Why {
    /// Full, for about this many milliseconds.
    Busy(u32),
    /// Failed or silent.
    #[default]
    Lost,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct RuledOut {
    via: Via,
    /// Absent: for good.
    until: Option<Mono>,
}

impl Question {
    pub(crate) fn asked(now: Mono) -> Self {
        Self::Asked(now + ANSWER_WAIT)
    }

    /// No provider is available now: the question is repeated a moment later.
    pub(crate) fn pause(now: Mono) -> Self {
        Self::Pause(now + ASK_AGAIN)
    }

    /// When the question is asked again.
    pub(crate) fn deadline(self) -> Option<Deadline> {
        match self {
            Self::Asked(at) => Deadline::at(at, "the router does not answer"),
            Self::Pause(at) => Deadline::at(at, "ask the router again"),
            Self::Held => None,
        }
    }
}

impl ProviderSearch {
    /// The request made progress: earlier refusals and losses do not count from here on.
    pub(crate) const fn forget(&mut self) {
        self.since = None;
        self.lost = 0;
    }

    /// Extends the search's time by a span that was not wasted.
    pub(crate) fn extend(&mut self, span: Micros) {
        self.since = self.since.map(|since| since + span);
    }

    /// The router, or a provider, refused.
    pub(crate) fn no(&mut self, now: Mono, why: Why) {
        self.since.get_or_insert(now);
        self.note(why);
    }

    /// Notes the reason that a failure would report.
    pub(crate) fn note(&mut self, why: Why) {
        self.why = match (self.why, why) {
            (Why::Busy(known), Why::Busy(wait)) => Why::Busy(known.min(wait)),
            (Why::Busy(_) | Why::Lost, why) => why,
        };
    }

    /// Does not ask this provider for so long; `None`: for good.
    pub(crate) fn rule_out(&mut self, now: Mono, via: Via, wait: Option<Micros>) {
        self.ruled_out.retain(|other| other.via != via);
        if self.ruled_out.len() == EXCLUDED_MAX {
            kernel::sometimes!(true, "request: too many providers are ruled out");
            self.ruled_out.pop_front();
        }
        let until = wait.map(|wait| now + wait);
        self.ruled_out.push_back(RuledOut { via, until });
    }

    /// Whether a provider is not to be asked now.
    pub(crate) fn is_ruled_out(&self, now: Mono, via: Via) -> bool {
        self.ruled_out
            .iter()
            .any(|other| other.via == via && other.stands(now))
    }

    /// Which providers the router is told to exclude; the suspected one comes last.
    pub(crate) fn excluded(&self, now: Mono, suspected: Option<Via>) -> List<Via, EXCLUDED_MAX> {
        let standing = self.ruled_out.iter().filter(|other| other.stands(now));
        let others = standing
            .map(|other| other.via)
            .filter(|via| Some(*via) != suspected);
        let room = EXCLUDED_MAX - usize::from(suspected.is_some());
        List::truncated(others.take(room).chain(suspected))
    }

    /// When the search without a provider is given up. An answer that has begun, and last made
    /// progress at `progress`, is worth more than an early error. But where providers come back and
    /// are lost again, more time does not help.
    pub(crate) fn gives_up(&self, progress: Option<Mono>) -> Option<Deadline> {
        let limit = match self.why {
            Why::Busy(_) if progress.is_none() => BUSY_MAX,
            Why::Busy(_) | Why::Lost if self.awaits_engine => RETURN_MAX,
            Why::Busy(_) | Why::Lost => SEARCH_MAX,
        };
        let at = (self.since? + limit).max(self.not_before);
        let progress = progress.filter(|_| self.lost < 2);
        let at = progress.map_or(at, |last| at.max(last + RETURN_MAX));
        Deadline::at(at, "there is no provider")
    }

    /// When to ask again, if the search has found every provider full.
    pub(crate) const fn retry_after_ms(&self) -> Option<u32> {
        match self.why {
            Why::Busy(retry_after_ms) => Some(retry_after_ms),
            Why::Lost => None,
        }
    }

    pub(crate) fn invariants(&self) {
        let excluded = self.ruled_out.len();
        assert!(excluded <= EXCLUDED_MAX, "too many providers are ruled out");
    }
}

impl RuledOut {
    fn stands(&self, now: Mono) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

/// How long the router may take: it answers at once, or 500 ms after it started.
const ANSWER_WAIT: Micros = Micros::from_secs(1);
/// The pause before the next question without a provider.
pub(crate) const ASK_AGAIN: Micros = Micros::from_millis(200);
/// How long a search may find no provider: one may come back.
pub(crate) const SEARCH_MAX: Micros = Micros::from_secs(3);
/// How long a stalled answer waits for a provider at least: a client that starts a VPN needs up to
/// 5 s for another connection, and so does a node that restarts with a small model.
const RETURN_MAX: Micros = Micros::from_secs(10);
/// How long every provider may be full: a client that is told early can ask elsewhere. It is told
/// within a second, the last question and its answer included.
const BUSY_MAX: Micros = Micros::from_millis(900);
