//! The admission that a community relay issues to a member's node.

use crate::base32;
use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::relay::{from_text, to_text};
use crate::{Credential, Relay};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;

#[cfg(test)]
mod tests;

/// The version byte. It differs from those of tickets.
const VERSION: u8 = 4;
/// The maximum text length: a credential, sixteen addresses and four relays.
const TEXT_CHARS_MAX: usize = 4_096;

/// A membership bound to one node, with the community network's addresses. Its text form is used
/// like a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    pub name: Label<NAME_BYTES_MAX>,
    /// The node's proof of membership.
    pub credential: Credential,
    /// The addresses of the network's owner, which is the relay's own node.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// Relays for members that cannot connect directly.
    pub relays: List<Relay, RELAYS_MAX>,
}

impl Welcome {
    /// Parses the text form, ignoring case. Returns `None` if it is not a welcome.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        from_text(VERSION, &base32::pasted(text, TEXT_CHARS_MAX)?)
    }
}

impl fmt::Display for Welcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&to_text(VERSION, self)?)
    }
}
