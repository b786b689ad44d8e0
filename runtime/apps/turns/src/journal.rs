//! A turn's answer, as the lines of JSON that build it up.
//!
//! Lines are only ever added. So watchers and the draft each keep a position, and get every byte
//! once. Drafts hold these lines, so variants and fields are only ever added too.

use crate::{Reply, Turn};
use actor::{Context, NodeId, Outcome, Sender};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The bytes of one part, which has to fit an actor's message.
const PART_BYTES: usize = 192 << 10;
/// Tabs and phones that watch one turn. Each has a copy of the answer.
const WATCHERS_MAX: usize = 32;
/// A watcher asks again at least every 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(40);

/// One line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// The question is accepted. The answer begins with the one that it continues, if any.
    Open,
    /// What is happening, as a sentence.
    Status(String),
    /// The model, and the computers that have seen the chat.
    By(String),
    /// How the chat fits into the context.
    Fit(Fit),
    /// A server, and the names of all its tools, for the user to turn single ones off.
    Listed(String, Vec<String>),
    /// What the model is shown of long documents, and the model that has helped to rank that.
    Passages(Value, String),
    /// More thoughts, and their milliseconds so far.
    Thought(String, u64),
    /// More text.
    Text(String),
    /// The thoughts and the text so far begin a round of calls.
    Round,
    /// A call of that round: the tool, and the arguments as JSON.
    Call(String, String),
    /// What has become of the call at this place in the round, and what the model is told.
    Result(usize, CallState, String),
    /// The call that waits for the user, if any.
    Proposal(Option<Proposal>),
    /// Who may see the results so far.
    Readers(Readers),
    /// How the answer has ended, and the error object if it has failed.
    End(Ending, Option<Value>),
    /// The last line: the id of the stored answer, or the error object if that was not stored.
    Over(Option<String>, Option<Value>),
    /// A status that every answer goes through. A terminal skips it.
    Routine(String),
}

/// How a chat fits into a model's context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fit {
    /// The tokens of the context.
    pub context: u32,
    /// The model's tokens for a hundred estimated ones; zero if that is unknown.
    pub scale: u32,
    /// The messages that the model does not see.
    pub left_out: usize,
    /// The tokens of the last prompt and its answer.
    pub tokens: u32,
    /// Those of them that describe the tools, by estimate.
    #[serde(default)]
    pub tool_tokens: u32,
}

/// A call that waits for the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// What the user's decision must name.
    pub step: u32,
    /// Its place in the round.
    pub call: usize,
    /// The folder or the server in which it would run.
    pub place: String,
    /// The computers that wrote it, and get its result.
    pub by: String,
    /// Whether "Always" would cover it.
    pub is_own: bool,
}

/// Who may see the results of calls, besides the user's own computers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readers {
    /// Other people's computers.
    pub computers: BTreeSet<NodeId>,
    /// The computers whose upstream servers may.
    pub forwarders: BTreeSet<NodeId>,
}

impl Readers {
    /// Those who may also see the earlier results. One prompt has them all.
    #[must_use]
    pub fn within(self, earlier: Option<&Self>) -> Self {
        let Some(earlier) = earlier else { return self };
        Self {
            computers: &self.computers & &earlier.computers,
            forwarders: &self.forwarders & &earlier.forwarders,
        }
    }
}

/// What has become of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallState {
    /// Nothing yet.
    Waiting,
    /// It may have begun.
    Running,
    /// It has a result.
    Done,
    /// The tool has reported an error.
    Failed,
    /// It is forbidden, turned off or invalid.
    Refused,
    /// The user said no.
    Declined,
    /// It was ended while it ran.
    Aborted,
}

/// How a turn has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The model has finished.
    Complete,
    /// Its user has stopped it, has deleted its chat, or has lost access.
    Stopped,
    /// The node, an actor or a driver has ended.
    Interrupted,
    /// The model has run out of tokens.
    Cut,
    /// A step has failed.
    Failed,
    /// The model has called tools too often.
    Limit,
    /// Nobody has answered within [`APPROVAL_WAIT`](crate::APPROVAL_WAIT).
    Unapproved,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Journal {
    lines: String,
    status: String,
    watchers: BTreeMap<u64, Watcher>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Watcher {
    /// The bytes that it was sent.
    position: u64,
    waiting: Option<Sender<Reply>>,
    heard_at: Duration,
}

impl Journal {
    pub(crate) fn add(&mut self, change: &Change) {
        self.lines.push_str(&json!(change).to_string());
        self.lines.push('\n');
    }

    /// Adds a status, unless it is the current one.
    pub(crate) fn report(&mut self, line: fn(String) -> Change, status: &str) {
        if self.status != status {
            status.clone_into(&mut self.status);
            self.add(&line(status.to_owned()));
        }
    }

    pub(crate) fn text(&self) -> &str {
        &self.lines
    }

    pub(crate) const fn end(&self) -> u64 {
        self.lines.len() as u64
    }

    /// The next part from this byte on.
    pub(crate) fn part(&self, from: u64) -> &str {
        part(&self.lines, from)
    }

    pub(crate) fn read(&self, from: u64) -> Reply {
        read(&self.lines, from)
    }

    /// Lists a watcher, or renews it. Returns whether there is room for it.
    pub(crate) fn follow(
        &mut self,
        now: Duration,
        (id, position): (u64, u64),
        waiting: Option<Sender<Reply>>,
    ) -> bool {
        let has_room = self.watchers.len() < WATCHERS_MAX || self.is_watched_by(id);
        if has_room {
            let watcher = Watcher {
                position,
                waiting,
                heard_at: now,
            };
            self.watchers.insert(id, watcher);
        }
        has_room
    }

    pub(crate) fn leave(&mut self, id: u64) {
        self.watchers.remove(&id);
    }

    pub(crate) fn drop_silent(&mut self, now: Duration) {
        (self.watchers).retain(|_, it| now < it.heard_at + SILENCE_MAX);
    }

    pub(crate) fn is_watched_by(&self, id: u64) -> bool {
        self.watchers.contains_key(&id)
    }

    /// Whether each watcher has been sent everything.
    pub(crate) fn is_delivered(&self) -> bool {
        self.watchers.values().all(|it| it.position >= self.end())
    }

    /// Sends what is new to the watchers that wait.
    pub(crate) fn deliver(&mut self, ctx: &mut Context<Turn>) -> Outcome {
        let end = self.end();
        for watcher in self.watchers.values_mut().filter(|it| it.position < end) {
            if let Some(to) = watcher.waiting.take() {
                ctx.reply(&to, &read(&self.lines, watcher.position))?;
                watcher.position += part(&self.lines, watcher.position).len() as u64;
            }
        }
        Ok(())
    }
}

fn part(lines: &str, from: u64) -> &str {
    let rest = usize::try_from(from).ok().and_then(|it| lines.get(it..));
    let rest = rest.unwrap_or_default();
    &rest[..rest.floor_char_boundary(PART_BYTES)]
}

fn read(lines: &str, from: u64) -> Reply {
    let part = part(lines, from);
    let has_more = !part.is_empty() && from + (part.len() as u64) < lines.len() as u64;
    Reply::Lines(part.to_owned(), has_more)
}
