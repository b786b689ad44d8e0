//! Workload for some seeds: a long conversation. It starts before the first fault, while the
//! wasted-work checker applies, and continues during the faults.

use super::plan::{Plan, index, of, one_of};
use super::stage::{Stage, name};
use crate::builder::section;
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::Fault;
use crate::scenario::file::{AskPart, PrefillPart};
use crate::scenario::values::{Span, Who};
use crate::{millis, secs};
use kernel::scripted::BYTES_PER_TOKEN;
use messages::Micros;

/// First prompt length in tokens, and base prefill time per token in microseconds. Longer prompts
/// get faster hardware so that each takes 20 to 35 s: beyond the token timeout, but within a run.
const SIZES: [(usize, u64); 4] = [
    (2_500, 7_000),
    (12_000, 1_000),
    (30_000, 200),
    (100_000, 20),
];
/// The time limit for the turns before the first fault.
const CALM_MAX: Micros = secs(90);
/// Simulating an extra minute is too expensive in larger meshes.
const NODES_MAX: usize = 8;

pub(super) struct Conversation {
    node: usize,
    tokens: usize,
    token: Micros,
    calm_turns: u32,
    has_standby: bool,
    shares_prefill: bool,
    turn: u32,
    /// The number of the most recent request.
    last: Option<u64>,
}

impl Conversation {
    pub(super) fn draw(plan: &Plan) -> Option<Self> {
        let mut draw = section(plan.seed, "conversation");
        let (tokens, token_us) = one_of(&mut draw, &SIZES);
        let is_drawn = of(&mut draw, 250) && plan.nodes <= NODES_MAX;
        is_drawn.then(|| Self {
            node: index(&mut draw, plan.nodes),
            tokens,
            token: Micros(token_us),
            calm_turns: one_of(&mut draw, &[0, 3, 20]),
            has_standby: of(&mut draw, 400),
            shares_prefill: of(&mut draw, 500),
            turn: 0,
            last: None,
        })
    }

    pub(super) fn prefill(&self, plan: &Plan) -> Vec<PrefillPart> {
        let (nodes, token) = (plan.engines.iter().copied(), Span(self.token));
        nodes.map(|node| PrefillPart { node, token }).collect()
    }

    /// Runs the turns before the first fault.
    pub(super) fn begin(&mut self, stage: &mut Stage<'_>) {
        if self.shares_prefill {
            let (node, to) = (Who::Node(self.node), Choice::SharedPrefill(true));
            stage.act(Fault::Set { node, to });
        }
        let end = stage.run.mesh.time() + CALM_MAX.0;
        while self.turn < self.calm_turns && stage.run.mesh.time() < end {
            self.ask(stage);
            stage.wait(millis(500));
        }
        if self.has_standby {
            let node = Who::Node(self.node);
            stage.act(Fault::Standby { node, on: true });
        }
    }

    /// Sends the next turn if the previous one has finished.
    pub(super) fn ask(&mut self, stage: &mut Stage<'_>) {
        let is_waiting = self.last.is_some_and(|last| stage.running(last).is_some());
        if is_waiting || !stage.run.mesh.is_up(self.node) {
            return;
        }
        let number = stage.asked() as u64;
        // A standby needs a long response, but decoding slows down as the context grows.
        let longest = if self.has_standby { 60 } else { 6 };
        stage.ask(AskPart {
            tokens: u32::try_from((720_000 / self.tokens).min(longest)).ok(),
            // Only a new document has enough uncached tokens to share.
            text: Some(if self.shares_prefill {
                u64::from(self.turn / 2)
            } else {
                0
            }),
            prompt: Some(self.tokens * BYTES_PER_TOKEN),
            turn: Some(self.turn),
            ..AskPart::new(name(number), self.node)
        });
        (self.turn, self.last) = (self.turn + 1, Some(number));
    }
}
