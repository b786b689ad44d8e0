//! Who this node is in the network, and its key. Nothing here changes during an incarnation.

use bytes::Bytes;
use kernel::{Signed, Signer};
use messages::limits::NAME_BYTES_MAX;
use messages::roster::Seed;
use messages::{Kind, Label, Record, RecordClass, SignedRecord, Stamp, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) seed: Seed,
    #[serde(skip, default = "kernel::no_signer")]
    pub(crate) signer: Arc<dyn Signer>,
}

impl Identity {
    pub(crate) fn is_owner(&self) -> bool {
        self.seed.me == self.seed.owner
    }

    /// What users call the network.
    pub(crate) fn name(&self) -> Label<NAME_BYTES_MAX> {
        match (&*self.seed.name, &*self.seed.label) {
            ("", "") => Label::truncated(&self.seed.network.short()),
            ("", _) => self.seed.label.clone(),
            _ => self.seed.name.clone(),
        }
    }

    /// Checks signatures through the signer, which may remember the answers.
    pub(crate) fn check(&self) -> impl Fn(&Signed<'_>) -> bool {
        |signed| self.signer.verify(signed, membership::ed25519)
    }

    /// Signs a record of this node.
    pub(crate) fn record(&self, kind: Kind, id: &str, stamp: Stamp, value: Bytes) -> SignedRecord {
        let record = Record {
            network: self.seed.network,
            class: RecordClass::Public,
            kind,
            author: self.seed.me,
            id: Label::truncated(id),
            stamp,
            value: Some(value),
        };
        let signature = self.signer.sign(&record.signing_bytes());
        SignedRecord::new(record, signature)
    }

    pub(crate) fn revocation(&self, now: Wall, ticket: TicketKey, value: Bytes) -> SignedRecord {
        self.record(Kind::REVOCATION, &ticket.to_string(), Stamp(now.0), value)
    }
}
