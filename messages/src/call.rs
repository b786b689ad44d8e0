//! Calls carry a member's addresses to a peer that is unreachable at its known addresses. They are
//! encrypted for the recipient and delivered through Nostr relays.

use crate::bounded::List;
use crate::limits::ADDRS_MAX;
use crate::relay::{from_text, to_text};
use crate::wire::Introduction;
use crate::{NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;

#[cfg(test)]
mod tests;

/// The version byte of an encoded call.
const VERSION: u8 = 5;
/// The version byte of a call with an introduction.
const INTRODUCING: u8 = 6;

/// Identifies a node's call. Ids increase, so replays can be detected.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Attempt {
    /// The caller's boot number.
    pub boot: u64,
    /// The call's sequence number within that boot.
    pub n: u64,
}

/// A signalling message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The network that both belong to.
    pub network: NetworkId,
    /// The caller.
    pub from: NodeId,
    /// The callee. Needed because a user's nodes may share one Nostr key.
    pub to: NodeId,
    /// The call's id, echoed in the answer.
    pub attempt: Attempt,
    pub answers: bool,
    /// The caller's listen addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// The caller's record and credential, if it is joining and still unknown to the callee.
    pub introduction: Option<Box<Introduction>>,
}

/// The fields common to both versions.
type Plain = (
    NetworkId,
    NodeId,
    NodeId,
    Attempt,
    bool,
    List<SocketAddr, ADDRS_MAX>,
);

impl Call {
    /// Parses an encoded call. Returns `None` for any other text.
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
