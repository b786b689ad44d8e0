//! Provider selection and the reasons given for it.

use super::{
    NETWORK, Rig, advert, busy, gone, load, local, local_via, m, no_room, node, offered, peer,
    peer_via, query, removed, room, silent,
};
use kernel::Effect;
use messages::request_proxy::Input as Told;
use messages::router::{
    Because, Input, Loss, NoRoute, NodeFilter, Outcome, PeerState, Query, Turn, Via, WhyNot,
};
use messages::wire::{Load, ROOM_MAX};
use messages::{
    Accepting, Compute, Label, Lineage, List, Message, Micros, ModelAdvert, ModelId, NetworkId,
    NodeId, Pace, peer_session, roster,
};

/// A router in the routing phase with these peers.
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

/// Asserts that the query is routed to `via` with a reason containing `why`.
#[track_caller]
fn check(rig: &mut Rig, query: Query, via: Via, why: &str) {
    let choice = rig.route(query).unwrap();
    let reason = choice.why.to_string();
    assert_eq!(choice.via, via, "{reason}");
    assert!(reason.contains(why), "{reason} does not say {why:?}");
}

#[test]
fn routes_only_to_pinned_model() {
    let mut rig = knowing([1, 2].map(|n| peer(n, &[of_kin("m", n, "tiny", "chat")])));
    for (n, name) in (0..8).zip(["m", "tiny:chat"].into_iter().cycle()) {
        let choice = rig.route(pinned(2, query(n, name))).unwrap();
        assert_eq!(choice.via, peer_via(2), "{name}");
    }
    let refused = rig.route(pinned(3, query(99, "m"))).unwrap_err();
    assert_eq!(refused, NoRoute::UnknownModel);
}

#[test]
fn prefers_local_unless_peer_is_sooner() {
    let (here, there) = (local_via(0), peer_via(1));
    // A device that batches all its jobs.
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
        // A job does not queue locally while a peer has a free slot.
        (load(4, 0), load(0, 0), there, "least wait, 0 jobs"),
        // If all slots are busy, local wins unless its queue is longer by a full batch.
        (load(4, 1), load(4, 1), here, "local first"),
        (load(4, 1), load(4, 0), here, "local first"),
        (long(4), long(0), there, "least wait"),
        // An idle peer beats a local device with several jobs.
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
fn picks_better_peer_and_reports_reason() {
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
        // A second job would be rejected.
        (busy(1, load(3, 0)), at_work, "least wait, 3 jobs"),
        // A peer that has not reported its load is still tried.
        (busy(1, Load::default()), peer(2, &[]), "the only provider"),
        (limited(1), peer(2, &[]), "the only provider"),
    ] {
        let mut rig = knowing([other, better]);
        check(&mut rig, query(1, "m"), peer_via(1), why);
    }
}

