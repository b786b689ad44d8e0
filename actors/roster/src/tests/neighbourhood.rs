//! Neighbour selection, release and provider search in a mesh larger than one neighbourhood.

use super::*;
use crate::neighbours::plan::{PROVIDERS, TRIED_MAX};
use messages::Neighbourhood;
use std::collections::BTreeMap;

/// A low watermark of three and a high watermark of twelve.
pub(super) fn small(entropy: u64) -> Fixture {
    bounded(entropy, 3, 12)
}

/// Skips the initial exploratory dial, so the next one is a minute away.
fn bounded(entropy: u64, low: u16, high: u16) -> Fixture {
    let mut bench = begun(entropy, low, high);
    bench.on.actor.neighbours.assume_part();
    bench
}

fn begun(entropy: u64, low: u16, high: u16) -> Fixture {
    let neighbourhood = Neighbourhood::new(low, high).unwrap();
    let seed = Seed {
        neighbourhood,
        contacts: Vec::new(),
        ..seed(ME)
    };
    let mut bench = Fixture::loading(seed);
    bench.on.actor.entropy = Entropy::from_number(entropy);
    bench.tell(Input::Loaded(Vec::new()));
    bench.sent.clear();
    bench
}

/// Introduces members, which are then known indirectly.
fn hear(bench: &mut Fixture, members: std::ops::Range<u8>) {
    bench.tell(introduced(OWNER, members.map(|member| advert(member, 1))));
}

/// Connects and activates a peer that joined with ticket `by`.
fn come(bench: &mut Fixture, peer: u8, dialled: bool, by: u8) {
    let (link, to) = (LinkId(u64::from(peer)), node(peer));
    bench.tell(Input::LinkUp {
        peer: to,
        link,
        dialled,
    });
    bench.tell(judge(peer, joined(by, peer)));
    bench.tell(active(peer));
}

/// A roster with twice as many neighbours as its low watermark.
fn settled(entropy: u64) -> Fixture {
    let mut bench = small(entropy);
    come(&mut bench, 30, true, 100);
    come(&mut bench, 31, true, 100);
    come_all(&mut bench, 32..36);
    bench
}

pub(super) fn come_all(bench: &mut Fixture, peers: std::ops::Range<u8>) {
    for peer in peers {
        come(bench, peer, false, 100);
    }
}

/// The introduction of a member that serves these models.
pub(super) fn serving(author: u8, stamp: u64, models: &[u8]) -> Introduction {
    serving_to(author, stamp, models, Accepting::Available)
}

fn serving_to(author: u8, stamp: u64, models: &[u8], accepting: Accepting) -> Introduction {
    let models = models.iter().map(|number| model(*number));
    let capabilities = Capabilities {
        accepting,
        ..capabilities([], models)
    };
    publishing(author, stamp, capabilities)
}

fn enough(bench: &mut Fixture, peer: u8) {
    bench.part(peer, Ended::DeniedByPeer(Deny::Enough));
}

fn number(peer: NodeId) -> u8 {
    (0..=u8::MAX).find(|number| node(*number) == peer).unwrap()
}

/// The peers dialled since the last call.
pub(super) fn dialled(bench: &mut Fixture) -> Vec<u8> {
    let dialled = bench.dialled();
    bench.sent.clear();
    dialled.into_iter().map(number).collect()
}

fn asked_to_end(bench: &mut Fixture) -> Vec<u8> {
    let sent = std::mem::take(&mut bench.sent);
    let asked =
        kernel::told!(sent, Message::Session(_, peer, peer_session::Input::Release) => peer);
    asked.map(number).collect()
}

const SETTLED: Micros = Micros::from_secs(3);
const MINUTE: Micros = Micros::from_secs(60);

#[test]
fn dials_up_to_low_watermark_and_replaces_failures() {
    let mut bench = small(1);
    hear(&mut bench, 10..20);
    bench.wait(Micros::from_secs(1));
    let first = dialled(&mut bench);
    assert_eq!(first.len(), 3);
    come(&mut bench, first[0], true, 100);
    come(&mut bench, first[1], true, 100);
    bench.wait(Micros::from_secs(1));
    assert_eq!(dialled(&mut bench), [0; 0]);
    bench.tell(failed(first[2]));
    bench.wait(Micros::from_millis(500));
    let next = dialled(&mut bench);
    assert_eq!(next.len(), 1);
    come(&mut bench, next[0], true, 100);
    bench.tell(ended(first[0], LOST));
    bench.wait(Micros::from_millis(500));
    assert_eq!(dialled(&mut bench).len(), 1, "one is lost, one is dialled");
}

