//! The bodies of requests, within the limits of size and time. They share one budget of memory.

use crate::api::Listener;
use crate::budget::{Claim, MemoryReservation};
use crate::completion::Arrival;
use crate::error::ApiError;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::request::Parts;
use http_body_util::BodyExt;
use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

/// Whether a part of the request's body is still to come.
#[derive(Clone, Debug)]
pub(crate) struct Unread(pub(crate) Arc<AtomicBool>);

/// The whole body of a request that has no files. It counts in the budget until it is dropped.
#[derive(Debug)]
pub struct Whole(pub Bytes);

struct Counted {
    bytes: Bytes,
    _room: MemoryReservation,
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
pub enum Holds {
    /// Only text.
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
pub async fn read(
    request: Request,
    at: &Listener,
    holds: Holds,
) -> Result<(Bytes, MemoryReservation), ApiError> {
    let limits = at.gate.front.config().limits;
    let most = match holds {
        Holds::Text => limits.body_bytes,
        Holds::Pictures => limits.pictures_bytes,
        Holds::File(most) => most,
    };
    check_uncompressed(request.headers())?;
    let unread = request.extensions().get::<Unread>().cloned();
    let arrival = request.extensions().get::<Arrival>();
    let account = arrival.map_or(lending::Account::Guests, |it| it.account.clone());
    let is_owner = account == lending::Account::Owner;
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
        budget.grow(&mut claim, whole.len(), &account)?;
    }
    if let Some(Unread(unread)) = unread {
        unread.store(false, Ordering::Relaxed);
    }
    Ok((whole.into(), claim.into()))
}

fn check_uncompressed(headers: &HeaderMap) -> Result<(), ApiError> {
    let plain = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"identity");
    if headers.get_all(header::CONTENT_ENCODING).iter().all(plain) {
        return Ok(());
    }
    let message = "Send the body uncompressed, without a Content-Encoding.";
    Err(ApiError::new(415, "unsupported_encoding", message))
}

/// The length of a body that is to go to the disk.
pub fn file_length(parts: &Parts, body: &Body) -> Result<u64, ApiError> {
    check_uncompressed(&parts.headers)?;
    let length = body.size_hint().exact();
    length.ok_or_else(|| ApiError::new(411, "no_length", "Send a Content-Length."))
}

/// Writes a body to a file as it arrives, so it takes nothing from the budget.
pub async fn write_to(
    mut file: File,
    (parts, mut body): (Parts, Body),
    at: &Listener,
    not_written: impl Fn(io::Error) -> ApiError,
) -> Result<File, ApiError> {
    let message = "The file did not arrive whole. Try again.";
    let cut = || ApiError::new(400, "invalid_body", message);
    let wait = at.gate.front.config().limits.body_time;
    while let Some(frame) = timeout(wait, body.frame()).await.map_err(|_| cut())? {
        let piece = frame.map_err(|_| cut())?.into_data().unwrap_or_default();
        let written = spawn_blocking(move || file.write_all(&piece).map(|()| file)).await;
        let written = written.map_err(|_| ApiError::lost())?;
        file = written.map_err(&not_written)?;
    }
    if let Some(Unread(unread)) = parts.extensions.get() {
        unread.store(false, Ordering::Relaxed);
    }
    Ok(file)
}

/// Some programs on Windows begin every text with a byte-order mark.
pub fn unmarked(text: Bytes) -> Bytes {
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
