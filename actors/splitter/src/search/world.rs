//! Simulates an owner and its helpers in virtual time. Each row has two values. The first hashes
//! the sequence's tokens and batch boundaries, so any lost, repeated or stale token changes all
//! later rows. The second counts the layers applied.

use super::{Effect, Input, Loss, Search};
use crate::candidates::Candidate;
use crate::fixtures::{model, offer};
use bytes::Bytes;
use messages::splitter::{Computed, Model, Pass};
use messages::wire::stage::{Change, FromHelper, Holdings, Offer, Reply, Span, ToHelper};
use messages::{Digest, List, Micros, Mono, NodeId};
use split::Chain;
use std::collections::{BTreeMap, VecDeque};

pub(super) const SLOTS: usize = 4;
const TICK: Micros = Micros::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Well,
    /// Its connection closes.
    Killed,
    /// Sends nothing.
    Frozen,
    /// Does not support the protocol.
    Older,
    NotLending,
    /// Claims to have the model, but its file differs.
    Mistaken,
    /// Stays alive but never replies to a call.
    Idle,
    /// Replies to every call with these bytes.
    Replies(&'static [u8]),
}

/// A helper's mock KV caches: the running digest at each token.
#[derive(Debug, Default)]
pub(super) struct Caches {
    slots: [Vec<u32>; SLOTS],
    pub(super) saved: BTreeMap<u64, Vec<u32>>,
    /// The number of tokens processed.
    pub(super) read: usize,
    /// Whether batch boundaries affect the digest.
    exact: bool,
    pub(super) span: Span,
}

impl Caches {
    fn change(&mut self, change: Change) {
        let of = |slot: u16| self.slots[usize::from(slot)].clone();
        let (slot, mut tokens, count) = match change {
            Change::Keep { slot, count } => (slot, of(slot), count),
            Change::Copy { from, slot, count } => (slot, of(from), count),
            Change::Restore { slot, key, count } => (
                slot,
                self.saved.get(&key).cloned().unwrap_or_default(),
                count,
            ),
            Change::Save { slot, key } => return drop(self.saved.insert(key, of(slot))),
        };
        tokens.truncate(count as usize);
        self.slots[usize::from(slot)] = tokens;
    }

    fn call(&mut self, pass: &Pass) -> Computed {
        pass.call.changes.iter().for_each(|it| self.change(*it));
        let input = pass.rows.as_chunks().0.iter();
        let mut input = input.map(|number| f32::from_le_bytes(*number));
        let (mut slots, mut rows) = (self.slots.clone(), Vec::new());
        for token in &pass.call.tokens {
            let slot = &mut slots[usize::from(token.slot)];
            if slot.len() != token.position as usize {
                let lengths = self.slots.iter().map(|it| u32::try_from(it.len()).unwrap());
                let (rows, end) = (Bytes::new(), Reply::Behind(List::truncated(lengths)));
                return Computed { rows, end };
            }
            let batch = u32::from(self.exact && token.ends_batch);
            let digest = (slot.last().unwrap_or(&1) * 31 + token.id * 2 + batch) % 1_000_003;
            slot.push(digest);
            if self.span.first > 0 {
                let expected = [digest, self.span.first].map(|it| Some(it as f32));
                assert_eq!([input.next(), input.next()], expected, "the stages differ");
            }
            rows.extend(
                [digest, self.span.end()]
                    .map(|it| (it as f32).to_le_bytes())
                    .concat(),
            );
        }
        self.slots = slots;
        self.read += pass.count();
        rows.truncate(if pass.call.is_replay { 0 } else { rows.len() });
        let (rows, end) = (rows.into(), Reply::Done);
        Computed { rows, end }
    }
}

#[derive(Debug)]
pub(super) struct Computer {
    pub(super) health: Health,
    pub(super) offer: Offer,
    pub(super) holdings: Holdings,
    pub(super) connection: Option<Connection>,
}

#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) caches: Caches,
    input: Vec<u8>,
    frames: VecDeque<(Mono, FromHelper)>,
}

type Fault = Box<dyn FnMut(&mut World, usize)>;

