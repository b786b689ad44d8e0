//! The scripted engine's output: tokens that depend only on seed and position.
//!
//! Tests, simulations and benchmarks can compute the expected text without an engine. Some
//! multi-byte characters are deliberately split across tokens so that a resume point can fall
//! inside a character.

use messages::{
    Compute, Digest, Job, JobId, Label, Lineage, List, ModelAdvert, ModelId, NodeId, Options,
    Prompt, Sampling, TokenId, TokenPiece, TraceContext, Wall,
};

/// Answer length in tokens when the client sets no limit.
pub const ANSWER_TOKENS: u32 = 1_024;
/// Prompt bytes per token.
pub const BYTES_PER_TOKEN: usize = 4;
/// Context length in tokens.
pub const CONTEXT_TOKENS: u32 = 131_072;

/// The scripted model's advert.
#[must_use]
pub fn advert() -> ModelAdvert {
    ModelAdvert {
        placed_for: Default::default(),
        model: model(),
        name: Label::truncated("scripted"),
        compute: Compute {
            digest: Digest::of("mesh-node scripted v1", &[]),
            resumable: true,
        },
        context: CONTEXT_TOKENS,
        lineage: Lineage::new("scripted", "text"),
        details: Box::default(),
    }
}

/// The scripted model's id.
#[must_use]
pub fn model() -> ModelId {
    ModelId(Digest::of("mesh-node scripted model v1", &[]).0)
}

/// A minimal advert for tests. The model id is `number` repeated.
#[must_use]
pub fn plain(number: u8, name: &str) -> ModelAdvert {
    ModelAdvert {
        placed_for: Default::default(),
        model: ModelId([number; 32]),
        name: Label::truncated(name),
        compute: Compute::default(),
        context: 1_024,
        lineage: Lineage::default(),
        details: Box::default(),
    }
}

/// A minimal job for tests.
#[must_use]
pub fn job(id: JobId) -> Job {
    Job {
        id,
        trace: TraceContext::begin([1, 2], 3),
        model: model(),
        prompt: Prompt::Raw("hello".into()),
        template_time: Wall(0),
        sampling: Sampling {
            temperature_e6: 0,
            top_p_e6: 1_000_000,
            seed: 1,
        },
        max_tokens: None,
        resume: List::new(),
        expect: None,
        tenant: Digest::default(),
        options: Options::default(),
    }
}

/// The token at a position.
#[must_use]
pub fn token(seed: u64, position: u32) -> TokenPiece {
    // Each piece spans two tokens: its first half at an even position, then its second.
    let pair = mix(seed, u64::from(position / 2));
    let index = usize::try_from(pair % PIECES.len() as u64).unwrap_or(0);
    let (first, second) = PIECES[index];
    let (half, bytes) = if position.is_multiple_of(2) {
        (0, first)
    } else {
        (1, second)
    };
    let id = u32::try_from(index * 2 + half).unwrap_or(0);
    TokenPiece {
        id: TokenId(id),
        bytes: bytes::Bytes::from_static(bytes),
    }
}

/// The text of the first `tokens` tokens, without any trailing partial character.
#[must_use]
pub fn text(seed: u64, tokens: u32) -> String {
    let bytes: Vec<u8> = (0..tokens).flat_map(|at| token(seed, at).bytes).collect();
    let first = bytes.utf8_chunks().next();
    first.map_or_else(String::new, |chunk| chunk.valid().to_owned())
}

/// Returns a prompt's digest and token count: one token per four bytes, at least one.
#[must_use]
pub fn prompt(prompt: &Prompt) -> (Digest, u32) {
    let encoded = postcard::to_stdvec(prompt).unwrap_or_default();
    let tokens = u32::try_from(prompt.len() / BYTES_PER_TOKEN)
        .unwrap_or(u32::MAX)
        .max(1);
    (
        Digest::of("mesh-node scripted prompt v1", &[&encoded]),
        tokens,
    )
}

/// Derives a seed for a request without one. The value is arbitrary, but must be the same on every
/// node that resumes the answer.
#[must_use]
pub fn seed_of(node: NodeId, request: u64) -> u64 {
    Digest::of(
        "mesh-node scripted seed v1",
        &[&node.0, &request.to_le_bytes()],
    )
    .short()
}

/// Mixes the seed and position with SplitMix64.
const fn mix(seed: u64, position: u64) -> u64 {
    let mut z = seed.wrapping_add(position.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15));
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

/// Token pairs. The last four split a character across both tokens.
const PIECES: [(&[u8], &[u8]); 20] = [
    (b"a node", b" answers "),
    (b"the stream", b" goes on "),
    (b"one gate", b" for all "),
    (b"every peer", b" is known "),
    (b"nothing", b" lingers "),
    (b"the mesh", b" holds "),
    (b"a seed", b" replays "),
    (b"no ghost", b" remains "),
    (b"tokens", b" arrive "),
    (b"in order", b", always "),
    (b"a holder", b" is lost "),
    (b"another", b" takes over "),
    (b"and so", b" it ends.\n"),
    (b"relays", b" see nothing "),
    (b"letters", b" come back "),
    (b"turns", b" are atomic "),
    (b"caf\xc3", b"\xa9 "),
    (b"na\xc3", b"\xafve "),
    (b"\xe2\x82", b"\xac "),
    (b"\xf0\x9f", b"\x8c\x90 "),
];
