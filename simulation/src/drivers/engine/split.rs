//! Split model support: each step waits for a row of activations from the helpers.
//!
//! All jobs share one sequence, which grows by one token per step.

use super::{CHUNK_US, Engine, Work};
use crate::drivers::DriverOut;
use crate::event::Time;
use kernel::Signal;
use messages::ports::engine::{Command, Event};
use messages::splitter::{Audiences, Input, Model, Pass, Run, Update};
use messages::unserved::Unserved;
use messages::wire::stage::{Call, Change, Reply, TOKENS_MAX, Token as Read};
use messages::{Address, JobId, List, Message, NetworkId, NodeId, Token};
use std::collections::VecDeque;

/// The sequence resets at this length, so a replay takes at most two calls.
const SEQUENCE_MAX: u32 = 1_000;
/// Delay before retrying the splitter.
const RETRY_US: Time = 1_000_000;

#[derive(Debug)]
pub(super) struct Split {
    model: Model,
    /// `None` between runs.
    run: Option<Token>,
    /// The only network allowed to use the model. Sent again when the worker restarts.
    network: Option<NetworkId>,
    /// The pass in flight.
    call: Option<Pass>,
    audiences: Audiences,
    /// The `End` commands that a real engine would read only after its current step.
    ends: usize,
    pub(super) helpers: Vec<NodeId>,
    length: u32,
    /// Steps waiting for their rows.
    steps: VecDeque<Vec<JobId>>,
    is_beating: bool,
}

impl Split {
    pub(super) fn new(model: Model) -> Self {
        Self {
            model,
            run: None,
            network: None,
            call: None,
            audiences: Audiences::default(),
            ends: 0,
            helpers: Vec::new(),
            length: 0,
            steps: VecDeque::new(),
            is_beating: false,
        }
    }

    pub(super) const fn is_helped(&self) -> bool {
        self.model.has_served
    }

    /// Builds the next step's call, or a replay if the helper is missing tokens.
    fn next_call(&mut self, helper_has: u32) -> Call {
        if helper_has >= SEQUENCE_MAX {
            self.length = 0;
        }
        // Stages upstream of a lagging stage have processed more tokens than it has.
        let helper_has = helper_has.min(self.length);
        let (slot, count) = (0, helper_has);
        let changes = List::truncated([Change::Keep { slot, count }]);
        let is_replay = helper_has < self.length;
        let positions = if is_replay {
            helper_has..self.length
        } else {
            self.length..self.length + 1
        };
        let read = |position| Read {
            id: position,
            slot: 0,
            position,
            ends_batch: true,
        };
        Call {
            changes,
            tokens: List::truncated(positions.take(TOKENS_MAX).map(read)),
            is_replay,
        }
    }
}

impl Engine {
    /// Resets the split state when a worker attaches, since pending work is discarded.
    pub(super) fn attach_split(&mut self, out: &mut DriverOut) {
        if let Some(network) = self.split.as_ref().and_then(|split| split.network) {
            self.event(Event::Network(network), out);
        }
        if let Some(split) = &mut self.split {
            split.steps.clear();
            (split.audiences, split.ends) = (Audiences::default(), 0);
            split.is_beating = false;
        }
        self.ensure_run(out);
    }

    pub(super) fn track_audiences(&mut self, command: &Command, out: &mut DriverOut) {
        let Some(split) = &mut self.split else { return };
        let left = (split.audiences).on_command(command, split.helpers.iter().copied());
        if !matches!(command, Command::End(_)) {
            return;
        }
        let (device, Some((token, call))) = (self.id, split.run.zip(split.call.as_mut())) else {
            return split.audiences.on_ended();
        };
        split.ends += 1;
        if let Some(left) = left.filter(|it| call.audience.narrow(it)) {
            let narrow = Input::Narrow(Run { device, token }, left);
            out.tell(Address::Engine(device), Message::Splitter(narrow));
        }
    }

    pub(super) fn ensure_run(&mut self, out: &mut DriverOut) {
        if self.split.as_ref().is_some_and(|it| it.run.is_none()) {
            self.begin_run(out);
        }
    }

    fn begin_run(&mut self, out: &mut DriverOut) {
        let Some(split) = &mut self.split else { return };
        self.ticks += 1;
        let (device, token) = (self.id, *split.run.insert(Token(self.ticks)));
        let (run, me) = (Run { device, token }, Address::Engine(device));
        out.watch(me, Address::Splitter);
        out.tell(
            me,
            Message::Splitter(Input::Begin(run, split.model.clone().into())),
        );
        if let Some(call) = split.call.clone() {
            out.tell(me, Message::Splitter(Input::Pass(run, call)));
        }
    }

