//! Metadata encoded in a grant's name: the ticket's holder and their role in the network.
//!
//! All of it is in the signed name, as fields that U+001F separates: the person; a letter, and for
//! a successor its [`Origin`] in base32; a [`Replacement`]'s terms; the account, if an owner signs
//! a name that a member chose; and a successor's [`Inviters`]. Empty fields at the end are left
//! out.

use crate::limits::GRANT_NAME_BYTES_MAX;
use crate::{
    Credential, Digest, Grant, Inviters, Label, Name, Replacement, TicketKey, Wall, base32,
};
use serde::{Deserialize, Serialize};

pub(crate) const SEPARATOR: char = '\u{1f}';
const HOST_BYTES: usize = 12;
const WEEK_SECS: u64 = 7 * 24 * 3_600;

/// The prefix of a controller's ticket key. Long enough to resist forgery.
pub(crate) type Host = [u8; HOST_BYTES];

pub(crate) fn host_of(ticket: TicketKey) -> Host {
    std::array::from_fn(|at| ticket.0[at])
}

/// How a ticket was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// By `ticket new`.
    Plain,
    /// By `invite`. An owner issues a successor to a guest with such a ticket.
    Invited,
    /// The same, but it admits new computers only until this second. Those that joined stay.
    InvitedUntil(u64),
    /// By an owner, for a controller's guest, who can then invite others.
    Successor(Origin),
    /// For a holder that also has the network's key.
    CoOwner,
    /// By the network's founder, for itself.
    Founder,
}

/// The tickets that a successor derives from. It ends when either of them does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The key that identifies the guest's ticket in a revocation.
    pub guest: TicketKey,
    /// The inviting controller.
    pub(crate) host: Host,
}

impl Origin {
    /// The origin for this guest's successor.
    #[must_use]
    pub fn of(guest: &Credential) -> Option<Self> {
        Some(Self {
            guest: guest.own_ticket()?,
            host: host_of(guest.ticket()?),
        })
    }

    /// The lowest and highest possible keys of the controller's ticket.
    #[must_use]
    pub fn hosts(&self) -> [TicketKey; 2] {
        [0, u8::MAX].map(|rest| {
            let mut key = [rest; 32];
            key[..HOST_BYTES].copy_from_slice(&self.host);
            TicketKey(key)
        })
    }

    /// Whether revoking this ticket also ends the successor.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        self.guest == ticket || ticket.0.starts_with(&self.host)
    }
}

impl Mark {
    /// Whether the ticket came from `invite`, which gives more rights than `ticket new`.
    #[must_use]
    pub const fn is_invited(self) -> bool {
        matches!(
            self,
            Self::Invited | Self::InvitedUntil(_) | Self::Successor(_)
        )
    }

    /// The mark of an invitation that is made now. A grant's `issued` would not do: it never goes
    /// back after a clock was ahead.
    #[must_use]
    pub const fn invited_for_a_week(now: Wall) -> Self {
        Self::InvitedUntil(now.as_secs() + WEEK_SECS)
    }

    /// Whether the ticket admits no new computers, although those that joined stay.
    #[must_use]
    pub const fn is_closed(self, now: Wall) -> bool {
        matches!(self, Self::InvitedUntil(end) if end <= now.as_secs())
    }

    /// Builds a grant name with this mark.
    #[must_use]
    pub fn name(self, person: &str) -> Label<GRANT_NAME_BYTES_MAX> {
        let person = plain_name(person);
        let mark = match self {
            Self::Plain => return Label::truncated(person),
            Self::Invited => "i".to_owned(),
            Self::InvitedUntil(end) => format!("w{end}"),
            Self::CoOwner => "c".to_owned(),
            Self::Founder => "f".to_owned(),
            Self::Successor(Origin { guest, host }) => {
                format!("s{}", base32::encode(&[&guest.0[..], &host].concat()))
            }
        };
        Label::truncated(&format!("{}{SEPARATOR}{mark}", Name::new(person)))
    }

    /// Builds the name of a grant that continues another. An account is given if it is not the
    /// person's own.
    #[must_use]
    pub fn continued(
        self,
        person: &str,
        replacement: &Replacement,
        account: &Name,
        inviters: &Inviters,
    ) -> Label<GRANT_NAME_BYTES_MAX> {
        let name = self.name(&Name::new(plain_name(person)));
        let (person, mark) = name.split_once(SEPARATOR).unwrap_or((&name, ""));
        let mut name = [person, mark, &replacement.to_string()].join("\u{1f}");
        if self.origin().is_some() || *inviters != Inviters::default() {
            name = format!("{name}{SEPARATOR}{account}{SEPARATOR}{inviters}");
        } else if **account != *person {
            name = format!("{name}{SEPARATOR}{account}");
        }
        Label::truncated(&name)
    }

    /// Parses the mark from a grant name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let origin = |text: &str| {
            let bytes = base32::decode(text.strip_prefix('s')?)?;
            let (guest, host) = bytes.split_first_chunk()?;
            let (guest, host) = (TicketKey(*guest), host.try_into().ok()?);
            Some(Self::Successor(Origin { guest, host }))
        };
        let until = |text: &str| Some(Self::InvitedUntil(text.strip_prefix('w')?.parse().ok()?));
        match name.split(SEPARATOR).nth(1) {
            None => Self::Plain,
            Some("i") => Self::Invited,
            Some("c") => Self::CoOwner,
            Some("f") => Self::Founder,
            Some(other) => origin(other)
                .or_else(|| until(other))
                .unwrap_or(Self::Plain),
        }
    }

    /// The origin, if this is a successor.
    #[must_use]
    pub const fn origin(self) -> Option<Origin> {
        match self {
            Self::Successor(origin) => Some(origin),
            Self::Plain | Self::Invited | Self::InvitedUntil(_) | Self::CoOwner | Self::Founder => {
                None
            }
        }
    }
}