#[test]
fn picks_dial_target_uniformly_at_random() {
    let mut counts: BTreeMap<u8, usize> = BTreeMap::new();
    for entropy in 0..300 {
        let mut bench = small(entropy);
        for peer in 30..33 {
            come(&mut bench, peer, true, 100);
        }
        for member in 10..20 {
            hear(&mut bench, member..member + 1);
            bench.wait(Micros::from_secs(1));
        }
        assert_eq!(dialled(&mut bench), [0; 0]);
        bench.tell(ended(30, LOST));
        bench.wait(Micros::from_millis(100));
        for peer in dialled(&mut bench) {
            *counts.entry(peer).or_default() += 1;
        }
    }
    assert_eq!(counts.len(), 10, "{counts:?}");
    let even = counts.values().all(|count| (12..=48).contains(count));
    assert!(even, "30 each on average: {counts:?}");
}

#[test]
fn inbound_flood_does_not_suppress_outbound_dials() {
    let mut bench = small(1);
    come_all(&mut bench, 30..41);
    hear(&mut bench, 10..20);
    bench.wait(Micros::from_secs(1));
    assert_eq!(dialled(&mut bench).len(), 2, "half of what is looked for");
}

#[test]
fn releases_idle_session_above_high_watermark() {
    let mut bench = small(1);
    come_all(&mut bench, 30..43);
    assert_eq!(asked_to_end(&mut bench), [0; 0], "they are new");
    bench.wait(SETTLED + Micros::from_secs(1));
    let mut asked = asked_to_end(&mut bench);
    for in_use in 1..13 {
        let last = asked[in_use - 1];
        bench.tell(Input::InUse { peer: node(last) });
        asked.extend(asked_to_end(&mut bench));
        assert_eq!(asked.len(), in_use + 1, "one at a time");
    }
    let last = asked[12];
    asked.sort_unstable();
    asked.dedup();
    assert_eq!(asked.len(), 13, "each once");
    bench.tell(ended(last, Ended::DeniedHere(Deny::Enough)));
    bench.wait(MINUTE);
    assert_eq!(asked_to_end(&mut bench), [0; 0], "there are twelve");
}

#[test]
fn unanswered_release_request_times_out() {
    let mut bench = small(1);
    come_all(&mut bench, 30..43);
    bench.wait(SETTLED + Micros::from_secs(1));
    assert_eq!(asked_to_end(&mut bench).len(), 1);
    bench.wait(Micros::from_secs(3));
    assert_eq!(asked_to_end(&mut bench).len(), 0);
    bench.wait(Micros::from_secs(3));
    assert_eq!(asked_to_end(&mut bench).len(), 1);
}

#[test]
fn releases_new_sessions_when_far_above_high_watermark() {
    let mut bench = small(1);
    come_all(&mut bench, 30..46);
    let asked = asked_to_end(&mut bench);
    assert!(!asked.is_empty(), "sixteen are a crowd of twelve");
}

#[test]
fn flood_spares_other_tickets_and_outbound_sessions() {
    for (entropy, dialled) in (0..40).map(|number| (number / 2, number % 2 == 0)) {
        let mut bench = small(entropy);
        for peer in 10..16 {
            come(&mut bench, peer, dialled, if dialled { 100 } else { peer });
        }
        come_all(&mut bench, 30..40);
        bench.wait(SETTLED + Micros::from_secs(1));
        let asked = asked_to_end(&mut bench);
        assert_eq!(asked.len(), 4);
        let is_crowd = asked.iter().all(|peer| *peer >= 30);
        assert!(is_crowd, "dialled: {dialled}: {asked:?}");
    }
}

