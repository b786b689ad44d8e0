//! Relays: servers that carry encrypted packets between nodes that have no direct path, and tell
//! each node its public address. Relays of Nostr only deliver [calls](crate::Call), and STUN
//! servers only tell the address.
//!
//! A relay serves the members of the networks that it knows. A node shows it a [`Pass`]: the proofs
//! of its memberships, and, where it adds a new network, the relay's secret.

use crate::base32;
use crate::bounded::{Label, List};
use crate::limits::{PASS_MEMBERS_MAX, PASS_REVOCATIONS_MAX, RELAY_URL_BYTES_MAX};
use crate::{Credential, Digest, NodeId, NostrKey, SignedRecord, Wall, read_whole};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

#[cfg(test)]
mod tests;

/// The first byte of the key behind a relay's address.
const KEY_VERSION: u8 = 1;
/// The first byte of a pass.
const PASS_VERSION: u8 = 1;
/// Characters of the text that a client shows a relay: the longest pass has 90,000, credentials and
/// revocations in base32. It travels in one header.
const TEXT_CHARS_MAX: usize = 96 * 1024;

/// How the answer to a pass begins.
const READ: &str = "the pass was read at ";

/// A relay, as the members of a network know it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Relay {
    /// `https://`, `wss://` for a relay of Nostr or `stun://`, then host, port and `/`. Members
    /// compare it exactly.
    pub url: Label<RELAY_URL_BYTES_MAX>,
    /// Whom it serves.
    pub serves: Serves,
}

impl Relay {
    /// Whether its address is valid, in the form that all members write: a peer may have sent
    /// anything.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        url_of(&self.url).as_ref() == Ok(&self.url)
    }

    /// Whether it is a relay of Nostr.
    #[must_use]
    pub fn is_nostr(&self) -> bool {
        self.url.starts_with(NOSTR)
    }

    /// The `host:port` of a STUN server.
    #[must_use]
    pub fn stun_address(&self) -> Option<&str> {
        self.url.strip_prefix(STUN)?.strip_suffix('/')
    }

    /// Whether it is a STUN server.
    #[must_use]
    pub fn is_stun(&self) -> bool {
        self.url.starts_with(STUN)
    }

    /// Whether it carries packets.
    #[must_use]
    pub fn is_carrier(&self) -> bool {
        !self.is_nostr() && !self.is_stun()
    }

    /// A STUN server as a ticket names it. It has no certificate, so the place of the pin holds the
    /// key at which the ticket's issuer takes calls. Released nodes can read such a ticket.
    #[must_use]
    pub fn with_issuer_key(self, key: NostrKey) -> Self {
        let serves = Serves::MembersPinned(Digest(key.0));
        Self { serves, ..self }
    }

    /// That key.
    #[must_use]
    pub fn issuer_key(&self) -> Option<NostrKey> {
        match self.serves {
            Serves::MembersPinned(key) => self.is_stun().then_some(NostrKey(key.0)),
            Serves::Anybody | Serves::Members => None,
        }
    }

    /// Whether it is the relay of a community: one of Nostr that serves members alone.
    #[must_use]
    pub fn is_community(&self) -> bool {
        self.is_nostr() && self.serves != Serves::Anybody
    }

    /// The same relay as programs of Nostr reach it.
    #[must_use]
    pub fn for_programs(&self) -> Self {
        let url = self.url.replacen(PACKETS, NOSTR, 1);
        Self {
            url: Label::truncated(&url),
            serves: self.serves,
        }
    }

    /// The address at which nodes reach it.
    #[must_use]
    pub fn for_nodes(&self) -> String {
        self.url.replacen(NOSTR, PACKETS, 1)
    }

    /// The text that a member of the relay's community signs to ask for this node's entrance.
    #[must_use]
    pub fn entrance(&self, node: NodeId) -> String {
        format!("{}relay?node={node}", &*self.url)
    }
}

/// Whom a relay serves, and how it proves its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Serves {
    /// Anybody, without a pass. A public authority signed its certificate.
    Anybody,
    /// Members of the networks that it knows. A public authority signed its certificate.
    Members,
    /// Members too; its certificate is the one with this digest, by any signer.
    MembersPinned(Digest),
}

/// The digest of a relay's certificate, as it is sent, by which members pin it.
#[must_use]
pub fn pin_of(certificate: &[u8]) -> Digest {
    Digest::of("mesh-node relay certificate v1", &[certificate])
}

