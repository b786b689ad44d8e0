//! An owner and its helpers in virtual time. A helper's row is a digest of all tokens of its
//! sequence and of the batches that it has read them in, so any lost, repeated or stale token
//! changes all later rows.

use super::{Effect, Input, Loss, Search};
use crate::candidates::Candidate;
use crate::fixtures::{model, offer};
use bytes::Bytes;
use messages::wire::stage::{Call, Change, FromHelper, Offer, Reply, ToHelper};
use messages::{Digest, List, Micros, Mono, NodeId};
use std::collections::{BTreeMap, VecDeque};

pub(super) const SLOTS: usize = 4;
const TICK: Micros = Micros::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Well,
    /// Its connection ends.
    Killed,
    /// It sends nothing.
    Frozen,
    /// It does not know the protocol.
    Older,
    NotLending,
    /// It is alive, and never replies to a call.
    Idle,
    /// It replies so to each call.
    Replies(&'static [u8]),
}

/// The caches of a helper: for each token, the digest so far.
#[derive(Debug, Default)]
pub(super) struct Caches {
    slots: [Vec<u32>; SLOTS],
    pub(super) saved: BTreeMap<u64, Vec<u32>>,
    /// Whether batches count.
    pub(super) exact: bool,
}

impl Caches {
    pub(super) fn call(&mut self, call: &Call) -> (Bytes, Reply) {
        for change in &call.changes {
            let of = |slot: u16| self.slots[usize::from(slot)].clone();
            let (slot, mut tokens, count) = match *change {
                Change::Keep { slot, count } => (slot, of(slot), count),
                Change::Copy { from, slot, count } => (slot, of(from), count),
                Change::Restore { slot, key, count } => (
                    slot,
                    self.saved.get(&key).cloned().unwrap_or_default(),
                    count,
                ),
                Change::Save { slot, key } => {
                    self.saved.insert(key, of(slot));
                    continue;
                }
            };
            tokens.truncate(count as usize);
            self.slots[usize::from(slot)] = tokens;
        }
        let (mut slots, mut rows) = (self.slots.clone(), Vec::new());
        for token in &call.tokens {
            let slot = &mut slots[usize::from(token.slot)];
            if slot.len() != token.position as usize {
                let lengths = self.slots.iter().map(|it| u32::try_from(it.len()).unwrap());
                return (Bytes::new(), Reply::Behind(List::truncated(lengths)));
            }
            let batch = u32::from(self.exact && token.ends_batch);
            let digest = (slot.last().unwrap_or(&1) * 31 + token.id * 2 + batch) % 1_000_003;
            slot.push(digest);
            rows.extend([digest as f32, 0.0].map(f32::to_le_bytes).concat());
        }
        self.slots = slots;
        rows.truncate(if call.is_replay { 0 } else { rows.len() });
        (rows.into(), Reply::Done)
    }
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) now: Mono,
    search: Search,
    /// Each helper's state and offer. The user has named the first one.
    pub(super) helpers: Vec<(Health, Offer)>,
    /// The time that each frame of a helper takes, one after the other.
    pub(super) delay: Micros,
    /// The helpers that lack the file, and how long it takes to send it.
    pub(super) lacking: (Vec<usize>, Micros),
    /// Whether helpers that are not named may fetch it.
    pub(super) shares: bool,
    pub(super) caches: Caches,
    pub(super) connected: Option<usize>,
    frames: VecDeque<(Mono, FromHelper)>,
    /// The effects that are not for a helper.
    pub(super) seen: Vec<Effect>,
}

impl World {
    pub(super) fn new(helpers: &[Health], exact: bool) -> Self {
        let mut model = model("pc0");
        model.requirements.exact = exact;
        Self {
            now: Mono(0),
            search: Search::new(Mono(0), model, offer(32)),
            helpers: helpers.iter().map(|it| (*it, offer(32))).collect(),
            delay: Micros(500),
            lacking: (vec![0], Micros::ZERO),
            shares: true,
            caches: Caches {
                exact,
                ..Caches::default()
            },
            connected: None,
            frames: VecDeque::new(),
            seen: Vec::new(),
        }
    }

    /// The helpers that are not killed connect to the owner.
    pub(super) fn meet(&mut self) {
        let alive = (0..)
            .zip(&self.helpers)
            .filter(|(_, it)| it.0 != Health::Killed);
        let candidates = alive.map(|(at, _)| Candidate {
            node: NodeId([at; 32]),
            name: format!("pc{at}"),
            is_named: at == 0,
            may_fetch: at == 0 || self.shares,
        });
        self.tell(Input::Candidates(candidates.collect()));
    }

