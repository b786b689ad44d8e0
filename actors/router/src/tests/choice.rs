//! Which provider it chooses, and why.

use super::{
    NETWORK, Rig, advert, busy, gone, load, local, local_via, m, no_room, node, offered, peer,
    peer_via, query, removed, room, silent,
};
use kernel::Effect;
use messages::request_proxy::Input as Told;
use messages::router::{
    Because, Input, Loss, NoRoute, Outcome, PeerState, Query, Turn, Via, WhyNot, Wish,
};
use messages::wire::latest::{Load, ROOM_MAX};
use messages::{
    Accepting, Compute, Label, Lineage, List, Message, Micros, ModelAdvert, ModelId, NetworkId,
    NodeId, Pace, peer_session, roster,
};

/// A router past its first moments that knows these peers.
fn knowing(peers: impl IntoIterator<Item = PeerState>) -> Rig {
    let mut rig = Rig::routing();
    for state in peers {
        rig.report(state);
    }
    rig
}

fn without<const N: usize>(peers: [u8; N], query: Query) -> Query {
    Query {
        exclude: List::truncated(peers.map(peer_via)),
        ..query
    }
}

fn pinned(digest: u8, query: Query) -> Query {
    Query {
        pinned: Some(ModelId([digest; 32])),
        ..query
    }
}

fn lost(via: Via, why: Loss) -> Input {
    Input::Outcome {
        via,
        result: Outcome::Lost(why),
    }
}

/// The one choice, and that its reason holds these words.
#[track_caller]
fn check(rig: &mut Rig, query: Query, via: Via, why: &str) {
    let choice = rig.route(query).unwrap();
    let reason = choice.why.to_string();
    assert_eq!(choice.via, via, "{reason}");
    assert!(reason.contains(why), "{reason} does not say {why:?}");
}

#[test]
fn a_pinned_model_is_the_only_one() {
    let mut rig = knowing([1, 2].map(|n| peer(n, &[of_kin("m", n, "tiny", "chat")])));
    for (n, name) in (0..8).zip(["m", "tiny:chat"].into_iter().cycle()) {
        let choice = rig.route(pinned(2, query(n, name))).unwrap();
        assert_eq!(choice.via, peer_via(2), "{name}");
    }
    let refused = rig.route(pinned(3, query(99, "m"))).unwrap_err();
    assert_eq!(refused, NoRoute::UnknownModel);
}

#[test]
fn this_node_comes_first_unless_a_peer_serves_a_request_sooner() {
    let (here, there) = (local_via(0), peer_via(1));
    // A device that computes all its jobs together.
    let shared = |active| Load {
        slots: 32,
        ..load(active, 0)
    };
    let long = |queued| Load {
        queue_max: 9,
        ..load(4, queued)
    };
    for (own, of_peer, via, why) in [
        (load(3, 0), load(0, 0), here, "local first"),
        // Nothing waits here while a peer has a free slot.
        (load(4, 0), load(0, 0), there, "least wait, 0 jobs"),
        // Where it waits everywhere, a line that is longer by all slots counts, and then the place.
        (load(4, 1), load(4, 1), here, "local first"),
        (load(4, 1), load(4, 0), here, "local first"),
        (long(4), long(0), there, "least wait"),
        // An idle peer is better than this node with several jobs.
        (shared(0), shared(0), here, "local first"),
        (shared(1), shared(0), here, "local first"),
        (shared(2), shared(0), there, "least load"),
    ] {
        let mut rig = knowing([busy(1, of_peer)]);
        rig.tell(local(0, &m(), own));
        check(&mut rig, query(1, "m"), via, why);
    }
}

#[test]
fn the_better_of_two_peers_is_chosen_and_the_reason_says_why() {
    let near = PeerState {
        rtt: Micros::from_millis(3),
        ..peer(1, &m())
    };
    let of_16_slots = Load {
        slots: 16,
        ..load(3, 0)
    };
    let limited = |n| PeerState {
        accepting: Accepting::Limited,
        ..peer(n, &m())
    };
    let at_work = PeerState {
        load: load(1, 0),
        ..limited(2)
    };
    let least_load = "least load, 3 jobs for 16 slots";
    for (better, other, why) in [
        (near, peer(2, &m()), "nearest, 3 ms away"),
        (busy(1, of_16_slots), busy(2, load(1, 0)), least_load),
        (busy(1, load(3, 0)), limited(2), "its owner sets no limit"),
        // A second job would be refused.
        (busy(1, load(3, 0)), at_work, "least wait, 3 jobs"),
        // One that never spoke of its load is tried.
        (busy(1, Load::default()), peer(2, &[]), "the only provider"),
        (limited(1), peer(2, &[]), "the only provider"),
    ] {
        let mut rig = knowing([other, better]);
        check(&mut rig, query(1, "m"), peer_via(1), why);
    }
}

