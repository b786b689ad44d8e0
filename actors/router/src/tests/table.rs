//! What it knows of models: it learns, forgets and lists them, and a name means one of them,
//! whichever provider serves it.

use super::{
    NETWORK, Rig, advert, busy, gone, load, local, local_via, m, names, node, peer, peer_via,
    query, silent,
};
use crate::PROVIDERS_MAX;
use kernel::{Effect, Exit};
use messages::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use messages::ports::gateway::Command;
use messages::router::{Contact, Input, NoRoute, Outcome, PeerState, Query};
use messages::{Address, Compute, DeviceId, List, Message, ModelAdvert, ModelId, RequestId};

/// Names, and the first byte of each model's id.
fn rows(models: &[ModelAdvert]) -> Vec<(String, u8)> {
    let row = |advert: &ModelAdvert| (advert.name.to_string(), advert.model.0[0]);
    models.iter().map(row).collect()
}

/// The list that clients are shown.
fn listed(rig: &Rig) -> Vec<(String, u8)> {
    rows(&rig.on.actor.table.names.models())
}

/// A name with the first digits of the id that is made of this byte.
fn with_digits(name: &str, id: u8) -> String {
    format!("{name}@{}", ModelId([id; 32]).short())
}

/// The first byte of the model that a client gets by this name, in several draws.
fn served(rig: &mut Rig, name: &str) -> Result<u8, NoRoute> {
    let mut ask = |n| {
        let choice = rig.route(query(n, name))?;
        // It ends before the next one begins: none is turned away for want of room.
        rig.tell(Input::Outcome {
            via: choice.via,
            result: Outcome::Served,
        });
        Ok(choice.advert.model.0[0])
    };
    let answers: Vec<Result<u8, NoRoute>> = (0..8).map(&mut ask).collect();
    let is_one = answers.iter().all(|answer| *answer == answers[0]);
    assert!(is_one, "{name} means several models: {answers:?}");
    answers[0].clone()
}

/// Two peers that serve different models of one name, the smaller id at peer 1.
fn namesakes() -> Rig {
    let mut rig = Rig::routing();
    rig.report(peer(2, &[advert("m", 5, "a")]));
    rig.report(peer(1, &[advert("m", 3, "a")]));
    rig
}

#[test]
fn models_of_one_name_are_listed_and_served_each_by_its_own() {
    let mut rig = namesakes();
    let other = with_digits("m", 5);
    assert_eq!(listed(&rig), [("m".to_owned(), 3), (other.clone(), 5)]);
    assert_eq!(served(&mut rig, "m"), Ok(3));
    assert_eq!(served(&mut rig, &other), Ok(5));
    // With its digits the first one is found too, as on a node that knows a smaller one.
    assert_eq!(served(&mut rig, &with_digits("m", 3)), Ok(3));
    for unknown in [with_digits("m", 7), with_digits("n", 5), "M".to_owned()] {
        assert_eq!(served(&mut rig, &unknown), Err(NoRoute::UnknownModel));
    }
}

#[test]
fn the_plain_name_means_the_same_model_where_the_other_is_served_here() {
    let mut rig = namesakes();
    rig.tell(local(0, &[advert("m", 5, "a")], load(0, 0)));
    assert_eq!(rig.route(query(1, "m")).unwrap().via, peer_via(1));
    let other = query(2, &with_digits("m", 5));
    assert_eq!(rig.route(other).unwrap().via, local_via(0));
}

#[test]
fn nodes_that_know_the_same_adverts_use_the_same_names() {
    let models = [7, 2, 9, 4].map(|id| advert("m", id, "a"));
    let mut lists = Vec::new();
    for first in 0..models.len() {
        let mut rig = Rig::routing();
        for n in 0..models.len() {
            let at = (first + n) % models.len();
            let model = std::slice::from_ref(&models[at]);
            match n {
                0 => drop(rig.tell(local(0, model, load(0, 0)))),
                _ => drop(rig.report(peer(n as u8, model))),
            }
        }
        lists.push(listed(&rig));
    }
    assert_eq!(lists[0].len(), 4);
    assert!(lists[0].contains(&("m".to_owned(), 2)));
    assert!(lists.iter().all(|list| *list == lists[0]), "{lists:?}");
}

