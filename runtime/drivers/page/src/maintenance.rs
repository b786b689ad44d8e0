//! Leaving a network, backups, restores, updates and the program's settings. A backup holds the
//! node's keys, so these routes are only for a browser of the node's own user on the same computer.

use crate::WebPage;
use axum::Extension;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use driver_api::server::{Acknowledgement, Api, ApiError, Caller, Listener, Sent, Side, done, ok};
use driver_api::{body, guard};
use hyper::body::Frame;
use operations::{
    ChangeSettings, ConfigError, Installers, LeaveAndRestart, Node, Program, ProgramSettings,
    RestoreAndRestart, SettingsChange, Update, WriteBackup,
};
use platform::files;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// A backup is sent in pieces of this size, two at a time, whatever its length.
const PIECE_BYTES: u64 = 256 << 10;

pub(crate) fn routes() -> Api {
    Api::default()
        .route("POST /api/leave", "Leave a network.", leave)
        .body::<Leave>()
        .reply::<serde_json::Value>()
        .route("POST /api/backup", "Download a backup.", backup)
        .download("application/octet-stream")
        .route(
            "POST /api/restore",
            "Restore a backup, and restart.",
            restore,
        )
        .upload("application/octet-stream")
        .reply::<Acknowledgement>()
        .route(
            "POST /api/settings",
            "Read or change the limits of memory and context.",
            settings,
        )
        .body::<SettingsChange>()
        .reply::<ProgramSettings>()
        .route(
            "POST /api/update",
            "Read the state of updates, check for one, or install it.",
            update,
        )
        .body::<UpdateRequest>()
        .reply::<updater::Status>()
}

driver_api::replies! {
    pub(crate) struct Session(
        side: Side,
        caller: &Caller,
        program: Option<&dyn Program>,
        installers: Option<Installers>
    ) {
        phone: bool = side == Side::Phone,
        manages: bool = caller.is_owner(),
        /// Whether it may leave networks, back up, restore and change the program's settings.
        maintains: bool = program.is_some(),
        /// Why the last leaving or restore failed.
        failure: Option<String> = program.and_then(Program::failure),
        /// Null unless the program is a published release.
        installers: Option<Installers> = installers,
    }
}

