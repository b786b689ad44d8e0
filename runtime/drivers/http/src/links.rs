//! Links that let people in: guests to a port of their own, which has the chat page; browsers of
//! the node's user to the management port; and that user's phone to a port of its own, which has
//! the same page. On loopback the management port has no key, and every user of the computer
//! reaches it.

use crate::api::{Listener, Sent, ok};
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::{Front, Side};
use crate::in_progress::Gate;
use crate::{guard, server};
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use data_encoding::HEXLOWER;
use messages::{Digest, Wall};
use qrcode::{Color, EcLevel, QrCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A port on every IPv4 interface that is open for a while.
#[derive(Clone, Debug)]
pub(crate) struct Door {
    pub(crate) at: SocketAddr,
    /// What its visitors present.
    pub(crate) key: ApiKey,
    listener: Arc<TcpListener>,
    until: Instant,
}

impl Front {
    /// Opens a port for guests on every IPv4 interface, and gives its number. An earlier one ends.
    ///
    /// # Errors
    /// One sentence: the system has no port.
    pub fn invite(&self, key: ApiKey, valid: Duration) -> Result<u16, String> {
        self.open_door(Side::Guests, key, valid)
    }

    fn open_door(&self, side: Side, key: ApiKey, valid: Duration) -> Result<u16, String> {
        let failed = |error: std::io::Error| format!("no port can be opened: {error}");
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let at = listener.local_addr().map_err(failed)?;
        self.door(side).send_replace(Some(Door {
            at,
            key,
            listener: Arc::new(listener),
            until: Instant::now() + valid,
        }));
        Ok(at.port())
    }

    /// A secret that follows from a text, and that only this node can make.
    fn secret(&self, text: &str) -> String {
        let secret = Digest::of("mesh-node login", &[&self.config().seed, text.as_bytes()]);
        HEXLOWER.encode(&secret.0)
    }

    /// Closes the port for guests. Says whether there was one.
    #[must_use]
    pub fn dismiss(&self) -> bool {
        self.door(Side::Guests).send_replace(None).is_some()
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

/// Serves guests, or a phone, while there is a port for them.
pub(crate) async fn serve_door(gate: Arc<Gate>, side: Side, mut stopping: watch::Receiver<bool>) {
    let mut door = gate.front.door(side).subscribe();
    loop {
        let invited = tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            invited = door.wait_for(Option::is_some) => invited.ok().and_then(|it| it.clone()),
        };
        let Some(invited) = invited else { return };
        let listener = invited.listener.try_clone();
        let Ok(listener) = listener.and_then(tokio::net::TcpListener::from_std) else {
            tracing::warn!("the port for guests or for a phone cannot be used");
            gate.front.door(side).send_replace(None);
            continue;
        };
        let (end, ends) = watch::channel(false);
        let serving = server::run(Arc::clone(&gate), side, listener, ends);
        let until = async {
            tokio::select! {
                _ = stopping.wait_for(|stop| *stop) => {}
                changed = timeout_at(invited.until, door.changed()) => if changed.is_err() {
                    let is_same = |open: &mut Door| open.at == invited.at;
                    let all = gate.front.door(side);
                    all.send_if_modified(|open| open.take_if(is_same).is_some());
                }
            }
            // Ends the server, and with it the connections of earlier visitors.
            end.send_replace(true);
        };
        tokio::join!(until, serving);
    }
}

const NO_PAGE: &str =
    "this node opens no port for browsers: use `mesh-node console` without --open";

/// How long a link works: it is opened at once, or read from one screen to the next.
const LINK_TIME: Duration = Duration::from_secs(300);
/// Links that nobody has opened yet. Beyond that, the oldest is forgotten.
const LINKS_MAX: usize = 8;
/// Browsers that are logged in until the node stops. Beyond that, the oldest is logged out.
const BROWSERS_MAX: usize = 64;

/// The links that still work, and the keys of browsers that have opened one.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    links: VecDeque<(ApiKey, Instant)>,
    browsers: VecDeque<ApiKey>,
    /// The link for a phone, until it is opened.
    phone: Option<(ApiKey, Instant)>,
    /// When its time ends. The timer of its port stands still while the computer sleeps.
    pub(crate) phone_ends: Option<Wall>,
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
}

/// `POST /api/login`: gives a page a key of its own, if a link has opened it, or if the node's own
/// user runs its browser on this computer.
pub(crate) async fn log_in(
    State(at): State<Listener>,
    parts: Parts,
    Sent(Opened { link }): Sent<Opened>,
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
    // The key does not follow from the link, which stays in histories and on screens.
    let key = front.secret(&format!("link {link}"));
    let is_it = |(known, until): &mut (ApiKey, Instant)| known.matches(&link) && *until > now;
    if at.side == Side::Phone && front.logins().phone.take_if(is_it).is_some() {
        return Ok(ok(&json!({ "key": key, "phone": true })));
    }
    if at.side == Side::Console && front.logins().open(now, &link) {
        return admit(front, &key);
    }
    let message =
        "this link was opened before, or is too old: make a new one on the node's computer";
    Err(ApiError::new(403, "used_link", message))
}

fn admit(front: &Front, key: &str) -> Result<Response, ApiError> {
    let mut logins = front.logins();
    if !logins.knows(key) {
        logins.admit(ApiKey::digest(key));
    }
    Ok(ok(&json!({ "key": key })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ForPhone {
    minutes: u32,
}

/// `POST /api/phone`: opens a port for so many minutes, and answers with the `links` that log one
/// phone in, and the `qr` code of the first. An earlier port ends, also with 0.
pub(crate) async fn open_for_phone(
    State(at): State<Listener>,
    Sent(ForPhone { minutes }): Sent<ForPhone>,
) -> Result<Response, ApiError> {
    let front = &at.gate.front;
    if minutes > PHONE_MINUTES_MAX {
        return Err(ApiError::value(
            "minutes",
            "a phone is logged in for a day at most",
        ));
    }
    front.door(Side::Phone).send_replace(None);
    front.logins().phone = None;
    if minutes == 0 {
        return Ok(ok(&json!({ "ended": true })));
    }
    let refused = |why: &str| ApiError::new(409, "refused", why);
    let addresses = front.config().node.addresses();
    if addresses.is_empty() {
        return Err(refused(
            "this computer is not connected to a network: connect it first",
        ));
    }
    let mut link = front.secret(&format!("phone {}", front.mint()));
    link.truncate(32);
    let key = ApiKey::digest(&front.secret(&format!("link {link}")));
    let valid = Duration::from_mins(minutes.into());
    let port = front
        .open_door(Side::Phone, key, valid)
        .map_err(|why| refused(&why))?;
    let ends = Wall(at.gate.port.now().wall.0 + u64::from(minutes) * 60_000_000);
    front.logins().phone_ends = Some(ends);
    front.logins().phone = Some((ApiKey::digest(&link), Instant::now() + LINK_TIME));
    let links: Vec<String> = addresses
        .iter()
        .map(|ip| format!("http://{ip}:{port}/#{link}"))
        .collect();
    Ok(ok(&json!({ "qr": qr_code(&links[0]), "links": links })))
}

/// The rows of a QR code, with 1 for a dark module; null if the text is too long for one.
pub(crate) fn qr_code(text: &str) -> Value {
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

/// A port that nobody remembers is not open for long: its traffic is not encrypted.
const PHONE_MINUTES_MAX: u32 = 24 * 60;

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
