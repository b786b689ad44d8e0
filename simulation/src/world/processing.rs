//! Mailbox processing: selects each actor's next input and models its processing time.
//!
//! When processing takes time, the input is selected at the start, and all results, including the
//! machine's state change, are applied at the end. An actor that dies in between has not processed
//! the input. A deadline that expires while messages are queued is processed after them, as in a
//! real mailbox.

use super::World;
use crate::event::{Instance, NodeIndex, Occurrence, Time};
use crate::node::Mailbox;
use kernel::{Exit, Mail, Mono, StepInput};

impl World {
    /// Processes a mailbox's next input.
    pub(super) fn process(&mut self, node: NodeIndex, instance: Instance) {
        let (who, _) = instance;
        self.mailbox_changes(node, who);
        let Some(mailbox) = self.mailbox(node, instance) else {
            return;
        };
        mailbox.scheduled = false;
        let is_due = mailbox.take_deadline();
        let mail = if is_due { None } else { mailbox.take() };
        // From here on, an input that enters an empty mailbox schedules its own step.
        let goes_on = mailbox.has_next() || mailbox.draining;
        match mail {
            None if is_due => self.deadline(node, instance),
            None => return,
            Some(mail) if who.profile().is_driver => self.drive_mail(node, who, mail),
            Some(Mail::Message(message)) => {
                self.machine_step(node, instance, StepInput::Message(message));
            }
            Some(Mail::Signal(signal)) => {
                self.machine_step(node, instance, StepInput::Signal(signal));
            }
        }
        if goes_on && let Some(mailbox) = self.mailbox(node, instance) {
            if mailbox.has_next() {
                self.schedule_step(node, instance);
            } else if mailbox.draining {
                // The mailbox has drained, so complete the stop.
                if let Some(boot) = &mut self.nodes[node].boot {
                    boot.executor.halt(instance);
                }
                self.exited(node, instance, Exit::Stopped);
            }
        }
    }

    pub(super) fn wake(&mut self, node: NodeIndex, instance: Instance, at: Mono) {
        let now = self.now(node).mono;
        let takes_time = self.takes_time(node);
        let Some(mailbox) = self.mailbox(node, instance) else {
            return;
        };
        if mailbox.armed != Some(at) {
            return;
        }
        // Most deadlines have been postponed since the wakeup was scheduled.
        mailbox.armed = mailbox.deadline.filter(|deadline| *deadline > now);
        if let Some(later) = mailbox.armed {
            let at = self.nodes[node].time_of(later);
            self.schedule(at, node, Occurrence::Wake(instance, later));
        } else if mailbox.deadline.is_some() {
            match takes_time {
                true => {
                    mailbox.wake();
                    self.schedule_step(node, instance);
                }
                false => self.machine_step(node, instance, StepInput::Deadline),
            }
        }
    }

    /// Fires a machine's deadline if it is due.
    fn deadline(&mut self, node: NodeIndex, instance: Instance) {
        let now = self.now(node).mono;
        let mailbox = self.mailbox(node, instance);
        let due = mailbox.and_then(|mailbox| mailbox.deadline);
        if due.is_some_and(|due| due <= now) {
            self.machine_step(node, instance, StepInput::Deadline);
        } else {
            self.arm_for(node, instance, due, now);
        }
    }

    /// Ensures that a wakeup is scheduled no later than the machine's deadline.
    pub(super) fn arm_for(
        &mut self,
        node: NodeIndex,
        instance: Instance,
        deadline: Option<Mono>,
        now: Mono,
    ) {
        let Some(mailbox) = self.mailbox(node, instance) else {
            return;
        };
        mailbox.deadline = deadline;
        let Some(deadline) = deadline else {
            return;
        };
        // A deadline that is already queued is rechecked when it is processed.
        let is_coming = mailbox.woken.is_some() && deadline <= now;
        if !is_coming && mailbox.armed.is_none_or(|armed| deadline < armed) {
            mailbox.armed = Some(deadline);
            let at = self.nodes[node].time_of(deadline.max(now));
            self.schedule(at, node, Occurrence::Wake(instance, deadline));
        }
    }

    /// Reschedules all of a node's wakeups after its clock rate changes.
    pub(crate) fn arm_all(&mut self, node: NodeIndex) {
        let now = self.now(node).mono;
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        let armed = boot.mailboxes.walk_mut().filter_map(|(who, mailbox)| {
            let instance = (who, mailbox.incarnation);
            mailbox.armed.take().map(|_| (instance, mailbox.deadline))
        });
        for (instance, deadline) in armed.collect::<Vec<_>>() {
            self.arm_for(node, instance, deadline, now);
        }
        self.act(node, Vec::new());
    }

    /// Schedules a mailbox's next step, unless one is already scheduled.
    pub(super) fn schedule_step(&mut self, node: NodeIndex, instance: Instance) {
        let takes_time = self.takes_time(node);
        let mailbox = self.mailbox(node, instance);
        if let Some(class) = mailbox.and_then(|mailbox| mailbox.call(takes_time)) {
            let cost = self
                .plan
                .costs
                .of_input(instance.0, class, &mut self.cost_rng);
            let at = self.time + cost + self.late(node);
            self.schedule(at, node, Occurrence::Step(instance));
        }
    }

    fn takes_time(&self, node: NodeIndex) -> bool {
        self.plan.costs.any() || self.busy.contains_key(&node)
    }

    /// Returns the delay until a busy node's next time slice. It runs a tenth of the time.
    fn late(&self, node: NodeIndex) -> Time {
        let Some(round) = self.busy.get(&node) else {
            return 0;
        };
        match self.time % round {
            into if into < round / RUNS_OF => 0,
            into => round - into,
        }
    }

    fn mailbox(&mut self, node: NodeIndex, (who, incarnation): Instance) -> Option<&mut Mailbox> {
        let boot = self.nodes[node].boot.as_mut()?;
        let mailbox = boot.mailboxes.get_mut(&who)?;
        (mailbox.incarnation == incarnation).then_some(mailbox)
    }
}

/// A busy node runs for `1 / RUNS_OF` of each period.
const RUNS_OF: Time = 10;
