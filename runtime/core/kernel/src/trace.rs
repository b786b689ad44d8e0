//! Hashes every step of every machine so that two runs can be compared by digest.

use crate::{Effect, Incarnation, Signal, StepInput};
use messages::{Address, Digest, Hasher, Message, Now};
use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;

/// A step or lifecycle event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TraceEvent {
    /// A machine received a message.
    Message(Box<Message>),
    /// A machine received a signal.
    Signal(Signal),
    /// A machine's deadline fired.
    Deadline,
    /// A step's effects, in order.
    Effects(Vec<Effect>),
    /// An incarnation started.
    Start,
    /// An incarnation exited.
    Exit(crate::Exit),
    /// A message was parked until a restart.
    Park(Box<Message>),
    /// A mailbox rejected a message.
    Shed(Box<Message>),
}

/// Selects events for the timeline. An unset field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The node number.
    pub node: Option<u32>,
    /// A case-insensitive address prefix, such as `session`.
    pub actor: Option<String>,
    /// Text to search for. `1-8` matches requests with that id, and `2/1-8` only node 2's.
    pub text: Option<String>,
}

/// The filter and the lines that matched it.
#[derive(Clone, Debug)]
struct Timeline {
    wanted: Wanted,
    /// Each node's id as printed in events. Lines show the node number instead.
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

    /// Whether an event on `node` matches the text filter.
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
            // A job id includes its origin node. Any other request id is local.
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

/// Converts an id such as `1-8` to its form in events.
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

/// A running digest of events. Identical runs have identical digests.
#[derive(Clone, Debug)]
pub struct Trace {
    hasher: Hasher,
    events: u64,
    /// Entries buffered for hashing, which is several times faster on large inputs.
    pending: Vec<u8>,
    /// The range of entries to also keep as text.
    shown: Range<u64>,
    lines: Vec<String>,
    timeline: Option<Timeline>,
    /// Whether to count entries without hashing them.
    is_off: bool,
}

impl Default for Trace {
    fn default() -> Self {
        Self::new()
    }
}

impl Trace {
    /// Creates an empty trace.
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

    /// Creates a trace that only counts entries, for measuring the cost of hashing.
    #[must_use]
    pub fn off() -> Self {
        Self {
            is_off: true,
            ..Self::new()
        }
    }

    /// Records an actor's event.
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

    /// Records a step's input. Produces the same entry as the corresponding event.
    pub fn add_step(
        &mut self,
        now: Now,
        node: u32,
        who: Address,
        incarnation: Incarnation,
        input: &StepInput,
    ) {
        self.note(now, node, who, input);
        // `StepInput` variants have the same indices and names as in `TraceEvent`.
        self.entry(&(now, node, who, incarnation, input));
    }

    fn note(&mut self, now: Now, node: u32, who: Address, event: &dyn fmt::Debug) {
        if let Some(timeline) = &mut self.timeline {
            timeline.note(now, node, who, event);
        }
    }

    /// Starts logging matching events, one per line. `ids` are the node ids as printed in events.
    pub fn follow(&mut self, wanted: Wanted, ids: Vec<String>) {
        let lines = Vec::new();
        self.timeline = Some(Timeline { wanted, ids, lines });
    }

    /// Drains the timeline lines logged since the last call.
    pub fn take_timeline(&mut self) -> Vec<String> {
        let lines = self.timeline.as_mut().map(|timeline| &mut timeline.lines);
        lines.map(std::mem::take).unwrap_or_default()
    }

    /// Appends an entry. The encoding is self-delimiting.
    fn entry(&mut self, entry: &(impl Serialize + fmt::Debug)) {
        if self.shown.contains(&self.events) {
            self.lines.push(format!("{entry:?}"));
        }
        self.events += 1;
        if self.is_off {
            return;
        }
        let begun = self.pending.len();
        if postcard::serialize_with_flavor(entry, Appender(&mut self.pending)).is_err() {
            self.pending.truncate(begun);
        }
        if self.pending.len() >= PENDING_BYTES {
            self.hasher.part(&self.pending);
            self.pending.clear();
        }
    }

    /// Keeps this zero-based range of events as text, for comparing two runs by eye.
    pub fn show(&mut self, events: Range<u64>) {
        self.shown = events;
    }

    /// The events kept as text.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// The number of recorded events.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// The digest of all events so far.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut hasher = self.hasher.clone();
        hasher.part(&self.pending);
        hasher.finish()
    }
}

/// Appends to a vector. Ids are serialised byte by byte and make up most of a trace.
struct Appender<'a>(&'a mut Vec<u8>);

impl Flavor for Appender<'_> {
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

/// Hash batch size: 64 of the hash function's chunks.
const PENDING_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests;
