//! What the lines of a journal build, and how watchers get it: as lines of JSON.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use chat_store::MessageId;
use messages::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::mem::take;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use transcript::{Call, CallState, Notes, Round};
use turns::{Change, Proposal, TurnId};

/// Proxies close a connection that is silent for a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Answer {
    pub(super) content: String,
    /// The model, and the computers that have seen the chat.
    pub(super) by: String,
    pub(super) notes: Notes,
}

/// The first and the last line of a turn's stream. In the lines between, a round has its texts only
/// when it is new, and an unchanged call has only its `state`. A line may also have just the `text`
/// and `thought` that were added.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(super) struct View {
    turn: String,
    /// Whether the question is accepted, and stored if its chat is.
    is_open: bool,
    /// The id of that question.
    #[schemars(with = "Option<String>")]
    question: Option<MessageId>,
    /// Without its rounds, which may be megabytes that a watcher has already.
    answer: Answer,
    #[serde(skip)]
    rounds: Vec<Round>,
    /// What is happening, as a sentence.
    status: String,
    /// Whether every answer has this status.
    is_routine: bool,
    is_thinking: bool,
    /// The names of each server's tools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    listed: BTreeMap<String, Vec<String>>,
    approval: Option<Approval>,
    #[schemars(with = "Option<driver_api::server::ErrorObject>")]
    error: Option<Value>,
    pub(super) is_over: bool,
    /// The id of the stored answer.
    id: Option<String>,
    /// Counts the changes that do more than add text.
    #[serde(skip)]
    version: u64,
}

/// A call that waits for the user. [`Proposal`] explains its fields.
#[derive(Debug, Serialize, JsonSchema)]
struct Approval {
    step: u32,
    tool: String,
    #[schemars(with = "serde_json::Map<String, Value>")]
    arguments: Value,
    place: String,
    by: String,
    is_own: bool,
}

/// What a watcher has been sent.
struct Sent {
    version: u64,
    text: usize,
    thought: usize,
    /// A call changes only together with its state.
    calls: Vec<Vec<CallState>>,
}

impl View {
    pub(super) fn new(turn: TurnId) -> Self {
        let turn = format!("{turn:016x}");
        Self {
            turn,
            ..Self::default()
        }
    }

    /// What these lines make of an answer. A crash may have cut the last one.
    pub(super) fn after(begun: Answer, lines: &str) -> Self {
        let mut view = Self::default();
        view.open(None, begun);
        let changes = lines.lines().map_while(|it| serde_json::from_str(it).ok());
        changes.for_each(|it| view.apply(it));
        view
    }

    pub(super) fn open(&mut self, question: Option<MessageId>, mut begun: Answer) {
        self.rounds = take(&mut begun.notes.rounds);
        (self.is_open, self.question, self.answer) = (true, question, begun);
    }

    pub(super) fn into_answer(mut self) -> Answer {
        self.answer.notes.rounds = self.rounds;
        self.answer
    }

    pub(super) fn apply(&mut self, change: Change) {
        let is_thinking = matches!(change, Change::Thought(..));
        let only_grows = is_thinking || matches!(change, Change::Text(_));
        self.version += u64::from(!only_grows || self.is_thinking != is_thinking);
        let (answer, calls) = (
            &mut self.answer,
            self.rounds.last_mut().map(|it| &mut it.calls),
        );
        let notes = &mut answer.notes;
        match change {
            Change::Open => {}
            Change::Status(ref status) | Change::Routine(ref status) => {
                self.is_routine = matches!(change, Change::Routine(_));
                (self.status, self.is_thinking) = (status.clone(), false);
            }
            Change::By(by) => answer.by = by,
            Change::Fit(it) => {
                (notes.context, notes.scale) = (it.context, it.scale);
                notes.tool_tokens = it.tool_tokens;
                (notes.left_out, notes.tokens) = (it.left_out, it.tokens);
            }
            Change::Listed(server, names) => _ = self.listed.insert(server, names),
            Change::Passages(all, model) => {
                notes.passages = serde_json::from_value(all).unwrap_or_default();
                notes.ranked_by = model;
            }
            Change::Thought(more, time) => {
                notes.thought.push_str(&more);
                (notes.thought_ms, self.is_thinking) = (time, true);
            }
            Change::Text(more) => {
                answer.content.push_str(&more);
                self.is_thinking = false;
            }
            Change::Round => {
                self.is_thinking = false;
                self.rounds.push(Round {
                    thought: take(&mut notes.thought),
                    thought_ms: take(&mut notes.thought_ms),
                    text: take(&mut answer.content),
                    calls: Vec::new(),
                });
            }
            Change::Call(name, arguments) => {
                let call = Call {
                    name,
                    arguments,
                    ..Call::default()
                };
                if let Some(calls) = calls {
                    calls.push(call);
                }
            }
            Change::Result(at, state, result) => {
                if let Some(call) = calls.and_then(|it| it.get_mut(at)) {
                    (call.state, call.result) = (state_of(state), result);
                }
            }
            Change::Proposal(it) => self.approval = it.and_then(|it| self.approval_of(it)),
            Change::Readers(it) => {
                (notes.readers, notes.forwarders) = (texts(&it.computers), texts(&it.forwarders));
            }
            Change::End(ending, error) => self.end(ending, error),
            Change::Over(id, error) => {
                (self.is_over, self.id) = (true, id);
                self.error = error.or_else(|| self.error.take());
            }
        }
    }

