//! The chats of application actors: each is a client that takes its whole answer at once.

use super::{Ask, Gateway, State};
use crate::drivers::DriverOut;
use crate::event::Time;
use messages::request_proxy::{Failure, Seed};
use messages::{ActorName, Address, Chat, List, Message, ModelError, NodeId, Prompt, RequestId};
use messages::{Wall, app};

/// The length of an answer that has no limit: the scripted engine never stops by itself.
const TOKENS: u32 = 64;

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

impl Gateway {
    pub(crate) fn begin_chat(
        &mut self,
        now: Time,
        of: (ActorName, u64),
        seed: Seed,
        out: &mut DriverOut,
    ) {
        self.chats.insert(of, seed.request);
        out.watch(Address::Gateway, Address::App(of.0));
        self.ask(now, seed, out);
    }

    /// Cancels one chat of an actor, or all of them.
    pub(crate) fn cancel_chats(&mut self, actor: ActorName, id: Option<u64>, out: &mut DriverOut) {
        let meant = (actor, id.unwrap_or(0))..=(actor, id.unwrap_or(u64::MAX));
        for (_, request) in Vec::from_iter(self.chats.extract_if(meant, |_, _| true)) {
            self.hang_up(request, out);
        }
    }

    /// Tells actors of the answers that have ended.
    pub(crate) fn answer_chats(&mut self, out: &mut DriverOut) {
        self.chats.retain(|&(actor, id), request| {
            let Some(answer) = self.answers.get(request) else {
                return false;
            };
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
