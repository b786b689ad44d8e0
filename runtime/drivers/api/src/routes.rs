//! Which request goes where, on each of the listeners.

use crate::api::Listener;
use crate::ask::{Ask, Shape};
use crate::body::Holds;
use crate::caller::Caller;
use crate::completion::{self, Arrival};
use crate::error::ApiError;
use crate::front::Side;
use crate::links::log_in;
use crate::models::{model, models};
use crate::{body, forwarded, guard, health, ollama, phones};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use messages::limits::MEDIA_BYTES_MAX;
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
    pub open: Router<Listener>,
    /// Clients that the port admits, by its key if it has one.
    pub clients: Router<Listener>,
    /// The node's own user, or a phone while it may manage. Only their two ports have these.
    pub owner: Router<Listener>,
}

pub(crate) fn of(listener: &Listener) -> Router {
    let only = |check: Check| from_fn_with_state((listener.clone(), check), passed);
    let Routes {
        open,
        clients,
        owner,
    } = listener.gate.page.routes(listener.side);
    let open = open.route("/health", get(health::health));
    let (ready, metrics) = (get(health::ready), get(health::metrics));
    let (open, closed) = match listener.side {
        Side::Api => {
            // Programs for Ollama ask the root whether anybody is there.
            let root = open.route("/", get(health::health));
            (root.route("/readyz", ready), clients.merge(api()))
        }
        Side::Console => {
            let login = open.route("/api/login", post(log_in));
            // A phone cannot give itself more time.
            let owner = (owner.nest("/console", own_chat()))
                .route("/api/phone", post(phones::new_code))
                .route("/api/phones", get(phones::list).post(phones::change));
            let known = login.merge(owner.layer(only(guard::login)));
            (
                known.route("/readyz", ready),
                clients.route("/metrics", metrics),
            )
        }
        Side::Phone => {
            let owner = owner.route("/metrics", metrics).layer(only(guard::login));
            (
                open.route("/api/login", post(log_in)),
                clients.nest("/console", own_chat()).merge(owner),
            )
        }
        Side::Guests => (open, clients.merge(chat())),
    };
    let closed = closed.fallback(no_route).layer(only(guard::key));
    open.merge(closed).with_state(listener.clone())
}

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
        if forwarded::is_forwarded(request.headers()) {
            let caller = Caller::of(request.extensions());
            forwarded::check(&at, caller).await?;
        }
    }
    Ok(next.run(request).await)
}

/// Routes that have a model do something.
pub(crate) const COMPLETIONS: [(&str, Shape); 14] = [
    ("/v1/chat/completions", Shape::Chat),
    ("/v1/completions", Shape::Text),
    ("/v1/responses", Shape::Responses),
    ("/v1/messages", Shape::Messages),
    ("/v1/messages/count_tokens", Shape::Count),
    ("/v1/embeddings", Shape::Vectors),
    ("/v1/rerank", Shape::Rerank),
    ("/rerank", Shape::Rerank),
    ("/infill", Shape::Infill),
    ("/tokenize", Shape::Tokens),
    ("/api/chat", Shape::OllamaChat),
    ("/api/generate", Shape::OllamaText),
    ("/api/embed", Shape::OllamaVectors),
    ("/api/embeddings", Shape::OllamaVector),
];
const OTHERS: &str = "/v1/models /api/tags /api/ps /api/pull /api/show /api/version /chat /health \
    /readyz /v1/audio/transcriptions /v1/audio/translations";

fn api() -> Router<Listener> {
    let routes = Router::new()
        .route("/v1/models", get(models))
        .route("/v1/models/{*id}", get(model))
        .route("/v1/audio/translations", transcribe(true))
        .route("/v1/audio/transcriptions", transcribe(false))
        .merge(ollama::routes());
    let completions = COMPLETIONS.into_iter();
    completions.fold(routes, |routes, (path, shape)| {
        routes.route(path, complete(shape))
    })
}

/// What a chat page asks of models. Guests get nothing else.
fn chat() -> Router<Listener> {
    Router::new()
        .route("/v1/models", get(models))
        .route(COMPLETIONS[0].0, complete(Shape::Chat))
        .route("/v1/audio/transcriptions", transcribe(false))
}

fn own_chat() -> Router<Listener> {
    chat().route("/tokenize", complete(Shape::Tokens))
}

fn complete(shape: Shape) -> MethodRouter<Listener> {
    let run = async move |State(at): State<Listener>,
                          Extension(mut arrival): Extension<Arrival>,
                          request: Request| {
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
    post(run)
}

/// `translates`: the words are wanted in English.
fn transcribe(translates: bool) -> MethodRouter<Listener> {
    let run = async move |State(at): State<Listener>,
                          Extension(mut arrival): Extension<Arrival>,
                          request: Request| {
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
    post(run)
}

/// The route that somebody means whose base URL has a `/v1` too many or too few.
fn meant(path: &str) -> Option<&'static str> {
    let inner = path.strip_prefix("/v1").unwrap_or(path);
    let known = COMPLETIONS.iter().map(|(path, _)| *path);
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
