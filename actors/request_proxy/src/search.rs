//! Provider search: exclusions, retries and timeouts.

use kernel::Deadline;
use messages::router::{EXCLUDED_MAX, Loss, Other, Via, WhyNot};
use messages::{List, Micros, Mono};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The results of earlier router queries and attempts.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProviderSearch {
    /// The time of the first refusal since the last progress.
    since: Option<Mono>,
    /// The reason for the last refusal.
    why: Why,
    /// Providers lost after accepting the job, since the last progress.
    lost: u32,
    /// Whether the router has recognised the model, even without offering a provider.
    has_seen_model: bool,
    /// Whether the router's last reply listed a provider that is reloading the model.
    awaits_engine: bool,
    /// Attempts refused because the provider lacked the model.
    without_model: u32,
    /// The search does not time out before this time.
    not_before: Mono,
    /// Excluded providers, oldest first; at most [`EXCLUDED_MAX`].
    ruled_out: VecDeque<Exclusion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum QueryState {
    /// In flight. If unanswered by this time, the query was lost in a router crash.
    Asked(Mono),
    /// Will be retried at this time.
    Pause(Mono),
    /// On hold until another event triggers it.
    Held,
}

/// Why there is no provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Why {
    /// Full; retry after about this many milliseconds.
    Busy(u32),
    /// Failed or silent.
    #[default]
    Lost,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Exclusion {
    via: Via,
    /// `None` excludes the provider permanently.
    until: Option<Mono>,
}

impl QueryState {
    pub(crate) fn asked(now: Mono) -> Self {
        Self::Asked(now + ANSWER_WAIT)
    }

    /// Schedules a retry because no provider is available.
    pub(crate) fn pause(now: Mono) -> Self {
        Self::Pause(now + ASK_AGAIN)
    }

    /// When the query is retried.
    pub(crate) fn deadline(self) -> Option<Deadline> {
        match self {
            Self::Asked(at) => Deadline::at(at, "the router does not answer"),
            Self::Pause(at) => Deadline::at(at, "ask the router again"),
            Self::Held => None,
        }
    }
}

impl ProviderSearch {
    /// The reason for the last refusal.
    pub(crate) const fn why(&self) -> Why {
        self.why
    }

    pub(crate) const fn has_seen_model(&self) -> bool {
        self.has_seen_model
    }

    pub(crate) const fn on_model_seen(&mut self) {
        self.has_seen_model = true;
    }

    /// Records the providers that the router skipped, after so many attempts.
    pub(crate) fn on_routed(&mut self, others: &[Other], attempts: u32) {
        let is_reloading = others.iter().any(|it| it.why == WhyNot::Withdrawn);
        // An unload looks the same, so only wait longer if the request had a provider.
        self.awaits_engine = is_reloading && attempts > self.without_model;
    }

    pub(crate) fn on_lost(&mut self, loss: Loss, has_replied: bool) {
        self.without_model += u32::from(loss == Loss::NoModel);
        self.lost += u32::from(has_replied);
    }

    /// A provider is on its way, so the search lasts until then at least.
    pub(crate) const fn wait_until(&mut self, until: Mono) {
        self.forget();
        (self.not_before, self.has_seen_model) = (until, true);
    }

    /// Forgets earlier refusals and losses after the request makes progress.
    pub(crate) const fn forget(&mut self) {
        self.since = None;
        self.lost = 0;
    }

    /// Extends the search timeout by time spent making progress.
    pub(crate) fn extend(&mut self, span: Micros) {
        self.since = self.since.map(|since| since + span);
    }

    /// Records a refusal by the router or a provider.
    pub(crate) fn no(&mut self, now: Mono, why: Why) {
        self.since.get_or_insert(now);
        self.note(why);
    }

    /// Records the reason to report if the search fails.
    pub(crate) fn note(&mut self, why: Why) {
        self.why = match (self.why, why) {
            (Why::Busy(known), Why::Busy(wait)) => Why::Busy(known.min(wait)),
            (Why::Busy(_) | Why::Lost, why) => why,
        };
    }

    /// Excludes a provider for `wait`, or permanently if `None`.
    pub(crate) fn rule_out(&mut self, now: Mono, via: Via, wait: Option<Micros>) {
        self.ruled_out.retain(|other| other.via != via);
        if self.ruled_out.len() == EXCLUDED_MAX {
            kernel::sometimes!(true, "request: too many providers are ruled out");
            self.ruled_out.pop_front();
        }
        let until = wait.map(|wait| now + wait);
        self.ruled_out.push_back(Exclusion { via, until });
    }

    pub(crate) fn is_ruled_out(&self, now: Mono, via: Via) -> bool {
        self.ruled_out
            .iter()
            .any(|other| other.via == via && other.stands(now))
    }

    /// The exclusion list for the router, with the suspected provider last.
    pub(crate) fn excluded(&self, now: Mono, suspected: Option<Via>) -> List<Via, EXCLUDED_MAX> {
        let standing = self.ruled_out.iter().filter(|other| other.stands(now));
        let others = standing
            .map(|other| other.via)
            .filter(|via| Some(*via) != suspected);
        let room = EXCLUDED_MAX - usize::from(suspected.is_some());
        List::truncated(others.take(room).chain(suspected))
    }

    /// When the search times out. A partial answer, which last advanced at `progress`, is worth a
    /// longer wait, unless providers keep returning and failing again.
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

    /// The retry delay, if every provider was full.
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

impl Exclusion {
    fn stands(&self, now: Mono) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

/// Router reply timeout. The router replies immediately, or 500 ms after it starts.
const ANSWER_WAIT: Micros = Micros::from_secs(1);
/// Retry delay when no provider is available.
pub(crate) const ASK_AGAIN: Micros = Micros::from_millis(200);
/// Search timeout. Gives a lost provider time to return.
pub(crate) const SEARCH_MAX: Micros = Micros::from_secs(3);
/// Minimum time a stalled answer waits for a provider. Reconnecting takes up to 5 s after a client
/// starts a VPN, or after a node with a small model restarts.
const RETURN_MAX: Micros = Micros::from_secs(10);
/// Timeout when all providers are full. Failing early lets the client try elsewhere: it gets the
/// error within a second, including the last router round trip.
const BUSY_MAX: Micros = Micros::from_millis(900);
/// How long to exclude a failed provider. A worker restarts faster than this.
pub(crate) const FAILED_WAIT: Micros = Micros::from_secs(1);
