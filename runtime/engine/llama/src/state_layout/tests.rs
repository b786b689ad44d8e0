use super::*;

const NAN: [u8; 2] = [0x00, 0x7e];

fn words(all: &[u32]) -> Vec<u8> {
    all.iter().flat_map(|it| it.to_le_bytes()).collect()
}

/// A hybrid model's state: one attention layer with these cells, and one recurrent layer.
fn state(positions: &[u32], recurrent_at: u32) -> Vec<u8> {
    let mut state = words(&[0xabcd, 0, 1, positions.len() as u32]);
    for position in positions {
        state.extend(words(&[*position, 1, 0]));
    }
    state.extend(words(&[0, 1, 0, 0]));
    for _ in ["keys", "values"] {
        state.extend(words(&[1, 4, 0]));
        state.extend(vec![0x11; 4 * positions.len()]);
    }
    state.extend(words(&[1, recurrent_at, 0, 0, 2, 0, 8, 0, 7, 7]));
    state
}

fn accepts(state: &[u8], tokens: usize) -> bool {
    let claim = Claim {
        tokens,
        has_pictures: false,
        vocabulary: 10,
    };
    let layout = Layout::learn(&self::state(&[0], 0)).unwrap();
    assert!(!layout.accepts(state, claim) || state.len() as u64 <= layout.bytes_max(tokens));
    layout.accepts(state, claim)
}

#[test]
fn requires_contiguous_positions_up_to_claimed_end() {
    assert!(accepts(&state(&[2, 0, 1], 2), 3));
    assert!(accepts(&state(&[7, 8], 8), 9), "a window");
    for wrong in [&[0, 2][..], &[1, 2, 2], &[0, 1], &[], &[u32::MAX, 1, 2]] {
        assert!(!accepts(&state(wrong, 2), 3), "{wrong:?}");
    }
    assert!(!accepts(&state(&[0, 1, 2], 1), 3));
}

#[test]
fn rejects_nan_truncation_and_trailing_bytes() {
    let whole = state(&[0, 1], 1);
    let key = whole.iter().position(|it| *it == 0x11).unwrap();
    for (at, bytes) in [(key + 2, NAN), (whole.len() - 2, [0xc0, 0x7f])] {
        let mut state = whole.clone();
        state[at..at + 2].copy_from_slice(&bytes);
        assert!(!accepts(&state, 2));
    }
    assert!((0..whole.len()).all(|end| !accepts(&whole[..end], 2)));
    assert!(!accepts(&[&whole[..], &[0]].concat(), 2));
}

#[test]
fn never_panics_on_corrupt_byte() {
    for whole in [state(&[0], 0), state(&[0, 1, 2], 2)] {
        for at in 0..whole.len() {
            for byte in [0, 1, 2, 8, 0x7f, 0xff] {
                let mut state = whole.clone();
                state[at] = byte;
                let is_same = Layout::learn(&state) == Layout::learn(&self::state(&[0], 0));
                assert!(!(accepts(&state, 3) && is_same), "one token, and three");
            }
        }
    }
}

#[test]
fn converts_only_short_caches_that_have_values() {
    let layout = |tensors: usize| {
        let mut state = words(&[0xabcd, 0, 1, 1, 0, 1, 0, 0, 1, 0, 0]);
        state.extend(
            [words(&[1, 128, 0]), vec![0x11; 128]]
                .concat()
                .repeat(tensors),
        );
        Layout::learn(&state).unwrap()
    };
    assert!(layout(1).conversion(|_| true).is_none());
    let conversion = layout(2).conversion(|_| true).unwrap();
    assert!(conversion.is_quick(1 << 22) && !conversion.is_quick(1 << 23));
}
