//! Model offers: published whole, forwarded to other rosters and withdrawn by omission.

use super::admin::SECOND;
use super::*;
use crate::offers::GRACE;
use messages::limits::MODELS_MAX;

pub(super) fn model(id: &str, value: &str) -> Fact {
    Fact {
        kind: Kind::MODEL,
        ..fact(id, Some(value))
    }
}

/// The record ids, per author, of the offers that these effects send to the roster.
fn told(effects: &[Effect]) -> Vec<(NodeId, Vec<String>)> {
    let offers =
        kernel::told!(effects, Message::Roster(_, roster::Input::Offers(it)) => it.clone());
    let ids = |records: Vec<SignedRecord>| {
        let ids = records.iter().map(|signed| signed.record.id.to_string());
        let mut ids: Vec<String> = ids.collect();
        ids.sort();
        ids
    };
    let of_all = offers.flatten();
    of_all
        .map(|(author, records)| (author, ids(records)))
        .collect()
}

#[test]
fn withdraws_only_omitted_models_after_grace_period() {
    let mut world = World::pair();
    world.publish(0, "session", Some("x"));
    world.tell(0, Input::Offer(vec![model("a", "1"), model("b", "1")]));
    world.run_for(SECOND);
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("1"));
    world.tell(0, Input::Offer(vec![model("b", "2")]));
    world.run_for(SECOND);
    let value = world.value(1, 0, "a");
    assert_eq!(value.as_deref(), Some("1"), "it may come back");
    world.run_for(GRACE);
    assert_eq!(world.value(1, 0, "a"), None);
    assert_eq!(world.value(1, 0, "b").as_deref(), Some("2"));
    assert_eq!(world.value(1, 0, "session").as_deref(), Some("x"));
    // A restarted roster receives all current offers.
    let members = Input::Members(vec![member(0), member(1)]);
    let expected = (id(0), vec!["b".to_owned()]);
    assert_eq!(told(&world.tell(1, members)), [expected]);
}

#[test]
fn withdraws_offer_with_write_in_flight() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.tell(0, Input::Offer(Vec::new()));
    world.run_clock(GRACE);
    world.nodes[0].disk = Some(true);
    world.flush(0);
    world.run_for(SECOND);
    assert_eq!(world.value(0, 0, "a"), None);
}

#[test]
fn applies_offer_received_while_loading() {
    let mut world = World::new(1);
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.run_for(SECOND);
    // A new incarnation receives the current offer before loading its rows.
    world.nodes[0].on = store(0, true);
    world.tell(0, Input::Offer(vec![model("b", "1")]));
    world.signal(0, Signal::Started(Incarnation { boot: 1, n: 2 }));
    world.run_for(GRACE + SECOND);
    assert_eq!(world.value(0, 0, "a"), None);
    assert_eq!(world.value(0, 0, "b").as_deref(), Some("1"));
}

#[test]
fn clears_offer_of_removed_member() {
    let mut world = World::pair();
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.run_for(SECOND);
    let gone = world.tell(1, Input::NotMember(id(0)));
    assert_eq!(told(&gone), [(id(0), Vec::new())]);
}

#[test]
fn restart_within_grace_period_withdraws_nothing() {
    let mut world = World::pair();
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.run_for(SECOND);
    world.heard.clear();
    // The offer is empty while the models load.
    world.tell(0, Input::Offer(Vec::new()));
    world.run_for(Micros::from_secs(30));
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.run_for(GRACE + SECOND);
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("1"));
    assert_eq!(world.updates(), 0, "nobody hears of it");
}

#[test]
fn ignores_unrenewed_offer_after_thirty_hours() {
    let mut world = World::pair();
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.run_for(SECOND);
    let members = || Input::Members(vec![member(0), member(1)]);
    world.part(0, 1);
    world.now.wall = world.now.wall + Micros::from_secs(31 * 3_600);
    assert_eq!(told(&world.tell(1, members())), [(id(0), Vec::new())]);
    // The node republishes its offer when it returns.
    world.tell(0, Input::Offer(vec![model("a", "1")]));
    world.connect(0, 1);
    world.run_for(SECOND);
    let offer = (id(0), vec!["a".to_owned()]);
    assert_eq!(told(&world.tell(1, members())), [offer]);
}

#[test]
fn caps_models_sent_to_roster_and_retries_when_busy() {
    let mut world = World::new(2);
    let models = (0..MODELS_MAX + 9).map(|n| model(&n.to_string(), "1"));
    world.tell(0, Input::Offer(models.collect()));
    world.connect(0, 1);
    world.run_for(SECOND);
    let members = Input::Members(vec![member(0), member(1)]);
    let effects = world.tell(1, members);
    assert_eq!(told(&effects)[0].1.len(), MODELS_MAX);
    let mut offers =
        kernel::told!(effects, message @ Message::Roster(_, roster::Input::Offers(_)) => message);
    let returned = world.returned(1, offers.next().unwrap(), ReturnReason::Busy);
    assert!(told(&returned).is_empty(), "not at once");
    world.now.mono = world.now.mono + SECOND;
    assert_eq!(told(&world.wake(1)).len(), 1);
}
