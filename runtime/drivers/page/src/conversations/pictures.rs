//! The pictures of conversations, each in a file of its own. A message names one by the line
//! `![picture](KEY)`.

use super::routes::{Answer, Own, absent};
use super::{ChatError, Conversations, Whose};
use axum::extract::rejection::PathRejection;
use axum::extract::{self, Request, State};
use axum::http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::IntoResponse;
use chat_store::{Area, Change, FileName, Folder, PICTURE_BYTES_MAX, hex_id};
use chats::Location;
use driver_api::body::{self, Holds};
use driver_api::server::{Listener, ok};

type Named = Result<extract::Path<(String, String)>, PathRejection>;

impl Conversations {
    /// Replacing a picture would change what the model sees of an earlier message, unnoticed.
    pub(crate) fn add_picture(
        &self,
        name: FileName,
        key: u64,
        bytes: Vec<u8>,
    ) -> super::Result<()> {
        let known = self.disk.read_all(Area::Pictures, &name.picture(key));
        if known.is_ok_and(|known| !bytes.starts_with(&known)) {
            return Err(chat_store::Error::Changed.into());
        }
        self.amend(name, Change::Picture(key, bytes)).map(drop)
    }

    pub(crate) fn picture(&self, name: FileName, key: u64) -> super::Result<Vec<u8>> {
        let read = |area| self.disk.read_all(area, &name.picture(key));
        Ok(read(Area::Pictures).or_else(|_| read(Area::Incoming))?)
    }
}

pub(super) async fn read(own: Own, named: Named) -> Answer {
    let (id, key) = named.map_err(|_| absent())?.0;
    let key = hex_id(&key).ok_or_else(absent)?;
    let read = own.wait_for(move |kept, client| {
        let name = kept.find(Whose::Browser(&client.browser), &id)?;
        if kept.locate(name) == Ok(Location::Deleted) {
            return Err(ChatError::ABSENT);
        }
        kept.picture(name, key)
    });
    // Whatever its bytes are, no browser takes them for a page.
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, read.await?).into_response())
}

pub(super) async fn keep(
    own: Own,
    named: Named,
    State(at): State<Listener>,
    request: Request,
) -> Answer {
    let (id, key) = named.map_err(|_| absent())?.0;
    let key = hex_id(&key).ok_or_else(absent)?;
    let (bytes, _room) = body::read(request, &at, Holds::File(PICTURE_BYTES_MAX)).await?;
    let written = own.wait_for(move |kept, client| {
        kept.add_picture(
            kept.find(Whose::Browser(&client.browser), &id)?,
            key,
            bytes.into(),
        )
    });
    written.await?;
    Ok(ok(&serde_json::json!({ "kept": true })))
}
