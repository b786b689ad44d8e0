//! Links that log browsers in: those of the node's user to the management port, and that user's
//! phones to a port of their own. On loopback the management port has no key, and every user of the
//! computer reaches it.

use crate::api::{Listener, Sent, ok};
use crate::caller::Caller;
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
    /// Whether a browser stays logged in when the node restarts.
    #[serde(default)]
    stay: bool,
}

crate::replies! {
    pub(crate) struct Login(key: String, phone: bool) {
        /// Send it as `Authorization: Bearer KEY`.
        key: String = key,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        phone: bool = phone,
    }
}

/// Gives a page a key of its own, if a link has opened it.
pub(crate) async fn log_in(
    State(at): State<Listener>,
    parts: Parts,
    Sent(Opened { link, name, stay }): Sent<Opened>,
) -> Result<Response, ApiError> {
    let front = &at.gate.front;
    let link = link.ok_or_else(|| guard::not_logged_in(at.side))?;
    let earlier = guard::given(&parts.headers);
    let secret = match earlier.filter(|_| *Caller::of(&parts.extensions) == Caller::Browser) {
        // A browser that opens another link stays one row of the list.
        Some(known) => known.to_owned(),
        // The key does not follow from the link, which stays in histories and on screens.
        None => front.secret(&format!("link {link}")),
    };
    let [link, key] = [&link, &secret].map(|it| ApiKey::digest_of(it));
    let is_phone = at.side == Side::Phone;
    let request = match is_phone {
        true => Request::AddPhone {
            code: link,
            earlier: earlier.map(ApiKey::digest_of),
            key,
            name: Name::new(&name),
        },
        false => Request::LogIn {
            link,
            key,
            stays: stay,
        },
    };
    if front.ask_access(request).await? == Answer::Refused {
        let message = "This link has expired or was already used. Get a new one on the computer.";
        return Err(ApiError::new(403, "used_link", message));
    }
    Ok(ok(&Login::new(secret, is_phone)))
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
