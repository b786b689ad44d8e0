//! What a node shows to be admitted: its credential, and who saw it join.
//!
//! A link that has closed still makes valid credentials, and its holder chooses any date in them.
//! So a member that admits the joiner in time countersigns its credential. That member may have
//! joined by such a link too, so countersignatures form a chain.

use crate::{Credential, Digest, List, Mark, NetworkId, NodeId, Signature};
use serde::{Deserialize, Serialize};

/// Chains stay short, because a member prefers an owner's, which has one link.
pub const COUNTERSIGNATURES_MAX: usize = 3;

/// The first is for the holder, and each of the others for the signer before it. The last signer
/// needs none.
pub type Countersignatures = List<Countersignature, COUNTERSIGNATURES_MAX>;

/// A member's statement that it has admitted a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Countersignature {
    pub signer: NodeId,
    /// The signer's.
    pub credential: Credential,
    pub signature: Signature,
}

/// A proof of membership, for those who may never have met its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    pub credential: Credential,
    pub countersignatures: Countersignatures,
}

impl From<Credential> for Proof {
    fn from(credential: Credential) -> Self {
        Self {
            credential,
            countersignatures: List::new(),
        }
    }
}

impl From<Credential> for Box<Proof> {
    fn from(credential: Credential) -> Self {
        Self::new(credential.into())
    }
}

impl Credential {
    /// Whether the holder or its controller joined by a link that closes.
    #[must_use]
    pub fn needs_countersignature(&self) -> bool {
        let mut both = self.joined().into_iter().chain(self.by_owner());
        both.any(|it| matches!(it.grant.grant.mark(), Mark::InvitedUntil(_)))
    }

    /// The bytes that a member countersigns. They name the controller's ticket too: a removed
    /// controller could otherwise sign its guest's ticket again with somebody else's link.
    #[must_use]
    pub fn countersigned_bytes(&self, network: NetworkId, holder: NodeId) -> Vec<u8> {
        let tickets = [self.ticket(), self.own_ticket()];
        let [root, own] = tickets.map(|it| it.map_or([0; 32], |key| key.0));
        let parts: [&[u8]; 4] = [&network.0, &holder.0, &root, &own];
        Digest::of("mesh-node countersignature v1", &parts)
            .0
            .to_vec()
    }
}