#[test]
fn keeps_three_providers_per_model_within_quota() {
    for entropy in 0..20 {
        let mut bench = bounded(entropy, 3, 16);
        for peer in 10..14 {
            come(&mut bench, peer, false, 100);
            bench.tell(introduced(peer, [serving(peer, 1, &[1])]));
            bench.wait(Micros::from_millis(10));
        }
        for peer in 30..46 {
            come(&mut bench, peer, false, 100);
            // Each peer serves a unique model.
            bench.tell(introduced(peer, [serving(peer, 1, &[peer])]));
        }
        bench.wait(SETTLED + Micros::from_secs(1));
        let asked = asked_to_end(&mut bench);
        assert_eq!(asked.len(), 4, "{asked:?}");
        assert!(asked.iter().all(|peer| *peer >= 13), "{asked:?}");
    }
}

#[test]
fn full_peer_cooldown_doubles_from_five_minutes() {
    let mut bench = small(1);
    come_all(&mut bench, 30..32);
    hear(&mut bench, 10..11);
    bench.wait(Micros::from_secs(1));
    assert_eq!(dialled(&mut bench), [10]);
    for (number, minutes) in [5, 10, 20, 40, 60, 60].into_iter().enumerate() {
        come(&mut bench, 10, true, 100);
        bench.wait(Micros::from_secs(1));
        enough(&mut bench, 10);
        // A record update does not end the cooldown.
        bench.tell(introduced(OWNER, [advert(10, 2 + number as u64)]));
        let since = bench.on.now.mono;
        while dialled(&mut bench).is_empty() {
            bench.wait(Micros::from_secs(30));
        }
        let waited = bench.on.now.mono.since(since).as_millis() / 30_000;
        let range = minutes * 2..=minutes * 5 / 2 + 1;
        assert!(range.contains(&waited), "{minutes}: {waited} half minutes");
    }
}

#[test]
fn redials_full_peer_soon_when_isolated() {
    let mut bench = small(1);
    hear(&mut bench, 10..11);
    bench.wait(Micros::from_secs(1));
    come(&mut bench, 10, true, 100);
    dialled(&mut bench);
    enough(&mut bench, 10);
    bench.wait(Micros::from_secs(2));
    assert_eq!(dialled(&mut bench), [10]);
}

#[test]
fn makes_exploratory_dial_soon_after_start() {
    for entropy in 0..20 {
        let mut bench = begun(entropy, 3, 12);
        come(&mut bench, 30, true, 100);
        come(&mut bench, 31, true, 100);
        come_all(&mut bench, 32..36);
        hear(&mut bench, 10..20);
        dialled(&mut bench);
        bench.wait(Micros::from_secs(4));
        assert_eq!(dialled(&mut bench), [0; 0]);
        bench.wait(Micros::from_secs(12));
        assert_eq!(dialled(&mut bench).len(), 1);
    }
}

#[test]
fn periodically_rotates_one_neighbour() {
    let mut bench = settled(1);
    hear(&mut bench, 10..20);
    dialled(&mut bench);
    bench.wait(MINUTE + Micros::from_secs(1));
    let [looked] = dialled(&mut bench)[..] else {
        panic!("one is dialled after a minute")
    };
    come(&mut bench, looked, true, 100);
    let asked = asked_to_end(&mut bench).len();
    assert_eq!(asked, 1, "seven are more than twice three");
    bench.wait(MINUTE.times(10));
    let later = dialled(&mut bench).len();
    assert!((7..=20).contains(&later), "{later} in ten minutes");
}

#[test]
fn large_mesh_forwards_only_neighbour_introductions() {
    let mut bench = bounded(1, 3, 12);
    come_all(&mut bench, 30..32);
    bench.tell(introduced(30, [advert(10, 1)]));
    assert_eq!(bench.introduced_to(31).len(), 1, "all find a place");
    bench.tell(introduced(30, (11..14).map(|member| advert(member, 1))));
    bench.sent.clear();
    bench.tell(introduced(30, [advert(15, 1), advert(30, 1)]));
    assert_eq!(bench.introduced_to(31).len(), 1, "the neighbour's alone");
    // A known member is forwarded once it becomes a neighbour.
    bench.sent.clear();
    come(&mut bench, 15, false, 100);
    assert_eq!(bench.introduced_to(31).len(), 1);
}

#[test]
fn counts_aliased_model_once_and_only_if_accepting() {
    let mut bench = Fixture::with(&[PEER]);
    for (stamp, accepting, count) in [
        (1, Accepting::Available, 1),
        (2, Accepting::Busy, 0),
        (3, Accepting::Limited, 1),
    ] {
        let entry = serving_to(PEER, stamp, &[1, 1], accepting);
        bench.tell(introduced(PEER, [entry]));
        let served = bench.on.actor.members.served_by(node(PEER));
        assert_eq!(served, vec![ModelId([1; 32]); count], "{accepting:?}");
    }
}

