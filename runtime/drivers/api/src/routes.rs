//! Which request goes where, on each of the listeners.

use crate::api::{Listener, ok};
use crate::ask::{Ask, Shape};
use crate::body::Holds;
use crate::caller::Caller;
use crate::completion::{self, Arrival};
use crate::error::ApiError;
use crate::front::Side;
use crate::links::{Login, Opened, log_in};
use crate::models::{model, models};
use crate::openapi::Api;
use crate::{body, forwarded, guard, health, ollama, phones};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use messages::limits::MEDIA_BYTES_MAX;
use serde_json::{Map, Value};
use tokio::task::spawn_blocking;

/// What is served beside the model APIs: the pages for browsers, and the management API.
pub trait Page: std::fmt::Debug + Send + Sync {
    /// Its routes on one listener.
    fn routes(&self, side: Side) -> Routes;

    /// The answer to a path that has moved. It is asked before the path's slashes are corrected.
    fn redirect(&self, side: Side, path: &str) -> Option<Response>;
}

/// Routes by who may use them. The server adds the checks.
#[derive(Debug, Default)]
pub struct Routes {
    /// Anybody who reaches the port.
    pub open: Api,
    /// Clients that the port admits, by its key if it has one.
    pub clients: Api,
    /// The node's own user, or a phone while it may manage. Only their two ports have these.
    pub owner: Api,
}

pub(crate) fn of(listener: &Listener) -> Router {
    let guarded = |routes: Router<Listener>, check: Check| {
        routes.layer(from_fn_with_state((listener.clone(), check), passed))
    };
    let page = listener.gate.page.routes(listener.side);
    all(listener.side, page, guarded)
        .router
        .with_state(listener.clone())
}

/// The OpenAPI document of a listener that serves these routes of a page.
#[must_use]
pub fn document(side: Side, page: Routes) -> Value {
    all(side, page, |routes, _| routes).document(side)
}

async fn openapi(State(at): State<Listener>) -> Response {
    ok(&document(at.side, at.gate.page.routes(at.side)))
}

fn all(
    side: Side,
    page: Routes,
    guarded: impl Fn(Router<Listener>, Check) -> Router<Listener>,
) -> Api {
    let Routes {
        open,
        clients,
        owner,
    } = page;
    let for_owner = |api: Api| api.restricted("owner").map(|it| guarded(it, guard::login));
    let open = open
        .route(
            "GET /health",
            "Check that the process runs.",
            health::health,
        )
        .reply::<Object>();
    let metrics = Api::default()
        .route(
            "GET /metrics",
            "Read metrics for Prometheus.",
            health::metrics,
        )
        .download("application/openmetrics-text");
    let login = Api::default()
        .route(
            "POST /api/login",
            "Log a browser in, and get its key.",
            log_in,
        )
        .body::<Opened>()
        .reply::<Login>();
    let described = Api::default()
        .route(
            "GET /openapi.json",
            "Read this port's OpenAPI document.",
            openapi,
        )
        .reply::<Object>();
    let (open, closed) = match side {
        Side::Api => {
            // Ollama's clients probe the root.
            let root = open.map(|it| it.route("/", get(health::health)));
            let metrics = metrics
                .restricted("client")
                .map(|it| guarded(it, guard::metrics));
            (
                root.merge(readiness()).merge(metrics),
                clients.merge(api()).merge(described),
            )
        }
        Side::Console => {
            // A phone cannot give itself more time.
            let owner = owner.nest("/console", own_chat()).merge(phones::routes());
            let open = open.merge(login).merge(readiness()).merge(for_owner(owner));
            (open, clients.merge(metrics).merge(described))
        }
        Side::Phone => {
            let owner = for_owner(owner.merge(metrics));
            (
                open.merge(login),
                clients.nest("/console", own_chat()).merge(owner),
            )
        }
        Side::Guests => (open, clients.merge(chat())),
    };
    let closed = closed.restricted("client");
    open.merge(closed.map(|it| guarded(it.fallback(no_route), guard::key)))
}

fn readiness() -> Api {
    Api::default()
        .route(
            "GET /readyz",
            "Check that the node can serve, and optionally one model.",
            health::ready,
        )
        .query("model")
        .reply::<Object>()
        .reply_as::<Object>(503, "application/json")
}

/// A JSON object that another API defines, or whose fields are not described.
pub(crate) type Object = Map<String, Value>;

/// Decides by the headers whether a request goes on.
type Check = fn(&Listener, &Request) -> Result<(), ApiError>;

async fn passed(
    State((at, check)): State<(Listener, Check)>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    // What methods there are is no secret, and a browser asks for them without the key.
    if request.method() != Method::OPTIONS {
        check(&at, &request)?;
        if forwarded::is_forwarded(request.version(), request.headers()) {
            let caller = Caller::of(request.extensions());
            forwarded::check(&at, caller).await?;
        }
    }
    Ok(next.run(request).await)
}

