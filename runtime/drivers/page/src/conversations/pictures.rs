//! The pictures of kept conversations, each in a file of its own. A message names one by the line
//! `![picture](KEY)`, and it is kept as long as a message does.

use super::shares::Full;
use super::storage::stem_of;
use super::{Client, Conversations, Own, Whose, absent, is_id, no_room};
use axum::extract::rejection::PathRejection;
use axum::extract::{self, Request, State};
use axum::http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use driver_api::body::{self, Holds};
use driver_api::server::{ApiError, Listener, ok};
use messages::Turn;
use platform::Locked;
use platform::files;
use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

/// The page scales pictures down, but for those that its browser cannot decode.
pub(super) const PICTURE_BYTES_MAX: usize = 16 << 20;

impl Conversations {
    /// Deletes the pictures of a conversation's file that none of these turns names. Returns the
    /// number of the others, and their bytes.
    pub(super) fn keep_pictures(&self, file: &Path, turns: &[Turn]) -> io::Result<(u64, u64)> {
        let (begin, mut count, mut bytes) = (beginning(file), 0, 0);
        for entry in self.pictures() {
            let name = entry.file_name();
            match name.to_str().and_then(|name| name.strip_prefix(&begin)) {
                Some(key) if names(turns, key) => {
                    count += 1;
                    bytes += entry.metadata()?.len();
                }
                // A damaged file may name it.
                Some(_) if file.with_extension(super::DAMAGED).exists() => {}
                Some(_) => fs::remove_file(entry.path())?,
                None => {}
            }
        }
        Ok((count, bytes))
    }

    pub(super) fn pictures(&self) -> impl Iterator<Item = DirEntry> + use<> {
        let entries = fs::read_dir(self.folder.join(FOLDER));
        entries.into_iter().flatten().flatten()
    }

    /// The file of a picture that a conversation of this browser names.
    fn picture(&self, browser: &str, id: &str, key: &str) -> Option<PathBuf> {
        let whose = Whose::Browser(browser);
        let name = beginning(&self.find(whose, id)?) + key;
        let is_named = is_id(key) && names(&self.read(whose, id)?, key);
        is_named.then(|| self.folder.join(FOLDER).join(name))
    }

    /// Stores a picture in the share of its conversation. `None` if the conversation does not name
    /// it.
    pub(super) fn write_picture(
        &self,
        client: &Client,
        (id, key): (&str, &str),
        bytes: &[u8],
    ) -> io::Result<Option<Result<(), Full>>> {
        let mut shares = self.writing.locked();
        let Some(path) = self.picture(&client.browser, id, key) else {
            return Ok(None);
        };
        let shares = self.shares(&mut shares)?;
        let stem = stem_of(&self.path(&super::name_of(&client.browser), id));
        let unknown = || (client.share.clone(), super::shares::Stored::default());
        let (share, mut stored) = shares.get(&stem).unwrap_or_else(unknown);
        let replaced = fs::metadata(&path).ok().map(|it| it.len());
        stored.pictures += u64::from(replaced.is_none());
        stored.picture_bytes += bytes.len() as u64;
        stored.picture_bytes = stored.picture_bytes.saturating_sub(replaced.unwrap_or(0));
        let room = self.check_room(shares, (&stem, &share), stored, bytes.len());
        if room.is_ok() {
            files::make_folder(&self.folder.join(FOLDER))?;
            if replaced != Some(bytes.len() as u64) {
                self.announce_picture(&client.browser, id)?;
            }
            self.replace(&path, bytes)?;
            shares.set(&stem, share, stored);
        }
        Ok(Some(room))
    }
}

/// What the names of a conversation's pictures begin with.
pub(super) fn beginning(conversation: &Path) -> String {
    format!("{}-", stem_of(conversation))
}

fn names(turns: &[Turn], key: &str) -> bool {
    let line = format!("![picture]({key})");
    turns.iter().any(|turn| turn.content.contains(&line))
}

pub(super) const FOLDER: &str = "pictures";

type Named = Result<extract::Path<(String, String)>, PathRejection>;

pub(super) fn route() -> MethodRouter<Listener> {
    get(read).put(keep)
}

async fn read(own: Own, named: Named) -> Result<Response, ApiError> {
    let (id, key) = named.map_err(|_| absent())?.0;
    let read = own.wait_for(move |kept, client| {
        let path = kept.picture(&client.browser, &id, &key);
        let own = path.and_then(|path| fs::read(path).ok());
        Ok(own.or_else(|| kept.fetched_picture(&client.browser, &id, &key)))
    });
    // Whatever its bytes are, no browser takes them for a page.
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, read.await?.ok_or_else(absent)?).into_response())
}

async fn keep(
    own: Own,
    named: Named,
    State(at): State<Listener>,
    request: Request,
) -> Result<Response, ApiError> {
    let (id, key) = named.map_err(|_| absent())?.0;
    let (bytes, _room) = body::read(request, &at, Holds::File(PICTURE_BYTES_MAX)).await?;
    let written = own.wait_for(move |kept, client| {
        let written = kept.write_picture(client, (&id, &key), &bytes)?;
        kept.report(Whose::Browser(&client.browser), &id);
        Ok(written)
    });
    written.await?.ok_or_else(absent)?.map_err(no_room)?;
    Ok(ok(&serde_json::json!({ "kept": true })))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ID, asked, body, client, kept, with_key};
    use super::*;
    use messages::Wall;

    #[test]
    fn a_picture_is_kept_for_its_browser_as_long_as_a_message_names_it() {
        let ((folder, kept), key) = (kept("pictures"), "0123456789abcdef");
        let write = |text: &str| {
            kept.write(&client("a"), ID, &body(&asked(text)), Wall(1))
                .unwrap()
        };
        let add = || {
            write(&format!("What?\n\n![picture]({key})"));
            let path = kept.picture("a", ID, key).unwrap();
            let written = kept.write_picture(&client("a"), (ID, key), b"png");
            assert_eq!(written.unwrap(), Some(Ok(())));
            assert_eq!(fs::read(path).unwrap(), b"png");
        };
        add();
        assert_eq!(
            [kept.picture("b", ID, key), kept.picture("a", ID, ID)],
            [None, None]
        );
        write("Nothing");
        assert_eq!(kept.pictures().count(), 0);
        add();
        assert!(kept.delete(Whose::All, ID).unwrap());
        assert_eq!(kept.pictures().count(), 0);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn pictures_count_in_the_share_of_their_key_also_after_a_restart() {
        let ((folder, kept), editor) = (kept("picture-share"), with_key("editor"));
        let [first, second] = ["0123456789abcdef", "fedcba9876543210"];
        let both = body(&asked(&format!("![picture]({first}) ![picture]({second})")));
        kept.write(&editor, ID, &both, Wall(1)).unwrap();
        let add = |kept: &Conversations, key| kept.write_picture(&editor, (ID, key), b"png");
        assert_eq!(add(&kept, first).unwrap(), Some(Ok(())));
        let path = kept.picture("editor", ID, first).unwrap();
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(editor.share.limit().picture_bytes).unwrap();
        let kept = Conversations::new(folder.clone());
        assert_eq!(add(&kept, second).unwrap(), Some(Err(Full::Pictures)));
        assert_eq!(add(&kept, first).unwrap(), Some(Ok(())));
        assert_eq!(add(&kept, second).unwrap(), Some(Ok(())));
        fs::remove_dir_all(folder).unwrap();
    }
}