#[test]
fn a_model_in_memory_comes_before_one_that_has_to_be_loaded() {
    let resting = |n| {
        let mut models = m();
        models[0].compute = Compute::NOT_LOADED;
        peer(n, &models)
    };
    let mut rig = knowing([resting(1), busy(2, load(3, 0))]);
    check(&mut rig, query(1, "m"), peer_via(2), "least wait");
    let mut rig = knowing([resting(1), busy(2, load(4, 2))]);
    check(&mut rig, query(1, "m"), peer_via(1), "least wait");
    let listed = |rig: &Rig| rig.on.actor.table.names.models()[0].compute.is_loaded();
    assert!(listed(&rig), "one provider has it in memory");
    let mut rig = knowing([resting(1)]);
    check(&mut rig, query(1, "m"), peer_via(1), "the only provider");
    assert!(!listed(&rig));
}

#[test]
fn what_this_node_serves_is_listed_however_much_peers_do() {
    let models = |n: u8| (0..64).map(move |m| advert(&format!("a{n}{m}"), n, "a"));
    let mut rig = knowing((1..6).map(|n| peer(n, &models(n).collect::<Vec<_>>())));
    rig.tell(local(0, &[advert("z", 99, "a")], load(0, 0)));
    let listed = rig.on.actor.table.names.models();
    assert_eq!(listed.len(), messages::limits::LISTED_MAX);
    assert!(listed.is_sorted_by_key(|advert| advert.name.clone()));
    assert!(listed.iter().any(|advert| &*advert.name == "z"));
}

#[test]
fn the_same_compute_comes_before_this_node_and_others_still_do() {
    let mut rig = knowing([peer(1, &m())]);
    rig.tell(local(0, &[advert("m", 1, "b")], load(0, 0)));
    let prefers = |n| Query {
        prefer: Some(m()[0].compute),
        ..query(n, "m")
    };
    let resumed = Query {
        resumable: true,
        ..prefers(1)
    };
    let why = "computes what the first provider did";
    check(&mut rig, resumed.clone(), peer_via(1), why);
    // Without tokens to resume from, there is nothing to be equal to.
    check(&mut rig, prefers(2), local_via(0), "local first");
    let left = without([1], resumed);
    check(&mut rig, left, local_via(0), "the only provider");
}

#[test]
fn a_provider_that_cannot_go_on_or_has_too_little_context_is_none() {
    let mut rig = knowing([peer(1, &[advert("m", 1, "plain")])]);
    for (resumable, context_above, is_fit) in [
        (false, 0, true),
        (true, 0, false),
        (false, 4_095, true),
        (false, 4_096, false),
    ] {
        let asked = Query {
            resumable,
            context_above,
            ..query(1, "m")
        };
        let expected = if is_fit {
            Ok(peer_via(1))
        } else {
            Err(NoRoute::NoneLeft)
        };
        assert_eq!(rig.route(asked).map(|choice| choice.via), expected);
    }
}

#[test]
fn a_job_with_options_goes_to_who_takes_them() {
    let older = || PeerState {
        level: messages::JobLevel::Options,
        ..peer(1, &m())
    };
    let asks = || Query {
        level: messages::JobLevel::Tasks,
        ..query(1, "m")
    };
    let mut rig = knowing([older()]);
    assert_eq!(rig.route(asks()).unwrap_err(), NoRoute::Outdated);
    assert_eq!(rig.route(query(2, "m")).unwrap().via, peer_via(1));
    let mut rig = knowing([older(), busy(2, load(3, 0))]);
    assert_eq!(rig.route(asks()).unwrap().via, peer_via(2));
    // One that is silent may come back.
    let mut rig = knowing([older(), silent(peer(2, &m()))]);
    assert_eq!(rig.route(asks()).unwrap_err(), NoRoute::NoneLeft);
}

#[test]
fn a_picture_goes_to_who_sees_it() {
    let mut seeing = advert("m", 1, "cpu");
    seeing.lineage.sees = true;
    let asks = |kind| Query {
        media: Some(kind),
        ..query(1, "m")
    };
    let far = PeerState {
        load: load(3, 0),
        ..peer(2, &[seeing])
    };
    let mut rig = knowing([peer(1, &[advert("m", 1, "cpu")]), far]);
    let chosen = rig.route(asks(messages::MediaKind::Picture));
    assert_eq!(chosen.unwrap().via, peer_via(2));
    let chosen = rig.route(asks(messages::MediaKind::Sound));
    assert_eq!(chosen.unwrap_err(), NoRoute::NoneLeft);
}

#[test]
fn a_request_for_speakers_goes_to_who_tells_them_apart() {
    let mut able = advert("m", 1, "cpu");
    able.lineage.diarizes = true;
    let far = PeerState {
        load: load(3, 0),
        ..peer(2, &[able])
    };
    let mut rig = knowing([peer(1, &[advert("m", 1, "cpu")]), far]);
    let chosen = rig.route(Query {
        media: Some(messages::MediaKind::Speakers),
        ..query(1, "m")
    });
    assert_eq!(chosen.unwrap().via, peer_via(2));
}

fn not_member() -> NoRoute {
    NoRoute::NotMember(Label::truncated("friends"))
}

