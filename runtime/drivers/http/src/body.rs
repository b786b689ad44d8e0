//! The bodies of requests, within the limits of size and time. They share one budget of memory.

use crate::api::Listener;
use crate::budget::{Claim, Room};
use crate::completion::Arrival;
use crate::error::ApiError;
use axum::body::{Bytes, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::header::{self, HeaderValue};
use http_body_util::BodyExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::{Instant, timeout_at};

/// Whether a part of the request's body is still to come.
#[derive(Clone, Debug)]
pub(crate) struct Unread(pub(crate) Arc<AtomicBool>);

/// The whole body of a request that has no files. It counts in the budget until it is dropped.
pub(crate) struct Whole(pub(crate) Bytes);

struct Counted {
    bytes: Bytes,
    _room: Room,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl FromRequest<Listener> for Whole {
    type Rejection = ApiError;

    async fn from_request(request: Request, at: &Listener) -> Result<Self, ApiError> {
        let (bytes, room) = read(request, at, Holds::Text).await?;
        let counted = Bytes::from_owner(Counted { bytes, _room: room });
        Ok(Self(unmarked(counted)))
    }
}

/// What a body may hold, which sets its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holds {
    Text,
    /// JSON with pictures in base64. Its other bytes have the limit of a text, because a parser
    /// makes many times as much memory of them.
    Pictures,
    /// A file of at most so many bytes.
    File(usize),
}

/// Counts the bytes of JSON that are no part of a long word of base64.
#[derive(Debug, Default)]
struct BesidePictures {
    seen: usize,
    /// The length of the last word so far.
    word: usize,
    count: usize,
}

impl BesidePictures {
    /// The count for all of the text so far.
    fn of(&mut self, json: &[u8]) -> usize {
        for byte in &json[std::mem::replace(&mut self.seen, json.len())..] {
            if byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'-' | b'_' | b'\\') {
                self.word += 1;
            } else {
                let word = std::mem::take(&mut self.word);
                self.count += 1 + if word < WORD_MIN { word } else { 0 };
            }
        }
        self.count
    }
}

/// Reads a body.
pub(crate) async fn read(
    request: Request,
    at: &Listener,
    holds: Holds,
) -> Result<(Bytes, Room), ApiError> {
    let limits = at.gate.front.config().limits;
    let most = match holds {
        Holds::Text => limits.body_bytes,
        Holds::Pictures => limits.pictures_bytes,
        Holds::File(most) => most,
    };
    let plain = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"identity");
    let mut encodings = request.headers().get_all(header::CONTENT_ENCODING).iter();
    if !encodings.all(plain) {
        let message = "Send the body uncompressed, without a Content-Encoding.";
        return Err(ApiError::new(415, "unsupported_encoding", message));
    }
    let unread = request.extensions().get::<Unread>().cloned();
    let arrival = request.extensions().get::<Arrival>();
    let is_owner = arrival.is_some_and(|it| it.account == lending::Account::Owner);
    let (mut body, budget) = (request.into_body(), &at.gate.budget);
    let check_size = |bytes| check_size(bytes, most, budget.body_max(is_owner));
    // A client that waits for leave to send its body need not send this one.
    check_size(body.size_hint().lower())?;
    let (mut whole, mut claim) = (Vec::new(), Claim::default());
    let (begin, mut beside) = (Instant::now(), BesidePictures::default());
    loop {
        let parts = u32::try_from(whole.len() / limits.body_bytes + 1).unwrap_or(u32::MAX);
        let frame = timeout_at(begin + limits.body_time * parts, body.frame()).await;
        let late = |_| {
            ApiError::new(
                408,
                "timeout",
                "The request did not arrive in time. Send it again.",
            )
        };
        let Some(frame) = frame.map_err(late)? else {
            break;
        };
        let frame = frame.map_err(|_| {
            let message = "The request body is incomplete, or its chunked encoding is invalid.";
            ApiError::new(400, "invalid_body", message)
        })?;
        whole.extend_from_slice(&frame.into_data().unwrap_or_default());
        check_size(whole.len() as u64)?;
        let usual = limits.body_bytes;
        if holds == Holds::Pictures && whole.len() > usual && beside.of(&whole) > usual {
            let message = format!(
                "The request exceeds {usual} bytes, not counting its pictures. Shorten it."
            );
            return Err(ApiError::new(413, "payload_too_large", &message));
        }
        budget.grow(&mut claim, whole.len(), is_owner)?;
    }
    if let Some(Unread(unread)) = unread {
        unread.store(false, Ordering::Relaxed);
    }
    Ok((whole.into(), claim.into()))
}

/// Some programs on Windows begin every text with a byte-order mark.
pub(crate) fn unmarked(text: Bytes) -> Bytes {
    let rest = text.strip_prefix("\u{feff}".as_bytes());
    rest.map(|rest| text.slice_ref(rest)).unwrap_or(text)
}

/// `most` is the route's limit, and `room` what the computer's memory allows.
fn check_size(bytes: u64, most: usize, room: usize) -> Result<(), ApiError> {
    let message = if bytes > most as u64 {
        format!("The request exceeds {most} bytes. Shorten it.")
    } else if bytes > room as u64 {
        format!(
            "This computer only has enough memory for a request of {room} bytes. Send a smaller \
             one."
        )
    } else {
        return Ok(());
    };
    Err(ApiError::new(413, "payload_too_large", &message))
}

/// Longer than any word, and shorter than any picture but an icon.
const WORD_MIN: usize = 1_024;
