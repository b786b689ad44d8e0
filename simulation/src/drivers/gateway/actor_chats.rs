//! Chats started by application actors. Each acts as a client that reads immediately.

use super::{Answer, Ask, Gateway, State};
use crate::drivers::DriverOut;
use crate::event::Time;
use messages::ports::gateway::{Command, Interim};
use messages::request_proxy::{Failure, Input, Seed};
use messages::{ActorName, Address, Chat, List, Message, ModelError, NodeId, Prompt, RequestId};
use messages::{Audience, ChatEvent, ChatRequest, EndReason, ToolCall, Wall, app};

/// The default token limit, since the scripted engine never stops by itself.
const TOKENS: u32 = 64;
/// If a streamed chat's last message has this prefix, the response ends with calls to the tools
/// listed after it.
pub(crate) const CALLS: &str = "Call:";

/// The actor and its chat id.
type Key = (ActorName, u64);

#[derive(Debug)]
pub(super) struct ActorChat {
    request: RequestId,
    /// Bytes of the response converted to events so far, and whether `Done` was queued.
    streamed: (usize, bool),
    /// Events not yet delivered to the actor. `None` if the chat is not streamed.
    events: Option<Vec<ChatEvent>>,
    /// Whether the actor has yet to acknowledge the last batch of events.
    is_waiting: bool,
    /// The tools that the model calls after its text, if the prompt scripted any.
    calls: Option<Vec<String>>,
}

/// Returns the chat that a command starts, plus its request if streamed. Tool descriptions,
/// arguments and results are appended to the prompt.
pub(crate) fn asked_by(command: &Command) -> Option<(Key, Chat, Option<&ChatRequest>)> {
    if let Command::StreamChat(actor, id, request) = command {
        let tools = request.tools.iter().map(|it| &it.description);
        let calls = (request.results.iter()).flat_map(|(_, call, it)| [&call.arguments, it]);
        let chat = tools.chain(calls).fold(request.chat.clone(), Chat::user);
        Some(((*actor, *id), chat, Some(request)))
    } else if let Command::Chat(actor, id, chat) = command {
        Some(((*actor, *id), (**chat).clone(), None))
    } else {
        None
    }
}

fn events_of(command: &Command) -> Option<(RequestId, Vec<ChatEvent>)> {
    Some(match command {
        Command::Started {
            request,
            served_by,
            model,
            ..
        } => {
            let helpers = model.details.split.helpers.iter().copied();
            let served = [ChatEvent::ServedBy(*served_by)].into_iter();
            (
                *request,
                served.chain(helpers.map(ChatEvent::HelpedBy)).collect(),
            )
        }
        Command::Moved { request, served_by } => (*request, vec![ChatEvent::ServedBy(*served_by)]),
        Command::Seen {
            request,
            nodes,
            are_helpers,
        } => {
            let role = if *are_helpers {
                ChatEvent::HelpedBy
            } else {
                ChatEvent::SeenBy
            };
            (*request, nodes.iter().copied().map(role).collect())
        }
        Command::Forwarded(request, node) => (*request, vec![ChatEvent::ForwardedBy(*node)]),
        Command::Interim(request, Interim::Reading { percent, .. }) => {
            (*request, vec![ChatEvent::Reading(*percent)])
        }
        Command::Interim(request, Interim::Waking { name, .. }) => {
            (*request, vec![ChatEvent::Waking(name.to_string())])
        }
        Command::Interim(_, Interim::Preview(_))
        | Command::Delta { .. }
        | Command::Finished { .. }
        | Command::Failed { .. }
        | Command::Models(_)
        | Command::Answer { .. }
        | Command::Ignored { .. }
        | Command::Verdict { .. }
        | Command::LenderReady
        | Command::Chat(..)
        | Command::StreamChat(..)
        | Command::ContinueChat(..)
        | Command::NarrowChat(..)
        | Command::CancelChat(..) => return None,
    })
}

/// Builds the request for a chat.
pub(crate) fn seed_of(chat: &Chat, request: RequestId, me: NodeId, now: Wall) -> Seed {
    let ask = Ask::new(0).model(&chat.model);
    Seed {
        prompt: Prompt::Chat(List::truncated(chat.messages.iter().cloned())),
        seed: chat.seed,
        max_tokens: chat.max_tokens.or(Some(TOKENS)),
        ..ask.seed_for(request, me, now)
    }
}

