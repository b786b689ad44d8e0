//! Rendezvous at a relay between a node that joins by code and the member that offers the ticket.
//!
//! The query is sent as the client's token when it connects to the relay. The response is the
//! reason that the relay gives for refusing the connection.

use crate::bounded::{Label, List};
use crate::relay::{from_text, to_text};
use crate::{NodeId, Proof};
use serde::{Deserialize, Serialize};
use std::fmt;

#[cfg(test)]
mod tests;

/// The version byte, distinct from that of a pass.
const VERSION: u8 = 2;
/// The number of digits in a code that are public.
pub const PUBLIC_DIGITS: usize = 2;
/// Maximum members per response, and so the most that a joining node tries.
pub const OFFERS_NAMED_MAX: usize = 3;
/// The prefix of the relay's response.
const FOUND: &str = "offered by";

/// A rendezvous query to a relay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Meeting {
    /// A member offers a ticket for a code.
    Offer {
        /// The code's first digits.
        digits: Label<PUBLIC_DIGITS>,
        node: NodeId,
        /// The member's proof of membership.
        proof: Proof,
    },
    /// A joining node looks up the offering member in order to connect to it.
    Seek {
        /// The code's first digits.
        digits: Label<PUBLIC_DIGITS>,
    },
}

impl Meeting {
    /// Parses a query. Returns `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        from_text(VERSION, text)
    }

    /// Formats the relay's response, which lists the offering members.
    #[must_use]
    pub fn found(nodes: &[NodeId]) -> String {
        let nodes = nodes.iter().take(OFFERS_NAMED_MAX);
        nodes.fold(FOUND.to_owned(), |text, node| format!("{text} {node}"))
    }

    /// Parses the members from a response. Empty for any other refusal reason.
    #[must_use]
    pub fn read_found(reason: &str) -> List<NodeId, OFFERS_NAMED_MAX> {
        let nodes = reason.strip_prefix(FOUND).unwrap_or_default();
        let nodes = nodes.split_whitespace().map_while(|id| id.parse().ok());
        List::truncated(nodes)
    }
}

impl fmt::Display for Meeting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&to_text(VERSION, self)?)
    }
}