    /// Runs until there is such an effect, for an hour at most, and takes it.
    pub(super) fn until<T>(&mut self, such: impl Fn(&Effect) -> Option<T>) -> T {
        let end = self.now + Micros::from_secs(3_600);
        loop {
            if let Some(at) = self.seen.iter().position(|it| such(it).is_some()) {
                return such(&self.seen.remove(at)).unwrap();
            }
            assert!(self.now < end, "{:?}", self.seen);
            self.step();
        }
    }

    /// The engine's call: its reply, or why nobody is left.
    pub(super) fn call(&mut self, call: Call) -> Result<(Bytes, Reply), String> {
        self.tell(Input::Call(call));
        self.until(|effect| {
            if let Effect::Reply(reply) = effect {
                return Some(Ok((reply.rows.clone(), reply.end.clone())));
            }
            let Effect::Alone(why) = effect else {
                return None;
            };
            Some(Err(why.clone()))
        })
    }

    fn step(&mut self) {
        let tick = Mono((self.now.0 + 1).next_multiple_of(TICK.0));
        let health = self.connected.map(|at| self.helpers[at].0);
        match health {
            Some(Health::Killed) => return self.tell(Input::Lost(Loss::Closed("gone".to_owned()))),
            Some(Health::Older) => {
                return self.tell(Input::Lost(Loss::Closed("update it".to_owned())));
            }
            Some(Health::Frozen) => self.frames.clear(),
            _ => {}
        }
        if let Some((at, frame)) = self.frames.pop_front_if(|(at, _)| *at < tick) {
            self.now = self.now.max(at);
            return self.tell(Input::Frame(frame));
        }
        self.now = tick;
        if self.frames.is_empty() && health.is_some() {
            self.send(FromHelper::Alive);
        }
        if self.search.due().is_some_and(|due| due <= self.now) {
            self.tell(Input::Tick);
        }
    }

    fn send(&mut self, frame: FromHelper) {
        let free = self.frames.back().map_or(self.now, |(at, _)| *at);
        self.frames.push_back((free + self.delay, frame));
    }

    pub(super) fn tell(&mut self, input: Input) {
        for effect in self.search.handle(self.now, input) {
            match effect {
                Effect::Open(node) => {
                    assert_eq!(self.connected.replace(node.0[0].into()), None);
                    self.caches = Caches {
                        exact: self.caches.exact,
                        ..Caches::default()
                    };
                }
                Effect::Close(_) => (self.connected, self.frames) = (None, VecDeque::new()),
                Effect::Send(frame) => self.on_frame(&frame),
                Effect::Load(_) if self.lacking.0.contains(&self.connected.unwrap()) => {
                    self.send(FromHelper::Fetch(7));
                }
                Effect::Load(_) => self.send(FromHelper::Loaded(Digest([0; 32]))),
                Effect::SendFile(from) => {
                    assert_eq!(from, 7);
                    self.lacking.0.retain(|it| Some(*it) != self.connected);
                    for second in 1..self.lacking.1.0 / 1_000_000 {
                        let at = self.now + Micros::from_secs(second);
                        self.frames.push_back((at, FromHelper::Alive));
                    }
                    self.send(FromHelper::Loaded(Digest([0; 32])));
                }
                Effect::Planned(..)
                | Effect::Helped { .. }
                | Effect::Reply(..)
                | Effect::Waits(_)
                | Effect::Alone(_) => self.seen.push(effect),
            }
        }
    }

    fn on_frame(&mut self, frame: &ToHelper) {
        let (health, offer) = self.helpers[self.connected.unwrap()];
        let (rows, last) = match (frame, health) {
            (ToHelper::Ask(_), Health::NotLending) => return self.send(FromHelper::NotLent(1)),
            (ToHelper::Ask(_), _) => return self.send(FromHelper::Offer(offer)),
            (ToHelper::Echo(_), _) => return self.send(FromHelper::Echo(Bytes::new())),
            (ToHelper::Call(_), Health::Replies(rows)) => (Bytes::from(rows), Reply::Done),
            (ToHelper::Call(call), _) if health != Health::Idle => self.caches.call(call),
            _ => return,
        };
        for row in rows.chunks(8) {
            self.send(FromHelper::Reply(Reply::Rows(rows.slice_ref(row))));
        }
        self.send(FromHelper::Reply(last));
    }
}
