//! Checks the table on an actor's spec page against the actor's behaviour.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// Checks an `| input | in phase | next phase |` table against the actor. `next` applies an input
/// to an actor in a given phase and returns the resulting phase. The table must list exactly the
/// transitions that change the phase, in any order. Phases are written as lowercase `Debug` text,
/// and source phases with the same input and next phase share a row.
///
/// # Panics
/// Panics if the rows differ. The message shows the expected rows.
pub fn check_transitions<P: Copy + PartialEq + Debug, I>(
    page: &str,
    phases: &[P],
    inputs: &[(&str, I)],
    mut next: impl FnMut(P, &I) -> P,
) {
    let name = |phase: P| format!("{phase:?}").trim_matches('"').to_lowercase();
    let mut expected = Vec::new();
    for (label, input) in inputs {
        let mut sources: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for &from in phases {
            let to = next(from, input);
            if to != from {
                sources.entry(name(to)).or_default().push(name(from));
            }
        }
        for (to, from) in sources {
            expected.push(format!("//! | {label} | {} | {to} |", from.join(", ")));
        }
    }
    let should_be = expected.join("\n");
    let mut found: Vec<String> = rows(page)
        .skip(1)
        .map(|row| format!("//! | {} |", row.join(" | ")))
        .collect();
    found.sort();
    expected.sort();
    assert!(found == expected, "the page's rows should be:\n{should_be}");
}

/// The cells of each row in a page's table, including the header.
fn rows(page: &str) -> impl Iterator<Item = Vec<&str>> {
    let table = page.lines().filter_map(|line| line.strip_prefix("//! | "));
    table.map(|row| {
        row.trim_end_matches('|')
            .split('|')
            .map(str::trim)
            .collect()
    })
}

/// Checks a spec page's table against the actor. `all` lists the required rows, and `done` returns
/// the actual cell for a phase index and row.
///
/// # Panics
/// Panics if any cell, row or phase differs. The message shows the expected rows.
pub fn check_page(
    page: &'static str,
    phases: &[&str],
    all: &[&str],
    done: impl FnMut(usize, &'static str) -> String,
) {
    let wrong = differences(page, phases, all, done);
    assert!(wrong.is_empty(), "the page and the actor differ:\n{wrong}");
}

/// Formats an actor's actions as a table cell, with a dot for no action.
#[must_use]
pub fn cell(did: &[impl Borrow<str>]) -> String {
    if did.is_empty() {
        "·".to_owned()
    } else {
        did.join(", ")
    }
}

/// Lists the mismatches between a page and the actor, one per line.
fn differences(
    page: &'static str,
    phases: &[&str],
    all: &[&str],
    mut done: impl FnMut(usize, &'static str) -> String,
) -> String {
    let mut rows = rows(page);
    let head = rows.next().unwrap_or_default();
    if head.get(1..) != Some(phases) {
        return format!("the phases are {phases:?}");
    }
    let mut missing: BTreeSet<&str> = all.iter().copied().collect();
    let mut wrong = String::new();
    for row in rows {
        if !missing.remove(row[0]) {
            wrong += &format!("no input, or there twice: {}\n", row[0]);
            continue;
        }
        let did: Vec<String> = (0..phases.len()).map(|at| done(at, row[0])).collect();
        if did != row[1..] {
            wrong += &format!("//! | {} | {} |\n", row[0], did.join(" | "));
        }
    }
    for row in missing {
        wrong += &format!("not on the page: {row}\n");
    }
    wrong
}

/// Maps each value to its spec page rows by defining a function and a list of all rows. A new
/// variant fails to compile until it has a row, and spec page tests compare the list with the page.
///
/// ```
/// kernel::page_rows!(rows_of, ROWS, Option<u8> {
///     Some(0) => ["zero"],
///     Some(_) => ["some", "some, again"],
///     None => ["none"],
/// });
/// assert_eq!(rows_of(&Some(7)), ["some", "some, again"]);
/// assert_eq!(ROWS, ["zero", "some", "some, again", "none"]);
/// ```
#[macro_export]
macro_rules! page_rows {
    ($seen:vis $name:ident, $all:ident, $of:ty {
        $($told:pat => [$($row:literal),+ $(,)?]),+ $(,)?
    }) => {
        $seen fn $name(told: &$of) -> &'static [&'static str] {
            match told {
                $($told => &[$($row),+]),+
            }
        }
        $seen const $all: &[&str] = &[$($($row),+),+];
    };
}

/// Iterates over the sent messages that match a pattern, mapping each to an expression.
///
/// ```
/// use messages::{Address, Message, router::Input};
/// let did = [kernel::Effect::Watch(Address::Store)];
/// assert_eq!(kernel::told!(did, Message::Router(Input::Peer(state)) => state).count(), 0);
/// ```
#[macro_export]
macro_rules! told {
    ($effects:expr, $message:pat => $taken:expr) => {
        IntoIterator::into_iter($effects).filter_map(|effect| {
            if let $crate::Effect::Tell($message) = effect {
                return Some($taken);
            }
            None
        })
    };
}

#[cfg(test)]
mod tests {
    use super::{check_transitions, differences};

    const PAGE: &str = "//! | input | idle | busy |\n//! |---|---|---|\n//! | Job | begin | · |";

    #[test]
    fn reports_each_kind_of_mismatch() {
        let found = |phases: &[&str], all: &[&str], busy: &str| {
            differences(PAGE, phases, all, |phase, _| match phase {
                0 => "begin".to_owned(),
                _ => busy.to_owned(),
            })
        };
        let phases = ["idle", "busy"];
        assert_eq!(found(&phases, &["Job"], "·"), "");
        let cell = found(&phases, &["Job"], "refuse");
        assert_eq!(cell, "//! | Job | begin | refuse |\n");
        let missing = found(&phases, &["Job", "Stop"], "·");
        assert_eq!(missing, "not on the page: Stop\n");
        let too_many = found(&phases, &[], "·");
        assert_eq!(too_many, "no input, or there twice: Job\n");
        assert_eq!(found(&["idle"], &["Job"], "·"), "the phases are [\"idle\"]");
    }

    /// Checks a table against an actor with a numeric phase, which "Raise" lifts to at least 2.
    fn check_rows(rows: &str) {
        let page = format!("//! | input | in phase | next phase |\n//! |---|---|---|\n{rows}");
        let inputs = [("Raise", 2), ("Ping", 0)];
        check_transitions(&page, &[0, 1, 2], &inputs, |phase, least| phase.max(*least));
    }

    #[test]
    fn accepts_table_of_phase_changing_rows() {
        check_rows("//! | Raise | 0, 1   | 2 |");
    }

    /// The panic message from checking these rows.
    fn complaint(rows: &str) -> String {
        let panic = std::panic::catch_unwind(|| check_rows(rows)).unwrap_err();
        *panic.downcast().unwrap()
    }

    #[test]
    fn detects_missing_transition() {
        let complaint = complaint("//! | Raise | 0 | 2 |");
        assert!(
            complaint.contains("//! | Raise | 0, 1 | 2 |"),
            "{complaint}"
        );
    }

    #[test]
    fn rejects_row_without_phase_change() {
        let complaint = complaint("//! | Raise | 0, 1 | 2 |\n//! | Ping | 0 | 0 |");
        assert!(complaint.contains("should be"), "{complaint}");
    }
}
