//! Fits a chat into a model's context. All lengths are estimated tokens.
//!
//! Old messages are left out in large steps. Until the next step each prompt then begins like the
//! one before, and the provider's cache stays useful. A document that does not fit, or whose
//! message is left out, is searched.

use crate::attachments::Question;
use crate::{Document, Entry, Round, estimate};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Tokens that stay free for the answer and its thoughts, unless the context is small.
const ANSWER_TOKENS: usize = 4_096;
/// A prompt has at most 960 KiB.
const ROOM_MAX: usize = 200_000;
/// A prompt has at most 4,096 messages, so each one counts for at least this part of the room.
const MESSAGES_MAX: usize = 2_000;
/// What a template adds to a message.
const MESSAGE_TOKENS: usize = 6;
/// A picture takes between 64 and 1,100 tokens. The first answer corrects this.
const PICTURE_TOKENS: usize = 500;
/// The model's tokens for passages. They are read again for each question, and more find little.
const PASSAGE_TOKENS: usize = 2_000;

const SEARCHED: &str = "[Too long to show. Passages of it come with each question.]";
const PASSAGES: &str = "These passages were found in a longer text. If they do not answer the \
                        question, say so.";
const RESULT_LEFT_OUT: &str = "\n[The rest is left out to save room.]";
const CONTINUE: &str = "Continue exactly where you stopped. Do not repeat anything.";

/// The room for a prompt.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The tokens of the model's context.
    pub context: u32,
    /// See [`Notes::scale`](crate::Notes::scale).
    pub scale: u32,
    /// The messages that the last prompt has left out.
    pub left_out: usize,
    /// The instructions and the tools.
    pub fixed: usize,
}

impl Budget {
    fn estimated(self, tokens: usize) -> usize {
        tokens * 100
            / if self.scale == 0 {
                100
            } else {
                self.scale as usize
            }
    }

    /// What the messages may take.
    #[must_use]
    pub fn room(self) -> usize {
        let context = self.context as usize;
        let room = self.estimated(context - ANSWER_TOKENS.min(context / 4));
        room.min(ROOM_MAX).saturating_sub(self.fixed)
    }
}

/// What of a chat a prompt has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// How many messages from the beginning it lacks.
    pub left_out: usize,
    /// The room for passages; zero if no document is searched.
    pub passage_tokens: usize,
    room: usize,
}

/// The messages before an answer.
#[derive(Debug)]
pub struct Transcript<'a>(Vec<Measured<'a>>);

#[derive(Debug)]
struct Measured<'a> {
    entry: &'a Entry,
    question: Question<'a>,
    /// Its length without its documents, and theirs.
    tokens: usize,
    document_tokens: usize,
}

impl Measured<'_> {
    /// A tenth of the room stays free, so that a short chat around the documents fits too.
    const fn is_searched(&self, room: usize) -> bool {
        self.document_tokens > 0 && self.tokens + self.document_tokens > room - room / 10
    }

    fn cost(&self, room: usize) -> usize {
        let documents = if self.is_searched(room) {
            0
        } else {
            self.document_tokens
        };
        (self.tokens + documents).max(room / MESSAGES_MAX * (1 + self.entry.notes.rounds.len()))
    }
}

fn tokens_of(round: &Round) -> usize {
    let calls = round.calls.iter();
    let calls = calls.map(|it| 4 * MESSAGE_TOKENS + estimate(&it.arguments) + estimate(&it.result));
    MESSAGE_TOKENS + estimate(&round.text) + calls.sum::<usize>()
}

fn measure(entry: &Entry) -> Measured<'_> {
    let (question, own) = if entry.is_answer {
        let rounds = entry.notes.rounds.iter().map(tokens_of).sum::<usize>();
        (Question::default(), estimate(&entry.content) + rounds)
    } else {
        let it = Question::parse(&entry.content);
        let own = estimate(&it.said) + it.pictures.len() * PICTURE_TOKENS;
        (it, own)
    };
    Measured {
        entry,
        tokens: MESSAGE_TOKENS + own,
        document_tokens: question.documents.iter().map(|it| estimate(it.text)).sum(),
        question,
    }
}