#[test]
fn a_network_that_this_node_had_to_leave_is_named_to_those_who_ask_for_its_models() {
    let left = offered(&[], Some("friends"));
    for steps in [[gone(1), left.clone()], [left, gone(1)]] {
        let mut rig = knowing([peer(1, &m())]);
        rig.tell(local(0, &[advert("other", 2, "a")], load(0, 0)));
        for step in steps {
            rig.tell(step);
        }
        let expected = Err(not_member());
        assert_eq!(rig.route(query(1, "m")), expected);
        assert_eq!(rig.route(query(2, "none")), Err(NoRoute::UnknownModel));
        assert!(rig.route(query(3, "other")).is_ok(), "this node serves it");
        rig.at(60_000);
        assert_eq!(rig.route(query(4, "m")), expected, "it keeps its name");
        rig.tell(offered(&[], None));
        assert_eq!(rig.route(query(5, "m")), Err(NoRoute::UnknownModel));
    }
}

#[test]
fn nobody_waits_for_a_provider_that_was_removed() {
    let mut rig = knowing([peer(1, &m()), peer(2, &m())]);
    rig.tell(removed(1));
    assert!(rig.route(query(1, "m")).is_ok(), "another one serves it");
    rig.tell(gone(2));
    assert_eq!(
        rig.route(query(2, "m")),
        Err(NoRoute::NoneLeft),
        "it may return"
    );
    let mut rig = knowing([peer(1, &m())]);
    rig.tell(removed(1));
    assert_eq!(rig.route(query(1, "m")), Err(NoRoute::Removed));
    rig.at(60_000);
    assert_eq!(rig.route(query(2, "m")), Err(NoRoute::UnknownModel));
}

#[test]
fn after_a_restart_a_node_without_models_names_the_network_that_it_had_to_leave() {
    let mut rig = knowing([]);
    rig.tell(offered(&[], Some("friends")));
    assert_eq!(rig.route(query(1, "m")), Err(not_member()));
    rig.tell(local(0, &[advert("other", 2, "a")], load(0, 0)));
    assert_eq!(rig.route(query(2, "m")), Err(NoRoute::UnknownModel));
}

#[test]
fn a_model_that_another_network_serves_too_may_come_back_there() {
    let network = NetworkId([9; 32]);
    let elsewhere = PeerState {
        network,
        ..peer(2, &m())
    };
    let elsewhere = Input::Peer(Box::new(elsewhere));
    let left = offered(&[advert("far", 2, "a")], Some("friends"));
    for steps in [[elsewhere.clone(), left.clone()], [left, elsewhere]] {
        let mut rig = knowing([peer(1, &m())]);
        for step in steps {
            rig.tell(step);
        }
        rig.tell(gone(1));
        let peer = node(2);
        let is_final = false;
        rig.tell(Input::PeerGone {
            network,
            peer,
            is_final,
        });
        rig.at(60_000);
        assert_eq!(rig.route(query(1, "m")), Err(NoRoute::UnknownModel));
        // No neighbour ever served this one.
        assert_eq!(rig.route(query(2, "far")), Err(not_member()));
    }
}

#[test]
fn a_provider_that_failed_is_avoided_for_ten_seconds_but_is_better_than_none() {
    let mut rig = knowing([peer(1, &m())]);
    rig.tell(local(0, &m(), load(0, 0)));
    rig.tell(lost(local_via(0), Loss::Failed));
    check(&mut rig, query(1, "m"), peer_via(1), "no recent failures");
    rig.at(10_999);
    check(&mut rig, query(2, "m"), peer_via(1), "no recent failures");
    let alone = without([1], query(3, "m"));
    check(&mut rig, alone, local_via(0), "the only provider");
    rig.at(11_000);
    check(&mut rig, query(4, "m"), local_via(0), "local first");
}

#[test]
fn ties_are_drawn_every_provider_gets_some_and_equal_seeds_choose_equally() {
    let drawn = |seed| {
        let mut rig = Rig::seeded(seed);
        for n in 1..=3 {
            rig.report(peer(n, &m()));
        }
        let choice = rig.route(query(1, "m")).unwrap();
        assert!(choice.why.because == Because::Drawn(3), "{}", choice.why);
        choice.via
    };
    let seen: Vec<Via> = (0..32).map(drawn).collect();
    assert!((1..=3).all(|n| seen.contains(&peer_via(n))));
    assert_eq!((0..32).map(drawn).collect::<Vec<Via>>(), seen);
}

#[test]
fn a_burst_is_spread_before_anybody_reports_its_load() {
    let mut rig = knowing((1..=4).map(|n| peer(n, &m())));
    let mut counts = [0; 5];
    for n in 0..16 {
        counts[usize::from(rig.route(query(n, "m")).unwrap().via.node().0[0])] += 1;
    }
    assert_eq!(counts, [0, 4, 4, 4, 4]);
}

