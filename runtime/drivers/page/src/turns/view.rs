//! What watchers see of a turn: lines of JSON. A line is the whole [`View`], or else has only the
//! `text` and `thought` that were added since the last one.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use chat_store::MessageId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transcript::Notes;

/// Tokens within this time share a line: nobody reads faster than a screen changes.
const PAUSE: Duration = Duration::from_millis(20);
/// Proxies close a connection that is silent for a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) content: String,
    /// The model, and the computers that have seen the chat.
    pub(super) by: String,
    pub(super) notes: Notes,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct View {
    pub(super) turn: String,
    /// Whether the question is accepted, and stored if its chat is.
    pub(super) is_open: bool,
    /// The id of that question.
    pub(super) question: Option<MessageId>,
    pub(super) answer: Answer,
    /// What is happening, as a sentence.
    pub(super) status: String,
    pub(super) is_thinking: bool,
    pub(super) approval: Option<Approval>,
    /// An error object of the API.
    pub(super) error: Option<Value>,
    pub(super) is_over: bool,
    /// The id of the stored answer.
    pub(super) id: Option<MessageId>,
    /// Counts the changes that do more than add text.
    #[serde(skip)]
    pub(super) version: u64,
}

/// A call that waits for the user.
#[derive(Debug, Serialize)]
pub(super) struct Approval {
    /// What the user's decision must name.
    pub(super) step: u32,
    pub(super) tool: String,
    pub(super) arguments: Value,
    /// The folder or the server in which it would run.
    pub(super) place: String,
    /// The computers that wrote it, and get its result.
    pub(super) by: String,
    /// Whether "Always" would cover it.
    pub(super) is_own: bool,
    #[serde(skip)]
    pub(super) digest: String,
}

impl View {
    /// Differs after each change.
    pub(super) const fn position(&self) -> (u64, usize, usize) {
        (
            self.version,
            self.answer.content.len(),
            self.answer.notes.thought.len(),
        )
    }

    fn since(&self, sent: Option<(u64, usize, usize)>) -> Value {
        let Answer { content, notes, .. } = &self.answer;
        match sent {
            Some((version, text, thought)) if version == self.version => json!({
                "text": content.get(text..),
                "thought": notes.thought.get(thought..),
                "thought_ms": notes.thought_ms,
            }),
            Some(_) | None => json!(self),
        }
    }
}

/// Streams a view until its turn is over. `guard` is dropped when the client leaves.
pub(super) fn stream(view: watch::Receiver<View>, guard: impl Send + 'static) -> Response {
    let lines = n0_future::stream::unfold(Some((view, None, guard)), async |state| {
        let (mut view, sent, guard) = state?;
        if sent.is_some() {
            sleep(PAUSE).await;
            if let Ok(Err(_)) = timeout(KEEP_ALIVE, view.changed()).await {
                return None;
            }
        }
        let (line, position, is_over) = {
            let now = view.borrow_and_update();
            (
                format!("{}\n", now.since(sent)),
                now.position(),
                now.is_over,
            )
        };
        Some((
            Ok::<_, Infallible>(line),
            (!is_over).then_some((view, Some(position), guard)),
        ))
    });
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (
        headers,
        [("x-accel-buffering", "no")],
        Body::from_stream(lines),
    )
        .into_response()
}
