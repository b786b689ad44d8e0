//! Tracks providers' daily limits, to choose the error when all of them refuse a request.

use messages::request_proxy::Failure;
use messages::router::{Other, WhyNot};
use messages::{DailyLimit, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Limits {
    last: Option<DailyLimit>,
    /// The providers tried, and whether each reported a limit.
    asked: BTreeMap<NodeId, bool>,
    /// Whether the router's last reply listed another provider that may be available soon.
    has_unavailable: bool,
}

impl Limits {
    pub(crate) fn on_asked(&mut self, provider: NodeId) {
        self.asked.entry(provider).or_default();
    }

    pub(crate) fn on_limited(&mut self, provider: NodeId, limit: DailyLimit) {
        self.asked.insert(provider, true);
        self.last = Some(limit);
    }

    /// Records the providers that the router skipped.
    pub(crate) fn on_routed(&mut self, others: &[Other]) {
        use WhyNot::{Full, NotShared, Silent, Unanswered};
        self.has_unavailable = others.iter().any(|other| {
            let may_return = matches!(other.why, NotShared | Full | Silent | Unanswered);
            may_return && self.asked.get(&other.provider) != Some(&true)
        });
    }

    /// Whether every provider tried has reported a limit.
    pub(crate) fn are_everywhere(&self) -> bool {
        self.last.is_some() && self.asked.values().all(|is_limited| *is_limited)
    }

    /// The client's error, if any provider reported a limit. The client must wait until midnight
    /// only if no other provider can become available.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let limit = self.last.clone()?;
        Some(if self.are_everywhere() && !self.has_unavailable {
            Failure::Limited(limit)
        } else {
            Failure::LimitedOrPaused(limit)
        })
    }
}
