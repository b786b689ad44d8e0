//! Links that log browsers in: those of the node's user to the management port, and that user's
//! phones to a port of their own. On loopback the management port has no key, and every user of the
//! computer reaches it.

use crate::api::{Listener, Sent, ok};
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::{Front, Side};
use crate::guard;
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use data_encoding::HEXLOWER;
use messages::access::{Answer, Request};
use messages::{Digest, Name};
use qrcode::{Color, EcLevel, QrCode};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

impl Front {
    /// A secret that follows from a text, and that only this node can make.
    pub(crate) fn secret(&self, text: &str) -> String {
        let secret = Digest::of("mesh-node login", &[&self.config().seed, text.as_bytes()]);
        HEXLOWER.encode(&secret.0)
    }

    /// The browsers of the node's own user share a key, so that none of them logs another one out.
    /// It changes after a revocation, or their next login would bring a revoked key back.
    fn own_browsers_key(&self) -> String {
        self.secret(&format!(
            "the node's own user {}",
            self.last_table().clients.logouts
        ))
    }

    /// A link to the console page that logs one browser in. `secret` is random, and new.
    pub async fn login_link(&self, secret: &str) -> Result<String, crate::PortError> {
        let addresses = self.addresses().ok_or(crate::PortError::NoPage)?;
        self.ask_access(Request::NewLink(ApiKey::digest_of(secret)))
            .await?;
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

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Opened {
    link: Option<String>,
    /// What a phone is called in the list.
    #[serde(default)]
    name: String,
}

crate::replies! {
    pub(crate) struct Login(key: String, phone: bool) {
        /// Send it as `Authorization: Bearer KEY`.
        key: String = key,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        phone: bool = phone,
    }
}

/// Gives a page a key of its own, if a link has opened it, or if the node's own
/// user runs its browser on this computer.
pub(crate) async fn log_in(
    State(at): State<Listener>,
    parts: Parts,
    Sent(Opened { link, name }): Sent<Opened>,
) -> Result<Response, ApiError> {
    let front = &at.gate.front;
    // What only forwards a port looks like a browser. Its owner sets a key.
    let needs_link = at.side != Side::Console || front.config().api_key.is_some();
    let secret = match &link {
        // The key does not follow from the link, which stays in histories and on screens.
        Some(link) => front.secret(&format!("link {link}")),
        None if needs_link || !guard::is_own_browser(&parts).await => {
            return Err(guard::not_logged_in(at.side));
        }
        None => front.own_browsers_key(),
    };
    let (link, key) = (
        link.as_deref().map(ApiKey::digest_of),
        ApiKey::digest_of(&secret),
    );
    let (request, answer) = match link.filter(|_| at.side == Side::Phone) {
        Some(code) => {
            let earlier = guard::given(&parts.headers).map(ApiKey::digest_of);
            (
                Request::AddPhone {
                    code,
                    earlier,
                    key,
                    name: Name::new(&name),
                },
                Login::new(secret, true),
            )
        }
        None => (Request::LogIn { link, key }, Login::new(secret, false)),
    };
    if front.ask_access(request).await? == Answer::Refused {
        let message = "This link has expired or was already used. Get a new one on the computer.";
        return Err(ApiError::new(403, "used_link", message));
    }
    Ok(ok(&answer))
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
