//! Checks a finished answer, or its calls of `strict` tools, against the client's JSON schemas. A
//! grammar cannot express all of a schema, such as `uniqueItems` or `not`, and an upstream server
//! may enforce less still.

mod repair;

use crate::ask::Ask;
use crate::in_progress::Event;
use crate::parts::{Call, Part, Reader, Whole};
use crate::render::{Answer, Completed, Ending};
use jsonschema::{Draft, PatternOptions};
use messages::ports::gateway::Interim;
use messages::request_proxy::Failure;
use messages::{Constraint, EndReason, Label, Output, Text, Wall};
use repair::repair;
use serde_json::Value;
use serde_json::value::RawValue;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// A schema, and the text that must match it. Without a text, only the schema is checked.
type Case = (Text, Option<String>);

/// Holds back the end of one answer until its text is checked. A client may run a call as soon as
/// it is whole, so that end begins with the first whole call of a strict tool.
pub(crate) struct SchemaCheck {
    schema: Text,
    threads: Arc<Semaphore>,
    /// Taken at the answer's end.
    read: Option<(Ask, Vec<u8>)>,
    /// Looks for that call. `None` once text is held back.
    reader: Option<Reader>,
    /// How much of the text the client has.
    sent: usize,
    verdict: Option<Pin<Box<dyn Future<Output = Vec<Event>> + Send + Sync>>>,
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
        let has_none = schema.is_empty() && ask.strict_tools.is_empty();
        if has_none || ask.options.output == Output::Tokens {
            return Ok(None);
        }
        if !schema.is_empty() {
            check(Arc::clone(threads), vec![(schema.clone(), None)]).await?;
        }
        Ok(Some(Self {
            schema: schema.clone(),
            threads: Arc::clone(threads),
            read: Some((ask.clone(), Vec::new())),
            // The reader knows no text with probabilities.
            reader: (ask.strict_tools.is_empty()
                || !matches!(ask.options.output, Output::Scores(_)))
            .then(|| Reader::new(ask.tools.clone())),
            sent: 0,
            verdict: None,
        }))
    }

    /// Reads the answer's next events, and takes its end away from them.
    pub(crate) fn read(&mut self, events: &mut Vec<Event>) {
        events.retain(|it| self.passes(it));
        let end = events.pop_if(|it| matches!(it, Event::Finished(_)));
        let Some((Event::Finished(ending), (ask, text))) =
            end.and_then(|it| Some((it, self.read.take()?)))
        else {
            return;
        };
        let held = (self.sent < text.len()).then(|| Event::Text(text[self.sent..].to_vec().into()));
        let rest = Vec::from_iter(held.into_iter().chain([Event::Finished(ending)]));
        let cases = self.cases(ask, text, ending);
        if cases.is_empty() {
            return events.extend(rest);
        }
        let checked = check(Arc::clone(&self.threads), cases);
        self.verdict = Some(Box::pin(async move {
            (checked.await).map_or_else(|why| vec![Event::Failed(why)], |()| rest)
        }));
    }

    /// Notes an event, and returns whether the client gets it now.
    fn passes(&mut self, event: &Event) -> bool {
        let (Event::Text(more), Some((ask, text))) = (event, &mut self.read) else {
            return self.reader.is_some() || !matches!(event, Event::Interim(Interim::Preview(_)));
        };
        text.extend_from_slice(more);
        let mut has_call = false;
        if let Some(reader) = self
            .reader
            .as_mut()
            .filter(|_| !ask.strict_tools.is_empty())
        {
            reader.feed(&String::from_utf8_lossy(more), &mut |part| {
                has_call |=
                    matches!(part, Part::Call(it) if ask.strict_tools.contains_key(&it.name));
            });
        }
        self.reader.take_if(|_| has_call);
        if self.reader.is_some() {
            self.sent = text.len();
        }
        self.reader.is_some()
    }

    fn cases(&self, mut ask: Ask, text: Vec<u8>, ending: Ending) -> Vec<Case> {
        let strict = std::mem::take(&mut ask.strict_tools);
        let answer = Answer::new(ask, 0, String::new(), Wall::default());
        let whole = Completed {
            answer,
            text,
            ending,
        };
        let Whole { text, calls, .. } = whole.parts();
        // The client knows that an answer may be incomplete if its own limit or stop has ended it.
        let is_whole = ending.reason == EndReason::Stop
            && (ending.stop.is_none() || serde_json::from_str::<&RawValue>(&text).is_ok());
        if is_whole && calls.is_empty() && !self.schema.is_empty() {
            return vec![(self.schema.clone(), Some(text))];
        }
        let case = |call: Call| Some((strict.get(&call.name)?.clone(), Some(call.arguments)));
        calls.into_iter().filter_map(case).collect()
    }

    /// The answer's last events, or `None` if none are held back.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<Event>>> {
        let Some(verdict) = &mut self.verdict else {
            return Poll::Ready(None);
        };
        let events = ready!(verdict.as_mut().poll(cx));
        self.verdict = None;
        Poll::Ready(Some(events))
    }
}

async fn check(threads: Arc<Semaphore>, cases: Vec<Case>) -> Result<(), Failure> {
    let checked = timeout(CHECK_WAIT, async {
        let (turn, (sender, verdict)) = (threads.acquire_owned().await.ok()?, oneshot::channel());
        // References nest as deeply as a schema is long.
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let started = thread.spawn(move || {
            let _turn = turn;
            let validate = |(schema, text): &Case| validate(&schema.0, text.as_deref());
            let _ = sender.send(cases.iter().try_for_each(validate));
        });
        started.ok()?;
        verdict.await.ok()
    });
    let checked = checked.await.ok().flatten();
    checked.unwrap_or_else(|| Err(unusable("checking it takes too long")))
}

fn validate(schema: &[u8], text: Option<&str>) -> Result<(), Failure> {
    let mut schema: Value = serde_json::from_slice(schema).map_err(unusable)?;
    repair(&mut schema);
    let share = PATTERNS_BYTES_MAX / patterns_in(&schema).max(1);
    let patterns = PatternOptions::fancy_regex()
        .size_limit(share)
        .dfa_size_limit(share);
    let options = jsonschema::options()
        .offline()
        .should_validate_formats(false)
        .with_pattern_options(patterns);
    // Generators such as Pydantic 1 write older drafts without saying so.
    let older = |draft| options.clone().with_draft(draft).build(&schema).ok();
    let validator = (options.build(&schema))
        .or_else(|why| {
            older(Draft::Draft7)
                .or_else(|| older(Draft::Draft4))
                .ok_or(why)
        })
        .map_err(|why| unusable(format!("{} (at #{})", why.masked(), why.instance_path())))?;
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
