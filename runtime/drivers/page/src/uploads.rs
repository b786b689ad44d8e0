//! Files that the page sends to members. A browser does not reveal a file's path, so the node keeps
//! a copy until the transfer has ended.

use crate::WebPage;
use crate::tasks::refused;
use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{self, Request, State};
use axum::response::Response;
use driver_api::body;
use driver_api::server::{ApiError, Listener, ok};
use platform::files;
use std::fs::{self, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::spawn_blocking;

/// What an upload must leave free, for the node's database and the user's chats.
const DISK_RESERVE: u64 = 64 << 20;

/// The name of a file in its folder until all of it has arrived. No finished one begins with a dot.
pub const UNFINISHED_UPLOAD: &str = ".part";

/// Deletes an upload's folder, unless the file was offered.
struct Upload(Option<PathBuf>);

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(folder) = &self.0 {
            let _ = fs::remove_dir_all(folder);
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn not_written(error: io::Error) -> ApiError {
    let why = format!("The file could not be prepared for sending: {error}");
    ApiError::new(507, "not_kept", &why)
}

fn modified(query: &str) -> Result<Option<SystemTime>, ApiError> {
    let given = query.split('&').find_map(|it| it.strip_prefix("modified="));
    let time = |text: &str| UNIX_EPOCH.checked_add(Duration::from_millis(text.parse().ok()?));
    let invalid = || ApiError::value("modified", "Use milliseconds since 1970.");
    given.map(|text| time(text).ok_or_else(invalid)).transpose()
}

/// The body is the file, and `?modified=` its date. The answer
/// is that of `send`.
pub(crate) async fn send(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    named: Result<extract::Path<(String, String)>, PathRejection>,
    request: Request,
) -> Result<Response, ApiError> {
    let (to, name) = named
        .map_err(|_| ApiError::value("path", "The file's name must be UTF-8."))?
        .0;
    let to = to
        .parse()
        .map_err(|_| ApiError::value("path", "Use the computer's full id."))?;
    let (parts, body) = request.into_parts();
    let modified = modified(parts.uri.query().unwrap_or_default())?;
    let length = body::file_length(&parts, &body)?;
    let node = Arc::clone(&at.gate.front.config().node);
    let none = || ApiError::new(409, "refused", "This program does not send files.");
    let folder = node
        .uploads()
        .ok_or_else(none)?
        .join(format!("{:016x}", at.gate.front.random()));
    let (path, mut upload) = (
        folder.join(actor::files::safe_name(&name)),
        Upload(Some(folder.clone())),
    );
    let unfinished = folder.join(UNFINISHED_UPLOAD);
    let target = unfinished.clone();
    let created = spawn_blocking(move || {
        files::make_folder(&folder)?;
        if files::free_space(&folder).is_ok_and(|it| it < length.saturating_add(DISK_RESERVE)) {
            return Err(io::Error::other("there is not enough free disk space"));
        }
        files::open_private(OpenOptions::new().write(true).create_new(true), &target)
    });
    let file = created
        .await
        .map_err(|_| ApiError::lost())?
        .map_err(not_written)?;
    let file = body::write_to(file, (parts, body), &at, not_written).await?;
    let sent = spawn_blocking(move || {
        // Some disks cannot store every date.
        let _ = modified.map(|at| file.set_modified(at));
        file.sync_all().map_err(not_written)?;
        drop(file);
        fs::rename(&unfinished, &path)
            .and_then(|()| path.parent().map_or(Ok(()), files::sync))
            .map_err(not_written)?;
        let sent = operations::SendFile::new(&path, to).and_then(|it| page.node.run(it));
        let sent = sent.map_err(|why| refused(why.own_code(), &why.to_string()))?;
        upload.0.take();
        Ok(ok(&sent.json()))
    });
    sent.await.map_err(|_| ApiError::lost())?
}
