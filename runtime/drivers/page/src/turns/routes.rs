//! The routes below `/chat/turns`.

use super::view::{self, View};
use super::{Request, Turn, Turns, blocking, restarting};
use crate::conversations::{Client, failed};
use crate::{WebPage, Whose, maintenance};
use axum::extract::{self, State};
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Router};
use chat_store::hex_id;
use driver_api::Restarting;
use driver_api::body::{self, Holds};
use driver_api::server::{ApiError, Arrival, Listener, Named, Room, Sent, Side, ok, revocation};
use messages::Digest;
use platform::Locked;
use serde::Deserialize;
use serde_json::json;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use turns::{Message, TurnId};

/// Ends when a client has lost its access.
pub(super) type Revocation = Pin<Box<dyn Future<Output = Result<(), Restarting>> + Send>>;

/// Rounds and calls in the messages of a request. Each takes a kilobyte in a prompt's JSON.
const EARLIER_CALLS_MAX: usize = 10_000;
/// The actor starts with the node, within this time.
const START_WAIT: Duration = Duration::from_secs(5);

pub(crate) fn routes() -> Router<Listener> {
    Router::new()
        .route("/chat/turns", post(begin))
        .route("/chat/turns/{id}", get(watch_turn))
        .route("/chat/turns/{id}/stop", post(stop))
        .route("/chat/turns/{id}/approval", post(approve))
}

/// Stops a turn that nobody else could watch.
struct StopOnDrop(Arc<Turns>, TurnId);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        // An actor that is not there ends all turns when it is back.
        let _ = self.0.tell(Message::Stop(self.1));
    }
}

async fn parse(at: &Listener, request: extract::Request) -> Result<(Request, Room), ApiError> {
    driver_api::guard::check_json(request.method(), request.headers())?;
    // Only the node's own user may send several long documents at once.
    let holds = match at.side {
        Side::Console | Side::Phone => Holds::File(at.gate.front.config().limits.pictures_bytes),
        Side::Api | Side::Guests => Holds::Pictures,
    };
    let (bytes, room) = body::read(request, at, holds).await?;
    let parsed = spawn_blocking(move || serde_json::from_slice(&body::unmarked(bytes))).await;
    let invalid = |error| {
        ApiError::new(
            400,
            "invalid_body",
            &format!("This is not a valid turn: {error}"),
        )
    };
    Ok((
        parsed.map_err(|_| ApiError::lost())?.map_err(invalid)?,
        room,
    ))
}

/// Answers with the stream of the new turn.
async fn begin(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Extension(arrival): Extension<Arrival>,
    client: Client,
    parts: Parts,
    request: extract::Request,
) -> Result<Response, ApiError> {
    let (turns, revoked) = (page.turns(), revocation(&at, &request));
    let (request, room) = parse(&at, request).await?;
    let rounds = request.messages.iter().flat_map(|it| &it.notes.rounds);
    if rounds.map(|it| 1 + it.calls.len()).sum::<usize>() > EARLIER_CALLS_MAX {
        return Err(ApiError::value(
            "messages",
            "This chat has too many tool calls. Start a new one.",
        ));
    }
    if request.tools.is_some() {
        maintenance::check(&at, &parts).await?;
    }
    let chat = match (&request.conversation, turns.kept.as_ref()) {
        (None, _) => None,
        (Some(id), Some(kept)) if at.side != Side::Guests => Some(
            kept.find(Whose::Browser(&client.browser), id)
                .map_err(failed)?,
        ),
        (Some(_), _) => return Err(ApiError::value("conversation", "No chats are stored here.")),
    };
    let mut is_ready = turns.is_ready.subscribe();
    let is_ready = timeout(START_WAIT, is_ready.wait_for(|it| *it))
        .await
        .is_ok();
    is_ready.then_some(()).ok_or_else(restarting)?;
    let id = at.gate.front.random();
    let (view, watcher) = watch::channel(View {
        turn: format!("{id:016x}"),
        ..View::default()
    });
    let secret = parts
        .headers
        .get("x-mesh-browser")
        .map_or(&[][..], |it| it.as_bytes());
    let name = chat.map_or_else(|| secret.to_vec(), |it| it.text().into_bytes());
    let turn = Turn {
        id,
        gate: Arc::clone(&at.gate),
        conversation: Digest::of("mesh-node turn", &[&name]),
        request,
        browser: client.browser,
        key: client.key,
        chat,
        who: (&arrival).into(),
        opened: OnceLock::new(),
        toolbox: Mutex::default(),
        writers: Mutex::default(),
        view,
        draft: Mutex::default(),
        revocation: Revocable(Mutex::new(revoked.map(|it| Box::pin(it) as Revocation))),
        _room: room,
    };
    turns.begin(turn)?;
    let guard = chat.is_none().then(|| StopOnDrop(Arc::clone(turns), id));
    Ok(view::stream(watcher, guard))
}

/// Holds a [`Revocation`] until the driver waits for it.
pub(super) struct Revocable(Mutex<Option<Revocation>>);

impl Revocable {
    pub(super) fn take(&self) -> Option<Revocation> {
        self.0.locked().take()
    }
}

impl std::fmt::Debug for Revocable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Revocable")
    }
}

fn find(page: &WebPage, client: &Client, id: Named) -> Option<Arc<Turn>> {
    let turn = page.turns().get(hex_id(&id.ok()?)?)?;
    (turn.browser == client.browser).then_some(turn)
}

/// The stream of a turn that has just ended is empty.
async fn watch_turn(Extension(page): Extension<WebPage>, client: Client, id: Named) -> Response {
    match find(&page, &client, id) {
        Some(turn) => view::stream(turn.view.subscribe(), ()),
        None => Response::default(),
    }
}

async fn stop(
    Extension(page): Extension<WebPage>,
    client: Client,
    id: Named,
    _: Sent<serde::de::IgnoredAny>,
) -> Result<Response, ApiError> {
    let turn = find(&page, &client, id);
    turn.iter()
        .try_for_each(|it| page.turns().tell(Message::Stop(it.id)))?;
    Ok(ok(&json!({ "done": turn.is_some() })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Decided {
    step: u32,
    decision: Decision,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Decision {
    Once,
    Always,
    No,
}

/// `done` is false if that call is not waiting any more.
async fn approve(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    client: Client,
    id: Named,
    parts: Parts,
    Sent(Decided { step, decision }): Sent<Decided>,
) -> Result<Response, ApiError> {
    maintenance::check(&at, &parts).await?;
    let waiting = find(&page, &client, id).and_then(|turn| {
        let view = turn.view.borrow();
        let digest = view
            .approval
            .as_ref()
            .filter(|it| it.step == step)?
            .digest
            .clone();
        Some((Arc::clone(&turn), digest))
    });
    let Some((turn, digest)) = waiting else {
        return Ok(ok(&json!({ "done": false })));
    };
    if decision == Decision::Always {
        blocking((page.turns(), &turn), move |turns, _| {
            let why = |error| format!("“Always” could not be saved: {error}");
            turns
                .approved
                .add(digest)
                .map_err(|it| ApiError::new(507, "not_kept", &why(it)))
        })
        .await?;
    }
    (page.turns()).tell(Message::Approval(turn.id, step, decision != Decision::No))?;
    Ok(ok(&json!({ "done": true })))
}