#[test]
fn choices_that_come_to_nothing_do_not_fill_a_provider() {
    let mut rig = knowing([peer(1, &m())]);
    for n in 0..100 {
        rig.route(query(n, "m")).unwrap();
        rig.tell(lost(peer_via(1), Loss::Busy(0)));
    }
    // A provider without new reports is asked again soon, whatever was sent there.
    for n in 100..108 {
        rig.route(query(n, "m")).unwrap();
    }
    let full = rig.route(query(200, "m"));
    assert!(matches!(full, Err(NoRoute::Busy { .. })));
    rig.at(1_500);
    assert!(rig.route(query(201, "m")).is_ok());
}

#[test]
fn full_providers_are_busy_and_our_own_jobs_count_once() {
    // One that is silent changes nothing.
    let mut rig = knowing([busy(1, load(4, 4)), silent(peer(2, &m()))]);
    let retry_after_ms = 1_000;
    let full = Err(NoRoute::Busy { retry_after_ms });
    assert_eq!(rig.route(query(1, "m")), full);
    let ours = |load, in_flight| PeerState {
        in_flight,
        ..busy(1, load)
    };
    // All five jobs that it reports are ours.
    rig.report(ours(load(4, 1), 5));
    assert!(rig.route(query(2, "m")).is_ok());
    rig.report(ours(load(0, 0), 8));
    assert_eq!(rig.route(query(3, "m")), full);
}

#[test]
fn the_answer_goes_to_the_asker_under_its_try() {
    let mut rig = knowing([peer(1, &m())]);
    let mut asked = query(3, "m");
    asked.attempt = 5;
    let answers = kernel::told!(
        rig.ask(asked),
        Message::Proxy(asker, Told::Routed { attempt, .. }) => (asker.n, attempt)
    );
    assert_eq!(answers.collect::<Vec<_>>(), [(3, 5)]);
}

#[test]
fn the_answer_says_why_others_were_not_chosen() {
    let slow = PeerState {
        rtt: Micros::from_millis(90),
        ..peer(1, &m())
    };
    let kept_to_itself = PeerState {
        accepting: Accepting::Busy,
        ..peer(7, &[])
    };
    let mut rig = knowing([
        slow,
        peer(2, &m()),
        busy(3, load(4, 4)),
        peer(4, &m()),
        silent(peer(5, &m())),
        peer(6, &m()),
        peer(6, &[]),
        peer(7, &m()),
        kept_to_itself,
    ]);
    let effects = rig.ask(without([4], query(1, "m")));
    let [Effect::Tell(Message::Proxy(_, Told::Routed { others, .. }))] = effects.as_slice() else {
        panic!("{effects:?}")
    };
    let mut others: Vec<_> = others.iter().map(|it| (it.provider, it.why)).collect();
    others.sort_unstable_by_key(|(provider, _)| *provider);
    let expected = [
        (node(1), WhyNot::Distance),
        (node(3), WhyNot::Full),
        (node(4), WhyNot::Failed),
        (node(5), WhyNot::Silent),
        (node(6), WhyNot::Withdrawn),
        (node(7), WhyNot::NotShared),
    ];
    assert_eq!(others, expected);
}

#[test]
fn what_nobody_at_hand_can_serve_is_wanted_of_every_network() {
    let other = NetworkId([8; 32]);
    let elsewhere = PeerState {
        network: other,
        ..peer(2, &m())
    };
    let mut rig = knowing([peer(1, &m()), elsewhere.clone()]);
    let ask = |rig: &mut Rig, query| -> Vec<(NetworkId, ModelId)> {
        let wanted = kernel::told!(
            rig.ask(query),
            Message::Roster(network, roster::Input::Wanted { model, .. }) => (network, model)
        );
        wanted.collect()
    };
    assert_eq!(ask(&mut rig, query(1, "m")), [], "somebody serves it");
    assert_eq!(ask(&mut rig, query(2, "n")), [], "nobody knows it");
    rig.report(silent(peer(1, &m())));
    rig.report(silent(elsewhere));
    for (asked, model) in [(query(3, "m"), 1), (pinned(9, query(4, "m")), 9)] {
        let model = ModelId([model; 32]);
        assert_eq!(ask(&mut rig, asked), [(NETWORK, model), (other, model)]);
    }
}

/// Whom a member of the network is told when its job finds no room here.
fn told_of_room(rig: &mut Rig, origin: u8) -> Vec<NodeId> {
    let told = kernel::told!(
        rig.tell(no_room(origin)),
        Message::Session(NETWORK, _, peer_session::Input::Room(room)) => room.nodes.into_vec()
    );
    let mut told: Vec<NodeId> = told.flatten().collect();
    told.sort_unstable();
    told
}

