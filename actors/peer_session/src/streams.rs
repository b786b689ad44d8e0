//! Opens, admits and counts job streams. Their data bypasses the session.

use kernel::{Awaited, Reasons};
use messages::limits::JOBS_PER_PEER_MAX;
use messages::request_proxy::NotOpened;
use messages::{Accepting, DeviceId, Job, Micros, ModelId, Mono, Refusal, RequestId, StreamId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A local request and its attempt number.
pub(crate) type Attempt = (RequestId, u32);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Streams {
    /// Streams that the transport is still opening.
    opening: Awaited<Attempt>,
    /// The outbound jobs that yield to any other one, opening or open.
    background: BTreeSet<Attempt>,
    /// Open streams in both directions.
    open: BTreeMap<StreamId, Side>,
    /// The models that this node serves, with their devices.
    serves: Vec<(ModelId, DeviceId)>,
    /// Whether the owner lets members use this node.
    accepting: Accepting,
    /// Counts the peer's rejected jobs.
    refusals: Reasons,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Side {
    Ours(Attempt),
    Peers(DeviceId),
}

/// The session state that decides whether a new job may start, in either direction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gate {
    pub(crate) is_admitted: bool,
    pub(crate) is_leaving: bool,
    /// Whether traffic has recently got through in both directions.
    pub(crate) is_fresh: bool,
}

impl Streams {
    /// Checks that a local job can be sent to the peer.
    pub(crate) fn request(&mut self, now: Mono, job: &Job, gate: Gate) -> Result<(), NotOpened> {
        let is_full = self.ours() >= JOBS_PER_PEER_MAX;
        if !gate.is_admitted {
            kernel::sometimes!(true, "session: a job is to go out before admission");
            Err(NotOpened::Refused(Refusal::NotAdmitted))
        } else if gate.is_leaving {
            kernel::sometimes!(true, "session: a job is to go out while it leaves");
            Err(NotOpened::Refused(Refusal::Draining))
        } else if is_full || !gate.is_fresh {
            kernel::sometimes!(true, "session: a job is to go to a silent or full peer");
            Err(why_not_opened(is_full))
        } else {
            let attempt = (job.id.request, job.id.attempt);
            self.opening.ask(attempt, now + OPENING_MAX, ());
            if job.options.scope.is_background || job.options.assignment.is_some() {
                self.background.insert(attempt);
            }
            Ok(())
        }
    }

    /// Records an opened stream, even if an earlier incarnation requested it.
    pub(crate) fn on_opened(&mut self, stream: StreamId, of: Attempt) {
        self.opening.answered(&of);
        self.open.insert(stream, Side::Ours(of));
    }

    pub(crate) fn on_open_failed(&mut self, of: Attempt, is_full: bool) -> NotOpened {
        kernel::sometimes!(true, "session: a stream does not open");
        self.opening.answered(&of);
        self.background.remove(&of);
        why_not_opened(is_full)
    }

    /// Removes and returns the stream requests that have timed out.
    pub(crate) fn take_late(&mut self, now: Mono) -> impl Iterator<Item = Attempt> + use<> {
        let late = self.opening.take_late(now);
        kernel::sometimes!(!late.is_empty(), "session: an opening is not answered");
        for (of, ()) in &late {
            self.background.remove(of);
        }
        late.into_iter().map(|(of, ())| of)
    }

    /// Removes and returns all stream requests when the session ends.
    pub(crate) fn take_requested(&mut self) -> impl Iterator<Item = Attempt> + use<> {
        let all = self.opening.take_all();
        kernel::sometimes!(!all.is_empty(), "session: an opening ends with its session");
        all.into_iter().map(|(of, ())| of)
    }

    /// Admits a job from the peer and picks its device.
    pub(crate) fn accept(
        &mut self,
        stream: StreamId,
        model: ModelId,
        gate: Gate,
    ) -> Result<DeviceId, Refusal> {
        let why = if !gate.is_admitted {
            kernel::sometimes!(true, "session: a job comes before admission");
            RejectReason::NotAdmitted
        } else if gate.is_leaving {
            kernel::sometimes!(true, "session: a job comes while it leaves");
            RejectReason::Leaving
        } else if self.peers() >= JOBS_PER_PEER_MAX {
            kernel::sometimes!(true, "session: a peer has all the jobs it may");
            RejectReason::PeerHasAll
        } else if self.accepting == Accepting::Busy {
            kernel::sometimes!(true, "session: a job comes where the owner takes none");
            RejectReason::OwnerTakesNone
        } else if let Some(device) = self.device_for(model) {
            self.open.insert(stream, Side::Peers(device));
            return Ok(device);
        } else {
            kernel::sometimes!(true, "session: a job names a model that is not served");
            RejectReason::NoModel
        };
        self.refusals.add(why);
        Err(why.refusal())
    }

    pub(crate) fn on_closed(&mut self, stream: StreamId) {
        if let Some(Side::Ours(of)) = self.open.remove(&stream) {
            self.background.remove(&of);
        }
    }

    pub(crate) fn on_serves(&mut self, serves: Vec<(ModelId, DeviceId)>, accepting: Accepting) {
        (self.serves, self.accepting) = (serves, accepting);
    }

    /// Whether the owner limits members' jobs.
    pub(crate) fn is_limited(&self) -> bool {
        self.accepting == Accepting::Limited
    }

    pub(crate) const fn refusals(&self) -> &Reasons {
        &self.refusals
    }

    /// The local attempts that are running at the peer.
    pub(crate) fn running(&self) -> impl Iterator<Item = Attempt> {
        self.open.values().filter_map(|side| match side {
            Side::Ours(attempt) => Some(*attempt),
            Side::Peers(_) => None,
        })
    }

    /// The number of outbound jobs.
    pub(crate) fn ours(&self) -> usize {
        self.opening.len() + self.running().count()
    }

    /// The number of outbound jobs that another job would have to wait for.
    pub(crate) fn in_foreground(&self) -> usize {
        self.ours().saturating_sub(self.background.len())
    }

    /// The number of inbound jobs.
    pub(crate) fn peers(&self) -> usize {
        self.count() - self.ours()
    }

    pub(crate) fn count(&self) -> usize {
        self.opening.len() + self.open.len()
    }

    /// The device that serves the model and has the fewest jobs from this peer.
    fn device_for(&self, model: ModelId) -> Option<DeviceId> {
        let jobs = |at| {
            self.open
                .values()
                .filter(|it| **it == Side::Peers(at))
                .count()
        };
        let such = self.serves.iter().filter(|(served, _)| *served == model);
        let devices = such.map(|(_, device)| *device);
        devices.min_by_key(|device| (jobs(*device), *device))
    }
}

const fn why_not_opened(is_full: bool) -> NotOpened {
    if is_full {
        NotOpened::Full
    } else {
        NotOpened::Unanswered
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum RejectReason {
    #[error("the peer is not an admitted member")]
    NotAdmitted,
    #[error("this node is leaving")]
    Leaving,
    #[error("the peer has reached its limit of jobs on this node")]
    PeerHasAll,
    #[error("this node's owner does not accept jobs from members")]
    OwnerTakesNone,
    #[error("this node does not serve the model")]
    NoModel,
}

impl RejectReason {
    /// The refusal to send to the peer.
    const fn refusal(self) -> Refusal {
        match self {
            Self::NotAdmitted => Refusal::NotAdmitted,
            Self::Leaving => Refusal::Draining,
            Self::PeerHasAll => BUSY,
            Self::OwnerTakesNone => Refusal::Busy {
                retry_after_ms: OWNER_MS,
            },
            Self::NoModel => Refusal::NoModel,
        }
    }
}

/// The refusal at full capacity. Slots turn over in about a second.
pub(crate) const BUSY: Refusal = Refusal::Busy {
    retry_after_ms: 1_000,
};
/// The retry delay when the owner accepts no jobs. That setting changes rarely.
const OWNER_MS: u32 = 30_000;
/// The timeout for opening a stream. The transport's own timeout is shorter.
const OPENING_MAX: Micros = Micros::from_secs(10);
