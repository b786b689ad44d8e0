//! The computers that share a user's chats, and moving chats between them.

use crate::error::Error;
use crate::names::composed;
use crate::node::{Node, POLL, now};
use crate::operations;
use crate::outcome::{Outcome, text};
use actor::runtime::{SAVED, decode, encode};
use chats::{Answer, CHATS, ChatId, Message, Progress, Reach, Request, SavedLinks};
use driver_store::{Database, Home, read_key};
use kernel::Signer;
use messages::NodeId;
use messages::ports::store::app_key;
use messages::wire::actors::Payload;
use platform::home::STATE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a link waits for a computer that has only just connected.
const CONNECT_WAIT: Duration = Duration::from_secs(3);

operations! { node, asked;
    /// Read which computers share this user's chats.
    task "linked" ReadLinked {} -> Linked, Owner => linked(node);
    /// Link another of the user's computers by its code. Without one, create a code.
    task "link" Link { code: Option<String> } -> LinkStep, Local => match &asked.code {
        None => link_code(node).map(|it| it.map(LinkStep::Code)),
        Some(code) => link(node, code).map(|it| it.map(LinkStep::Done)),
    };
    /// Unlink a computer. This computer's own name or id ends all of its links.
    task "unlink" Unlink { computer: String } -> Linked, Owner => unlink(node, &asked.computer);
    /// Keep a copy of every chat on each linked computer, or end that.
    task "copies" Copies { on: bool } -> Linked, Owner => set_copies(node, asked.on);
    /// Find this computer or a linked one by its name or id.
    binary "find_linked" FindLinked { text: String } -> NodeId, Owner
        => linked_computer(node, &asked.text);
    /// Move chats to a linked computer, or to this one, and wait for the end.
    json "move_chats" MoveChats { ids: Vec<String>, to: Option<NodeId> } -> Moved, Owner
        => move_chats(node, &asked.ids, asked.to);
}

/// The other computers that have this user's chats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Linked {
    /// The computers.
    pub computers: Vec<LinkedComputer>,
    /// Whether each keeps a copy of every chat.
    pub copies: bool,
    /// Chats that this computer has yet to copy.
    pub missing: u32,
    /// Why the last of those could not be saved.
    pub fault: Option<String>,
}

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkedComputer {
    /// Its id.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// `online`, `offline`, `isolated` or `unlinked`.
    pub state: String,
}

/// What is entered on the other computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkCode {
    /// It works once, for ten minutes.
    pub code: String,
}

/// Either step of linking.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LinkStep {
    /// On the first computer.
    Code(LinkCode),
    /// On the second.
    Done(Linked),
}

/// The result of a move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// Chats that are on the target now.
    pub moved: u32,
    /// Chats that have stayed where they were.
    pub failed: u32,
    /// The reason for the first of those.
    pub reason: Option<String>,
}

/// The row that the database has on a computer that was ever linked.
#[must_use]
pub fn links_row() -> messages::ports::store::Key {
    app_key(CHATS.untyped(), chats::GROUP)
}

/// Asks the actor that knows the linked computers.
pub fn ask_chats(node: &Node, request: Request) -> Result<Answer, Error> {
    Ok(node.ask_app(CHATS, &Message::User(request))??)
}

/// The linked computers.
pub(crate) fn linked(node: &Node) -> Result<Outcome<Linked>, Error> {
    let Answer::Status(status) = ask_chats(node, Request::Status)? else {
        return Err(Error::OtherAnswer);
    };
    let names = node.snapshot()?.snapshot.names();
    let computer = |(id, reach)| LinkedComputer {
        id,
        name: names.node(id),
        state: match reach {
            Reach::Online => "online",
            Reach::Offline => "offline",
            Reach::Isolated => "isolated",
            Reach::Unlinked if platform::home::is_restored(&node.home) => "suspended",
            Reach::Unlinked => "unlinked",
        }
        .to_owned(),
    };
    Ok(Outcome::new(Linked {
        computers: status.computers.into_iter().map(computer).collect(),
        copies: status.copies,
        missing: status.missing,
        fault: status.fault,
    }))
}

/// Makes a code with which one other computer can link itself to this one.
pub(crate) fn link_code(node: &Node) -> Result<Outcome<LinkCode>, Error> {
    let Answer::Code(code) = ask_chats(node, Request::Code)? else {
        return Err(Error::OtherAnswer);
    };
    Ok(Outcome::new(LinkCode { code }))
}

/// Links this computer to the one that shows this code.
pub(crate) fn link(node: &Node, code: &str) -> Result<Outcome<Linked>, Error> {
    let link = || ask_chats(node, Request::Link(code.to_owned()));
    patiently(link, |why| {
        matches!(why, Error::Chats(chats::Error::UnknownCode))
    })?;
    Ok(linked(node)?.unsaved(are_links_unsaved(node)))
}

/// Ends a computer's link. This computer's own name ends all of its links.
pub(crate) fn unlink(node: &Node, computer: &str) -> Result<Outcome<Linked>, Error> {
    let is_unsaved = end_link(node, linked_computer(node, computer)?)?;
    Ok(linked(node)?.unsaved(is_unsaved))
}