pub(crate) async fn session(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Response {
    let program = page.node.program();
    ok(&Session::new(
        at.side,
        Caller::of(&parts.extensions),
        program.filter(|_| check(&at, &parts).is_ok()),
        program.and_then(Program::installers),
    ))
}

pub(crate) fn check(at: &Listener, parts: &Parts) -> Result<(), ApiError> {
    // A forwarded port looks like a local browser, so the API key is not enough.
    let is_in = at.side == Side::Console && *Caller::of(&parts.extensions) == Caller::Browser;
    if is_in && guard::is_direct_browser(parts) {
        return Ok(());
    }
    let message = "This works only in a browser that `mesh-node open` has logged in.";
    Err(ApiError::new(403, "not_local", message))
}

/// Runs a step on a thread. It gets the node, and a new file's path.
async fn run<T: Send + 'static>(
    at: &Listener,
    page: &WebPage,
    step: impl FnOnce(&Node, &Path) -> Result<T, ConfigError> + Send + 'static,
) -> Result<T, ApiError> {
    let name = format!("page-{}", at.gate.front.mint().n);
    let done = crate::management::run(&at.gate, &page.node, move |node| {
        (node.program()).ok_or("This program does not offer that on its page.")?;
        // The node empties this folder at each start.
        let folder = node.home().join(platform::home::EXPORTS);
        files::make_folder(&folder).map_err(not_written)?;
        step(node, &folder.join(name))
    });
    (done.await?).map_err(|why| ApiError::new(409, "refused", &why.to_string()))
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn not_written(error: io::Error) -> String {
    format!("The backup could not be written to this computer's disk: {error}")
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Leave {
    network: String,
}

async fn leave(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
    Sent(Leave { network }): Sent<Leave>,
) -> Result<Response, ApiError> {
    check(&at, &parts)?;
    let unknown = |_| ApiError::value("network", "This computer is not in that network.");
    let network = network.parse().map_err(unknown)?;
    let asked = LeaveAndRestart { network };
    let codes = run(&at, &page, move |it, _| Ok(it.get(asked)?)).await?;
    Ok(ok(&json!({ "codes": codes })))
}

async fn settings(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
    Sent(change): Sent<serde_json::Value>,
) -> Result<Response, ApiError> {
    check(&at, &parts)?;
    let invalid = |why| {
        ApiError::new(
            409,
            "refused",
            &format!("These settings are not valid: {why}"),
        )
    };
    let change = serde_json::from_value(change).map_err(invalid)?;
    let all = run(&at, &page, move |it, _| {
        Ok(it.get(ChangeSettings { change })?)
    });
    Ok(ok(&all.await?))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct UpdateRequest {
    /// The step to begin. The reply does not wait for it.
    action: Option<updater::Request>,
}

async fn update(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
    Sent(UpdateRequest { action }): Sent<UpdateRequest>,
) -> Result<Response, ApiError> {
    check(&at, &parts)?;
    let step = action.unwrap_or(updater::Request::Status);
    let status = run(&at, &page, move |node, _| {
        (node.program().and_then(Program::installers))
            .ok_or("This copy of mesh-node was built from source.")?;
        Ok(node.get(Update { step })?)
    });
    Ok(ok(&status.await?))
}

/// Deletes a file with secret keys, however its request ends.
struct Temporary(Option<PathBuf>);

impl Temporary {
    /// Keeps the file if `take` accepts it.
    fn hand_over(
        mut self,
        take: impl FnOnce(&Path) -> Result<(), ConfigError>,
    ) -> Result<(), ConfigError> {
        self.0.as_deref().map_or(Ok(()), take)?;
        self.0 = None;
        Ok(())
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            let _ = fs::remove_file(path);
        }
    }
}

/// The file. The header `x-mesh-left-out` counts the files that it lacks.
async fn backup(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Result<Response, ApiError> {
    check(&at, &parts)?;
    let (mut file, length, left_out, temporary) = run(&at, &page, |node, path| {
        let temporary = Temporary(Some(path.to_owned()));
        let left_out = node.get(WriteBackup { file: path.into() })?;
        let file = File::open(path).map_err(not_written)?;
        let length = file.metadata().map_err(not_written)?.len();
        Ok((file, length, left_out, temporary))
    })
    .await?;
    let (sender, pieces) = mpsc::channel(2);
    spawn_blocking(move || {
        loop {
            let mut piece = Vec::new();
            // After an error the body is shorter than its header says, which the browser notices.
            let read = (&mut file).take(PIECE_BYTES).read_to_end(&mut piece);
            if !matches!(read, Ok(1..)) || sender.blocking_send(piece.into()).is_err() {
                return drop((file, temporary));
            }
        }
    });
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
        (header::CACHE_CONTROL, "no-store".to_owned()),
        (
            header::HeaderName::from_static("x-mesh-left-out"),
            left_out.len().to_string(),
        ),
    ];
    Ok((headers, Body::new(Pieces(pieces))).into_response())
}

/// A body that a thread sends piece by piece.
pub(crate) struct Pieces(pub(crate) mpsc::Receiver<Bytes>);

impl HttpBody for Pieces {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        (self.0.poll_recv(cx)).map(|piece| piece.map(|it| Ok(Frame::data(it))))
    }
}

/// The body is a backup. It goes to the disk as it arrives.
async fn restore(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    request: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    check(&at, &parts)?;
    let length = body::file_length(&parts, &body)?;
    let (file, temporary) = run(&at, &page, move |_, path| {
        // The restore writes as much again.
        let free = path.parent().and_then(|it| files::free_space(it).ok());
        if free.is_some_and(|free| free / 2 < length) {
            return Err("There is not enough free disk space to restore this file.".into());
        }
        let file = files::open_private(OpenOptions::new().write(true).create_new(true), path);
        Ok((file.map_err(not_written)?, Temporary(Some(path.to_owned()))))
    })
    .await?;
    let not_kept = |error| ApiError::new(507, "not_kept", &not_written(error));
    drop(body::write_to(file, (parts, body), &at, not_kept).await?);
    run(&at, &page, move |node, _| {
        temporary.hand_over(|path| Ok(node.get(RestoreAndRestart { file: path.into() })?))?;
        Ok(done())
    })
    .await
}
