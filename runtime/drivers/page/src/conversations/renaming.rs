//! Titles and folders that users choose.

use super::{Conversations, Head, Own, Whose, absent, encode, known, stem_of};
use axum::response::Response;
use chats::Request;
use driver_api::server::{ApiError, Named, Sent, ok};
use messages::Turn;
use platform::Locked;
use serde::Deserialize;
use serde_json::json;
use std::io;
use std::sync::atomic::Ordering;

/// Two lines of the list. A title is too small to count towards a share.
const RENAMED_CHARS_MAX: usize = 120;
/// One line of it.
const FOLDER_CHARS_MAX: usize = 40;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Renamed {
    title: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Filed {
    folder: String,
}

impl Conversations {
    /// Says whether there is such a conversation. Its place in the list stays.
    pub(super) fn edit_head(
        &self,
        whose: Whose<'_>,
        id: &str,
        change: impl FnOnce(&mut Head, &[Turn]),
    ) -> io::Result<bool> {
        let _writing = self.writing.locked();
        let Some((path, (mut head, turns))) = self.find(whose, id).zip(self.read_all(whose, id))
        else {
            return Ok(false);
        };
        change(&mut head, &turns);
        self.replace(&path, &encode(&head, &turns)?)?;
        self.revision(&stem_of(&path))
            .fetch_add(1, Ordering::Relaxed);
        Ok(true)
    }

    fn rename(&self, browser: &str, id: &str, title: String) -> io::Result<bool> {
        let (whose, chosen) = (Whose::Browser(browser), title.clone());
        let is_here = self.edit_head(whose, id, |it, _| {
            (it.title, it.is_renamed) = (chosen, true)
        })?;
        self.relabel(whose, id, is_here, |id| Request::Rename(id, title))
    }

    /// Puts a conversation into a folder, or takes it out if the name is empty. A folder that
    /// differs only in case is the same one. Says whether there is such a conversation.
    ///
    /// # Errors
    /// The name is too long, or the file cannot be written.
    pub fn set_folder(&self, whose: Whose<'_>, id: &str, name: &str) -> io::Result<bool> {
        let name = one_line(name);
        if name.chars().count() > FOLDER_CHARS_MAX {
            let why = format!("A folder's name can have at most {FOLDER_CHARS_MAX} characters.");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let others = self.overview(whose)?.into_iter().filter(|it| it.id != id);
        let known =
            (others.map(|it| it.folder)).find(|it| it.to_lowercase() == name.to_lowercase());
        let name = known.unwrap_or(name);
        let is_here = self.edit_head(whose, id, |it, _| name.clone_into(&mut it.folder))?;
        self.relabel(whose, id, is_here, |id| Request::SetFolder(id, name))
    }
}

fn one_line(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

/// `POST /chat/conversations/{id}/title`.
pub(super) async fn rename(
    own: Own,
    id: Named,
    Sent(Renamed { title }): Sent<Renamed>,
) -> Result<Response, ApiError> {
    let (id, title) = (known(id)?, one_line(&title));
    if !(1..=RENAMED_CHARS_MAX).contains(&title.chars().count()) {
        let message = format!("Enter a title of up to {RENAMED_CHARS_MAX} characters.");
        return Err(ApiError::value("title", &message));
    }
    let answer = json!({ "id": id, "title": title });
    let renamed = own.wait_for(move |kept, client| kept.rename(&client.browser, &id, title));
    renamed.await?.then(|| ok(&answer)).ok_or_else(absent)
}

/// `POST /chat/conversations/{id}/folder`.
pub(super) async fn set_folder(
    own: Own,
    id: Named,
    Sent(Filed { folder }): Sent<Filed>,
) -> Result<Response, ApiError> {
    let (id, answer) = (known(id)?, json!({ "done": true }));
    if one_line(&folder).chars().count() > FOLDER_CHARS_MAX {
        let message = format!("Enter a name of up to {FOLDER_CHARS_MAX} characters.");
        return Err(ApiError::value("folder", &message));
    }
    let filed =
        own.wait_for(move |kept, it| kept.set_folder(Whose::Browser(&it.browser), &id, &folder));
    filed.await?.then(|| ok(&answer)).ok_or_else(absent)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ID, asked, body, client, kept};
    use super::super::{Whose, name_of};
    use messages::Wall;
    use std::sync::atomic::Ordering;

    #[test]
    fn a_chosen_title_outlasts_later_messages_and_each_change_is_counted() {
        let (folder, kept) = kept("renamed");
        let write = |text, at| kept.write(&client("a"), ID, &body(&asked(text)), Wall(at));
        write("How?", 1).unwrap();
        assert!(!kept.rename("b", ID, "Not mine".to_owned()).unwrap());
        assert!(kept.rename("a", ID, "Pasta".to_owned()).unwrap());
        assert_eq!(kept.list(Whose::All).unwrap()[0].updated, Wall(1));
        write("Why?", 2).unwrap();
        assert_eq!(kept.search("a", "pasta").unwrap()[0].title, "Pasta");
        kept.delete(Whose::All, ID).unwrap();
        assert_eq!(kept.revision(&name_of("a")).load(Ordering::Relaxed), 4);
        std::fs::remove_dir_all(folder).unwrap();
    }
}
