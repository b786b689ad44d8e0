//! Planted marks and lists.

use super::{find, list};
use crate::finding::check_said;
use crate::workspace::File;

const TEXT: &str = "fn f() {\n    kernel::sometimes!(is(\"x\"), \"a: one\");\n    \
    kernel::sometimes!(\n        matches!(x, Some(_)),\n        \"a: two\"\n    );\n    \
    // kernel::sometimes!(true, \"a: three\");\n}\n";

#[test]
fn marks_are_found_over_several_lines_and_not_in_comments_or_tests() {
    let places = [
        "actors/a/src/lib.rs",
        "runtime/core/kernel/src/marks.rs",
        "actors/a/src/tests/b.rs",
        "actors/a/src/tests.rs",
    ];
    let files = places.map(|path| File::of(path, TEXT));
    let (marks, findings) = find(&files);
    assert!(marks.keys().eq(&["a: one", "a: two"]), "{marks:?}");
    check_said("a", &findings, &[]);
}

#[test]
fn a_name_that_stands_twice_is_found() {
    let files = ["actors/a/src/lib.rs", "actors/b/src/lib.rs"].map(|path| File::of(path, TEXT));
    let (_, findings) = find(&files);
    let one = "actors/b/src/lib.rs:2: the mark `a: one` stands in actors/a/src/lib.rs too";
    check_said("b", &findings, &[one, "b/src/lib.rs:3: the mark `a: two`"]);
}

#[test]
fn a_list_keeps_its_head_and_the_reasons_of_marks_that_there_are() {
    let files = [File::of("actors/a/src/lib.rs", TEXT)];
    let known = "# Marks.\na: three\na: two\tnobody\n";
    let written = list(&find(&files).0, known);
    assert_eq!(written, "# Marks.\na: one\na: two\tnobody\n");
}
