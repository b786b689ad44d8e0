//! The reference model: what should happen in a mesh whose faults are few and far between.
//!
//! A run alternates between faults and moments of rest. At rest, each node's state follows from the
//! disks, the power and the paths alone, whatever has crashed on the way: `status.rs` and
//! `features.rs` compare. That state, and the faults since, then decide which requests must be
//! answered: `causes.rs`.

mod causes;
mod excuses;
mod facts;
mod features;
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

    pub(super) fn note_request(&mut self, client: ClientId, part: &AskPart, at: Time) {
        if self.rest.is_some() {
            self.since.requests.push(Request::new(client, part, at));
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

    /// Lets the mesh come to rest. Returns what differs from the model.
    pub(crate) fn settle(&mut self) -> Vec<String> {
        self.mesh.run_for(FIRST_LOOK);
        self.mesh.disarm();
        let requests = &self.reference.since.requests;
        self.mesh.look_until(REQUESTS, ANSWER, |mesh| {
            requests.iter().all(|it| it.is_over(mesh))
        });
        let mut failures = self.reference.unexplained(&self.mesh);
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
        self.mesh.ask_for_limits();
        self.mesh.run_for(ANSWER);
        let reference = &mut self.reference;
        reference.rest = Some(Rest::new(&self.mesh, reference));
        reference.since = Since::default();
        self.mesh.forget_notes();
        failures
    }
}