    /// Finishes the step once the helpers reply, or immediately if the model is not split.
    pub(super) fn step_when_helped(&mut self, jobs: Vec<JobId>, out: &mut DriverOut) {
        let Some(split) = self.split.as_mut().filter(|it| it.is_helped()) else {
            return self.finish_step(jobs, out);
        };
        split.steps.push_back(jobs);
        let length = split.length;
        if split.call.is_none() {
            self.call(length, out);
        }
    }

    fn call(&mut self, helper_has: u32, out: &mut DriverOut) {
        let Some(split) = self.split.as_mut().filter(|it| !it.steps.is_empty()) else {
            return;
        };
        let (device, Some(token)) = (self.id, split.run) else {
            return;
        };
        let call = Pass {
            audience: split.audiences.common(),
            ..split.next_call(helper_has).into()
        };
        split.call = Some(call.clone());
        let call = Message::Splitter(Input::Pass(Run { device, token }, call));
        out.tell(Address::Engine(device), call);
        if !std::mem::replace(&mut split.is_beating, true) {
            self.later(CHUNK_US, Work::Beat, out);
        }
    }

    /// Sends heartbeats to the worker while waiting for a helper.
    pub(super) fn beat(&mut self, out: &mut DriverOut) {
        let Some(split) = &mut self.split else { return };
        split.is_beating = split.call.is_some();
        if split.is_beating {
            self.chunks += 1;
            self.event(Event::Beacon { steps: self.chunks }, out);
            self.later(CHUNK_US, Work::Beat, out);
        }
    }

    pub(super) fn on_update(&mut self, token: Token, update: Update, out: &mut DriverOut) {
        let Some(split) = self.split.as_mut().filter(|it| it.run == Some(token)) else {
            let end = Input::End(Run {
                device: self.id,
                token,
            });
            return out.tell(Address::Engine(self.id), Message::Splitter(end));
        };
        match update {
            Update::Lost(_) => {}
            Update::Network(network) => {
                split.network = Some(network);
                self.event(Event::Network(network), out);
            }
            Update::Waits(why) => self.event(Event::Failed { why }, out),
            Update::Planned(planned) => split.model.plan = Some(planned.plan),
            Update::Helped { helpers, .. } => {
                split.helpers = helpers.iter().map(|it| it.node).collect();
                split.model.has_served = true;
                self.is_ready(out);
            }
            Update::Reply(reply) => self.on_reply(reply.end, out),
            Update::Alone(why) => self.give_up(why, out),
        }
    }

    fn on_reply(&mut self, end: Reply, out: &mut DriverOut) {
        let Some(split) = &mut self.split else { return };
        let Some(Pass { call, .. }) = split.call.take() else {
            return;
        };
        let read = call.tokens.last().map_or(0, |it| it.position + 1);
        if let Reply::Behind(lengths) = end {
            return self.call(lengths.first().copied().unwrap_or(0), out);
        }
        if !call.is_replay {
            split.length = read;
            if let Some(jobs) = split.steps.pop_front() {
                (0..std::mem::take(&mut split.ends)).for_each(|_| split.audiences.on_ended());
                self.finish_step(jobs, out);
            }
        }
        self.call(read, out);
    }

    fn give_up(&mut self, why: Unserved, out: &mut DriverOut) {
        let Some(split) = &mut self.split else { return };
        if let Some(token) = split.run {
            let end = Input::End(Run {
                device: self.id,
                token,
            });
            out.tell(Address::Engine(self.id), Message::Splitter(end));
        }
        *split = Split::new(Model {
            plan: None,
            has_served: false,
            ..split.model.clone()
        });
        self.jobs.clear();
        self.under_way
            .retain(|_, work| matches!(work, Work::Resume));
        self.event(Event::Failed { why }, out);
        self.later(RETRY_US, Work::Split, out);
    }

    pub(crate) fn signal(&mut self, signal: &Signal, out: &mut DriverOut) {
        if self.split.as_ref().is_none_or(|it| it.run.is_none()) {
            return;
        }
        let is_vital = |it: &Message| {
            matches!(
                it,
                Message::Splitter(Input::Begin(..) | Input::Pass(..) | Input::Narrow(..))
            )
        };
        match signal {
            Signal::Down { why, .. } if why.is_crash() => self.begin_run(out),
            Signal::Down { .. } => self.give_up(Unserved::new("the splitter is not running"), out),
            Signal::Returned { message, .. } if is_vital(message) => {
                self.give_up(Unserved::new("the splitter is busy"), out);
            }
            Signal::Returned { .. } | Signal::Started(_) => {}
        }
    }
}