#[test]
fn a_member_that_finds_no_room_is_told_who_has() {
    let busy = |it: PeerState, active| PeerState {
        load: load(active, 0),
        ..it
    };
    let elsewhere = PeerState {
        network: NetworkId([8; 32]),
        ..peer(6, &m())
    };
    let private = PeerState {
        accepting: Accepting::Limited,
        ..peer(7, &m())
    };
    let mut rig = knowing([
        peer(1, &m()),
        peer(2, &m()),
        busy(peer(3, &m()), 9),
        silent(peer(4, &m())),
        peer(5, &[advert("other", 9, "a")]),
        elsewhere,
        private,
    ]);
    assert_eq!(told_of_room(&mut rig, 1), [node(2)]);
    assert_eq!(told_of_room(&mut rig, 5), [node(1), node(2)]);
    assert_eq!(told_of_room(&mut rig, 9), [], "it is not connected");
    for peer_number in 10..20 {
        rig.report(peer(peer_number, &m()));
    }
    let (first, second) = (told_of_room(&mut rig, 5), told_of_room(&mut rig, 5));
    assert_eq!((first.len(), second.len()), (ROOM_MAX, ROOM_MAX));
    assert_ne!(first, second, "each is told of others");
}

#[test]
fn whom_a_full_provider_names_is_wanted_for_a_moment() {
    let mut rig = knowing([silent(peer(1, &m()))]);
    let ask = |rig: &mut Rig, number| -> Vec<NodeId> {
        let named = kernel::told!(
            rig.ask(query(number, "m")),
            Message::Roster(NETWORK, roster::Input::Wanted { named, .. }) => named.into_vec()
        );
        named.flatten().collect()
    };
    assert_eq!(ask(&mut rig, 1), []);
    rig.tell(Input::Room(NETWORK, room(&[2, 3])));
    rig.tell(Input::Room(NetworkId([8; 32]), room(&[4])));
    assert_eq!(ask(&mut rig, 2), [node(2), node(3)]);
    rig.tell(Input::Room(NETWORK, room(&[5])));
    assert_eq!(ask(&mut rig, 3), [node(5)]);
    let later = rig.on.now.mono.0 / 1_000 + 1_000;
    rig.at(later);
    assert_eq!(ask(&mut rig, 4), [], "its room may be taken by now");
}

#[test]
fn a_job_that_waits_moves_only_where_a_slot_is_free_and_not_for_nothing() {
    let for_millis = |at, millis| Query {
        waits_at: Some((at, Micros::from_millis(millis))),
        ..query(1, "m")
    };
    let waits = |at| for_millis(at, 400);
    let with = |n, active, slots| PeerState {
        load: Load {
            slots,
            ..load(active, 0)
        },
        ..peer(n, &m())
    };
    let stays = Err(NoRoute::Busy {
        retry_after_ms: 1_000,
    });
    let mut rig = knowing([with(1, 3, 2), with(2, 2, 2)]);
    assert_eq!(
        rig.route(waits(peer_via(1))),
        stays,
        "it would wait there too"
    );
    rig.report(with(2, 1, 2));
    check(&mut rig, waits(peer_via(1)), peer_via(2), "least wait");
    rig.at(60_000);
    // This job is the only one that waits, and a slot is free by now.
    rig.report(with(1, 2, 2));
    assert_eq!(rig.route(waits(peer_via(1))), stays);
    // The same node, met in another network.
    let again = Via::Peer(NetworkId([8; 32]), node(2));
    assert_eq!(rig.route(waits(again)), stays);
    // A conversation leaves the one that has read it, too.
    let mut rig = knowing([paced(1, 20, 0, load(0, 0))]);
    let turn = |n: u64, it| Query {
        turn: Turn {
            before: n.checked_sub(1),
            this: Some(n),
        },
        ..it
    };
    check(
        &mut rig,
        turn(0, query(1, "m")),
        peer_via(1),
        "the only provider",
    );
    rig.report(paced(1, 20, 0, load(6, 0)));
    rig.report(paced(2, 20, 0, load(0, 0)));
    let asked = turn(1, waits(peer_via(1)));
    check(&mut rig, asked, peer_via(2), "fastest");
    // A much slower one would take longer than the queue.
    let mut rig = knowing([paced(1, 20, 0, load(3, 0)), paced(2, 900, 0, load(0, 0))]);
    assert_eq!(rig.route(waits(peer_via(1))), stays);
}

#[test]
fn rosters_hear_whether_a_wanted_model_is_served_and_has_no_room() {
    let full = PeerState {
        load: Load {
            queue_max: 0,
            ..load(9, 0)
        },
        ..peer(1, &m())
    };
    for (state, expected) in [(silent(peer(1, &m())), false), (full, true)] {
        let mut rig = knowing([state]);
        let told = kernel::told!(
            rig.ask(query(1, "m")),
            Message::Roster(NETWORK, roster::Input::Wanted { is_served, .. }) => is_served
        );
        assert_eq!(told.collect::<Vec<_>>(), [expected]);
    }
}

fn of_kin(name: &str, digest: u8, family: &str, mode: &str) -> ModelAdvert {
    ModelAdvert {
        lineage: Lineage::new(family, mode),
        ..advert(name, digest, "a")
    }
}

#[test]
fn a_model_is_found_by_its_family_and_mode() {
    let small = of_kin("tiny-q4", 1, "tiny", "chat");
    let code = of_kin("tiny-code", 2, "tiny", "code");
    let mut rig = knowing([peer(1, &[small, code])]);
    for (name, digest) in [("Tiny:Code", 2), ("tiny:chat", 1)] {
        let choice = rig.route(query(1, name)).unwrap();
        assert_eq!(choice.advert.model, ModelId([digest; 32]));
    }
    for other in ["tiny", "tiny:", "tiny:draw", "chat:tiny"] {
        let refused = rig.route(query(3, other)).unwrap_err();
        assert_eq!(refused, NoRoute::UnknownModel, "{other}");
    }
}