impl<'a> Transcript<'a> {
    /// The last of these is the question.
    #[must_use]
    pub fn new(history: &'a [Entry]) -> Self {
        Self(history.iter().map(measure).collect())
    }

    /// Decides what fits beside the answer so far.
    #[must_use]
    pub fn plan(&self, answer: &Entry, budget: Budget) -> Plan {
        let (room, last) = (budget.room(), self.0.len().saturating_sub(1));
        let passage_room = budget.estimated(PASSAGE_TOKENS).min(room / 2);
        let first_document = self.0.iter().position(|it| it.document_tokens > 0);
        let has_long = self.0.iter().any(|it| it.is_searched(room));
        let passages = |from| match has_long || first_document.is_some_and(|at| at < from) {
            true => passage_room,
            false => 0,
        };
        // The length of all messages from each one on.
        let mut rest = vec![measure(answer).tokens; self.0.len() + 1];
        for (at, it) in self.0.iter().enumerate().rev() {
            rest[at] = rest[at + 1] + it.cost(room);
        }
        let left_out = [0, budget.left_out.min(last)]
            .into_iter()
            .find(|from| rest[*from] + passages(*from) <= room);
        let left_out = left_out.unwrap_or_else(|| {
            let mut questions = (1..last).filter(|at| !self.0[*at].entry.is_answer);
            let half = questions.find(|at| 2 * rest[*at] + passages(*at) <= room);
            half.unwrap_or(last)
        });
        let beside = room.saturating_sub(rest[left_out] - rest[self.0.len()]);
        Plan {
            left_out,
            passage_tokens: passages(left_out).min(beside.max(1)),
            room,
        }
    }

    /// The documents that the model does not see whole.
    #[must_use]
    pub fn searched(&self, plan: Plan) -> Vec<Document<'a>> {
        let all = self.0.iter().enumerate();
        let searched = all.filter(|(at, it)| *at < plan.left_out || it.is_searched(plan.room));
        searched
            .flat_map(|(_, it)| it.question.documents.iter().copied())
            .collect()
    }

    /// What to search for. A short question such as "And why?" means little without the one before.
    #[must_use]
    pub fn query(&self) -> String {
        let mut questions = self.0.iter().rev().filter(|it| !it.entry.is_answer);
        let mut next = || questions.next().map_or("", |it| &*it.question.said);
        let mut query = next().to_owned();
        if estimate(&query) < 6 {
            query = format!("{} {query}", next());
        }
        query[..query.floor_char_boundary(1_000)].trim().to_owned()
    }

    /// The messages as OpenAI's API takes them, and their length. `picture` gives the URL for a
    /// key.
    pub fn messages(
        &self,
        plan: Plan,
        answer: &Entry,
        picture: impl Fn(&str) -> Option<String>,
    ) -> (Vec<Value>, usize) {
        let (mut all, shown) = (Vec::new(), &self.0[plan.left_out..]);
        let passages = answer
            .notes
            .passages
            .iter()
            .filter(|_| plan.passage_tokens > 0);
        let passages = Vec::from_iter(passages.map(|it| {
            let (name, text) = (&*it.document, &*it.text);
            Document { name, text }.written()
        }));
        // A text can name one large picture thousands of times.
        let mut keys = BTreeSet::new();
        let mut picture = |key: &str| keys.insert(key.to_owned()).then(|| picture(key)).flatten();
        for (at, it) in shown.iter().enumerate() {
            if it.entry.is_answer {
                push_answer(&mut all, &it.entry.notes.rounds, &it.entry.content, false);
            } else {
                let found = if at + 1 == shown.len() {
                    &passages[..]
                } else {
                    &[]
                };
                all.push(question(it, plan, found, &mut picture));
            }
        }
        let mut tokens = shown.iter().map(|it| it.cost(plan.room)).sum::<usize>()
            + passages.iter().map(|it| estimate(it)).sum::<usize>();
        let answer = shortened(answer, plan.room.saturating_sub(tokens));
        tokens += measure(&answer).tokens;
        push_answer(&mut all, &answer.notes.rounds, &answer.content, true);
        if !answer.content.is_empty() {
            all.push(json!({ "role": "user", "content": CONTINUE }));
        }
        (all, tokens)
    }
}