    fn approval_of(&self, proposal: Proposal) -> Option<Approval> {
        let call = self.rounds.last()?.calls.get(proposal.call)?;
        Some(Approval {
            step: proposal.step,
            tool: call.name.clone(),
            arguments: serde_json::from_str(&call.arguments).ok()?,
            place: proposal.place,
            by: proposal.by,
            is_own: proposal.is_own,
        })
    }

    fn end(&mut self, ending: turns::Ending, error: Option<Value>) {
        let notes = &mut self.answer.notes;
        notes.rounds = take(&mut self.rounds);
        notes.close_calls();
        self.rounds = take(&mut notes.rounds);
        notes.ending = json!(ending).as_str().unwrap_or_default().to_owned();
        let message = error.as_ref().and_then(|it| it["message"].as_str());
        message.unwrap_or_default().clone_into(&mut notes.error);
        (self.error, self.is_thinking, self.status) = (error, false, String::new());
    }

    fn sent(&self) -> Sent {
        let states = |it: &Round| it.calls.iter().map(|it| it.state).collect();
        Sent {
            version: self.version,
            text: self.answer.content.len(),
            thought: self.answer.notes.thought.len(),
            calls: self.rounds.iter().map(states).collect(),
        }
    }

    fn since(&self, sent: Option<&Sent>) -> Value {
        let Answer { content, notes, .. } = &self.answer;
        if let Some(sent) = sent.filter(|it| it.version == self.version) {
            return json!({
                "text": content.get(sent.text..),
                "thought": notes.thought.get(sent.thought..),
                "thought_ms": notes.thought_ms,
            });
        }
        let round = |(at, round): (usize, &Round)| {
            let Some(states) = sent
                .filter(|_| !self.is_over)
                .and_then(|it| it.calls.get(at))
            else {
                return json!(round);
            };
            let call = |(at, call): (usize, &Call)| match states.get(at) == Some(&call.state) {
                true => json!({ "state": call.state }),
                false => json!(call),
            };
            json!({ "calls": Vec::from_iter(round.calls.iter().enumerate().map(call)) })
        };
        let mut line = json!(self);
        if !self.rounds.is_empty() {
            line["answer"]["notes"]["rounds"] = self.rounds.iter().enumerate().map(round).collect();
        }
        line
    }
}

fn texts(ids: &BTreeSet<NodeId>) -> Vec<String> {
    ids.iter().map(ToString::to_string).collect()
}

const fn state_of(state: turns::CallState) -> CallState {
    match state {
        turns::CallState::Waiting => CallState::Waiting,
        turns::CallState::Running => CallState::Running,
        turns::CallState::Done => CallState::Done,
        turns::CallState::Failed => CallState::Failed,
        turns::CallState::Refused => CallState::Refused,
        turns::CallState::Declined => CallState::Declined,
        turns::CallState::Aborted => CallState::Aborted,
    }
}

/// Streams a view until its turn is over. `guard` is dropped when the client leaves.
pub(super) fn stream(view: watch::Receiver<View>, guard: impl Send + 'static) -> Response {
    let lines = n0_future::stream::unfold(Some((view, None, guard)), async |state| {
        let (mut view, sent, guard): (_, Option<Sent>, _) = state?;
        if sent.is_some()
            && let Ok(Err(_)) = timeout(KEEP_ALIVE, view.changed()).await
        {
            return None;
        }
        let (line, sent, is_over) = {
            let now = view.borrow_and_update();
            (
                format!("{}\n", now.since(sent.as_ref())),
                now.sent(),
                now.is_over,
            )
        };
        Some((
            Ok::<_, Infallible>(line),
            (!is_over).then_some((view, Some(sent), guard)),
        ))
    });
    lines_of(Body::from_stream(lines))
}

pub(super) fn lines_of(body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, [("x-accel-buffering", "no")], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_that_waits_is_not_shown_as_thinking() {
        let mut view = View::new(1);
        view.apply(Change::Thought("Hm".to_owned(), 5));
        let sent = view.sent();
        assert_eq!(view.since(None)["is_thinking"], true);
        view.apply(Change::Status("Finding a computer…".to_owned()));
        assert_eq!(view.since(Some(&sent))["is_thinking"], false);
    }
}
