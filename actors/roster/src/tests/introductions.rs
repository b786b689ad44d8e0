//! Forwarding of introductions.

use super::*;
use messages::limits::{CONTROL_FRAME_BYTES_MAX, INTRODUCTIONS_MAX};
use messages::wire::{ControlFrame, Frame};

#[test]
fn forwards_new_record_once_except_to_sender_and_author() {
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
fn breaks_stamp_ties_deterministically() {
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
fn skips_invalid_entry_and_keeps_rest() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(10, [forged(11), advert(12, 1), advert(ME, 9)]));
    let skipped = "1; the last: a record is not signed by its author";
    assert_eq!(bench.on.actor.skipped.to_string(), skipped);
    assert_eq!(bench.on.actor.members.len(), 2);
    // Introductions of this node itself are ignored.
    assert!(!bench.on.actor.members.knows(node(ME)));
}

#[test]
fn introduces_reconnected_member_to_newer_peers() {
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
fn paginates_large_network_within_frame_limit() {
    let peers: Vec<u8> = (10..180).collect();
    let mut bench = Fixture::with(&peers);
    for chunk in peers.chunks(INTRODUCTIONS_MAX) {
        bench.tell(introduced(OWNER, chunk.iter().map(|peer| advert(*peer, 1))));
    }
    // Pages omit the recipient and inactive members.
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
fn maximum_size_entries_fit_in_frames() {
    let long = || Label::truncated(&"n".repeat(128));
    let mut wordy = ticket(101, Some(WALL + Micros::from_secs(60)));
    wordy.grant.grant.name = messages::Label::truncated(&"x".repeat(999));
    wordy.grant.signature = sign(OWNER, &wordy.grant.grant.signing_bytes());
    let large = |author: u8| {
        let advert = |number| ModelAdvert {
            name: long(),
            ..model(number)
        };
        let addrs = (0..9).map(|last| ([0xfd00, 1, 2, 3, 4, 5, 6, last], 40_000).into());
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
fn relayed_credential_does_not_replace_presented_one() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(11, [advert_by(66, 10)]));
    let known = bench.on.actor.members.introduction(node(10)).unwrap();
    assert_eq!(known.credential, credential(10));
    // Revoking the other ticket does not affect the member, but revoking its own does.
    assert_eq!(bench.tell(revoked(11, 66)), [Write, Revoke]);
    assert_eq!(bench.tell(revoked(11, 100)), [Revoke, Cut]);
}
