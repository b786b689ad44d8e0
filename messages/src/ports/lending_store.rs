//! Storage for the lender's rules and daily usage. Commands run in order.

use crate::lending::{Day, Row, Rules};
use crate::{ModelId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A command from the lender to its store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Load the rules and the usage of these days. Answered by [`Loaded`].
    Load { token: Token, days: Vec<Day> },
    /// Persist changes. Answered by [`Saved`].
    Save(Box<Save>),
    /// The terms have changed. The store forwards them to the file sharing code, which has no
    /// mailbox.
    Terms(Terms),
}

/// The current terms for lending resources other than inference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Whether all lending is suspended.
    pub is_held: bool,
    /// Bytes of memory lent for members' split models, or `None` if the user has disabled this.
    pub memory: Option<u64>,
}

impl Terms {
    /// The terms while the rules are unknown: lend nothing, but keep stored stages.
    pub const NOTHING: Self = Self {
        is_held: true,
        memory: Some(0),
    };
}

/// One day's usage rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayRows {
    pub day: Day,
    pub rows: Vec<Row>,
}

/// A batch of changes to persist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Save {
    pub token: Token,
    /// The rules, if changed. If the write fails, the store keeps them in memory for the next load,
    /// so that they survive a lender restart.
    pub rules: Option<Rules>,
    /// The days that have changed.
    pub days: Vec<DayRows>,
    pub models: BTreeMap<ModelId, String>,
}

/// The result of a load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    pub token: Token,
    pub rules: Result<Rules, StoreError>,
    /// Whether the rules came from memory because their last write failed.
    pub is_unsaved: bool,
    /// The requested days. Unreadable days are empty.
    pub days: Vec<DayRows>,
}

/// The result of a save.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub token: Token,
    /// The result of writing the rules.
    pub rules: Result<(), StoreError>,
    /// The result of writing the usage.
    pub usage: Result<(), StoreError>,
}

/// A failure to access the lender's files. Messages include the file and the OS error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StoreError {
    /// The rules cannot be read.
    #[error("{0}")]
    Unreadable(String),
    #[error("{0}")]
    Unwritten(String),
    /// The store is down or its disk is unresponsive.
    #[error("The sharing rules and usage could not be read or saved. Try again in a moment.")]
    Unreachable,
}
