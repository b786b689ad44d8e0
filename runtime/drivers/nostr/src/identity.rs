//! The keys by which relays of Nostr know this node.

use messages::NostrKey;
use nostr::key::{Keys, PublicKey, SecretKey};
use nostr::nips::nip98::{HttpData, HttpMethod};
use nostr::types::Url;
use std::fmt;

/// A key pair.
#[derive(Clone)]
pub struct Identity(Keys);

impl Identity {
    /// The key of the node with this secret. It is the same after each start, and no user's own:
    /// members of every network see it.
    #[must_use]
    pub fn of(node_secret: &[u8; 32]) -> Self {
        let mut secret = blake3::derive_key("mesh-node 2026 nostr", node_secret);
        loop {
            // One number of 2^128 is no key.
            match SecretKey::from_slice(&secret) {
                Ok(key) => return Self(Keys::new(key)),
                Err(_) => secret = *blake3::hash(&secret).as_bytes(),
            }
        }
    }

    /// The key that a user keeps in a file, by which communities know the user.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        Keys::parse(text.trim()).ok().map(Self)
    }

    /// The secret half.
    #[must_use]
    pub fn secret(&self) -> [u8; 32] {
        self.0.secret_key().to_secret_bytes()
    }

    /// The public half, which members know.
    #[must_use]
    pub fn public(&self) -> NostrKey {
        NostrKey(self.0.public_key().to_bytes())
    }

    /// The header by which this key asks for an address (NIP-98); nothing if that is none.
    pub async fn authorization(&self, url: &str) -> Option<String> {
        let asked = HttpData::new(Url::parse(url).ok()?, HttpMethod::GET);
        asked.to_authorization(&self.0).await.ok()
    }

    pub(crate) const fn keys(&self) -> &Keys {
        &self.0
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({})", self.0.public_key())
    }
}

/// The key with these bytes; nothing if there is no such point.
pub(crate) fn public_key(key: NostrKey) -> Option<PublicKey> {
    let key = PublicKey::from_slice(&key.0).ok()?;
    key.xonly().is_ok().then_some(key)
}
