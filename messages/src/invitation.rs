//! What the name of a grant says: whose ticket it is, and what its holder is to the network.
//!
//! Released nodes verify grants and know no other fields, so all of it is in the signed name: the
//! person, then U+001F, a letter, and for a successor its [`Origin`] in base32. A replacement
//! goes on with U+001F and its [`Predecessor`].

use crate::limits::NAME_BYTES_MAX;
use crate::{Credential, Digest, Grant, Label, Name, NodeId, TicketKey, base32};
use serde::{Deserialize, Serialize};

const SEPARATOR: char = '\u{1f}';
/// Bytes of a controller's ticket that an origin has room for: nobody finds another with the same.
const HOST_BYTES: usize = 12;

/// How a ticket came to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// By `ticket new`.
    Plain,
    /// By `invite`: an owner gives a guest with such a ticket a successor.
    Invited,
    /// An owner made it for a controller's guest, who may invite with it.
    Successor(Origin),
    /// Its holder has the network's key too.
    CoOwner,
    /// The node that began the network made it for itself.
    Founder,
}

/// The tickets that a successor stands for. It ends with either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The key by which a revocation names the guest's ticket.
    pub guest: TicketKey,
    /// The beginning of the ticket of the controller who invited the guest.
    host: [u8; HOST_BYTES],
}

impl Origin {
    /// The origin of a successor for a guest.
    #[must_use]
    pub fn of(guest: &Credential) -> Option<Self> {
        Some(Self {
            guest: guest.own_ticket()?,
            host: *guest.ticket()?.0.first_chunk()?,
        })
    }

    /// The first and the last key that the controller's ticket can have.
    #[must_use]
    pub fn hosts(&self) -> [TicketKey; 2] {
        [0, u8::MAX].map(|rest| {
            let mut key = [rest; 32];
            key[..HOST_BYTES].copy_from_slice(&self.host);
            TicketKey(key)
        })
    }

    /// Whether the successor ends with this ticket.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        self.guest == ticket || ticket.0.starts_with(&self.host)
    }
}

/// The membership that a replacement ticket continues: a digest of the computer and its old ticket.
/// So the removed computer, which had the same ticket, cannot pass for the one that stayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor(Digest);

impl Predecessor {
    /// This computer's membership by this ticket.
    #[must_use]
    pub fn new(node: NodeId, ticket: TicketKey) -> Self {
        Self(Digest::of(
            "mesh-node predecessor v1",
            &[&node.0, &ticket.0],
        ))
    }

    /// The name of the replacement's grant. Its mark is `Invited` or `Plain`.
    #[must_use]
    pub fn name(self, person: &Name, is_invited: bool) -> Label<NAME_BYTES_MAX> {
        let (person, digest) = (plain_name(person), base32::encode(&self.0.0));
        let mark = if is_invited { "i" } else { "" };
        Label::truncated(&format!("{person}{SEPARATOR}{mark}{SEPARATOR}{digest}"))
    }
}

impl Mark {
    /// Whether the ticket stems from `invite`, which gives more rights than `ticket new`.
    #[must_use]
    pub const fn is_invited(self) -> bool {
        matches!(self, Self::Invited | Self::Successor(_))
    }

    /// The name of a grant with this mark.
    #[must_use]
    pub fn name(self, person: &str) -> Label<NAME_BYTES_MAX> {
        let person = plain_name(person);
        let mark = match self {
            Self::Plain => return Label::truncated(person),
            Self::Invited => "i".to_owned(),
            Self::CoOwner => "c".to_owned(),
            Self::Founder => "f".to_owned(),
            Self::Successor(Origin { guest, host }) => {
                format!("s{}", base32::encode(&[&guest.0[..], &host].concat()))
            }
        };
        Label::truncated(&format!("{}{SEPARATOR}{mark}", Name::new(person)))
    }

    /// The mark in the name of a grant.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let origin = |text: &str| {
            let bytes = base32::decode(text.strip_prefix('s')?)?;
            let (guest, host) = bytes.split_first_chunk()?;
            let (guest, host) = (TicketKey(*guest), host.try_into().ok()?);
            Some(Self::Successor(Origin { guest, host }))
        };
        match name.split(SEPARATOR).nth(1) {
            None => Self::Plain,
            Some("i") => Self::Invited,
            Some("c") => Self::CoOwner,
            Some("f") => Self::Founder,
            Some(other) => origin(other).unwrap_or(Self::Plain),
        }
    }

    /// What a successor stands for.
    #[must_use]
    pub const fn origin(self) -> Option<Origin> {
        match self {
            Self::Successor(origin) => Some(origin),
            Self::Plain | Self::Invited | Self::CoOwner | Self::Founder => None,
        }
    }
}