/// Models expect a question after what it is about.
fn question(
    it: &Measured<'_>,
    plan: Plan,
    passages: &[String],
    mut picture: impl FnMut(&str) -> Option<String>,
) -> Value {
    let written = |document: &Document<'_>| match it.is_searched(plan.room) {
        true => Document {
            text: SEARCHED,
            ..*document
        }
        .written(),
        false => document.written(),
    };
    let mut parts = Vec::from_iter(it.question.documents.iter().map(written));
    parts.extend_from_slice(passages);
    parts.extend(passages.first().map(|_| PASSAGES.to_owned()));
    parts.push(it.question.said.clone());
    let text = parts.join("\n\n");
    let urls = it.question.pictures.iter().filter_map(|key| picture(key));
    let mut content =
        Vec::from_iter(urls.map(|url| json!({ "type": "image_url", "image_url": { "url": url } })));
    if content.is_empty() {
        return json!({ "role": "user", "content": text });
    }
    content.push(json!({ "type": "text", "text": text }));
    json!({ "role": "user", "content": content })
}

fn push_answer(all: &mut Vec<Value>, rounds: &[Round], text: &str, has_thoughts: bool) {
    for round in rounds {
        let first = all.len();
        let calls = || {
            (0..)
                .map(move |at| format!("call_{first}_{at}"))
                .zip(&round.calls)
        };
        let written = calls().map(|(id, it)| {
            // The model is told of a call that it has botched, but the API would refuse that.
            let is_object =
                serde_json::from_str(&it.arguments).is_ok_and(|it: Value| it.is_object());
            let arguments = if is_object { &*it.arguments } else { "{}" };
            let function = json!({ "name": it.name, "arguments": arguments });
            json!({ "id": id, "type": "function", "function": function })
        });
        let written = Vec::from_iter(written);
        let mut message =
            json!({ "role": "assistant", "content": round.text, "tool_calls": written });
        if has_thoughts && !round.thought.is_empty() {
            message["reasoning_content"] = round.thought.as_str().into();
        }
        all.push(message);
        for (id, it) in calls() {
            // SmolLM3's template shows a result as the user's words, and it then repeats its call.
            let content = format!("Result of {}:\n{}", it.name, it.result);
            all.push(json!({ "role": "tool", "tool_call_id": id, "content": content }));
        }
    }
    if !text.is_empty() {
        all.push(json!({ "role": "assistant", "content": text }));
    }
}

/// An answer that has outgrown the room loses the ends of its results, the oldest first, and
/// then the start of its text.
fn shortened(answer: &Entry, room: usize) -> Entry {
    let mut answer = answer.clone();
    let thoughts = answer.notes.rounds.iter().map(|it| estimate(&it.thought));
    let mut excess = (measure(&answer).tokens + thoughts.sum::<usize>()).saturating_sub(room);
    for round in &mut answer.notes.rounds {
        if excess > 0 {
            excess = excess.saturating_sub(estimate(&std::mem::take(&mut round.thought)));
        }
        for call in &mut round.calls {
            let (all, mark) = (estimate(&call.result), estimate(RESULT_LEFT_OUT));
            if excess > 0 && all > mark {
                let kept = call.result.len() * all.saturating_sub(excess + mark + 1) / all;
                call.result.truncate(call.result.floor_char_boundary(kept));
                call.result.push_str(RESULT_LEFT_OUT);
                excess = excess.saturating_sub(all - mark);
            }
        }
    }
    if excess > 0 {
        // No token is shorter than a byte.
        let from = answer.content.len().saturating_sub(room.max(200));
        answer
            .content
            .drain(..answer.content.floor_char_boundary(from));
    }
    answer
}
