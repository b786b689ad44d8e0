//! Each client request ends exactly once, sends nothing afterwards and never stalls for too long.
//! Its text has no gaps or duplicates.

use super::deadlines::Deadlines;
use super::unbroken::Unbroken;
use super::{Checker, EventContext, Findings, Seen};
use crate::event::{NodeIndex, Time};
use crate::world::World;
use kernel::{Effect, Mail, Signal, TraceEvent};
use messages::{Address, Message, RequestId};
use std::collections::BTreeMap;

/// The allowed delay from a request's deadline to its final message. This takes one input, even on
/// a node that was frozen.
const GRACE_US: Time = 5_000_000;

#[derive(Default)]
pub(super) struct RequestsEndOnce {
    known: BTreeMap<(NodeIndex, RequestId), RequestState>,
    due: Deadlines<RequestId, GRACE_US>,
    /// Requests whose clients may have received data during this event.
    new: Vec<(NodeIndex, RequestId)>,
}

#[derive(Debug, Default)]
struct RequestState {
    /// The expected text, while the response is streaming.
    text: Option<Unbroken>,
    /// The inter-token timeout.
    silence: Time,
    /// The time of the gateway's last message about this request.
    heard: Time,
    /// Whether the request has started. It cannot start on a frozen node.
    begun: bool,
    /// Whether the final message is queued for the gateway.
    told: bool,
    /// Whether the end was reported.
    ended: bool,
    /// The length of the client's text when it read the end of the response.
    read: Option<usize>,
}

impl Checker for RequestsEndOnce {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, _found: &mut Findings) {
        if let Seen::Asked(seed) = seen {
            let due = at.time + seed.silence.0 + GRACE_US;
            let known = RequestState {
                text: Unbroken::of(seed),
                silence: seed.silence.0,
                ..RequestState::default()
            };
            self.known.insert((at.node, seed.request), known);
            self.due.set(due, at.node, seed.request);
        } else if let Seen::HungUp(request) = seen {
            // A disconnected client neither receives nor expects anything.
            self.known.remove(&(at.node, *request));
            self.due.remove(at.node, *request);
        } else if let Seen::Takes(Address::Gateway, mail) = seen {
            let request = request_of(mail);
            self.new.extend(request.map(|it| (at.node, it)));
            if let Some(known) = request.and_then(|it| self.known.get_mut(&(at.node, it))) {
                known.heard = at.time;
            }
        } else if let Seen::Reads(request) = seen {
            self.new.push((at.node, *request));
        } else if matches!(seen, Seen::Dies) {
            self.known.retain(|(node, _), _| *node != at.node);
            self.due.dies(at.node);
        } else if let Seen::Step(Address::Proxy(request), _, TraceEvent::Start) = seen {
            if let Some(known) = self.known.get_mut(&(at.node, *request)) {
                known.begun = true;
            }
        } else if let Seen::Step(Address::Proxy(request), _, TraceEvent::Effects(effects)) = seen {
            if effects.iter().any(is_end)
                && let Some(known) = self.known.get_mut(&(at.node, *request))
            {
                known.told = true;
            }
        } else if let Seen::Thaws(slept) = seen {
            self.due.thaws(at.time, at.node, *slept);
            let mine = self.known.iter_mut().filter(|((of, _), _)| *of == at.node);
            for ((_, request), known) in mine {
                // The node's clock did not advance during that time.
                known.heard += *slept;
                if !known.begun {
                    let due = at.time + known.silence + GRACE_US;
                    self.due.set(due, at.node, *request);
                }
            }
        }
    }

    fn after(&mut self, world: &World, _node: NodeIndex, found: &mut Findings) {
        for (node, request) in std::mem::take(&mut self.new) {
            self.look(world, node, request, found);
        }
        while let Some((node, request)) = self.due.over(world) {
            self.look(world, node, request, found);
            let known = self.known.get(&(node, request));
            let Some(known) = known.filter(|known| !known.ended) else {
                continue;
            };
            let due = known.heard + known.silence + GRACE_US;
            if due > world.time {
                self.due.set(due, node, request);
            } else if known.told && is_behind(world, node) {
                // A gateway with a backlog reports the end late.
                self.due.set(world.time + GRACE_US, node, request);
            } else {
                found.report(node, format!("request {request} is silent for too long"));
            }
        }
    }
}

impl RequestsEndOnce {
    fn look(&mut self, world: &World, node: NodeIndex, request: RequestId, found: &mut Findings) {
        let Some(answer) = world.answer(node, request) else {
            return;
        };
        let Some(known) = self.known.get_mut(&(node, request)) else {
            return;
        };
        if answer.ends > 1 {
            let times = answer.ends;
            found.report(node, format!("request {request} ended {times} times"));
        }
        known.ended |= answer.ends > 0;
        if let Some(text) = &mut known.text
            && let Err(what) = text.compare(answer)
        {
            found.report(node, format!("request {request}: {what}"));
            known.text = None;
        }
        // A slow client may still be reading after everything has been sent.
        let length = answer.text.len();
        match known.read {
            None if !answer.is_open() => {
                known.read = Some(length);
                known.text = None;
            }
            Some(_) if answer.is_open() => {
                found.report(node, format!("request {request} began again after its end"));
            }
            Some(read) if read != length => {
                let what = format!("request {request} was sent text after its end");
                found.report(node, what);
            }
            Some(_) | None => {}
        }
    }
}

/// Whether a node's gateway has queued messages.
fn is_behind(world: &World, node: NodeIndex) -> bool {
    let boot = world.nodes[node].boot.as_ref();
    let mailbox = boot.and_then(|boot| boot.mailboxes.get(&Address::Gateway));
    mailbox.is_some_and(|mailbox| !mailbox.mail.is_empty())
}

/// Whether an effect sends a client its final message.
const fn is_end(effect: &Effect) -> bool {
    use messages::ports::gateway::Command;
    matches!(
        effect,
        Effect::Tell(Message::Gateway(
            Command::Finished { .. } | Command::Failed { .. }
        ))
    )
}

const fn request_of(mail: &Mail) -> Option<RequestId> {
    use messages::ports::gateway::Command;
    match mail {
        Mail::Message(Message::Gateway(command)) => match command {
            Command::Started { request, .. }
            | Command::Moved { request, .. }
            | Command::Seen { request, .. }
            | Command::Ignored { request, .. }
            | Command::Interim(request, _)
            | Command::Forwarded(request, _)
            | Command::Delta { request, .. }
            | Command::Finished { request, .. }
            | Command::Failed { request, .. } => Some(*request),
            Command::Models(_)
            | Command::Answer { .. }
            | Command::Verdict { .. }
            | Command::Chat(..)
            | Command::StreamChat(..)
            | Command::ContinueChat(..)
            | Command::NarrowChat(..)
            | Command::CancelChat(..)
            | Command::LenderReady => None,
        },
        Mail::Signal(Signal::Down {
            who: Address::Proxy(request),
            ..
        }) => Some(*request),
        Mail::Message(_) | Mail::Signal(_) => None,
    }
}
