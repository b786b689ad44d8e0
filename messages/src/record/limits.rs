//! Record values for network-wide limits and keys.

use super::RecordError;
use super::fields::{Field, decode_fields, encode_fields, field, fields, value};
use crate::access::NamedKey;
use crate::lender::AnswerId;
use crate::lending::{Day, Limit, Used};
use crate::limits::RECORD_BYTES_MAX;
use crate::{Digest, List, Name, Wall};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The value of a `Limit` record. The record id is a lowercase person name or [`Self::DEFAULT_ID`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLimit {
    /// When an owner set the limit. The latest wins. The record's stamp cannot be used for this,
    /// because renewals change it.
    pub chosen: Wall,
    /// The limit, or `None` if the person's individual limit has been cleared.
    pub limit: Option<Limit>,
    /// The members' invitees that the limit was set for.
    pub invitees: crate::lending::Invitees,
}

impl SharedLimit {
    /// The id of the default limit. Names cannot contain this character.
    pub const DEFAULT_ID: &str = "*";
}

fields!(SharedLimit, RECORD_BYTES_MAX, {
    1 => chosen,
    2 => limit,
    3 => invitees,
});

/// The value of a `Usage` record: one person's usage on the author's node. The record id is the
/// person's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedUsage {
    pub day: Day,
    pub used: Used,
    /// The most recent answers that the author did not finish. Another computer may resume them.
    pub unfinished: List<AnswerId, UNFINISHED_MAX>,
}

/// Matches the number of answers that a device generates concurrently.
const UNFINISHED_MAX: usize = 16;

impl SharedUsage {
    /// The maximum length of [`Self::unfinished`].
    pub const UNFINISHED_MAX: usize = UNFINISHED_MAX;
}

fields!(SharedUsage, RECORD_BYTES_MAX, {
    1 => day,
    2 => used,
    3 => unfinished,
});

/// The value of a `Key` record, whose id is [`Self::id`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedKey {
    /// `None` also for a kind of key that this release does not know.
    pub key: Option<NamedKey>,
    pub limit: Limit,
}

impl SharedKey {
    /// Precedes a key's id in the id of its revocation. In the key's own register, a renewal by an
    /// owner who has restored a backup would overwrite it.
    pub const REVOKED: char = '*';
    /// The longest name that leaves room for the rest of the id.
    pub const NAME_BYTES_MAX: usize = Name::BYTES_MAX - 7;

    /// The key's name in records, usage and logs. Its suffix distinguishes it from an entry's own
    /// keys, and from revoked keys of the same name.
    #[must_use]
    pub fn id(name: &Name, digest: Digest) -> Name {
        Name::new(&format!("{name}.{:06x}", digest.short() >> 40))
    }

    /// Whether it has the form of an id, for a key whose digest is unknown.
    #[must_use]
    pub fn may_be_id(id: &Name) -> bool {
        let is_suffix = |it: &str| it.len() == 6 && it.bytes().all(|it| it.is_ascii_hexdigit());
        (id.rsplit_once('.')).is_some_and(|it| is_suffix(it.1))
    }

    /// Whether this is the id of a network's key, rather than the name of a computer's own.
    #[must_use]
    pub fn is_id(id: &Name, digest: Digest) -> bool {
        (id.rsplit_once('.')).is_some_and(|it| Self::id(&Name::new(it.0), digest) == *id)
    }
}

fields!(SharedKey, RECORD_BYTES_MAX, {
    1 => key,
    2 => limit,
});
