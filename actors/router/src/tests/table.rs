//! Tracking and listing models, and resolving each name to one model across providers.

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

/// Each model's name and the first byte of its id.
fn rows(models: &[ModelAdvert]) -> Vec<(String, u8)> {
    let row = |advert: &ModelAdvert| (advert.name.to_string(), advert.model.0[0]);
    models.iter().map(row).collect()
}

/// The model list shown to clients.
fn listed(rig: &Rig) -> Vec<(String, u8)> {
    rows(&rig.on.actor.table.names.models())
}

/// Builds `NAME@DIGITS` for the model whose id is `id` repeated.
fn with_digits(name: &str, id: u8) -> String {
    format!("{name}@{}", ModelId([id; 32]).short())
}

/// Routes `name` several times, asserts that the results agree, and returns the id's first byte.
fn served(rig: &mut Rig, name: &str) -> Result<u8, NoRoute> {
    let mut ask = |n| {
        let choice = rig.route(query(n, name))?;
        // Finish each request before the next so that the provider never fills up.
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

/// Two peers serving different models under one name. Peer 1 has the smaller id.
fn namesakes() -> Rig {
    let mut rig = Rig::routing();
    rig.report(peer(2, &[advert("m", 5, "a")]));
    rig.report(peer(1, &[advert("m", 3, "a")]));
    rig
}

#[test]
fn disambiguates_models_with_same_name() {
    let mut rig = namesakes();
    let other = with_digits("m", 5);
    assert_eq!(listed(&rig), [("m".to_owned(), 3), (other.clone(), 5)]);
    assert_eq!(served(&mut rig, "m"), Ok(3));
    assert_eq!(served(&mut rig, &other), Ok(5));
    // The suffixed name works too, as it would on a node that knows a smaller id.
    assert_eq!(served(&mut rig, &with_digits("m", 3)), Ok(3));
    for unknown in [with_digits("m", 7), with_digits("n", 5), "M".to_owned()] {
        assert_eq!(served(&mut rig, &unknown), Err(NoRoute::UnknownModel));
    }
}

#[test]
fn name_resolution_does_not_favour_local_model() {
    let mut rig = namesakes();
    rig.tell(local(0, &[advert("m", 5, "a")], load(0, 0)));
    assert_eq!(rig.route(query(1, "m")).unwrap().via, peer_via(1));
    let other = query(2, &with_digits("m", 5));
    assert_eq!(rig.route(other).unwrap().via, local_via(0));
}

#[test]
fn names_are_independent_of_advert_order() {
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
fn never_substitutes_model_with_same_name() {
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
    // The name stays reserved until the silent peer's session ends.
    rig.at(9_000);
    assert_eq!(served(&mut rig, "m"), Err(NoRoute::NoneLeft));
    assert_eq!(listed(&rig), [(with_digits("m", 5), 5)]);
}

#[test]
fn releases_name_three_seconds_after_model_leaves() {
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
        // The smaller id reclaims the name when served again, and releases it when it leaves.
        rig.report(peer(1, &[advert("m", 3, "a")]));
        assert_eq!(served(&mut rig, "m"), Ok(3));
        rig.tell(gone(1));
        rig.at(7_000);
        assert_eq!(served(&mut rig, "m"), Ok(5));
    }
}

#[test]
fn reserves_name_only_during_session_restart() {
    let mut rig = namesakes();
    let session = Address::Session(NETWORK, node(1));
    rig.down(session, Exit::Killed);
    assert_eq!(served(&mut rig, "m"), Err(NoRoute::NoneLeft));
    rig.down(session, Exit::NoActor);
    assert_eq!(served(&mut rig, "m"), Ok(5));
}

#[test]
fn uses_full_id_on_prefix_collision() {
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
fn truncates_long_name_but_not_digits() {
    let mut rig = Rig::routing();
    // Two-byte characters, which truncation must not split.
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
fn file_name_cannot_hijack_suffixed_name() {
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
fn alias_routes_to_any_provider_of_model() {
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
fn truncated_list_keeps_plain_names_first() {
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

/// The model list sent to the gateway.
fn told(effects: &[Effect]) -> Option<Vec<(String, u8)>> {
    let mut told = kernel::told!(effects, Message::Gateway(Command::Models(models)) => models);
    told.next().map(|models| rows(models))
}

fn row(name: &str, digest: u8) -> (String, u8) {
    (name.to_owned(), digest)
}

#[test]
fn answers_pending_query_when_capacity_frees_up() {
    let mut rig = Rig::new();
    rig.report(busy(1, load(4, 4)));
    assert_eq!(names(&rig.ask(query(1, "m"))), "·");
    assert_eq!(names(&rig.report(peer(1, &m()))), "route");
}

#[test]
fn answers_repeated_query_once() {
    let mut rig = Rig::new();
    rig.ask(query(1, "m"));
    rig.ask(query(1, "m"));
    let answers = kernel::told!(rig.at(600), Message::Proxy(RequestId { n: 1, .. }, _) => ());
    assert_eq!(answers.count(), 1);
}

#[test]
fn answers_immediately_when_query_queue_is_full() {
    let mut rig = Rig::new();
    for n in 0..1_024 {
        assert_eq!(names(&rig.ask(query(n, "m"))), "·");
    }
    assert_eq!(names(&rig.ask(query(5_000, "m"))), "no route");
}

#[test]
fn model_list_is_sorted_and_deduplicated() {
    let mut rig = Rig::routing();
    let both = [advert("b", 4, "a"), advert("a", 1, "a")];
    let effects = rig.report(peer(1, &both));
    assert_eq!(told(&effects), Some(vec![row("a", 1), row("b", 4)]));
    let others = [advert("a", 1, "b"), advert("a", 2, "a")];
    let effects = rig.tell(local(0, &others, load(0, 0)));
    let second = format!("a@{}", ModelId([2; 32]).short());
    let expected = vec![row("a", 1), row(&second, 2), row("b", 4)];
    assert_eq!(told(&effects), Some(expected));
    // A printed id also resolves to its model.
    let by_digest = query(1, &ModelId([2; 32]).to_string());
    assert_eq!(rig.route(by_digest).unwrap().advert.model, ModelId([2; 32]));
}

#[test]
fn loading_model_is_routable_and_sent_only_to_gateway() {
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
        // The request is routed anyway: the provider supplies the retry delay.
        assert_eq!(rig.route(query(1, "m")).unwrap().via, peer_via(1));
    }
}

#[test]
fn lists_longest_context_across_providers() {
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
fn does_not_resend_unchanged_list() {
    let mut rig = Rig::routing();
    assert_eq!(names(&rig.report(peer(1, &m()))), "watch, models");
    assert_eq!(names(&rig.report(peer(2, &m()))), "watch");
    assert_eq!(names(&rig.report(busy(2, load(4, 4)))), "·");
    assert_eq!(names(&rig.tell(gone(2))), "unwatch");
}

#[test]
fn skips_quiet_provider_and_delists_silent_one() {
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
fn departed_model_history_is_bounded() {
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
    // The oldest entries are evicted.
    let first = rig.route(query(2, "0-0")).unwrap_err();
    assert_eq!(first, NoRoute::UnknownModel);
}

#[test]
fn reporter_crash_leaves_no_stale_provider() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &m()));
    rig.tell(local(0, &m(), load(0, 0)));
    rig.down(Address::Worker(DeviceId(0)), Exit::Killed);
    let session = Address::Session(NETWORK, node(1));
    let effects = rig.down(session, Exit::Panicked("by a test".to_owned()));
    assert_eq!(told(&effects), Some(vec![]));
    // Both may restart soon, so they stay watched.
    assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
    rig.down(session, Exit::NoActor);
    rig.down(
        Address::Worker(DeviceId(0)),
        Exit::StartFailed("spent".to_owned()),
    );
    assert_eq!(rig.route(query(2, "m")).unwrap_err(), NoRoute::UnknownModel);
    // A late report from a dead session sets up a new watch, which fires Down immediately.
    assert_eq!(names(&rig.report(peer(1, &m()))), "watch, models");
}

#[test]
fn remembers_models_while_engine_is_down() {
    let mut rig = Rig::routing();
    rig.tell(local(0, &m(), load(0, 0)));
    assert_eq!(told(&rig.tell(local(0, &[], load(0, 0)))), Some(vec![]));
    assert_eq!(rig.route(query(1, "m")).unwrap_err(), NoRoute::NoneLeft);
    rig.tell(local(0, &m(), load(0, 0)));
    assert!(rig.route(query(2, "m")).is_ok());
}

#[test]
fn full_table_evicts_only_silent_providers() {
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
fn sends_empty_list_only_after_gathering() {
    let mut rig = Rig::new();
    assert_eq!(names(&rig.at(499)), "·");
    assert_eq!(told(&rig.at(500)), Some(vec![]));
}