/// Routes that have a model do something.
pub(crate) const COMPLETIONS: [(&str, Shape, &str); 14] = [
    (
        "/v1/chat/completions",
        Shape::Chat,
        "Chat, as in OpenAI's API.",
    ),
    ("/tokenize", Shape::Tokens, "Tokenise, as in llama.cpp."),
    ("/v1/completions", Shape::Text, "Complete a text."),
    ("/v1/responses", Shape::Responses, "OpenAI's Responses API."),
    ("/v1/messages", Shape::Messages, "Anthropic's Messages API."),
    ("/v1/messages/count_tokens", Shape::Count, "Count tokens."),
    ("/v1/embeddings", Shape::Vectors, "Embed texts."),
    ("/v1/rerank", Shape::Rerank, "Rank documents for a query."),
    ("/rerank", Shape::Rerank, "Rank documents for a query."),
    ("/infill", Shape::Infill, "Fill in code, as in llama.cpp."),
    ("/api/chat", Shape::OllamaChat, "Chat, as in Ollama."),
    (
        "/api/generate",
        Shape::OllamaText,
        "Complete, as in Ollama.",
    ),
    ("/api/embed", Shape::OllamaVectors, "Embed, as in Ollama."),
    ("/api/embeddings", Shape::OllamaVector, "Embed one text."),
];
const OTHERS: &str = "/v1/models /api/tags /api/ps /api/pull /api/show /api/version /chat /health \
    /readyz /v1/audio/transcriptions /v1/audio/translations";

fn api() -> Api {
    let routes = own_chat()
        .route("GET /v1/models/{*id}", "Read one model.", model)
        .reply::<Object>()
        .merge(transcribe(true))
        .merge(ollama::routes());
    COMPLETIONS[2..]
        .iter()
        .map(complete)
        .fold(routes, Api::merge)
}

/// What a chat page asks of models. Guests get nothing else.
fn chat() -> Api {
    complete(&COMPLETIONS[0])
        .merge(transcribe(false))
        .route("GET /v1/models", "List the models.", models)
        .reply::<Object>()
}

fn own_chat() -> Api {
    chat().merge(complete(&COMPLETIONS[1]))
}

fn complete(&(path, shape, summary): &(&str, Shape, &'static str)) -> Api {
    let run = async move |State(at): State<Listener>,
                          Extension(mut arrival): Extension<Arrival>,
                          request: Request| {
        let _admitted = at.gate.front.config().ready.admit()?;
        let holds = if shape.has_pictures() {
            Holds::Pictures
        } else {
            Holds::Text
        };
        let json;
        (json, arrival.room) = body::read(request, &at, holds).await?;
        let is_large = json.len() > at.gate.front.config().limits.body_bytes;
        let parse = move || Ask::parse(shape, &body::unmarked(json));
        let ask = if is_large {
            // Other connections do not wait for it.
            spawn_blocking(parse)
                .await
                .map_err(|_| ApiError::lost())??
        } else {
            parse()?
        };
        completion::run(&at.gate, arrival, ask.into(), &|_| ()).await
    };
    let stream = if path.starts_with("/api/") {
        "application/x-ndjson"
    } else {
        "text/event-stream"
    };
    Api::default()
        .route(&format!("POST {path}"), summary, run)
        .body::<Object>()
        .reply::<Object>()
        .download(stream)
}

/// `translates`: the words are wanted in English.
fn transcribe(translates: bool) -> Api {
    let run = async move |State(at): State<Listener>,
                          Extension(mut arrival): Extension<Arrival>,
                          request: Request| {
        let _admitted = at.gate.front.config().ready.admit()?;
        let kind = request.headers().get(CONTENT_TYPE);
        let kind = kind
            .and_then(|it| it.to_str().ok())
            .unwrap_or_default()
            .to_owned();
        let most = MEDIA_BYTES_MAX + at.gate.front.config().limits.body_bytes;
        let form;
        (form, arrival.room) = body::read(request, &at, Holds::File(most)).await?;
        let mut ask = Ask::transcript(&kind, form, translates).await?;
        ask.model = at.gate.front.models().for_speech(
            &ask.model,
            ask.options.media.kind(),
            arrival.at.wall,
        )?;
        completion::run(&at.gate, arrival, ask.into(), &|_| ()).await
    };
    let (line, summary) = match translates {
        true => (
            "POST /v1/audio/translations",
            "Translate speech into English text.",
        ),
        false => ("POST /v1/audio/transcriptions", "Transcribe speech."),
    };
    Api::default()
        .route(line, summary, run)
        .upload("multipart/form-data")
        .reply::<Object>()
        .download("text/*")
}

/// The route that somebody means whose base URL has a `/v1` too many or too few.
fn meant(path: &str) -> Option<&'static str> {
    let inner = path.strip_prefix("/v1").unwrap_or(path);
    let known = COMPLETIONS.iter().map(|(path, ..)| *path);
    let mut known = known.chain(OTHERS.split(' '));
    known.find(|known| *known == inner || known.strip_prefix("/v1") == Some(path))
}

async fn no_route(State(at): State<Listener>, uri: Uri) -> ApiError {
    let not_found = |message: &str| ApiError {
        kind: "not_found_error",
        ..ApiError::new(404, "not_found", message)
    };
    if at.side == Side::Api
        && let Some(meant) = meant(uri.path())
    {
        return not_found(&format!("The correct path is {meant}. Check the base URL."));
    }
    not_found(match at.side {
        Side::Api => {
            "This path does not exist. This port serves GET /v1/models, GET /v1/models/{id}, \
             POST /v1/chat/completions, /v1/completions, /v1/responses, /v1/messages, \
             /v1/embeddings, /v1/rerank, /v1/audio/transcriptions, /infill, /tokenize, /api/chat, \
             /api/generate, /api/embed and /api/show, GET /api/tags, /api/ps, /health, /readyz, \
             and /chat for browsers"
        }
        Side::Guests => "This page does not exist. Open the chat link exactly as you received it.",
        Side::Console | Side::Phone => {
            "This path does not exist. This port serves GET / for browsers, GET /api/status, \
             /api/activity, /api/mesh, /api/prompts, /api/prompts/{id}, /api/permissions, \
             /api/permissions/{tool}, /api/network, GET /metrics, /health and /readyz, POST \
             /api/login and /api/actions"
        }
    })
}
