//! The states of ended requests and of read prompts, kept apart from the model's cells. Pure.
//!
//! Each computation looks at all cells in use. So the state of an ended conversation would slow
//! down all answers if it stayed there, and would have to be computed again if it was dropped. Here
//! it only costs memory until the conversation continues.

use messages::Digest;

/// As many states as there is room for.
#[derive(Debug)]
pub(super) struct StateCache<S> {
    kept: Vec<Kept<S>>,
    /// A prompt is read in parts that end at multiples of this, and only whole parts are reused, so
    /// that results never depend on which prompt was read before.
    unit: usize,
    /// The maximum number of bytes of all states together.
    room: u64,
    /// Whether a state may be cut to the beginning that another prompt has in common with it. A
    /// recurrent state cannot: it is of use behind all of its tokens alone.
    is_cut: bool,
}

#[derive(Debug)]
struct Kept<S> {
    tenant: Digest,
    /// What was read, in order.
    tokens: Vec<i32>,
    state: S,
    bytes: u64,
}

impl<S> StateCache<S> {
    pub(super) const fn new(room: u64, unit: usize, is_cut: bool) -> Self {
        Self {
            kept: Vec::new(),
            unit,
            room,
            is_cut,
        }
    }

    /// Stores a state of this size. It replaces the earlier state of its conversation; the least
    /// recently used states are evicted to make room.
    pub(super) fn put(&mut self, tenant: Digest, tokens: Vec<i32>, state: S, bytes: u64) {
        if bytes > self.room {
            return;
        }
        let is_earlier = |kept: &Kept<S>| kept.tenant == tenant && tokens.starts_with(&kept.tokens);
        // Where the next prompt differs from the last tokens, only an earlier state is of use.
        let earlier = self.kept.iter().filter(|kept| is_earlier(kept));
        let lengths = earlier.map(|kept| kept.tokens.len());
        let mut lengths: Vec<usize> = lengths.filter(|it| *it < tokens.len()).collect();
        lengths.sort_unstable_by(|one, other| other.cmp(one));
        lengths.truncate(if self.is_cut { 0 } else { EARLIER_MAX });
        self.kept
            .retain(|kept| !is_earlier(kept) || lengths.contains(&kept.tokens.len()));
        let mut all: u64 = self.kept.iter().map(|kept| kept.bytes).sum();
        let too_much = self.kept.iter().take_while(|kept| {
            let is_over = all + bytes > self.room;
            all -= if is_over { kept.bytes } else { 0 };
            is_over
        });
        let too_much = too_much.count();
        self.kept.drain(..too_much);
        self.kept.push(Kept {
            tenant,
            tokens,
            state,
            bytes,
        });
    }

    /// Whether the state behind exactly these tokens is kept. It counts as used.
    pub(super) fn has(&mut self, tenant: Digest, tokens: &[i32]) -> bool {
        let is_it = |kept: &Kept<S>| kept.tenant == tenant && kept.tokens == tokens;
        let at = self.kept.iter().position(is_it);
        at.map(|at| self.kept[at..].rotate_left(1)).is_some()
    }

    /// The state that has the longest beginning in common with a prompt, if that is more than
    /// `known` tokens, and the number of these tokens. The state counts as used.
    pub(super) fn find(
        &mut self,
        tenant: Digest,
        prompt: &[i32],
        known: usize,
    ) -> Option<(&S, usize)> {
        let mine = (0..self.kept.len()).filter(|at| self.kept[*at].tenant == tenant);
        let found = mine.filter_map(|at| {
            let kept = &self.kept[at].tokens;
            let common = common(kept, prompt);
            // A computation also ends where a picture does, whose tokens are negative.
            let is_end = |at: &usize| {
                at.is_multiple_of(self.unit) || prompt[at - 1] < 0 && kept.get(*at) >= Some(&0)
            };
            let common = (0..=common).rev().find(is_end).unwrap_or(0);
            (self.is_cut || common == kept.len()).then_some((common, at))
        });
        let (length, at) = found.max().filter(|(length, _)| *length > known)?;
        self.kept[at..].rotate_left(1);
        self.kept.last().map(|kept| (&kept.state, length))
    }

    /// Takes out the state that was found or stored last, with its tenant and its tokens.
    pub(super) fn pop(&mut self) -> Option<(Digest, Vec<i32>, S)> {
        let kept = self.kept.pop()?;
        Some((kept.tenant, kept.tokens, kept.state))
    }

