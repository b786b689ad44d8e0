//! The trace: every step of every machine, digested, so that two runs can be compared by one
//! number.

use crate::{Effect, Incarnation, Signal, StepInput};
use messages::{Address, Digest, Hasher, Message, Now};
use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;

/// What happened in one step, or to one incarnation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TraceEvent {
    /// A machine took a message.
    Message(Box<Message>),
    /// A machine took a signal.
    Signal(Signal),
    /// A machine's deadline came.
    Deadline,
    /// A step's effects, in order.
    Effects(Vec<Effect>),
    /// An incarnation began.
    Start,
    /// An incarnation ended.
    Exit(crate::Exit),
    /// A message waits for a restart.
    Park(Box<Message>),
    /// A mailbox rejected a message.
    Shed(Box<Message>),
}

/// Which events are kept as a timeline. What is left open matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// On this node.
    pub node: Option<u32>,
    /// At this actor, or those whose address begins like this in any case: `session`.
    pub actor: Option<String>,
    /// With this in their text. `1-8` finds the requests with this id, and `2/1-8` that of node 2.
    pub text: Option<String>,
}

/// What is kept as a timeline.
#[derive(Clone, Debug)]
struct Timeline {
    wanted: Wanted,
    /// The id of each node, as events show it: a line has the node's number in its place.
    ids: Vec<String>,
    lines: Vec<String>,
}

impl Wanted {
    fn is_at(&self, node: u32, who: &str) -> bool {
        let begins = |wanted: &String| {
            let begin = who.get(..wanted.len());
            begin.is_some_and(|begin| begin.eq_ignore_ascii_case(wanted))
        };
        self.node.is_none_or(|wanted| wanted == node) && self.actor.as_ref().is_none_or(begins)
    }

    /// Whether the text of an event on this node has what is looked for.
    fn is_in(&self, node: u32, text: &str) -> bool {
        let Some(wanted) = &self.text else {
            return true;
        };
        let (owner, id) = match wanted.split_once('/') {
            Some((owner, id)) => (owner.parse().ok(), id),
            None => (None, wanted.as_str()),
        };
        let Some(id) = request_in_events(id) else {
            return text.contains(wanted);
        };
        let is_of = |owner: u32, before: &str| {
            // A job names the node whose request it is. Anything else is about the node's own.
            let origin = before.strip_suffix(", request: ");
            match origin.and_then(|before| before.rsplit_once("{ origin: ")) {
                Some((_, origin)) => origin == format!("node {owner}"),
                None => owner == node,
            }
        };
        let mut found = text.match_indices(&id);
        found.any(|(at, _)| owner.is_none_or(|owner| is_of(owner, &text[..at])))
    }
}

/// The id `1-8` as events show it.
fn request_in_events(id: &str) -> Option<String> {
    let (boot, n) = id.split_once('-')?;
    let (boot, n): (u64, u64) = (boot.parse().ok()?, n.parse().ok()?);
    Some(format!("RequestId {{ boot: {boot}, n: {n} }}"))
}

impl Timeline {
    fn note(&mut self, now: Now, node: u32, who: Address, event: &dyn fmt::Debug) {
        let who = format!("{who:?}");
        if !self.wanted.is_at(node, &who) {
            return;
        }
        let mut text = format!("{who} {event:?}");
        for (number, id) in self.ids.iter().enumerate() {
            if text.contains(id) {
                text = text.replace(id, &format!("node {number}"));
            }
        }
        if self.wanted.is_in(node, &text) {
            let time = now.mono.0 as f64 / 1e6;
            self.lines.push(format!("{time:.6} s node {node} {text}"));
        }
    }
}

/// The digest of a run, event by event: equal for equal runs.
#[derive(Clone, Debug)]
pub struct Trace {
    hasher: Hasher,
    events: u64,
    /// Entries that are not hashed yet: long runs of bytes are hashed several times as fast.
    pending: Vec<u8>,
    /// Entries that are also kept as text.
    shown: Range<u64>,
    lines: Vec<String>,
    timeline: Option<Timeline>,
    /// Whether entries are only counted.
    is_off: bool,
}

impl Default for Trace {
    fn default() -> Self {
        Self::new()
    }
}

impl Trace {
    /// An empty trace.
    #[must_use]
    pub fn new() -> Self {
        Self {
            hasher: Hasher::new("mesh-node trace v1"),
            events: 0,
            pending: Vec::new(),
            shown: 0..0,
            lines: Vec::new(),
            timeline: None,
            is_off: false,
        }
    }

    /// A trace that counts its entries and digests nothing: for measuring what digests cost.
    #[must_use]
    pub fn off() -> Self {
        Self {
            is_off: true,
            ..Self::new()
        }
    }

    /// Adds one event of one actor on one node.
    pub fn add(
        &mut self,
        now: Now,
        node: u32,
        who: Address,
        incarnation: Incarnation,
        event: &TraceEvent,
    ) {
        self.note(now, node, who, event);
        self.entry(&(now, node, who, incarnation, event));
    }

    /// Adds the input of the next step: the same entry as that of the event.
    pub fn add_step(
        &mut self,
        now: Now,
        node: u32,
        who: Address,
        incarnation: Incarnation,
        input: &StepInput,
    ) {
        self.note(now, node, who, input);
        // Its variants have the numbers and the names of the events.
        self.entry(&(now, node, who, incarnation, input));
    }

    fn note(&mut self, now: Now, node: u32, who: Address, event: &dyn fmt::Debug) {
        if let Some(timeline) = &mut self.timeline {
            timeline.note(now, node, who, event);
        }
    }

    /// Keeps these events from now on, a line each. `ids` are those of the nodes, as events show
    /// them.
    pub fn follow(&mut self, wanted: Wanted, ids: Vec<String>) {
        let lines = Vec::new();
        self.timeline = Some(Timeline { wanted, ids, lines });
    }

    /// The lines of the timeline since this was last asked.
    pub fn take_timeline(&mut self) -> Vec<String> {
        let lines = self.timeline.as_mut().map(|timeline| &mut timeline.lines);
        lines.map(std::mem::take).unwrap_or_default()
    }

    /// Adds an entry, whose encoding tells where it ends.
    fn entry(&mut self, entry: &(impl Serialize + fmt::Debug)) {
        if self.shown.contains(&self.events) {
            self.lines.push(format!("{entry:?}"));
        }
        self.events += 1;
        if self.is_off {
            return;
        }
        let begun = self.pending.len();
        if postcard::serialize_with_flavor(entry, Behind(&mut self.pending)).is_err() {
            self.pending.truncate(begun);
        }
        if self.pending.len() >= PENDING_BYTES {
            self.hasher.part(&self.pending);
            self.pending.clear();
        }
    }

    /// Keeps these events as text, counted from 0, so that two runs can be compared by eye.
    pub fn show(&mut self, events: Range<u64>) {
        self.shown = events;
    }

    /// The text of the events that are kept.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// How many events were added.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// The digest of all of them, in order.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut hasher = self.hasher.clone();
        hasher.part(&self.pending);
        hasher.finish()
    }
}

/// Appends to the vector: ids are written byte by byte, and most of a trace is ids.
struct Behind<'a>(&'a mut Vec<u8>);

impl Flavor for Behind<'_> {
    type Output = ();

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Bytes that are hashed at once: 64 of the hash's own chunks.
const PENDING_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests;
