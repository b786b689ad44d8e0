use super::*;
use crate::forge::Home;
use models::gguf::CacheType;
use models::ipc::protocol::{Outline, PIECE_BYTES};
use std::io::{Read, Seek, SeekFrom, Write};

const OWNER: Owner = (DeviceId(0), ModelId([1; 32]));

fn saved(tenant: u8, token: i32, bytes: usize) -> Saved {
    Saved {
        outline: Outline {
            tenant: Digest([tenant; 32]),
            tokens: vec![token],
            ..Outline::default()
        },
        checkpoints: Vec::new(),
        bytes: bytes as u64,
        layout: (CacheType::F16, 0),
        format: Some(Digest([5; 32])),
    }
}

/// Exports states of ten bytes, each with its tenant and a token. Returns the tokens on the disk.
fn export(cache: &DiskCache, states: &[(u8, i32)]) -> Vec<i32> {
    let mut export = cache.export(OWNER);
    for (tenant, token) in states {
        export.begin(saved(*tenant, *token, 10)).unwrap();
        export.write(&[0; 10]).unwrap();
    }
    let all = cache.list(OWNER).into_iter();
    all.map(|saved| saved.outline.tokens[0]).collect()
}

#[test]
fn a_state_comes_back_once_and_the_disk_shows_nothing_of_it() {
    let home = Home::new("disk-sealed");
    let folder = home.0.join("cache");
    let cache = DiskCache::new(folder.clone(), None);
    let state = b"a secret".repeat(PIECE_BYTES / 5);
    let mut export = cache.export(OWNER);
    for _ in 0..2 {
        export.begin(saved(1, 1, state.len())).unwrap();
        (state.chunks(PIECE_BYTES)).for_each(|part| export.write(part).unwrap());
    }
    assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
    let key = saved(1, 1, state.len()).key();
    assert!(cache.take((DeviceId(1), OWNER.1), key).is_none());
    let [mut first, mut second] = [key; 2].map(|key| cache.take(OWNER, key).unwrap());
    assert!(cache.take(OWNER, key).is_none());
    let [one, other] = [&first, &second].map(|reader| {
        let (mut file, mut raw) = (reader.file(), Vec::new());
        file.rewind()
            .and_then(|()| file.read_to_end(&mut raw))
            .unwrap();
        raw
    });
    assert!(one.len() > state.len() && one[..64] != other[..64]);
    assert!(!one.windows(8).any(|it| it == b"a secret"));
    let parts = [(); 3].map(|()| first.read().unwrap());
    assert!(parts.concat() == state && parts[2].is_empty());
    second.file().seek(SeekFrom::Start(5)).unwrap();
    second.file().write_all(&[!other[5]]).unwrap();
    assert!(second.read().is_err(), "a changed file is not read");
}

#[test]
fn the_tenant_with_the_most_makes_room_and_its_oldest_state_goes_first() {
    let home = Home::new("disk-fair");
    let cache = DiskCache::new(home.0.clone(), Some(40));
    let flood = [(1, 1), (1, 2), (1, 3), (1, 4), (1, 5)];
    assert_eq!(export(&cache, &flood), [4, 3, 2, 1]);
    assert_eq!(export(&cache, &[(2, 6)]), [3, 2, 1, 6]);
    let flood = [(1, 7), (1, 8), (1, 9), (1, 10)];
    assert_eq!(export(&cache, &flood), [6, 9, 8, 7]);
    cache.retain(OWNER.0, |_| false);
    assert_eq!(cache.bytes_of(OWNER.0), 0);
    let cache = DiskCache::new(home.0.clone(), None);
    let many = Vec::from_iter((0..100).map(|token| (1, token)));
    assert_eq!(export(&cache, &many).len(), STATES_MAX);
}

#[test]
fn a_state_that_is_cut_or_longer_than_announced_is_not_kept() {
    let home = Home::new("disk-cut");
    let cache = DiskCache::new(home.0.clone(), None);
    let mut export = cache.export(OWNER);
    export.begin(saved(1, 1, 10)).unwrap();
    export.write(&[0; 11]).unwrap_err();
    export.begin(saved(1, 2, 10)).unwrap();
    export.write(&[0; 4]).unwrap();
    export.write(&[0; 4]).unwrap_err();
    export.begin(saved(1, 3, usize::MAX)).unwrap_err();
    export.begin(saved(1, 4, 10)).unwrap();
    assert_eq!(cache.list(OWNER), []);
    drop(export);
    assert_eq!(cache.bytes_of(OWNER.0), 0);
}

#[test]
fn another_computer_copies_the_state_that_its_permit_names_in_any_pieces() {
    use messages::ports::cache::Export;
    use messages::wire::cache::{Need, Span};
    let home = Home::new("disk-snapshot");
    let cache = DiskCache::new(home.0.join("cache"), None);
    let state = Vec::from_iter((0..2 * PIECE_BYTES + 9).map(|at| (at % 251) as u8));
    let (mut saved, request) = (
        saved(1, 7, state.len()),
        messages::RequestId { boot: 1, n: 2 },
    );
    (saved.outline.tokens, saved.outline.request) = (vec![7; 600], Some(request));
    let mut export = cache.export(OWNER);
    export.begin(saved.clone()).unwrap();
    state
        .chunks(PIECE_BYTES)
        .for_each(|it| export.write(it).unwrap());

    let right = Export {
        token: messages::Token(1),
        tenant: Digest([1; 32]),
        request,
        need: Need {
            format: Digest([5; 32]),
            known: 0,
        },
    };
    let mut wrong = [right; 3];
    (wrong[0].tenant, wrong[1].need.format) = (Digest([2; 32]), Digest([6; 32]));
    wrong[2].request.n += 1;
    assert!(wrong.iter().all(|it| cache.snapshot(OWNER, it).is_none()));
    let snapshot = cache.snapshot(OWNER, &right).unwrap();
    // Its model takes the state back meanwhile.
    cache.take(OWNER, saved.key()).unwrap();
    let whole = [&saved.head()[..], &state].concat();
    assert_eq!(snapshot.offer.bytes, whole.len() as u64);
    for step in [500, 300_000, 1 << 20] {
        for (at, expected) in whole.chunks(step).enumerate().take(4) {
            let (offset, length) = ((at * step) as u64, expected.len() as u32);
            assert!(snapshot.clone().read(Span { offset, length }).unwrap() == expected);
        }
    }
    let (offset, length) = (snapshot.offer.bytes - 1, 2);
    snapshot.read(Span { offset, length }).unwrap_err();
}
