//! The routes below `/chat/turns`.

use super::journal::Watcher;
use super::view::{self, View};
use super::{Input, Request, Turns, place_of};
use crate::conversations::{Client, failed};
use crate::{WebPage, Whose, maintenance};
use axum::Extension;
use axum::extract::{self, State};
use axum::http::request::Parts;
use axum::response::Response;
use chat_store::{FileName, hex_id};
use driver_api::Restarting;
use driver_api::body::{self, Holds};
use driver_api::server::{
    Acknowledgement, Api, ApiError, Arrival, Listener, MemoryReservation, Named, Principal, Sent,
    Side, ok, revocation,
};
use messages::Digest;
use platform::Locked;
use schemars::JsonSchema;
use serde::Deserialize;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};
use turns::{Answer, Message, Question, Refusal, Reply, Selection, TurnId};

/// Ends when a client has lost its access.
pub(super) type Revocation = Pin<Box<dyn Future<Output = Result<(), Restarting>> + Send>>;

/// Rounds and calls in the messages of a request. Each takes a kilobyte in a prompt's JSON.
const EARLIER_CALLS_MAX: usize = 10_000;
/// The actor and its drivers start with the node, within this time.
const START_WAIT: Duration = Duration::from_secs(5);
const START_PAUSE: Duration = Duration::from_millis(50);
/// The names in a choice of tools: more than a chat can have.
const TOOL_NAMES_BYTES_MAX: usize = 64 << 10;

pub(crate) fn routes() -> Api {
    Api::default()
        .route(
            "POST /chat/turns",
            "Ask a question, and stream its answer.",
            begin,
        )
        .body::<Request>()
        .lines::<View>()
        .route(
            "GET /chat/turns/{id}",
            "Stream a running answer.",
            watch_turn,
        )
        .lines::<View>()
        .route("POST /chat/turns/{id}/stop", "Stop an answer.", stop)
        .body::<serde_json::Value>()
        .reply::<Acknowledgement>()
        .route(
            "POST /chat/turns/{id}/narrow",
            "Restrict an answer.",
            narrow,
        )
        .body::<Narrowed>()
        .reply::<Acknowledgement>()
        .route(
            "POST /chat/turns/{id}/approval",
            "Decide on a tool call.",
            approve,
        )
        .body::<Decided>()
        .reply::<Acknowledgement>()
}

async fn parse(
    at: &Listener,
    request: extract::Request,
) -> Result<(Request, MemoryReservation), ApiError> {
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
    let admitted = at.gate.front.config().ready.admit()?;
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
        maintenance::check(&at, &parts)?;
    }
    let chat = match (&request.conversation, turns.kept.as_ref()) {
        (None, _) => None,
        (Some(id), Some(kept)) if at.side != Side::Guests => Some(
            kept.find(Whose::Browser(&client.browser), id)
                .map_err(failed)?,
        ),
        (Some(_), _) => return Err(ApiError::value("conversation", "No chats are stored here.")),
    };
    let secret = parts
        .headers
        .get("x-mesh-browser")
        .map_or(&[][..], |it| it.as_bytes());
    // A chat that is not stored is known by its first message.
    let first = request.messages.first().map(|it| &it.content);
    let first = first.or(request.question.as_ref()).map(String::as_bytes);
    let conversation = match chat {
        Some(it) => Digest::of("mesh-node turn", &[it.text().as_bytes()]),
        None => Digest::of("mesh-node turn", &[secret, first.unwrap_or_default()]),
    };
    let input = turns.add_input(Input {
        id: at.gate.front.random(),
        gate: Arc::clone(&at.gate),
        conversation,
        request,
        browser: client.browser,
        key: client.key,
        chat,
        who: Principal::try_from(&arrival)?,
        opened: OnceLock::new(),
        revocation: Revocable(Mutex::new(revoked.map(|it| Box::pin(it) as Revocation))),
        is_leased: watch::Sender::new(false),
        _room: room,
        _admitted: admitted,
    });
    start(turns, question_of(turns, &input)?).await?;
    // The client may leave as soon as it has a reply. If the lease never comes, the turn says so.
    let mut is_leased = input.is_leased.subscribe();
    let _ = timeout(START_WAIT, is_leased.wait_for(|it| *it)).await;
    Ok(watch_as(0, turns, input))
}

fn check_size<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), ApiError> {
    match names.map(|it| 4 + it.len()).sum::<usize>() > TOOL_NAMES_BYTES_MAX {
        true => Err(ApiError::value("tools", "These are too many tools.")),
        false => Ok(()),
    }
}

fn question_of(turns: &Turns, input: &Input) -> Result<Question, ApiError> {
    let (settings, choice) = (&input.request.settings, input.request.tools.as_ref());
    let names = choice
        .iter()
        .flat_map(|it| it.only.iter().flatten().chain(&it.names).chain(&it.off));
    check_size(names)?;
    let tools = choice.map(|it| {
        let is_server = |name: &String| turns.tools.servers.contains_key(name);
        let (servers, built_in) = it.names.iter().cloned().partition(is_server);
        Selection {
            built_in,
            servers,
            only: it.only.clone(),
            off: it.off.clone(),
        }
    });
    Ok(Question {
        id: input.id,
        browser: FileName::browser(&input.browser).to_le_bytes(),
        is_owner: input.is_owner(),
        chat: input.chat.map(|it| it.id.0),
        conversation: input.conversation.short(),
        model: settings.model.to_string(),
        place: settings.place()?,
        audience: input.who.audience.clone(),
        tools,
    })
}

