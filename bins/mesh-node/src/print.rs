//! The only place that prints.

use node::operations::Outcome;
use serde::Serialize;
use serde_json::Value;
use std::io::{self, Write};
use std::process::ExitCode;

/// What a command says: a value for scripts, or text for users.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// Null where there is nothing to say.
    pub(crate) json: Value,
    pub(crate) lines: Vec<String>,
    /// Lines beside the output, on standard error.
    pub(crate) notes: Vec<String>,
    /// What is wrong with what the user had checked.
    pub(crate) faults: Vec<String>,
    pub(crate) is_failure: bool,
}

impl Output {
    pub(crate) fn new(json: Value, lines: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            json,
            lines: lines.into_iter().map(Into::into).collect(),
            ..Self::default()
        }
    }

    /// The answer of a command that the page has too, with these lines for users.
    pub(crate) fn of<T: Serialize>(
        outcome: &Outcome<T>,
        lines: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let warnings = outcome.warnings.iter().map(|it| format!("Warning: {it}"));
        Self {
            notes: warnings.collect(),
            ..Self::new(outcome.json(), lines)
        }
    }

    pub(crate) fn note(mut self, text: impl Into<String>) -> Self {
        self.notes.push(text.into());
        self
    }

    pub(crate) fn print(&self, as_json: bool) -> ExitCode {
        if !as_json {
            self.lines.iter().for_each(|text| line(text));
            self.notes.iter().for_each(|text| note(text));
            self.faults.iter().for_each(|text| error(text));
        } else if !self.json.is_null() {
            // JSON has no control characters of its own.
            let _ = writeln!(io::stdout().lock(), "{:#}", self.json);
        }
        match self.is_failure {
            true => ExitCode::FAILURE,
            false => ExitCode::SUCCESS,
        }
    }
}

/// One line for users and scripts. Text of other members may be part of it, but cannot move the
/// cursor or begin a new line.
pub(crate) fn line(text: &str) {
    let plain = |c: char| if c.is_control() { '\u{fffd}' } else { c };
    let text: String = text.chars().map(plain).collect();
    // A reader that is gone needs no more lines.
    let _ = writeln!(io::stdout().lock(), "{text}");
}

/// A part of a model's answer. It cannot move the cursor.
pub(crate) fn piece(text: &str) {
    let plain = |c: &char| !c.is_control() || ['\n', '\t'].contains(c);
    let text: String = text.chars().filter(plain).collect();
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// A picture of blocks, black on white whatever the terminal's colours are: cameras read no other.
pub(crate) fn picture(blocks: &str) {
    let mut out = io::stdout().lock();
    for line in blocks.lines() {
        let _ = writeln!(out, "\u{1b}[38;5;16;48;5;231m{line}\u{1b}[0m");
    }
}

/// One line of many. Says whether somebody still reads them.
pub(crate) fn can_add(line: &str) -> bool {
    writeln!(io::stdout().lock(), "{line}").is_ok()
}

/// An export, as it is.
pub(crate) fn bytes(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()
}

/// An error and its causes as one sentence. A cause that is already part of the sentence is not
/// repeated.
pub(crate) fn sentence(error: &anyhow::Error) -> String {
    let mut sentence = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !sentence.contains(&cause) {
            sentence = format!("{sentence}: {cause}");
        }
    }
    sentence
}

/// One line for users only, beside the output for scripts.
pub(crate) fn note(text: &str) {
    let text = text.replace(|c: char| c.is_control() && c != '\n', "\u{fffd}");
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Asks a question, and reads one line. It is empty at the end of the input. What the user typed
/// before seeing the question is not an answer to it.
pub(crate) fn ask(question: &str) -> io::Result<String> {
    platform::terminal::discard_input();
    let question = question.replace(char::is_control, "\u{fffd}");
    let _ = write!(io::stderr(), "{question} ");
    let mut answer = String::new();
    if io::stdin().read_line(&mut answer)? == 0 {
        note("");
    }
    Ok(answer)
}

/// Reports why a command failed. For scripts that is one JSON object. It goes to the standard
/// error too, because they take an empty output for a failure.
pub(crate) fn failure(code: &str, message: &str, as_json: bool) {
    if !as_json {
        return error(message);
    }
    let object = serde_json::json!({ "error": { "code": code, "message": message } });
    let _ = writeln!(io::stderr().lock(), "{object}");
}

/// One line on what went wrong. Another node's words may be part of it.
pub(crate) fn error(text: &str) {
    let text = text.replace(|c: char| c.is_control() && c != '\n', "\u{fffd}");
    let _ = writeln!(io::stderr().lock(), "mesh-node: {text}");
}
