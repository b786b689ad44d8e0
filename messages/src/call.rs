//! Calls: how a member tells another one where it is reached, if no packet arrives at the addresses
//! that it knows. Relays of Nostr deliver them, encrypted for their receiver.

use crate::bounded::List;
use crate::limits::ADDRS_MAX;
use crate::relay::{from_text, to_text};
use crate::wire::latest::Introduction;
use crate::{NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;

#[cfg(test)]
mod tests;

/// The first byte of its text.
const VERSION: u8 = 5;
/// The same for a call with an introduction.
const INTRODUCING: u8 = 6;

/// One call of a node. Later ones are greater, so a call that comes again is noticed.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Attempt {
    /// The number of the caller's boot.
    pub boot: u64,
    /// Counted over the calls of that boot.
    pub n: u64,
}

/// What one member tells another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The network of both.
    pub network: NetworkId,
    /// Who calls.
    pub from: NodeId,
    /// Who is called: several nodes of one user may have one key of Nostr.
    pub to: NodeId,
    /// Which call it is; an answer repeats it.
    pub attempt: Attempt,
    /// Whether this is the answer to a call.
    pub answers: bool,
    /// Where the caller listens.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// The caller's record and credential, if it joins and the other cannot know it yet.
    pub introduction: Option<Box<Introduction>>,
}

/// The fields that every form has.
type Plain = (
    NetworkId,
    NodeId,
    NodeId,
    Attempt,
    bool,
    List<SocketAddr, ADDRS_MAX>,
);

impl Call {
    /// Reads its text; nothing where it is another one.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let Some((network, from, to, attempt, answers, addrs)) = from_text::<Plain>(VERSION, text)
        else {
            return from_text(INTRODUCING, text);
        };
        Some(Self {
            network,
            from,
            to,
            attempt,
            answers,
            addrs,
            introduction: None,
        })
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.introduction.is_some() {
            return f.write_str(&to_text(INTRODUCING, self)?);
        }
        let Self {
            network,
            from,
            to,
            attempt,
            answers,
            ..
        } = *self;
        let plain: Plain = (network, from, to, attempt, answers, self.addrs.clone());
        f.write_str(&to_text(VERSION, &plain)?)
    }
}
