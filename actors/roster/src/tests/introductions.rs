//! Which peers are told of which members.

use super::*;
use messages::limits::{CONTROL_FRAME_BYTES_MAX, INTRODUCTIONS_MAX};
use messages::wire::latest::{ControlFrame, Frame};

#[test]
fn a_new_record_goes_once_to_everybody_but_its_sender_and_its_author() {
    let peers = [10, 11, 12];
    let mut bench = Fixture::with(&peers);
    for (what, from, stamp, told) in [
        ("new", 10, 1, [0, 0, 1]),
        ("again", 12, 1, [0, 0, 0]),
        ("newer", 12, 2, [1, 0, 0]),
        ("older", 12, 1, [0, 0, 0]),
    ] {
        bench.sent.clear();
        bench.tell(introduced(from, [advert(11, stamp)]));
        let heard = peers.map(|peer| bench.introduced_to(peer).len());
        assert_eq!(heard, told, "{what}");
    }
}

#[test]
fn of_two_records_with_one_stamp_every_node_keeps_the_same() {
    let kept = |order: [u8; 2]| {
        let mut bench = Fixture::new(seed(ME));
        for number in order {
            let capabilities = capabilities(addrs(number), []);
            bench.tell(introduced(10, [publishing(11, 1, capabilities)]));
        }
        bench.on.actor.members.introduction(node(11)).unwrap()
    };
    assert_eq!(kept([1, 2]), kept([2, 1]));
}

#[test]
fn a_bad_entry_is_skipped_and_the_rest_counts() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(10, [forged(11), advert(12, 1), advert(ME, 9)]));
    let skipped = "1; the last: a record is not signed by its author";
    assert_eq!(bench.on.actor.skipped.to_string(), skipped);
    assert_eq!(bench.on.actor.members.len(), 2);
    // Nobody speaks for this node.
    assert!(!bench.on.actor.members.knows(node(ME)));
}

#[test]
fn who_came_while_another_was_away_is_told_of_it_when_it_is_back() {
    let mut bench = Fixture::with(&[10, 11, 12]);
    bench.tell(introduced(10, [advert(10, 1)]));
    bench.tell(introduced(11, [advert(11, 1)]));
    for peer in [10, 11] {
        bench.part(peer, LOST);
    }
    bench.activate(13);
    assert!(bench.introduced_to(13).is_empty(), "nobody is here");
    for peer in [10, 11] {
        bench.activate(peer);
        bench.tell(introduced(peer, [advert(peer, 1)]));
    }
    bench.sent.clear();
    bench.wait(Micros::from_millis(200));
    assert_eq!(bench.introduced_to(13), [node(10), node(11)]);
    let others = bench.introduced_to(10);
    assert_eq!(others, [node(11)], "nobody hears of itself");
    bench.sent.clear();
    bench.wait(Micros::from_secs(5));
    assert!(bench.introduced_to(13).is_empty(), "once");
}

fn sizes_of_frames(bench: &Fixture, peer: u8) -> Vec<usize> {
    let frames = bench.frames_to(peer).into_iter();
    let size = |entries| ControlFrame::Introductions(entries).encode().unwrap().len();
    frames.map(size).collect()
}

#[test]
fn a_large_network_is_told_in_pages_and_frames_that_fit() {
    let peers: Vec<u8> = (10..180).collect();
    let mut bench = Fixture::with(&peers);
    for chunk in peers.chunks(INTRODUCTIONS_MAX) {
        bench.tell(introduced(OWNER, chunk.iter().map(|peer| advert(*peer, 1))));
    }
    // Nobody is told of itself, nor of who is not active.
    bench.tell(introduced(OWNER, [advert(200, 1), advert(201, 1)]));
    bench.activate(200);
    bench.wait(Micros::from_millis(200));
    let sizes = sizes_of_frames(&bench, 200);
    assert!(sizes.into_iter().max() <= Some(CONTROL_FRAME_BYTES_MAX));
    let authors = BTreeSet::from_iter(bench.introduced_to(200));
    assert_eq!(authors.len(), peers.len());
    assert_eq!(
        bench.on.actor.introductions.deadline(),
        None,
        "and then that is all"
    );
}

#[test]
fn entries_of_the_largest_size_fit_their_frames() {
    let long = || Label::truncated(&"n".repeat(128));
    let mut wordy = ticket(101, Some(WALL + Micros::from_secs(60)));
    wordy.grant.grant.name = long();
    wordy.grant.signature = sign(OWNER, &wordy.grant.grant.signing_bytes());
    let large = |author: u8| {
        let advert = |number| ModelAdvert {
            name: long(),
            ..model(number)
        };
        let addrs = (0..10).map(|last| ([0xfd00, 1, 2, 3, 4, 5, 6, last], 40_000).into());
        let capabilities = capabilities(addrs, (0..4).map(advert));
        Introduction {
            credential: join(&wordy, node(author)),
            ..publishing(author, WALL.0, capabilities)
        }
    };
    let mut bench = Fixture::with(&[10, 11]);
    bench.tell(introduced(10, (20..52).map(large)));
    let sizes = sizes_of_frames(&bench, 11);
    assert_eq!(sizes.len(), 2, "{sizes:?}");
    assert!(sizes.into_iter().max() <= Some(48 * 1024 + 64));
}

#[test]
fn what_others_present_for_a_member_does_not_replace_what_it_presented() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(11, [advert_by(66, 10)]));
    let known = bench.on.actor.members.introduction(node(10)).unwrap();
    assert_eq!(known.credential, credential(10));
    // So revoking that other ticket does not touch it, and revoking its own does.
    assert_eq!(bench.tell(revoked(11, 66)), [Write, Revoke]);
    assert_eq!(bench.tell(revoked(11, 100)), [Revoke, Cut]);
}
