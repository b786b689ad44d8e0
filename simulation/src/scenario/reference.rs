//! The reference model: the expected behaviour of a mesh with infrequent faults.
//!
//! A run alternates between injecting faults and settling. Once settled, each node's state is
//! determined by disks, power and paths, regardless of which actors crashed; `status.rs` and
//! `features.rs` check this. `causes.rs` uses that state and any later faults to decide which
//! requests must succeed.

mod accounts;
mod causes;
mod excuses;
mod facts;
mod features;
mod shown;
mod status;
mod switches;

use super::file::AskPart;
use super::file::fault::Fault;
use super::run::Run;
use crate::event::Time;
use crate::{ClientId, Mesh, millis, secs};
use causes::{Baseline, Request};
use excuses::SinceBaseline;
use features::Promises;
use messages::Micros;

/// Time for an armed crash to fire.
const FIRST_POLL: Micros = secs(1);
const POLL_INTERVAL: Micros = millis(900);
/// An upper bound on a node's response time for a command.
const ANSWER: Micros = millis(100);
/// After a sleep, a session pings its peer with a 2 s timeout.
const AFTER_SLEEP: Micros = secs(3);
/// A session ends after 17.5 s of silence.
const SILENCE: Micros = secs(19);
/// Time for a queued job to move to a free slot.
const QUEUED: Micros = secs(3);
/// How long a router avoids a failed provider, even an idle one.
const AVOIDED: Micros = secs(10);
/// A request waits up to 90 s for a sleeping computer, and three minutes for memory.
const REQUESTS: Micros = secs(240);
/// Ample time to restart an actor and load a model, yet shorter than most periodic repairs that
/// would mask a lost message.
const QUICK: Micros = secs(12);
/// A lost peer is redialled every 30 s, and neighbours sync records once a minute.
const SLOW: Micros = secs(150);

#[derive(Debug, Default)]
pub(crate) struct Reference {
    /// The state when the mesh last settled.
    rest: Option<Baseline>,
    since: SinceBaseline,
    promises: Promises,
    /// When the last episode with a fault ended.
    struck: Time,
    /// The number of requests before the mesh first settled.
    early: u64,
    /// The number of requests that were required to succeed.
    pub(crate) covered: u64,
}

impl Reference {
    fn differences(&self, mesh: &Mesh) -> Vec<String> {
        let found = self.status_differences(mesh);
        if found.is_empty() {
            self.feature_differences(mesh)
        } else {
            found
        }
    }

    pub(super) fn note_request(&mut self, client: ClientId, part: &AskPart, mesh: &Mesh) {
        if self.rest.is_some() {
            self.since.requests.push(Request::new(client, part, mesh));
        } else {
            self.early += 1;
        }
    }
}

impl Run<'_> {
    pub(super) fn note(&mut self, fault: &Fault) {
        self.reference.promises.note(fault, &self.mesh);
        self.reference.since.note(fault, &self.mesh);
    }

    /// Waits for the mesh to match the model. Returns the differences left at the timeout.
    fn await_agreement(
        &mut self,
        limit: Micros,
        differences: fn(&Reference, &Mesh) -> Vec<String>,
    ) -> Vec<String> {
        let end = self.mesh.time() + limit.0;
        loop {
            self.mesh.ask_for_status();
            self.mesh.run_for(ANSWER);
            let found = differences(&self.reference, &self.mesh);
            if found.is_empty() || self.mesh.time() >= end {
                let placed = |it| format!("after {limit} of rest, {it}");
                return found.into_iter().map(placed).collect();
            }
            self.mesh.run_for(POLL_INTERVAL);
        }
    }

    /// Waits for resumed nodes, and then all nodes, to drop their dead peers.
    fn await_dead_peers(&mut self) -> Vec<String> {
        let woken = self.reference.since.woken.clone();
        let all = (0..self.mesh.world.nodes.len()).collect();
        let mut failures = Vec::new();
        for (limit, nodes) in [(AFTER_SLEEP, woken), (SILENCE, all)] {
            let dead = |mesh: &Mesh| {
                Vec::from_iter(nodes.iter().flat_map(|it| status::dead_peers(mesh, *it)))
            };
            self.mesh
                .look_until(limit, POLL_INTERVAL, |it| dead(it).is_empty());
            failures.extend(
                dead(&self.mesh)
                    .iter()
                    .map(|it| format!("after {limit}, {it}")),
            );
        }
        failures
    }

    /// Waits for all requests to end. Fails if a job stays queued while a device is idle.
    fn await_requests(&mut self) -> Option<String> {
        let (Reference { rest, since, .. }, mesh) = (&self.reference, &mut self.mesh);
        let plan = &mesh.world.plan;
        let is_forgiven = mesh.time() >= self.reference.struck + AVOIDED.0;
        let may_move = since.faults == 0
            && is_forgiven
            && !since
                .requests
                .iter()
                .any(|it| it.stays_local || it.only.is_some())
            && plan.splits.is_empty();
        let is_open = |it: &usize| may_move && rest.as_ref().is_some_and(|rest| rest.is_open(*it));
        let open = Vec::from_iter((0..mesh.world.nodes.len()).filter(is_open));
        let (end, mut balanced) = (mesh.time() + REQUESTS.0, mesh.time());
        while mesh.time() < end && !since.requests.iter().all(|it| it.is_over(mesh)) {
            mesh.run_for(ANSWER);
            let full = open.iter().find(|it| mesh.queued(**it) > 0);
            match full.zip(open.iter().find(|it| mesh.jobs(**it) == 0)) {
                Some((full, idle)) if mesh.time() > balanced + QUEUED.0 => {
                    return Some(format!(
                        "a job waits at node {full}, and node {idle} is idle"
                    ));
                }
                Some(_) => {}
                None => balanced = mesh.time(),
            }
        }
        None
    }

    /// Lets the mesh settle and returns its differences from the model.
    pub(crate) fn settle(&mut self) -> Vec<String> {
        self.mesh.run_for(FIRST_POLL);
        self.mesh.disarm();
        let mut failures = self.await_dead_peers();
        failures.extend(self.await_requests());
        failures.extend(self.reference.unexplained(&self.mesh));
        let is_quick = self.reference.rest.is_some() && !self.reference.since.is_slow;
        let limit = if is_quick { QUICK } else { SLOW };
        failures.extend(self.await_agreement(limit, Reference::differences));
        // A lost broadcast is only repaired by the next sync.
        if failures.is_empty() && !features::record_differences(&self.mesh).is_empty() {
            failures.extend(self.await_agreement(SLOW, |reference, mesh| {
                [
                    features::record_differences(mesh),
                    reference.differences(mesh),
                ]
                .concat()
            }));
        }
        failures.extend(self.reference.unwanted_packets(&self.mesh));
        failures.extend(self.reference.unwanted_work(&self.mesh));
        let nodes = 0..self.mesh.world.nodes.len();
        let offers = |mesh: &Mesh| Vec::from_iter(nodes.clone().map(|it| mesh.offers(it)));
        let agreed = offers(&self.mesh);
        self.mesh.ask_for_limits();
        self.mesh.run_for(ANSWER);
        failures.extend(features::limit_differences(&self.mesh));
        // A download is offered a moment after it is whole, and its members hear of that later.
        if offers(&self.mesh) != agreed {
            failures.extend(self.await_agreement(limit, Reference::differences));
        }
        let reference = &mut self.reference;
        reference.rest = Some(Baseline::new(&self.mesh, reference));
        if std::mem::take(&mut reference.since).faults > 0 {
            reference.struck = self.mesh.time();
        }
        self.mesh.forget_notes();
        failures
    }
}
