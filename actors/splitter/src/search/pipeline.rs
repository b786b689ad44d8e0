//! Pipelines the engine's passes through the stages. Each stage computes one pass at a time, and
//! starts the next while the following stage processes its output.
//!
//! Rows return to the owner between stages, so helpers need no direct connections and the owner
//! validates every result.

use super::Loss;
use bytes::Bytes;
use messages::splitter::{Computed, Pass};
use messages::wire::stage::{Call, Change, PIECE_BYTES, Reply, ToHelper};
use messages::{Audience, List, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Pipeline {
    row_bytes: usize,
    slots: u32,
    /// Helpers in layer order. Empty while one is missing.
    order: Vec<NodeId>,
    /// State of each helper that has been sent a call.
    lanes: BTreeMap<NodeId, Lane>,
    /// Passes in flight, oldest first.
    flights: VecDeque<Flight>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Lane {
    reply: Option<Incoming>,
    /// Whether it may have applied passes that were restarted. Changes must not be applied twice.
    needs_reset: bool,
}

/// A helper's outstanding reply.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Incoming {
    rows: Vec<u8>,
    expected: usize,
    /// Whether a pass is waiting for it.
    is_wanted: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Flight {
    pass: Pass,
    /// The number of stages completed.
    passed: usize,
    /// The latest stage's result. After a failure, later stages receive only the cache changes.
    result: Computed,
}

impl Flight {
    fn new(pass: Pass) -> Self {
        let (rows, end) = (pass.rows.clone(), Reply::Done);
        Self {
            pass,
            passed: 0,
            result: Computed { rows, end },
        }
    }

    /// The input for its next stage.
    fn next(&self, is_last: bool) -> Pass {
        let mut pass = self.pass.clone();
        pass.rows = self.result.rows.clone();
        pass.call.is_replay &= is_last;
        if self.result.end != Reply::Done {
            (pass.call.tokens, pass.picture) = (List::new(), None);
        }
        pass
    }
}

impl Pipeline {
    pub(super) const fn new(width: u32, slots: u32) -> Self {
        Self {
            row_bytes: (width as usize).saturating_mul(4),
            slots,
            order: Vec::new(),
            lanes: BTreeMap::new(),
            flights: VecDeque::new(),
        }
    }

    pub(super) const fn is_running(&self) -> bool {
        !self.order.is_empty()
    }

    pub(super) fn is_awaited(&self) -> bool {
        !self.flights.is_empty()
    }

    pub(super) fn add(&mut self, pass: Pass) {
        self.flights.push_back(Flight::new(pass));
    }

    pub(super) fn narrow(&mut self, audience: &Audience) {
        for flight in &mut self.flights {
            flight.pass.audience.narrow(audience);
        }
    }

    pub(super) fn audience(&self) -> Audience {
        Audience::common(self.flights.iter().map(|it| &it.pass.audience))
    }

    pub(super) fn start(&mut self, order: Vec<NodeId>) {
        self.order = order;
    }

    /// Removes a lost helper. All passes restart once the chain is rebuilt.
    pub(super) fn stop(&mut self, gone: NodeId) {
        self.order.clear();
        self.lanes.remove(&gone);
        for lane in self.lanes.values_mut() {
            lane.needs_reset = true;
            lane.reply.iter_mut().for_each(|it| it.is_wanted = false);
        }
        let passes = self.flights.drain(..).map(|flight| flight.pass);
        self.flights = passes.map(Flight::new).collect();
    }

    /// Returns the frames to send to each idle stage that has work.
    pub(super) fn take_calls(&mut self) -> Vec<(NodeId, Vec<ToHelper>)> {
        let mut calls = Vec::new();
        for (at, node) in self.order.iter().enumerate() {
            let lane = self.lanes.entry(*node).or_default();
            let flight = self.flights.iter().find(|flight| flight.passed == at);
            let (pass, is_wanted) = match flight {
                _ if lane.reply.is_some() => continue,
                _ if std::mem::take(&mut lane.needs_reset) => (reset(self.slots), false),
                Some(flight) => (flight.next(at + 1 == self.order.len()), true),
                None => continue,
            };
            let rows = if pass.call.is_replay { 0 } else { pass.count() };
            lane.reply = Some(Incoming {
                rows: Vec::new(),
                expected: rows.saturating_mul(self.row_bytes),
                is_wanted,
            });
            calls.push((*node, frames(pass)));
        }
        calls
    }

    /// Handles part of a helper's reply. Returns true if the reply is complete.
    pub(super) fn on_reply(&mut self, node: NodeId, part: Reply) -> Result<bool, Loss> {
        let lane = self.lanes.get_mut(&node).ok_or(Loss::OutOfTurn)?;
        let incoming = lane.reply.as_mut().ok_or(Loss::OutOfTurn)?;
        let Some(result) = incoming.add(part)? else {
            return Ok(false);
        };
        let is_wanted = lane.reply.take().is_some_and(|it| it.is_wanted);
        let stage = self.order.iter().position(|it| *it == node);
        let mut flights = self.flights.iter_mut().filter(|_| is_wanted);
        if let Some(flight) = flights.find(|flight| Some(flight.passed) == stage) {
            flight.passed += 1;
            if flight.result.end == Reply::Done {
                flight.result = result;
            }
        }
        Ok(true)
    }

    /// Takes the oldest pass's result if it has completed all stages.
    pub(super) fn take_reply(&mut self) -> Option<Computed> {
        let is_through = |it: &mut Flight| it.passed > 0 && it.passed == self.order.len();
        self.flights.pop_front_if(is_through).map(|it| it.result)
    }
}

impl Incoming {
    /// Returns the result once all rows have arrived and are finite.
    fn add(&mut self, part: Reply) -> Result<Option<Computed>, Loss> {
        match &part {
            Reply::Rows(bytes) if self.rows.len() + bytes.len() <= self.expected => {
                self.rows.extend_from_slice(bytes);
                return Ok(None);
            }
            Reply::Done if self.rows.len() == self.expected => {
                let (numbers, _) = self.rows.as_chunks();
                if !numbers.iter().all(|it| f32::from_le_bytes(*it).is_finite()) {
                    return Err(Loss::NotFinite);
                }
            }
            Reply::Behind(_) | Reply::Full if self.rows.is_empty() => {}
            Reply::Rows(_) | Reply::Done | Reply::Behind(_) | Reply::Full => {
                return Err(Loss::WrongRows);
            }
        }
        let rows = Bytes::from(std::mem::take(&mut self.rows));
        Ok(Some(Computed { rows, end: part }))
    }
}

/// A pass that clears all sequences.
fn reset(slots: u32) -> Pass {
    let slots = (0..).take(slots as usize);
    Pass::from(Call {
        changes: List::truncated(slots.map(|slot| Change::Keep { slot, count: 0 })),
        ..Call::default()
    })
}

fn frames(pass: Pass) -> Vec<ToHelper> {
    let pieces = pass.rows.chunks(PIECE_BYTES);
    let pieces = pieces.map(|piece| ToHelper::Rows(pass.rows.slice_ref(piece)));
    let picture = pass.picture.map(ToHelper::Picture);
    let call = ToHelper::Call(pass.call);
    pieces.chain(picture).chain([call]).collect()
}