#[test]
fn no_other_model_stands_in_for_one_that_is_busy_silent_or_left_out() {
    let mut rig = namesakes();
    let m = [advert("m", 3, "a")];
    let without = Query {
        exclude: List::truncated([peer_via(1)]),
        ..query(1, "m")
    };
    assert_eq!(rig.route(without).unwrap_err(), NoRoute::NoneLeft);
    let full = PeerState {
        load: load(4, 4),
        ..peer(1, &m)
    };
    rig.report(full);
    assert!(matches!(served(&mut rig, "m"), Err(NoRoute::Busy { .. })));
    rig.report(silent(peer(1, &m)));
    // Its session ends where it stays silent.
    rig.at(9_000);
    assert_eq!(served(&mut rig, "m"), Err(NoRoute::NoneLeft));
    assert_eq!(listed(&rig), [(with_digits("m", 5), 5)]);
}

#[test]
fn a_name_is_free_three_seconds_after_its_model_is_served_no_more() {
    let ways: [fn(&mut Rig); 3] = [
        |rig| drop(rig.report(peer(1, &[]))),
        |rig| drop(rig.report(peer(1, &[advert("n", 1, "a")]))),
        |rig| drop(rig.down(Address::Session(NETWORK, node(1)), Exit::NoActor)),
    ];
    for leave in ways {
        let mut rig = namesakes();
        leave(&mut rig);
        rig.at(3_999);
        assert_eq!(served(&mut rig, "m"), Err(NoRoute::NoneLeft));
        assert!(listed(&rig).contains(&(with_digits("m", 5), 5)));
        let effects = rig.at(4_000);
        assert_eq!(names(&effects), "models", "readers hear of it");
        assert!(listed(&rig).contains(&("m".to_owned(), 5)));
        assert_eq!(served(&mut rig, "m"), Ok(5));
        assert_eq!(served(&mut rig, &with_digits("m", 5)), Ok(5));
        // A provider that serves the smaller id again takes it back; after that it is free again.
        rig.report(peer(1, &[advert("m", 3, "a")]));
        assert_eq!(served(&mut rig, "m"), Ok(3));
        rig.tell(gone(1));
        rig.at(7_000);
        assert_eq!(served(&mut rig, "m"), Ok(5));
    }
}

#[test]
fn a_model_keeps_its_name_while_its_session_restarts_and_no_longer() {
    let mut rig = namesakes();
    let session = Address::Session(NETWORK, node(1));
    rig.down(session, Exit::Killed);
    assert_eq!(served(&mut rig, "m"), Err(NoRoute::NoneLeft));
    rig.down(session, Exit::NoActor);
    assert_eq!(served(&mut rig, "m"), Ok(5));
}

#[test]
fn ids_that_begin_alike_are_told_apart_by_all_their_digits() {
    let mut rig = Rig::routing();
    let models = [0, 1, 2].map(|last| {
        let mut model = advert("m", 5, "a");
        model.model.0[31] = last;
        model
    });
    rig.report(peer(1, &[advert("m", 3, "a")]));
    rig.report(peer(2, &models));
    let found: Vec<String> = listed(&rig).into_iter().map(|(name, _)| name).collect();
    let [first, second, third] = models.map(|it| it.model);
    let mut expected = vec!["m".to_owned(), with_digits("m", 5)];
    expected.extend([second, third].map(|id| format!("m@{id}")));
    expected.sort();
    assert_eq!(found, expected);
    for (name, id) in [
        (with_digits("m", 5), first),
        (format!("m@{second}"), second),
        (format!("m@{third}"), third),
    ] {
        assert_eq!(rig.route(query(1, &name)).unwrap().advert.model, id);
    }
}

#[test]
fn a_long_name_is_cut_and_its_digits_are_not() {
    let mut rig = Rig::routing();
    // Two bytes each: a cut may not split one.
    let name = "\u{e4}".repeat(NAME_BYTES_MAX / 2);
    let models = [3, 5, 7].map(|id| advert(&name, id, "a"));
    rig.report(peer(1, &models));
    let listed = listed(&rig);
    assert_eq!(listed.len(), 3);
    for (shown, id) in listed {
        let digits = ModelId([id; 32]).to_string();
        assert_eq!(shown == name, id == 3, "{shown}");
        assert!(shown == name || shown.ends_with(&digits), "{shown}");
        assert_eq!(served(&mut rig, &shown), Ok(id));
    }
}

#[test]
fn a_file_that_is_called_like_another_model_does_not_take_its_name() {
    let mut rig = namesakes();
    let taken = with_digits("m", 5);
    rig.report(peer(3, &[advert(&taken, 1, "a")]));
    assert_eq!(served(&mut rig, &taken), Ok(5));
    assert!(listed(&rig).contains(&(taken.clone(), 5)));
    let own = with_digits(&taken, 1);
    assert!(listed(&rig).contains(&(own.clone(), 1)));
    assert_eq!(served(&mut rig, &own), Ok(1));
}

