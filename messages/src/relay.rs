//! Relays forward encrypted packets between nodes that have no direct path, and report each node's
//! public address. Nostr relays only deliver [calls](crate::Call), and STUN servers only report the
//! address.
//!
//! A relay serves members of the networks registered with it. A node presents a [`Pass`] with its
//! membership proofs, plus the relay's secret when it registers a new network.

use crate::base32;
use crate::bounded::{Label, List};
use crate::limits::{PASS_MEMBERS_MAX, PASS_REVOCATIONS_MAX, RELAY_URL_BYTES_MAX};
use crate::{Digest, NodeId, NostrKey, Proof, SignedRecord, Wall, read_whole};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

#[cfg(test)]
mod tests;

/// The version byte of the key in a relay address's fragment.
const KEY_VERSION: u8 = 1;
/// The version byte of a pass.
const PASS_VERSION: u8 = 1;
/// The maximum length of the text that a client sends a relay in one header. The largest pass fits.
const TEXT_CHARS_MAX: usize = 192 * 1024;

/// The prefix of the relay's reply to a pass.
const READ: &str = "the pass was read at ";

/// A relay used by a network's members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Relay {
    /// The scheme (`https://`, `wss://` for Nostr, or `stun://`), host, port and `/`. Members
    /// compare it byte for byte.
    pub url: Label<RELAY_URL_BYTES_MAX>,
    /// The relay's access policy.
    pub serves: Serves,
}

impl Relay {
    /// Whether the URL is valid and canonical. URLs from peers are untrusted.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        url_of(&self.url).as_ref() == Ok(&self.url)
    }

    #[must_use]
    pub fn is_nostr(&self) -> bool {
        self.url.starts_with(NOSTR)
    }

    /// The `host:port` of a STUN server.
    #[must_use]
    pub fn stun_address(&self) -> Option<&str> {
        self.url.strip_prefix(STUN)?.strip_suffix('/')
    }

    #[must_use]
    pub fn is_stun(&self) -> bool {
        self.url.starts_with(STUN)
    }

    /// Whether this relay forwards packets.
    #[must_use]
    pub fn is_carrier(&self) -> bool {
        !self.is_nostr() && !self.is_stun()
    }

    /// Prepares a STUN server entry for a ticket. STUN has no certificate, so the pin field holds
    /// the issuer's Nostr key instead.
    #[must_use]
    pub fn with_issuer_key(self, key: NostrKey) -> Self {
        let serves = Serves::MembersPinned(Digest(key.0));
        Self { serves, ..self }
    }

    /// The issuer's Nostr key, if this is a STUN server from a ticket.
    #[must_use]
    pub fn issuer_key(&self) -> Option<NostrKey> {
        match self.serves {
            Serves::MembersPinned(key) => self.is_stun().then_some(NostrKey(key.0)),
            Serves::Anybody | Serves::Members => None,
        }
    }

    /// Whether this is a community relay: a members-only Nostr relay.
    #[must_use]
    pub fn is_community(&self) -> bool {
        self.is_nostr() && self.serves != Serves::Anybody
    }

    /// This relay with the URL that Nostr clients use.
    #[must_use]
    pub fn for_programs(&self) -> Self {
        let url = self.url.replacen(PACKETS, NOSTR, 1);
        Self {
            url: Label::truncated(&url),
            serves: self.serves,
        }
    }

    /// The URL that nodes connect to.
    #[must_use]
    pub fn for_nodes(&self) -> String {
        self.url.replacen(NOSTR, PACKETS, 1)
    }

    /// The URL that a community member signs to request admission for `node`.
    #[must_use]
    pub fn entrance(&self, node: NodeId) -> String {
        format!("{}relay?node={node}", &*self.url)
    }
}

/// A relay's access policy, and how its certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Serves {
    /// Open to anyone, without a pass. The certificate is signed by a public CA.
    Anybody,
    /// Members of registered networks only. The certificate is signed by a public CA.
    Members,
    /// Members only. The certificate is pinned to this digest, regardless of signer.
    MembersPinned(Digest),
}

/// The digest that members pin, computed over the certificate as sent on the wire.
#[must_use]
pub fn pin_of(certificate: &[u8]) -> Digest {
    Digest::of("mesh-node relay certificate v1", &[certificate])
}

/// A relay and the secret for registering a network with it, as printed by `mesh-relay`.
#[derive(Clone, PartialEq, Eq)]
pub struct RelayAccess {
    pub relay: Relay,
    pub secret: Option<[u8; 16]>,
}

