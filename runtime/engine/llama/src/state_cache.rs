//! The prompt cache: tracks where each conversation is stored, matches prompts against them, and
//! chooses what to evict. Pure.

#[cfg(test)]
mod tests;

use super::llama::State;
use messages::Digest;
use models::ipc::protocol::Outline;
use std::sync::Arc;

/// A cached token sequence.
#[derive(Debug)]
pub(super) struct Conversation {
    pub(super) outline: Outline,
    /// Oldest first.
    pub(super) checkpoints: Vec<Checkpoint>,
    pub(super) location: Location,
    /// The cache's clock at its last use.
    pub(super) used: u64,
}

/// The part of a sequence's state that cannot be truncated: a recurrent state or sliding window.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    pub(super) tokens: usize,
    pub(super) state: Arc<State>,
}

#[derive(Debug)]
pub(super) enum Location {
    /// In this sequence of the context, used by a job.
    Running(usize),
    /// Still in this sequence after its job ended.
    Idle(usize),
    Memory(State),
}

#[derive(Debug)]
pub(super) struct StateCache {
    pub(super) all: Vec<Conversation>,
    /// The byte budget for checkpoints and for conversations outside the context.
    pub(super) room: usize,
    /// The number of jobs so far.
    pub(super) clock: u64,
}

pub(super) struct PrefixQuery<'a> {
    pub(super) tenant: Digest,
    pub(super) tokens: &'a [i32],
    /// The prefill chunk size. Only whole chunks are reused, so that results never depend on
    /// earlier prompts.
    pub(super) unit: usize,
    /// In exact mode, the index from which tokens are evaluated one at a time.
    pub(super) singly: Option<usize>,
    /// Rounds a token count down so that it does not split an image.
    pub(super) whole: &'a dyn Fn(usize) -> usize,
}

impl PrefixQuery<'_> {
    /// How many tokens can be reused from a conversation with these checkpoints. Tenants share
    /// nothing, since response times would reveal each other's prompts.
    pub(super) fn usable(&self, of: &Outline, checkpoints: impl Iterator<Item = usize>) -> usize {
        if of.tenant != self.tenant {
            return 0;
        }
        // A batch also ends at the end of an image, whose tokens are negative.
        let is_end = |at: &usize| {
            at.is_multiple_of(self.unit) || of.tokens[at - 1] < 0 && of.tokens.get(*at) >= Some(&0)
        };
        let shared = common(&of.tokens, self.tokens);
        // Another computer may use more tokens for the same image. `whole` then drops the whole
        // image.
        let is_cut = shared > 0
            && of.tokens[shared - 1..]
                .get(..2)
                .is_some_and(|it| it[0].max(it[1]) < 0);
        let shared =
            shared - usize::from(is_cut && self.tokens.get(shared).is_some_and(|it| *it >= 0));
        let same = match self.singly {
            // An answer to the same prompt was batched identically.
            Some(own) if own == of.singly && shared > own => Some(shared),
            Some(own) => (0..=shared.min(own).min(of.singly)).rfind(is_end),
            None => (0..=shared).rfind(is_end),
        };
        match (self.whole)(same.unwrap_or(0)) {
            same if same >= of.floor => same,
            same => checkpoints.filter(|at| *at <= same).max().unwrap_or(0),
        }
    }
}

impl Conversation {
    pub(super) const fn slot(&self) -> Option<usize> {
        match self.location {
            Location::Running(slot) | Location::Idle(slot) => Some(slot),
            Location::Memory(_) => None,
        }
    }

    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.location, Location::Idle(_))
    }

    /// Whether a prompt that reuses `usable` tokens is the next turn, and may replace this
    /// conversation. Other prompts get a copy, since they may share only the system prompt.
    pub(super) const fn is_continued_by(&self, usable: usize) -> bool {
        let lost = self.outline.prompt.saturating_sub(usable);
        !matches!(self.location, Location::Running(_)) && lost < SHORT && lost * 8 < usable
    }

    /// The checkpoint needed to rewind to `tokens`, or `None` if truncation suffices.
    pub(super) fn checkpoint_for(&self, tokens: usize) -> Option<&Checkpoint> {
        let found = self.checkpoints.iter().find(|it| it.tokens == tokens);
        found.filter(|_| tokens < self.outline.floor)
    }

    pub(super) fn add_checkpoint(&mut self, new: Checkpoint) {
        self.checkpoints.retain(|it| it.tokens < new.tokens);
        self.checkpoints.push(new);
        let least = (0..self.checkpoints.len()).min_by_key(|at| self.saved_by(*at));
        if let Some(at) = least.filter(|_| self.checkpoints.len() > CHECKPOINTS_MAX) {
            self.checkpoints.remove(at);
        }
    }

    /// The prefill that this checkpoint saves. The last two count in full: the next turn needs the
    /// last one, or the one before it after a side request.
    fn saved_by(&self, at: usize) -> usize {
        let before = at
            .checked_sub(1)
            .filter(|_| at + 2 < self.checkpoints.len());
        self.checkpoints[at].tokens - before.map_or(0, |it| self.checkpoints[it].tokens)
    }
}

