//! Fits a chat into a model's context. All lengths are estimated tokens.
//!
//! The results of old calls are shortened first, and then old messages are left out. Both happen in
//! large steps. Until the next step each prompt then begins like the one before, and the provider's
//! cache stays useful. A document that does not fit, or whose
//! message is left out, is searched.

use crate::attachments::Question;
use crate::passages::PAGE;
use crate::results::KEPT_MIN;
use crate::search::Query;
use crate::{Document, Entry, Passage, Round, Search, estimate};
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

/// The questions that a search looks for, and what each counts compared to the next one.
const QUESTIONS_MAX: usize = 5;
const EARLIER: f64 = 0.75;
/// What the last answer counts. It may name what a follow-up only points at.
const ANSWERED: f64 = 0.25;
/// Of a message in a search. It fits small embedding models.
const QUERY_BYTES_MAX: usize = 900;

const SEARCHED: &str = "[Too long to show. Passages of it come with each question.]";
const SEARCHED_WITHOUT_PAGES: &str =
    "[Too long to show. Passages of it come with each question. It has no page numbers.]";
const PASSAGES: &str = "These passages were found in a longer text. If they do not answer the \
                        question, say so.";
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
        let beside = |answer| {
            self.estimated(context - answer)
                .min(ROOM_MAX)
                .saturating_sub(self.fixed)
        };
        // If the tools leave little, the messages and the answer share that.
        beside(ANSWER_TOKENS.min(context / 4)).max(beside(0) / 2)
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
    /// What each result of an earlier answer may take.
    result_tokens: usize,
}

/// The messages before an answer.
#[derive(Debug)]
pub struct Transcript<'a>(Vec<Measured<'a>>);

#[derive(Debug)]
struct Measured<'a> {
    entry: &'a Entry,
    question: Question<'a>,
    /// Its length without its documents and its calls' texts, and the length of each of those.
    tokens: usize,
    documents: Vec<usize>,
    calls: Vec<usize>,
}

impl Measured<'_> {
    /// The length from which its documents are searched. Short ones stay whole beside a long one.
    fn searched_from(&self, room: usize) -> usize {
        // A tenth of the room stays free, so that a short chat around the documents fits too.
        if self.tokens + self.documents.iter().sum::<usize>() <= room - room / 10 {
            return usize::MAX;
        }
        let (mut lengths, mut sum) = (self.documents.clone(), 0);
        lengths.sort_unstable();
        let first = lengths.into_iter().find(|length| {
            sum += length;
            sum > (room / 4).min(room.saturating_sub(self.tokens) / 2)
        });
        first.unwrap_or(usize::MAX)
    }

    /// Each document, with whether it is searched.
    fn documents(&self, room: usize) -> impl Iterator<Item = (usize, bool)> {
        let from = self.searched_from(room);
        self.documents.iter().map(move |it| (*it, *it >= from))
    }

    fn cost(&self, room: usize, result_tokens: usize) -> usize {
        let shown = self.documents(room).filter(|it| !it.1).map(|it| it.0);
        let calls = self.calls.iter().map(|it| result_tokens.min(*it));
        let least = room / MESSAGES_MAX * (1 + self.entry.notes.rounds.len());
        (self.tokens + shown.chain(calls).sum::<usize>()).max(least)
    }
}

fn measure(entry: &Entry) -> Measured<'_> {
    let rounds = || entry.notes.rounds.iter();
    let (question, own) = if entry.is_answer {
        let round = |it: &Round| (1 + 4 * it.calls.len()) * MESSAGE_TOKENS + estimate(&it.text);
        let own = estimate(&entry.content) + rounds().map(round).sum::<usize>();
        (Question::default(), own)
    } else {
        let it = Question::parse(&entry.content);
        let own = estimate(&it.said) + it.pictures.len() * PICTURE_TOKENS;
        (it, own)
    };
    Measured {
        entry,
        tokens: MESSAGE_TOKENS + own,
        documents: question
            .documents
            .iter()
            .map(|it| estimate(it.text))
            .collect(),
        calls: rounds()
            .flat_map(|it| &it.calls)
            .flat_map(|it| it.lengths())
            .collect(),
        question,
    }
}

