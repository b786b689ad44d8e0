//! What every request passes on the way to its route and back: its id and trace, the checks of its
//! client, and errors in the client's protocol.

use crate::body::Unread;
pub(crate) use crate::body::Whole;
use crate::budget::MemoryReservation;
use crate::caller::{Caller, while_admitted};
use crate::completion::Arrival;
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::Side;
use crate::in_progress::Gate;
use crate::{guard, routes};
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, Path, Request, State};
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use lending::{Account, KeyKind};
use messages::router::{InvalidFilter, NodeFilter};
use messages::{Audience, Digest, RequestId, TraceContext};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The longest `x-request-id` of a client that is echoed.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// One of the listeners, as the handlers of its requests know it.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The running server.
    pub gate: Arc<Gate>,
    /// Which port it is.
    pub side: Side,
    /// Whether the request came to the public listener, which passed it to that side.
    pub is_public: bool,
}

/// Answers the requests of a listener.
pub(crate) fn service(gate: Arc<Gate>, side: Side, is_public: bool) -> Router {
    let listener = Listener {
        gate,
        side,
        is_public,
    };
    // The routes are a service of their own: paths are corrected before one is looked for.
    Router::new()
        .fallback_service(routes::of(&listener))
        .layer(from_fn_with_state(listener.clone(), check))
        .layer(from_fn_with_state(listener.clone(), guard::share))
        .layer(from_fn_with_state(listener, identify))
}

/// Gives a request its caller, its id and its trace, and names the last two in the answer.
async fn identify(State(listener): State<Listener>, mut request: Request, next: Next) -> Response {
    let caller = Caller::identify(&listener, &mut request).await;
    let key = guard::given(request.headers())
        .filter(|_| matches!(caller, Caller::Key(..) | Caller::Guest))
        .map(ApiKey::digest);
    let name = if let Caller::Key(name, _) = &caller {
        Some(name.clone())
    } else {
        None
    };
    if matches!(caller, Caller::Key(_, KeyKind::Personal)) {
        share_chats(request.headers_mut());
    }
    request.extensions_mut().insert(caller);
    let Listener { gate, side, .. } = listener;
    let (id, at) = (gate.front.mint(), gate.port.now());
    let given = given_trace(request.headers());
    if let Some(given) = given {
        tracing::debug!(
            target: STEPS,
            request = %id,
            trace = %given.trace_id(),
            parent = %given.parent_id(),
            "the client's trace"
        );
    }
    let trace = given.unwrap_or_else(|| gate.front.begin_trace());
    let trace = trace.under(id.span());
    let echo = request_id(request.headers(), id);
    let is_clients = request.headers().get(REQUEST_ID) == Some(&echo);
    let client_id = echo.to_str().ok().filter(|_| is_clients);
    if let Some(x_request_id) = client_id {
        tracing::debug!(target: STEPS, request = %id, x_request_id, "the client's id");
    }
    let (wish, audience) = match only(request.headers()) {
        Ok(audience) => (wish(request.headers(), &gate), audience),
        Err(why) => (Err(why), Audience::only([])),
    };
    request.extensions_mut().insert(Arrival {
        id,
        at,
        trace,
        parent: given,
        client_id: client_id.map(str::to_owned),
        wish,
        audience,
        room: MemoryReservation::default(),
        events: None,
        tenant: gate.front.tenant(key),
        account: match side {
            Side::Guests => Account::Guests,
            Side::Api | Side::Console | Side::Phone => name.map_or(Account::Owner, Account::Key),
        },
    });
    let mut response = next.run(request).await;
    let took = gate.port.now().mono.since(at.mono);
    let headers = response.headers_mut();
    headers.insert(REQUEST_ID, echo);
    // Tells the client in which trace, and under which span of it, this node answered: the span is
    // made of the request's id, which is in this node's log.
    if let Ok(traced) = HeaderValue::from_str(&trace.to_string()) {
        headers.insert("traceresponse", traced);
    }
    headers.insert("openai-processing-ms", HeaderValue::from(took.as_millis()));
    response
}

/// Makes all browsers with this key one browser. Members know the key's usual digest, so its chats
/// need a different secret.
fn share_chats(headers: &mut HeaderMap) {
    let key = guard::given(headers).unwrap_or_default();
    let secret = Digest::of("mesh-node chats of a key", &[key.as_bytes()]);
    if let Ok(secret) = HeaderValue::try_from(data_encoding::HEXLOWER.encode(&secret.0)) {
        headers.insert("x-mesh-browser", secret);
    }
}

