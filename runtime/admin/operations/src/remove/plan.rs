//! Which tickets a removal revokes, and who else depends on them. Pure.

use messages::ports::control::TicketRow;
use messages::{Basis, Inviters, MemberFact, Name, NodeId, Predecessor, Rank, TicketKey};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Whom {
    /// All computers of a person, by the name in lower case.
    Person(Name),
    Computer(NodeId),
}

impl Whom {
    /// Whether it is the person of this computer, whose guests as a co-owner can depend on an
    /// earlier ticket of that name.
    pub(super) fn stays(&self, me: &MemberFact) -> bool {
        me.rank == Rank::CoOwner && *self == Self::Person(me.person.folded())
    }
}

/// What the removing computer knows of the network.
pub(super) struct Membership<'a> {
    pub(super) me: &'a MemberFact,
    pub(super) others: &'a [MemberFact],
    /// The tickets that it has made.
    pub(super) issued: &'a [TicketRow],
    pub(super) revoked: Vec<TicketKey>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct RemovalPlan<'a> {
    pub(super) tickets: BTreeSet<TicketKey>,
    pub(super) removed: Vec<&'a MemberFact>,
    /// Other computers of the same person that joined by these tickets: they stay.
    pub(super) siblings: Vec<&'a MemberFact>,
    /// All others that do.
    pub(super) guests: Vec<&'a MemberFact>,
    /// The tickets whose guests go, also those whom this computer does not know.
    pub(super) hosts: BTreeSet<TicketKey>,
}

/// Why somebody cannot be removed from this computer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// They are an owner.
    #[error(
        "owners have the network's key, which cannot be taken back. To exclude an owner, start a \
         new network. `mesh-node leave` starts one."
    )]
    Owner,
    /// Another computer has invited them.
    #[error("only an owner or the computer that made their current invitation can do that.")]
    NotHost,
    /// This computer's membership depends on theirs.
    #[error("this computer would be removed too. Ask an owner.")]
    Itself,
}

impl<'a> RemovalPlan<'a> {
    /// The earlier links of guests who are `kept` stay as they are.
    pub(super) fn new(
        known: &Membership<'a>,
        whom: &Whom,
        kept: &[&MemberFact],
    ) -> Result<Self, Obstacle> {
        let (me, issued) = (known.me, known.issued);
        let (removed, others): (Vec<_>, Vec<_>) = known.others.iter().partition(|it| match whom {
            Whom::Person(name) => it.person.folded() == *name,
            Whom::Computer(node) => it.node == *node,
        });
        let person = match whom {
            Whom::Person(name) => Some(name.clone()),
            Whom::Computer(_) => removed.first().map(|it| it.person.folded()),
        };
        let person = person.filter(|name| !name.is_empty());
        let is_hers = |name: &str| Some(Name::new(name).folded()) == person;
        let valid = || issued.iter().filter(|row| !row.revoked);
        let may = |key: &TicketKey| may_revoke(me, issued, *key);
        let mut tickets = current_tickets(me, issued, &removed)?;
        // A removed computer may have another link that this one has not seen in use.
        let is_held = |key| {
            (others.iter().copied().chain([me])).any(|it| own_tickets(it).any(|own| own == key))
        };
        let is_person = matches!(whom, Whom::Person(_));
        let is_open_to_it = |row: &TicketRow| match row.holder {
            Some(holder) => removed.iter().any(|it| holder == it.node.into()),
            None => !is_held(row.ticket),
        };
        let ends = |row: &&TicketRow| is_hers(&row.name) && (is_person || is_open_to_it(row));
        tickets.extend(valid().filter(ends).map(|row| row.ticket));
        let mut ended = BTreeSet::from_iter(removed.iter().flat_map(|it| own_tickets(it)));
        ended.extend(
            removed
                .iter()
                .flat_map(|it| replaced_tickets(it, &known.revoked)),
        );
        // An owner also ends the person's computers that it has not met.
        let ends_all = is_person && me.rank.is_owner() && !whom.stays(me);
        let inviter = person.as_ref().filter(|_| ends_all);
        let (siblings, guests, indirect) = loop {
            add_origins(&mut tickets, issued);
            ended.extend(&tickets);
            let (affected, indirect) = dependents(me, others.clone(), ended.clone(), inviter)?;
            // A name alone proves nothing: a stolen computer can invite in its person's name.
            let is_sibling = |it: &&MemberFact| {
                is_hers(&it.person) && own_tickets(it).any(|own| tickets.contains(&own))
            };
            let (siblings, guests): (Vec<_>, Vec<_>) = affected.into_iter().partition(is_sibling);
            // Whoever came through an earlier ticket is their guest too, unless a stranger to this
            // removal has used that ticket and so may be the host.
            let mut hosts = [&removed[..], &guests].concat();
            hosts.retain(|it| !kept.contains(it));
            let strangers = others.iter().copied().chain([me]);
            let strangers = strangers.filter(|it| !hosts.contains(it) && !is_hers(&it.person));
            let used = strangers.flat_map(|it| earlier_of(it).chain([&it.basis]));
            let shared = BTreeSet::from_iter(used.flat_map(tickets_of));
            let earlier = hosts.iter().flat_map(|it| earlier_of(it)).filter(|it| {
                tickets_of(it).any(|key| may(&key) && !tickets.contains(&key))
                    && !tickets_of(it).any(|key| shared.contains(&key))
            });
            let earlier = Vec::from_iter(earlier.flat_map(tickets_of));
            if earlier.is_empty() {
                break (siblings, guests, indirect);
            }
            tickets.extend(earlier.iter().copied().filter(may));
            ended.extend(earlier);
        };
        tickets.extend(indirect.into_iter().filter(|_| me.rank.is_owner()));
        Ok(Self {
            hosts: ended,
            tickets,
            removed,
            siblings,
            guests,
        })
    }

