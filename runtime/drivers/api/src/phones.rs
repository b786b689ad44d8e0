//! The routes by which a phone is logged in, listed and removed.

use crate::api::{Listener, Sent, done, ok};
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::Side;
use crate::links::qr_code;
use crate::openapi::{Acknowledgement, Api};
use crate::public::PublicUrl;
use crate::routes::Object;
use axum::extract::State;
use axum::response::Response;
use messages::access::{LINK_TIME, MANAGES_MAX, PHONES_MAX, Phone, Request, Visitors};
use messages::{Micros, Name, Wall};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

pub(crate) fn routes() -> Api {
    Api::default()
        .route("POST /api/phone", "Create a phone's login link.", new_code)
        .body::<NewCode>()
        .reply::<Object>()
        .route("GET /api/phones", "List the phones.", list)
        .reply::<Phones>()
        .route(
            "POST /api/phones",
            "Remove a phone, or let it manage.",
            change,
        )
        .body::<Change>()
        .reply::<Acknowledgement>()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCode {
    /// How long the phone may manage. Without it the phone only chats.
    minutes: Option<u32>,
}

/// Answers with the `links` that log one phone in, and the `qr` code of the
/// first. Zero minutes log all phones out.
pub(crate) async fn new_code(
    State(at): State<Listener>,
    Sent(NewCode { minutes }): Sent<NewCode>,
) -> Result<Response, ApiError> {
    let manages = time_of(minutes.unwrap_or(0))?;
    let front = &at.gate.front;
    if minutes == Some(0) {
        front
            .change_visitors(Request::RemovePhone(None))
            .await
            .map_err(refused)?;
        return Ok(ok(&json!({ "ended": true })));
    }
    let mut code = front.secret(&format!("phone {}", front.mint()));
    code.truncate(32);
    let (link, port) = front
        .new_link(Side::Phone, ApiKey::digest_of(&code), LINK_TIME)
        .await
        .map_err(refused)?;
    let mut networks = link.networks.clone();
    // Bridges of containers and virtual machines have no router.
    networks.sort_by_key(|it| it.router.is_none());
    let links = Vec::from_iter(
        networks
            .iter()
            .map(|it| format!("http://{}:{port}/#{code}", it.address))
            .chain(front.public_url().map(|url| format!("{url}/#{code}"))),
    );
    if !front
        .change_visitors(Request::NewCode(link, port, manages))
        .await
        .map_err(refused)?
    {
        return Err(refused(format!(
            "{PHONES_MAX} phones are logged in. Remove one first."
        )));
    }
    Ok(ok(&json!({ "qr": qr_code(&links[0]), "links": links })))
}

crate::replies! {
    /// Times are milliseconds since 1970.
    pub(crate) struct Phones(visitors: &Visitors, now: Wall, url: Option<&PublicUrl>) {
        /// The address of new links, if they work beyond the local network.
        #[serde(skip_serializing_if = "Option::is_none")]
        public_url: Option<String> = url.map(PublicUrl::to_string),
        phones: Vec<PhoneRow> = visitors.phones.iter().map(|it| PhoneRow::new(it, now)).collect(),
        /// When the link for guests ends.
        guests_until_ms: Option<u64> = visitors.guests.as_ref().map(|it| it.until.0 / 1_000),
    }

    struct PhoneRow(phone: &Phone, now: Wall) {
        id: u64 = phone.id,
        /// Whether it connects through the public URL.
        public: bool = phone.networks.is_empty(),
        name: Name = phone.name.clone(),
        used_ms: u64 = phone.used.0 / 1_000,
        manages_until_ms: Option<u64> = phone.manages(now).then_some(phone.manages_until.0 / 1_000),
    }
}

pub(crate) async fn list(State(at): State<Listener>) -> Response {
    let table = at.gate.front.last_table();
    ok(&Phones::new(
        &table.clients.visitors,
        at.gate.port.now().wall,
        at.gate.front.public_url(),
    ))
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Change {
    Remove { id: u64 },
    Manage { id: u64, minutes: u32 },
}

/// Removes a phone, or sets how long it may manage from now on.
pub(crate) async fn change(
    State(at): State<Listener>,
    Sent(change): Sent<Change>,
) -> Result<Response, ApiError> {
    let request = match change {
        Change::Remove { id } => Request::RemovePhone(Some(id)),
        Change::Manage { id, minutes } => Request::Manage(id, time_of(minutes)?),
    };
    let is_known = at
        .gate
        .front
        .change_visitors(request)
        .await
        .map_err(refused)?;
    if !is_known && matches!(change, Change::Manage { .. }) {
        return Err(refused("That phone is not logged in any more."));
    }
    Ok(done())
}

fn time_of(minutes: u32) -> Result<Micros, ApiError> {
    let time = Some(Micros::from_secs(u64::from(minutes) * 60)).filter(|it| *it <= MANAGES_MAX);
    time.ok_or_else(|| ApiError::value("minutes", "A phone can manage for a day at most."))
}

fn refused(why: impl std::fmt::Display) -> ApiError {
    ApiError::new(409, "refused", &why.to_string())
}
