//! Simulation events.

use crate::network::{KEEP_ALIVE, Packet};
use kernel::{Child, Incarnation, Mono};
use messages::{Address, Call, DeviceId, NostrKey, RequestId, StreamId};
use std::sync::Arc;

/// World time in microseconds.
pub(crate) type Time = u64;
pub(crate) type NodeIndex = usize;
pub(crate) type Instance = (Address, Incarnation);

/// The payload of an event on one node.
#[derive(Debug)]
pub(crate) enum Occurrence {
    /// An actor or driver processes the next message or signal in its mailbox.
    Step(Instance),
    /// A machine's deadline expires.
    Wake(Instance, Mono),
    /// The switchboard restarts children.
    Restarts,
    /// A child finishes starting.
    Start(Arc<Child>, Incarnation),
    Driven(Driven),
}

/// A driver event that does not come through its mailbox.
#[derive(Debug)]
pub(crate) enum Driven {
    Arrive(Box<Packet>),
    /// A dial's retransmission timer expires.
    DialTimeout(u64),
    /// A job stream delivers its next batch of replies.
    Read(StreamId),
    /// Checks a connection for an idle timeout.
    IdleCheck(u64),
    /// Upload progress for a job on a slow path, with its completion time.
    Sending(StreamId, Time),
    /// Checks that an inbound job has been accepted or rejected.
    Decided(StreamId),
    /// Checks a connection for a stalled peer.
    StallCheck(u64),
    /// A stalled peer resumes reading.
    Window(u64),
    /// Retransmits a connection's held packets.
    Resend(u64),
    /// A relayed connection attempts hole punching.
    Punch(u64),
    /// A connection's path has changed.
    Path(u64),
    /// An engine's timer expires.
    Engine(DeviceId, u64),
    /// A disk operation completes.
    Disk(u64),
    /// A model store operation completes.
    ModelStore(Box<crate::drivers::model_store::Running>),
    /// More data arrives from the hub for a fetcher job.
    Hub(messages::Token),
    /// A member's reply to a file request arrives, if the member is reachable.
    MemberAnswers(Box<messages::downloader::Question>),
    /// A stage connection's frames arrive, if the peer is reachable.
    StageFlight(messages::ports::stage_link::Link),
    /// A loan's stage process has exited.
    StageEnded(messages::Token),
    /// A driver sends a delayed result.
    Tells(messages::Address, Box<messages::Message>),
    /// A slow client performs its next read.
    Reads(RequestId),
    /// The Nostr relay delivers a call from the node with this key.
    Called(NostrKey, Box<Call>),
}

/// An occurrence scheduled for a specific node and boot.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) at: Time,
    /// The tie-breaker for simultaneous events: random if the schedule is shuffled, otherwise 0.
    pub(crate) tie: u64,
    pub(crate) node: NodeIndex,
    /// The node's boot number. Events from earlier boots are discarded.
    pub(crate) boot: u64,
    pub(crate) what: Occurrence,
}

impl Event {
    /// The time left on this event's timer when the clock stopped at `stopped`. External events,
    /// and those that check the clock themselves, fire as soon as the computer wakes.
    pub(crate) fn left(&self, stopped: Time) -> Time {
        let left = self.at.saturating_sub(stopped);
        let driven = match &self.what {
            Occurrence::Step(_) | Occurrence::Wake(..) | Occurrence::Restarts => return 0,
            Occurrence::Start(..) => return left,
            Occurrence::Driven(driven) => driven,
        };
        match driven {
            Driven::Arrive(_) | Driven::Called(..) | Driven::Window(_) => 0,
            // The network may schedule these during sleep. The transport notices by its next
            // keep-alive.
            Driven::IdleCheck(_) | Driven::Resend(_) | Driven::Punch(_) | Driven::Path(_) => {
                left.min(KEEP_ALIVE.0)
            }
            Driven::DialTimeout(_)
            | Driven::Read(_)
            | Driven::Sending(..)
            | Driven::Decided(_)
            | Driven::StallCheck(_)
            | Driven::Engine(..)
            | Driven::Disk(_)
            | Driven::ModelStore(_)
            | Driven::Hub(_)
            | Driven::StageFlight(_)
            | Driven::StageEnded(_)
            | Driven::Tells(..)
            | Driven::MemberAnswers(_)
            | Driven::Reads(_) => left,
        }
    }
}
