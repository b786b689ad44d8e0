//! The stage host's driver: the `stages` folder, and one engine process per loan.

use crate::splitter::{Computed, Costs, Pass};
use crate::wire::stage::{Ask, Offer, Sample, Stage};
use crate::{Digest, NodeId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A command from the stage host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// End all loans. Answered by `Ready` once their memory is freed.
    Reset(Token),
    /// Delete the stages fetched from these nodes. Answered by `Stored`.
    Remove(BTreeSet<NodeId>),
    /// Run an operation. A loan's operations run in order, and each has one [`Outcome`].
    Work(Token, Operation),
    /// End a loan. Answered by `Ended` once its memory is freed.
    End(Token),
}

/// One step of a loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Start the loan by reporting this computer's resources.
    Inspect(NodeId, Box<Ask>),
    /// Benchmark the speed, using at most this many bytes of memory.
    Measure(Sample, u64),
    /// Look for the stage in the folder, then in this node's own copy of the model.
    Find(Stage),
    /// Open the destination file for fetching the stage.
    Open,
    /// Append the next bytes. The final append renames the file into place.
    Append(Bytes),
    /// Read the stage file's header.
    Check,
    /// Start the process.
    Load {
        /// The cache size in bytes for the states of finished requests.
        state_cache: u64,
        /// The loan's total size in bytes, for the log.
        bytes: u64,
    },
    /// Run a forward pass.
    Call(Pass),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The free memory and the data already available locally. Speed is not measured.
    Inspected(Offer),
    /// The speed, in bytes of weights per second.
    Measured(u64),
    /// Whether the stage is on this computer.
    Found(bool),
    /// The number of bytes already fetched over an earlier connection.
    Opened(u64),
    Written,
    /// The stage's cost according to its header.
    Checked(Costs),
    /// The stage is loaded. Equal digests give identical results.
    Loaded(Digest),
    /// The reply to a call.
    Computed(Computed),
    /// The operation failed, or the process exited unexpectedly. The text is a clause to append to
    /// this computer's name.
    Failed(String),
}

/// An event from the runner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The response to `Reset`, listing the nodes whose stages are on disk.
    Ready(Token, BTreeSet<NodeId>),
    /// The nodes whose stages remain after a removal.
    Stored(BTreeSet<NodeId>),
    /// The outcome of one of a loan's operations.
    Worked(Token, Outcome),
    /// A loan's memory has been freed.
    Ended(Token),
}