#[test]
fn prefers_provider_with_model_loaded() {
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
fn local_models_survive_list_truncation() {
    let models = |n: u8| (0..64).map(move |m| advert(&format!("a{n}{m}"), n, "a"));
    let mut rig = knowing((1..6).map(|n| peer(n, &models(n).collect::<Vec<_>>())));
    rig.tell(local(0, &[advert("z", 99, "a")], load(0, 0)));
    let listed = rig.on.actor.table.names.models();
    assert_eq!(listed.len(), messages::limits::LISTED_MAX);
    assert!(listed.is_sorted_by_key(|advert| advert.name.clone()));
    assert!(listed.iter().any(|advert| &*advert.name == "z"));
}

#[test]
fn resume_prefers_same_compute_but_falls_back() {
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
    // Matching compute only matters when resuming from tokens.
    check(&mut rig, prefers(2), local_via(0), "local first");
    let left = without([1], resumed);
    check(&mut rig, left, local_via(0), "the only provider");
}

#[test]
fn skips_non_resumable_and_short_context_providers() {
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
fn routes_images_to_vision_provider() {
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
fn routes_diarization_to_capable_provider() {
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
fn reports_lost_membership_for_that_networks_models() {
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
fn does_not_wait_for_removed_provider() {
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
fn reports_lost_membership_when_no_models_are_known() {
    let mut rig = knowing([]);
    rig.tell(offered(&[], Some("friends")));
    assert_eq!(rig.route(query(1, "m")), Err(not_member()));
    rig.tell(local(0, &[advert("other", 2, "a")], load(0, 0)));
    assert_eq!(rig.route(query(2, "m")), Err(NoRoute::UnknownModel));
}

#[test]
fn does_not_blame_lost_membership_for_shared_model() {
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
        // No neighbour ever served this model.
        assert_eq!(rig.route(query(2, "far")), Err(not_member()));
    }
}

#[test]
fn deprioritises_failed_provider_for_ten_seconds() {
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
fn breaks_ties_randomly_and_reproducibly() {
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
fn spreads_burst_before_load_reports_arrive() {
    let mut rig = knowing((1..=4).map(|n| peer(n, &m())));
    let mut counts = [0; 5];
    for n in 0..16 {
        counts[usize::from(rig.route(query(n, "m")).unwrap().via.node().0[0])] += 1;
    }
    assert_eq!(counts, [0, 4, 4, 4, 4]);
}

#[test]
fn abandoned_requests_do_not_count_as_load() {
    let mut rig = knowing([peer(1, &m())]);
    for n in 0..100 {
        rig.route(query(n, "m")).unwrap();
        rig.tell(lost(peer_via(1), Loss::Busy(0)));
    }
    // Routed requests soon stop counting as load, even without a new report.
    for n in 100..108 {
        rig.route(query(n, "m")).unwrap();
    }
    let full = rig.route(query(200, "m"));
    assert!(matches!(full, Err(NoRoute::Busy { .. })));
    rig.at(1_500);
    assert!(rig.route(query(201, "m")).is_ok());
}

#[test]
fn reports_busy_without_double_counting_own_jobs() {
    // The silent peer does not affect the result.
    let mut rig = knowing([busy(1, load(4, 4)), silent(peer(2, &m()))]);
    let retry_after_ms = 1_000;
    let full = Err(NoRoute::Busy { retry_after_ms });
    assert_eq!(rig.route(query(1, "m")), full);
    let ours = |load, in_flight| PeerState {
        in_flight,
        ..busy(1, load)
    };
    // All five reported jobs are ours.
    rig.report(ours(load(4, 1), 5));
    assert!(rig.route(query(2, "m")).is_ok());
    rig.report(ours(load(0, 0), 8));
    assert_eq!(rig.route(query(3, "m")), full);
}

#[test]
fn reply_carries_request_id_and_attempt() {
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
fn reply_explains_skipped_providers() {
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
fn searches_all_networks_for_unavailable_model() {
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

/// The referrals sent to a member whose job this node rejects as busy.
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
fn refers_rejected_member_to_free_providers() {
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
fn passes_referrals_to_roster_until_expiry() {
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
fn queued_job_that_no_report_has_counted_stays() {
    let mut rig = knowing([peer(1, &m())]);
    rig.route(query(1, "m")).unwrap();
    let waiting = Query {
        waits_at: Some((peer_via(1), Micros::from_millis(400))),
        ..query(2, "m")
    };
    assert!(matches!(rig.route(waiting), Err(NoRoute::Busy { .. })));
}

#[test]
fn queued_job_moves_only_to_better_free_slot() {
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
    // This is the only queued job, and a slot has become free.
    rig.report(with(1, 2, 2));
    assert_eq!(rig.route(waits(peer_via(1))), stays);
    // The same node, reached through another network.
    let again = Via::Peer(NetworkId([8; 32]), node(2));
    assert_eq!(rig.route(waits(again)), stays);
    // A queued job even leaves the provider that has its conversation cached.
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
    // Waiting in the queue is faster than moving to a much slower provider.
    let mut rig = knowing([paced(1, 20, 0, load(3, 0)), paced(2, 900, 0, load(0, 0))]);
    assert_eq!(rig.route(waits(peer_via(1))), stays);
}

#[test]
fn wanted_message_distinguishes_full_from_unserved() {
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
fn resolves_model_by_family_and_mode() {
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
fn exact_name_beats_family_and_mode() {
    let by_name = advert("tiny:chat", 1, "a");
    let by_kin = of_kin("other", 2, "tiny", "chat");
    let mut rig = knowing([peer(1, &[by_kin]), peer(2, &[by_name])]);
    for n in 0..8 {
        let choice = rig.route(query(n, "tiny:chat")).unwrap();
        assert_eq!(choice.advert.model, ModelId([1; 32]));
    }
}

#[test]
fn reason_counts_excluded_providers() {
    let mut rig = knowing((1..=3).map(|n| peer(n, &m())));
    let two_failed = without([1, 2], query(1, "m"));
    check(&mut rig, two_failed, peer_via(3), "that fits; 2 left out");
}

/// A peer that takes `answer` ms per token, plus `other` ms per concurrent job.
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
fn time_estimate_includes_queue_and_prefill() {
    let fast = |load| paced(1, 10, 5, load);
    for (fast, other, via, why) in [
        (
            fast(load(0, 0)),
            paced(2, 40, 0, load(0, 0)),
            1,
            "fastest, about 2570 ms",
        ),
        // Three concurrent jobs more than double its time.
        (fast(load(3, 0)), paced(2, 20, 0, load(0, 0)), 2, "fastest"),
        // It has no free slot but is still faster.
        (fast(load(4, 0)), paced(2, 200, 0, load(0, 0)), 1, "fastest"),
        (fast(load(4, 3)), paced(2, 40, 0, load(0, 0)), 2, "fastest"),
        // One that reports no speed is treated as fast.
        (fast(load(1, 0)), busy(2, load(0, 0)), 2, "fastest"),
        // A 10 % difference is ignored.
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
    // A long, uncached prompt with a short response.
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
fn unmeasured_prefill_speed_is_no_advantage() {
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
fn keeps_cache_affinity_unless_three_times_slower() {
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
    // Another provider now has the conversation cached.
    for state in idle() {
        rig.report(state);
    }
    assert_ne!(rig.route(turn(11)).unwrap().via, home);
    // The router evicts old conversations.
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
fn bogus_peer_metrics_do_not_disrupt_routing() {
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
fn extrapolates_other_nodes_load_between_reports() {
    // One in six of these jobs is from this node.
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
    // The estimated loads are now equal.
    check(&mut rig, query(2, "m"), peer_via(2), "fastest");
}

#[test]
fn unchanged_load_is_assumed_to_include_own_jobs() {
    let ours = |n, in_flight| PeerState {
        in_flight,
        ..busy(n, load(2, 0))
    };
    let jobs = |rig: &Rig| rig.on.actor.table.providers[&peer_via(1)].jobs(rig.on.now.mono);
    // After a restart, the first report covers all jobs.
    assert_eq!(jobs(&knowing([ours(1, 2)])), 2);
    // One job ended as this node sent another, so the load is unchanged.
    let mut rig = knowing([ours(1, 1)]);
    rig.report(ours(1, 2));
    assert_eq!(jobs(&rig), 3, "it may be on its way");
    rig.at(60_000);
    rig.report(ours(1, 2));
    assert_eq!(jobs(&rig), 2);
}

#[test]
fn honours_node_filter_without_fallback() {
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
    // In a larger network it may not be a neighbour, so the roster searches for it.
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
        assert!(none.parse::<NodeFilter>().is_err(), "{none:?}");
    }
}

#[test]
fn moves_prefill_only_if_twice_as_fast() {
    let (idle, unmeasured) = (paced(2, 20, 0, load(0, 0)), peer(2, &m()));
    for (other, read, pace, seen, moves) in [
        (&idle, 0, 1_000, None, false),
        (&idle, 0, 2_000, None, false),
        (&idle, 0, 3_000, None, true),
        (&idle, 9_000, 3_000, None, false),
        // It was slower on this request than advertised.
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
fn does_not_return_to_provider_after_cache_miss() {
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
fn provider_dropping_parameters_is_last_resort() {
    let mut upstream = m();
    upstream[0].compute.resumable = false;
    let mut rig = knowing([peer(1, &upstream), busy(2, load(3, 0))]);
    let with_controls = |n| Query {
        has_controls: true,
        ..query(n, "m")
    };
    assert_eq!(rig.route(with_controls(1)).unwrap().via, peer_via(2));
    assert_eq!(rig.route(query(2, "m")).unwrap().via, peer_via(1));
    let last = rig.route(without([2], with_controls(3))).unwrap();
    assert_eq!(last.via, peer_via(1));
}

#[test]
fn named_preset_applies_on_any_provider() {
    let mut preset = messages::preset::Preset::default();
    (preset.of_file).set(messages::preset::Parameter::Temperature, 0.5);
    preset.system = "Arr.".into();
    let mut pirate = advert("pirate", 1, "a");
    pirate.details.preset = preset.clone().into();
    let mut rig = knowing([peer(1, &[pirate]), peer(2, &m())]);
    let elsewhere = rig
        .route(without([1], pinned(1, query(1, "pirate"))))
        .unwrap();
    assert_eq!((elsewhere.via, &elsewhere.preset), (peer_via(2), &preset));
    assert_eq!(rig.route(query(2, "m")).unwrap().preset, preset.unnamed());
    // A peer cannot add a system prompt to a local model.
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
fn audience_restricts_providers_and_helpers() {
    let only = |nodes: &[u8]| Query {
        audience: messages::Audience::only(nodes.iter().map(|n| node(*n))),
        ..query(1, "m")
    };
    let mut split = m();
    split[0].details.split.helpers = List::truncated([node(3)]);
    let mut rig = knowing([peer(1, &m()), peer(2, &split)]);
    check(&mut rig, only(&[2, 3]), peer_via(2), "the only provider");
    check(&mut rig, only(&[1, 2]), peer_via(1), "the only provider");
    rig.at(60_000);
    assert_eq!(rig.route(only(&[2])), Err(NoRoute::Unwanted));
}
