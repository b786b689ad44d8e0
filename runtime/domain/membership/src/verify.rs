//! The signatures of tickets, credentials and revocations.

use ed25519_dalek::{Signature as Ed25519, SigningKey, VerifyingKey};
use kernel::Signed;
use messages::wire::Deny;
use messages::{
    Credential, Delegate, Joined, Kind, NetworkId, NodeId, RecordClass, Right, Signature,
    SignedGrant, SignedRecord, Ticket, TicketKey, Wall, key_under, network_of, read_whole,
};

/// Why a ticket is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketFault {
    /// The owner did not sign its grant.
    #[error("This invitation's signature is not valid. Ask for a new invitation.")]
    Forged,
    /// Its secret is not the one that the grant names.
    #[error("This invitation is damaged (its secret is wrong). Ask for a new invitation.")]
    WrongSecret,
    /// It has expired.
    #[error(
        "This invitation has expired. Check this computer's clock, or ask for a new invitation."
    )]
    Expired,
}

/// How signatures are checked: [`ed25519`], or something that remembers its answers.
pub type Check<'a> = &'a dyn Fn(&Signed<'_>) -> bool;

/// Whether this key made the signature over these bytes. Keys and signatures with more than one
/// reading are rejected.
#[must_use]
pub fn ed25519(signed: &Signed<'_>) -> bool {
    let signature = Ed25519::from_bytes(&signed.signature.to_bytes());
    VerifyingKey::from_bytes(signed.key)
        .is_ok_and(|key| key.verify_strict(signed.bytes, &signature).is_ok())
}

fn is_signed(check: Check<'_>, key: &[u8; 32], bytes: &[u8], signature: &Signature) -> bool {
    check(&Signed {
        key,
        bytes,
        signature,
    })
}

/// Whether the owner signed the grant.
fn makes_members(check: Check<'_>, signed: &SignedGrant) -> bool {
    let SignedGrant { grant, signature } = signed;
    is_signed(check, &grant.owner.0, &grant.signing_bytes(), signature)
}

/// Whether the owner signed that the ticket makes controllers.
fn makes_controllers(check: Check<'_>, signed: &SignedGrant) -> bool {
    let SignedGrant { grant, signature } = signed;
    is_signed(check, &grant.owner.0, &grant.controller_bytes(), signature)
}

/// Whether the delegate's controller signed the grant by this right.
fn lets_in(check: Check<'_>, delegate: &Delegate, signed: &SignedGrant) -> bool {
    let bytes = signed.grant.guest_bytes(delegate.by.grant.grant.ticket);
    is_signed(check, &delegate.controller.0, &bytes, &signed.signature)
}

/// Whether a peer held the ticket that it claims to have joined by, and was allowed to use it.
fn was_held_by(check: Check<'_>, peer: NodeId, joined: &Joined) -> bool {
    let grant = &joined.grant.grant;
    let bytes = grant.joining_bytes(peer);
    grant.replacement().admits(peer) && is_signed(check, &grant.ticket.0, &bytes, &joined.signature)
}

/// Whether the owner of a network made this node a controller of it. Expiry and revocation are
/// checked separately.
fn is_controller(check: Check<'_>, network: NetworkId, delegate: &Delegate) -> bool {
    let by = &delegate.by;
    by.grant.grant.network() == network
        && makes_controllers(check, &by.grant)
        && was_held_by(check, delegate.controller, by)
}

/// Whether the author of a record signed it.
#[must_use]
pub fn verify_record(check: Check<'_>, signed: &SignedRecord) -> bool {
    let (author, bytes) = (&signed.record.author.0, signed.record.signing_bytes());
    is_signed(check, author, &bytes, &signed.signature)
}

/// Whether a ticket is valid at this wall time. Only its network knows whether it was revoked.
pub fn verify_ticket(check: Check<'_>, ticket: &Ticket, now: Wall) -> Result<(), TicketFault> {
    let grant = &ticket.grant.grant;
    let key = SigningKey::from_bytes(&ticket.secret).verifying_key();
    let (is_signed, above) = match &ticket.right {
        Right::Member => (makes_members(check, &ticket.grant), None),
        Right::Controller => (makes_controllers(check, &ticket.grant), None),
        Right::Delegated(delegate) => (
            is_controller(check, grant.network(), delegate)
                && lets_in(check, delegate, &ticket.grant),
            delegate.by.grant.grant.expires,
        ),
    };
    if !is_signed {
        return Err(TicketFault::Forged);
    }
    if key.to_bytes() != grant.ticket.0 {
        return Err(TicketFault::WrongSecret);
    }
    match grant.expires.into_iter().chain(above).min() {
        Some(expires) if expires <= now => Err(TicketFault::Expired),
        Some(_) | None => Ok(()),
    }
}

/// Whether a credential makes `peer` a member of `network` at this wall time, and until when.
/// Revocation is checked separately.
///
/// # Errors
/// The reason that the peer is told.
pub fn verify_credential(
    check: Check<'_>,
    network: NetworkId,
    peer: NodeId,
    credential: &Credential,
    now: Wall,
) -> Result<Option<Wall>, Deny> {
    // The network's id is a digest of owner and label: no other owner can produce it.
    let is_held = |joined: &Joined| {
        joined.grant.grant.network() == network && was_held_by(check, peer, joined)
    };
    let belongs = match credential {
        Credential::Owner { label } if network_of(peer, label) == network => return Ok(None),
        Credential::Owner { .. } => false,
        Credential::Ticket(joined) => is_held(joined) && makes_members(check, &joined.grant),
        Credential::Controller(joined) => {
            is_held(joined) && makes_controllers(check, &joined.grant)
        }
        Credential::Delegated(held) => {
            is_held(&held.joined)
                && lets_in(check, &held.delegate, &held.joined.grant)
                && is_controller(check, network, &held.delegate)
        }
    };
    match credential.expires() {
        _ if !belongs => Err(Deny::BadCredential),
        Some(expires) if expires <= now => Err(Deny::Expired),
        expires => Ok(expires),
    }
}

/// The value of a controller's revocation: the controller's own key of the revoked ticket, and the
/// proof that the author is a controller.
pub type OfController = (TicketKey, Joined);

/// The ticket that a record revokes, if its author may do that: the network's owner may revoke any
/// ticket, a controller its own.
#[must_use]
pub fn verify_revocation(
    check: Check<'_>,
    network: NetworkId,
    owner: NodeId,
    signed: &SignedRecord,
) -> Option<TicketKey> {
    let ticket = revoked_ticket(network, owner, signed)?;
    let controller = signed.record.author;
    let may = controller == owner
        || of_controller(signed).is_some_and(|(_, by)| {
            let delegate = Delegate { controller, by };
            is_controller(check, network, &delegate)
        });
    (may && verify_record(check, signed)).then_some(ticket)
}

fn of_controller(signed: &SignedRecord) -> Option<OfController> {
    read_whole(signed.record.value.as_ref()?)
}

/// The owner's ticket that makes the author of a revocation a controller.
pub(crate) fn right_of(signed: &SignedRecord) -> Option<TicketKey> {
    of_controller(signed).map(|(_, by)| by.grant.grant.ticket)
}

/// What a controller revokes to end the guests of one of its guests: the keys that stand for all of
/// its own guests, and for those.
pub(crate) fn guests_of(signed: &SignedRecord) -> Option<[TicketKey; 2]> {
    let (named, by) = of_controller(signed).filter(|it| it.0.is_of_a_group())?;
    Some([by.grant.grant.ticket.of_guests(), named])
}

/// The ticket that a record names as revoked; its signature is not checked.
#[must_use]
pub fn revoked_ticket(
    network: NetworkId,
    owner: NodeId,
    signed: &SignedRecord,
) -> Option<TicketKey> {
    let record = &signed.record;
    let fits = record.network == network
        && record.kind == Kind::REVOCATION
        && record.class == RecordClass::Public;
    let ticket = record.id.parse().ok().filter(|_| fits)?;
    let names_its_own = if record.author == owner {
        // A revocation cannot be withdrawn: its register has no deletion.
        record.value.as_ref().is_some_and(|value| value.is_empty())
    } else {
        of_controller(signed).is_some_and(|(of, _)| key_under(record.author, of) == ticket)
    };
    names_its_own.then_some(ticket)
}
