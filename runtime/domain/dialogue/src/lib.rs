//! A conversation in the form that chat templates and OpenAI's API take. Pure.
//!
//! Between nodes, tools are described, called and answered in texts (see [`messages::tools`]). A
//! model that was trained to call tools does so more reliably, and in the right format, if its own
//! template writes all that. So this module parses it out of the texts again, and writes back what
//! the template has no place for.

use messages::tools::{
    CALL_CLOSE, CALL_OPEN, RESULT_CLOSE, RESULT_OPEN, THOUGHTS_CLOSE, THOUGHTS_OPEN, TOOLS_CLOSE,
    TOOLS_OPEN, TOOLS_OPTIONAL,
};
use messages::{ChatMessage, Role};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Messages with the tools that the model may call, in the format of OpenAI's API.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Dialogue {
    /// In order.
    pub messages: Vec<Message>,
    /// The definitions of the tools.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tools: Vec<Value>,
    /// Further variables for the template.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub variables: Map<String, Value>,
}

/// A message of a conversation.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Message {
    /// `system`, `user`, `assistant` or `tool`.
    pub role: &'static str,
    /// The text.
    pub content: String,
    /// What the model thought before it.
    #[serde(skip_serializing_if = "String::is_empty")]
    reasoning_content: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<Value>,
    /// The name of the tool that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_call_id: Option<String>,
    /// Whether it is a user's message that consists of the results of calls.
    #[serde(skip)]
    is_result: bool,
}

/// A call as it is written in a text.
#[derive(Debug, Deserialize)]
struct Written {
    name: String,
    arguments: Value,
}

impl Dialogue {
    /// The messages, with the model's thoughts apart.
    #[must_use]
    pub fn plain(messages: &[ChatMessage]) -> Self {
        Self {
            messages: messages.iter().map(Message::read).collect(),
            ..Self::default()
        }
    }

    /// The messages with the tools, calls and results that their texts contain; nothing if they
    /// describe no tools.
    #[must_use]
    pub fn with_tools(messages: &[ChatMessage]) -> Option<Self> {
        let (first, rest) = messages.split_first()?;
        // A user may quote such a description.
        if first.role != Role::System {
            return None;
        }
        let (instructions, tools) = read_tools(&text(first))?;
        let mut dialogue = Self {
            tools,
            ..Self::default()
        };
        if !instructions.is_empty() {
            let first = Message::new(name(first.role), &instructions);
            dialogue.messages.push(first);
        }
        let mut calls = 0;
        for message in rest {
            let read = Message::read(message);
            match message.role {
                Role::Assistant => dialogue.add_answer(read, &mut calls),
                Role::User => dialogue.add_words(read),
                Role::System | Role::Tool => dialogue.messages.push(read),
            }
        }
        Some(dialogue)
    }

    fn add_answer(&mut self, mut message: Message, calls: &mut usize) {
        let text = std::mem::take(&mut message.content);
        let (said, written) = read_calls(&text).unwrap_or_else(|| (&text, Vec::new()));
        said.clone_into(&mut message.content);
        for call in written {
            // Some templates only accept ids of nine letters and digits.
            let id = format!("call{:05}", *calls % 100_000);
            *calls += 1;
            message.tool_calls.push(json!({
                "id": id,
                "type": "function",
                "function": { "name": call.name, "arguments": call.arguments.to_string() },
            }));
        }
        self.messages.push(message);
    }

