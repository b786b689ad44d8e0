//! What happens in the world, and when.

use crate::network::{KEEP_ALIVE, Packet};
use kernel::{Child, Incarnation, Mono};
use messages::{Address, Call, DeviceId, NostrKey, RequestId, StreamId};
use std::sync::Arc;

/// World time in microseconds.
pub(crate) type Time = u64;
/// The index of a node in the world.
pub(crate) type NodeIndex = usize;
/// An incarnation of an actor or driver of a node.
pub(crate) type Instance = (Address, Incarnation);

/// Something that happens on one node.
#[derive(Debug)]
pub(crate) enum Occurrence {
    /// An actor or driver processes the next message or signal of its mailbox.
    Step(Instance),
    /// A machine's deadline arrives.
    Wake(Instance, Mono),
    /// The switchboard restarts children.
    Restarts,
    /// A child has been started.
    Start(Arc<Child>, Incarnation),
    /// Something happens to a driver.
    Driven(Driven),
}

/// Something that happens to a driver, besides its mail.
#[derive(Debug)]
pub(crate) enum Driven {
    /// A packet arrives.
    Arrive(Box<Packet>),
    /// A dial has no answer yet.
    DialTimeout(u64),
    /// The reader of a job stream continues.
    Read(StreamId),
    /// Checks whether the path of this connection has been silent for too long.
    IdleCheck(u64),
    /// A job is still being sent over a slow path, until this time.
    Sending(StreamId, Time),
    /// Checks whether a job on a stream that a peer opened was accepted or rejected.
    Decided(StreamId),
    /// Checks whether the peer of this connection has read nothing for too long although data
    /// waits.
    StallCheck(u64),
    /// The peer of this connection reads again.
    Window(u64),
    /// This node sends again what it holds back of a connection.
    Resend(u64),
    /// A relayed connection looks for a direct path.
    Punch(u64),
    /// A connection has another path now.
    Path(u64),
    /// An engine has finished work that takes time.
    Engine(DeviceId, u64),
    /// A disk has finished its work.
    Disk(u64),
    /// The model store has finished an operation.
    ModelStore(Box<crate::drivers::model_store::Running>),
    /// The hub has sent more to this job of the fetcher.
    Hub(messages::Token),
    /// A member's answer about files arrives, unless the member cannot be reached.
    MemberAnswers(Box<messages::downloader::Question>),
    /// The frames of this connection for a stage reach its peer, if they can.
    StageFlight(messages::ports::stage_link::Link),
    /// The process of this loan has ended.
    StageEnded(messages::Token),
    /// This driver has finished some work, and sends the result.
    Tells(messages::Address, Box<messages::Message>),
    /// A client has read the text that it was given.
    Reads(RequestId),
    /// A relay of Nostr delivers a call of the node with this key.
    Called(NostrKey, Box<Call>),
}

/// An occurrence on a node in one of its boots.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) at: Time,
    /// Among simultaneous events: drawn where the schedule is shuffled, else 0.
    pub(crate) tie: u64,
    pub(crate) node: NodeIndex,
    /// The boot of the node; events of an earlier boot are void.
    pub(crate) boot: u64,
    pub(crate) what: Occurrence,
}

impl Event {
    /// The time that a machine's timer had left when its clock stopped at `stopped`. An occurrence
    /// that comes from outside or looks at the clock itself happens as soon as the computer wakes.
    pub(crate) fn left(&self, stopped: Time) -> Time {
        let left = self.at.saturating_sub(stopped);
        let driven = match &self.what {
            Occurrence::Step(_) | Occurrence::Wake(..) | Occurrence::Restarts => return 0,
            Occurrence::Start(..) => return left,
            Occurrence::Driven(driven) => driven,
        };
        match driven {
            Driven::Arrive(_) | Driven::Called(..) | Driven::Window(_) => 0,
            // The network began some of these while the computer slept: the transport finds out
            // with its next keep-alive.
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
