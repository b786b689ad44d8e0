//! Who is a member of a network, as anybody can verify it offline.
//!
//! Rosters, relays and a node that joins all judge tickets, credentials and revocations with these
//! functions, so they reach the same verdict.

mod joining;
mod revocations;
mod tickets;
mod verify;

pub use joining::{is_countersigned, is_open_or_known};
pub use revocations::Revocations;
pub use tickets::{BY_CONTROLLER_MAX, ISSUED_MAX, Issued, founder, join, ticket_row};
pub use verify::{
    Check, OfController, TicketFault, ed25519, revoked_ticket, verify_credential, verify_record,
    verify_revocation, verify_ticket,
};

#[cfg(test)]
mod tests;
