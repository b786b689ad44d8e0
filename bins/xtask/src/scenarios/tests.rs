//! Planted types, and the pages that are made from them.

use super::{HEAD, report};
use crate::finding::{Report, check_said};
use crate::workspace::File;
use anyhow::Result;

const SOURCE: &str = r#"//! A schema.

/// A file.
///
/// Its second paragraph.
#[derive(Deserialize)]
pub(crate) struct File {
    /// A sentence
    /// on two lines.
    pub(crate) guards: Spanned<String>,
    /// Either | or.
    #[serde(default = "none", rename = "do")]
    what: Vec<FaultPart>,
    #[serde(skip)]
    cache: Unknown,
}

/// What can happen.
#[derive(
    Clone, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
enum FaultPart {
    /// All is well.
    #[serde(rename = "well")]
    None,
    // A remark, with a comma.
    /// It waits.
    SlowDisk(#[serde(with = "span")] Micros),
    /// A cut.
    Cut { between: Vec<usize>, on: bool },
    /// A fill.
    Fill(Fill),
    #[serde(skip)]
    Hidden,
}

#[derive(Deserialize)]
struct Fill {
    node: usize,
    /// How long.
    lasts: Option<Span>,
}

/// A time: `"3s"`.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
#[doc(alias = "time")]
struct Span(Micros);

#[derive(Deserialize)]
#[serde(untagged)]
enum NotInAnyFile {
    One,
}
"#;

const PAGE: &str = r#"

Sections: [FILE](#file), [FAULT](#fault), [TIME](#time).

## FILE

A file.

Its second paragraph.

| key | meaning |
|---|---|
| `guards = TEXT` | A sentence on two lines. |
| `do? = [FAULT]` | Either \| or. See [FAULT](#fault). |

## FAULT

What can happen.

| value | meaning |
|---|---|
| `"well"` | All is well. |
| `{ slow_disk = TIME }` | It waits. |
| `{ cut = { between = [NUMBER], on = BOOL } }` | A cut. |
| `{ fill = { node = NUMBER, lasts? = TIME } }` | A fill. `lasts`: How long. |

## TIME

A time: `"3s"`.
"#;

fn report_of(source: &str) -> Result<Report> {
    let paths = [
        "simulation/src/file.rs",
        "simulation/src/tests.rs",
        "actors/a/src/lib.rs",
    ];
    report(&paths.map(|path| File::of(path, source)))
}

#[test]
fn the_page_has_the_names_that_serde_reads_and_only_types_that_a_file_can_hold() {
    let report = report_of(SOURCE).unwrap();
    check_said("the schema", &report.findings, &[]);
    assert_eq!(report.record.unwrap().1, format!("{HEAD}{PAGE}"));
}

#[test]
fn a_type_a_key_or_a_variant_without_a_doc_comment_is_found() {
    for (comment, finding) in [
        ("/// What can happen.\n", "`FaultPart`: the type needs"),
        ("    /// Either | or.\n", "file.rs: `File`: `do` needs"),
        ("    /// It waits.\n", "`FaultPart`: `slow_disk` needs"),
    ] {
        let report = report_of(&SOURCE.replace(comment, "")).unwrap();
        check_said(comment, &report.findings, &[finding]);
    }
}

#[test]
fn a_type_that_cannot_be_described_is_an_error() {
    for (old, new, why) in [
        ("on: bool", "on: Missing", "no type `Missing`"),
        ("on: bool", "on: NotInAnyFile", "an attribute of serde"),
        (
            "#[serde(skip)]\n    cache",
            "#[serde(flatten)]\n    cache",
            "an attribute of serde",
        ),
        ("snake_case", "kebab-case", "nor an enum in snake_case"),
        ("NotInAnyFile", "Fill", "both define `Fill`"),
        ("\"time\"", "\"fault\"", "both shown as FAULT"),
    ] {
        let error = report_of(&SOURCE.replace(old, new))
            .unwrap_err()
            .to_string();
        assert!(error.contains(why), "{new}: {error}");
    }
}
