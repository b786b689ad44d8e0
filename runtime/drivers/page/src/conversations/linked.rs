//! The owner's conversations, on any linked computer. The actor `chats` knows where each one is.
//! The conversations of other browsers and of keys never reach it.

use super::{Body, Client, Conversations, Entry, Head, OWNER, Own, Whose, Written};
use super::{decode, is_id, known, newest_first};
use axum::extract::State;
use axum::response::Response;
use chats::store::Part;
use chats::{Answer, ChatId, Error, Location, Request, Status};
use driver_api::server::{ApiError, Listener, Named, Sent, ok};
use messages::{Turn, Wall};
use platform::Locked;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::{fs, io};

impl Conversations {
    /// Nothing if this node has no such actor.
    fn ask(&self, request: Request) -> io::Result<Option<Answer>> {
        let answer = self.node.as_ref().and_then(|node| node.chats(request));
        answer.transpose().map_err(io::Error::other)
    }

    /// The id by which the actor knows a conversation, if it may be the owner's.
    fn linked_id(&self, whose: Whose<'_>, id: &str) -> Option<ChatId> {
        let is_owners = match whose {
            Whose::Browser(secret) => secret == OWNER,
            Whose::All => self.find(whose, id) == self.find(Whose::Browser(OWNER), id),
            Whose::BegunHere => false,
        };
        id.parse().ok().filter(|_| is_owners && is_id(id))
    }

    fn locate(&self, whose: Whose<'_>, id: &str) -> io::Result<Option<(ChatId, Location)>> {
        let Some(id) = self.linked_id(whose, id) else {
            return Ok(None);
        };
        let Some(Answer::Location(location)) = self.ask(Request::Locate(id))? else {
            return Ok(None);
        };
        Ok(Some((id, location)))
    }

    /// The linked computers. There are none while the actor restarts.
    pub(super) fn status(&self, whose: Whose<'_>) -> Status {
        let asked = matches!(whose, Whose::Browser(OWNER)).then(|| self.ask(Request::Status));
        if let Some(Ok(Some(Answer::Status(status)))) = asked {
            return status;
        }
        Status::default()
    }

    /// Tells the actor of a write. One that restarts reads all files anyway.
    pub(super) fn report(&self, whose: Whose<'_>, id: &str) {
        if let Some(id) = self.linked_id(whose, id) {
            let _ = self.ask(Request::Changed(id));
        }
    }

