//! A person's removal ends the invitations that others have made for them.

use super::successors::{invite, member};
use super::tickets::{owner, rows};
use super::*;

const CARLA: u8 = 20;
const MINUTES: Micros = Micros::from_secs(300);
const ADMITTED: Verdict = Verdict::Admit { until: None };
const OUT: Verdict = Verdict::Deny(Deny::Revoked);

/// Tells a roster that the owner removed Carla at this time.
fn hear(bench: &mut Fixture, stay: bool, at: Wall) {
    let id = TicketKey::of_person(&"Carla".into(), stay, [7; 32]).to_string();
    let record = record(OWNER, Kind::REVOCATION, &id, at.0, Bytes::new());
    let (from, record) = (node(OWNER), signed(OWNER, record).into());
    bench.tell(Input::Revoked { from, record });
    while !bench.writes().is_empty() {
        bench.commit(true);
    }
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
fn person_who_stays_loses_only_unused_links() {
    let mut ben = ben();
    let [used, _] = ["carla", "carla"].map(|it| invite(&mut ben, it));
    ben.admit(CARLA, join(&used, node(CARLA)));
    hear(&mut ben, true, WALL + MINUTES);
    assert_eq!(revoked_names(&mut ben), ["carla"]);
    assert_eq!(ben.verdict(CARLA, join(&used, node(CARLA))), ADMITTED);
}

#[test]
fn member_ends_the_person_and_their_guests_while_the_issuer_is_off() {
    let link = invite(&mut owner(), "carla");
    let guest = invite(&mut member(&link), "dora");
    let other = invite(&mut owner(), "emil");
    let mut bench = Fixture::apart_from(&[]);
    bench.admit(CARLA, join(&link, node(CARLA)));
    hear(&mut bench, false, WALL + MINUTES);
    let sessions = bench.on.actor.neighbours.sessions();
    assert!(!sessions.is_active(node(CARLA)));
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
