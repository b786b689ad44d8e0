//! An answer as typed events, for an actor that streams it.

use crate::completion::started;
use crate::error::ApiError;
use crate::in_progress::{Call, Event, Gate};
use crate::parts::{Part, Reader};
use crate::render::{Answer, reading};
use crate::sse::{invalid_call, waking};
use messages::ports::gateway::Interim;
use messages::{Audience, ChatEvent, EndReason, NodeId, ToolCall};
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;

/// Sends the events of a request until its answer is complete, and applies each narrower audience.
pub(crate) async fn forward(
    mut call: Call,
    mut answer: Answer,
    to: &Sender<ChatEvent>,
    mut audience: watch::Receiver<Audience>,
) -> Result<(), ApiError> {
    let (mut reader, mut is_calling) = (Reader::new(answer.ask.tools.clone()), false);
    let mut unsent = std::collections::VecDeque::new();
    loop {
        let event = tokio::select! {
            biased;
            Ok(()) = audience.changed() => {
                call.narrow(audience.borrow_and_update().clone());
                continue;
            }
            room = to.reserve(), if !unsent.is_empty() => {
                let room = room.map_err(|_| ApiError::lost())?;
                let Some(event) = unsent.pop_front() else { continue };
                let is_done = matches!(event, ChatEvent::Done { .. });
                room.send(event);
                if is_done {
                    return Ok(());
                }
                continue;
            }
            event = call.next(), if unsent.is_empty() => event.ok_or_else(ApiError::lost)?,
        };
        if let Event::Started { model, .. } = &event {
            unsent.push_back(ChatEvent::Model(model.name.to_string(), model.context));
        }
        unsent.extend(computers_in(&call.gate, &event));
        if let Event::Started { served_by, model } = event {
            answer.provider = Some((served_by, model));
        } else if let Event::Interim(interim) = event {
            unsent.extend(progress_of(&call.gate, interim, &mut is_calling));
        } else if let Event::Text(text) = event {
            let text = String::from_utf8_lossy(&text);
            reader.feed(&text, &mut |part| unsent.extend(event_of(part)));
        } else if let Event::Finished(ending) = event {
            reader.finish(ending.reason, &mut |part| unsent.extend(event_of(part)));
            unsent.push_back(ChatEvent::Done {
                is_truncated: ending.reason == EndReason::Length,
                prompt_tokens: ending.usage.prompt,
                completion_tokens: ending.usage.completion,
            });
        } else if let Event::Failed(failure) = &event {
            return match answer.provider {
                Some(_) => Err(answer.error(failure)),
                None => started(&mut call, &mut answer, Some(event)).await,
            };
        }
        if reader.is_broken() {
            return Err(invalid_call());
        }
    }
}

/// The events for the computers that an event of a request names.
pub(crate) fn computers_in(gate: &Gate, event: &Event) -> Vec<ChatEvent> {
    let each = |nodes: &[NodeId], role: fn(NodeId) -> ChatEvent| {
        let named = |node: &NodeId| {
            let name = gate.port.directory().names().node(*node);
            let is_known = name != node.short();
            let name = is_known.then(|| ChatEvent::Named(*node, name.replacen('/', "’s ", 1)));
            name.into_iter().chain([role(*node)])
        };
        Vec::from_iter(nodes.iter().flat_map(named))
    };
    match event {
        Event::Started { served_by, model } => [
            each(&[*served_by], ChatEvent::ServedBy),
            each(&model.details.split.helpers, ChatEvent::HelpedBy),
        ]
        .concat(),
        Event::Moved(node) => each(&[*node], ChatEvent::ServedBy),
        Event::Helped(nodes) => each(nodes, ChatEvent::HelpedBy),
        Event::Seen(nodes) => each(nodes, ChatEvent::SeenBy),
        Event::Forwarded(node) => each(&[*node], ChatEvent::ForwardedBy),
        Event::Ignored(_)
        | Event::Interim(_)
        | Event::Text(_)
        | Event::Finished(_)
        | Event::Failed(_) => Vec::new(),
    }
}

fn progress_of(gate: &Gate, interim: Interim, is_calling: &mut bool) -> Vec<ChatEvent> {
    match interim {
        Interim::Reading {
            percent,
            left,
            shared_by,
        } => vec![
            ChatEvent::Reading(percent),
            ChatEvent::Status(reading(
                percent,
                left,
                (&shared_by, &gate.port.directory().names()),
            )),
        ],
        Interim::Waking { name, left } => vec![
            ChatEvent::Waking(name.to_string()),
            ChatEvent::Status(waking(&name, left)),
        ],
        Interim::Preview(_) if std::mem::replace(is_calling, true) => Vec::new(),
        Interim::Preview(_) => vec![ChatEvent::Status("Writing a tool call…".to_owned())],
    }
}

fn event_of(part: Part<'_>) -> Option<ChatEvent> {
    match part {
        Part::Thoughts(text) => Some(ChatEvent::Reasoning(text.into_owned())),
        Part::Text(text) => Some(ChatEvent::Text(text.into_owned())),
        Part::Arguments { .. } => None,
        Part::Call(call) => Some(ChatEvent::Call(ToolCall {
            name: call.name,
            arguments: call.arguments,
        })),
    }
}