#[test]
fn a_name_that_looks_like_a_family_and_a_mode_is_the_name_it_is() {
    let by_name = advert("tiny:chat", 1, "a");
    let by_kin = of_kin("other", 2, "tiny", "chat");
    let mut rig = knowing([peer(1, &[by_kin]), peer(2, &[by_name])]);
    for n in 0..8 {
        let choice = rig.route(query(n, "tiny:chat")).unwrap();
        assert_eq!(choice.advert.model, ModelId([1; 32]));
    }
}

#[test]
fn the_reason_counts_providers_that_were_left_out() {
    let mut rig = knowing((1..=3).map(|n| peer(n, &m())));
    let two_failed = without([1, 2], query(1, "m"));
    check(&mut rig, two_failed, peer_via(3), "that fits; 2 left out");
}

/// A peer that takes so many milliseconds for a token, and with each other answer this many more.
fn paced(n: u8, answer: u32, other: u32, load: Load) -> PeerState {
    let pace = Pace {
        prompt: 1_000,
        answer: answer * 1_000,
        other: other * 1_000,
    };
    PeerState {
        paces: List::truncated([(m()[0].model, pace)]),
        ..busy(n, load)
    }
}

#[test]
fn the_fastest_answer_counts_with_the_line_and_the_prompt() {
    let fast = |load| paced(1, 10, 5, load);
    for (fast, other, via, why) in [
        (
            fast(load(0, 0)),
            paced(2, 40, 0, load(0, 0)),
            1,
            "fastest, about 2570 ms",
        ),
        // Three others more than double its time.
        (fast(load(3, 0)), paced(2, 20, 0, load(0, 0)), 2, "fastest"),
        // It has no slot, and is faster all the same.
        (fast(load(4, 0)), paced(2, 200, 0, load(0, 0)), 1, "fastest"),
        (fast(load(4, 3)), paced(2, 40, 0, load(0, 0)), 2, "fastest"),
        // An older release tells nothing: it gets requests as a fast one does.
        (fast(load(1, 0)), busy(2, load(0, 0)), 2, "fastest"),
        // A tenth is no reason.
        (fast(load(0, 0)), paced(2, 11, 5, load(1, 0)), 1, "fastest"),
        (
            paced(1, 11, 0, load(0, 0)),
            paced(2, 10, 0, load(1, 0)),
            1,
            "least load",
        ),
    ] {
        let mut rig = knowing([fast, other]);
        check(&mut rig, query(1, "m"), peer_via(via), why);
    }
    let mut rig = knowing([paced(1, 100, 0, load(0, 0))]);
    rig.tell(local(0, &m(), load(0, 0)));
    check(&mut rig, query(1, "m"), local_via(0), "local first");
    // This one has read nothing of a long text, and its answer is short.
    let slow_reader = PeerState {
        paces: List::truncated([(
            m()[0].model,
            Pace {
                prompt: 9_000,
                answer: 1_000,
                other: 0,
            },
        )]),
        ..busy(1, load(0, 0))
    };
    let mut rig = knowing([slow_reader, paced(2, 20, 0, load(0, 0))]);
    let long = Query {
        prompt: 4_000,
        answer: Some(10),
        ..query(1, "m")
    };
    check(&mut rig, long, peer_via(2), "fastest");
    check(&mut rig, query(2, "m"), peer_via(1), "fastest");
}

#[test]
fn who_has_never_read_a_long_prompt_gets_no_more_of_them_than_others() {
    let of_prompt = |n, prompt| {
        let mut state = paced(n, 20, 0, load(0, 0));
        let pace = Pace {
            prompt,
            answer: 20_000,
            other: 0,
        };
        state.paces = List::truncated([(m()[0].model, pace)]);
        state
    };
    let long = |n| Query {
        prompt: 4_000,
        answer: Some(10),
        ..query(n, "m")
    };
    let seen = (0..8).map(|n| {
        let mut rig = knowing([of_prompt(1, 0), of_prompt(2, 5_000), of_prompt(3, 5_000)]);
        rig.route(long(n)).unwrap().via
    });
    let seen: Vec<Via> = seen.collect();
    assert!(seen.iter().any(|via| *via != peer_via(1)), "{seen:?}");
}

