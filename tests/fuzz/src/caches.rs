//! The state of a conversation that another computer sends, before llama.cpp reads it.

#[path = "../../../runtime/engine/llama/src"]
mod engine {
    #[expect(dead_code, reason = "the engine uses the rest")]
    mod state_layout;

    use state_layout::{Claim, Layout};

    /// Checks a state by the layout of this engine's own.
    pub(super) fn accepts(own: &[u8], state: &[u8], tokens: usize, has_pictures: bool) -> bool {
        let layout = Layout::learn(own).expect("a state of one token");
        let claim = Claim {
            tokens,
            has_pictures,
            vocabulary: 10,
        };
        let is_accepted = layout.accepts(state, claim);
        // The receiver reserves this much memory.
        assert!(!is_accepted || state.len() as u64 <= layout.bytes_max(tokens));
        is_accepted
    }
}

/// The types of ggml that caches have: F32, F16, Q8_0 and Q4_0, each with the bytes of a row.
const TYPES: [[u32; 2]; 4] = [[0, 8], [1, 4], [8, 34], [2, 18]];

pub(crate) fn run(bytes: &[u8]) -> bool {
    let [model, tokens, has_pictures, sent @ ..] = bytes else {
        return false;
    };
    let own = state(*model, &[0]);
    engine::accepts(&own, sent, usize::from(*tokens), *has_pictures > 0)
}

/// A state with cells at these positions. The bits of `model` choose the type of its cache, whether
/// cells have a picture's coordinates, and whether it has a recurrent layer.
fn state(model: u8, positions: &[u32]) -> Vec<u8> {
    let words = |all: &[u32]| Vec::from_iter(all.iter().flat_map(|it| it.to_le_bytes()));
    let [kind, row] = TYPES[usize::from(model % 4)];
    let extension: &[u32] = if model & 4 == 0 { &[] } else { &[0, 0, 1] };
    let mut state = words(&[0xabcd, 0, 1, positions.len() as u32]);
    for position in positions {
        state.extend(words(&[&[*position, 1], extension, &[0]].concat()));
    }
    state.extend(words(&[0, 1, 0, 0]));
    for _ in ["keys", "values"] {
        state.extend(words(&[kind, row, 0]));
        state.extend(vec![0x11; row as usize * positions.len()]);
    }
    if let Some(last) = positions.last().filter(|_| model & 8 != 0) {
        state.extend(words(&[1, *last, 0, 0, 2, 0, 8, 0, 7, 7]));
    }
    state
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seed = |model| [vec![model, 3, 0], state(model, &[0, 1, 2])].concat();
    (0..16).map(seed).collect()
}