    /// Adds the user's text, or the results of the last calls.
    fn add_words(&mut self, message: Message) {
        let Some(results) = read_results(&message.content) else {
            return self.messages.push(message);
        };
        // Some programs give each call a message of its own.
        let callers = self.messages.iter().rev();
        let callers = callers.take_while(|it| !it.tool_calls.is_empty()).count();
        let calls_of = |callers: usize| -> Vec<&Value> {
            let last = self.messages.len() - callers;
            let messages = self.messages[last..].iter();
            messages.flat_map(|it| &it.tool_calls).collect()
        };
        let (calls, last) = (calls_of(callers), calls_of(callers.min(1)));
        let (calls, results) = match results.len() {
            0 => return self.messages.push(message),
            count if count == last.len() => (last, results),
            count if count == calls.len() => (calls, results),
            // The tool's own answer contains the marks.
            _ if last.len() == 1 => (last, vec![results.join(BETWEEN_RESULTS)]),
            _ => return self.messages.push(message),
        };
        let field = |value: &Value| value.as_str().map(str::to_owned);
        let answer = |(call, result): (&Value, String)| Message {
            name: field(&call["function"]["name"]),
            tool_call_id: field(&call["id"]),
            ..Message::new("tool", &result)
        };
        let answers: Vec<Message> = calls.into_iter().zip(results).map(answer).collect();
        self.messages.extend(answers);
    }

    /// Writes calls into their messages, for a template that describes tools and leaves it to the
    /// messages to call them.
    pub fn write_calls(&mut self) {
        for message in &mut self.messages {
            for call in std::mem::take(&mut message.tool_calls) {
                let function = &call["function"];
                let (name, arguments) = (&function["name"], function["arguments"].as_str());
                let arguments = arguments.unwrap_or("{}");
                let call = format!("{{\"name\": {name}, \"arguments\": {arguments}}}");
                let call = format!("{CALL_OPEN}\n{call}\n{CALL_CLOSE}");
                append(&mut message.content, "\n", &call);
            }
        }
    }

    /// Writes tools, calls and results into the messages, for a template that knows none of them.
    pub fn write_tools(&mut self) {
        self.write_calls();
        let lines = std::mem::take(&mut self.tools).into_iter();
        let lines: String = lines.map(|tool| format!("{tool}\n")).collect();
        if !lines.is_empty() {
            let tools = format!("{TOOLS_OPEN}{lines}{TOOLS_CLOSE}{TOOLS_OPTIONAL}");
            match self.messages.first_mut() {
                Some(first) if first.role == "system" => {
                    append(&mut first.content, "\n\n", &tools);
                }
                Some(_) | None => self.messages.insert(0, Message::new("system", &tools)),
            }
        }
        let mut messages: Vec<Message> = Vec::with_capacity(self.messages.len());
        for message in std::mem::take(&mut self.messages) {
            if message.role != "tool" {
                messages.push(message);
                continue;
            }
            let result = format!("{RESULT_OPEN}\n{}\n{RESULT_CLOSE}", message.content);
            match messages.last_mut().filter(|last| last.is_result) {
                Some(last) => append(&mut last.content, "\n", &result),
                None => messages.push(Message {
                    is_result: true,
                    ..Message::new("user", &result)
                }),
            }
        }
        self.messages = messages;
    }

    /// Writes the model's thoughts into its messages, for a template that has no place for them.
    pub fn write_thoughts(&mut self) {
        for message in &mut self.messages {
            let thoughts = std::mem::take(&mut message.reasoning_content);
            if !thoughts.is_empty() {
                let mut text = format!("{THOUGHTS_OPEN}\n{thoughts}\n{THOUGHTS_CLOSE}");
                append(&mut text, "\n\n", &message.content);
                message.content = text;
            }
        }
    }

    /// Arranges the messages as strict templates want them: instructions at the beginning, and then
    /// the user and the model in turns. Later instructions are words of the user, so that those who
    /// go on with the conversation find the same beginning.
    pub fn take_turns(&mut self) {
        let mut turns: Vec<Message> = Vec::with_capacity(self.messages.len());
        for mut message in std::mem::take(&mut self.messages) {
            if message.role == "system" && turns.iter().any(|it| it.role != "system") {
                message.role = "user";
            }
            match turns.last_mut() {
                Some(last) if last.role == message.role && last.role != "tool" => {
                    last.add(message);
                }
                _ => turns.push(message),
            }
        }
        self.messages = turns;
    }

