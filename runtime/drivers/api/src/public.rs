//! The listener for a reverse proxy or a tunnel. It trusts no address, loopback included.
//!
//! Each request goes to the routes of its key: those of the API, of a phone or of a guest. The
//! routes of the management port do not exist here.

use crate::api;
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::{Front, Side};
use crate::guard;
use crate::in_progress::Gate;
use axum::Router;
use axum::extract::Request;
use axum::http::Uri;
use host::Locked;
use messages::{Digest, Micros, Mono};
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use tower::Service;

/// The settings of the public listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Public {
    /// Where it listens.
    pub address: SocketAddr,
    /// Where clients find the proxy.
    pub url: Option<PublicUrl>,
}

/// An outside address such as `https://example.org/ai`, without a final slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    /// As browsers send it.
    pub(crate) origin: String,
    pub(crate) host: String,
    path: String,
}

/// The text is not a public URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("enter an ASCII address such as https://ai.example.org, without a user name, ? or #")]
pub struct InvalidUrl;

impl FromStr for PublicUrl {
    type Err = InvalidUrl;

    fn from_str(text: &str) -> Result<Self, InvalidUrl> {
        let is_plain = text.is_ascii() && !text.contains(['@', '?', '#']);
        let uri = text.trim().parse::<Uri>().ok().filter(|_| is_plain);
        let uri = uri.ok_or(InvalidUrl)?;
        let (Some(scheme @ ("http" | "https")), Some(site)) = (uri.scheme_str(), uri.authority())
        else {
            return Err(InvalidUrl);
        };
        let origin = format!("{scheme}://{site}").to_ascii_lowercase();
        Ok(Self {
            origin: guard::without_usual_port(&origin).to_owned(),
            host: site.host().trim_matches(['[', ']']).to_ascii_lowercase(),
            path: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin, self.path)
    }
}

impl Front {
    /// The address for links to phones and guests, if there is one.
    #[must_use]
    pub fn public_url(&self) -> Option<&PublicUrl> {
        self.config().public.as_ref()?.url.as_ref()
    }
}

pub(crate) fn service(gate: Arc<Gate>) -> Router {
    let [api, phone, guests] = [Side::Api, Side::Phone, Side::Guests]
        .map(|side| api::service(Arc::clone(&gate), side, true));
    Router::new().fallback(async move |mut request: Request| {
        // The proxy may run on this computer.
        request.extensions_mut().remove::<guard::IsLocal>();
        let mut routes = match side_of(&gate, &request) {
            Side::Phone => phone.clone(),
            Side::Guests => guests.clone(),
            Side::Api | Side::Console => api.clone(),
        };
        let Ok(response) = routes.call(request).await;
        response
    })
}

/// This only chooses the routes, which check the key themselves.
fn side_of(gate: &Gate, request: &Request) -> Side {
    let (path, table) = (request.uri().path(), gate.front.last_table());
    let keys = Vec::from_iter(guard::all_given(request.headers()).map(ApiKey::digest_of));
    let visitors = &table.clients.visitors;
    let is_page =
        matches!(path, "/" | "/api/login" | "/api/session") || path.starts_with("/console/");
    // Ollama's routes begin with /api too.
    let is_phone = visitors.phones.iter().any(|it| keys.contains(&it.digest));
    if is_page || is_phone && path.starts_with("/api/") {
        Side::Phone
    } else if visitors.guests.iter().any(|it| keys.contains(&it.digest)) {
        Side::Guests
    } else {
        Side::Api
    }
}

/// The error to send for a request with this key. Wrong keys and links count as failed logins.
pub(crate) fn refusal(gate: &Gate, key: Option<Digest>, error: ApiError) -> ApiError {
    let table = gate.front.last_table();
    let is_named = (table.keys.iter().flatten()).any(|(_, it)| Some(it.digest) == key);
    let was_admitted = error.reason == Some(crate::error::REVOKED);
    if was_admitted || error.code == "login_required" && (key.is_none() || is_named) {
        // The page then opens the chat, which has a login form.
        error.because("public")
    } else if key.is_some() && !is_named && error.status == 401 || error.code == "used_link" {
        let limit = gate.failed_logins.locked().add(gate.port.now().mono);
        limit.unwrap_or_else(|| error.because("public"))
    } else {
        error
    }
}

/// Counts wrong keys and links. Behind a proxy all clients have one address, so they share the
/// count. Only failures consult it, so it never locks out a valid key.
#[derive(Debug, Default)]
pub(crate) struct FailedLogins {
    since: Mono,
    count: u32,
}

impl FailedLogins {
    /// Counts a failure. Past the limit, returns the error to send instead.
    fn add(&mut self, now: Mono) -> Option<ApiError> {
        if self.count == 0 || now.since(self.since) >= FAILURES_WINDOW {
            (self.since, self.count) = (now, 0);
        }
        self.count = self.count.saturating_add(1);
        if self.count == FAILURES_MAX + 1 {
            tracing::warn!("over {FAILURES_MAX} logins on the public listener failed in a minute");
        }
        let message = "This key or link is not valid, and too many logins have failed. A valid one \
                       still works.";
        (self.count > FAILURES_MAX).then(|| ApiError::new(429, "too_many_logins", message))
    }
}

/// More than a team's typing errors. With at least 128 random bits, no key here can be guessed.
const FAILURES_MAX: u32 = 30;
const FAILURES_WINDOW: Micros = Micros::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_normalised_or_rejected() {
        for (text, expected) in [
            (
                " HTTPS://AI.Example.org:443/Team/ ",
                Some("https://ai.example.org/Team"),
            ),
            ("http://[::1]:8080", Some("http://[::1]:8080")),
            ("ai.example.org", None),
            ("ftp://example.org", None),
            ("https://me:secret@example.org", None),
            ("https://example.org/#x", None),
            ("https://bücher.example", None),
        ] {
            let url = text.parse::<PublicUrl>().ok().map(|it| it.to_string());
            assert_eq!(url.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn limit_of_failed_logins_ends_with_its_minute() {
        let (mut failed, start) = (FailedLogins::default(), Mono(5));
        assert!((0..FAILURES_MAX).all(|_| failed.add(start).is_none()));
        assert!(failed.add(start).is_some());
        assert!(failed.add(start + FAILURES_WINDOW).is_none());
    }
}
