//! An answer as typed events, for an actor that streams it.

use crate::completion::started;
use crate::error::ApiError;
use crate::in_progress::{Call, Event};
use crate::parts::{Part, Reader};
use crate::render::Answer;
use messages::ports::gateway::Interim;
use messages::{ChatEvent, EndReason, ToolCall};
use tokio::sync::mpsc::Sender;

/// Sends the events of a request until its answer is complete.
pub(crate) async fn forward(
    mut call: Call,
    mut answer: Answer,
    to: &Sender<ChatEvent>,
) -> Result<(), ApiError> {
    let mut reader = Reader::new(answer.ask.tools.clone());
    loop {
        let (event, mut events) = (call.next().await, Vec::new());
        match event {
            Some(Event::Started { served_by, model }) => {
                events.push(ChatEvent::ServedBy(served_by));
                let helpers = model.details.split.helpers.iter();
                events.extend(helpers.copied().map(ChatEvent::SeenBy));
                answer.provider = Some((served_by, model));
            }
            Some(Event::Moved(node)) => events.push(ChatEvent::ServedBy(node)),
            Some(Event::Helped(nodes) | Event::Seen(nodes)) => {
                events.extend(nodes.into_iter().map(ChatEvent::SeenBy));
            }
            Some(Event::Interim(Interim::Reading { percent, .. })) => {
                events.push(ChatEvent::Reading(percent));
            }
            Some(Event::Interim(Interim::Waking { name, .. })) => {
                events.push(ChatEvent::Waking(name.to_string()));
            }
            Some(Event::Ignored(_) | Event::Interim(Interim::Preview(_))) => {}
            Some(Event::Text(text)) => {
                let text = String::from_utf8_lossy(&text);
                reader.feed(&text, &mut |part| events.extend(event_of(part)));
            }
            Some(Event::Finished(ending)) => {
                reader.finish(ending.reason, &mut |part| events.extend(event_of(part)));
                events.push(ChatEvent::Done {
                    is_truncated: ending.reason == EndReason::Length,
                    prompt_tokens: ending.usage.prompt,
                    completion_tokens: ending.usage.completion,
                });
            }
            Some(Event::Failed(failure)) if answer.provider.is_some() => {
                return Err(answer.error(&failure));
            }
            Some(Event::Failed(_)) => return started(&mut call, &mut answer, event).await,
            None => return Err(ApiError::lost()),
        }
        let is_done = matches!(events.last(), Some(ChatEvent::Done { .. }));
        for event in events {
            to.send(event).await.map_err(|_| ApiError::lost())?;
        }
        if is_done {
            return Ok(());
        }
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
