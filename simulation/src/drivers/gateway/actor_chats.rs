//! The chats of application actors: each is a client that reads without delay.

use super::{Answer, Ask, Gateway, State};
use crate::drivers::DriverOut;
use crate::event::Time;
use messages::ports::gateway::{Command, Interim};
use messages::request_proxy::{Failure, Seed};
use messages::{ActorName, Address, Chat, List, Message, ModelError, NodeId, Prompt, RequestId};
use messages::{ChatEvent, EndReason, Wall, app};

/// The length of an answer that has no limit: the scripted engine never stops by itself.
const TOKENS: u32 = 64;

/// The actor, and its id for the chat.
type Key = (ActorName, u64);

#[derive(Debug)]
pub(super) struct ActorChat {
    request: RequestId,
    /// Bytes of the answer that have become events, and whether its end has.
    streamed: (usize, bool),
    /// What the actor has yet to get, if it streams the answer.
    events: Option<Vec<ChatEvent>>,
    /// Whether it has yet to take the last events.
    is_waiting: bool,
}

/// The chat that a command begins, and whether it is streamed. The scripted model calls no tools,
/// but their texts travel with the prompt.
pub(crate) fn asked_by(command: &Command) -> Option<(Key, Chat, bool)> {
    if let Command::StreamChat(actor, id, request) = command {
        let tools = request.tools.iter().map(|it| &it.description);
        let calls = (request.results.iter()).flat_map(|(_, call, it)| [&call.arguments, it]);
        let chat = tools.chain(calls).fold(request.chat.clone(), Chat::user);
        Some(((*actor, *id), chat, true))
    } else if let Command::Chat(actor, id, chat) = command {
        Some(((*actor, *id), (**chat).clone(), false))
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
                served.chain(helpers.map(ChatEvent::SeenBy)).collect(),
            )
        }
        Command::Moved { request, served_by } => (*request, vec![ChatEvent::ServedBy(*served_by)]),
        Command::Seen { request, nodes, .. } => (
            *request,
            nodes.iter().copied().map(ChatEvent::SeenBy).collect(),
        ),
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
        | Command::CancelChat(..) => return None,
    })
}

/// The request for a chat.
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
            events.push(ChatEvent::Done {
                is_truncated: reason == EndReason::Length,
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
        (key, is_streamed): (Key, bool),
        seed: Seed,
        out: &mut DriverOut,
    ) {
        let chat = ActorChat {
            request: seed.request,
            streamed: (0, false),
            events: is_streamed.then(Vec::new),
            is_waiting: false,
        };
        self.chats.insert(key, chat);
        out.watch(Address::Gateway, Address::App(key.0));
        self.ask(now, seed, out);
    }

    /// Notes what a command means for a streamed chat.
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

    /// Cancels one chat of an actor, or all of them.
    pub(crate) fn cancel_chats(&mut self, actor: ActorName, id: Option<u64>, out: &mut DriverOut) {
        let meant = (actor, id.unwrap_or(0))..=(actor, id.unwrap_or(u64::MAX));
        for (_, chat) in Vec::from_iter(self.chats.extract_if(meant, |_, _| true)) {
            self.hang_up(chat.request, out);
        }
    }

    /// Tells actors of new events, and of the answers that have ended.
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
