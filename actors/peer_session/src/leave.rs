//! Graceful departure of either node: no new jobs start, and running jobs get time to finish.

use kernel::Deadline;
use messages::{Micros, Mono};
use serde::{Deserialize, Serialize};

/// The node that is leaving, and the end of the grace period.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leave(Option<(Leaver, Mono)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Leaver {
    ThisNode,
    /// The peer, with its boot number.
    Peer(Option<u64>),
}

impl Leave {
    pub(crate) const fn is_leaving(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether a new leave has started. A local leave overrides the peer's.
    pub(crate) fn begin(&mut self, now: Mono, who: Leaver) -> bool {
        let replaces = |(before, _)| who == Leaver::ThisNode && before != who;
        let is_new = self.0.is_none_or(replaces);
        if is_new {
            self.0 = Some((who, now + GRACE_PERIOD));
        }
        is_new
    }

    /// Cancels the peer's leave if the peer has rebooted since announcing it.
    pub(crate) fn on_peer_boot(&mut self, boot: u64) {
        if matches!(self.0, Some((Leaver::Peer(Some(before)), _)) if before < boot) {
            kernel::sometimes!(true, "session: a peer that was leaving is back");
            self.0 = None;
        }
    }

    /// Returns the leaving node once the session can end.
    pub(crate) fn completed(&self, now: Mono, has_jobs: bool) -> Option<Leaver> {
        let (who, until) = self.0?;
        kernel::sometimes!(now >= until, "session: a leave takes too long");
        (now >= until || who == Leaver::ThisNode && !has_jobs).then_some(who)
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.0.map(|(_, until)| until), "leave")
    }
}

/// The grace period for running jobs.
const GRACE_PERIOD: Micros = Micros::from_secs(60);
