//! The driver of the actor for access: its files, and the table that requests are checked against.

use crate::access::{Answer, Grants, Table, Visitors};
use crate::{QueryId, Token};
use serde::{Deserialize, Serialize};

/// A message to the driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Send `Loaded` and `Grants`.
    Load,
    /// Check requests against this table, until the next one or the actor's end.
    Publish(Box<Table>),
    /// Write `visitors.json`, and send `Saved`.
    Save(Token, Box<Visitors>),
    /// Replace the file of grants if it still has the first content. Commands write it too.
    UpdateGrants(Grants, Grants),
    /// Pass an answer on.
    Answer(QueryId, Answer),
}
