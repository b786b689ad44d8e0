//! Titles that users choose.

use super::{Conversations, Own, Whose, absent, encode, known, stem_of};
use crate::api::{Named, Sent, ok};
use crate::error::ApiError;
use axum::response::Response;
use host::Locked;
use serde::Deserialize;
use serde_json::json;
use std::io;
use std::sync::atomic::Ordering;

/// Two lines of the list. A title is too small to count towards a share.
const RENAMED_CHARS_MAX: usize = 120;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Renamed {
    title: String,
}

impl Conversations {
    /// Says whether there is such a conversation. Its place in the list stays.
    fn rename(&self, browser: &str, id: &str, title: String) -> io::Result<bool> {
        let (_writing, whose) = (self.writing.locked(), Whose::Browser(browser));
        let Some((path, (mut head, turns))) = self.find(whose, id).zip(self.read_all(whose, id))
        else {
            return Ok(false);
        };
        (head.title, head.is_renamed) = (title, true);
        self.replace(&path, &encode(&head, &turns)?)?;
        self.revision(&stem_of(&path))
            .fetch_add(1, Ordering::Relaxed);
        Ok(true)
    }
}

/// `POST /chat/conversations/{id}/title`.
pub(super) async fn rename(
    own: Own,
    id: Named,
    Sent(Renamed { title }): Sent<Renamed>,
) -> Result<Response, ApiError> {
    let (id, title) = (
        known(id)?,
        Vec::from_iter(title.split_whitespace()).join(" "),
    );
    if !(1..=RENAMED_CHARS_MAX).contains(&title.chars().count()) {
        let message = format!("Enter a title of up to {RENAMED_CHARS_MAX} characters.");
        return Err(ApiError::value("title", &message));
    }
    let answer = json!({ "id": id, "title": title });
    let renamed = own.wait_for(move |kept, client| kept.rename(&client.browser, &id, title));
    renamed.await?.then(|| ok(&answer)).ok_or_else(absent)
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