pub(super) struct World {
    pub(super) now: Mono,
    search: Search,
    pub(super) computers: Vec<Computer>,
    /// Latency of each helper frame. Frames are delivered sequentially.
    pub(super) delay: Micros,
    /// A helper's compute time per call.
    pub(super) compute: Micros,
    /// Transfer time of a stage file.
    pub(super) fetch: Micros,
    /// Called with the index of each reply before it arrives.
    pub(super) fault: Option<Fault>,
    replies: usize,
    /// Whether all computers but the first connect only once there is a plan.
    has_late_spares: bool,
    /// Effects not addressed to a helper.
    pub(super) seen: Vec<Effect>,
    /// The reason why the search gave up.
    pub(super) alone: Option<String>,
}

impl World {
    /// `edit` customises the model. Every helper except the first has the model file.
    pub(super) fn new(helpers: &[Health], own: Offer, edit: impl Fn(&mut Model)) -> Self {
        let mut model = model("pc0");
        model.requirements.exact = true;
        edit(&mut model);
        let computer = |(at, health): (usize, &Health)| Computer {
            health: *health,
            offer: own,
            holdings: Holdings {
                has_model: at > 0,
                fetched: None,
            },
            connection: None,
        };
        Self {
            now: Mono(0),
            search: Search::new(Mono(0), model, own),
            computers: helpers.iter().enumerate().map(computer).collect(),
            delay: Micros(50),
            compute: Micros::ZERO,
            fetch: Micros::ZERO,
            fault: None,
            replies: 0,
            has_late_spares: false,
            seen: Vec::new(),
            alone: None,
        }
    }

    /// A world in which the owner needs only one helper, and begins with the first if it is well.
    pub(super) fn of_two(helpers: &[Health]) -> Self {
        let mut world = Self::new(helpers, offer(32), |_| {});
        world.has_late_spares = helpers[0] == Health::Well;
        world.meet();
        world
    }

    /// Connects all helpers that are not killed.
    pub(super) fn meet(&mut self) {
        let alive = (0..).zip(&self.computers);
        let alive = alive.filter(|(_, it)| it.health != Health::Killed);
        let alive = alive.take(if self.has_late_spares { 1 } else { usize::MAX });
        let candidates = alive.map(|(at, _)| Candidate {
            node: NodeId([at; 32]),
            name: format!("pc{at}"),
        });
        self.tell(Input::Candidates(candidates.collect()));
    }

    pub(super) fn connected(&self) -> Vec<usize> {
        let all = 0..self.computers.len();
        all.filter(|at| self.computers[*at].connection.is_some())
            .collect()
    }

    /// Drops the connection to a computer.
    pub(super) fn cut(&mut self, at: usize, why: &str) {
        let node = NodeId([u8::try_from(at).unwrap(); 32]);
        self.tell(Input::Lost(node, Loss::Closed(why.to_owned())));
    }

    /// Runs for up to an hour until a matching effect occurs, and removes it.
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

    pub(super) fn run_for(&mut self, time: Micros) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    fn step(&mut self) {
        for at in self.connected() {
            match self.computers[at].health {
                Health::Killed => return self.cut(at, "gone"),
                Health::Older => return self.cut(at, "update it"),
                Health::Frozen => self.link(at).frames.clear(),
                Health::Well
                | Health::NotLending
                | Health::Mistaken
                | Health::Idle
                | Health::Replies(_) => {}
            }
        }
        let tick = Mono((self.now.0 + 1).next_multiple_of(TICK.0));
        let next = self
            .search
            .due()
            .map_or(tick, |due| due.clamp(self.now, tick));
        let first = |at: usize| {
            Some((
                self.computers[at].connection.as_ref()?.frames.front()?.0,
                at,
            ))
        };
        let first = (0..self.computers.len()).filter_map(first).min();
        if let Some((time, at)) = first.filter(|(time, _)| *time <= next) {
            self.now = self.now.max(time);
            let (_, frame) = self.link(at).frames.pop_front().unwrap();
            return self.tell(Input::Frame(NodeId([u8::try_from(at).unwrap(); 32]), frame));
        }
        self.now = next;
        for at in self.connected() {
            if next == tick && self.link(at).frames.is_empty() {
                self.say(at, FromHelper::Alive, Micros::ZERO);
            }
        }
        if self.search.due().is_some_and(|due| due <= self.now) {
            self.tell(Input::Tick);
        }
    }

    fn link(&mut self, at: usize) -> &mut Connection {
        self.computers[at].connection.as_mut().unwrap()
    }

    fn say(&mut self, at: usize, frame: FromHelper, after: Micros) {
        let (now, delay, frames) = (self.now, self.delay, &mut self.link(at).frames);
        let free = frames.back().map_or(now, |(time, _)| *time);
        frames.push_back((free + after + delay, frame));
    }

