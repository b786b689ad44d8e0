//! A device's slots rotate fairly between origins, and a draining node starts no jobs.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use kernel::TraceEvent;
use messages::inference_worker::Input;
use messages::ports::engine::Command;
use messages::{Address, JobId, Message, NodeId, scheduler};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Jobs(BTreeMap<(NodeIndex, Address), Worker>);

#[derive(Default)]
struct Worker {
    is_draining: bool,
    /// The origin of each started job, in order.
    begun: Vec<NodeId>,
    /// For each waiting job, the number of jobs started before it arrived.
    arrivals: BTreeMap<JobId, usize>,
}

impl Checker for Jobs {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        let Seen::Step(who @ Address::Worker(_), _, event) = seen else {
            return;
        };
        let worker = self.0.entry((at.node, *who)).or_default();
        if let TraceEvent::Start = event {
            *worker = Worker::default();
        } else if let TraceEvent::Message(message) = event
            && let Message::Worker(_, input) = &**message
        {
            worker.is_draining |= *input == Input::Drain;
            if let Input::Job { job, .. } = input {
                worker.arrivals.insert(job.id, worker.begun.len());
            }
        }
        for (_, message) in seen.told() {
            if let Message::Engine(_, Command::Begin(job))
            | Message::Scheduler(_, scheduler::Input::Worker(Command::Begin(job))) = message
                && let Err(sentence) = worker.begin(job.id)
            {
                found.report(at.node, sentence);
            }
        }
    }
}

impl Worker {
    fn begin(&mut self, job: JobId) -> Result<(), &'static str> {
        let arrival = self.arrivals.remove(&job).unwrap_or(self.begun.len());
        let meanwhile = self.begun[arrival..].iter().rev();
        let mut others = Vec::from_iter(meanwhile.take_while(|it| **it != job.origin).copied());
        others.sort_unstable();
        self.begun.push(job.origin);
        if others.windows(2).any(|it| it[0] == it[1]) {
            Err("an origin gets two slots while another waits for one")
        } else if self.is_draining {
            Err("it begins a job although it leaves")
        } else {
            Ok(())
        }
    }
}
