//! A person's removal ends the invitations that others have made for them.

use super::successors::{invite, member};
use super::tickets::{owner, revoke, rows};
use super::*;

const CARLA: u8 = 20;
const MINUTES: Micros = Micros::from_secs(300);
const ADMITTED: Verdict = Verdict::Admit { until: None };
const OUT: Verdict = Verdict::Deny(Deny::Revoked);

/// Tells a roster that the owner removed Carla at this time.
fn hear(bench: &mut Fixture, stay: bool, at: Wall) -> Vec<Did> {
    let id = TicketKey::of_person(&"Carla".into(), stay, [7; 32]).to_string();
    let record = record(OWNER, Kind::REVOCATION, &id, at.0, Bytes::new());
    let (from, record) = (node(OWNER), signed(OWNER, record).into());
    let did = bench.tell(Input::Revoked { from, record });
    while !bench.writes().is_empty() {
        bench.commit(true);
    }
    did
}

fn ben() -> Fixture {
    member(&invite(&mut owner(), "ben"))
}

fn revoked_names(bench: &mut Fixture) -> Vec<String> {
    let revoked = rows(bench).into_iter().filter(|it| it.revoked);
    revoked.map(|it| it.name.to_string()).collect()
}

#[test]
fn issuer_revokes_used_and_unused_links_whatever_its_clock_says() {
    let mut ben = ben();
    ben.on.now.wall = WALL + MINUTES;
    let [used, _, _] = ["carla", "carla", "dora"].map(|it| invite(&mut ben, it));
    ben.admit(CARLA, join(&used, node(CARLA)));
    hear(&mut ben, false, WALL);
    assert_eq!(revoked_names(&mut ben), ["carla", "carla"]);
}

#[test]
fn person_who_stays_keeps_their_guests_but_no_link() {
    let mut owner = owner();
    let [used, unused] = ["carla", "carla"].map(|it| invite(&mut owner, it));
    let guest = join(&invite(&mut member(&used), "dora"), node(CARLA));
    owner.admit(CARLA, guest.clone());
    hear(&mut owner, true, WALL + MINUTES);
    assert_eq!(revoked_names(&mut owner), ["carla"]);
    assert_eq!(owner.verdict(CARLA, guest), ADMITTED);
    let mut other = Fixture::apart_from(&[]);
    hear(&mut other, true, WALL + MINUTES);
    assert_eq!(other.verdict(21, join(&unused, node(21))), OUT);
}

#[test]
fn link_is_void_although_its_issuer_is_off_and_its_clock_was_ahead() {
    let mut ben = ben();
    ben.on.now.wall = WALL + MINUTES;
    let link = invite(&mut ben, "carla");
    let mut other = Fixture::apart_from(&[]);
    hear(&mut other, false, WALL);
    assert_eq!(other.verdict(CARLA, join(&link, node(CARLA))), OUT);
}

#[test]
fn second_removal_counts_although_the_clock_was_ahead_at_the_first() {
    let mut ben = ben();
    hear(&mut ben, false, WALL + MINUTES);
    let link = join(&invite(&mut ben, "carla"), node(CARLA));
    let mut owner = owner();
    hear(&mut owner, false, WALL + MINUTES);
    assert!(!owner.on.actor.gate.revoked().voids(&link));
    owner.tell(revoke(TicketKey::of_person(
        &"carla".into(),
        false,
        [9; 32],
    )));
    owner.commit(true);
    assert!(owner.on.actor.gate.revoked().voids(&link));
}

#[test]
fn member_ends_the_person_and_their_guests_while_the_issuer_is_off() {
    let link = invite(&mut owner(), "carla");
    let guest = invite(&mut member(&link), "dora");
    let other = invite(&mut owner(), "emil");
    let mut bench = Fixture::apart_from(&[]);
    bench.admit(CARLA, join(&link, node(CARLA)));
    assert!(hear(&mut bench, false, WALL + MINUTES).contains(&Did::Cut));
    assert_eq!(bench.on.actor.members.credential(node(CARLA)), None);
    for (number, ticket, expected) in [(21, link, OUT), (22, guest, OUT), (23, other, ADMITTED)] {
        bench.tell(link_up(number, number.into()));
        assert_eq!(bench.verdict(number, join(&ticket, node(number))), expected);
    }
}

#[test]
fn new_link_admits_the_person_again_even_if_the_clock_is_behind() {
    let mut ben = ben();
    hear(&mut ben, false, WALL + MINUTES);
    let link = invite(&mut ben, "carla");
    ben.tell(link_up(CARLA, 1));
    assert_eq!(ben.verdict(CARLA, join(&link, node(CARLA))), ADMITTED);
}

#[test]
fn link_after_a_second_removal_counts_where_only_the_first_is_known() {
    let mut owner = owner();
    hear(&mut owner, false, WALL);
    owner.tell(revoke(TicketKey::of_person(
        &"carla".into(),
        false,
        [9; 32],
    )));
    owner.commit(true);
    let link = join(&invite(&mut owner, "carla"), node(CARLA));
    let mut other = Fixture::apart_from(&[]);
    hear(&mut other, false, WALL);
    for bench in [owner, other] {
        assert!(!bench.on.actor.gate.revoked().voids(&link));
    }
}

#[test]
fn knowing_that_a_person_stayed_is_not_knowing_of_their_removal() {
    let mut issuer = owner();
    hear(&mut issuer, true, WALL + MINUTES);
    let guest = invite(&mut member(&invite(&mut issuer, "carla")), "dora");
    let mut other = Fixture::apart_from(&[]);
    hear(&mut other, true, WALL + MINUTES);
    hear(&mut other, false, WALL);
    assert_eq!(other.verdict(CARLA, join(&guest, node(CARLA))), OUT);
}
