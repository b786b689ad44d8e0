//! No person, computer or key starves in a device's queue, and a draining node starts no jobs.
//! Background jobs never run beside others.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use kernel::TraceEvent;
use messages::inference_worker::Input;
use messages::ports::engine::{Command, Event};
use messages::{Address, Digest, Job, JobId, Message, scheduler};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Jobs(BTreeMap<(NodeIndex, Address), Worker>);

/// A person, a computer and a key.
type Party = [Digest; 3];

#[derive(Default)]
struct Worker {
    is_draining: bool,
    /// Each started job's party, with the parties of the jobs that were running then.
    begun: Vec<(Party, Vec<Party>)>,
    running: BTreeMap<JobId, Party>,
    /// Whether the last job to start was a background job.
    is_background: bool,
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
            } else if let Input::Engine(Event::Failed { .. }) = input {
                worker.running.clear();
            }
        }
        for (_, message) in seen.told() {
            if let Message::Engine(_, command)
            | Message::Scheduler(_, scheduler::Input::Worker(command)) = message
                && let Err(sentence) = worker.on_command(command)
            {
                found.report(at.node, sentence);
            }
        }
    }
}

impl Worker {
    fn on_command(&mut self, command: &Command) -> Result<(), &'static str> {
        if let Command::Begin(job) = command {
            return self.begin(job);
        } else if let Command::End(job) = command {
            self.running.remove(job);
        } else if *command == Command::Attach {
            self.running.clear();
        }
        Ok(())
    }

    fn begin(&mut self, job: &Job) -> Result<(), &'static str> {
        let origin = Digest(job.id.origin.0);
        let party = [job.options.person.unwrap_or(origin), origin, job.tenant];
        let arrival = self.arrivals.remove(&job.id).unwrap_or(self.begun.len());
        let is_starved = (1..=party.len()).any(|depth| self.is_starved(&party[..depth], arrival));
        (self.begun).push((party, self.running.values().copied().collect()));
        let is_background = job.options.scope.is_background;
        let is_mixed = !self.running.is_empty() && self.is_background != is_background;
        self.is_background = is_background;
        self.running.insert(job.id, party);
        if is_starved {
            Err("a person, computer or key gets two slots while another waits for one")
        } else if is_mixed {
            Err("a background job runs beside a foreground job")
        } else if self.is_draining {
            Err("it begins a job although it leaves")
        } else {
            Ok(())
        }
    }

    /// Whether a rival that held more slots went first, or one went twice while `own` held none.
    fn is_starved(&self, own: &[Digest], arrival: usize) -> bool {
        let (parent, mut passed) = (&own[..own.len() - 1], Vec::new());
        for (party, running) in &self.begun[arrival..] {
            let held = |who| running.iter().filter(|it| it.starts_with(who)).count();
            let rival = &party[..own.len()];
            if rival == own {
                passed.clear();
            } else if rival.starts_with(parent) {
                if held(rival) > held(own) || passed.contains(&rival) {
                    return true;
                }
                passed.extend((held(own) == 0).then_some(rival));
            }
        }
        false
    }
}
