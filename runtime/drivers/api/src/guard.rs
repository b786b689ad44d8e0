//! Decides which clients may send requests, before any part of the body is read, and which pages of
//! other sites may call the API.

use crate::access::Restarting;
use crate::api::Listener;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::forwarded::is_forwarded;
use crate::front::Side;
use axum::extract::{Request, State};
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::http::request::Parts;
use axum::http::{Method, Version};
use axum::middleware::Next;
use axum::response::Response;
use lending::{Key, KeyKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tower::{Layer, Service};
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, CorsLayer};

/// Whether a connection comes from this computer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IsLocal(bool);

impl IsLocal {
    pub(crate) fn of(stream: &tokio::net::TcpStream) -> Self {
        Self(
            stream
                .peer_addr()
                .is_ok_and(|it| it.ip().to_canonical().is_loopback()),
        )
    }
}

/// Checks the host of a request, and that of the page that it comes from. Otherwise a page with a
/// foreign name that resolves to this machine could send requests on behalf of its visitor.
pub(crate) fn host(at: &Listener, request: &Request) -> Result<(), ApiError> {
    let (uri, version, headers) = (request.uri(), request.version(), request.headers());
    let front = &at.gate.front;
    let bound = front.address(at.side);
    let mut hosts = headers.get_all(header::HOST).iter();
    // Health checks use HTTP/1.0 without a host. No browser does.
    if version == Version::HTTP_10 && !headers.contains_key(header::HOST) {
        return Ok(());
    }
    let (Some(host), None) = (hosts.next(), hosts.next()) else {
        let message = "Send exactly one Host header.";
        return Err(ApiError::new(400, "invalid_host", message));
    };
    let authority = uri.authority().map(|it| it.as_str().as_bytes());
    // A page that only claims to be of this node does not know its key.
    let caller = Caller::of(request.extensions());
    let has_key = matches!(caller, Caller::ApiKey | Caller::Key(..));
    if at.is_public {
        // A balancer's health check names the computer, not the site.
        let is_probe = matches!(uri.path(), "/health" | "/readyz");
        let is_exempt = has_key || is_probe || *caller == Caller::Unchecked;
        return public_site(at, (host.to_str().unwrap_or_default(), is_exempt), headers);
    }
    // On loopback the management port requires no key, and a foreign name may resolve to it.
    let names: &[String] = match at.side {
        Side::Console if bound.ip().is_loopback() => &[],
        // A link has an address and no name.
        Side::Guests | Side::Phone => &[],
        Side::Api | Side::Console => &front.config().names,
    };
    for named in [Some(host.as_bytes()), authority].into_iter().flatten() {
        if !has_key && !is_ours(named, names, bound) {
            if *caller == Caller::Unchecked {
                return Err(Restarting.into());
            }
            let message = if at.side == Side::Console && bound.ip().is_loopback() {
                "The Host header names another computer, and this port serves only localhost. For \
                 a proxy, set `public_url` in config.toml, and point it at the `public` address."
            } else {
                "The Host header names another computer. Use localhost or this computer's \
                 address. Or add the name to `hosts` in config.toml, and restart mesh-node."
            };
            return Err(forbidden("invalid_host", message));
        }
    }
    if is_let_in(at, headers) {
        return Ok(());
    }
    for origin in headers.get_all(header::ORIGIN) {
        let named = origin.to_str().ok();
        let named = named.and_then(|origin| origin.split_once("://"));
        if !named.is_some_and(|(_, named)| is_ours(named.as_bytes(), names, bound)) {
            let message = "The Origin header names another site. To allow that site, add it to \
                           `origins` in config.toml, and restart mesh-node.";
            return Err(forbidden("invalid_origin", message));
        }
    }
    Ok(())
}

/// Checks the Host and Origin headers against `public_url`.
fn public_site(
    at: &Listener,
    (host, is_exempt): (&str, bool),
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    let (url, names) = (at.gate.front.public_url(), &at.gate.front.config().names);
    let any_address = SocketAddr::from(([0; 4], 0));
    let is_among = |names| is_ours(host.as_bytes(), names, any_address);
    let advice = "Set `public_url` to the address that browsers use, and restart mesh-node.";
    if !(is_exempt
        || is_among(names)
        || url.is_some_and(|it| is_among(std::slice::from_ref(&it.host))))
    {
        return Err(forbidden(
            "invalid_host",
            &format!("The Host header names another site. {advice}"),
        ));
    }
    let own = url.map_or_else(|| format!("http://{host}"), |it| it.origin.clone());
    let mut origins = headers.get_all(header::ORIGIN).iter();
    if is_let_in(at, headers)
        || origins.all(|it| it.as_bytes().eq_ignore_ascii_case(own.as_bytes()))
    {
        return Ok(());
    }
    Err(forbidden(
        "invalid_origin",
        &format!("The Origin header names another site. {advice}"),
    ))
}