    /// Whether a member came through one of the `hosts`, and so cannot stay with its inviters.
    pub(super) fn is_guest(&self, member: &MemberFact) -> bool {
        came_through(&member.inviters, &self.hosts, None)
    }

    /// Adds the earlier tickets of the removed and of the guests who go. Others who depend on those
    /// have done nothing but share a link, so they stay.
    pub(super) fn end_earlier_links(
        &mut self,
        known: &Membership<'a>,
        going: &[&'a MemberFact],
    ) -> Result<EarlierLinks<'a>, Obstacle> {
        let (me, others, issued) = (known.me, known.others, known.issued);
        let (mut ended, mut returning) = (BTreeSet::new(), Vec::new());
        for member in self.removed.iter().chain(going) {
            let unused = issued
                .iter()
                .filter(|it| !it.revoked && it.holder == Some(member.node.into()));
            self.tickets.extend(unused.map(|it| it.ticket));
            for basis in earlier_of(member) {
                let may = |key: &TicketKey| may_revoke(me, issued, *key);
                self.tickets.extend(tickets_of(basis).filter(may));
                if self.tickets.iter().any(|key| basis.depends_on(*key)) {
                    ended.extend(tickets_of(basis));
                } else if !returning.contains(member) {
                    returning.push(*member);
                }
            }
        }
        add_origins(&mut self.tickets, issued);
        ended.extend(&self.tickets);
        let named = [&self.removed[..], &self.siblings, &self.guests].concat();
        let rest = others.iter().filter(|it| !named.contains(it));
        let (staying, _) = dependents(me, rest.collect(), ended, None)?;
        Ok(EarlierLinks { staying, returning })
    }
}

/// What follows from the earlier tickets of those who go.
#[derive(Debug)]
pub(super) struct EarlierLinks<'a> {
    /// They need new tickets.
    pub(super) staying: Vec<&'a MemberFact>,
    /// They have one that only an owner or its issuer can revoke.
    pub(super) returning: Vec<&'a MemberFact>,
}

