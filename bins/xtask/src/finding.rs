//! The findings of a check.

use std::collections::BTreeSet;
use std::fmt;

/// One violation: where it is, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    place: String,
    what: String,
}

impl Finding {
    /// About a file or a crate as a whole.
    pub(crate) fn on(place: &str, what: impl Into<String>) -> Self {
        Self {
            place: place.to_owned(),
            what: what.into(),
        }
    }

    /// About one line, counted from 1.
    pub(crate) fn at(place: &str, line: usize, what: impl Into<String>) -> Self {
        Self::on(&format!("{place}:{line}"), what)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.what)
    }
}

/// Checks that there are as many findings as texts, and that each says its text.
#[cfg(test)]
pub(crate) fn check_said(of: &str, findings: &[Finding], expected: &[&str]) {
    let found: Vec<String> = findings.iter().map(ToString::to_string).collect();
    let is_said = found
        .iter()
        .zip(expected)
        .all(|(it, text)| it.contains(text));
    let is_all = found.len() == expected.len();
    assert!(is_said && is_all, "{of}: {found:#?} is not {expected:#?}");
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) findings: Vec<Finding>,
    /// What was looked at, in one line.
    pub(crate) summary: String,
    /// A file that records what the check found, so that a change shows in a commit; and the text
    /// that it should have.
    pub(crate) record: Option<(&'static str, String)>,
}

/// The lines that a recorded file has too many or too few, or else that their order differs.
pub(crate) fn differences(path: &str, text: &str, wanted: &str) -> Vec<Finding> {
    let is_equal = text.lines().eq(wanted.lines());
    let [found, wanted] = [text, wanted].map(|text| text.lines().collect::<BTreeSet<&str>>());
    let missing = wanted.difference(&found).map(|line| ("lacks", line));
    let outdated = found
        .difference(&wanted)
        .map(|line| ("should not have", line));
    let advice = "read what changed, then run this check with --write";
    if found == wanted && !is_equal {
        let what = format!("its lines are repeated or in another order: {advice}");
        return vec![Finding::on(path, what)];
    }
    let what = |(verb, line)| Finding::on(path, format!("it {verb} `{line}`: {advice}"));
    missing.chain(outdated).map(what).collect()
}
