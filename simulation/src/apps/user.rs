//! Simulates the multi-step actions of the web page and the CLI.

use super::ledger::{Note, PAGE};
use actor::{Actor, Context, Name, NodeId, Outcome, Registration, Reply, Sender};
use chats::{Answer, CHATS, ChatId, Chats, Location, Request};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use transfers::TRANSFERS;

pub(super) const USER: Name<User> = Name::new("user");
/// Matches the CLI's timeout.
const WAIT: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
pub(super) struct User;

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    /// Generates a link code for the given node to enter.
    ShowCode(NodeId),
    /// Adds a message after at most the given number of messages.
    Say(ChatId, usize, String),
    Delete(ChatId),
    Chats(Request),
    Transfers(transfers::Request),
}

/// The next step after a reply.
#[derive(Serialize, Deserialize)]
pub(super) enum Next {
    EnterCode(NodeId),
    Stage(ChatId, usize, String),
    Write(ChatId, String),
    Collect(ChatId, u64, String),
    Delete(ChatId),
    /// Without a link a deletion holds for this disk alone, even if one is made before it is saved.
    CheckWasLinked(ChatId),
    CheckSaved(ChatId),
    CheckLinked(ChatId),
    Deleted(ChatId),
}

pub(super) fn registration() -> Registration {
    Registration::new(USER, || User).shared().in_all_networks()
}

impl Actor for User {
    type Message = Command;
    type Reply = ();
    type Tag = Option<Next>;

    fn handle(&mut self, ctx: &mut Context<Self>, _: Sender<()>, command: Command) -> Outcome {
        match command {
            Command::ShowCode(node) => ask(ctx, Request::Code, Some(Next::EnterCode(node))),
            Command::Say(chat, after, text) => ask(
                ctx,
                Request::Locate(chat),
                Some(Next::Stage(chat, after, text)),
            ),
            Command::Delete(chat) => note(
                ctx,
                &Note::Deleting(chat, ctx.unix_time()),
                Some(Next::Delete(chat)),
            ),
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

    fn on_reply(&mut self, ctx: &mut Context<Self>, next: Option<Next>, reply: Reply) -> Outcome {
        let ticket = reply.read::<actor::Driver<Note, u64>>();
        match (next, reply.read::<Chats>()) {
            (Some(Next::EnterCode(node)), Ok(Ok(Answer::Code(code)))) => {
                let _ = ctx.tell(USER.at(node), &Command::Chats(Request::Link(code)));
            }
            (Some(Next::Stage(chat, after, text)), Ok(Ok(Answer::Location(Location::Here)))) => {
                note(
                    ctx,
                    &Note::Stage(chat, after, text.clone(), ctx.unix_time()),
                    Some(Next::Write(chat, text)),
                )
            }
            (Some(Next::Write(chat, text)), _) => {
                if let Ok(ticket) = ticket {
                    ask(
                        ctx,
                        Request::Write(Some(chat), ticket),
                        Some(Next::Collect(chat, ticket, text)),
                    );
                }
            }
            (Some(Next::Collect(chat, ticket, text)), _) => {
                note(ctx, &Note::Collect(chat, ticket, text), None)
            }
            (Some(Next::Delete(chat)), _) if ticket.is_ok() => {
                ask(ctx, Request::Delete(chat), Some(Next::CheckWasLinked(chat)))
            }
            (Some(Next::CheckWasLinked(chat)), Ok(Ok(_))) => {
                ask(ctx, Request::Names, Some(Next::CheckSaved(chat)))
            }
            (Some(Next::CheckSaved(chat)), Ok(Ok(Answer::Names(all)))) if !all.is_empty() => {
                ask(ctx, Request::IsSaved, Some(Next::CheckLinked(chat)))
            }
            (Some(Next::CheckLinked(chat)), Ok(Ok(Answer::Done))) => {
                ask(ctx, Request::Names, Some(Next::Deleted(chat)))
            }
            (Some(Next::CheckSaved(chat)), _) => note(ctx, &Note::Deleted(chat, false), None),
            (Some(Next::CheckLinked(chat) | Next::Deleted(chat)), answer) => {
                let is_linked = matches!(answer, Ok(Ok(Answer::Names(all))) if !all.is_empty());
                note(ctx, &Note::Deleted(chat, is_linked), None);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Failed actions are abandoned, not retried.
fn ask(ctx: &mut Context<User>, request: Request, next: Option<Next>) {
    let _ = ctx.ask(
        CHATS.at(ctx.node()),
        &chats::Message::User(request),
        WAIT,
        next,
    );
}

fn note(ctx: &mut Context<User>, note: &Note, next: Option<Next>) {
    let _ = ctx.ask(PAGE.at(ctx.node()), note, WAIT, next);
}
