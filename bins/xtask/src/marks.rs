//! The catalogue of marks: every `sometimes!` of the sources, by name, in a list that is committed,
//! so that a mark is not lost with its line and a campaign knows which marks it has to reach.

#[cfg(test)]
mod tests;

use crate::finding::{Finding, Report};
use crate::source::is_test;
use crate::workspace::{File, Workspace};
use anyhow::Result;
use std::collections::BTreeMap;

/// The list. A line is a name, or a name, a tab and why no campaign reaches it.
const CATALOGUE: &str = "simulation/marks.txt";

/// Checks that the list has the marks of the sources.
pub(crate) fn run(workspace: &Workspace) -> Result<Report> {
    let files = workspace.files()?;
    let (marks, findings) = find(&files);
    let known = workspace.read(CATALOGUE)?;
    Ok(Report {
        findings,
        summary: format!("{} marks", marks.len()),
        record: Some((CATALOGUE, list(&marks, &known))),
    })
}

/// Every mark and the file that it stands in; a name that stands twice is a finding.
fn find(files: &[File]) -> (BTreeMap<&str, &str>, Vec<Finding>) {
    let (mut marks, mut findings) = (BTreeMap::new(), Vec::new());
    for File { path, text } in files.iter().filter(|file| is_source(&file.path)) {
        for (line, name) in marks_of(text.as_deref().unwrap_or_default()) {
            if let Some(other) = marks.insert(name, path.as_str()) {
                let what = format!("the mark `{name}` stands in {other} too");
                findings.push(Finding::at(path, line, what));
            }
        }
    }
    (marks, findings)
}

/// Production sources. The macro's own file only explains it.
fn is_source(path: &str) -> bool {
    let is_own = path == "runtime/core/kernel/src/marks.rs" || path.starts_with("bins/xtask/");
    path.ends_with(".rs") && !is_own && !is_test(path)
}

/// The line and the name of every mark: the last text before the call is closed.
fn marks_of(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices("sometimes!(")
        .filter_map(move |(at, _)| {
            let before = &text[..at];
            if before.rsplit('\n').next()?.contains("//") {
                return None;
            }
            let mut depth = 0;
            let end = text[at..].find(|c: char| {
                depth += i32::from(c == '(') - i32::from(c == ')');
                c == ')' && depth == 0
            })?;
            let name = text[at..at + end].rsplit('"').nth(1)?;
            Some((before.matches('\n').count() + 1, name))
        })
}

/// The list as it should be: its head, and the marks, each with its reason if it has one.
fn list(marks: &BTreeMap<&str, &str>, known: &str) -> String {
    let head = known.lines().take_while(|line| line.starts_with('#'));
    let lines = marks.keys().copied().map(|name| {
        let mut known = known.lines();
        let line = known.find(|line| line.split('\t').next() == Some(name));
        line.unwrap_or(name)
    });
    head.chain(lines).flat_map(|line| [line, "\n"]).collect()
}