/// Whether the headers declare a JSON body, where a method needs one. A page of another site may
/// POST other bodies without asking first.
pub fn check_json(method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    let kind = headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let kind = kind.unwrap_or_default().split(|byte| *byte == b';').next();
    let is_json = |kind: &[u8]| kind.trim_ascii().eq_ignore_ascii_case(b"application/json");
    if *method != Method::POST || kind.is_some_and(is_json) {
        return Ok(());
    }
    let message = "Send a JSON body, with Content-Type: application/json.";
    Err(ApiError::new(415, "unsupported_content", message))
}

/// Whether the client may use this listener.
pub(crate) fn key(at: &Listener, request: &Request) -> Result<(), ApiError> {
    let (front, side) = (&at.gate.front, at.side);
    let is_keyed = front.config().api_key.is_some();
    let message = match (side, Caller::of(request.extensions())) {
        (Side::Console, _) if front.address(side).ip().is_loopback() => return Ok(()),
        (_, Caller::Unchecked) => return Err(Restarting.into()),
        (_, Caller::Key(_, KeyKind::Metrics)) => {
            return Err(forbidden(
                "metrics_only",
                "This key can only read /metrics.",
            ));
        }
        (Side::Api, Caller::Unknown) if at.is_public => match given(request.headers()) {
            Some(_) => "This key is not valid here. It may be mistyped or revoked.",
            None => "This address requires a key. Send it as `Authorization: Bearer KEY`.",
        },
        (Side::Api, Caller::Unknown) if !is_keyed => return without_key_file(at, request),
        (Side::Phone, Caller::Unknown) => return Err(not_logged_in(side)),
        (Side::Guests, Caller::Unknown) => {
            "This link has expired or is incomplete. Open the whole link, or ask for a new one."
        }
        (_, Caller::Unknown) => match given(request.headers()) {
            Some(_) if front.config().node.is_restored() => SUSPENDED,
            Some(_) => "This is not the API key of this computer.",
            None => "This computer requires its API key. Send it as `Authorization: Bearer KEY`.",
        },
        (
            _,
            Caller::ApiKey
            | Caller::Key(..)
            | Caller::Browser
            | Caller::Phone { .. }
            | Caller::Guest,
        ) => return Ok(()),
    };
    Err(unknown_key(message))
}

/// Whether the client may read the metrics on the API's port.
pub(crate) fn metrics(_: &Listener, request: &Request) -> Result<(), ApiError> {
    let caller = Caller::of(request.extensions());
    if *caller == Caller::Unchecked {
        return Err(Restarting.into());
    }
    let message = "On this port, /metrics needs a key from `mesh-node keys new --kind metrics`.";
    let may_read = matches!(caller, Caller::Key(_, KeyKind::Metrics));
    may_read.then_some(()).ok_or_else(|| unknown_key(message))
}

/// Whether a request comes from this computer, and through no proxy.
pub(crate) fn is_local(request: &Request) -> bool {
    request.extensions().get() == Some(&IsLocal(true))
        && !is_forwarded(request.version(), request.headers())
}

/// Without a key file, a client on this computer is the owner's, whatever it sends in place of a
/// key. All others need a named key.
fn without_key_file(at: &Listener, request: &Request) -> Result<(), ApiError> {
    if given(request.headers()).is_some_and(|given| given.starts_with(Key::PREFIX)) {
        return Err(unknown_key(
            match at.gate.front.config().node.is_restored() {
                true => SUSPENDED,
                false => "This API key was revoked, or belongs to another computer.",
            },
        ));
    }
    let is_closed = at.gate.front.address(Side::Api).ip().is_loopback();
    if is_closed || request.extensions().get() == Some(&IsLocal(true)) {
        return Ok(());
    }
    let message = "This computer requires an API key. Send it as `Authorization: Bearer KEY`.";
    Err(unknown_key(message))
}

/// Whether the client is the node's own user, who has logged in, or knows its key. Another user of
/// this computer may ask as well.
pub(crate) fn login(at: &Listener, request: &Request) -> Result<(), ApiError> {
    let caller = Caller::of(request.extensions());
    if *caller == Caller::Unchecked {
        return Err(Restarting.into());
    }
    if matches!(caller, Caller::Phone { manages: false }) {
        let message = "This phone can only chat. To manage from it, allow that on the computer.";
        return Err(forbidden("chat_only", message));
    }
    caller
        .is_owner()
        .then_some(())
        .ok_or_else(|| not_logged_in(at.side))
}

pub(crate) fn not_logged_in(side: Side) -> ApiError {
    let message = if side == Side::Phone {
        "This phone is not logged in. Scan a new code from the page on the computer."
    } else {
        "This browser is not logged in. Run `mesh-node open` to log it in."
    };
    ApiError::new(401, "login_required", message)
}

/// Whether a request comes from a browser that no proxy stands before. A proxy says that it asks
/// for others, or passes on the site that they see.
#[must_use]
pub fn is_direct_browser(parts: &Parts) -> bool {
    let text = |name| parts.headers.get(name).and_then(|it| it.to_str().ok());
    let site = text("origin").and_then(|site| site.strip_prefix("http://"));
    !is_forwarded(parts.version, &parts.headers) && site.is_some() && site == text("host")
}

