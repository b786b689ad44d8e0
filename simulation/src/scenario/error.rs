//! Scenario file errors, which give the location and the allowed values.

use std::fmt;
use std::ops::Range;

/// An invalid scenario file. Nothing was run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The key and its enclosing table, if known, such as `fault 2: do`.
    pub key: String,
    /// A description of the problem and the allowed values.
    pub problem: String,
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, key, problem } = self;
        match key.as_str() {
            "" => write!(f, "line {line}: {problem}"),
            key => write!(f, "line {line}, {key}: {problem}"),
        }
    }
}

impl std::error::Error for ScenarioError {}

impl ScenarioError {
    pub(super) fn of_toml(source: &str, error: &toml::de::Error) -> Self {
        let span = error.span().unwrap_or(0..0);
        Self::at(source, span, plain(error.message().trim()))
    }

    pub(super) fn at(source: &str, span: Range<usize>, problem: String) -> Self {
        let start = span.start.min(source.len());
        let line = source.as_bytes()[..start]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        Self {
            line: line + 1,
            key: place(source, line),
            problem,
        }
    }
}

/// The table and key that a line belongs to.
fn place(source: &str, line: usize) -> String {
    let (mut tables, mut key) = (Vec::new(), "");
    for text in source.lines().map(str::trim).take(line + 1) {
        if let Some(header) = text.strip_prefix('[') {
            let header = header.trim_start_matches('[').split(']').next();
            tables.push(header.unwrap_or("").trim());
            key = "";
        } else if !text.starts_with(['#', '{']) {
            // A list item belongs to the key above it.
            key = text.split_once('=').map_or(key, |(key, _)| key.trim());
        }
    }
    let table = tables.last().map_or(String::new(), |last| {
        let number = tables.iter().filter(|table| *table == last).count();
        match *last {
            "mesh" | "each" => (*last).to_owned(),
            last => format!("{last} {number}"),
        }
    });
    match (table.as_str(), key) {
        ("", key) => key.to_owned(),
        (table, "") => table.to_owned(),
        (table, key) => format!("{table}: {key}"),
    }
}

/// Replaces serde's cryptic errors for a missing value or a second name with an example.
fn plain(message: &str) -> String {
    let (without, two) = ("invalid type: unit variant", "wanted exactly 1 element");
    match message.starts_with(without) || message.starts_with(two) {
        true => "write one name with its value, as in { kill = 0 }".to_owned(),
        false => message.to_owned(),
    }
}