#[test]
fn a_conversation_goes_on_with_who_has_read_it_unless_that_takes_three_times_as_long() {
    let turn = |n: u64| Query {
        turn: Turn {
            before: n.checked_sub(1),
            this: Some(n),
        },
        prompt: 100,
        ..query(n, "m")
    };
    let idle = || (1..=4).map(|n| paced(n, 20, 20, load(0, 0)));
    let mut rig = knowing(idle());
    let home = rig.route(turn(0)).unwrap().via;
    let Via::Peer(_, peer) = home else {
        panic!("{home:?}")
    };
    let with = |jobs| paced(peer.0[0], 20, 20, load(jobs, 0));
    for n in 1..10 {
        rig.report(with(1));
        check(&mut rig, turn(n), home, "it has read the conversation");
    }
    rig.report(with(3));
    assert_ne!(rig.route(turn(10)).unwrap().via, home);
    // From now on another one has read it.
    for state in idle() {
        rig.report(state);
    }
    assert_ne!(rig.route(turn(11)).unwrap().via, home);
    // The router forgets old ones.
    for n in 0..5_000 {
        let other = Turn {
            before: None,
            this: Some(100 + n),
        };
        rig.route(Query {
            turn: other,
            ..query(n, "m")
        })
        .unwrap();
        for state in idle() {
            rig.report(state);
        }
    }
    assert!(rig.on.actor.table.conversations.reader(Some(11)).is_none());
}

#[test]
fn absurd_numbers_of_a_member_harm_no_other() {
    let many = Load {
        active: u32::MAX,
        queued: u32::MAX,
        slots: 1,
        queue_max: u32::MAX,
    };
    let absurd = |answer, load| {
        let most = u32::MAX;
        let pace = Pace {
            prompt: most,
            answer,
            other: most,
        };
        PeerState {
            paces: List::truncated([(m()[0].model, pace)]),
            ..busy(1, load)
        }
    };
    let mut resting = absurd(u32::MAX, many);
    let mut models = m();
    models[0].compute = Compute::NOT_LOADED;
    resting.models = List::truncated(models);
    for state in [absurd(u32::MAX, many), resting, absurd(1, many)] {
        let mut rig = knowing([state.clone()]);
        let _ = rig.route(query(1, "m"));
        let mut rig = knowing([state, paced(2, 20, 10, load(0, 0)), busy(3, load(1, 0))]);
        let seen: Vec<Via> = (0..8)
            .map(|n| rig.route(query(n, "m")).unwrap().via)
            .collect();
        assert!(!seen.contains(&peer_via(1)), "{seen:?}");
        assert!(
            [2, 3].iter().all(|n| seen.contains(&peer_via(*n))),
            "{seen:?}"
        );
    }
}

#[test]
fn what_others_are_likely_to_send_counts_until_the_next_report() {
    // One in six of these jobs is this node's.
    let state = |n, active| PeerState {
        in_flight: 1,
        ..paced(
            n,
            20,
            10,
            Load {
                slots: 16,
                ..load(active, 0)
            },
        )
    };
    let mut rig = knowing([state(1, 5), state(2, 6)]);
    check(&mut rig, query(1, "m"), peer_via(1), "least load");
    // By now there are as many as with the other one.
    check(&mut rig, query(2, "m"), peer_via(2), "fastest");
}

#[test]
fn requests_of_this_node_are_part_of_a_load_that_does_not_change() {
    let ours = |n, in_flight| PeerState {
        in_flight,
        ..busy(n, load(2, 0))
    };
    let jobs = |rig: &Rig| rig.on.actor.table.providers[&peer_via(1)].jobs(rig.on.now.mono);
    // A router that restarts hears of all at once.
    assert_eq!(jobs(&knowing([ours(1, 2)])), 2);
    // One job has ended while this node sent another: the load is as it was.
    let mut rig = knowing([ours(1, 1)]);
    rig.report(ours(1, 2));
    assert_eq!(jobs(&rig), 3, "it may be on its way");
    rig.at(60_000);
    rig.report(ours(1, 2));
    assert_eq!(jobs(&rig), 2);
}

#[test]
fn a_client_gets_the_computer_that_it_wants_or_none() {
    let wants = |wish: &str| Query {
        wish: Some(wish.parse().unwrap()),
        ..query(1, "m")
    };
    let mut rig = knowing([peer(1, &m()), busy(2, load(3, 0))]);
    let id = node(2).to_string();
    for wish in [&id[..6], &id, &id.to_uppercase()] {
        check(&mut rig, wants(wish), peer_via(2), "the only provider");
        let not = wants(&format!("not {wish}"));
        check(&mut rig, not, peer_via(1), "the only provider");
    }
    rig.tell(gone(2));
    assert_eq!(
        rig.route(wants(&id)),
        Err(NoRoute::NoneLeft),
        "it may return"
    );
    rig.at(60_000);
    assert_eq!(rig.route(wants(&id)), Err(NoRoute::Unwanted));
    // In a larger network it may be no neighbour: the roster looks for it.
    rig.tell(Input::Offered {
        network: NETWORK,
        models: List::new(),
        is_part: true,
        left: None,
    });
    assert_eq!(rig.route(wants(&id)), Err(NoRoute::NoneLeft));
    let told = kernel::told!(
        rig.ask(wants(&id)),
        Message::Roster(NETWORK, roster::Input::Wanted { wish, .. }) => wish
    );
    assert_eq!(told.collect::<Vec<_>>(), [id.parse().ok()]);
    for none in ["", "not not a", "a b", "18", "ä"] {
        assert!(none.parse::<Wish>().is_err(), "{none:?}");
    }
}