#[test]
fn does_not_search_for_providers_while_loading() {
    let mut own = seed(ME);
    own.neighbourhood = Neighbourhood::new(3, 12).unwrap();
    let mut bench = Fixture::loading(own);
    let providers = (10..20).map(|author| serving(author, 1, &[1]));
    bench.tell(introduced(OWNER, providers));
    for _ in 0..20 {
        // The bench panics if a step sets a deadline that is already due.
        bench.next_deadline();
    }
    assert!(dialled(&mut bench).is_empty());
}

#[test]
fn dials_providers_until_three_are_connected() {
    let mut bench = settled(1);
    bench.tell(introduced(
        30,
        (10..15).map(|member| serving(member, 1, &[1])),
    ));
    for number in 0..3 {
        bench.wait(Micros::from_secs(10));
        let dialled = dialled(&mut bench);
        let [provider] = dialled[..] else {
            panic!("provider {number} is dialled: {dialled:?}")
        };
        assert!((10..15).contains(&provider));
        come(&mut bench, provider, true, 100);
    }
    bench.wait(Micros::from_secs(10));
    assert_eq!(dialled(&mut bench), [0; 0], "three are enough");
}

/// A roster with enough neighbours that knows these members and providers.
fn knows(members: std::ops::Range<u8>, serve: std::ops::Range<u8>) -> Fixture {
    let mut bench = settled(1);
    hear(&mut bench, members);
    bench.tell(introduced(30, serve.map(|member| serving(member, 1, &[1]))));
    bench.sent.clear();
    bench
}

#[test]
fn keeps_one_provider_when_providers_are_scarce() {
    // Two providers with twelve sessions each, for twenty-seven members.
    let mut bench = knows(40..60, 10..12);
    bench.wait(Micros::from_secs(20));
    let [provider] = dialled(&mut bench)[..] else {
        panic!("a provider is dialled")
    };
    come(&mut bench, provider, true, 100);
    bench.wait(Micros::from_secs(20));
    assert_eq!(dialled(&mut bench), [0; 0], "one is enough");
}

#[test]
fn keeps_retrying_unreachable_providers() {
    let mut bench = knows(40..41, 10..12);
    let end = bench.on.now.mono + MINUTE.times(10);
    let (mut last, mut longest) = (bench.on.now.mono, Micros(0));
    while bench.on.now.mono < end {
        bench.next_deadline();
        for peer in dialled(&mut bench) {
            if (10..12).contains(&peer) {
                longest = longest.max(bench.on.now.mono.since(last));
                last = bench.on.now.mono;
            }
            bench.wait(Micros::from_secs(5));
            bench.tell(failed(peer));
        }
    }
    assert!(longest <= Micros::from_secs(40), "{longest:?}");
}

fn released_by(bench: &mut Fixture, peer: u8) {
    bench.tell(ended(peer, Ended::DeniedByPeer(Deny::Enough)));
}

#[test]
fn tries_next_provider_when_unreachable() {
    let mut bench = knows(40..41, 10..12);
    let mut tried = Vec::new();
    while tried.len() < 2 {
        bench.next_deadline();
        for peer in dialled(&mut bench) {
            tried.push(bench.on.now.mono);
            bench.tell(failed(peer));
            released_by(&mut bench, 32);
        }
    }
    let apart = tried[1].since(tried[0]);
    assert!(apart <= Micros::from_secs(1), "{apart:?}");
}

#[test]
fn backs_off_when_provider_keeps_releasing() {
    let mut bench = knows(40..41, 10..11);
    let mut waits = Vec::new();
    for _ in 0..7 {
        let since = bench.on.now.mono;
        while dialled(&mut bench) != [10] {
            bench.next_deadline();
        }
        waits.push(bench.on.now.mono.since(since).0 / 1_000_000);
        come(&mut bench, 10, true, 100);
        released_by(&mut bench, 10);
        bench.session_down(10, Exit::Normal);
    }
    assert_eq!(waits[1..], [10, 20, 40, 80, 160, 300]);
}

