//! The files of the lender: its rules, and the usage of each day. Commands run in order.

use crate::lending::{Day, Row, Rules};
use crate::{ModelId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A command of the lender to its store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Read the rules, and the usage of these days. The answer is [`Loaded`].
    Load {
        /// Names the answer.
        token: Token,
        /// The days.
        days: Vec<Day>,
    },
    /// Write. The answer is [`Saved`].
    Save(Box<Save>),
    /// The terms have changed. The store passes them on to the part of the node that shares files,
    /// which has no mailbox.
    Terms(Terms),
}

/// What the owner lends at the moment, besides answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Whether the owner lends nothing.
    pub is_held: bool,
    /// Bytes of memory for parts of members' models. `None`: the user has turned that off.
    pub memory: Option<u64>,
}

impl Terms {
    /// The terms while the rules are not known. They lend no byte, but keep the stored stages.
    pub const NOTHING: Self = Self {
        is_held: true,
        memory: Some(0),
    };
}

/// All rows of one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayRows {
    /// The day.
    pub day: Day,
    /// Its rows.
    pub rows: Vec<Row>,
}

/// What is to be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Save {
    /// Names the answer.
    pub token: Token,
    /// The rules, if they have changed. If the write fails, the store keeps them in memory for the
    /// next load, so that they outlast a restart of the lender.
    pub rules: Option<Rules>,
    /// The days that have changed.
    pub days: Vec<DayRows>,
    /// The names of models.
    pub models: BTreeMap<ModelId, String>,
}

/// What was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    /// Of the command.
    pub token: Token,
    /// The rules.
    pub rules: Result<Rules, StoreError>,
    /// Whether they come from the store's memory, because their last write failed.
    pub is_unsaved: bool,
    /// Each day that was asked for. A day that cannot be read is empty.
    pub days: Vec<DayRows>,
}

/// How a write went.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Of the command.
    pub token: Token,
    /// The write of the rules.
    pub rules: Result<(), StoreError>,
    /// The write of the usage.
    pub usage: Result<(), StoreError>,
}

/// Why the lender's files cannot be used. The texts name the file and the system's error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StoreError {
    /// The rules cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// A write has failed.
    #[error("{0}")]
    Unwritten(String),
    /// The store is down, or its disk hangs.
    #[error("The sharing rules and usage could not be read or saved. Try again in a moment.")]
    Unreachable,
}
