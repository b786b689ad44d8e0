//! Stands in for the page and the command line, whose actions take several steps.

use super::chat_disk::Disk;
use actor::{Actor, Context, Driver, Name, NodeId, Outcome, Registration, Reply, Sender};
use chats::{Answer, CHATS, ChatId, Chats, Location, Request};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use transfers::TRANSFERS;

pub(super) const USER: Name<User> = Name::new("user");
const PAGE: Name<Driver<(ChatId, String), ()>> = Name::new("page");
/// As long as a command waits.
const WAIT: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
pub(super) struct User;

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    /// The code is for this node.
    ShowCode(NodeId),
    Say(ChatId, String),
    Chats(Request),
    Transfers(transfers::Request),
}

pub(super) fn registration() -> Registration {
    Registration::new(USER, || User).shared().in_all_networks()
}

impl Actor for User {
    type Message = Command;
    type Reply = ();
    /// What the reply leads to.
    type Tag = Option<Command>;

    fn handle(&mut self, ctx: &mut Context<Self>, _: Sender<()>, command: Command) -> Outcome {
        match command {
            Command::ShowCode(_) => ask(ctx, Request::Code, Some(command)),
            Command::Say(chat, _) => ask(ctx, Request::Locate(chat), Some(command)),
            Command::Chats(request) => ask(ctx, request, None),
            Command::Transfers(request) => {
                let _ = ctx.ask(
                    TRANSFERS.at(ctx.node()),
                    &transfers::Message::User(request),
                    WAIT,
                    None,
                );
            }
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        ctx: &mut Context<Self>,
        next: Option<Command>,
        reply: Reply,
    ) -> Outcome {
        match (next, reply.read::<Chats>()) {
            (Some(Command::ShowCode(node)), Ok(Ok(Answer::Code(code)))) => {
                let _ = ctx.tell(USER.at(node), &Command::Chats(Request::Link(code)));
            }
            (Some(Command::Say(chat, text)), Ok(Ok(Answer::Location(Location::Here)))) => {
                let changed = Some(Command::Chats(Request::Changed(chat)));
                let _ = ctx.ask(PAGE.at(ctx.node()), &(chat, text), WAIT, changed);
            }
            (Some(Command::Chats(request)), _) => ask(ctx, request, None),
            _ => {}
        }
        Ok(())
    }
}

/// An action that fails is given up, as a user would.
fn ask(ctx: &mut Context<User>, request: Request, next: Option<Command>) {
    let _ = ctx.ask(
        CHATS.at(ctx.node()),
        &chats::Message::User(request),
        WAIT,
        next,
    );
}

/// The messages that were stored in each chat; `None` once a user has tried to delete it.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger(Arc<Mutex<Stored>>);

type Stored = BTreeMap<ChatId, Option<Vec<String>>>;

impl Ledger {
    fn chats(&self) -> MutexGuard<'_, Stored> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn release(&self, chat: ChatId) {
        self.chats().insert(chat, None);
    }

    pub(super) fn retain(&self, is_promised: impl Fn(&String) -> bool) {
        self.chats()
            .values_mut()
            .flatten()
            .for_each(|stored| stored.retain(&is_promised));
    }

    pub(super) fn promised(&self) -> Vec<String> {
        self.chats().values().flatten().flatten().cloned().collect()
    }

    /// The driver that writes a message to a chat's file, as the page does.
    pub(super) fn page(&self, disk: Disk) -> Registration {
        let ledger = self.clone();
        Registration::driver(PAGE, move || {
            let (ledger, disk) = (ledger.clone(), disk.clone());
            move |(chat, text): (ChatId, String)| {
                let (mut files, mut all) = (disk.files(), ledger.chats());
                if files.saved.contains_key(&chat) || !all.contains_key(&chat) {
                    files.saved.entry(chat).or_default().say(&text);
                    if let Some(stored) = all.entry(chat).or_insert_with(|| Some(Vec::new())) {
                        stored.push(text);
                    }
                }
            }
        })
    }
}