    /// Lets the user speak first and last, as some templates demand: a program may have left the
    /// question out with other old messages.
    pub fn begin_with_user(&mut self) {
        let is_turn = |it: &Message| it.role != "system";
        let first = self.messages.iter().position(is_turn);
        let first = first.unwrap_or(self.messages.len());
        let is_question = |it: &Message| it.role == "user" && !it.is_result;
        if !self.messages.get(first).is_some_and(is_question) {
            self.messages.insert(first, Message::new("user", SILENT));
        }
        if self
            .messages
            .last()
            .is_some_and(|it| it.role == "assistant")
        {
            self.messages.push(Message::new("user", SILENT));
        }
        self.take_turns();
    }

    /// Gives the words beside a call a message of their own before it: many templates write the
    /// call alone.
    pub fn part_words_from_calls(&mut self) {
        let mut parted = Vec::with_capacity(self.messages.len());
        for mut message in std::mem::take(&mut self.messages) {
            if !message.tool_calls.is_empty() && !message.content.is_empty() {
                let words = std::mem::take(&mut message.content);
                parted.push(Message::new("assistant", &words));
            }
            parted.push(message);
        }
        self.messages = parted;
    }

    /// For templates that take nothing but turns of the user and the model, with calls and results
    /// between them: the first question begins with the instructions, and a result with the words
    /// beside its call. What the user says to a result stands at its end.
    pub fn add_words_to_turns(&mut self) {
        let mut turns: Vec<Message> = Vec::with_capacity(self.messages.len());
        let mut words = String::new();
        for mut message in std::mem::take(&mut self.messages) {
            match (message.role, turns.last_mut()) {
                ("system", _) => append(&mut words, "\n\n", &message.content),
                ("user", Some(last)) if last.role == "tool" => {
                    append(&mut last.content, "\n\n", &message.content);
                }
                ("assistant", _) if !message.tool_calls.is_empty() => {
                    append(&mut words, "\n\n", &std::mem::take(&mut message.content));
                    turns.push(message);
                }
                _ => {
                    append(&mut words, "\n\n", &message.content);
                    message.content = std::mem::take(&mut words);
                    turns.push(message);
                }
            }
        }
        self.messages = turns;
    }

    /// Takes the text with which the last message begins the answer, if that message is the model's
    /// own.
    pub fn take_begun(&mut self) -> Option<String> {
        let is_own = |last: &Message| last.role == "assistant" && last.tool_calls.is_empty();
        // Without a question there is nothing to answer.
        let has_question = self.messages.len() > 1;
        let is_begun =
            |last: &mut Message| has_question && is_own(last) && !last.content.trim().is_empty();
        let begun = self.messages.pop_if(is_begun)?;
        // The model goes on from its thoughts too.
        let mut begun = Self {
            messages: vec![begun],
            ..Self::default()
        };
        begun.write_thoughts();
        begun.messages.pop().map(|last| last.content)
    }

    /// Changes all texts that come from users and tools.
    pub fn map(&mut self, change: &dyn Fn(&str) -> String) {
        for message in &mut self.messages {
            message.content = change(&message.content);
            message.reasoning_content = change(&message.reasoning_content);
            message.name = message.name.as_deref().map(change);
            for call in &mut message.tool_calls {
                let function = &mut call["function"];
                let name = function["name"].as_str().map(change);
                function["name"] = name.into();
                let arguments = &mut function["arguments"];
                let inner = arguments.as_str().map(serde_json::from_str::<Value>);
                if let Some(Ok(inner)) = inner {
                    *arguments = map_value(inner, change).to_string().into();
                }
            }
        }
        for value in self.variables.values_mut() {
            *value = map_value(value.take(), change);
        }
        let tools = std::mem::take(&mut self.tools).into_iter();
        self.tools = tools.map(|tool| map_value(tool, change)).collect();
    }