/// The length of an answer with its whole results.
fn length_of(answer: &Entry) -> usize {
    measure(answer).cost(0, usize::MAX)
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
        let first_document = self.0.iter().position(|it| !it.documents.is_empty());
        let has_long = self
            .0
            .iter()
            .flat_map(|it| it.documents(room))
            .any(|it| it.1);
        let passages = |from| match has_long || first_document.is_some_and(|at| at < from) {
            true => passage_room,
            false => 0,
        };
        // The new results have the first claim to half of the room, and to all that is not needed.
        let (whole, least) = (length_of(answer), measure(answer).cost(0, KEPT_MIN));
        let own = whole.min(least.max(room / 2));
        // The length of all messages from each one on, with the shortest results.
        let mut rest = vec![own; self.0.len() + 1];
        for (at, it) in self.0.iter().enumerate().rev() {
            rest[at] = rest[at + 1] + it.cost(room, KEPT_MIN);
        }
        let fits = |from: &usize| rest[*from] + passages(*from) <= room;
        let left_out = [0, budget.left_out.min(last)].into_iter().find(fits);
        let left_out = left_out.unwrap_or_else(|| {
            let mut questions = (1..last).filter(|at| !self.0[*at].entry.is_answer);
            let half = questions
                .clone()
                .find(|at| 2 * rest[*at] + passages(*at) <= room);
            half.or_else(|| questions.next_back().filter(fits))
                .unwrap_or(last)
        });
        let cost = |most| {
            self.0[left_out..]
                .iter()
                .map(|it| it.cost(room, most))
                .sum::<usize>()
        };
        let mut lengths = (0..usize::BITS)
            .map(|it| room >> it)
            .take_while(|it| *it > KEPT_MIN);
        let result_tokens = lengths.find(|it| cost(*it) + whole + passages(left_out) <= room);
        let beside = room.saturating_sub(rest[left_out] - own);
        Plan {
            left_out,
            passage_tokens: passages(left_out).min(beside.max(1)),
            room,
            result_tokens: result_tokens.unwrap_or(KEPT_MIN),
        }
    }

    /// Ranks the passages of the documents that the model does not see whole.
    #[must_use]
    pub fn search(&self, plan: Plan) -> Search {
        let (mut searched, mut whole) = (Vec::new(), Vec::new());
        for (at, it) in self.0.iter().enumerate() {
            for (document, (_, is_long)) in
                it.question.documents.iter().zip(it.documents(plan.room))
            {
                if at < plan.left_out || is_long {
                    &mut searched
                } else {
                    &mut whole
                }
                .push(*document);
            }
        }
        fn query<'a>(text: &'a str, weight: f64, attached: &'a [Document<'a>]) -> Query<'a> {
            let text = text[..text.floor_char_boundary(QUERY_BYTES_MAX)].trim();
            Query {
                text,
                weight,
                attached,
            }
        }
        let questions = self.0.iter().rev().filter(|it| !it.entry.is_answer);
        let questions = (0..)
            .zip(questions.take(QUESTIONS_MAX))
            .map(|(age, it)| query(&it.question.said, EARLIER.powi(age), &it.question.documents));
        let answer = self.0.iter().rfind(|it| it.entry.is_answer);
        let answer = answer.map(|it| query(&it.entry.content, ANSWERED, &[]));
        Search::new(&searched, &whole, &Vec::from_iter(questions.chain(answer)))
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
        let passages = Vec::from_iter(passages.map(written));
        // A text can name one large picture thousands of times.
        let mut keys = BTreeSet::new();
        let mut picture = |key: &str| keys.insert(key.to_owned()).then(|| picture(key)).flatten();
        for (at, it) in shown.iter().enumerate() {
            if it.entry.is_answer {
                let mut rounds = it.entry.notes.rounds.clone();
                let calls = rounds.iter_mut().flat_map(|it| &mut it.calls);
                calls.for_each(|it| it.shorten(plan.result_tokens));
                push_answer(&mut all, &rounds, &it.entry.content, false);
            } else {
                let found = if at + 1 == shown.len() {
                    &passages[..]
                } else {
                    &[]
                };
                all.push(question(it, plan, found, &mut picture));
            }
        }
        let mut tokens = shown
            .iter()
            .map(|it| it.cost(plan.room, plan.result_tokens))
            .sum::<usize>()
            + passages.iter().map(|it| estimate(it)).sum::<usize>();
        let answer = shortened(answer, plan.room.saturating_sub(tokens));
        tokens += length_of(&answer);
        push_answer(&mut all, &answer.notes.rounds, &answer.content, true);
        if !answer.content.is_empty() {
            all.push(json!({ "role": "user", "content": CONTINUE }));
        }
        (all, tokens)
    }
}

fn written(it: &Passage) -> String {
    let name = match it.page {
        0 => &it.document,
        page => &format!("{}, page {page}", it.document),
    };
    let text = [&*it.headings, &it.text].join("\n");
    Document {
        name,
        text: text.trim_start(),
    }
    .written()
}

/// Models expect a question after what it is about.
fn question(
    it: &Measured<'_>,
    plan: Plan,
    passages: &[String],
    mut picture: impl FnMut(&str) -> Option<String>,
) -> Value {
    let written = |(document, (_, is_searched)): (&Document<'_>, _)| {
        let text = match is_searched {
            true if document.text.starts_with(PAGE) => SEARCHED,
            true => SEARCHED_WITHOUT_PAGES,
            false => document.text,
        };
        Document { text, ..*document }.written()
    };
    let documents = it.question.documents.iter().zip(it.documents(plan.room));
    let mut parts = Vec::from_iter(documents.map(written));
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

/// An answer that has outgrown the room loses the middles of its results, the oldest first, and
/// then the start of its text.
fn shortened(answer: &Entry, room: usize) -> Entry {
    let mut answer = answer.clone();
    let thoughts = answer.notes.rounds.iter().map(|it| estimate(&it.thought));
    let mut excess = (length_of(&answer) + thoughts.sum::<usize>()).saturating_sub(room);
    for round in &mut answer.notes.rounds {
        if excess > 0 {
            excess = excess.saturating_sub(estimate(&std::mem::take(&mut round.thought)));
        }
        for call in &mut round.calls {
            let [arguments, result] = call.lengths();
            if excess > 0 {
                call.shorten(arguments.max(result).saturating_sub(excess).max(KEPT_MIN));
                excess = (excess + call.lengths().iter().sum::<usize>())
                    .saturating_sub(arguments + result);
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