    /// The conversations with their folders, the newest first. The owner's include those on linked
    /// computers.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn overview(&self, whose: Whose<'_>) -> io::Result<Vec<Entry>> {
        let (mut all, mut after) = (Vec::new(), None);
        // The actor is asked first: a conversation that arrives meanwhile is then listed once.
        while matches!(whose, Whose::All | Whose::Browser(OWNER))
            && let Ok(Some(Answer::Rows(rows))) = self.ask(Request::List(after))
            && let Some(last) = rows.last()
        {
            after = Some(last.id);
            all.extend(rows.into_iter().map(|row| Entry {
                id: row.id.to_string(),
                title: row.title,
                updated: Wall(row.updated),
                folder: row.folder,
                branch_of: row.branch_of.map(|id| id.to_string()),
                computer: Some(row.place.to_string()),
                own: true,
                is_foreign: true,
            }));
        }
        let elsewhere = BTreeSet::from_iter(all.iter().map(|it| it.id.clone()));
        all.extend((self.entries(whose)?.into_iter()).filter(|it| !elsewhere.contains(&it.id)));
        newest_first(&mut all);
        Ok(all)
    }

    /// What was said in a conversation, also on a linked computer.
    ///
    /// # Errors
    /// That computer cannot be reached, and there is no copy here.
    pub fn open(&self, whose: Whose<'_>, id: &str) -> io::Result<Option<Vec<Turn>>> {
        Ok(self.open_all(whose, id)?.map(|(_, turns)| turns))
    }

    pub(super) fn open_all(
        &self,
        whose: Whose<'_>,
        id: &str,
    ) -> io::Result<Option<(Head, Vec<Turn>)>> {
        let location = self.locate(whose, id).unwrap_or_default();
        let Some(((chat, Location::Elsewhere { .. }), node)) = location.zip(self.node.as_ref())
        else {
            return Ok(self.read_all(whose, id));
        };
        match node.fetch_chats(Request::Open(chat)) {
            Ok(())
                if matches!(
                    self.locate(whose, id)?,
                    Some((_, Location::Elsewhere { .. }))
                ) =>
            {
                Ok(decode(&self.arrived(chat, Part::Text)))
            }
            Ok(()) => Ok(self.read_all(whose, id)),
            // An older copy is better than none. Continuing it makes a branch.
            Err(why) => self
                .read_all(whose, id)
                .map(Some)
                .ok_or_else(|| io::Error::other(why)),
        }
    }

    /// A picture of a conversation that was opened from another computer.
    pub(super) fn fetched_picture(&self, browser: &str, id: &str, key: &str) -> Option<Vec<u8>> {
        let (id, location) = self.locate(Whose::Browser(browser), id).ok()??;
        let key = u64::from_str_radix(key, 16).ok().filter(|_| is_id(key))?;
        let path = self.arrived(id, Part::Picture(key));
        fs::read(path)
            .ok()
            .filter(|_| location != Location::Deleted)
    }

    /// Writes a conversation. One that is on another computer moves here first.
    pub(super) fn save(
        &self,
        client: &Client,
        id: &str,
        mut body: Body,
        now: Wall,
    ) -> io::Result<Written> {
        let whose = Whose::Browser(&client.browser);
        match self.locate(whose, id)?.zip(self.node.as_ref()) {
            Some(((_, Location::Deleted), _)) => return Ok(Written::Deleted),
            Some(((chat, Location::Elsewhere { .. }), node)) => {
                if node.fetch_chats(Request::Pull(vec![chat])).is_err() {
                    return Ok(Written::Unavailable);
                }
            }
            Some(((_, Location::Here), _)) | None => {}
        }
        let parent = body.branch_of.as_ref().map(|id| self.locate(whose, id));
        if let Some((_, Location::Elsewhere { origin })) = parent.transpose()?.flatten() {
            body.origin = origin;
        }
        let written = self.write(client, id, &body, now);
        self.report(whose, id);
        written
    }

    /// Deletes a conversation, the owner's on all linked computers. Returns whether it existed.
    ///
    /// # Errors
    /// The file cannot be removed, or the deletion cannot be recorded.
    pub fn delete(&self, whose: Whose<'_>, id: &str) -> io::Result<bool> {
        let is_here = self.find(whose, id).is_some();
        let is_known = |(_, location): &(ChatId, Location)| {
            is_here || matches!(location, Location::Elsewhere { .. })
        };
        let linked = self.locate(whose, id)?.filter(is_known);
        if let Some((id, _)) = linked {
            self.ask(Request::Delete(id))?;
        }
        let is_removed = self.remove(&mut self.writing.locked(), whose, id)?;
        if let Some((id, _)) = linked {
            self.sweep_files(id)?;
        }
        Ok(is_removed || linked.is_some())
    }

    /// Sends a new title or folder to the other computers. Returns whether the chat exists.
    pub(super) fn relabel(
        &self,
        whose: Whose<'_>,
        id: &str,
        is_here: bool,
        request: impl FnOnce(ChatId) -> Request,
    ) -> io::Result<bool> {
        if is_here {
            self.report(whose, id);
            return Ok(true);
        }
        let Some((id, Location::Elsewhere { .. })) = self.locate(whose, id)? else {
            return Ok(false);
        };
        self.ask(request(id)).map(|_| true)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Target {
    /// Without one: this computer.
    computer: Option<String>,
}

/// `POST /chat/conversations/{id}/computer`: moves one of the owner's conversations.
pub(super) async fn move_to(
    own: Own,
    id: Named,
    State(at): State<Listener>,
    Sent(Target { computer }): Sent<Target>,
) -> Result<Response, ApiError> {
    let (id, me) = (known(id)?, at.gate.front.config().me);
    let to = computer.map_or(Ok(me), |text| text.parse());
    let to = to.map_err(|_| ApiError::value("computer", "Use the computer's full id."))?;
    let moved = own.wait_for(move |kept, client| {
        let found = kept
            .linked_id(Whose::Browser(&client.browser), &id)
            .zip(kept.node.as_ref());
        let moved = found.map(|(id, node)| node.fetch_chats(Request::Move(vec![id], to)));
        moved
            .unwrap_or(Err(Error::NotFound))
            .map_err(io::Error::other)
    });
    moved
        .await
        .map(|()| ok(&serde_json::json!({ "done": true })))
}
