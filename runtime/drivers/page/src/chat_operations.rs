//! The operations of `mesh-node conversations`, on the chats that the page has saved.

use crate::{ChatError, Conversations, Whose};
use messages::{Conversation, Turn};
use operations::{Caller, Done, Error, Node, Outcome, operations};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

operations! { node, asked;
    /// List the chats on this disk, the newest first.
    binary "chats" ListChats {} -> Vec<Conversation>, Operator
        => with_chats(node, Conversations::list);
    /// Read the messages of a chat's current branch.
    binary "chat" ReadChat { id: String } -> Vec<Turn>, Operator
        => with_chats(node, |chats, whose| Ok(chats.open(whose, &asked.id)?.turns()));
    /// List the chats with their folders, including those on the user's other computers.
    json "chat_overview" ChatOverview {} -> Vec<Value>, Owner
        => with_chats(node, |chats, whose| {
            Ok(Vec::from_iter(chats.overview(whose)?.iter().map(|it| json!(it))))
        });
    /// Read all messages of a chat, with their tool calls.
    json "whole_chat" ReadWholeChat { id: String } -> WholeChat, Owner
        => with_chats(node, |chats, whose| Ok(WholeChat::of(&chats.open(whose, &asked.id)?)));
    /// Delete a chat.
    json "delete_chat" DeleteChat { id: String } -> Done, Owner => with_chats(node, |chats, whose| {
        chats.delete(whose, &asked.id)?;
        Ok(Outcome::done().unsaved(chats.is_unsaved()))
    });
    /// Move a chat to a folder. An empty name removes it from its folder.
    json "set_folder" SetFolder { id: String, name: String } -> (), Owner
        => with_chats(node, |chats, whose| chats.set_folder(whose, &asked.id, &asked.name));
}

/// A chat's messages. Those with tool calls have `rounds`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WholeChat {
    /// Those of the current branch.
    pub messages: Vec<Value>,
    /// Those of the other branches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<Value>,
}

impl WholeChat {
    fn of(chat: &chat_store::Chat) -> Self {
        let with_rounds = |(id, turn): (_, Turn)| {
            let mut message = json!(turn);
            if let Some(rounds) = chat.notes(id).and_then(|it| it.get("rounds")) {
                message["rounds"] = rounds.clone();
            }
            message
        };
        let others = chat.others().into_iter().map(|(id, _, it)| (id, it));
        Self {
            messages: (chat.ids().into_iter().zip(chat.turns()).map(with_rounds)).collect(),
            others: others.map(with_rounds).collect(),
        }
    }
}

/// An operator does not see the chats that came from the user's other computers.
fn with_chats<T>(
    node: &Node,
    work: impl FnOnce(&Conversations, Whose<'_>) -> Result<T, ChatError>,
) -> Result<T, Error> {
    let chats: Option<Option<Arc<Conversations>>> = node.parts()?.page.1.downcast_ref().cloned();
    let absent = || Error::refused("This computer does not save conversations.");
    let whose = match node.caller() {
        Caller::Peer(_) => Whose::BegunHere,
        Caller::Local | Caller::Phone => Whose::All,
    };
    work(&*chats.flatten().ok_or_else(absent)?, whose).map_err(|why| {
        match why == ChatError::ABSENT {
            true => Error::NoChat,
            false => Error::refused(why),
        }
    })
}
