//! An invitation's link admits new computers for a week, and those who joined stay.

use super::*;
use crate::builder::section;

const DAY_US: i64 = 24 * 3_600 * 1_000_000;

fn begun(seed: u64) -> Mesh {
    built(Mesh::seed(seed).checked())
}

/// Moves the clocks of these nodes. Those of the others are false from then on.
fn days_pass(mesh: &mut Mesh, days: i64, nodes: &[usize]) {
    for node in nodes {
        mesh.jump_clock(*node, days * DAY_US);
    }
}

/// Joins with a ticket at another member than its issuer.
fn join_at(mesh: &mut Mesh, node: usize, ticket: &Ticket, member: usize) {
    let own = invite(mesh, member, "address", Offer::Usual).unwrap();
    let (issuer, addrs) = (own.issuer, own.addrs);
    join(
        mesh,
        node,
        &Ticket {
            issuer,
            addrs,
            ..ticket.clone()
        },
    );
}

fn is_served(mesh: &mut Mesh, node: usize) -> bool {
    let client = ask(mesh, node, 7);
    !matches!(finish(mesh, client).state, State::Failed(_))
}

#[test]
fn on_day_eight_a_stranger_admits_the_joiner_and_refuses_a_false_clock() {
    for seed in 0..4 {
        let mut mesh = begun(seed);
        let_in(&mut mesh, ANNA, "ben", BEN);
        let_in(&mut mesh, ANNA, "dora", DORA);
        let link = invite(&mut mesh, ANNA, "carla", Offer::Usual).unwrap();
        mesh.kill(ANNA);
        mesh.kill(BEN);
        join_at(&mut mesh, CARLAS_LAPTOP, &link, DORA);
        mesh.kill(DORA);
        mesh.kill(CARLAS_LAPTOP);

        days_pass(&mut mesh, 7, &[ANNA, BEN, DORA, CARLAS_LAPTOP]);
        mesh.start(BEN);
        mesh.run_for(secs(3));
        join_at(&mut mesh, CARLAS_LAPTOP, &link, BEN);
        assert_eq!(server_of(&mut mesh, CARLAS_LAPTOP), BEN);
        join_at(&mut mesh, CARLAS_DESKTOP, &link, BEN);
        assert!(!is_served(&mut mesh, CARLAS_DESKTOP));
        assert_eq!(mesh.crashes(), Vec::<String>::new());
    }
}

#[test]
fn joiner_outlasts_the_member_that_admitted_it() {
    let mut mesh = begun(1);
    let_in(&mut mesh, ANNA, "ben", BEN);
    let doras = let_in(&mut mesh, ANNA, "dora", DORA);
    let_in(&mut mesh, ANNA, "emil", EMIL);
    let link = invite(&mut mesh, ANNA, "carla", Offer::Usual).unwrap();
    mesh.kill(BEN);
    mesh.cut(&[ANNA], &[CARLAS_LAPTOP]);
    join_at(&mut mesh, CARLAS_LAPTOP, &link, DORA);
    days_pass(&mut mesh, 7, &Vec::from_iter(ANNA..=EMIL));
    remove(&mut mesh, ANNA, &doras);
    mesh.run_for(secs(70));

    // Ben learns of the removal, but of no member whom he has not met.
    mesh.kill(CARLAS_LAPTOP);
    mesh.kill(EMIL);
    mesh.start(BEN);
    mesh.run_for(secs(30));
    mesh.kill(ANNA);
    join_at(&mut mesh, CARLAS_LAPTOP, &link, BEN);
    assert_eq!(server_of(&mut mesh, CARLAS_LAPTOP), BEN);
}

/// People invite each other while weeks pass and computers restart. Some use their link too late.
#[test]
fn exactly_those_who_joined_in_time_are_served() {
    let all = Vec::from_iter(ANNA..=EMIL);
    for seed in 0..24 {
        let (mut mesh, mut draw) = (begun(seed), section(seed, "links"));
        let_in(&mut mesh, ANNA, "ben", BEN);
        let mut members = vec![ANNA, BEN];
        for node in DORA..=EMIL {
            let [host, restarted] =
                [(); 2].map(|()| members[draw.below(members.len() as u64) as usize]);
            let link = invite(&mut mesh, host, "friend", Offer::Usual).unwrap();
            let days = draw.below(10);
            mesh.kill(restarted);
            days_pass(&mut mesh, days as i64, &all);
            mesh.start(restarted);
            join(&mut mesh, node, &link);
            mesh.run_for(secs(40));
            members.extend((days < 7).then_some(node));
        }
        days_pass(&mut mesh, 30, &all);
        all.iter().for_each(|node| mesh.kill(*node));
        all.iter().for_each(|node| mesh.start(*node));
        mesh.run_for(secs(40));
        let served = all.iter().copied().filter(|it| is_served(&mut mesh, *it));
        assert_eq!(Vec::from_iter(served), members, "seed {seed}");
    }
}

#[test]
fn checker_catches_admission_by_a_closed_link() {
    use messages::peer_session::{Input::Verdict as Judged, Verdict};
    let mut mesh = begun(1);
    let link = invite(&mut mesh, ANNA, "ben", Offer::Usual).unwrap();
    days_pass(&mut mesh, 7, &[ANNA]);
    crate::checkers::tests::intercept(&mut mesh, |_, _, message| {
        if let Message::Session(_, _, Judged(verdict)) = message {
            *verdict = Verdict::Admit { until: None };
        }
        true
    });
    join(&mut mesh, BEN, &link);
    let found = format!("{:?}", mesh.violations());
    assert!(found.contains("whose link had closed"), "{found}");
}
