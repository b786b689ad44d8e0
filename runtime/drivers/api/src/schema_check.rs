//! Checks a finished answer against the client's JSON schema. A grammar cannot express all of a
//! schema, such as `uniqueItems` or `not`, and an upstream server may enforce less still.

use crate::ask::Ask;
use crate::in_progress::Event;
use crate::render::{Answer, Completed, Ending};
use jsonschema::{Draft, PatternOptions};
use messages::request_proxy::Failure;
use messages::{Constraint, EndReason, Label, Text, Wall};
use serde_json::Value;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// Holds back the end of one answer until its text is checked.
pub(crate) struct SchemaCheck {
    schema: Text,
    threads: Arc<Semaphore>,
    /// Taken at the answer's end.
    read: Option<(Ask, Vec<u8>)>,
    verdict: Option<Pin<Box<dyn Future<Output = Event> + Send + Sync>>>,
}

impl std::fmt::Debug for SchemaCheck {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        to.write_str("SchemaCheck")
    }
}

impl SchemaCheck {
    /// Returns `None` if the request has no schema, and fails if its schema cannot be checked.
    pub(crate) async fn of(ask: &Ask, threads: &Arc<Semaphore>) -> Result<Option<Self>, Failure> {
        let schema = match &ask.options.form {
            Constraint::Json(schema) => schema,
            Constraint::Free | Constraint::Grammar(_) | Constraint::Calls { .. } => {
                &ask.schema_beside_tools
            }
        };
        if schema.is_empty() || ask.options.output == messages::Output::Tokens {
            return Ok(None);
        }
        check(Arc::clone(threads), schema.clone(), None).await?;
        Ok(Some(Self {
            schema: schema.clone(),
            threads: Arc::clone(threads),
            read: Some((ask.clone(), Vec::new())),
            verdict: None,
        }))
    }

    /// Reads the answer's next events, and takes its end away from them.
    pub(crate) fn read(&mut self, events: &mut Vec<Event>) {
        for event in &*events {
            if let (Event::Text(more), Some((_, text))) = (event, &mut self.read) {
                text.extend_from_slice(more);
            }
        }
        // The client knows that an answer is incomplete if its own limit has cut it.
        let is_whole = |it: &Ending| it.reason == EndReason::Stop;
        let end = events.pop_if(|it| matches!(it, Event::Finished(ending) if is_whole(ending)));
        let Some(Event::Finished(ending)) = end else {
            return;
        };
        let parts = self.read.take().map(|(ask, text)| {
            let answer = Answer::new(ask, 0, String::new(), Wall::default());
            Completed {
                answer,
                text,
                ending,
            }
            .parts()
        });
        let Some(parts) = parts.filter(|it| it.calls.is_empty()) else {
            return events.push(Event::Finished(ending));
        };
        let checked = check(
            Arc::clone(&self.threads),
            self.schema.clone(),
            Some(parts.text),
        );
        self.verdict = Some(Box::pin(async move {
            checked
                .await
                .map_or_else(Event::Failed, |()| Event::Finished(ending))
        }));
    }

    /// The answer's last event, or `None` if none is held back.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let Some(verdict) = &mut self.verdict else {
            return Poll::Ready(None);
        };
        let event = ready!(verdict.as_mut().poll(cx));
        self.verdict = None;
        Poll::Ready(Some(event))
    }
}

async fn check(threads: Arc<Semaphore>, schema: Text, text: Option<String>) -> Result<(), Failure> {
    let checked = timeout(CHECK_WAIT, async {
        let (turn, (sender, verdict)) = (threads.acquire_owned().await.ok()?, oneshot::channel());
        // References nest as deeply as a schema is long.
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let started = thread.spawn(move || {
            let _turn = turn;
            let _ = sender.send(validate(&schema.0, text.as_deref()));
        });
        started.ok()?;
        verdict.await.ok()
    });
    let checked = checked.await.ok().flatten();
    checked.unwrap_or_else(|| Err(unusable("checking it takes too long")))
}

fn validate(schema: &[u8], text: Option<&str>) -> Result<(), Failure> {
    let schema: Value = serde_json::from_slice(schema).map_err(unusable)?;
    let share = PATTERNS_BYTES_MAX / patterns_in(&schema).max(1);
    let patterns = PatternOptions::fancy_regex()
        .size_limit(share)
        .dfa_size_limit(share);
    let options = jsonschema::options()
        .offline()
        .with_pattern_options(patterns);
    // Generators such as Pydantic 1 write older drafts without saying so.
    let older = |draft| options.clone().with_draft(draft).build(&schema).ok();
    let validator = (options.build(&schema))
        .or_else(|why| {
            older(Draft::Draft7)
                .or_else(|| older(Draft::Draft4))
                .ok_or(why)
        })
        .map_err(|why| unusable(why.masked()))?;
    let Some(text) = text else { return Ok(()) };
    let broken = |why: String| Failure::BreaksSchema(Label::truncated(&why));
    let answer = serde_json::from_str(text).map_err(|_| broken("it is not JSON".to_owned()))?;
    if validator.is_valid(&answer) {
        return Ok(());
    }
    // Only that check remembers its results. An explanation would list each path through the
    // alternatives that refer to each other.
    let (text, choices) = (schema.to_string(), ["\"anyOf\"", "\"oneOf\""]);
    let branches = ["\"$ref\"", "Ref\""].iter().any(|it| text.contains(it))
        && choices.iter().any(|it| text.contains(it));
    let why = (!branches)
        .then(|| validator.validate(&answer).err())
        .flatten();
    Err(broken(why.map_or_else(
        || "it breaks one of the rules".to_owned(),
        |why| format!("{} (rule {})", why.masked(), why.schema_path()),
    )))
}

fn patterns_in(schema: &Value) -> usize {
    let own = usize::from(schema["pattern"].is_string())
        + schema["patternProperties"]
            .as_object()
            .map_or(0, |it| it.len());
    let fields = schema.as_object().into_iter().flat_map(|it| it.values());
    let parts = fields.chain(schema.as_array().into_iter().flatten());
    own + parts.map(patterns_in).sum::<usize>()
}

fn unusable(why: impl std::fmt::Display) -> Failure {
    Failure::Unsupported(Label::truncated(&format!(
        "The JSON schema cannot be used: {why}"
    )))
}

/// Checks that may run at once. A usual one takes under a millisecond.
pub(crate) const THREADS_MAX: usize = 4;
const CHECK_WAIT: Duration = Duration::from_secs(10);
const STACK_BYTES: usize = 256 << 20;
/// The memory for all of a schema's compiled patterns.
const PATTERNS_BYTES_MAX: usize = 128 << 20;
