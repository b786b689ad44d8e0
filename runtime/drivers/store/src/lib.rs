//! One node's home: its lock, its keys, its database.
//!
//! `platform::home` names all its files. The keys:
//!
//! ```text
//! identity/        0700
//! ├─ node.key      0600: the node's ed25519 secret, 64 hex digits
//! ├─ OWNER.key     0600: the key of a network that this node co-owns
//! └─ node.key.*    keys that were damaged, or replaced by an import
//! ```
//!
//! The key and the database move to another home as files: [`NodeSigner::export`] and
//! [`State::seal`]. A [`backup`] has both, and the other files.
//!
//! A damaged key is set aside and the start is refused; the key is never replaced silently. What
//! was committed survives a power cut.

pub mod backup;
mod database;
mod driver;
mod export;
mod home;
mod inspect;
pub mod lending;
mod own;
pub mod served;
mod tables;

#[cfg(test)]
mod tests;

pub use database::{Database, Membership};
pub use driver::RedbStore;
pub use export::{Contents, ExportError, IDENTITY_BYTES_MAX, Kind, STATE_BYTES_MAX, State, adopt};
pub use home::{
    BEGUN, Home, HomeError, IMPORTING, KEY_FILE, NodeSigner, load, load_or_create, random_bytes,
    read_key,
};
pub use own::{left_row, own_network};
pub use platform::durable::{create, replace};
pub use tables::SCHEMA;
