//! Whether a node joined while its link was open.

use crate::{Check, verify_credential};
use kernel::Signed;
use messages::{Credential, Delegate, NetworkId, NodeId, Proof, Wall};

/// Whether the countersignatures lead to a member that needs none. `counts` tells whether a
/// signer's membership has not ended.
#[must_use]
pub fn is_countersigned(
    check: Check<'_>,
    network: NetworkId,
    (holder, proof): (NodeId, &Proof),
    counts: impl Fn(&Credential) -> bool,
) -> bool {
    let (mut holder, mut credential) = (holder, &proof.credential);
    for it in &proof.countersignatures {
        if !credential.needs_countersignature() {
            break;
        }
        let signed = Signed {
            key: &it.signer.0,
            bytes: &credential.countersigned_bytes(network, holder),
            signature: &it.signature,
        };
        (holder, credential) = (it.signer, &it.credential);
        let is_member = || verify_credential(check, network, holder, credential, Wall(0)).is_ok();
        if !(counts(credential) && check(&signed) && is_member()) {
            return false;
        }
    }
    !credential.needs_countersignature()
}

/// Whether a verified credential is acceptable without countersignatures: its holder and its
/// controller each have an open link, or are `known` as members by it.
#[must_use]
pub fn is_open_or_known<'a>(
    holder: NodeId,
    credential: &Credential,
    now: Wall,
    known: impl Fn(NodeId) -> Option<&'a Credential>,
) -> bool {
    // Being a member does not open somebody else's link.
    let is_known_by = |node, ticket| {
        known(node).is_some_and(|it| [it.own_ticket(), it.basis().invitation()].contains(&ticket))
    };
    let has_host = || match credential {
        Credential::Delegated(held) => {
            let Delegate { controller, by } = &held.delegate;
            !by.grant.grant.mark().is_closed(now)
                || is_known_by(*controller, credential.ticket())
                // A co-owner may have invited as a controller.
                || known(*controller).is_some_and(|it| it.rank().is_owner())
        }
        Credential::Owner { .. } | Credential::Ticket(_) | Credential::Controller(_) => true,
    };
    is_known_by(holder, credential.own_ticket()) || !credential.is_closed(now) && has_host()
}