/// An eviction candidate. The lowest in sort order is evicted first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Item {
    /// Whether a long conversation in the context would be useless without it.
    is_vital: bool,
    worth: u64,
    conversation: usize,
    /// `None` for the whole conversation.
    checkpoint: Option<usize>,
    bytes: usize,
}

impl StateCache {
    pub(super) const fn new(room: usize) -> Self {
        Self {
            all: Vec::new(),
            room,
            clock: 0,
        }
    }

    pub(super) fn in_slot(&self, slot: usize) -> Option<usize> {
        self.all.iter().position(|it| it.slot() == Some(slot))
    }

    /// The conversation with the longest reusable prefix, and that prefix's length. `may_use` can
    /// veto a candidate.
    pub(super) fn find(
        &self,
        wanted: &PrefixQuery<'_>,
        may_use: impl Fn(usize, usize) -> bool,
    ) -> Option<(usize, usize)> {
        let found = self.all.iter().enumerate().filter_map(|(at, it)| {
            let usable = wanted.usable(&it.outline, it.checkpoints.iter().map(|it| it.tokens));
            let is_worth_a_copy = usable * COPIED_PER_READ >= it.outline.tokens.len();
            let rank = (usable, it.is_continued_by(usable), it.slot().is_some());
            (usable > 0 && is_worth_a_copy && may_use(at, usable)).then_some((rank, at))
        });
        found.max().map(|((usable, ..), at)| (at, usable))
    }

    /// The idle sequences, least valuable first.
    pub(super) fn idle(&self) -> Vec<usize> {
        let mut idle = Vec::from_iter(self.all.iter().filter(|it| it.is_idle()));
        idle.sort_by_key(|it| self.worth(it, it.outline.tokens.len()));
        idle.iter().filter_map(|it| it.slot()).collect()
    }

    /// Whether a state of this size would stay in memory, even after the next job adds a
    /// checkpoint.
    pub(super) fn has_room_for(&self, at: usize, bytes: usize) -> bool {
        let own = &self.all[at];
        let worth = self.worth(own, own.outline.tokens.len());
        let stays = |it: &Item| it.is_vital || it.worth >= worth || it.conversation == at;
        let taken: usize = self.items().filter(stays).map(|it| it.bytes).sum();
        let next = own.checkpoints.last().map_or(0, |it| it.state.bytes());
        taken + bytes + next <= self.room
    }

    /// Evicts the least valuable items until the rest fit. Returns the evicted conversations.
    pub(super) fn trim(&mut self) -> Vec<Conversation> {
        // Remove oversized states first, or they would evict everything else.
        let is_too_large = |it: &mut Conversation| {
            let last = it.checkpoints.last().map_or(0, |it| it.state.bytes());
            matches!(&it.location, Location::Memory(state) if state.bytes() + last > self.room)
        };
        let mut evicted = Vec::from_iter(self.all.extract_if(.., is_too_large));
        while (self.items().map(|it| it.bytes).sum::<usize>() > self.room
            || self.all.len() > CONVERSATIONS_MAX)
            && let Some(least) = self.items().min()
        {
            match least.checkpoint {
                Some(at) => drop(self.all[least.conversation].checkpoints.remove(at)),
                None => evicted.push(self.all.remove(least.conversation)),
            }
        }
        evicted
    }

    /// Tokens divided by age, so that a long conversation outlasts many short requests, but not
    /// forever.
    const fn worth(&self, of: &Conversation, tokens: usize) -> u64 {
        let age = match of.location {
            Location::Running(_) => 0,
            Location::Idle(_) | Location::Memory(_) => self.clock - of.used,
        };
        tokens as u64 * 1_024 / (age + 1)
    }

    fn items(&self) -> impl Iterator<Item = Item> {
        self.all
            .iter()
            .enumerate()
            .flat_map(move |(conversation, of)| {
                let mut items =
                    Vec::from_iter(of.checkpoints.iter().enumerate().map(|(at, it)| Item {
                        is_vital: at + 1 == of.checkpoints.len() && it.tokens >= SHORT,
                        worth: self.worth(of, of.saved_by(at)),
                        conversation,
                        checkpoint: Some(at),
                        bytes: it.state.bytes(),
                    }));
                if let Location::Memory(state) = &of.location {
                    // The last checkpoint is kept or evicted together with its conversation.
                    let bytes = state.bytes() + items.pop().map_or(0, |it| it.bytes);
                    items.push(Item {
                        is_vital: false,
                        worth: self.worth(of, of.outline.tokens.len()),
                        conversation,
                        checkpoint: None,
                        bytes,
                    });
                }
                items
            })
    }
}

/// The length of the common prefix.
pub(super) fn common(one: &[i32], other: &[i32]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// Prefilling fewer tokens takes only a few seconds, even on a CPU.
pub(super) const SHORT: usize = 256;
/// How many tokens of state can be copied in the time it takes to prefill one: 10 on a GPU, 200 on
/// a CPU.
const COPIED_PER_READ: usize = 64;
/// Covers a question and several tool calls, since the next prompt may diverge right after the
/// question.
const CHECKPOINTS_MAX: usize = 16;
/// Bounds the linear search per prompt. Four times the maximum number of sequences.
const CONVERSATIONS_MAX: usize = 1_024;
