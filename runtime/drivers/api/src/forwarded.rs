//! Requests that a reverse proxy or a tunnel has forwarded. They arrive on loopback, but their
//! sender can be anywhere.

use crate::api::Listener;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::front::Side;
use axum::http::{HeaderMap, Version, header};

/// Prefixes of the headers that proxies add, including Cloudflare's and Tailscale's tunnels.
const HEADERS: [&str; 7] = [
    "forwarded",
    "x-forwarded-",
    "x-real-ip",
    "via",
    "cf-connecting-",
    "true-client-ip",
    "tailscale-",
];

pub(crate) fn is_forwarded(version: Version, headers: &HeaderMap) -> bool {
    // A bare `proxy_pass` adds no header, but Debian's nginx then speaks HTTP/1.0, unlike SDKs.
    let is_nginx = version == Version::HTTP_10 && headers.contains_key(header::HOST);
    let mut names = headers.keys().map(|name| name.as_str());
    is_nginx || names.any(|name| HEADERS.iter().any(|it| name.starts_with(it)))
}

/// Applies the setting `proxy-keys` to a forwarded request that its port would serve.
pub(crate) async fn check(at: &Listener, caller: &Caller) -> Result<(), ApiError> {
    if !matches!(caller, Caller::Unknown | Caller::Unchecked) {
        return Ok(());
    }
    let front = &at.gate.front;
    let (table, _) = front.table(|it| it.keys.is_some()).await?;
    let is_open = table.proxy_keys == Some(false);
    is_open.then_some(()).ok_or_else(|| refusal(at.side))
}

fn refusal(side: Side) -> ApiError {
    let message = if side == Side::Api {
        "A request through a proxy needs a valid API key. Create one with `mesh-node keys new`, \
         and send it as `Authorization: Bearer KEY`."
    } else {
        "A request through a proxy needs a login, or the key in `api_key_file`. Named keys do not \
         work on this port."
    };
    ApiError::new(401, "invalid_api_key", message)
}
