//! The conversations that a model has read: where each one is, which one a prompt continues, and
//! what gives way when memory is short. Pure.

#[cfg(test)]
mod tests;

use super::llama::State;
use messages::Digest;
use models::ipc::protocol::Outline;
use std::sync::Arc;

/// A sequence of tokens that need not be read again.
#[derive(Debug)]
pub(super) struct Conversation {
    pub(super) outline: Outline,
    /// The oldest first.
    pub(super) checkpoints: Vec<Checkpoint>,
    pub(super) location: Location,
    /// The cache's clock at its last use.
    pub(super) used: u64,
}

/// The part of a sequence's state that cannot be cut back: a recurrent state or a sliding window.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    pub(super) tokens: usize,
    pub(super) state: Arc<State>,
}

#[derive(Debug)]
pub(super) enum Location {
    /// In this sequence of the context, with a job.
    Running(usize),
    /// Still there after its job.
    Idle(usize),
    Memory(State),
}

#[derive(Debug)]
pub(super) struct StateCache {
    pub(super) all: Vec<Conversation>,
    /// The bytes for checkpoints and for conversations outside of the context.
    pub(super) room: usize,
    /// The number of jobs so far.
    pub(super) clock: u64,
}

/// A prompt that looks for its beginning.
pub(super) struct Wanted<'a> {
    pub(super) tenant: Digest,
    pub(super) tokens: &'a [i32],
    /// A prompt is read in parts that end at multiples of this, and only whole parts are reused, so
    /// that results never depend on which prompt was read before.
    pub(super) unit: usize,
    /// With exact results, the index from which its tokens are read one by one.
    pub(super) singly: Option<usize>,
    /// Rounds a number of tokens down so that it cuts no picture.
    pub(super) whole: &'a dyn Fn(usize) -> usize,
}

impl Wanted<'_> {
    /// How many of its tokens a conversation with these checkpoints saves. Tenants share nothing:
    /// the time of an answer would reveal to one what another has asked.
    pub(super) fn usable(&self, of: &Outline, checkpoints: impl Iterator<Item = usize>) -> usize {
        if of.tenant != self.tenant {
            return 0;
        }
        // A computation also ends where a picture does, whose tokens are negative.
        let is_end = |at: &usize| {
            at.is_multiple_of(self.unit) || of.tokens[at - 1] < 0 && of.tokens.get(*at) >= Some(&0)
        };
        let shared = common(&of.tokens, self.tokens);
        // Another computer may give the same picture more tokens. `whole` then drops all of it.
        let is_cut = shared > 0
            && of.tokens[shared - 1..]
                .get(..2)
                .is_some_and(|it| it[0].max(it[1]) < 0);
        let shared =
            shared - usize::from(is_cut && self.tokens.get(shared).is_some_and(|it| *it >= 0));
        let same = match self.singly {
            // An answer to the same prompt was read in the same parts.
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

    /// Whether a prompt that uses so many of its tokens is its next turn, and may replace it. Any
    /// other prompt gets a copy: it may be a side request that only shares the system prompt.
    pub(super) const fn is_continued_by(&self, usable: usize) -> bool {
        let lost = self.outline.prompt.saturating_sub(usable);
        !matches!(self.location, Location::Running(_)) && lost < SHORT && lost * 8 < usable
    }

    /// The checkpoint that takes it back to so many tokens, unless it can simply be cut there.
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

    /// The tokens that would be read again without this checkpoint. The last two count for all of
    /// theirs: the next turn needs the last one, or the one before it after a side request.
    fn saved_by(&self, at: usize) -> usize {
        let before = at
            .checked_sub(1)
            .filter(|_| at + 2 < self.checkpoints.len());
        self.checkpoints[at].tokens - before.map_or(0, |it| self.checkpoints[it].tokens)
    }
}

/// Something that takes memory. The least one is dropped first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Item {
    /// Whether a long conversation in the context would be useless without it.
    is_vital: bool,
    worth: u64,
    conversation: usize,
    /// Otherwise it is the whole conversation.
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

    /// The conversation that saves a prompt the most tokens, and their number. `may_use` decides
    /// whether so many tokens of one can be had at all.
    pub(super) fn find(
        &self,
        wanted: &Wanted<'_>,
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

    /// The idle sequences, the least valuable one first.
    pub(super) fn idle(&self) -> Vec<usize> {
        let mut idle = Vec::from_iter(self.all.iter().filter(|it| it.is_idle()));
        idle.sort_by_key(|it| self.worth(it, it.outline.tokens.len()));
        idle.iter().filter_map(|it| it.slot()).collect()
    }

    /// Whether a conversation's state of this size would stay in memory, also once the next job has
    /// made a checkpoint.
    pub(super) fn has_room_for(&self, at: usize, bytes: usize) -> bool {
        let own = &self.all[at];
        let worth = self.worth(own, own.outline.tokens.len());
        let stays = |it: &Item| it.is_vital || it.worth >= worth || it.conversation == at;
        let taken: usize = self.items().filter(stays).map(|it| it.bytes).sum();
        let next = own.checkpoints.last().map_or(0, |it| it.state.bytes());
        taken + bytes + next <= self.room
    }

    /// Drops what is least valuable until the rest fits. Returns the conversations that had to go.
    pub(super) fn trim(&mut self) -> Vec<Conversation> {
        // These would push everything else out first.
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
    /// for ever.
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
                    // Its last checkpoint goes wherever it goes.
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

/// The number of tokens that two texts have in common from their beginning.
pub(super) fn common(one: &[i32], other: &[i32]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// Fewer tokens are read again in a few seconds, even on a processor.
pub(super) const SHORT: usize = 256;
/// The tokens whose state is copied in the time that one is read: 10 on a GPU, 200 on a processor.
const COPIED_PER_READ: usize = 64;
/// A question, and some tool calls after it: the next prompt may differ behind the question.
const CHECKPOINTS_MAX: usize = 16;
/// Each new prompt is compared with all of them. It is four times the most sequences.
const CONVERSATIONS_MAX: usize = 1_024;