fn earlier_of(member: &MemberFact) -> impl Iterator<Item = &Basis> {
    member.earlier.iter().map(|it| &it.basis)
}

/// The tickets that a member's replacements have continued. Its guests' inviters name those.
fn replaced_tickets(member: &MemberFact, revoked: &[TicketKey]) -> Vec<TicketKey> {
    let earlier = member.earlier.iter().flat_map(|it| &it.predecessors);
    let all = Vec::from_iter(earlier.chain(&member.predecessors).copied());
    let is_replaced = |key: &TicketKey| all.contains(&Predecessor::new(member.node, *key));
    let revoked = revoked.iter().copied().filter(|_| !all.is_empty());
    revoked.filter(is_replaced).collect()
}

fn came_through(inviters: &Inviters, tickets: &BTreeSet<TicketKey>, person: Option<&Name>) -> bool {
    tickets.iter().any(|key| inviters.has_ticket(*key))
        || person.is_some_and(|name| inviters.has_person(name))
}

/// The tickets by which the removed are members, as far as this computer may revoke them.
fn current_tickets(
    me: &MemberFact,
    issued: &[TicketRow],
    removed: &[&MemberFact],
) -> Result<BTreeSet<TicketKey>, Obstacle> {
    let may = |key: &TicketKey| may_revoke(me, issued, *key);
    let mut tickets = BTreeSet::new();
    for member in removed {
        if member.rank.is_owner() {
            return Err(Obstacle::Owner);
        }
        let its: Vec<TicketKey> = own_tickets(member).filter(may).collect();
        its.first().ok_or(Obstacle::NotHost)?;
        tickets.extend(its);
    }
    Ok(tickets)
}

fn may_revoke(me: &MemberFact, issued: &[TicketRow], key: TicketKey) -> bool {
    me.rank.is_owner() || issued.iter().any(|it| it.ticket == key && !it.revoked)
}

/// The owners revoke a guest's ticket when its successor ends.
fn add_origins(tickets: &mut BTreeSet<TicketKey>, issued: &[TicketRow]) {
    let ending = (issued.iter()).filter(|row| !row.revoked && tickets.contains(&row.ticket));
    tickets.extend(Vec::from_iter(ending.filter_map(|row| row.origin)));
}

/// The members that end with these tickets or with this inviter, guests of guests too. Also the
/// tickets of those who would otherwise stay until another owner hears of it.
fn dependents<'a>(
    me: &MemberFact,
    mut rest: Vec<&'a MemberFact>,
    mut ended: BTreeSet<TicketKey>,
    inviter: Option<&Name>,
) -> Result<(Vec<&'a MemberFact>, Vec<TicketKey>), Obstacle> {
    let (mut affected, mut indirect) = (Vec::new(), Vec::new());
    loop {
        let is_direct = |it: &MemberFact| ended.iter().any(|key| it.basis.depends_on(*key));
        let ends = |it: &&MemberFact| is_direct(it) || came_through(&it.inviters, &ended, inviter);
        if ends(&me) {
            return Err(Obstacle::Itself);
        }
        let (next, unaffected): (Vec<_>, Vec<_>) = rest.into_iter().partition(ends);
        if next.is_empty() {
            return Ok((affected, indirect));
        }
        indirect.extend(
            next.iter()
                .filter(|it| !is_direct(it))
                .flat_map(|it| own_tickets(it)),
        );
        ended.extend(next.iter().filter_map(|it| it.basis.own));
        affected.extend(next);
        rest = unaffected;
    }
}

/// A member's ticket, and the one that it had as a guest.
fn own_tickets(member: &MemberFact) -> impl Iterator<Item = TicketKey> {
    tickets_of(&member.basis)
}

