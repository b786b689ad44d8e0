//! Messages to the actor that knows who may use and manage this computer.

mod clients;

pub use clients::{
    Clients, Link, LocalNetwork, MANAGES_MAX, PHONES_MAX, Phone, UNUSED_MAX, USE_STEP, Visitors,
    after,
};

use crate::{
    Basis, Class, Coalesce, Digest, Micros, Name, NetworkId, NetworkView, NodeId, QueryId, Token,
    Wall,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How long a login link works: it is opened at once, or read from one screen to the next.
pub const LINK_TIME: Micros = Micros::from_secs(300);

/// The digest of each API key that has a name.
pub type NamedKeys = BTreeMap<Name, Digest>;
/// A membership that a computer has had since it got a grant: the network, person and tickets.
pub type Membership = (NetworkId, Name, Basis);
/// The content of the file `admins`.
pub type Grants = BTreeMap<(NodeId, Right), Binding>;

/// What another computer may do here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Right {
    /// It may look into this one.
    Viewer,
    /// It may also act, and read the chats that began here.
    Operator,
    /// It may manage models, and pause this one.
    Manager,
}

impl Right {
    /// Its name in commands and files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Manager => "manager",
        }
    }
}

/// What a grant rests on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Binding {
    /// An earlier release has written it, or a person by hand.
    Unknown,
    /// These memberships. Without any it waits for its computer's first.
    Memberships(Vec<Membership>),
    /// Its membership may have ended. It gives no access until it is granted again.
    Suspended,
}

/// Everybody who has access.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// Whether the settings name an API key. No actor has its digest, because it may be guessable.
    pub has_api_key: bool,
    /// Unknown until the lender has read its rules.
    pub keys: Option<NamedKeys>,
    /// The setting `proxy-keys`, which arrives with the keys.
    pub proxy_keys: Option<bool>,
    /// Browsers, phones and guests.
    pub clients: Clients,
    /// The grants that are in force.
    pub grants: Grants,
    /// Those that give no access at present.
    pub suspended: Grants,
}

/// A line of the table, as users see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// What revokes it, such as `key:editor`.
    pub id: String,
    /// Who has access.
    pub who: String,
    /// What they may do.
    pub rights: String,
    /// When that ends by itself.
    pub until: Option<Wall>,
    /// What else it ends with.
    pub basis: String,
    /// Whether it gives no access at present.
    pub suspended: bool,
}

/// A question or a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Answer once the table is up to date.
    Read,
    /// Let this link log one browser in.
    NewLink(Digest),
    /// Log a browser in with this key.
    LogIn {
        /// The link that it has opened. The node's own user needs none.
        link: Option<Digest>,
        /// Its new key.
        key: Digest,
    },
    /// Log the browser out whose key has this [`Digest::short`].
    LogOut(u64),
    /// Let guests in by this link and at this port, or end that.
    Guests(Option<(Link, u16)>),
    /// Let this code log one phone in at this port. It may manage for so long.
    NewCode(Link, u16, Micros),
    /// Log a phone in.
    AddPhone {
        /// The code on the screen, which works once.
        code: Digest,
        /// The key that it replaces.
        earlier: Option<Digest>,
        /// Its new key.
        key: Digest,
        /// What its browser says it is.
        name: Name,
    },
    /// Let a phone manage for so long from now on.
    Manage(u64, Micros),
    /// Log a phone out, or all of them.
    RemovePhone(Option<u64>),
}

/// The answer to a request. The table has been published before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// It is in force, and on the disk if it belongs there.
    Done,
    /// It is in force, but its write has failed for this reason and is retried.
    Unsaved(String),
    /// There is no such link, phone or browser, or no room for another.
    Refused,
    /// The actor is starting, or too many requests wait for the disk.
    Busy,
}

/// A message to the actor. All but `Keys` and `Network` come from its driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// A request, and the name of its answer.
    Request(QueryId, Box<Request>),
    /// This phone has made a request.
    Used(u64),
    /// The clients of the last table or else of the disk, and whether there is an API key.
    Loaded(Box<Clients>, bool),
    /// The file of grants, as it is now.
    Grants(Grants),
    /// A write has ended.
    Saved(Token, Result<(), String>),
    /// From the lender, whose rules hold them with their limits, and the setting `proxy-keys`.
    Keys(NamedKeys, Option<bool>),
    /// From the observer.
    Network(Box<NetworkView>),
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        if let Self::Network(view) = self {
            Class::Coalesce(Coalesce::Network(view.id))
        } else {
            Class::Control
        }
    }
}
