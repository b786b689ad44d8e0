//! The routes by which a phone is logged in, listed and removed.

use crate::api::{Listener, Sent, ok};
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::Front;
use crate::links::{LINK_TIME, qr_code};
use crate::visitors::{MANAGES_MAX, PHONES_MAX, Phone, after};
use axum::extract::State;
use axum::response::Response;
use messages::{Micros, Name};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCode {
    /// How long the phone may manage. Without it the phone only chats.
    minutes: Option<u32>,
}

/// `POST /api/phone`: answers with the `links` that log one phone in, and the `qr` code of the
/// first. Zero minutes log all phones out.
pub(crate) async fn new_code(
    State(at): State<Listener>,
    Sent(NewCode { minutes }): Sent<NewCode>,
) -> Result<Response, ApiError> {
    let manages = time_of(minutes.unwrap_or(0))?;
    blocking(&at, move |front| {
        if minutes == Some(0) {
            front.change_visitors(|it| (it.phones, it.code) = (Vec::new(), None))?;
            return Ok(json!({ "ended": true }));
        }
        if front.visitors().phones.len() >= PHONES_MAX {
            return Err(format!(
                "{PHONES_MAX} phones are logged in. Remove one first."
            ));
        }
        let mut code = front.secret(&format!("phone {}", front.mint()));
        code.truncate(32);
        let link = front.new_link(
            ApiKey::digest_of(&code),
            Micros::from_secs(LINK_TIME.as_secs()),
        )?;
        let port = front.phone_port(&link.networks)?;
        let mut networks = link.networks.clone();
        // Bridges of containers and virtual machines have no router.
        networks.sort_by_key(|it| it.router.is_none());
        let links = networks
            .iter()
            .map(|it| format!("http://{}:{port}/#{code}", it.address));
        let links = Vec::from_iter(links);
        front.change_visitors(|it| (it.code, it.phone_port) = (Some((link, manages)), port))?;
        Ok(json!({ "qr": qr_code(&links[0]), "links": links }))
    })
    .await
}

/// Exchanges the code on the screen for a key. Nothing if the code does not work.
pub(crate) async fn log_in(
    at: &Listener,
    (code, earlier): (String, Option<String>),
    name: Name,
) -> Option<String> {
    let (front, now) = (at.gate.front.clone(), at.gate.port.now().wall);
    // The key does not follow from the code, which stays in histories and on screens.
    let key = front.secret(&format!("link {code}"));
    let phone = (name, ApiKey::digest_of(&key));
    let is_in = front
        .visitors()
        .log_in(now, (&code, earlier.as_deref()), phone);
    if is_in {
        // A failed write is logged and tried again, and the phone works meanwhile.
        let _ = spawn_blocking(move || front.change_visitors(|_| ())).await;
    }
    is_in.then_some(key)
}

/// `GET /api/phones`: `phones[]` (id, name, `used_ms`, `manages_until_ms`), and when the link for
/// guests ends (`guests_until_ms`). Times are milliseconds since 1970, or null.
pub(crate) async fn list(State(at): State<Listener>) -> Response {
    let (visitors, now) = (at.gate.front.visitors(), at.gate.port.now().wall);
    let row = |it: &Phone| {
        json!({
            "id": it.id,
            "name": it.name,
            "used_ms": it.used.0 / 1_000,
            "manages_until_ms": it.manages(now).then_some(it.manages_until.0 / 1_000),
        })
    };
    ok(&json!({
        "phones": Vec::from_iter(visitors.phones.iter().map(row)),
        "guests_until_ms": visitors.guests.as_ref().map(|it| it.until.0 / 1_000),
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Change {
    Remove { id: u64 },
    Manage { id: u64, minutes: u32 },
}

/// `POST /api/phones`: removes a phone, or sets how long it may manage from now on.
pub(crate) async fn change(
    State(at): State<Listener>,
    Sent(change): Sent<Change>,
) -> Result<Response, ApiError> {
    let (id, until) = match change {
        Change::Remove { id } => (id, None),
        Change::Manage { id, minutes } => {
            (id, Some(after(at.gate.port.now().wall, time_of(minutes)?)))
        }
    };
    blocking(&at, move |front| {
        let mut is_known = until.is_none();
        front.change_visitors(|it| {
            it.phones.retain(|phone| phone.id != id || until.is_some());
            if let Some((phone, until)) = it.phones.iter_mut().find(|it| it.id == id).zip(until) {
                (phone.manages_until, is_known) = (until, true);
            }
        })?;
        let done = is_known.then(|| json!({ "done": true }));
        done.ok_or_else(|| "That phone is not logged in any more.".to_owned())
    })
    .await
}

fn time_of(minutes: u32) -> Result<Micros, ApiError> {
    let time = Some(Micros::from_secs(u64::from(minutes) * 60)).filter(|it| *it <= MANAGES_MAX);
    time.ok_or_else(|| ApiError::value("minutes", "A phone can manage for a day at most."))
}

async fn blocking(
    at: &Listener,
    work: impl FnOnce(&Front) -> Result<Value, String> + Send + 'static,
) -> Result<Response, ApiError> {
    let front = at.gate.front.clone();
    let done = spawn_blocking(move || work(&front)).await;
    let answer = done.map_err(|_| ApiError::lost())?;
    Ok(ok(
        &answer.map_err(|why| ApiError::new(409, "refused", &why))?
    ))
}
