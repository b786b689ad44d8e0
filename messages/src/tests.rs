//! Test fixtures shared between modules.

use crate::limits::NAME_BYTES_MAX;
use crate::{
    Credential, Delegate, Delegated, Grant, Joined, Kind, Label, NetworkId, NodeId, Prefix, Record,
    RecordClass, Signature, SignedGrant, Stamp, TicketKey, Wall,
};

/// Builds a prefix from nibbles.
pub(crate) fn place(half_bytes: &[u8]) -> Prefix {
    let below = |at: Prefix, half_byte: &u8| at.child(*half_byte);
    half_bytes.iter().fold(Prefix::ROOT, below)
}

pub(crate) fn grant() -> Grant {
    Grant {
        owner: NodeId([1; 32]),
        label: Label::truncated("home"),
        ticket: TicketKey([2; 32]),
        name: Label::truncated("laptop"),
        issued: Wall(1_000),
        expires: Some(Wall(2_000)),
    }
}

/// A record without a value.
pub(crate) fn record() -> Record {
    Record {
        network: NetworkId([5; 32]),
        class: RecordClass::Public,
        kind: Kind::CAPABILITIES,
        author: NodeId([6; 32]),
        id: Label::truncated("x"),
        stamp: Stamp(7),
        value: None,
    }
}

/// A grant with every field at its maximum length.
pub(crate) fn longest_grant() -> Grant {
    Grant {
        label: Label::truncated(&"l".repeat(NAME_BYTES_MAX)),
        name: Label::truncated(&"n".repeat(NAME_BYTES_MAX)),
        issued: Wall(u64::MAX),
        expires: Some(Wall(u64::MAX)),
        ..grant()
    }
}

pub(crate) fn signed(grant: Grant) -> SignedGrant {
    let signature = Signature::from_bytes(&[3; 64]);
    SignedGrant { grant, signature }
}

pub(crate) fn joined(grant: Grant) -> Joined {
    Joined {
        grant: signed(grant),
        signature: Signature::from_bytes(&[4; 64]),
    }
}

/// A controller admitted by this grant.
pub(crate) fn delegate(grant: Grant) -> Delegate {
    Delegate {
        controller: NodeId([9; 32]),
        by: joined(grant),
    }
}

/// The credential of a member admitted by a controller. Both use this grant.
pub(crate) fn delegated(grant: Grant) -> Credential {
    let (delegate, joined) = (delegate(grant.clone()), joined(grant));
    Credential::Delegated(Delegated { delegate, joined }.into())
}
