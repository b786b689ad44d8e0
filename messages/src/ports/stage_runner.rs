//! The stage host's driver: the folder `stages`, and one engine process for each loan.

use crate::splitter::{Computed, Costs, Pass};
use crate::wire::stage::{Ask, Holdings, Offer, Sample, Stage};
use crate::{Digest, NodeId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A command of the stage host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// End all loans. The answer is `Ready`, once their memory is free.
    Reset(Token),
    /// Delete the stages that were fetched from these nodes. The answer is `Stored`.
    Remove(BTreeSet<NodeId>),
    /// The operations of a loan run in order, and each has one [`Outcome`].
    Work(Token, Operation),
    /// End a loan. The answer is `Ended`, once its memory is free.
    End(Token),
}

/// One step of a loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Begins the loan: report what this computer has.
    Inspect(NodeId, Box<Ask>),
    /// Measure the speed, within so many bytes of memory.
    Measure(Sample, u64),
    /// Look for the stage in the folder, and then in this node's own files of the model.
    Find(Stage),
    /// Open the file into which the stage is fetched.
    Open,
    /// Write its next bytes. With the last ones the file gets its name.
    Append(Bytes),
    /// Read the stage's own header.
    Check,
    /// Start the process.
    Load {
        /// Bytes for the states of ended requests.
        state_cache: u64,
        /// Bytes of the whole loan, for the log.
        bytes: u64,
    },
    /// Compute.
    Call(Pass),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The free memory, and what need not be fetched. The speed is not measured.
    Inspected(Offer, Holdings),
    /// Bytes of weights a second.
    Measured(u64),
    /// Whether the stage is on this computer.
    Found(bool),
    /// So many bytes are there from an earlier connection.
    Opened(u64),
    /// A piece is written.
    Written,
    /// What the stage costs by its header.
    Checked(Costs),
    /// The stage is in memory. Identical results depend on the digest.
    Loaded(Digest),
    /// The reply to a call.
    Computed(Computed),
    /// The operation has failed, or the process has ended by itself. The text is a clause that
    /// follows this computer's name.
    Failed(String),
}

/// What the runner reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The answer to `Reset`, with the nodes whose stages are on the disk.
    Ready(Token, BTreeSet<NodeId>),
    /// The nodes whose stages are left after a removal.
    Stored(BTreeSet<NodeId>),
    /// An outcome of a loan.
    Worked(Token, Outcome),
    /// The memory of a loan is free.
    Ended(Token),
}