impl ActorChat {
    fn take_events(&mut self, answer: &Answer) -> Option<Vec<ChatEvent>> {
        let events = self.events.as_mut()?;
        let seen = std::mem::replace(&mut self.streamed.0, answer.text.len());
        if seen < answer.text.len() {
            events.push(ChatEvent::Text(answer.text[seen..].to_owned()));
        }
        if let State::Finished { reason, usage, .. } = answer.state
            && !std::mem::replace(&mut self.streamed.1, true)
        {
            let writer = answer
                .served_by
                .map(|it| it.to_string())
                .unwrap_or_default();
            events.extend(self.calls.iter().flatten().cloned().map(|name| {
                let arguments = format!(r#"{{"by":"{writer}"}}"#);
                ChatEvent::Call(ToolCall { name, arguments })
            }));
            events.push(ChatEvent::Done {
                is_truncated: reason == EndReason::Length && self.calls.is_none(),
                prompt_tokens: usage.prompt,
                completion_tokens: usage.completion,
            });
        }
        let is_due = !events.is_empty() && !std::mem::replace(&mut self.is_waiting, true);
        is_due.then(|| std::mem::take(events))
    }
}

impl Gateway {
    pub(crate) fn begin_chat(
        &mut self,
        now: Time,
        (key, streamed): (Key, Option<&ChatRequest>),
        mut seed: Seed,
        out: &mut DriverOut,
    ) {
        let last = streamed.and_then(|it| it.chat.messages.last());
        let last = last
            .map(|it| String::from_utf8_lossy(&it.content.0))
            .unwrap_or_default();
        let calls = last.strip_prefix(CALLS).map(str::split_whitespace);
        if let Some(request) = streamed {
            (seed.audience, seed.names_early) = (request.audience.clone(), true);
        }
        let chat = ActorChat {
            request: seed.request,
            streamed: (0, false),
            events: streamed.map(|_| Vec::new()),
            calls: calls.map(|it| it.map(str::to_owned).collect()),
            is_waiting: false,
        };
        self.chats.insert(key, chat);
        out.watch(Address::Gateway, Address::App(key.0));
        self.ask(now, seed, out);
    }

    /// Queues the events that a command produces for a streamed chat.
    pub(super) fn follow_chats(&mut self, command: &Command) {
        if !self.chats.is_empty()
            && let Some((request, more)) = events_of(command)
            && let Some(chat) = self.chats.values_mut().find(|it| it.request == request)
            && let Some(events) = &mut chat.events
        {
            events.extend(more);
        }
    }

    pub(super) fn continue_chat(&mut self, key: Key) {
        self.chats.entry(key).and_modify(|it| it.is_waiting = false);
    }

    pub(super) fn narrow_chat(&self, key: Key, to: Audience, out: &mut DriverOut) {
        if let Some(chat) = self.chats.get(&key) {
            out.tell(
                Address::Gateway,
                Message::Proxy(chat.request, Input::Narrow(to)),
            );
        }
    }

    /// Cancels one chat of an actor, or all of them.
    pub(crate) fn cancel_chats(&mut self, actor: ActorName, id: Option<u64>, out: &mut DriverOut) {
        let meant = (actor, id.unwrap_or(0))..=(actor, id.unwrap_or(u64::MAX));
        for (_, chat) in Vec::from_iter(self.chats.extract_if(meant, |_, _| true)) {
            self.hang_up(chat.request, out);
        }
    }

    /// Delivers pending events and finished responses to their actors.
    pub(crate) fn answer_chats(&mut self, out: &mut DriverOut) {
        self.chats.retain(|&(actor, id), chat| {
            let Some(answer) = self.answers.get(&chat.request) else {
                return false;
            };
            if let Some(events) = chat.take_events(answer) {
                let events = app::Input::ChatEvents(id, events);
                out.tell(Address::Gateway, Message::App(actor, events));
            }
            if chat.is_waiting {
                return true;
            }
            let error = |code, why: &Failure| ModelError::new(code, &why.to_string());
            let result = match &answer.state {
                State::Waiting | State::Streaming => return true,
                State::Finished { .. } => Ok(answer.text.as_str().into()),
                State::Failed(why @ Failure::UnknownModel) => Err(error("model_not_found", why)),
                State::Failed(why) => Err(error("failed", why)),
                State::Broken | State::Gone => Err(ModelError::interrupted()),
            };
            out.tell(
                Address::Gateway,
                Message::App(actor, app::Input::Answer(id, result)),
            );
            false
        });
    }
}
