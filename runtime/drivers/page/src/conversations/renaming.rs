//! Titles and folders that users choose.

use super::routes::{Answer, Own, known};
use super::{ChatError, Conversations, Result, Whose};
use chat_store::{Change, FileName};
use chats::Request;
use driver_api::server::{ApiError, Named, Sent, done, ok};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

/// Two lines of the list.
const RENAMED_CHARS_MAX: usize = 120;
/// One line of it.
const FOLDER_CHARS_MAX: usize = 40;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Renamed {
    title: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Filed {
    folder: String,
}

impl Conversations {
    /// Changes the file if it is here, and the record if linked computers have one.
    fn relabel(&self, name: FileName, change: Change, request: Request) -> Result<()> {
        let written = self.amend(name, change);
        match name.is_own().then(|| self.ask(request)) {
            None | Some(Ok(None) | Err(ChatError::Actor(chats::Error::NotFound))) => written,
            Some(recorded) => recorded.map(drop),
        }
    }

    fn rename(&self, browser: &str, id: &str, title: String) -> Result<()> {
        let name = self.find(Whose::Browser(browser), id)?;
        self.relabel(
            name,
            Change::Title(title.clone()),
            Request::Rename(name.id, title),
        )
    }

    /// Puts a conversation into a folder, or takes it out if the name is empty. A folder that
    /// differs only in case is the same one.
    ///
    /// # Errors
    /// The name is too long, the conversation does not exist, or its file cannot be written.
    pub fn set_folder(&self, whose: Whose<'_>, id: &str, name: &str) -> Result<()> {
        let name = one_line(name);
        if name.chars().count() > FOLDER_CHARS_MAX {
            return Err(ChatError::LongFolder(FOLDER_CHARS_MAX));
        }
        let others = self.overview(whose)?.into_iter().filter(|it| it.id != id);
        let known =
            (others.map(|it| it.folder)).find(|it| it.to_lowercase() == name.to_lowercase());
        let name = known.unwrap_or(name);
        let file = self.find(whose, id)?;
        self.relabel(
            file,
            Change::Folder(name.clone()),
            Request::SetFolder(file.id, name),
        )
    }
}

fn one_line(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

pub(super) async fn rename(own: Own, id: Named, Sent(Renamed { title }): Sent<Renamed>) -> Answer {
    let (id, title) = (known(id)?, one_line(&title));
    if !(1..=RENAMED_CHARS_MAX).contains(&title.chars().count()) {
        let message = format!("Enter a title of up to {RENAMED_CHARS_MAX} characters.");
        return Err(ApiError::value("title", &message));
    }
    let answer = json!({ "id": id, "title": title });
    let renamed = own.wait_for(move |kept, client| kept.rename(&client.browser, &id, title));
    renamed.await.map(|()| ok(&answer))
}

pub(super) async fn set_folder(own: Own, id: Named, Sent(Filed { folder }): Sent<Filed>) -> Answer {
    let id = known(id)?;
    if one_line(&folder).chars().count() > FOLDER_CHARS_MAX {
        let message = format!("Enter a name of up to {FOLDER_CHARS_MAX} characters.");
        return Err(ApiError::value("folder", &message));
    }
    let filed =
        own.wait_for(move |kept, it| kept.set_folder(Whose::Browser(&it.browser), &id, &folder));
    filed.await.map(|()| done())
}