async fn start(turns: &Turns, question: Question) -> Result<(), ApiError> {
    let (begin, until) = (Message::Begin(question.into()), Instant::now() + START_WAIT);
    loop {
        return match turns.ask_parent(&begin).await {
            Some(Answer::Begun(Ok(()))) => Ok(()),
            Some(Answer::Begun(Err(Refusal::Running))) => {
                let why = "This chat is still being answered. Wait for that answer, or stop it.";
                Err(ApiError::new(409, "running", why))
            }
            Some(Answer::Begun(Err(Refusal::Unsaved))) => {
                let why = "This chat's last answer is not saved yet. Free some disk space.";
                Err(ApiError::new(507, "not_kept", why))
            }
            Some(Answer::Begun(Err(Refusal::Full))) => Err(ApiError::overloaded(
                "This computer is answering too many chats. Try again in a moment.",
            )),
            _ if Instant::now() >= until => Err(restarting()),
            Some(Answer::Begun(Err(Refusal::Starting)) | Answer::Running(_) | Answer::Told)
            | None => {
                sleep(START_PAUSE).await;
                continue;
            }
        };
    }
}

fn restarting() -> ApiError {
    ApiError::overloaded("Part of mesh-node is restarting. Try again in a moment.")
}

/// A task reads the turn, so that a slow client does not keep it from ending.
fn watch_as(id: u64, turns: &Arc<Turns>, input: Arc<Input>) -> Response {
    let (turns, turn) = (Arc::clone(turns), input.id);
    let ((sender, view), mut reading) = (watch::channel(View::new(turn)), JoinSet::new());
    reading.spawn(Watcher { turns, turn, id }.follow(input, sender));
    view::stream(view, reading)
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

/// A running turn of this client's browser.
async fn find(page: &WebPage, client: &Client, id: Named) -> Result<Option<TurnId>, ApiError> {
    let running = page.turns().running(&client.browser).await;
    let running = running.ok_or_else(restarting)?;
    let id = id.ok().and_then(|it| hex_id(&it));
    Ok(id.filter(|id| running.iter().any(|it| it.0 == *id)))
}

/// Answers with whether each of the requests has applied.
async fn tell(
    page: &WebPage,
    turn: Option<TurnId>,
    requests: impl IntoIterator<Item = turns::Request>,
) -> Result<Response, ApiError> {
    let mut is_done = turn.is_some();
    for (id, request) in requests.into_iter().filter_map(|it| turn.zip(Some(it))) {
        is_done &= match page.turns().ask(id, &request).await {
            Ok(reply) => reply == Reply::Done(true),
            Err(actor::Error::NoActor | actor::Error::ActorEnded) => false,
            Err(_) => return Err(restarting()),
        };
    }
    Ok(ok(&Acknowledgement { done: is_done }))
}

/// The stream of a turn that has just ended is empty.
async fn watch_turn(Extension(page): Extension<WebPage>, client: Client, id: Named) -> Response {
    let turn = find(&page, &client, id).await.ok().flatten();
    match turn.and_then(|it| page.turns().input(it)) {
        Some(input) => watch_as(input.gate.front.random().max(1), page.turns(), input),
        None => view::lines_of(axum::body::Body::empty()),
    }
}

async fn stop(
    Extension(page): Extension<WebPage>,
    client: Client,
    id: Named,
    _: Sent<serde::de::IgnoredAny>,
) -> Result<Response, ApiError> {
    let turn = find(&page, &client, id).await?;
    tell(&page, turn, [turns::Request::Stop]).await
}

/// What a running turn may still use.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Narrowed {
    /// As in a chat's settings.
    only: Option<String>,
    /// The tools and servers that stay on.
    tools: Option<Vec<String>>,
    /// Single tools of those servers that are off.
    off: Option<Vec<String>>,
}

async fn narrow(
    Extension(page): Extension<WebPage>,
    client: Client,
    id: Named,
    Sent(Narrowed {
        only,
        mut tools,
        off,
    }): Sent<Narrowed>,
) -> Result<Response, ApiError> {
    let place = only.as_deref().map(place_of).transpose()?;
    check_size(off.iter().flatten())?;
    if let Some(names) = &mut tools {
        names.sort();
        names.dedup();
        names.retain(|it| {
            page.turns()
                .tools
                .check_names(std::slice::from_ref(it))
                .is_ok()
        });
    }
    let requests = [
        place.map(turns::Request::Narrow),
        tools.map(turns::Request::Keep),
        off.map(turns::Request::TurnOff),
    ];
    let requests = Vec::from_iter(requests.into_iter().flatten());
    tell(&page, find(&page, &client, id).await?, requests).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Decided {
    step: u32,
    decision: Decision,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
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
    maintenance::check(&at, &parts)?;
    let (turn, turns) = (find(&page, &client, id).await?, Arc::clone(page.turns()));
    if let Some(id) = turn.filter(|_| decision == Decision::Always)
        && let Ok(Reply::Digest(digest)) = turns.ask(id, &turns::Request::Proposed(step)).await
    {
        let added = spawn_blocking(move || turns.approved.add(digest)).await;
        added.map_err(|_| ApiError::lost())?.map_err(|error| {
            let why = format!("“Always” could not be saved: {error}");
            ApiError::new(507, "not_kept", &why)
        })?;
    }
    let approval = turns::Request::Approve(step, decision != Decision::No);
    tell(&page, turn, [approval]).await
}