/// An error from parsing a relay address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RelayError {
    /// The address is malformed.
    #[error(
        "enter the relay's address as mesh-relay printed it (https://HOST:PORT/ and everything \
         after it), wss://HOST/ for a Nostr relay, or stun:HOST:PORT for a STUN server. HOST is a \
         name or an IPv4 address. Use `public` for the public relays."
    )]
    Address,
    /// The address belongs to a community.
    #[error("this is a community's address. Join it with `mesh-node network add`.")]
    Community,
    /// The part after `#` is truncated or mistyped.
    #[error(
        "the part after # is missing, incomplete or mistyped. Copy the whole address that \
         mesh-relay printed, and put it in quotes."
    )]
    Key,
    /// The format version is not supported.
    #[error(
        "this relay's address uses format {0}, which this version does not support. Update this \
         program."
    )]
    Version(u8),
}

impl FromStr for RelayAccess {
    type Err = RelayError;

    /// Parses an address. Case and surrounding whitespace are ignored, and `https://` is optional.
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
            // Public CAs do not sign for a bare IP address, so the part after # must be missing.
            None if has_no_name(&url) => return Err(RelayError::Key),
            // The same holds for a single-label host. Without a colon, it is a typo of `public`.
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

/// Canonicalises a relay address, so that members can compare relays by URL.
pub fn url_of(address: &str) -> Result<Label<RELAY_URL_BYTES_MAX>, RelayError> {
    let lower = address.to_ascii_lowercase();
    // `stun:8443` means port 8443 on a host named `stun`.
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

/// The scheme of Nostr relays. TLS is required, or an owner could direct members at other servers
/// on their local networks.
const NOSTR: &str = "wss://";
/// The scheme of packet relays.
const PACKETS: &str = "https://";
/// The default port.
const HTTPS: u16 = 443;
/// The scheme and default port for STUN (RFC 7064).
const STUN: &str = "stun://";
const STUN_PORT: u16 = 3478;

/// Accepts a hostname or a dotted-quad IPv4 address. Other notations are rejected because programs
/// disagree on whether they are addresses or names.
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

/// The pinned certificate digest, if any, and the secret.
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
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.relay.fmt(f)
    }
}

/// The credentials that a node presents to a relay.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// The relay's secret, which authorises the client to register networks.
    pub secret: Option<[u8; 16]>,
    /// Nodes and their membership proofs. A credential is bound to its holder, so any client may
    /// present it.
    pub members: List<(NodeId, Proof), PASS_MEMBERS_MAX>,
    pub revocations: List<SignedRecord, PASS_REVOCATIONS_MAX>,
}

impl Pass {
    /// The rejection reason for a client that connected only to present a pass. It includes the
    /// relay's time.
    #[must_use]
    pub fn read_at(now: Wall) -> String {
        format!("{READ}{}", now.as_secs())
    }

    /// Extracts the relay's time in seconds from a reason that acknowledges a pass.
    #[must_use]
    pub fn time_of_reading(reason: &str) -> Option<u64> {
        reason.strip_prefix(READ)?.parse().ok()
    }

    /// Parses a pass. Returns `None` if the text is malformed or has another version.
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

/// A relay's second UDP port for address discovery. A node whose mapped address differs between the
/// two ports is behind a symmetric NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecondPort(pub u16);

impl SecondPort {
    /// The query that a client sends to learn the port.
    pub const QUESTION: &str = "which is the second port?";
    /// The prefix of the reply, which is sent as the rejection reason.
    const ANSWER: &str = "the second port is ";

    /// Parses the port from a rejection reason. Returns `None` if the relay has no second port.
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

/// Encodes a format byte and a value as checksummed base32, for sending to a relay.
pub(crate) fn to_text(form: u8, value: &impl Serialize) -> Result<String, fmt::Error> {
    let body = postcard::to_stdvec(value).map_err(|_| fmt::Error)?;
    Ok(base32::encode_checked(&[&[form], &body[..]].concat()))
}

/// The inverse of `to_text`. Returns `None` if the text is corrupt, too long or in another format.
pub(crate) fn from_text<T: DeserializeOwned>(form: u8, text: &str) -> Option<T> {
    if text.len() > TEXT_CHARS_MAX {
        return None;
    }
    let bytes = base32::decode_checked(text)?;
    read_whole(bytes.strip_prefix(&[form])?)
}

impl fmt::Debug for Pass {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pass")
            .field("members", &self.members)
            .field("revocations", &self.revocations)
            .finish_non_exhaustive()
    }
}