    /// All of it as JSON, in which each letter stands as it is.
    #[must_use]
    pub fn all_text(&self) -> String {
        json!(self).to_string()
    }
}

impl Message {
    /// A message of words alone.
    #[must_use]
    pub fn new(role: &'static str, content: &str) -> Self {
        Self {
            role,
            content: content.to_owned(),
            ..Self::default()
        }
    }
}

impl Message {
    /// A message as nodes exchange it.
    fn read(message: &ChatMessage) -> Self {
        let (role, text) = (message.role, text(message));
        let thoughts = (role == Role::Assistant).then(|| read_thoughts(&text));
        let (thoughts, said) = thoughts.flatten().unwrap_or(("", &text));
        Self {
            reasoning_content: thoughts.to_owned(),
            is_result: role == Role::User && text.starts_with(RESULT_OPEN),
            ..Self::new(name(role), said)
        }
    }

    /// Adds the next message of the same role.
    fn add(&mut self, next: Self) {
        append(&mut self.content, "\n\n", &next.content);
        append(&mut self.reasoning_content, "\n\n", &next.reasoning_content);
        self.tool_calls.extend(next.tool_calls);
        self.is_result &= next.is_result;
    }
}

/// Adds to a text, with this between the two, unless one is empty.
fn append(text: &mut String, between: &str, more: &str) {
    if !text.is_empty() && !more.is_empty() {
        text.push_str(between);
    }
    text.push_str(more);
}

fn text(message: &ChatMessage) -> String {
    String::from_utf8_lossy(&message.content.0).into_owned()
}

const fn name(role: Role) -> &'static str {
    match role {
        Role::System => "system",
        Role::User => "user",
        Role::Assistant => "assistant",
        Role::Tool => "tool",
    }
}

fn map_value(value: Value, change: &dyn Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => Value::String(change(&text)),
        Value::Array(values) => {
            let values = values.into_iter();
            values.map(|value| map_value(value, change)).collect()
        }
        Value::Object(fields) => {
            let fields = fields.into_iter();
            let field = |(name, value): (String, _)| (change(&name), map_value(value, change));
            fields.map(field).collect()
        }
        other @ (Value::Null | Value::Bool(_) | Value::Number(_)) => other,
    }
}

/// Splits a system message into the text around the description of tools, and the tools.
fn read_tools(text: &str) -> Option<(String, Vec<Value>)> {
    let (before, behind) = text.rsplit_once(TOOLS_OPEN)?;
    let mut tools = Vec::new();
    let mut values = serde_json::Deserializer::from_str(behind).into_iter::<Value>();
    let mut end = 0;
    while let Some(Ok(tool)) = values.next() {
        tool["function"]["name"].as_str()?;
        tools.push(tool);
        end = values.byte_offset();
    }
    let behind = behind[end..].trim_start().strip_prefix(TOOLS_CLOSE)?;
    let behind = behind.strip_prefix(TOOLS_OPTIONAL).unwrap_or(behind);
    let parts = [before.trim_end(), behind.trim_start()].into_iter();
    let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    (!tools.is_empty()).then(|| (parts.join("\n\n"), tools))
}

/// Splits a message of the model into its thoughts and the rest.
fn read_thoughts(text: &str) -> Option<(&str, &str)> {
    let (thoughts, said) = text
        .strip_prefix(THOUGHTS_OPEN)?
        .split_once(THOUGHTS_CLOSE)?;
    Some((thoughts.trim(), said.trim_start()))
}

/// Splits an answer into the text before its final calls, and the calls.
fn read_calls(text: &str) -> Option<(&str, Vec<Written>)> {
    let begins = text.match_indices(CALL_OPEN).take(CALLS_TRIED);
    let mut found = begins.map(|(at, _)| Some((text[..at].trim_end(), only_calls(&text[at..])?)));
    found.find_map(|found| found)
}