/// A revocation of such a key stands for all earlier invitations of a person.
impl TicketKey {
    const PERSON: &[u8] = b"a person";

    /// A key that stands for a person. If they `stay`, as a co-owner, so do their guests. `random`
    /// sets it apart from that of an earlier removal.
    #[must_use]
    pub fn of_person(person: &Name, stay: bool, random: [u8; 32]) -> Self {
        let digest = Digest::of("mesh-node person v1", &[person.folded().as_bytes()]).0;
        let bytes = [Self::PERSON, &digest[..12], &[stay.into()], &random].concat();
        Self(std::array::from_fn(|at| bytes[at]))
    }

    /// The first key that can stand for a person.
    #[must_use]
    pub fn first_of_persons() -> Self {
        Self(std::array::from_fn(|at| {
            Self::PERSON.get(at).copied().unwrap_or_default()
        }))
    }

    #[must_use]
    pub fn is_of_a_person(&self) -> bool {
        self.0.starts_with(Self::PERSON)
    }

    /// The keys of all removals of the person in a grant's name.
    #[must_use]
    pub fn of_grant(name: &str) -> std::ops::RangeInclusive<Self> {
        let person = Name::new(plain_name(name));
        Self::of_person(&person, false, [0; 32])..=Self::of_person(&person, true, [u8::MAX; 32])
    }

    /// Whether the person whom it stands for stays a member.
    #[must_use]
    pub const fn person_stays(&self) -> bool {
        self.0[20] == 1
    }
}

/// Strips the mark from a grant name.
#[must_use]
pub fn plain_name(name: &str) -> &str {
    name.split(SEPARATOR).next().unwrap_or_default()
}

impl Grant {
    /// How the ticket was created, according to its issuer.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark::of(&self.name)
    }

    /// What the ticket replaces, according to its issuer.
    #[must_use]
    pub fn replacement(&self) -> Replacement {
        Replacement::in_name(&self.name)
    }
}

/// A member's rank, from least to most privileged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rank {
    /// Invited by a controller. Cannot invite.
    Guest,
    /// Invited by an owner. Cannot invite.
    Member,
    /// Can invite members and remove its own invitees.
    Controller,
    /// Holds the network's key.
    CoOwner,
    /// Created the network.
    Founder,
}

impl Rank {
    /// Whether this rank has full owner rights.
    #[must_use]
    pub const fn is_owner(self) -> bool {
        matches!(self, Self::CoOwner | Self::Founder)
    }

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

/// The tickets that a membership depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    /// The member's own ticket.
    pub own: Option<TicketKey>,
    /// The owner-signed ticket: the member's own or its controller's.
    pub by_owner: Option<TicketKey>,
    /// The origin of the owner-signed ticket, if it is a successor.
    pub origin: Option<Origin>,
}

impl Basis {
    /// The ticket that the member joined by, also if it has a successor now.
    #[must_use]
    pub fn invitation(&self) -> Option<TicketKey> {
        let origin = self.origin.filter(|_| self.own == self.by_owner);
        origin.map(|it| it.guest).or(self.own)
    }

    /// Whether revoking this ticket ends the membership.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        [self.own, self.by_owner].contains(&Some(ticket))
            || self.origin.is_some_and(|origin| origin.depends_on(ticket))
    }
}

/// The person in a grant's name. Empty for a code.
fn person_in(name: &str) -> Name {
    let name = plain_name(name);
    let is_code = (name.strip_prefix("code ")).is_some_and(|digits| digits.parse::<u8>().is_ok());
    Name::new(if is_code { "" } else { name })
}

impl Credential {
    /// The person that the ticket was issued to. Empty for a code.
    #[must_use]
    pub fn person(&self) -> Name {
        person_in(self.joined().map_or("", |it| &it.grant.grant.name))
    }

    /// The person whose limits apply. Only an owner's choice counts, so those whom a member has
    /// invited use that member's account.
    #[must_use]
    pub fn account(&self) -> Name {
        let name = self.by_owner().map_or("", |it| &it.grant.grant.name);
        match name.split(SEPARATOR).nth(3) {
            Some(account) => Name::new(account),
            None if Mark::of(name).origin().is_some() => Name::default(),
            None => person_in(name),
        }
    }

    /// What the ticket replaces, according to its issuer.
    #[must_use]
    pub fn replacement(&self) -> Replacement {
        Replacement::in_name(self.joined().map_or("", |it| &it.grant.grant.name))
    }

    /// How the ticket was created. Controllers can write any mark, so only those of `invite` count.
    #[must_use]
    pub fn mark(&self) -> Mark {
        let mark = self.joined().map(|joined| joined.grant.grant.mark());
        let counts = |mark: &Mark| {
            matches!(mark, Mark::Invited | Mark::InvitedUntil(_))
                || matches!(self, Self::Controller(_))
        };
        mark.filter(counts).unwrap_or(Mark::Plain)
    }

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

    /// Whether the holder's own ticket admits no new computers.
    #[must_use]
    pub fn is_closed(&self, now: Wall) -> bool {
        self.mark().is_closed(now)
    }

    /// The origin of the underlying owner-signed ticket, if it is a successor.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        self.by_owner()?.grant.grant.mark().origin()
    }

    /// The tickets that this credential depends on.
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
    fn marks_round_trip_and_cannot_be_forged_by_names() {
        let origin = Origin {
            guest: TicketKey([1; 32]),
            host: [2; HOST_BYTES],
        };
        let person = "x".repeat(Name::BYTES_MAX);
        for mark in [
            Mark::Plain,
            Mark::Invited,
            Mark::InvitedUntil(u64::MAX),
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