/// Unlinks a computer, also on a stopped node. Returns whether that is still unsaved.
pub(crate) fn end_link(node: &Node, peer: NodeId) -> Result<bool, Error> {
    match ask_chats(node, Request::Unlink(peer)) {
        Err(error) if error.is_not_running() => {}
        done => {
            done?;
            // A running answer would otherwise use its list of a moment ago. If this fails, the
            // actor has restarted, and its answers have ended.
            let _ = node.ask_app(turns::TURNS, &turns::Message::Unlinked(peer));
            return Ok(are_links_unsaved(node));
        }
    }
    let home = Home::open(&node.home)?;
    let database = Database::open(&home)?;
    let mut links: SavedLinks = saved(&database, chats::GROUP)?;
    links.unlink(peer, Duration::from_micros(now().0));
    let row = encode(SAVED, &links).map_err(|why| Error::Storage(why.to_string()))?;
    database.commit(&[(links_row(), Some(row.0))])?;
    Ok(false)
}

fn are_links_unsaved(node: &Node) -> bool {
    matches!(ask_chats(node, Request::IsSaved), Ok(Answer::Unsaved))
}

/// The linked computers with their last names, also on a stopped node.
pub(crate) fn links(node: &Node) -> Result<Vec<(NodeId, String)>, Error> {
    let me = match ask_chats(node, Request::Names) {
        Ok(Answer::Names(all)) => return Ok(all),
        Err(error) if error.is_not_running() => stored_id(node),
        other => return other.and(Err(Error::OtherAnswer)),
    };
    let Some(me) = me.filter(|_| node.home.join(STATE).exists()) else {
        return Ok(Vec::new());
    };
    let home = Home::open(&node.home)?;
    let database = Database::open(&home)?;
    let mut names: BTreeMap<NodeId, String> = saved(&database, chats::NAMES)?;
    let all = saved::<SavedLinks>(&database, chats::GROUP)?
        .computers(me)
        .into_iter();
    Ok(all
        .map(|node| (node, names.remove(&node).unwrap_or_else(|| node.short())))
        .collect())
}

pub(crate) fn stored_id(node: &Node) -> Option<NodeId> {
    Some(read_key(&node.home).ok()??.node())
}

/// Has each linked computer keep a copy of every chat, or ends that.
pub(crate) fn set_copies(node: &Node, are_kept: bool) -> Result<Outcome<Linked>, Error> {
    if linked(node)?.value.computers.is_empty() {
        return Err(chats::Error::NoLinks.into());
    }
    ask_chats(node, Request::Copies(are_kept))?;
    Ok(linked(node)?.unsaved(are_links_unsaved(node)))
}

/// This computer or a linked one, by its name or id.
pub(crate) fn linked_computer(node: &Node, text: &str) -> Result<NodeId, Error> {
    let Answer::Names(linked) = ask_chats(node, Request::Names)? else {
        return Err(Error::OtherAnswer);
    };
    if linked.is_empty() {
        return Err(chats::Error::NoLinks.into());
    }
    let status = node.snapshot()?;
    let (mut names, mut among) = (status.snapshot.names(), vec![status.about.node]);
    for (node, name) in linked {
        names.add_former(node, name);
        among.push(node);
    }
    let found = names.find_node(&composed(text), among);
    found.map_err(|why| match why {
        messages::NotFound::Unknown => chats::Error::NotLinked.into(),
        messages::NotFound::Several(_) => Error::UnknownMember {
            text: text.to_owned(),
            why,
        },
    })
}

/// Moves chats to a linked computer, or to this one, and waits for the end.
pub(crate) fn move_chats(
    node: &Node,
    ids: &[String],
    to: Option<NodeId>,
) -> Result<Outcome<Moved>, Error> {
    let ids: Result<Vec<ChatId>, _> = ids.iter().map(|id| id.trim().parse()).collect();
    let progress = fetch_chats(
        node,
        match to {
            Some(to) => Request::Move(ids?, to),
            None => Request::Pull(ids?),
        },
    )?;
    Ok(Outcome::new(Moved {
        moved: progress.arrived,
        failed: progress.failed,
        reason: progress.error.map(|why| why.to_string()),
    }))
}

/// Has the actor open or move chats, and waits for the end. Each step there has a deadline.
pub fn fetch_chats(node: &Node, request: Request) -> Result<Progress, Error> {
    let Answer::Started(job) = ask_chats(node, request)? else {
        return Err(Error::OtherAnswer);
    };
    loop {
        let Answer::Progress(progress) = ask_chats(node, Request::Progress(job))? else {
            return Err(Error::OtherAnswer);
        };
        if progress.has_ended {
            return Ok(progress);
        }
        std::thread::sleep(POLL);
    }
}

/// A value that the actor for chats has saved.
fn saved<T: actor::Data + Default>(database: &Database, key: &str) -> Result<T, Error> {
    let row = database.row(&app_key(CHATS.untyped(), key))?;
    let value = row.map(|it| decode(SAVED, &Payload(it.into()))).transpose();
    Ok(value
        .map_err(|why| Error::Storage(why.to_string()))?
        .unwrap_or_default())
}

/// Tries again for a moment: actors meet a little after their nodes have connected.
pub(crate) fn patiently<T>(
    attempt: impl Fn() -> Result<T, Error>,
    is_early: impl Fn(&Error) -> bool,
) -> Result<T, Error> {
    for _ in 0..CONNECT_WAIT.as_millis() / POLL.as_millis() {
        match attempt() {
            Err(why) if is_early(&why) => std::thread::sleep(POLL),
            result => return result,
        }
    }
    attempt()
}
