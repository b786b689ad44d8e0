//! The values of the records behind network-wide limits.

use super::RecordError;
use super::fields::{Field, decode_fields, encode_fields, field, fields, value};
use crate::lender::AnswerId;
use crate::lending::{Day, Limit, Used};
use crate::limits::RECORD_BYTES_MAX;
use crate::{List, Wall};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The value of a `Limit` record. Its id is a person's name in lower case, or [`Self::DEFAULT_ID`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLimit {
    /// When an owner set it. The latest one applies. The record's stamp cannot decide that, because
    /// renewals change it.
    pub chosen: Wall,
    /// `None`: the person has no limit of their own any more.
    pub limit: Option<Limit>,
}

impl SharedLimit {
    /// The id of the limit for everyone who has no other. No name has this character.
    pub const DEFAULT_ID: &str = "*";
    /// The feature of nodes that apply such limits.
    pub const FEATURE: &str = "limits";
}

fields!(SharedLimit, RECORD_BYTES_MAX, {
    1 => chosen,
    2 => limit,
});

/// The value of a `Usage` record: what its author has served the person that its id names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedUsage {
    /// On which day.
    pub day: Day,
    /// How much.
    pub used: Used,
    /// The latest of these answers that it has not finished. Another computer may continue them.
    pub unfinished: List<AnswerId, UNFINISHED_MAX>,
}

/// As many answers as a device computes at once.
const UNFINISHED_MAX: usize = 16;

impl SharedUsage {
    /// The most answers in [`Self::unfinished`].
    pub const UNFINISHED_MAX: usize = UNFINISHED_MAX;
}

fields!(SharedUsage, RECORD_BYTES_MAX, {
    1 => day,
    2 => used,
    3 => unfinished,
});
