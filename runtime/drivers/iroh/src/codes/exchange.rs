//! How eight digits let two ends trust a connection: SPAKE2 over the digits and the node ids that
//! TLS proved. A listener learns nothing, and a guesser has one guess for each try. A man in the
//! middle has other ids, and so derives another key.

use iroh::EndpointId;
use spake2::{Ed25519Group, Identity, Password, Spake2};

#[cfg(test)]
mod tests;

pub(crate) const HELLO_BYTES: usize = 33;
pub(crate) const PROOF_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It has a ticket.
    Offers,
    /// It wants one.
    Joins,
}

/// One end, before it has received the other's message.
pub(crate) struct Exchange {
    state: Spake2<Ed25519Group>,
    /// What its own proof is made of, and the other end's.
    labels: [&'static [u8]; 2],
}

/// The proofs by which the ends show that they know the same digits.
#[derive(Debug)]
pub(crate) struct Proofs {
    pub(crate) own: [u8; PROOF_BYTES],
    expected: blake3::Hash,
}

impl Exchange {
    /// Begins with the digits, and gives this end's first message.
    pub(crate) fn begin(
        role: Role,
        code: &str,
        offers: EndpointId,
        joins: EndpointId,
    ) -> (Self, Vec<u8>) {
        let password = Password::new(code.as_bytes());
        let ids = [offers, joins].map(|id| Identity::new(id.as_bytes()));
        let mut labels: [&[u8]; 2] = [b"offers", b"joins"];
        let (state, hello) = match role {
            Role::Offers => Spake2::start_a(&password, &ids[0], &ids[1]),
            Role::Joins => {
                labels.reverse();
                Spake2::start_b(&password, &ids[0], &ids[1])
            }
        };
        (Self { state, labels }, hello)
    }

    /// Takes the other end's first message; `None` if it is invalid.
    pub(crate) fn finish(self, theirs: &[u8]) -> Option<Proofs> {
        let key = self.state.finish(theirs).ok()?;
        let key = blake3::derive_key("mesh-node 2026 code", &key);
        let [own, expected] = self.labels.map(|of| blake3::keyed_hash(&key, of));
        let own = *own.as_bytes();
        Some(Proofs { own, expected })
    }
}

impl Proofs {
    /// Whether the other end knows the same digits. The comparison takes constant time.
    pub(crate) fn accepts(&self, theirs: [u8; PROOF_BYTES]) -> bool {
        self.expected == blake3::Hash::from_bytes(theirs)
    }
}
