//! One end of a job stream: a leaf that receives messages directly, bypassing the transport.
//!
//! The stream watches its owner (the request or the worker) and is reset if the owner exits. When
//! the stream ends for any reason, the leaf exits and its watchers are notified.

use crate::request_proxy::Flow;
use crate::wire::JobReply;
use crate::{Class, DeviceId, Refusal};
use serde::{Deserialize, Serialize};

/// A command to a stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// From a session: assigns the stream to this worker. The stream watches the worker and sends
    /// it [`crate::inference_worker::Input::Sink`].
    Serve(DeviceId),
    /// From a worker: send this reply. Above the high watermark, the stream reports Full.
    Reply(JobReply),
    /// From a session: send Refused and finish.
    Refuse(Refusal),
    /// From a request: reset the stream, because the answer is not needed.
    Cancel,
    /// From a request: pause or resume reading.
    Read(Flow),
    /// From the lender: the admission decision for the job.
    Verdict(crate::lender::Verdict),
}

impl Command {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Reply(reply) if !reply.is_last() => Class::Data(reply.weight()),
            Self::Serve(_)
            | Self::Reply(_)
            | Self::Refuse(_)
            | Self::Cancel
            | Self::Read(_)
            | Self::Verdict(_) => Class::Control,
        }
    }
}