#[test]
fn a_model_with_two_names_is_found_by_both_at_all_its_providers() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &[advert("one", 3, "a")]));
    let other = PeerState {
        load: load(4, 4),
        ..peer(2, &[advert("two", 3, "a")])
    };
    rig.report(other);
    assert_eq!(listed(&rig), [("one".to_owned(), 3), ("two".to_owned(), 3)]);
    assert_eq!(rig.route(query(1, "two")).unwrap().via, peer_via(1));
}

#[test]
fn of_too_many_models_those_with_a_plain_name_are_listed_first() {
    let mut rig = Rig::routing();
    let peers = LISTED_MAX / MODELS_MAX;
    for number in 0..peers {
        let numbers = (0..MODELS_MAX).map(|n| format!("{:03}", number * MODELS_MAX + n));
        let models: Vec<_> = numbers.map(|name| advert(&name, 3, "a")).collect();
        rig.report(peer(number as u8, &models));
    }
    rig.report(peer(99, &[advert("000", 5, "a")]));
    let listed = listed(&rig);
    assert_eq!(listed.len(), LISTED_MAX);
    assert!(listed.iter().all(|(name, _)| name.len() == 3), "{listed:?}");
}

/// The list that the gateway was told.
fn told(effects: &[Effect]) -> Option<Vec<(String, u8)>> {
    let mut told = kernel::told!(effects, Message::Gateway(Command::Models(models)) => models);
    told.next().map(|models| rows(models))
}

fn row(name: &str, digest: u8) -> (String, u8) {
    (name.to_owned(), digest)
}

#[test]
fn a_waiting_question_is_answered_when_a_full_provider_has_room() {
    let mut rig = Rig::new();
    rig.report(busy(1, load(4, 4)));
    assert_eq!(names(&rig.ask(query(1, "m"))), "·");
    assert_eq!(names(&rig.report(peer(1, &m()))), "route");
}

#[test]
fn a_request_that_asks_again_is_answered_once() {
    let mut rig = Rig::new();
    rig.ask(query(1, "m"));
    rig.ask(query(1, "m"));
    let answers = kernel::told!(rig.at(600), Message::Proxy(RequestId { n: 1, .. }, _) => ());
    assert_eq!(answers.count(), 1);
}

#[test]
fn more_questions_than_may_wait_are_answered_at_once() {
    let mut rig = Rig::new();
    for n in 0..1_024 {
        assert_eq!(names(&rig.ask(query(n, "m"))), "·");
    }
    assert_eq!(names(&rig.ask(query(5_000, "m"))), "no route");
}

#[test]
fn each_model_is_listed_once_by_its_name_in_order() {
    let mut rig = Rig::routing();
    let both = [advert("b", 4, "a"), advert("a", 1, "a")];
    let effects = rig.report(peer(1, &both));
    assert_eq!(told(&effects), Some(vec![row("a", 1), row("b", 4)]));
    let others = [advert("a", 1, "b"), advert("a", 2, "a")];
    let effects = rig.tell(local(0, &others, load(0, 0)));
    let second = format!("a@{}", ModelId([2; 32]).short());
    let expected = vec![row("a", 1), row(&second, 2), row("b", 4)];
    assert_eq!(told(&effects), Some(expected));
    // The printed id finds a model too.
    let by_digest = query(1, &ModelId([2; 32]).to_string());
    assert_eq!(rig.route(by_digest).unwrap().advert.model, ModelId([2; 32]));
}

#[test]
fn a_model_that_is_being_loaded_can_be_asked_for_and_the_gateway_alone_hears_of_it() {
    let mut rig = Rig::routing();
    for compute in [Compute::coming(0), Compute::coming(30), m()[0].compute] {
        let mut models = m();
        models[0].compute = compute;
        let effects = rig.report(peer(1, &models));
        let mut lists = kernel::told!(&effects, Message::Gateway(Command::Models(list)) => list);
        assert_eq!(lists.next().unwrap()[..], models[..]);
        let mut facts = kernel::told!(
            &effects,
            Message::Observer(messages::observer::Input::Fact(_, fact)) => fact
        );
        let listed = models.iter().filter(|_| compute.is_loaded()).cloned();
        let listed = messages::observer::Fact::Models(messages::List::truncated(listed));
        assert_eq!(**facts.next().unwrap(), listed);
        // The provider says when to ask again.
        assert_eq!(rig.route(query(1, "m")).unwrap().via, peer_via(1));
    }
}