/// Whether the client may change what the node publishes.
pub fn change(parts: &Parts) -> Result<(), ApiError> {
    let message = "Changes need a login or the API key. Run `mesh-node open` to log a browser in.";
    let caller = Caller::of(&parts.extensions);
    if matches!(caller, Caller::Unchecked) {
        Err(Restarting.into())
    } else if caller.is_owner() {
        Ok(())
    } else {
        Err(ApiError::new(401, "login_required", message))
    }
}

fn unknown_key(message: &str) -> ApiError {
    ApiError::new(401, "invalid_api_key", message)
}

/// The keys in `Authorization: Bearer`, and in `x-api-key` as some clients send them.
pub(crate) fn all_given(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let texts = |name| {
        headers
            .get_all(name)
            .iter()
            .filter_map(|it| it.to_str().ok())
    };
    let bearers = texts("authorization").filter_map(|value| {
        let (scheme, key) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(key)
    });
    bearers.chain(texts(API_KEY)).map(str::trim).take(KEYS_MAX)
}

/// The request's key, once [`keep_only`] has left one.
pub(crate) fn given(headers: &HeaderMap) -> Option<&str> {
    all_given(headers).next()
}

/// Removes all other keys, so that limits, revocations and chats follow the same one.
pub(crate) fn keep_only(headers: &mut HeaderMap, key: &str) {
    headers.remove(header::AUTHORIZATION);
    headers.remove(API_KEY);
    headers.extend(HeaderValue::from_str(key).map(|it| (HeaderName::from_static(API_KEY), it)));
}

/// Whether `host`, with or without a port, is a name of this node.
fn is_ours(host: &[u8], names: &[String], bound: SocketAddr) -> bool {
    let Some(host) = std::str::from_utf8(host).ok().and_then(without_port) else {
        return false;
    };
    let host = host.strip_suffix('.').unwrap_or(host);
    match host.parse::<IpAddr>() {
        // A literal address cannot be made to resolve to another one.
        Ok(ip) => ip.is_loopback() || ip == bound.ip() || bound.ip().is_unspecified(),
        Err(_) => {
            host.eq_ignore_ascii_case("localhost")
                || names.iter().any(|name| host.eq_ignore_ascii_case(name))
        }
    }
}

fn without_port(host: &str) -> Option<&str> {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => host.split_at(host.find(':').unwrap_or(host.len())),
    };
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = port.is_empty() || port.strip_prefix(':').is_some_and(is_port);
    (is_whole && !name.is_empty()).then_some(name)
}

fn forbidden(code: &'static str, message: &str) -> ApiError {
    let error = ApiError::new(403, code, message);
    ApiError {
        kind: "permission_error",
        ..error
    }
}

/// Whether a request comes from a site that the user's configuration allows. The management API
/// allows no other site.
fn is_let_in(at: &Listener, headers: &HeaderMap) -> bool {
    let site = headers
        .get(header::ORIGIN)
        .and_then(|site| site.to_str().ok());
    let mut sites = at.gate.front.config().origins.iter();
    at.side == Side::Api
        && site.is_some_and(|site| {
            sites.any(|it| it == "*" || without_usual_port(it).eq_ignore_ascii_case(site))
        })
}

/// A site as browsers name it.
pub(crate) fn without_usual_port(site: &str) -> &str {
    let usual = [("http://", ":80"), ("https://", ":443")];
    let mut usual = usual.iter().filter(|(scheme, _)| site.starts_with(scheme));
    let port = usual.next().map_or("", |(_, port)| port);
    site.strip_suffix(port).unwrap_or(site)
}

/// Lets pages of such a site read the answer, and answers the question of their browser whether
/// they may ask. That question carries no key, and its answer gives nothing away.
pub(crate) async fn share(State(at): State<Listener>, request: Request, next: Next) -> Response {
    if !is_let_in(&at, request.headers()) {
        return next.run(request).await;
    }
    // All headers that the page wants to send are allowed: unknown ones are ignored.
    let layer = CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_methods(AllowMethods::mirror_request())
        .allow_headers(AllowHeaders::mirror_request())
        .allow_private_network(true)
        .expose_headers(SHOWN.map(HeaderName::from_static))
        .max_age(MAX_AGE)
        .vary([header::ORIGIN]);
    let Ok(response) = layer.layer(next).call(request).await;
    response
}

const SUSPENDED: &str = "This computer was restored from a backup. Its keys are suspended until \
                         its owner runs `mesh-node access keep`.";
const API_KEY: &str = "x-api-key";
/// The key file's key may be guessable, so one request gets few tries.
const KEYS_MAX: usize = 4;
const SHOWN: [&str; 5] = [
    "x-mesh-ignored",
    "x-request-id",
    "traceresponse",
    "openai-processing-ms",
    "x-should-retry",
];
/// How long a browser may keep that answer: less than the limits of common browsers.
const MAX_AGE: Duration = Duration::from_secs(600);