/// A relay with the secret by which a network begins to use it: what `mesh-relay` prints.
#[derive(Clone, PartialEq, Eq)]
pub struct RelayAccess {
    /// The relay.
    pub relay: Relay,
    /// Its secret, where it has one.
    pub secret: Option<[u8; 16]>,
}

/// Why a text names no relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RelayError {
    /// No address of the form.
    #[error(
        "enter the relay's address as mesh-relay printed it (https://HOST:PORT/ and everything \
         after it), wss://HOST/ for a Nostr relay, or stun:HOST:PORT for a STUN server. HOST is a \
         name or an IPv4 address. Use `public` for the public relays."
    )]
    Address,
    /// The address of a community.
    #[error("this is a community's address. Join it with `mesh-node network add`.")]
    Community,
    /// What stands behind `#` was cut or mistyped.
    #[error(
        "the part after # is missing, incomplete or mistyped. Copy the whole address that \
         mesh-relay printed, and put it in quotes."
    )]
    Key,
    /// A form that this program does not know.
    #[error(
        "this relay's address uses format {0}, which this version does not support. Update this \
         program."
    )]
    Version(u8),
}

impl FromStr for RelayAccess {
    type Err = RelayError;

    /// Reads an address in either case, with or without `https://`, spaces around it ignored.
    fn from_str(text: &str) -> Result<Self, RelayError> {
        let text = text.trim();
        let (address, key) = match text.split_once('#') {
            Some((address, key)) => (address, Some(key)),
            None => (text, None),
        };
        let url = url_of(address)?;
        if !url.starts_with(PACKETS) {
            let serves = Serves::Anybody;
            return match key {
                Some(_) if url.starts_with(STUN) => Err(RelayError::Address),
                Some(_) => Err(RelayError::Community),
                None => Ok(Self {
                    relay: Relay { url, serves },
                    secret: None,
                }),
            };
        }
        let (serves, secret) = match key.map(key_of).transpose()? {
            // No authority signs for a relay that has no name: the part behind # was lost.
            None if has_no_name(&url) => return Err(RelayError::Key),
            // Nor for a name of one word. Such a word alone is a mistyped `public`.
            None if !url.contains('.') && address.contains(':') => return Err(RelayError::Key),
            None if !url.contains('.') => return Err(RelayError::Address),
            None => (Serves::Anybody, None),
            Some((None, secret)) => (Serves::Members, Some(secret)),
            Some((Some(pin), secret)) => (Serves::MembersPinned(pin), Some(secret)),
        };
        let relay = Relay { url, serves };
        Ok(Self { relay, secret })
    }
}

/// The address of a relay in its one form, by which members tell relays apart.
///
/// # Errors
/// The text is no address of a relay.
pub fn url_of(address: &str) -> Result<Label<RELAY_URL_BYTES_MAX>, RelayError> {
    let lower = address.to_ascii_lowercase();
    // `stun:8443` is a port of a host with that name.
    let is_server = |rest: &&str| rest.trim_end_matches('/').parse::<u16>().is_err();
    let stun = lower.strip_prefix("stun:").filter(is_server);
    let (scheme, rest, usual) = match (lower.strip_prefix(NOSTR), stun) {
        (Some(rest), _) => (NOSTR, rest, HTTPS),
        (None, Some(rest)) => (STUN, rest.strip_prefix("//").unwrap_or(rest), STUN_PORT),
        (None, None) => (
            PACKETS,
            lower.strip_prefix(PACKETS).unwrap_or(&lower),
            HTTPS,
        ),
    };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = match rest.split_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| RelayError::Address)?),
        None => (rest, usual),
    };
    if port == 0 || !is_host(host) {
        return Err(RelayError::Address);
    }
    let url = match port {
        HTTPS if scheme != STUN => format!("{scheme}{host}/"),
        _ => format!("{scheme}{host}:{port}/"),
    };
    Label::try_from(&*url).map_err(|_| RelayError::Address)
}

/// How the address of a relay of Nostr begins. Without TLS, an owner could have members call other
/// servers of their own networks.
const NOSTR: &str = "wss://";
/// How the address of a relay for nodes begins.
const PACKETS: &str = "https://";
/// The port of an address that names none.
const HTTPS: u16 = 443;
/// The same two for a STUN server (RFC 7064).
const STUN: &str = "stun://";
const STUN_PORT: u16 = 3478;

