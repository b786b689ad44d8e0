//! Message delivery and switchboard actions. Most messages go straight to a live actor's mailbox.
//! Actors and drivers start either immediately or after a delay during which other events can
//! occur.

use super::World;
use crate::event::{Instance, NodeIndex, Occurrence};
use crate::node::Mailbox;
use kernel::{
    Action, Child, Ctx, Effect, Entropy, Exit, How, Incarnation, Mail, Source, TraceEvent,
};
use messages::Message;
use messages::ports::gateway::Command;
use std::mem::{swap, take};
use std::sync::Arc;

impl World {
    /// Sends a message, bypassing the switchboard unless it may need to be parked or returned.
    pub(super) fn post(&mut self, node: NodeIndex, from: Source, message: Message) {
        let to = message.to();
        if let Message::Control(messages::ports::control::Command::Answer { query, answer }) =
            &message
            && let Some(reasons) = &mut self.nodes[node].reasons
        {
            reasons.print(*query, answer);
        }
        self.mailbox_changes(node, to);
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        let incarnation = boot.switchboard.live(to);
        let mailbox = boot.mailboxes.get_mut(&to);
        let Some(mailbox) = mailbox.filter(|mailbox| Some(mailbox.incarnation) == incarnation)
        else {
            return self.ask_switchboard(node, from, Effect::Tell(message));
        };
        let incarnation = mailbox.incarnation;
        match mailbox.enter(Mail::Message(message)) {
            Ok(()) => {
                self.messages += 1;
                self.schedule_step(node, (to, incarnation));
            }
            Err(message) => {
                let mut actions = take(&mut self.spare.actions);
                self.shed(node, from, (to, incarnation), message, &mut actions);
                self.act(node, actions);
            }
        }
    }

    pub(super) fn ask_switchboard(&mut self, node: NodeIndex, from: Source, effect: Effect) {
        let mut actions = take(&mut self.spare.actions);
        if let Some(boot) = &mut self.nodes[node].boot {
            let mut effects = vec![effect];
            boot.switchboard.apply(from, &mut effects, &mut actions);
        }
        self.act(node, actions);
    }

    /// Handles a message rejected by a full mailbox.
    pub(super) fn shed(
        &mut self,
        node: NodeIndex,
        from: Source,
        instance: Instance,
        message: Box<Message>,
        out: &mut Vec<Action>,
    ) {
        if let Message::Gateway(Command::Delta { request, .. }) = &*message {
            self.text_shed.insert((node, *request));
        }
        let now = self.now(node);
        let event = TraceEvent::Shed(message.clone());
        self.trace.add(node, now, instance, &event);
        if let Some(boot) = &mut self.nodes[node].boot {
            boot.switchboard.refused(from, *message, out);
        }
    }

    pub(super) fn act(&mut self, node: NodeIndex, mut actions: Vec<Action>) {
        let mut more = take(&mut self.spare.more);
        while !actions.is_empty() {
            for action in actions.drain(..) {
                self.act_once(node, action, &mut more);
            }
            swap(&mut actions, &mut more);
        }
        (self.spare.actions, self.spare.more) = (actions, more);
        let Some(boot) = &self.nodes[node].boot else {
            return;
        };
        if let Some(deadline) = boot.switchboard.deadline() {
            let at = self.nodes[node].time_of(deadline.at).max(self.time);
            self.schedule(at, node, Occurrence::Restarts);
        }
    }