fn only_calls(mut text: &str) -> Option<Vec<Written>> {
    let mut calls = Vec::new();
    while !text.is_empty() {
        text = text.strip_prefix(CALL_OPEN)?;
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<Written>();
        calls.push(values.next()?.ok()?);
        let end = values.byte_offset();
        text = text[end..].trim_start().strip_prefix(CALL_CLOSE)?;
        text = text.trim_start();
    }
    Some(calls)
}

/// The results that make up a text.
fn read_results(text: &str) -> Option<Vec<String>> {
    let inner = text.strip_prefix(RESULT_OPEN)?.strip_prefix('\n')?;
    let inner = inner.strip_suffix(RESULT_CLOSE)?.strip_suffix('\n')?;
    Some(inner.split(BETWEEN_RESULTS).map(str::to_owned).collect())
}

/// What a user says who says nothing, in any language.
const SILENT: &str = "\u{2026}";
/// Between two results of tools.
const BETWEEN_RESULTS: &str = "\n</tool_response>\n<tool_response>\n";
/// Marks that are tried as the beginning of an answer's calls: each try parses the rest of the
/// text.
const CALLS_TRIED: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use messages::Text;

    const TOOL: &str =
        "{\"type\":\"function\",\"function\":{\"name\":\"get\",\"description\":\"</tools>\"}}\n";

    fn said(role: Role, text: &str) -> ChatMessage {
        ChatMessage {
            role,
            content: Text::from(text),
        }
    }

    fn call(name: &str) -> String {
        format!(
            "<tool_call>\n{{\"name\": \"{name}\", \"arguments\": {{\"b\": 1, \"a\": \"x\"}}}}\n\
             </tool_call>"
        )
    }

    fn read(instructions: &str, rest: &[(Role, &str)]) -> Value {
        let tools = format!("{instructions}{TOOLS_OPEN}{TOOL}{TOOL}{TOOLS_CLOSE}{TOOLS_OPTIONAL}");
        let mut messages = vec![said(Role::System, &tools)];
        messages.extend(rest.iter().map(|(role, text)| said(*role, text)));
        let dialogue = Dialogue::with_tools(&messages).expect("tools");
        assert_eq!(dialogue.tools.len(), 2);
        serde_json::to_value(&dialogue.messages).unwrap()
    }

    #[test]
    fn tools_calls_and_results_come_out_of_the_texts() {
        let answer = format!("I look.\n{}\n{}", call("get"), call("put"));
        let results = format!("<tool_response>\nsun{BETWEEN_RESULTS}rain\n</tool_response>");
        let read = read(
            "Be brief.\n\n",
            &[
                (Role::User, "Hi"),
                (Role::Assistant, &answer),
                (Role::User, &results),
            ],
        );
        let call = |id: &str, name: &str| {
            json!({ "id": id, "type": "function",
                    "function": { "name": name, "arguments": "{\"b\":1,\"a\":\"x\"}" } })
        };
        let expected = json!([
            { "role": "system", "content": "Be brief." },
            { "role": "user", "content": "Hi" },
            { "role": "assistant", "content": "I look.",
              "tool_calls": [call("call00000", "get"), call("call00001", "put")] },
            { "role": "tool", "content": "sun", "name": "get", "tool_call_id": "call00000" },
            { "role": "tool", "content": "rain", "name": "put", "tool_call_id": "call00001" },
        ]);
        assert_eq!(read, expected);
    }

    #[test]
    fn what_only_looks_like_a_call_or_a_result_stays_text() {
        let one = format!("<tool_response>\na{BETWEEN_RESULTS}b\n</tool_response>");
        let half = format!("{} so", call("get"));
        let texts = [
            (Role::User, one.as_str()),
            (Role::Assistant, half.as_str()),
            (Role::User, one.as_str()),
            (Role::Assistant, &call("get")),
            (Role::User, one.as_str()),
        ];
        let read = read("", &texts);
        for at in 0..3 {
            assert_eq!(read[at]["content"], texts[at].1, "{at}");
        }
        assert_eq!(read[3]["content"], "");
        assert_eq!(read[4]["role"], "tool");
        assert_eq!(read[4]["content"], format!("a{BETWEEN_RESULTS}b"));
    }

    #[test]
    fn what_a_template_does_not_know_is_written_as_it_came() {
        let tools = format!("Be brief.\n\n{TOOLS_OPEN}{TOOL}{TOOLS_CLOSE}{TOOLS_OPTIONAL}");
        let answer = format!(
            "<think>\nhm\n</think>\n\nI look.\n{}\n{}",
            call("get"),
            call("put")
        );
        let answer = answer.replace("{\"b\": 1, \"a\": \"x\"}", "{\"b\":1,\"a\":\"x\"}");
        let results = format!("<tool_response>\nsun{BETWEEN_RESULTS}rain\n</tool_response>");
        let texts = [
            (Role::System, tools.as_str()),
            (Role::User, "Hi"),
            (Role::Assistant, &answer),
            (Role::User, &results),
        ];
        let messages = texts.map(|(role, text)| said(role, text));
        let mut dialogue = Dialogue::with_tools(&messages).unwrap();
        assert_eq!(dialogue.messages[2].reasoning_content, "hm");
        dialogue.write_tools();
        dialogue.write_thoughts();
        let written = dialogue.messages.iter().map(|it| (it.role, &*it.content));
        let expected = texts.map(|(role, text)| (name(role), text));
        assert_eq!(written.collect::<Vec<_>>(), expected);
    }

    /// The roles and texts of these messages after a change.
    fn arranged(messages: &[(Role, &str)], change: fn(&mut Dialogue)) -> Vec<String> {
        let messages: Vec<_> = messages
            .iter()
            .map(|(role, text)| said(*role, text))
            .collect();
        let mut dialogue = Dialogue::plain(&messages);
        change(&mut dialogue);
        let messages = dialogue.messages.iter();
        messages
            .map(|it| format!("{}: {}", it.role, it.content))
            .collect()
    }

    #[test]
    fn messages_in_any_order_become_turns_and_no_text_is_lost() {
        use Role::{Assistant, System, User};
        let odd = [
            (System, "a"),
            (System, "b"),
            (Assistant, "c"),
            (Assistant, "d"),
            (User, "e"),
            (System, "f"),
            (Assistant, ""),
        ];
        let turns = [
            "system: a\n\nb",
            "assistant: c\n\nd",
            "user: e\n\nf",
            "assistant: ",
        ];
        assert_eq!(arranged(&odd, Dialogue::take_turns), turns);
        let begun = arranged(&odd, |dialogue| {
            dialogue.take_turns();
            dialogue.begin_with_user();
        });
        assert_eq!(begun[..2], ["system: a\n\nb", "user: \u{2026}"]);
        assert_eq!(begun.last().unwrap(), "user: \u{2026}");
        // Only the results of calls are left of an old conversation.
        let results = [(User, "<tool_response>\nx\n</tool_response>")];
        let begun = arranged(&results, Dialogue::begin_with_user);
        assert_eq!(
            begun,
            ["user: \u{2026}\n\n<tool_response>\nx\n</tool_response>"]
        );
    }

    #[test]
    fn calls_in_messages_of_their_own_get_their_own_results() {
        let (sky, sea) = (call("get"), call("put"));
        let results = format!("<tool_response>\nsun{BETWEEN_RESULTS}rain\n</tool_response>");
        let read = read(
            "",
            &[
                (Role::User, "Hi"),
                (Role::Assistant, &sky),
                (Role::Assistant, &sea),
                (Role::User, &results),
            ],
        );
        let results = read.as_array().unwrap()[3..].iter();
        let results = results.map(|it| (&it["name"], &it["content"], &it["tool_call_id"]));
        let results = json!(results.collect::<Vec<_>>());
        let expected = json!([["get", "sun", "call00000"], ["put", "rain", "call00001"]]);
        assert_eq!(results, expected);
    }

    #[test]
    fn words_beside_calls_get_a_place_of_their_own() {
        let look = format!("<think>\nhm\n</think>\n\nI look.\n{}", call("get"));
        let messages = [
            said(
                Role::System,
                &format!("Be brief.{TOOLS_OPEN}{TOOL}{TOOLS_CLOSE}"),
            ),
            said(Role::User, "Hi"),
            said(Role::Assistant, &look),
            said(Role::User, "<tool_response>\nsun\n</tool_response>"),
            said(Role::User, "Faster."),
        ];
        let arranged = |change: fn(&mut Dialogue)| {
            let mut dialogue = Dialogue::with_tools(&messages).unwrap();
            change(&mut dialogue);
            let messages = dialogue.messages.into_iter();
            let parts = |it: Message| (it.role, it.content, it.tool_calls.len());
            messages.map(parts).collect::<Vec<_>>()
        };
        let message = |role, text: &str, calls| (role, text.to_owned(), calls);
        assert_eq!(
            arranged(Dialogue::part_words_from_calls),
            [
                message("system", "Be brief.", 0),
                message("user", "Hi", 0),
                message("assistant", "I look.", 0),
                message("assistant", "", 1),
                message("tool", "sun", 0),
                message("user", "Faster.", 0),
            ]
        );
        assert_eq!(
            arranged(Dialogue::add_words_to_turns),
            [
                message("user", "Be brief.\n\nHi", 0),
                message("assistant", "", 1),
                message("tool", "I look.\n\nsun\n\nFaster.", 0),
            ]
        );
    }

    #[test]
    fn without_tools_there_is_none() {
        for text in ["Be brief.", TOOLS_OPEN, &format!("{TOOLS_OPEN}{TOOL}")] {
            assert_eq!(Dialogue::with_tools(&[said(Role::System, text)]), None);
        }
        assert_eq!(Dialogue::with_tools(&[]), None);
    }

    #[test]
    fn the_models_own_last_words_begin_its_answer() {
        let chat =
            |last: (Role, &str)| Dialogue::plain(&[said(Role::User, "Hi"), said(last.0, last.1)]);
        let mut begun = chat((Role::Assistant, "So {  "));
        assert_eq!(begun.take_begun().as_deref(), Some("So {  "));
        assert_eq!(begun.messages.len(), 1);
        let mut alone = Dialogue::plain(&[said(Role::Assistant, "So {")]);
        assert_eq!(alone.take_begun(), None);
        for last in [(Role::User, "x"), (Role::Assistant, " ")] {
            assert_eq!(chat(last).take_begun(), None);
        }
    }

    #[test]
    fn all_texts_of_users_and_tools_are_changed() {
        let tools = format!("{TOOLS_OPEN}{TOOL}{TOOLS_CLOSE}");
        let messages = [
            said(Role::System, &tools),
            said(Role::User, "Hi"),
            said(Role::Assistant, &call("get")),
        ];
        let mut dialogue = Dialogue::with_tools(&messages).unwrap();
        dialogue.variables = Map::from_iter([("reasoning_effort".to_owned(), "low".into())]);
        dialogue.map(&str::to_uppercase);
        assert_eq!(dialogue.variables["reasoning_effort"], "LOW");
        assert_eq!(dialogue.messages[0].content, "HI");
        let call = &dialogue.messages[1].tool_calls[0]["function"];
        assert_eq!(call["name"], "GET");
        assert_eq!(call["arguments"], "{\"B\":1,\"A\":\"X\"}");
        assert_eq!(dialogue.tools[0]["FUNCTION"]["DESCRIPTION"], "</TOOLS>");
        assert!(dialogue.all_text().contains("HI"));
    }
}
