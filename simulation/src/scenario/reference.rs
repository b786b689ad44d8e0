//! The reference model: what should happen in a mesh whose faults are few and far between.
//!
//! A run alternates between faults and moments of rest. At rest, each node's state follows from the
//! disks, the power and the paths, whichever actors have crashed on the way: `status.rs` and
//! `features.rs` compare. That state, and the faults since, then decide which requests must be
//! answered: `causes.rs`.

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
use causes::{Request, Rest};
use excuses::Since;
use features::Promises;
use messages::Micros;

/// A crash that was set up has happened by then.
const FIRST_LOOK: Micros = secs(1);
const LOOK: Micros = millis(900);
/// A node answers a command in less.
const ANSWER: Micros = millis(100);
/// A session pings its peer after a sleep, and waits 2 s for the answer.
const AFTER_SLEEP: Micros = secs(3);
/// A session ends after 17.5 s of silence.
const SILENCE: Micros = secs(19);
/// A job leaves a queue for a free slot within this time.
const QUEUED: Micros = secs(3);
/// A router avoids a provider that has failed for so long, even if it is idle.
const AVOIDED: Micros = secs(10);
/// A request waits 90 s for a sleeping computer, and three minutes for memory.
const REQUESTS: Micros = secs(240);
/// A crashed actor is back, and a model is loaded, well within this time. It is below the intervals
/// of most repairs that would hide a lost message.
const QUICK: Micros = secs(12);
/// A lost peer is dialled every 30 s, and neighbours sync their records once a minute.
const SLOW: Micros = secs(150);

#[derive(Debug, Default)]
pub(crate) struct Reference {
    /// The last moment of rest.
    rest: Option<Rest>,
    since: Since,
    promises: Promises,
    /// When the last episode with a fault was over.
    struck: Time,
    /// The requests that had to be answered.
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
        }
    }
}

impl Run<'_> {
    pub(super) fn note(&mut self, fault: &Fault) {
        self.reference.promises.note(fault, &self.mesh);
        self.reference.since.note(fault, &self.mesh);
    }

    /// Waits until nothing differs. Returns what still does after this time.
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
            self.mesh.run_for(LOOK);
        }
    }

    /// Waits until the nodes that have woken, and then all, have given up their dead peers.
    fn await_dead_peers(&mut self) -> Vec<String> {
        let woken = self.reference.since.woken.clone();
        let all = (0..self.mesh.world.nodes.len()).collect();
        let mut failures = Vec::new();
        for (limit, nodes) in [(AFTER_SLEEP, woken), (SILENCE, all)] {
            let dead = |mesh: &Mesh| {
                Vec::from_iter(nodes.iter().flat_map(|it| status::dead_peers(mesh, *it)))
            };
            self.mesh.look_until(limit, LOOK, |it| dead(it).is_empty());
            failures.extend(
                dead(&self.mesh)
                    .iter()
                    .map(|it| format!("after {limit}, {it}")),
            );
        }
        failures
    }

    /// Waits until all requests are over. None waits in a queue for long while a device is idle.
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
            && plan.net.releases.is_empty()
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

    /// Lets the mesh come to rest. Returns what differs from the model.
    pub(crate) fn settle(&mut self) -> Vec<String> {
        self.mesh.run_for(FIRST_LOOK);
        self.mesh.disarm();
        let mut failures = self.await_dead_peers();
        failures.extend(self.await_requests());
        failures.extend(self.reference.unexplained(&self.mesh));
        let is_quick = self.reference.rest.is_some() && !self.reference.since.is_slow;
        let limit = if is_quick { QUICK } else { SLOW };
        failures.extend(self.await_agreement(limit, Reference::differences));
        // Only the next sync repairs a lost broadcast.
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
        self.mesh.ask_for_limits();
        self.mesh.run_for(ANSWER);
        failures.extend(features::limit_differences(&self.mesh));
        let reference = &mut self.reference;
        reference.rest = Some(Rest::new(&self.mesh, reference));
        if std::mem::take(&mut reference.since).faults > 0 {
            reference.struck = self.mesh.time();
        }
        self.mesh.forget_notes();
        failures
    }
}