/// A name, or an IPv4 address in its usual form. Other forms are rejected: some programs read them
/// as an address, and others as a name.
fn is_host(host: &str) -> bool {
    let is_part = |part: &str| {
        let dashed = part.starts_with('-') || part.ends_with('-');
        let known = |c: char| c.is_ascii_alphanumeric() || c == '-';
        !part.is_empty() && !dashed && part.chars().all(known)
    };
    let last = host.rsplit('.').next().unwrap_or_default();
    let is_number = last.starts_with(|c: char| c.is_ascii_digit());
    host.split('.').all(is_part) && (!is_number || host.parse::<Ipv4Addr>().is_ok())
}

fn has_no_name(url: &str) -> bool {
    let host = url.trim_start_matches(PACKETS).split([':', '/']).next();
    host.is_some_and(|host| host.parse::<Ipv4Addr>().is_ok())
}

/// A certificate's digest, where it is pinned, and the secret.
type Key = (Option<Digest>, [u8; 16]);

fn key_of(text: &str) -> Result<Key, RelayError> {
    let bytes = base32::decode_checked(text).ok_or(RelayError::Key)?;
    match bytes.split_first() {
        Some((&KEY_VERSION, body)) => read_whole(body).ok_or(RelayError::Key),
        Some((version, _)) => Err(RelayError::Version(*version)),
        None => Err(RelayError::Key),
    }
}

impl fmt::Display for RelayAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.relay.url)?;
        let pin = match self.relay.serves {
            Serves::Anybody => return Ok(()),
            Serves::Members => None,
            Serves::MembersPinned(pin) => Some(pin),
        };
        let key: Key = (pin, self.secret.unwrap_or_default());
        let key = postcard::to_stdvec(&key).map_err(|_| fmt::Error)?;
        let key = base32::encode_checked(&[&[KEY_VERSION], &key[..]].concat());
        write!(f, "#{key}")
    }
}

impl fmt::Debug for RelayAccess {
    /// Without the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.relay.fmt(f)
    }
}

/// What a node shows a relay.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// The relay's secret: a client that knows it may add networks.
    pub secret: Option<[u8; 16]>,
    /// Nodes, each with a proof of membership. A credential names its holder, so any client may
    /// show it.
    pub members: List<(NodeId, Credential), PASS_MEMBERS_MAX>,
    /// Tickets that were revoked.
    pub revocations: List<SignedRecord, PASS_REVOCATIONS_MAX>,
}

impl Pass {
    /// The reason by which a relay refuses a client that only connected to show a pass. It contains
    /// the relay's time.
    #[must_use]
    pub fn read_at(now: Wall) -> String {
        format!("{READ}{}", now.as_secs())
    }

    /// The relay's time in seconds, if this reason says that it read the pass.
    #[must_use]
    pub fn time_of_reading(reason: &str) -> Option<u64> {
        reason.strip_prefix(READ)?.parse().ok()
    }

    /// Reads a pass, or nothing where the text is none or of another form.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        from_text(PASS_VERSION, text)
    }
}

impl fmt::Display for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&to_text(PASS_VERSION, self)?)
    }
}

/// A second UDP port of a relay for address discovery: a node whose router gives it two addresses
/// for two ports is behind a symmetric NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecondPort(pub u16);

impl SecondPort {
    /// The text that a client shows a relay to learn it.
    pub const QUESTION: &str = "which is the second port?";
    /// How the answer begins: it is the reason by which such a client is refused.
    const ANSWER: &str = "the second port is ";

    /// Reads it from the reason of a refusal; nothing where the relay has none.
    #[must_use]
    pub fn parse(reason: &str) -> Option<Self> {
        let port = reason.strip_prefix(Self::ANSWER)?.parse().ok()?;
        Some(Self(port))
    }
}

impl fmt::Display for SecondPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::ANSWER, self.0)
    }
}

/// The text that a client shows a relay: the base32 of its form and its value, with a checksum.
pub(crate) fn to_text(form: u8, value: &impl Serialize) -> Result<String, fmt::Error> {
    let body = postcard::to_stdvec(value).map_err(|_| fmt::Error)?;
    Ok(base32::encode_checked(&[&[form], &body[..]].concat()))
}

/// Reads such a text; `None` where it is damaged, too long or of another form.
pub(crate) fn from_text<T: DeserializeOwned>(form: u8, text: &str) -> Option<T> {
    if text.len() > TEXT_CHARS_MAX {
        return None;
    }
    let bytes = base32::decode_checked(text)?;
    read_whole(bytes.strip_prefix(&[form])?)
}

impl fmt::Debug for Pass {
    /// Without the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pass")
            .field("members", &self.members)
            .field("revocations", &self.revocations)
            .finish_non_exhaustive()
    }
}
