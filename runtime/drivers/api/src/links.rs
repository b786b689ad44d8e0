//! Links that log browsers in: those of the node's user to the management port, and that user's
//! phones to a port of their own. On loopback the management port has no key, and every user of the
//! computer reaches it.

use crate::api::{Listener, Sent, ok};
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::{Front, Side};
use crate::{guard, phones};
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use data_encoding::HEXLOWER;
use messages::{Digest, Name};
use qrcode::{Color, EcLevel, QrCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

impl Front {
    /// A secret that follows from a text, and that only this node can make.
    pub(crate) fn secret(&self, text: &str) -> String {
        let secret = Digest::of("mesh-node login", &[&self.config().seed, text.as_bytes()]);
        HEXLOWER.encode(&secret.0)
    }

    /// A link to the console page that logs one browser in. `secret` is random, and new.
    ///
    /// # Errors
    /// The node has no such page, or the secret cannot stand in a link.
    pub fn login_link(&self, secret: &str) -> Result<String, String> {
        let addresses = self.addresses().ok_or(NO_PAGE)?;
        let link = ApiKey::new(secret)?;
        self.logins().invite(link, Instant::now() + LINK_TIME);
        let at = addresses.console;
        let here = match at {
            SocketAddr::V4(at) if at.ip().is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(at) if at.ip().is_unspecified() => Ipv6Addr::LOCALHOST.into(),
            SocketAddr::V4(_) | SocketAddr::V6(_) => at.ip(),
        };
        let at = SocketAddr::new(here, at.port());
        Ok(format!("http://{at}/#{secret}"))
    }
}

const NO_PAGE: &str = "This program has no page. Use `mesh-node console` in a terminal.";

/// How long a link works: it is opened at once, or read from one screen to the next.
pub(crate) const LINK_TIME: Duration = Duration::from_secs(300);
/// Links that nobody has opened yet. Beyond that, the oldest is forgotten.
const LINKS_MAX: usize = 8;
/// Browsers that are logged in until the node stops. Beyond that, the oldest is logged out.
const BROWSERS_MAX: usize = 64;

/// The links that still work, and the keys of browsers that have opened one.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    links: VecDeque<(ApiKey, Instant)>,
    browsers: VecDeque<ApiKey>,
}

impl Logins {
    fn invite(&mut self, link: ApiKey, until: Instant) {
        self.links.push_back((link, until));
        let over = self.links.len().saturating_sub(LINKS_MAX);
        self.links.drain(..over);
    }

    /// Whether this link works. It does so once.
    fn open(&mut self, now: Instant, link: &str) -> bool {
        self.links.retain(|(_, until)| *until > now);
        let at = self.links.iter().position(|(known, _)| known.matches(link));
        at.and_then(|at| self.links.remove(at)).is_some()
    }

    fn admit(&mut self, browser: ApiKey) {
        self.browsers.push_back(browser);
        let over = self.browsers.len().saturating_sub(BROWSERS_MAX);
        self.browsers.drain(..over);
    }

    pub(crate) fn knows(&self, key: &str) -> bool {
        let key = ApiKey::digest(key);
        self.browsers.iter().any(|browser| browser.is(&key))
    }
}

#[derive(Deserialize)]
pub(crate) struct Opened {
    link: Option<String>,
    /// What a phone is called in the list.
    #[serde(default)]
    name: String,
}

/// `POST /api/login`: gives a page a key of its own, if a link has opened it, or if the node's own
/// user runs its browser on this computer.
pub(crate) async fn log_in(
    State(at): State<Listener>,
    parts: Parts,
    Sent(Opened { link, name }): Sent<Opened>,
) -> Result<Response, ApiError> {
    let (front, now) = (&at.gate.front, Instant::now());
    let Some(link) = link else {
        // What only forwards a port looks like a browser. Its owner sets a key.
        let is_keyed = front.config().api_key.is_some();
        if at.side != Side::Console || is_keyed || !guard::is_own_browser(&parts).await {
            return Err(guard::not_logged_in(at.side));
        }
        // All of that user's browsers share a key, so none of them logs another one out.
        return admit(front, &front.secret("the node's own user"));
    };
    if at.side == Side::Phone {
        let earlier = guard::given(&parts.headers).map(str::to_owned);
        if let Some(key) = phones::log_in(&at, (link, earlier), Name::new(&name)).await {
            return Ok(ok(&json!({ "key": key, "phone": true })));
        }
    } else if front.logins().open(now, &link) {
        // The key does not follow from the link, which stays in histories and on screens.
        return admit(front, &front.secret(&format!("link {link}")));
    }
    let message = "This link has expired or was already used. Get a new one on the computer.";
    Err(ApiError::new(403, "used_link", message))
}

fn admit(front: &Front, key: &str) -> Result<Response, ApiError> {
    let mut logins = front.logins();
    if !logins.knows(key) {
        logins.admit(ApiKey::digest(key));
    }
    Ok(ok(&json!({ "key": key })))
}

/// The rows of a QR code, with 1 for a dark module; null if the text is too long for one.
pub fn qr_code(text: &str) -> Value {
    let Ok(code) = QrCode::with_error_correction_level(text, EcLevel::L) else {
        return Value::Null;
    };
    let row = |modules: &[Color]| {
        modules
            .iter()
            .map(|it| it.select('1', '0'))
            .collect::<String>()
    };
    code.to_colors().chunks(code.width()).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::{BROWSERS_MAX, LINK_TIME, LINKS_MAX, Logins};
    use crate::config::ApiKey;
    use tokio::time::Instant;

    fn key(text: &str) -> ApiKey {
        ApiKey::new(text).expect("a key")
    }

    #[test]
    fn a_link_works_once_and_not_for_long() {
        let (mut logins, now) = (Logins::default(), Instant::now());
        logins.invite(key("a"), now + LINK_TIME);
        assert!(!logins.open(now, "b") && !logins.open(now, ""));
        assert!(logins.open(now, "a") && !logins.open(now, "a"));
        logins.invite(key("a"), now + LINK_TIME);
        assert!(!logins.open(now + LINK_TIME, "a"));
        for n in 0..=LINKS_MAX {
            logins.invite(key(&n.to_string()), now + LINK_TIME);
        }
        assert!(!logins.open(now, "0") && logins.open(now, "1"));
    }

    #[test]
    fn the_newest_browsers_stay_logged_in() {
        let mut logins = Logins::default();
        for n in 0..=BROWSERS_MAX {
            logins.admit(key(&n.to_string()));
        }
        assert!(!logins.knows("0") && logins.knows("1") && !logins.knows("x"));
    }
}
