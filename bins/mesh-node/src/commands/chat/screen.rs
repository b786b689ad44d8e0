//! Shows a turn in a terminal. Standard output gets only the model's words.

use crate::print;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};

/// So much of the latest thought fits beside the timer in 80 columns.
const THOUGHT_CHARS: usize = 28;

#[derive(Default)]
pub(super) struct Screen {
    /// The turn as the node has last described it, with the text since.
    pub(super) view: Value,
    /// The rounds that are printed whole, and the bytes of the next one's text.
    rounds: usize,
    printed: usize,
    /// The calls whose end is reported.
    calls: usize,
    is_in_line: bool,
    has_status: bool,
}

/// A text in which no character can hide another.
pub(super) fn visible(text: &str) -> String {
    let shown = |it: char| match it {
        '"' | '\'' | '\\' => it.to_string(),
        _ => it.escape_debug().collect(),
    };
    text.chars().map(shown).collect()
}

impl Screen {
    /// Takes a line of the turn's stream.
    pub(super) fn update(&mut self, mut line: Value) {
        if line["answer"].is_object() {
            self.view = line;
        } else {
            let answer = &mut self.view["answer"];
            append(&mut answer["content"], &line["text"]);
            append(&mut answer["notes"]["thought"], &line["thought"]);
            answer["notes"]["thought_ms"] = line["thought_ms"].take();
        }
        let view = self.view.take();
        self.show(&view);
        self.view = view;
    }

    fn show(&mut self, view: &Value) {
        let notes = &view["answer"]["notes"];
        let rounds = notes["rounds"].as_array().map_or(&[][..], Vec::as_slice);
        for round in rounds.iter().skip(self.rounds) {
            self.print(&round["text"]);
            self.end_line();
            (self.rounds, self.printed) = (self.rounds + 1, 0);
        }
        let calls = rounds
            .iter()
            .filter_map(|it| it["calls"].as_array())
            .flatten();
        let ended = calls.take_while(|it| it["state"] != "waiting" && it["state"] != "running");
        for call in ended.skip(self.calls) {
            let text = |name| call[name].as_str().unwrap_or_default();
            let last = text("result").lines().last().unwrap_or_default();
            let said = if call["state"] == "done" {
                "done"
            } else {
                last
            };
            self.end_line();
            print::note(&visible(&format!("{}: {said}", text("name"))));
            self.calls += 1;
        }
        self.print(&view["answer"]["content"]);
        if view["is_thinking"] == true {
            let thought = notes["thought"].as_str().unwrap_or_default().chars().rev();
            let plain = thought
                .take(THOUGHT_CHARS)
                .map(|it| if it.is_control() { ' ' } else { it });
            let latest = String::from_iter(Vec::from_iter(plain).into_iter().rev());
            let secs = notes["thought_ms"].as_u64().unwrap_or(0) / 1_000;
            self.status(&format!("Thinking, {secs} s: {latest}"));
        } else {
            let status = view["status"].as_str().unwrap_or_default();
            // A short answer would only make the line flicker.
            if view["is_routine"] != true {
                self.status(&visible(status));
            }
        }
    }

    fn print(&mut self, text: &Value) {
        let more = text
            .as_str()
            .and_then(|it| it.get(self.printed..))
            .unwrap_or_default();
        if !more.is_empty() {
            self.status("");
            print::piece(more);
            (self.printed, self.is_in_line) = (self.printed + more.len(), true);
        }
    }

    /// Rewrites the last line in place, unless the answer is on it.
    fn status(&mut self, text: &str) {
        let is_needed = self.has_status || !text.is_empty();
        if is_needed && !self.is_in_line && io::stderr().is_terminal() {
            let _ = write!(io::stderr(), "\r\u{1b}[K{text}");
            self.has_status = !text.is_empty();
        }
    }

    pub(super) fn end_line(&mut self) {
        self.status("");
        if std::mem::take(&mut self.is_in_line) {
            print::piece("\n");
        }
    }
}

fn append(text: &mut Value, more: &Value) {
    match text {
        Value::String(text) => text.push_str(more.as_str().unwrap_or_default()),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            text.clone_from(more);
        }
    }
}
