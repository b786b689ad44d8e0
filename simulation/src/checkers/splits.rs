//! Checks that an engine receives the correct rows for its call even if helpers fail, and that
//! helpers stay within their lending limits.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::stages::rows_of;
use crate::event::NodeIndex;
use crate::world::World;
use kernel::TraceEvent;
use messages::ports::engine;
use messages::ports::lending_store::Terms;
use messages::ports::stage_runner::{Command, Operation};
use messages::splitter::{Input, Update};
use messages::wire::stage::{Call, Reply};
use messages::{Message, Token, stage_host};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Splits {
    /// Each engine's pending call and its run.
    calls: BTreeMap<NodeIndex, (Token, Call)>,
    /// The number of layers that each node offloads to its helpers.
    layers: BTreeMap<NodeIndex, u32>,
    helpers: BTreeMap<NodeIndex, Helper>,
}

#[derive(Default)]
struct Helper {
    /// The last terms sent to its stage host.
    terms: Option<Terms>,
    /// The highest memory limit so far. A process takes time to exit after the limit is lowered.
    limit: u64,
}

impl Checker for Splits {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        if let Seen::Step(_, _, TraceEvent::Message(message)) = seen
            && let Message::StageHost(stage_host::Input::Terms(terms)) = **message
        {
            let helper = self.helpers.entry(at.node).or_default();
            helper.terms = Some(terms);
            helper.limit = helper.limit.max(terms.memory.unwrap_or(0));
        }
        for (_, message) in seen.told() {
            if let Message::Splitter(Input::Pass(run, pass)) = message {
                self.calls.insert(at.node, (run.token, pass.call.clone()));
            } else if let Message::Engine(_, engine::Command::Split(_, Update::Planned(it))) =
                message
            {
                self.layers.insert(at.node, it.plan.stage.span.end());
            } else if let Message::Engine(_, engine::Command::Split(run, Update::Reply(reply))) =
                message
                && let Some((_, call)) = self.calls.get(&at.node).filter(|it| it.0 == *run)
                && reply.end == Reply::Done
                && !call.is_replay
                && Some(&reply.rows)
                    != self
                        .layers
                        .get(&at.node)
                        .map(|it| rows_of(call, *it))
                        .as_ref()
            {
                found.report(
                    at.node,
                    "its engine gets rows that are not those of its call",
                );
            } else if let Message::StageRunner(Command::Work(_, operation)) = message
                && let Operation::Load { .. } | Operation::Call(_) = operation
            {
                let terms = self.helpers.get(&at.node).and_then(|it| it.terms);
                if terms.is_none_or(|it| it.is_held || it.memory.is_none()) {
                    found.report(
                        at.node,
                        "it computes a stage although its user lends nothing",
                    );
                }
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let (Some(helper), Some(boot)) = (self.helpers.get_mut(&node), &world.nodes[node].boot)
        else {
            return;
        };
        if boot.drivers.stages.lent() > helper.limit {
            found.report(node, "its stages take more memory than its user lends");
        }
    }
}
