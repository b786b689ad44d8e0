//! The computers that share a user's chats, and moving chats between them.

use crate::client::{Client, POLL, now};
use crate::error::Error;
use crate::names::composed;
use crate::outcome::{Outcome, as_text};
use actor::runtime::{SAVED, decode, encode};
use chats::{Answer, CHATS, ChatId, Message, Progress, Reach, Request, SavedLinks};
use driver_store::{Database, Home, read_key};
use kernel::Signer;
use messages::NodeId;
use messages::ports::store::app_key;
use messages::wire::actors::Payload;
use platform::home::STATE;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a link waits for a computer that has only just connected.
const CONNECT_WAIT: Duration = Duration::from_secs(3);

/// The other computers that have this user's chats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LinkedComputer {
    /// Its id.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// `online`, `offline`, `isolated` or `unlinked`.
    pub state: &'static str,
}

/// What is entered on the other computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LinkCode {
    /// It works once, for ten minutes.
    pub code: String,
}

/// The result of a move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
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

impl Client {
    /// Asks the actor that knows the linked computers.
    pub fn ask_chats(&self, request: Request) -> Result<Answer, Error> {
        Ok(self.ask_actor(CHATS, &Message::User(request))??)
    }

    /// The linked computers.
    pub fn linked(&self) -> Result<Outcome<Linked>, Error> {
        let Answer::Status(status) = self.ask_chats(Request::Status)? else {
            return Err(Error::OtherAnswer);
        };
        let names = self.snapshot()?.snapshot.names();
        let computer = |(id, reach)| LinkedComputer {
            id,
            name: names.node(id),
            state: match reach {
                Reach::Online => "online",
                Reach::Offline => "offline",
                Reach::Isolated => "isolated",
                Reach::Unlinked if platform::home::is_restored(&self.home) => "suspended",
                Reach::Unlinked => "unlinked",
            },
        };
        Ok(Outcome::new(Linked {
            computers: status.computers.into_iter().map(computer).collect(),
            copies: status.copies,
            missing: status.missing,
            fault: status.fault,
        }))
    }

    /// Makes a code with which one other computer can link itself to this one.
    pub fn link_code(&self) -> Result<Outcome<LinkCode>, Error> {
        let Answer::Code(code) = self.ask_chats(Request::Code)? else {
            return Err(Error::OtherAnswer);
        };
        Ok(Outcome::new(LinkCode { code }))
    }

    /// Links this computer to the one that shows this code.
    pub fn link(&self, code: &str) -> Result<Outcome<Linked>, Error> {
        let link = || self.ask_chats(Request::Link(code.to_owned()));
        patiently(link, |why| {
            matches!(why, Error::Chats(chats::Error::UnknownCode))
        })?;
        Ok(self.linked()?.unsaved(self.are_links_unsaved()))
    }

    /// Ends a computer's link. This computer's own name ends all of its links.
    pub fn unlink(&self, computer: &str) -> Result<Outcome<Linked>, Error> {
        let is_unsaved = self.end_link(self.linked_computer(computer)?)?;
        Ok(self.linked()?.unsaved(is_unsaved))
    }

    /// Unlinks a computer, also on a stopped node. Returns whether that is still unsaved.
    pub(crate) fn end_link(&self, node: NodeId) -> Result<bool, Error> {
        match self.ask_chats(Request::Unlink(node)) {
            Err(error) if error.is_not_running() => {}
            done => return done.map(|_| self.are_links_unsaved()),
        }
        let home = Home::open(&self.home)?;
        let database = Database::open(&home)?;
        let mut links: SavedLinks = saved(&database, chats::GROUP)?;
        links.unlink(node, Duration::from_micros(now().0));
        let row = encode(SAVED, &links).map_err(|why| Error::Storage(why.to_string()))?;
        database.commit(&[(links_row(), Some(row.0))])?;
        Ok(false)
    }

    fn are_links_unsaved(&self) -> bool {
        matches!(self.ask_chats(Request::IsSaved), Ok(Answer::Unsaved))
    }

    /// The linked computers with their last names, also on a stopped node.
    pub(crate) fn links(&self) -> Result<Vec<(NodeId, String)>, Error> {
        let me = match self.ask_chats(Request::Names) {
            Ok(Answer::Names(all)) => return Ok(all),
            Err(error) if error.is_not_running() => self.stored_id(),
            other => return other.and(Err(Error::OtherAnswer)),
        };
        let Some(me) = me.filter(|_| self.home.join(STATE).exists()) else {
            return Ok(Vec::new());
        };
        let home = Home::open(&self.home)?;
        let database = Database::open(&home)?;
        let mut names: BTreeMap<NodeId, String> = saved(&database, chats::NAMES)?;
        let all = saved::<SavedLinks>(&database, chats::GROUP)?
            .computers(me)
            .into_iter();
        Ok(all
            .map(|node| (node, names.remove(&node).unwrap_or_else(|| node.short())))
            .collect())
    }

    pub(crate) fn stored_id(&self) -> Option<NodeId> {
        Some(read_key(&self.home).ok()??.node())
    }

    /// Has each linked computer keep a copy of every chat, or ends that.
    pub fn set_copies(&self, are_kept: bool) -> Result<Outcome<Linked>, Error> {
        if self.linked()?.value.computers.is_empty() {
            return Err(chats::Error::NoLinks.into());
        }
        self.ask_chats(Request::Copies(are_kept))?;
        Ok(self.linked()?.unsaved(self.are_links_unsaved()))
    }

    /// This computer or a linked one, by its name or id.
    pub fn linked_computer(&self, text: &str) -> Result<NodeId, Error> {
        let Answer::Names(linked) = self.ask_chats(Request::Names)? else {
            return Err(Error::OtherAnswer);
        };
        if linked.is_empty() {
            return Err(chats::Error::NoLinks.into());
        }
        let status = self.snapshot()?;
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
    pub fn move_chats(&self, ids: &[String], to: Option<NodeId>) -> Result<Outcome<Moved>, Error> {
        let ids: Result<Vec<ChatId>, _> = ids.iter().map(|id| id.trim().parse()).collect();
        let mut moved = Moved::default();
        for ids in ids?.chunks(chats::MOVED_MAX).map(<[_]>::to_vec) {
            let progress = self.fetch_chats(match to {
                Some(to) => Request::Move(ids, to),
                None => Request::Pull(ids),
            })?;
            moved.moved += progress.arrived;
            moved.failed += progress.failed;
            moved.reason = (moved.reason).or_else(|| progress.error.map(|why| why.to_string()));
        }
        Ok(Outcome::new(moved))
    }

    /// Has the actor open or move chats, and waits for the end. Each step there has a deadline.
    pub fn fetch_chats(&self, request: Request) -> Result<Progress, Error> {
        let Answer::Started(job) = self.ask_chats(request)? else {
            return Err(Error::OtherAnswer);
        };
        loop {
            let Answer::Progress(progress) = self.ask_chats(Request::Progress(job))? else {
                return Err(Error::OtherAnswer);
            };
            if progress.has_ended {
                return Ok(progress);
            }
            std::thread::sleep(POLL);
        }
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
