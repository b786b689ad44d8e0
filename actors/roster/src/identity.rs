//! This node's identity and keys in the network.

use bytes::Bytes;
use kernel::{Signed, Signer};
use messages::limits::NAME_BYTES_MAX;
use messages::roster::Seed;
use messages::{
    Kind, Label, NodeId, Record, RecordClass, Signature, SignedRecord, Stamp, TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// Holds the credential that this node currently presents.
    pub(crate) seed: Seed,
    /// The node that created the network, or the network's key until that node is known.
    pub(crate) founder: NodeId,
    #[serde(skip, default = "kernel::no_signer")]
    pub(crate) signer: Arc<dyn Signer>,
}

impl Identity {
    pub(crate) fn new(seed: Seed, signer: Arc<dyn Signer>) -> Self {
        let is_founder = seed.credential.rank() == messages::Rank::Founder;
        Self {
            founder: if is_founder { seed.me } else { seed.owner },
            seed,
            signer,
        }
    }

    pub(crate) fn is_owner(&self) -> bool {
        self.seed.credential.rank().is_owner()
    }

    /// Whether this node reports the names of members.
    pub(crate) fn is_named(&self) -> bool {
        !self.seed.computer.is_empty()
    }

    /// Signs a grant or revocation. Owners use the network's key, and get `None` if they lack it.
    pub(crate) fn sign_for_network(&self, bytes: &[u8]) -> Option<Signature> {
        self.signer.sign_as(self.issuer(), bytes)
    }

    fn issuer(&self) -> NodeId {
        if self.is_owner() {
            return self.seed.owner;
        }
        self.seed.me
    }

    /// The network's display name.
    pub(crate) fn name(&self) -> Label<NAME_BYTES_MAX> {
        match (&*self.seed.name, &*self.seed.label) {
            ("", "") => Label::truncated(&self.seed.network.short()),
            ("", _) => self.seed.label.clone(),
            _ => self.seed.name.clone(),
        }
    }

    /// Verifies signatures through the signer, which may cache the results.
    pub(crate) fn check(&self) -> impl Fn(&Signed<'_>) -> bool {
        |signed| self.signer.verify(signed, membership::ed25519)
    }

    /// Signs a record authored by this node.
    pub(crate) fn record(&self, kind: Kind, id: &str, stamp: Stamp, value: Bytes) -> SignedRecord {
        let record = self.unsigned(kind, id, stamp, value);
        let signature = self.signer.sign(&record.signing_bytes());
        SignedRecord::new(record, signature)
    }

    /// Signs a revocation. Returns `None` for an owner without the network's key.
    pub(crate) fn revocation(
        &self,
        now: Wall,
        ticket: TicketKey,
        value: Bytes,
    ) -> Option<SignedRecord> {
        let record = Record {
            author: self.issuer(),
            ..self.unsigned(Kind::REVOCATION, &ticket.to_string(), Stamp(now.0), value)
        };
        let signature = self.sign_for_network(&record.signing_bytes())?;
        Some(SignedRecord::new(record, signature))
    }

    fn unsigned(&self, kind: Kind, id: &str, stamp: Stamp, value: Bytes) -> Record {
        Record {
            network: self.seed.network,
            class: RecordClass::Public,
            kind,
            author: self.seed.me,
            id: Label::truncated(id),
            stamp,
            value: Some(value),
        }
    }
}