#[test]
fn request_dials_extra_providers_up_to_limit() {
    let mut bench = knows(40..41, 10..30);
    for peer in 10..13 {
        come(&mut bench, peer, true, 100);
    }
    bench.wait(Micros::from_secs(10));
    assert_eq!(dialled(&mut bench), [0; 0], "three serve it");
    bench.tell(wanted(2));
    assert_eq!(dialled(&mut bench), [0; 0], "nobody is known to serve it");
    let mut tried = Vec::new();
    for _ in 0..15 {
        bench.tell(wanted(1));
        tried.extend(dialled(&mut bench));
    }
    assert!(tried.iter().all(|peer| (13..30).contains(peer)));
    assert_eq!(tried.len(), TRIED_MAX, "no more at once: {tried:?}");
    // After all dials fail, providers that have not just failed are tried first.
    for peer in tried {
        bench.tell(failed(peer));
    }
    bench.tell(wanted(1));
    let [next] = dialled(&mut bench)[..] else {
        panic!("another is tried")
    };
    assert!((13..30).contains(&next));
}

#[test]
fn prefers_provider_suggested_by_full_one() {
    for entropy in 0..8 {
        let mut bench = settled(entropy);
        bench.tell(introduced(30, (10..20).map(|it| serving(it, 1, &[1]))));
        for peer in 10..13 {
            come(&mut bench, peer, true, 100);
        }
        bench.wait(Micros::from_secs(10));
        bench.sent.clear();
        let ask = |bench: &mut Fixture, named: &[u8]| {
            bench.tell(Input::Wanted {
                model: model(1).model,
                is_served: true,
                named: List::truncated(named.iter().copied().map(node)),
                wish: None,
                audience: messages::Audience::default(),
            });
            dialled(bench)
        };
        assert_eq!(
            ask(&mut bench, &[11, 15, 99]),
            [15],
            "no neighbour, no stranger"
        );
        assert_eq!(
            ask(&mut bench, &[15]).len(),
            1,
            "it is underway: another one is dialled"
        );
    }
}

#[test]
fn dials_only_computer_chosen_by_client() {
    let mut bench = settled(1);
    bench.tell(introduced(30, (10..20).map(|it| serving(it, 1, &[1]))));
    bench.sent.clear();
    for _ in 0..3 {
        bench.tell(Input::Wanted {
            model: model(1).model,
            is_served: false,
            named: List::new(),
            wish: node(17).to_string().parse().ok(),
            audience: messages::Audience::default(),
        });
    }
    assert_eq!(dialled(&mut bench), [17]);
}

#[test]
fn limits_speculative_dials_in_full_neighbourhood() {
    let mut bench = settled(1);
    bench.tell(introduced(30, (10..20).map(|it| serving(it, 1, &[1]))));
    let ask = |bench: &mut Fixture, is_served, named: &[u8]| {
        bench.tell(Input::Wanted {
            model: model(1).model,
            is_served,
            named: List::truncated(named.iter().copied().map(node)),
            wish: None,
            audience: messages::Audience::default(),
        });
        dialled(bench).len()
    };
    come_all(&mut bench, 40..46);
    bench.sent.clear();
    let tried: usize = (0..9).map(|_| ask(&mut bench, true, &[])).sum();
    assert_eq!(tried, PROVIDERS);
    assert_eq!(
        ask(&mut bench, true, &[10, 11, 12, 13, 14]),
        1,
        "it has room"
    );
    assert_eq!(ask(&mut bench, false, &[]), 1, "nobody serves it");
}

#[test]
fn tries_recently_lost_providers_last() {
    for entropy in 0..8 {
        let mut bench = settled(entropy);
        bench.tell(introduced(30, (10..15).map(|it| serving(it, 1, &[1]))));
        for peer in 10..13 {
            come(&mut bench, peer, true, 100);
        }
        bench.wait(Micros::from_secs(10));
        bench.sent.clear();
        for peer in 10..13 {
            bench.tell(ended(peer, LOST));
        }
        bench.wait(Micros::from_secs(2));
        let mut tried = dialled(&mut bench);
        for _ in tried.len()..2 {
            bench.tell(wanted(1));
            tried.extend(dialled(&mut bench));
        }
        tried.sort_unstable();
        assert_eq!(tried, [13, 14], "the others were just lost");
    }
}