fn tickets_of(basis: &Basis) -> impl Iterator<Item = TicketKey> + use<> {
    let before = basis.invitation().filter(|it| Some(*it) != basis.own);
    basis.own.into_iter().chain(before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Label, Wall};

    const fn key(byte: u8) -> TicketKey {
        TicketKey([byte; 32])
    }

    /// A computer with its own ticket, and the owner's ticket that this depends on.
    fn member(node: u8, person: &str, rank: Rank, [own, by_owner]: [u8; 2]) -> MemberFact {
        MemberFact {
            account: Default::default(),
            inviters: Default::default(),
            predecessors: Vec::new(),
            earlier: Vec::new(),
            since: None,
            node: NodeId([node; 32]),
            person: Name::new(person),
            computer: Name::default(),
            rank,
            basis: Basis {
                own: Some(key(own)),
                by_owner: Some(key(by_owner)),
                origin: None,
            },
            expires: None,
            is_here: true,
        }
    }

    fn row(ticket: u8, name: &str) -> TicketRow {
        TicketRow {
            closed: false,
            holder: None,
            origin: None,
            ticket: key(ticket),
            name: Label::truncated(name),
            issued: Wall(0),
            expires: None,
            controls: true,
            revoked: false,
        }
    }

    fn known<'a>(me: &'a MemberFact, others: &'a [MemberFact]) -> Membership<'a> {
        Membership {
            me,
            others,
            issued: &[],
            revoked: Vec::new(),
        }
    }

    #[test]
    fn a_removal_ends_what_it_must_and_names_all_who_depend_on_that() {
        let all = [
            member(0, "anna", Rank::Founder, [10, 10]),
            member(1, "ben", Rank::Controller, [11, 11]),
            member(2, "Carla", Rank::Controller, [12, 12]),
            member(3, "carla", Rank::Controller, [12, 12]),
            member(4, "carla", Rank::Controller, [14, 14]),
            member(5, "dora", Rank::Guest, [15, 11]),
            member(6, "carla", Rank::Guest, [16, 12]),
            member(7, "emil", Rank::Guest, [17, 18]),
        ];
        let annas = [
            row(11, "ben"),
            row(12, "carla"),
            row(14, "carla"),
            row(19, "CARLA"),
            row(18, "ben"),
            // Replacements that were not used yet: for a computer that is away, and for this one.
            TicketRow {
                holder: Some(NodeId([8; 32]).into()),
                ..row(20, "carla")
            },
            TicketRow {
                holder: Some(all[2].node.into()),
                ..row(21, "carla")
            },
        ];
        let plan = |me: usize, issued: &[TicketRow], whom| {
            let mut others = all.to_vec();
            let me = others.remove(me);
            let known = Membership {
                issued,
                ..known(&me, &others)
            };
            let plan = RemovalPlan::new(&known, &whom, &[])?;
            let nodes = |of: &[&MemberFact]| Vec::from_iter(of.iter().map(|it| it.node.0[0]));
            let tickets = plan.tickets.iter().map(|key| key.0[0]).collect();
            Ok([
                tickets,
                nodes(&plan.removed),
                nodes(&plan.siblings),
                nodes(&plan.guests),
            ])
        };
        let person = |name| Whom::Person(Name::new(name));
        let all_hers = [
            vec![12, 14, 16, 19, 20, 21],
            vec![2, 3, 4, 6],
            vec![],
            vec![],
        ];
        assert_eq!(plan(0, &annas, person("carla")), Ok(all_hers));
        let one = [vec![12, 19, 21], vec![2], vec![3], vec![6]];
        assert_eq!(plan(0, &annas, Whom::Computer(all[2].node)), Ok(one));
        let with_guest = [vec![11, 18], vec![1], vec![], vec![5, 7]];
        assert_eq!(plan(0, &annas, person("ben")), Ok(with_guest));
        let bens = [row(15, "dora")];
        let guest = [vec![15], vec![5], vec![], vec![]];
        assert_eq!(plan(1, &bens, person("dora")), Ok(guest));
        assert_eq!(plan(1, &bens, person("carla")), Err(Obstacle::NotHost));
        assert_eq!(plan(1, &bens, person("anna")), Err(Obstacle::Owner));
    }

    #[test]
    fn an_earlier_ticket_makes_guests_unless_a_stranger_has_used_it() {
        let had = |ticket, it| MemberFact {
            earlier: vec![messages::EarlierTicket {
                basis: member(9, "", Rank::Controller, [ticket; 2]).basis,
                predecessors: Vec::new(),
            }],
            ..it
        };
        let others = [
            member(1, "carla", Rank::Controller, [11, 11]),
            had(20, member(2, "dora", Rank::Guest, [12, 11])),
            member(3, "hal", Rank::Guest, [13, 20]),
            had(21, member(4, "emil", Rank::Guest, [14, 11])),
            had(21, member(5, "ben", Rank::Controller, [15, 15])),
            member(6, "gil", Rank::Guest, [16, 21]),
        ];
        let me = member(0, "anna", Rank::Founder, [10, 10]);
        let carla = Whom::Person(Name::new("carla"));
        let mut plan = RemovalPlan::new(&known(&me, &others), &carla, &[]).unwrap();
        let guests = plan.guests.clone();
        assert_eq!(guests, [&others[1], &others[2], &others[3]]);
        let earlier = plan.end_earlier_links(&known(&me, &others), &guests);
        assert_eq!(earlier.unwrap().staying, [&others[5]]);
        assert!(plan.tickets.contains(&key(20)) && plan.tickets.contains(&key(21)));
        let plan = RemovalPlan::new(&known(&me, &others), &carla, &[&others[1]]).unwrap();
        assert!(!plan.tickets.contains(&key(20)) && !plan.guests.contains(&&others[2]));
    }

    #[test]
    fn guests_are_found_after_their_host_has_got_a_replacement() {
        let (ben, inviters) = (Name::new("ben"), Inviters::default());
        let inviters = inviters.with(&ben, key(20));
        let mut others = [
            member(1, "ben", Rank::Controller, [11, 11]),
            member(2, "gil", Rank::Controller, [12, 12]),
        ];
        others[0].predecessors = vec![Predecessor::new(others[0].node, key(20))];
        others[1].inviters = inviters;
        let me = member(0, "anna", Rank::Founder, [10, 10]);
        let revoked = vec![key(19), key(20)];
        let known = Membership {
            revoked,
            ..known(&me, &others)
        };
        for whom in [Whom::Person(ben), Whom::Computer(others[0].node)] {
            let plan = RemovalPlan::new(&known, &whom, &[]).unwrap();
            assert!(plan.tickets.contains(&key(12)));
            assert_eq!(plan.guests, [&others[1]]);
            assert_eq!(Vec::from_iter(plan.hosts), [11, 20].map(key));
        }
    }

    #[test]
    fn guest_of_a_computer_that_was_never_met_is_named_by_its_ticket() {
        let by = |people: &[&str], it| MemberFact {
            inviters: (people.iter()).fold(Inviters::default(), |all, it| {
                all.with(&Name::new(it), key(40))
            }),
            ..it
        };
        let others = [
            member(1, "carla", Rank::Controller, [11, 11]),
            by(&["Carla"], member(2, "dora", Rank::Guest, [12, 30])),
            // Kept at an earlier removal, with a guest of its own.
            member(3, "emil", Rank::Controller, [13, 13]),
            by(&["emil"], member(4, "fred", Rank::Guest, [14, 13])),
            by(&["ben"], member(5, "gil", Rank::Guest, [15, 31])),
            by(
                &["ben", "carla", "ida"],
                member(6, "hal", Rank::Guest, [16, 32]),
            ),
        ];
        for person in ["anna", "carla"] {
            let me = member(0, person, Rank::Founder, [10, 10]);
            let plan =
                RemovalPlan::new(&known(&me, &others), &Whom::Person(Name::new("carla")), &[]);
            let plan = plan.unwrap();
            assert_eq!(plan.guests, [&others[1], &others[5]]);
            assert_eq!(Vec::from_iter(plan.tickets), [11, 12, 16].map(key));
        }
    }
}
