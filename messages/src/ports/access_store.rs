//! The access actor's driver. It owns the access files and the table that authorises requests.

use crate::access::{Answer, Grants, Table, Visitors};
use crate::{QueryId, Token};
use serde::{Deserialize, Serialize};

/// A message to the driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Send `Loaded` and `Grants`.
    Load,
    /// Check requests against this table until it is replaced or the actor exits.
    Publish(Box<Table>),
    /// Write `visitors.json`, and send `Saved`.
    Save(Token, Box<Visitors>),
    /// Compare and swap the grants file (expected, new), since commands also write it.
    UpdateGrants(Grants, Grants),
    /// Forward a response.
    Answer(QueryId, Answer),
}
