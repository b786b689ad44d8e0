//! The revoked tickets of a network, within limits for the owner and for each controller.

use crate::verify::{guests_of, right_of};
use crate::{BY_CONTROLLER_MAX, ISSUED_MAX};
use messages::{
    Credential, Grant, Holder, Inviters, Mark, Micros, Origin, Replacement, SignedRecord,
    TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// A grant's date shows how many removals of its person the issuer knew of, which no clock can: it
/// is that number past a multiple of this period of about a second.
const DATE_PERIOD: u64 = 1 << 20;
/// Small, so that a date rarely shows a number by chance.
const REMOVALS_SHOWN_MAX: u64 = 255;
/// What one removal counts, so that those in which a co-owner stays cannot add up to it.
const WHOLE_REMOVAL: u64 = 8;

/// The revoked tickets of a network, as its nodes and its relays keep them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Records", into = "Records")]
pub struct Revocations {
    records: Records,
    /// How many revocations controllers published, by the ticket that makes them controllers.
    by_right: BTreeMap<TicketKey, usize>,
    /// The guests and holders whom controllers have ended, as [`guests_of`] gives them.
    guests: BTreeSet<[TicketKey; 2]>,
}

type Records = BTreeMap<TicketKey, SignedRecord>;

impl From<Records> for Revocations {
    fn from(records: Records) -> Self {
        let mut by_right = BTreeMap::new();
        for right in records.values().filter_map(right_of) {
            *by_right.entry(right).or_default() += 1;
        }
        let guests = records.values().filter_map(guests_of).collect();
        Self {
            records,
            by_right,
            guests,
        }
    }
}

impl From<Revocations> for Records {
    fn from(revocations: Revocations) -> Self {
        revocations.records
    }
}

impl Revocations {
    /// Whether a ticket was revoked.
    #[must_use]
    pub fn contains(&self, ticket: &TicketKey) -> bool {
        self.records.contains_key(ticket)
    }

    /// Whether a ticket was revoked that a membership depends on.
    #[must_use]
    pub fn voids(&self, credential: &Credential) -> bool {
        let tickets = [credential.ticket(), credential.own_ticket()];
        let mut tickets = tickets.iter().flatten();
        tickets.any(|ticket| self.contains(ticket))
            || credential.origin().is_some_and(|it| self.ends(&it))
            || self.ends_group(credential)
    }

    /// Whether a revocation that names none of its tickets ends a membership.
    #[must_use]
    pub fn ends_group(&self, credential: &Credential) -> bool {
        // Most networks have removed nobody, and are spared the digests.
        if self.records.is_empty() || credential.rank().is_owner() {
            return false;
        }
        let hosts = Vec::from_iter(credential.inviters().keys());
        let grants = [credential.joined(), credential.by_owner()].into_iter();
        let is_ended = |(at, host): (usize, &TicketKey)| {
            let mut above = hosts[at + 1..].iter();
            self.contains(host) || above.any(|by| self.guests.contains(&[*by, *host]))
        };
        self.ends_person(credential)
            || hosts.iter().enumerate().any(is_ended)
            || (grants.flatten()).any(|it| self.ends_holder(&it.grant.grant.name, &hosts))
    }

    /// Whether a grant is a replacement whose issuer had missed a removal of its holder, by an
    /// owner or by one of these inviters.
    fn ends_holder(&self, name: &str, inviters: &[TicketKey]) -> bool {
        let terms = Replacement::in_name(name);
        terms.holder.is_some_and(|holder| {
            let known = self.removals_of(holder, inviters);
            [0x0f, 0xf0]
                .iter()
                .any(|it| known & it > terms.removals & it)
        })
    }

    /// The known removals of a computer by an owner or by these inviters, as its replacement states
    /// them. Another controller's must not count, or it could stand in for one that was missed.
    #[must_use]
    pub fn removals_of(&self, holder: Holder, inviters: &[TicketKey]) -> u8 {
        let (first, last) = holder.keys().into_inner();
        let by = |by: &TicketKey| self.guests.range([*by, first]..=[*by, last]).count();
        let by_owners = self.records.range(first..=last).count();
        counts(by_owners, inviters.iter().map(by).sum())
    }

    /// Whether an owner's ticket of this name replaces that of a removed computer, and is not
    /// revoked itself. A co-owner stays in any case: it has the network's key.
    #[must_use]
    pub fn is_void_replacement(&self, ticket: TicketKey, name: &str) -> bool {
        self.ends_holder(name, &Vec::from_iter(Inviters::in_name(name).keys()))
            && !self.contains(&ticket)
            && !matches!(Mark::of(name), Mark::CoOwner | Mark::Founder)
    }

    /// Whether a revoked key stands for a person, guests or replacements.
    #[must_use]
    pub fn is_of_a_group(&self, key: &TicketKey) -> bool {
        key.is_of_a_group() || self.records.get(key).and_then(guests_of).is_some()
    }

    /// Whether a member or its host was invited without knowledge of that person's removal. The
    /// owner cannot name such a ticket if its issuer is off.
    fn ends_person(&self, credential: &Credential) -> bool {
        let mut keys = self.records.range(TicketKey::first_of_persons()..);
        if !keys.next().is_some_and(|(it, _)| it.is_of_a_person()) {
            return false;
        }
        let (own, host) = (credential.joined(), credential.by_owner());
        own.is_some_and(|it| self.precedes_removal(&it.grant.grant, |_| true))
            || host
                .is_some_and(|it| self.precedes_removal(&it.grant.grant, |of| !of.person_stays()))
    }

    fn precedes_removal(&self, grant: &Grant, counts: fn(&TicketKey) -> bool) -> bool {
        let shown = grant.issued.0 % DATE_PERIOD;
        self.removals(&grant.name, counts)
            .is_some_and(|(count, last)| {
                grant.issued <= last || !(count..=REMOVALS_SHOWN_MAX).contains(&shown)
            })
    }

    /// The date of a new grant with this name, so that no known removal ends it.
    #[must_use]
    pub fn date_of_grant(&self, name: &str, earliest: Wall) -> Wall {
        self.removals(name, |_| true)
            .map_or(earliest, |(count, last)| {
                let from = earliest.max(last);
                from + Micros(DATE_PERIOD - from.0 % DATE_PERIOD + count)
            })
    }

    /// The count of removals of the person in a grant's name, and the latest stamp.
    fn removals(&self, name: &str, counts: fn(&TicketKey) -> bool) -> Option<(u64, Wall)> {
        let all = self.records.range(TicketKey::of_grant(name));
        let all = all.filter(|(key, _)| counts(key));
        let last = all.clone().map(|(_, it)| it.record.stamp.0).max()?;
        let stays = all.clone().filter(|(key, _)| key.person_stays()).count() as u64;
        let count = (all.count() as u64 - stays) * WHOLE_REMOVAL + stays.min(WHOLE_REMOVAL - 1);
        Some((count.min(REMOVALS_SHOWN_MAX), Wall(last)))
    }

    /// Whether a ticket was revoked that a successor stands for.
    #[must_use]
    pub fn ends(&self, origin: &Origin) -> bool {
        let [first, last] = origin.hosts();
        self.contains(&origin.guest) || self.records.range(first..=last).next().is_some()
    }

    /// Whether the controller who invited a successor's holder has removed it.
    #[must_use]
    pub fn is_ended_by_host(&self, origin: &Origin) -> bool {
        self.records.get(&origin.guest).and_then(right_of).is_some()
    }

    /// Adds a verified revocation, if there is room. When a controller's own ticket is revoked,
    /// the controller's revocations are dropped: all of its tickets are void anyway.
    pub fn add(&mut self, ticket: TicketKey, record: &SignedRecord) {
        if !self.has_room_for(record) || self.contains(&ticket) {
            return;
        }
        if let Some(right) = right_of(record) {
            *self.by_right.entry(right).or_default() += 1;
            self.guests.extend(guests_of(record));
        } else if self.by_right.remove(&ticket).is_some() {
            self.records
                .retain(|_, other| right_of(other) != Some(ticket));
            self.guests = self.records.values().filter_map(guests_of).collect();
        }
        self.records.insert(ticket, record.clone());
    }

    /// Whether there is room for one more revocation. Those of controllers take no room from the
    /// owner's, and those by one right do not take all room from the others.
    #[must_use]
    pub fn has_room_for(&self, record: &SignedRecord) -> bool {
        let delegated: usize = self.by_right.values().sum();
        match right_of(record) {
            None => self.records.len() - delegated < REVOKED_MAX,
            Some(right) => {
                let by_it = self.by_right.get(&right).copied().unwrap_or_default();
                !self.contains(&right) && by_it < BY_CONTROLLER_MAX && delegated < DELEGATED_MAX
            }
        }
    }

    /// Revocations after `from`, in order.
    pub fn after(
        &self,
        from: Option<TicketKey>,
    ) -> impl Iterator<Item = (TicketKey, &SignedRecord)> {
        let start = from.map_or(Bound::Unbounded, Bound::Excluded);
        let range = self.records.range((start, Bound::Unbounded));
        range.map(|(ticket, record)| (*ticket, record))
    }

    /// At most `max` revocations, the newest first.
    #[must_use]
    pub fn newest(&self, max: usize) -> Vec<SignedRecord> {
        let mut records: Vec<&SignedRecord> = self.records.values().collect();
        records.sort_by_key(|signed| Reverse(signed.record.stamp));
        records.into_iter().take(max).cloned().collect()
    }

    /// Asserts the limits. `waiting` revocations are still to be written.
    ///
    /// # Panics
    /// A limit is exceeded, or a count is wrong.
    pub fn invariants(&self, waiting: usize) {
        let most = REVOKED_MAX + DELEGATED_MAX;
        assert!(self.records.len() <= most, "too many revocations");
        assert!(waiting <= most, "too many revocations wait");
        let delegated = self.records.values().filter_map(right_of).count();
        assert_eq!(
            delegated,
            self.by_right.values().sum::<usize>(),
            "revocations that nobody counts"
        );
    }
}

/// Half a byte each, so that a controller's removal cannot stand in for an owner's that was missed.
fn counts(by_owners: usize, by_controllers: usize) -> u8 {
    let [low, high] = [by_owners, by_controllers].map(|it| it.min(15) as u8);
    high << 4 | low
}

/// Revocations of the owner's that a node keeps: every ticket that an owner may have issued.
const REVOKED_MAX: usize = ISSUED_MAX;

/// Revocations of all controllers together that a node keeps: sixteen that revoke all they may.
const DELEGATED_MAX: usize = 16 * BY_CONTROLLER_MAX;
