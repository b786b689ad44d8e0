//! Seeded random numbers.

use messages::{Address, Digest};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::Incarnation;

/// A per-actor random stream. Draws in one actor never affect another's stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "StreamPosition", into = "StreamPosition")]
pub struct Entropy(ChaCha8Rng);

/// A stream's seed and the number of words drawn so far.
#[derive(Serialize, Deserialize)]
struct StreamPosition([u8; 32], u128);

impl From<Entropy> for StreamPosition {
    fn from(Entropy(stream): Entropy) -> Self {
        Self(stream.get_seed(), stream.get_word_pos())
    }
}

impl From<StreamPosition> for Entropy {
    fn from(StreamPosition(seed, drawn): StreamPosition) -> Self {
        let mut stream = ChaCha8Rng::from_seed(seed);
        stream.set_word_pos(drawn);
        Self(stream)
    }
}

impl Entropy {
    /// Derives the stream for an actor's incarnation from the node's seed.
    #[must_use]
    pub fn of(node_seed: &[u8; 32], who: Address, incarnation: Incarnation) -> Self {
        Self::from_seed(Self::seed_of(node_seed, who, incarnation))
    }

    /// Derives that stream's seed, which reveals nothing about the node's seed.
    #[must_use]
    pub fn seed_of(node_seed: &[u8; 32], who: Address, incarnation: Incarnation) -> [u8; 32] {
        let name = postcard::to_stdvec(&(who, incarnation)).unwrap_or_default();
        Digest::of("mesh-node entropy v1", &[node_seed, &name]).0
    }

    /// Creates a stream from a 32-byte seed.
    #[must_use]
    pub fn from_seed(seed: [u8; 32]) -> Self {
        Self(ChaCha8Rng::from_seed(seed))
    }

    /// Creates a stream from an integer seed, for simulations.
    #[must_use]
    pub fn from_number(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// A uniformly random `u64`.
    pub fn number(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A random number in `0..end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        // Take the high half of a 128-bit product. The bias of `end` / 2^64 is negligible.
        let product = u128::from(self.number()) * u128::from(end);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    /// Returns true with the given probability in parts per million.
    pub fn chance(&mut self, parts_per_million: u64) -> bool {
        self.below(1_000_000) < parts_per_million
    }

    /// 32 random bytes, for a key.
    pub fn bytes(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.0.fill_bytes(&mut bytes);
        bytes
    }
}