    pub(super) const fn room(&self) -> u64 {
        self.room
    }
}

/// Earlier states of a conversation that are kept: a question, and some calls of tools after it.
/// Its next prompt may differ behind the question.
const EARLIER_MAX: usize = 16;

/// The number of tokens that two texts have in common from their beginning.
pub(super) fn common(one: &[i32], other: &[i32]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: Digest = Digest([1; 32]);
    const OTHER: Digest = Digest([2; 32]);

    fn found(cache: &mut StateCache<u8>, tenant: Digest, prompt: &[i32]) -> Option<(u8, usize)> {
        let found = cache.find(tenant, prompt, 0);
        found.map(|(state, length)| (*state, length))
    }

    #[test]
    fn an_exact_state_is_cut_where_a_computation_has_ended() {
        let mut cache = StateCache::new(100, 4, true);
        cache.put(ME, vec![1, 2, -3, -4, -5, -6, 7, 8, 9], 1, 10);
        assert_eq!(
            found(&mut cache, ME, &[1, 2, -3, -4, -5, -6, 7]),
            Some((1, 6))
        );
        assert_eq!(found(&mut cache, ME, &[1, 2, -3, -4, -5]), Some((1, 4)));
    }

    #[test]
    fn the_longest_beginning_of_the_same_tenant_is_found() {
        let mut cache = StateCache::new(100, 1, true);
        cache.put(ME, vec![1, 2, 3], 1, 10);
        cache.put(ME, vec![1, 9], 2, 10);
        cache.put(OTHER, vec![1, 2, 3, 4], 3, 10);
        assert_eq!(found(&mut cache, ME, &[1, 2, 3, 4]), Some((1, 3)));
        assert_eq!(found(&mut cache, ME, &[1, 9, 9]), Some((2, 2)));
        assert_eq!(found(&mut cache, ME, &[7]), None);
        assert!(cache.find(ME, &[1, 2, 3, 4], 3).is_none(), "known already");
        assert!(cache.has(ME, &[1, 2, 3]) && !cache.has(ME, &[1, 2]));
        assert!(!cache.has(ME, &[1, 2, 3, 4]), "another tenant's");
        cache.unit = 2;
        assert_eq!(found(&mut cache, ME, &[1, 2, 3, 4]), Some((1, 2)));
    }

    #[test]
    fn a_state_that_cannot_be_cut_is_found_behind_all_of_its_tokens_alone() {
        let mut cache = StateCache::new(100, 1, false);
        cache.put(ME, vec![1], 1, 10);
        cache.put(ME, vec![1, 2], 2, 10);
        cache.put(ME, vec![1, 2, 3, 4], 4, 10);
        assert_eq!(found(&mut cache, ME, &[1, 2, 3, 4, 5]), Some((4, 4)));
        assert_eq!(found(&mut cache, ME, &[1, 2, 3, 5]), Some((2, 2)));
        assert_eq!(found(&mut cache, ME, &[1, 3]), Some((1, 1)));
        assert_eq!(found(&mut cache, ME, &[3]), None);
        let mut cache = StateCache::new(1_000, 1, false);
        for length in 1..40 {
            cache.put(ME, vec![1; length], 0, 1);
        }
        assert_eq!(cache.kept.len(), 1 + EARLIER_MAX);
    }

    #[test]
    fn a_conversation_that_went_on_is_kept_once_and_the_oldest_make_room() {
        let mut cache = StateCache::new(30, 1, true);
        cache.put(ME, vec![1], 1, 10);
        cache.put(ME, vec![1, 2], 2, 10);
        assert_eq!(cache.kept.len(), 1);
        cache.put(ME, vec![5], 5, 10);
        cache.put(ME, vec![6], 6, 10);
        // This state was just used, so the next oldest one is evicted.
        assert_eq!(found(&mut cache, ME, &[1, 2]), Some((2, 2)));
        cache.put(ME, vec![7], 7, 10);
        assert_eq!(found(&mut cache, ME, &[5]), None);
        assert_eq!(found(&mut cache, ME, &[1, 2]), Some((2, 2)));
        cache.put(ME, vec![8], 8, 31);
        assert_eq!(found(&mut cache, ME, &[8]), None, "larger than the cache");
        cache.put(ME, vec![9], 9, 30);
        assert_eq!(cache.kept.len(), 1);
    }
}
