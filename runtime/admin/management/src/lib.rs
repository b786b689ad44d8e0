//! What a node's drivers need beyond their own resource, and what commands do on a stopped node's
//! folder in the same way: its networks, keys and grants. Also the driver [`Monitor`].

mod admins;
mod auto;
mod chosen;
#[cfg(test)]
mod fixtures;
mod joining;
mod keyring;
mod monitor;
mod networks;
mod nostr_keys;
mod sharing;

pub use admins::{Admins, AdminsError};
pub use auto::auto_networks;
pub use chosen::networks_with;
pub use joining::{
    JoinError, close_community, learn_tickets, membership_of, opened_by, store_membership,
};
pub use keyring::{KeyError, Keyring, OwnNetwork, key_file};
pub use monitor::{Monitor, MonitorConfig, Presence};
pub use networks::{Called, Networks, NetworksConfig, NotJoined};
pub use nostr_keys::{NOSTR_KEY_FILE, NostrKeys, nostr_secret};
pub use sharing::{SettingError, SharedFiles, shares_files};