    pub(super) fn tell(&mut self, input: Input) {
        if self.alone.is_some() {
            return;
        }
        let at = |node: NodeId| usize::from(node.0[0]);
        for effect in self.search.handle(self.now, input) {
            match effect {
                Effect::Open(node) => {
                    let connection = &mut self.computers[at(node)].connection;
                    assert!(connection.replace(Connection::default()).is_none());
                }
                Effect::Close(node) => self.computers[at(node)].connection = None,
                Effect::Send(node, frames) => {
                    (frames.into_iter()).for_each(|frame| self.on_frame(at(node), frame));
                }
                Effect::Load(node, stage) => {
                    let caches = &mut self.link(at(node)).caches;
                    (caches.span, caches.exact) = (stage.span, stage.exact);
                    let Holdings { has_model, fetched } = self.computers[at(node)].holdings;
                    let frame = match has_model || fetched == Some(stage.span) {
                        true => FromHelper::Loaded(Digest([0; 32])),
                        false => FromHelper::Fetch(7),
                    };
                    self.say(at(node), frame, Micros::ZERO);
                }
                Effect::SendFile(node, from) => {
                    assert_eq!(from, 7);
                    let span = self.link(at(node)).caches.span;
                    self.computers[at(node)].holdings.fetched = Some(span);
                    for _ in 0..self.fetch.0 / 1_000_000 {
                        self.say(at(node), FromHelper::Alive, Micros::from_secs(1));
                    }
                    self.say(at(node), FromHelper::Loaded(Digest([0; 32])), Micros::ZERO);
                }
                Effect::Lost(_) => {}
                Effect::Planned(..)
                | Effect::Helped { .. }
                | Effect::Reply(..)
                | Effect::Waits(_)
                | Effect::Alone(_) => self.seen.push(effect),
            }
        }
        if self.search.model().plan.is_some() && std::mem::take(&mut self.has_late_spares) {
            self.meet();
        }
    }

    fn on_frame(&mut self, at: usize, frame: ToHelper) {
        let Computer {
            health,
            offer,
            mut holdings,
            ..
        } = self.computers[at];
        let (mut after, mut frames) = (Micros::ZERO, Vec::new());
        match (frame, health) {
            (ToHelper::Ask(_), Health::NotLending) => frames.push(FromHelper::NotLent(1)),
            (ToHelper::Ask(_), _) => {
                holdings.has_model |= health == Health::Mistaken;
                frames.push(FromHelper::Offer(Offer { holdings, ..offer }));
            }
            (ToHelper::Echo(_), _) => frames.push(FromHelper::Echo(Bytes::new())),
            (ToHelper::Rows(rows), _) => self.link(at).input.extend(rows),
            (ToHelper::Call(_), Health::Replies(rows)) => {
                frames = [Reply::Rows(rows.into()), Reply::Done]
                    .map(FromHelper::Reply)
                    .into();
            }
            (ToHelper::Call(call), _) if health != Health::Idle => {
                let link = self.link(at);
                let rows = std::mem::take(&mut link.input).into();
                let Computed { rows, end } = link.caches.call(&Pass {
                    rows,
                    ..call.into()
                });
                let parts = rows.chunks(400).map(|it| Reply::Rows(rows.slice_ref(it)));
                frames = parts.chain([end]).map(FromHelper::Reply).collect();
                after = self.compute;
            }
            _ => {}
        }
        for frame in frames {
            self.say(at, frame, std::mem::take(&mut after));
        }
    }
}

impl Chain for World {
    fn send(&mut self, pass: Pass) {
        self.tell(Input::Pass(pass));
    }

    /// Returns `Full` once the search has given up.
    fn receive(&mut self) -> Computed {
        if let Some(mut fault) = self.fault.take() {
            fault(self, self.replies);
            self.fault = Some(fault);
        }
        self.replies += 1;
        let reply = self.alone.clone().map_or_else(
            || {
                self.until(|effect| {
                    if let Effect::Alone(why) = effect {
                        return Some(Err(why.to_string()));
                    }
                    let Effect::Reply(reply) = effect else {
                        return None;
                    };
                    Some(Ok(reply.clone()))
                })
            },
            Err,
        );
        reply.unwrap_or_else(|why| {
            self.alone = Some(why);
            let (rows, end) = (Bytes::new(), Reply::Full);
            Computed { rows, end }
        })
    }
}