/// The name of a grant without its mark.
#[must_use]
pub fn plain_name(name: &str) -> &str {
    name.split(SEPARATOR).next().unwrap_or_default()
}

impl Grant {
    /// How its ticket came to be, as its issuer says.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark::of(&self.name)
    }

    /// The membership that its ticket replaces, as its issuer says.
    #[must_use]
    pub fn predecessor(&self) -> Option<Predecessor> {
        let bytes = base32::decode(self.name.split(SEPARATOR).nth(2)?)?;
        Some(Predecessor(Digest(bytes.try_into().ok()?)))
    }
}

/// What a member may do, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rank {
    /// A controller invited it, and it cannot invite.
    Guest,
    /// An owner invited it, and it cannot invite.
    Member,
    /// It invites, and removes those whom it invited.
    Controller,
    /// It has the network's key.
    CoOwner,
    /// It began the network.
    Founder,
}

impl Rank {
    /// Whether it may do all that the network's key allows.
    #[must_use]
    pub const fn is_owner(self) -> bool {
        matches!(self, Self::CoOwner | Self::Founder)
    }

    /// As users read it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Guest => "guest",
            Self::Member => "member",
            Self::Controller => "controller",
            Self::CoOwner => "co-owner",
            Self::Founder => "owner",
        }
    }
}

/// The tickets that a membership ends with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    /// The member's own.
    pub own: Option<TicketKey>,
    /// The one that an owner signed: the member's own, or its controller's.
    pub by_owner: Option<TicketKey>,
    /// What that one stands for, if it is a successor.
    pub origin: Option<Origin>,
}

impl Basis {
    /// Whether the membership ends with this ticket.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        [self.own, self.by_owner].contains(&Some(ticket))
            || self.origin.is_some_and(|origin| origin.depends_on(ticket))
    }
}

impl Credential {
    /// The person whom its ticket was made for. A code has none.
    #[must_use]
    pub fn person(&self) -> Name {
        let name = self.joined().map(|it| plain_name(&it.grant.grant.name));
        let is_code = |name: &&str| {
            let digits = name.strip_prefix("code ");
            digits.is_some_and(|digits| digits.parse::<u8>().is_ok())
        };
        Name::new(name.filter(|name| !is_code(name)).unwrap_or_default())
    }

    /// How its ticket came to be. A controller may write any mark, so only `Invited` counts there.
    #[must_use]
    pub fn mark(&self) -> Mark {
        let mark = self.joined().map(|joined| joined.grant.grant.mark());
        let counts = |mark: &Mark| *mark == Mark::Invited || matches!(self, Self::Controller(_));
        mark.filter(counts).unwrap_or(Mark::Plain)
    }

    /// What its holder may do.
    #[must_use]
    pub fn rank(&self) -> Rank {
        match (self, self.mark()) {
            (Self::Owner { .. }, _) | (_, Mark::Founder) => Rank::Founder,
            (_, Mark::CoOwner) => Rank::CoOwner,
            (Self::Controller(_), _) => Rank::Controller,
            (Self::Ticket(_), _) => Rank::Member,
            (Self::Delegated(_), _) => Rank::Guest,
        }
    }

    /// What the owner's ticket on which it depends stands for, if that is a successor.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        self.by_owner()?.grant.grant.mark().origin()
    }

    /// The tickets that it ends with.
    #[must_use]
    pub fn basis(&self) -> Basis {
        Basis {
            own: self.own_ticket(),
            by_owner: self.ticket(),
            origin: self.origin(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_back_beside_the_longest_name_and_no_name_can_imitate_one() {
        let origin = Origin {
            guest: TicketKey([1; 32]),
            host: [2; HOST_BYTES],
        };
        let person = "x".repeat(Name::BYTES_MAX);
        for mark in [
            Mark::Plain,
            Mark::Invited,
            Mark::Successor(origin),
            Mark::CoOwner,
            Mark::Founder,
        ] {
            let name = mark.name(&person);
            assert_eq!((Mark::of(&name), plain_name(&name)), (mark, &*person));
            assert_eq!(Mark::of(&mark.name("eve\u{1f}f")), mark);
        }
        assert_eq!(Mark::of("a\u{1f}sxx"), Mark::Plain);
        let ends = |byte| origin.depends_on(TicketKey([byte; 32]));
        assert_eq!([1, 2, 3].map(ends), [true, true, false]);
        assert!(origin.hosts().iter().all(|key| origin.depends_on(*key)));
    }
}
