//! A graceful leave of either node: no new job begins, and running jobs get time to finish.

use kernel::Deadline;
use messages::{Micros, Mono};
use serde::{Deserialize, Serialize};

/// Who leaves, and until when running jobs may hold the session.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leave(Option<(Leaver, Mono)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Leaver {
    ThisNode,
    /// The peer, in this boot.
    Peer(Option<u64>),
}

impl Leave {
    pub(crate) const fn is_leaving(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether the leave is new. This node's leave replaces the peer's.
    pub(crate) fn begin(&mut self, now: Mono, who: Leaver) -> bool {
        let replaces = |(before, _)| who == Leaver::ThisNode && before != who;
        let is_new = self.0.is_none_or(replaces);
        if is_new {
            self.0 = Some((who, now + LEAVE));
        }
        is_new
    }

    /// Cancels a leave that an earlier boot of the peer announced: the peer is back.
    pub(crate) fn on_peer_boot(&mut self, boot: u64) {
        if matches!(self.0, Some((Leaver::Peer(Some(before)), _)) if before < boot) {
            kernel::sometimes!(true, "session: a peer that was leaving is back");
            self.0 = None;
        }
    }

    /// Who has left, once nothing holds the session any more.
    pub(crate) fn completed(&self, now: Mono, has_jobs: bool) -> Option<Leaver> {
        let (who, until) = self.0?;
        kernel::sometimes!(now >= until, "session: a leave takes too long");
        (now >= until || who == Leaver::ThisNode && !has_jobs).then_some(who)
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.0.map(|(_, until)| until), "leave")
    }
}

/// How long running jobs may hold a session that is leaving.
const LEAVE: Micros = Micros::from_secs(60);