    fn act_once(&mut self, node: NodeIndex, action: Action, more: &mut Vec<Action>) {
        let now = self.now(node);
        if let Action::Deliver { to, .. } = &action {
            self.mailbox_changes(node, *to);
        }
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        match action {
            Action::Deliver {
                to,
                incarnation,
                from,
                mail,
            } => {
                let mailbox = boot
                    .mailboxes
                    .get_or_insert_with(to, || Mailbox::new(to, incarnation));
                if mailbox.incarnation != incarnation {
                    *mailbox = Mailbox::new(to, incarnation);
                }
                let messages = u64::from(matches!(mail, Mail::Message(_)));
                match mailbox.enter(mail) {
                    Ok(()) => {
                        self.messages += messages;
                        self.schedule_step(node, (to, incarnation));
                    }
                    Err(message) => self.shed(node, from, (to, incarnation), message, more),
                }
            }
            Action::Spawn { child, incarnation } => {
                self.begin_start(node, child, incarnation, more)
            }
            // Still starting: the switchboard will stop the actor once it has started.
            Action::Halt {
                who, incarnation, ..
            } if boot.starting.contains(&(who, incarnation)) => {}
            Action::Halt {
                who,
                incarnation,
                how,
            } => {
                let instance = (who, incarnation);
                if let Some(mailbox) = boot.mailboxes.get_mut(&who)
                    && mailbox.incarnation == incarnation
                    && how == How::Drain
                    && !mailbox.mail.is_empty()
                {
                    mailbox.draining = true;
                    return;
                }
                self.trace
                    .add(node, now, instance, &TraceEvent::Exit(Exit::Stopped));
                boot.executor.halt(instance);
                boot.mailboxes.remove(&who);
                boot.switchboard
                    .exited(now, who, incarnation, Exit::Stopped, more);
            }
            Action::Parked { to, message } => {
                let event = TraceEvent::Park(Box::new(message));
                let instance = (to, Incarnation::default());
                self.trace.add(node, now, instance, &event);
            }
        }
    }

    /// Starts a child, after its simulated start delay if it has one.
    fn begin_start(
        &mut self,
        node: NodeIndex,
        child: Arc<Child>,
        incarnation: Incarnation,
        more: &mut Vec<Action>,
    ) {
        let takes = self.plan.costs.of_start(child.at, &mut self.cost_rng);
        if takes == 0 {
            return self.spawn(node, &child, incarnation, more);
        }
        if let Some(boot) = &mut self.nodes[node].boot {
            boot.starting.insert((child.at, incarnation));
            let at = self.time + takes;
            self.schedule(at, node, Occurrence::Start(child, incarnation));
        }
    }

    /// Completes a delayed start. The switchboard decides whether the child is still needed.
    pub(super) fn start_ended(&mut self, node: NodeIndex, child: &Child, incarnation: Incarnation) {
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        boot.starting.remove(&(child.at, incarnation));
        let mut actions = Vec::new();
        self.spawn(node, child, incarnation, &mut actions);
        self.act(node, actions);
    }

    fn spawn(
        &mut self,
        node: NodeIndex,
        child: &Child,
        incarnation: Incarnation,
        more: &mut Vec<Action>,
    ) {
        let now = self.now(node);
        let at = child.at;
        self.trace
            .add(node, now, (at, incarnation), &TraceEvent::Start);
        if at.profile().is_driver {
            self.renew_driver(node, at, incarnation);
        }
        let place = &mut self.nodes[node];
        let Some(boot) = &mut place.boot else { return };
        let begun = if at.profile().is_driver {
            Ok(())
        } else {
            let mut node_seed = [0; 32];
            node_seed[..8].copy_from_slice(&self.plan.seed.to_le_bytes());
            node_seed[8..16].copy_from_slice(&(node as u64).to_le_bytes());
            let entropy = Entropy::of(&node_seed, at, incarnation);
            let signer = Arc::clone(&place.signer) as _;
            let ctx = Ctx {
                entropy,
                signer,
                tree: Some(driver_gossip::tree),
            };
            boot.executor.spawn(child, incarnation, ctx)
        };
        match begun {
            Ok(()) => {
                boot.mailboxes.insert(at, Mailbox::new(at, incarnation));
                boot.switchboard.started(at, incarnation, more);
            }
            Err(exit) => boot.switchboard.exited(now, at, incarnation, exit, more),
        }
    }
}
