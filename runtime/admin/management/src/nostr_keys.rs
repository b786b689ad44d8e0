//! The keys by which relays of Nostr know this node and its user.

use driver_nostr::Identity;
use driver_store::{Membership, NodeSigner};
use messages::NostrKey;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The file of the key by which communities know a home's user, in the home.
pub const NOSTR_KEY_FILE: &str = "identity/nostr.key";

/// The secret key with which a node signs at relays of Nostr.
#[must_use]
pub fn nostr_secret(signer: &NodeSigner) -> [u8; 32] {
    Identity::of(&signer.secret()).secret()
}

/// The node's key and its user's.
#[derive(Clone, Debug)]
pub struct NostrKeys {
    node: Identity,
    file: PathBuf,
}

impl NostrKeys {
    /// Those of the node with this key and this home.
    #[must_use]
    pub fn of(signer: &NodeSigner, home: &Path) -> Self {
        Self {
            node: Identity::of(&signer.secret()),
            file: home.join(NOSTR_KEY_FILE),
        }
    }

    /// The node's own, for relays that serve anybody.
    #[must_use]
    pub fn node(&self) -> Identity {
        self.node.clone()
    }

    /// The user's, if there is one. It is read each time, because the first community that the user
    /// joins finds a running node.
    #[must_use]
    pub fn user(&self) -> Option<Identity> {
        let why = match fs::read_to_string(&self.file).map(|text| Identity::read(&text)) {
            Ok(Some(found)) => return Some(found),
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Ok(None) => " is damaged: restore it from a backup".to_owned(),
            Err(error) => format!(": {error}"),
        };
        tracing::warn!("{}{why}", self.file.display());
        None
    }

    /// The same for a caller that asks again and again: it logs nothing.
    pub(crate) fn quiet_user(&self) -> Option<Identity> {
        Identity::read(&fs::read_to_string(&self.file).ok()?)
    }

    /// The key that members of a network know. Only communities have a name, and know users.
    pub(crate) fn shown_in(&self, network: &Membership) -> Option<NostrKey> {
        if network.name.is_empty() {
            return Some(self.node.public());
        }
        let user = self.user();
        if user.is_none() {
            tracing::warn!(
                "{} does not list this computer's models: restore {} from a backup, then restart \
                 mesh-node",
                &*network.name,
                self.file.display()
            );
        }
        user.map(|user| user.public())
    }
}