/// Refuses requests that name another host, and writes errors as the client's protocol has them.
async fn check(State(at): State<Listener>, mut request: Request, next: Next) -> Response {
    let unread = Unread(Arc::new(AtomicBool::new(!request.body().is_end_stream())));
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let id = request.extensions().get::<Arrival>();
    let id = id.map(|arrival| arrival.id);
    let key = guard::given(request.headers()).map(ApiKey::digest_of);
    let mut response = match guard::host(&at, &request) {
        Ok(()) => {
            if let Some(moved) = at.gate.page.redirect(at.side, uri.path()) {
                return moved;
            }
            *request.uri_mut() = with_single_slashes(&uri).unwrap_or_else(|| uri.clone());
            request.extensions_mut().insert(unread.clone());
            while_admitted(&at, request, next).await
        }
        Err(error) => error.into_response(),
    };
    let error = response.extensions_mut().remove::<ApiError>();
    // The route exists and takes other methods, which this header names. The refusal of a key may
    // have it too.
    let methods = response.headers().get(header::ALLOW);
    let methods = methods.filter(|_| error.is_none());
    let methods = methods.and_then(|it| Some(it.to_str().ok()?.replace(',', ", ")));
    let other_method = || {
        methods
            .as_ref()
            .map(|methods| not_allowed(&method, methods))
    };
    let Some(mut error) = error.or_else(other_method) else {
        return response;
    };
    if at.is_public {
        error = crate::public::refusal(&at.gate, key, error);
    }
    // The error's message may quote what was asked.
    tracing::debug!(
        target: STEPS,
        request = id.map(display),
        status = error.status,
        code = error.code,
        "answered with an error"
    );
    let mut response = error.render(match at.side {
        Side::Api | Side::Guests => uri.path(),
        Side::Console | Side::Phone => "",
    });
    let headers = response.headers_mut();
    if let Some(Ok(methods)) = methods.map(HeaderValue::try_from) {
        headers.insert(header::ALLOW, methods);
    }
    if unread.0.load(Ordering::Relaxed) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// A base URL that ends with a slash leaves two behind it, and some people end a path with one.
/// Nothing where the path is as it should be.
fn with_single_slashes(uri: &Uri) -> Option<Uri> {
    let given = uri.path();
    if !given.contains("//") && (given.len() < 2 || !given.ends_with('/')) {
        return None;
    }
    let parts = given.split('/').filter(|part| !part.is_empty());
    let path = parts.fold(String::new(), |path, part| path + "/" + part);
    let path = if path.is_empty() { "/" } else { &path };
    let whole = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(whole.parse().ok()?);
    Uri::from_parts(parts).ok()
}

fn not_allowed(method: &Method, methods: &str) -> ApiError {
    let mut message = format!("This route accepts only {methods}.");
    if method == Method::OPTIONS {
        message.push_str(
            " A page on another site can call it only if that site is listed under `origins` in \
             config.toml.",
        );
    }
    ApiError::new(405, "method_not_allowed", &message)
}

/// A JSON answer.
pub fn reply(status: u16, body: impl Into<Body>) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (status, kind, body.into()).into_response()
}

/// The same from a value, where all is well.
pub fn ok(body: &impl serde::Serialize) -> Response {
    reply(200, serde_json::to_string(body).unwrap_or_default())
}

/// Acknowledges a change.
pub fn done() -> Response {
    ok(&crate::openapi::Acknowledgement { done: true })
}

/// The text in a path's only parameter, unless it is no percent-encoded UTF-8.
pub type Named = Result<Path<String>, PathRejection>;

/// A JSON body.
#[derive(Debug)]
pub struct Sent<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Listener> for Sent<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, at: &Listener) -> Result<Self, ApiError> {
        guard::check_json(request.method(), request.headers())?;
        let Whole(body) = Whole::from_request(request, at).await?;
        let repaired = crate::unicode::repair(&body);
        let body = repaired.as_deref().map_or(&*body, str::as_bytes);
        let body = serde_json::from_slice(body).map_err(|error| {
            let message = format!("the request body is not valid for this route: {error}");
            ApiError::new(400, "invalid_body", &message)
        })?;
        Ok(Self(body))
    }
}

/// The client's trace. The standard has a malformed or repeated header count as absent.
fn given_trace(headers: &HeaderMap) -> Option<TraceContext> {
    let mut values = headers.get_all("traceparent").iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return None;
    };
    TraceContext::parse(value.to_str().ok()?)
}

/// Which computer the client wants: by its name, or by its id.
fn wish(headers: &HeaderMap, gate: &Gate) -> Result<Option<NodeFilter>, InvalidFilter> {
    let mut values = headers.get_all(WISH).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() || headers.contains_key(ONLY) {
        return Err(InvalidFilter);
    }
    let text = String::from_utf8_lossy(value.as_bytes()).to_lowercase();
    let (not, named) = match text.trim().strip_prefix("not ") {
        Some(named) => ("not ", named),
        None => ("", &*text),
    };
    let names = gate.port.directory().names();
    match names.find_node(named, names.nodes().map(|(node, _)| node)) {
        Ok(node) => format!("{not}{}", node.short()).parse().map(Some),
        Err(_) => text.parse().map(Some),
    }
}

/// The only computers that may see the request, by their full ids.
fn only(headers: &HeaderMap) -> Result<Audience, InvalidFilter> {
    let values = headers.get_all(ONLY).iter();
    let ids = values.flat_map(|it| it.to_str().unwrap_or_default().split(','));
    let nodes = ids.map(|id| {
        id.trim()
            .to_ascii_lowercase()
            .parse()
            .map_err(|_| InvalidFilter)
    });
    let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    Ok(match nodes.is_empty() {
        true => Audience::default(),
        false => Audience::only(nodes),
    })
}

/// A client's own id where it is one, else the request's.
fn request_id(headers: &HeaderMap, id: RequestId) -> HeaderValue {
    let own = headers.get(REQUEST_ID).filter(|value| {
        let bytes = value.as_bytes();
        let plain = bytes.iter().all(u8::is_ascii_graphic);
        plain && (1..=REQUEST_ID_BYTES_MAX).contains(&bytes.len())
    });
    own.cloned().unwrap_or_else(|| {
        let text = id.to_string();
        HeaderValue::from_str(&text).unwrap_or_else(|_| HeaderValue::from(id.n))
    })
}

/// The header by which a client names a computer, or excludes one.
pub(crate) const WISH: &str = "x-mesh-node";
/// The header by which a client names all computers that may see its request.
pub(crate) const ONLY: &str = "x-mesh-only";
pub(crate) const REQUEST_ID: &str = "x-request-id";
/// The log target of a request's steps, most of which the host logs.
pub(crate) const STEPS: &str = "request";
