//! The pictures of kept conversations, each in a file of its own. A message names one by the line
//! `![picture](KEY)`, and it is kept as long as a message does.

use super::{Conversations, Own, Whose, absent, is_id};
use crate::api::{Listener, ok};
use crate::body::{self, Holds};
use crate::error::ApiError;
use axum::extract::rejection::PathRejection;
use axum::extract::{self, Request, State};
use axum::http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use host::Locked;
use messages::Turn;
use platform::files;
use std::fs::{self, DirEntry, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The page scales pictures down, but for those that its browser cannot decode.
const PICTURE_BYTES_MAX: usize = 16 << 20;
/// Thousands of photos.
const ALL_BYTES_MAX: u64 = 2 << 30;
/// So many are listed within a moment.
const PICTURES_MAX: usize = 10_000;

impl Conversations {
    /// Deletes the pictures of a conversation's file that none of these turns names.
    pub(super) fn keep_pictures(&self, conversation: &Path, turns: &[Turn]) -> io::Result<()> {
        let begin = beginning(conversation);
        for entry in self.pictures() {
            let name = entry.file_name();
            let key = name.to_str().and_then(|name| name.strip_prefix(&begin));
            if key.is_some_and(|key| !names(turns, key)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    fn pictures(&self) -> impl Iterator<Item = DirEntry> + use<> {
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

    /// Returns whether there is room for it.
    fn write_picture(&self, path: &Path, bytes: &[u8]) -> io::Result<bool> {
        let lengths = self
            .pictures()
            .map(|it| it.metadata().map_or(0, |it| it.len()));
        let lengths: Vec<u64> = lengths.chain([bytes.len() as u64]).collect();
        if lengths.len() > PICTURES_MAX || lengths.iter().sum::<u64>() > ALL_BYTES_MAX {
            return Ok(false);
        }
        let (folder, new) = (self.folder.join(FOLDER), self.folder.join("new"));
        files::make_folder(&folder)?;
        let mut options = OpenOptions::new();
        let mut file = files::open_private(options.write(true).create(true).truncate(true), &new)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        drop(file);
        fs::rename(new, path)?;
        files::sync(&folder).map(|()| true)
    }
}

/// What the names of a conversation's pictures begin with.
fn beginning(conversation: &Path) -> String {
    let stem = conversation.file_stem().unwrap_or_default();
    format!("{}-", stem.to_string_lossy())
}

fn names(turns: &[Turn], key: &str) -> bool {
    let line = format!("![picture]({key})");
    turns.iter().any(|turn| turn.content.contains(&line))
}

const FOLDER: &str = "pictures";

type Named = Result<extract::Path<(String, String)>, PathRejection>;

pub(super) fn route() -> MethodRouter<Listener> {
    get(read).put(keep)
}

async fn read(own: Own, named: Named) -> Result<Response, ApiError> {
    let (id, key) = named.map_err(|_| absent())?.0;
    let read = own.wait_for(move |kept, browser| {
        let path = kept.picture(browser, &id, &key);
        Ok(path.and_then(|path| fs::read(path).ok()))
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
    let written = own.wait_for(move |kept, browser| {
        let _writing = kept.writing.locked();
        let path = kept.picture(browser, &id, &key);
        path.map(|path| kept.write_picture(&path, &bytes))
            .transpose()
    });
    if written.await?.ok_or_else(absent)? {
        return Ok(ok(&serde_json::json!({ "kept": true })));
    }
    let message = "this node has no room for more pictures: delete some conversations";
    Err(ApiError::new(507, "full", message))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ID, asked, body, kept};
    use super::*;
    use messages::Wall;

    #[test]
    fn a_picture_is_kept_for_its_browser_as_long_as_a_message_names_it() {
        let ((folder, kept), key) = (kept("pictures"), "0123456789abcdef");
        let write = |text: &str| kept.write("a", ID, &body(&asked(text)), Wall(1)).unwrap();
        let add = || {
            write(&format!("What?\n\n![picture]({key})"));
            let path = kept.picture("a", ID, key).unwrap();
            assert!(kept.write_picture(&path, b"png").unwrap());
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
}
