//! The inputs of operations that have many fields.

use messages::Wall;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A network-wide limit that is to be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetNetworkLimit {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// For whom, and how much.
    pub limit: SetLimit,
    /// Whether the person gets the network's default limit instead.
    pub unset: bool,
}

/// An invitation that is to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Invite {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// The name of all computers that join by it.
    pub person: Option<String>,
    /// Whether a network without a relay uses the public ones from now on.
    pub anywhere: bool,
    /// When it ends, and its memberships with it.
    #[serde(skip)]
    pub expires: Option<Wall>,
}

/// Who is to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Remove {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// A person, or one computer.
    pub name: String,
    /// Whether all whom they invited stay. If they have guests, this or `keep` is needed.
    pub keep_guests: Option<bool>,
    /// The guests who stay.
    #[serde(default)]
    pub keep: Vec<String>,
}

/// A daily limit that is to be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetLimit {
    /// Without one it holds for each person who has no other limit.
    pub person: Option<String>,
    /// Requests a day at most.
    pub requests_per_day: Option<u64>,
    /// Tokens a day at most.
    pub tokens_per_day: Option<u64>,
    /// Whether a kind of limit that is not given stays as it is. Otherwise it is lifted.
    #[serde(default)]
    pub keep_other: bool,
}
