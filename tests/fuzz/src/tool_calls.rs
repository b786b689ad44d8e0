//! Tool calls and reasoning in what a model writes. The input is an answer, with `|` between its
//! tokens. The engine reads it, then the API, and then it is a message of the next prompt.

#[path = "../../../runtime/drivers/api/src"]
#[expect(dead_code, reason = "the API uses the rest")]
mod api {
    pub(super) mod parts;
}
#[path = "../../../runtime/engine/llama/src/calls.rs"]
#[expect(dead_code, reason = "the engine uses the rest")]
mod calls;
#[path = "../../../runtime/engine/llama/src/preview.rs"]
#[expect(dead_code, reason = "the engine uses the rest")]
mod preview;
#[path = "../../../runtime/engine/llama/src/reasoning.rs"]
#[expect(dead_code, reason = "the engine uses the rest")]
mod reasoning;

/// The reader needs only this of the module that calls llama.cpp.
mod chat {
    #[derive(Clone, Debug)]
    pub(super) struct Thoughts {
        pub(super) open: String,
        pub(super) close: String,
        pub(super) others: Vec<String>,
    }
}

use api::parts::{Reader, Whole};
use calls::{CallFormat, Calls};
use dialogue::Dialogue;
use messages::tools::{CALL_OPEN, THOUGHTS_CLOSE, THOUGHTS_OPEN, TOOLS_CLOSE, TOOLS_OPEN};
use messages::{ChatMessage, EndReason, Role};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

pub(crate) fn run(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let tokens = Vec::from_iter(text.split('|').filter(|it| !it.is_empty()));
    read_thoughts(&tokens);
    read_in_engine(&tokens);
    read_in_prompt(&tokens.concat());
    read_in_api(&tokens, EndReason::Length) | read_in_api(&tokens, EndReason::Stop)
}

fn tool() -> Value {
    json!({ "type": "function", "function": { "name": "add" } })
}

/// In a model with channels, the tokens `0` to `3` are the special ones.
fn read_thoughts(tokens: &[&str]) {
    let thoughts = chat::Thoughts {
        open: THOUGHTS_OPEN.to_owned(),
        close: THOUGHTS_CLOSE.to_owned(),
        others: vec![CALL_OPEN.to_owned()],
    };
    let special = ["start", "channel", "message", "end"].map(|it| format!("<|{it}|>"));
    for special in [special.into_iter().zip(0..).collect(), [].into()] {
        let marks = reasoning::Marks::of(&special, Some(&thoughts));
        let mut reader = reasoning::Reader::new(false, true);
        for token in tokens {
            reader.text(
                &marks,
                token.parse().unwrap_or(9),
                token.as_bytes().into(),
                None,
            );
            let _ = (reader.next(&marks), reader.call(), reader.recipient());
        }
    }
}

/// What the engine holds back is not lost.
fn read_in_engine(tokens: &[&str]) {
    let form = CallFormat {
        starts: vec![CALL_OPEN.to_owned()],
        depth: Some(1),
        ..CallFormat::default()
    };
    let (mut calls, mut sent) = (Calls::new(form, vec![tool()], true), Vec::new());
    for token in tokens {
        sent.extend(calls.text(token.as_bytes(), None));
        calls.arguments();
    }
    let (held, rest) = calls.rest();
    assert_eq!([sent, rest].concat(), tokens.concat().as_bytes());
    calls::written(&calls.look_for(&held), true);
}

/// A client gets the same answer with and without a stream. Returns whether it has a call.
fn read_in_api(tokens: &[&str], why: EndReason) -> bool {
    let tools = vec![("add".to_owned(), true), ("forbidden".to_owned(), false)];
    let whole = Whole::read(&tokens.concat(), &tools, why);
    let read = |mut reader: Reader| {
        let mut streamed = Whole::default();
        (tokens.iter()).for_each(|it| reader.feed(it, &mut |part| streamed.add(part)));
        reader.finish(why, &mut |part| streamed.add(part));
        streamed
    };
    let streamed = read(Reader::new(tools.clone()));
    assert_eq!(
        (&streamed.thoughts, &streamed.calls),
        (&whole.thoughts, &whole.calls)
    );
    // A stream holds back only so many of the blanks that a call would drop.
    assert!((streamed.text.split_whitespace()).eq(whole.text.split_whitespace()));
    for call in read(Reader::streaming(tools))
        .calls
        .iter()
        .chain(&whole.calls)
    {
        assert_eq!(call.name, "add");
        assert!(serde_json::from_str::<IgnoredAny>(&call.arguments).is_ok());
    }
    !whole.calls.is_empty()
}

fn read_in_prompt(text: &str) {
    let tools = format!("{TOOLS_OPEN}{}\n{TOOLS_CLOSE}", tool());
    let messages = [
        (Role::System, &*tools),
        (Role::Assistant, text),
        (Role::User, text),
    ];
    let messages = messages.map(|(role, text)| ChatMessage {
        role,
        content: text.into(),
    });
    let mut dialogue = Dialogue::with_tools(&messages).expect("it offers a tool");
    dialogue.part_words_from_calls();
    dialogue.write_calls();
    dialogue.write_thoughts();
    dialogue.take_turns();
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let long = "1, ".repeat(50);
    let seeds = [
        r#"<think>|Add.|</think>|Sure.|<tool_call>|{"name": "add", "arguments": {}}|</tool_call>"#,
        r#"{"name": |"add", "parameters": |{"a": "</tool_call>\""}}"#,
        &format!(
            r#"<tool_call>|{{"name": "add", |"arguments": {{"a": [{long}|2]}}}}|</tool_call>"#
        ),
        r#"1|final|2|Yes.|3|0|to=functions.add|2|<tool_call>{"name": "add"}</tool_call>"#,
    ];
    seeds.map(Vec::from).into()
}