#[test]
fn a_prompt_that_is_being_read_moves_only_if_it_would_finish_in_half_the_time() {
    let (idle, unmeasured) = (paced(2, 20, 0, load(0, 0)), peer(2, &m()));
    for (other, read, pace, seen, moves) in [
        (&idle, 0, 1_000, None, false),
        (&idle, 0, 2_000, None, false),
        (&idle, 0, 3_000, None, true),
        (&idle, 9_000, 3_000, None, false),
        // It was slower for this request than it claims to be.
        (&idle, 0, 3_000, Some(2_000), false),
        (&paced(2, 20, 0, load(1, 0)), 0, 3_000, None, false),
        (&paced(2, 500, 0, load(0, 0)), 0, 3_000, None, false),
        (&unmeasured, 0, 400_000, None, false),
        (&unmeasured, 0, 600_000, None, true),
    ] {
        let mut rig = knowing([paced(1, 20, 0, load(1, 0)), other.clone()]);
        let prefill = messages::router::Prefill {
            at: peer_via(1),
            unread: read..12_000,
            pace,
            earlier: List::truncated(seen.map(|pace| (node(2), pace))),
        };
        let effects = rig.ask(Query {
            prefill: Some(prefill),
            pinned: Some(m()[0].model),
            ..query(1, "m")
        });
        assert_eq!(effects.len(), usize::from(moves), "{read} {pace} {other:?}");
    }
}

#[test]
fn a_later_turn_does_not_return_to_a_provider_that_had_lost_its_cache() {
    let mut rig = knowing([paced(1, 20, 0, load(0, 0))]);
    let turn = |before, this| Query {
        turn: Turn { before, this },
        prompt: 12_000,
        ..query(1, "m")
    };
    rig.route(turn(None, Some(1))).unwrap();
    let prefill = messages::router::Prefill {
        at: peer_via(2),
        unread: 1_000..12_100,
        pace: 1_000,
        earlier: List::truncated([(node(1), 5_000)]),
    };
    assert_eq!(
        rig.ask(Query {
            prefill: Some(prefill),
            ..turn(Some(1), Some(2))
        }),
        []
    );
}

#[test]
fn a_provider_that_would_drop_parameters_is_chosen_only_if_no_other_can_be() {
    let level = messages::JobLevel::Controls;
    let new = PeerState {
        level,
        ..busy(2, load(3, 0))
    };
    let mut rig = knowing([peer(1, &m()), new]);
    let with_controls = |n| Query {
        preferred_level: level,
        ..query(n, "m")
    };
    assert_eq!(rig.route(with_controls(1)).unwrap().via, peer_via(2));
    assert_eq!(rig.route(query(2, "m")).unwrap().via, peer_via(1));
    let last = rig.route(without([2], with_controls(3))).unwrap();
    assert_eq!(
        (last.via, last.level),
        (peer_via(1), messages::JobLevel::Tasks)
    );
}

#[test]
fn a_preset_follows_its_name_to_every_provider_of_the_weights() {
    let mut preset = messages::preset::Preset::default();
    (preset.of_file).set(messages::preset::Parameter::Temperature, 0.5);
    preset.system = "Arr.".into();
    let mut pirate = advert("pirate", 1, "a");
    pirate.details.preset = preset.clone().into();
    let new = PeerState {
        level: messages::JobLevel::Controls,
        ..peer(1, &[pirate])
    };
    let mut rig = knowing([new, peer(2, &m())]);
    let elsewhere = rig
        .route(without([1], pinned(1, query(1, "pirate"))))
        .unwrap();
    assert_eq!((elsewhere.via, &elsewhere.preset), (peer_via(2), &preset));
    assert_eq!(rig.route(query(2, "m")).unwrap().preset, preset.unnamed());
    // No member can give this node's own model a system prompt.
    rig.tell(local(0, &[advert("pirate", 1, "a")], load(0, 0)));
    assert!(
        rig.route(query(3, "pirate"))
            .unwrap()
            .preset
            .system
            .is_empty()
    );
}

#[test]
fn a_list_of_computers_rules_out_other_providers_and_helpers() {
    let only = |nodes: &[u8]| Query {
        audience: messages::Audience::only(nodes.iter().map(|n| node(*n))),
        ..query(1, "m")
    };
    let mut split = m();
    split[0].details.split.helpers = List::truncated([node(3)]);
    let mut released = knowing([peer(2, &split)]);
    released.at(60_000);
    assert_eq!(released.route(only(&[2, 3])), Err(NoRoute::Unwanted));
    let level = messages::JobLevel::Scopes;
    let mut rig = knowing([
        peer(1, &m()),
        PeerState {
            level,
            ..peer(2, &split)
        },
    ]);
    check(&mut rig, only(&[2, 3]), peer_via(2), "the only provider");
    check(&mut rig, only(&[1, 2]), peer_via(1), "the only provider");
    rig.at(60_000);
    assert_eq!(rig.route(only(&[2])), Err(NoRoute::Unwanted));
}