#[test]
fn a_model_is_listed_with_the_longest_context_that_a_provider_has() {
    let mut rig = Rig::routing();
    let short = ModelAdvert {
        context: 300,
        ..advert("a", 1, "b")
    };
    rig.tell(local(0, &[short], load(0, 0)));
    let effects = rig.report(peer(1, &[advert("a", 1, "a")]));
    let mut lists = kernel::told!(&effects, Message::Gateway(Command::Models(models)) => models);
    let contexts = lists.next().unwrap().iter().map(|model| model.context);
    assert_eq!(contexts.collect::<Vec<_>>(), [4_096]);
}

#[test]
fn a_list_that_did_not_change_is_not_sent() {
    let mut rig = Rig::routing();
    assert_eq!(names(&rig.report(peer(1, &m()))), "watch, models");
    assert_eq!(names(&rig.report(peer(2, &m()))), "watch");
    assert_eq!(names(&rig.report(busy(2, load(4, 4)))), "·");
    assert_eq!(names(&rig.tell(gone(2))), "unwatch");
}

#[test]
fn a_provider_that_does_not_answer_is_not_chosen_and_is_listed_unless_it_is_silent() {
    for (contact, list) in [(Contact::Quiet, None), (Contact::Silent, Some(vec![]))] {
        let mut rig = Rig::routing();
        rig.report(peer(1, &m()));
        let unheard = PeerState {
            contact,
            ..peer(1, &m())
        };
        assert_eq!(told(&rig.report(unheard)), list, "{contact:?}");
        assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
        rig.report(peer(1, &m()));
        assert!(rig.route(query(2, "m")).is_ok(), "{contact:?}");
    }
}

#[test]
fn what_left_is_remembered_within_bounds() {
    let mut rig = Rig::routing();
    for n in 0..20 {
        let models: Vec<_> = (0..30)
            .map(|m| advert(&format!("{n}-{m}"), m, "a"))
            .collect();
        rig.report(peer(n, &models));
        rig.tell(gone(n));
    }
    let left = rig.route(query(1, "19-29")).unwrap_err();
    assert_eq!(left, NoRoute::NoneLeft);
    // Of so many the first are forgotten.
    let first = rig.route(query(2, "0-0")).unwrap_err();
    assert_eq!(first, NoRoute::UnknownModel);
}

#[test]
fn a_provider_whose_reporter_dies_is_no_ghost() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &m()));
    rig.tell(local(0, &m(), load(0, 0)));
    rig.down(Address::Worker(DeviceId(0)), Exit::Killed);
    let session = Address::Session(NETWORK, node(1));
    let effects = rig.down(session, Exit::Panicked("by a test".to_owned()));
    assert_eq!(told(&effects), Some(vec![]));
    // Both may be back in a moment, and are watched for that.
    assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
    rig.down(session, Exit::NoActor);
    rig.down(
        Address::Worker(DeviceId(0)),
        Exit::StartFailed("spent".to_owned()),
    );
    assert_eq!(rig.route(query(2, "m")).unwrap_err(), NoRoute::UnknownModel);
    // A late message of a dead session is watched like any first one: its Down follows at once.
    assert_eq!(names(&rig.report(peer(1, &m()))), "watch, models");
}

#[test]
fn a_device_whose_engine_is_away_serves_nothing_and_is_remembered() {
    let mut rig = Rig::routing();
    rig.tell(local(0, &m(), load(0, 0)));
    assert_eq!(told(&rig.tell(local(0, &[], load(0, 0)))), Some(vec![]));
    assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
    rig.tell(local(0, &m(), load(0, 0)));
    assert!(rig.route(query(2, "m")).is_ok());
}

#[test]
fn a_full_table_gives_up_a_silent_provider_and_takes_no_other() {
    let mut rig = Rig::routing();
    let numbered = |n: usize| {
        let mut state = peer(1, &m());
        state.peer.0[..8].copy_from_slice(&n.to_be_bytes());
        state
    };
    for n in 0..PROVIDERS_MAX {
        let mut state = numbered(n);
        if n == 5 {
            state.models = List::truncated([advert("m", 0, "a")]);
            state = silent(state);
        }
        rig.report(state);
    }
    assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
    let new = |n| Input::Peer(Box::new(numbered(PROVIDERS_MAX + n)));
    assert_eq!(names(&rig.tell(new(1))), "unwatch, watch, models");
    assert!(rig.route(query(2, "m")).is_ok(), "its name is free");
    assert_eq!(names(&rig.tell(new(2))), "·");
}

#[test]
fn an_empty_list_is_told_only_after_the_first_moments() {
    let mut rig = Rig::new();
    assert_eq!(names(&rig.at(499)), "·");
    assert_eq!(told(&rig.at(500)), Some(vec![]));
}
