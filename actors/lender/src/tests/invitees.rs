//! Carla, whom Ben has invited, and who is on his account.

use super::*;
use messages::{Basis, MemberFact, Name, Rank, TicketKey};

pub(super) const BENS: NodeId = NodeId([8; 32]);
pub(super) const CARLAS: NodeId = NodeId([9; 32]);

pub(super) fn members() -> [MemberFact; 2] {
    [(BENS, "ben"), (CARLAS, "carla")].map(|(node, person)| MemberFact {
        node,
        person: Name::new(person),
        computer: Name::default(),
        rank: Rank::Member,
        basis: Basis {
            own: Some(TicketKey(node.0)),
            by_owner: Some(TicketKey(BENS.0)),
            origin: None,
        },
        expires: None,
        is_here: true,
        account: Name::new("ben"),
        inviters: Default::default(),
        predecessors: Vec::new(),
        earlier: Vec::new(),
        since: None,
    })
}

#[test]
fn only_her_own_waiting_requests_count_against_the_limit_of_her_name() {
    let (mut it, mut one) = (Fixture::on(Disk::default()), Limit::default());
    one.requests_per_day = Some(1);
    it.change(Change::Person(Name::new("carla"), Some(one)));
    (it.bench.actor.lending.network_wide).set_hosts(NETWORK, &members());
    let admitted = [(1, BENS), (2, CARLAS), (3, CARLAS), (4, BENS)].map(|(n, member)| {
        let effects = it.tell(Input::Admit(Box::new(Admit {
            work: job(n),
            account: Account::Person(Name::new("ben")),
            network: Some(NETWORK),
            member: Some(member),
            model: Some(MODEL),
            demand: Demand::default(),
            may_wait: false,
            is_background: false,
            answer: None,
        })));
        verdicts(&effects) == [(n, Ok(()))]
    });
    assert_eq!(admitted, [true, true, false, true]);
}
