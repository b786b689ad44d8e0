use super::*;
use crate::finding::check_said;

/// The file with this path and text breaks exactly the rules whose findings hold these words.
fn check(path: &str, text: &str, expected: &[&str]) {
    let exists = |path: &str| path == "docs/GLOSSARY.md" || path == "README.md";
    let file = File::of(path, text);
    check_said(&format!("{path}: {text}"), &look(&file, &exists), expected);
}

#[test]
fn a_line_of_101_characters_is_too_long_in_code_unless_it_holds_a_url() {
    let long = format!("x\n{}\n", "é".repeat(101));
    for path in ["a.rs", "tools/a.sh", ".ci/run", "Makefile"] {
        check(path, &"é".repeat(100), &[]);
        check(path, &long, &[&format!("{path}:2: 101 characters")]);
        check(path, &format!("https://{}", "x".repeat(101)), &[]);
    }
    for path in ["tools/a.py", "Cargo.toml", "docs/a.md"] {
        check(path, &long, &[]);
    }
}

#[test]
fn white_space_before_a_line_end_is_found() {
    check("a.rs", "x\ny \n", &["a.rs:2: the line ends in white space"]);
    check("a.toml", "x\t\n", &["a.toml:1:"]);
    check("a.md", "x\r\n", &["a.md:1:"]);
    check("golden/a.txt", "x \n", &[]);
}

#[test]
fn module_names_that_say_nothing_are_found() {
    check("a/src/utils.rs", "", &["`utils` says nothing"]);
    check("a/src/common/frame.rs", "", &["`common` says nothing"]);
    check("a/src/miscount.rs", "", &[]);
}

#[test]
fn paths_of_one_machine_are_found_in_every_text() {
    for folder in ["/ho-me/ann/x", "/ro-ot/.cargo", "/wo-rk/main"] {
        let folder = folder.replace('-', "");
        let found = ["a path of one machine"];
        check("a.json", &format!("see {folder}"), &found);
        check("a.rs", &format!("const A: &str = \"{folder}\";"), &found);
    }
    let inner = "https://example.org/wo-rk/a target/wo-rk/b ../ho-me/c $X/ro-ot/".replace('-', "");
    check("a.md", &inner, &[]);
}

#[test]
fn unfinished_work_and_unrun_tests_are_found() {
    for reminder in ["FIX-ME", "TO-DO", "XX-X"].map(|word| word.replace('-', "")) {
        for path in ["a.rs", "a.sh", "Makefile"] {
            let text = format!("// {reminder}(ann): later");
            check(path, &text, &["do it, or open an issue"]);
        }
        check("a.rs", &format!("// {reminder}S"), &[]);
    }
    for (text, what) in [
        ("fn f() { todo!() }", "`todo!`: unfinished"),
        ("unimplemented! (\"x\")", "`unimplemented!`: unfinished"),
        ("#[test]\n# [ignore = \"slow\"]", "a.rs:2: `#[ignore`"),
        ("#[should_panic(expected = \"x\")]", "any panic passes it"),
    ] {
        check("a.rs", text, &[what]);
    }
    check("a.rs", "let a = \"todo!()\"; // `todo!` is a macro", &[]);
}

#[test]
fn comments_that_tell_history_are_found_across_lines() {
    for (text, what) in [
        ("// It no longer waits.", "a.rs:1: `no longer`"),
        (
            "x();\n/// As it\n/// Previously did.",
            "a.rs:2: `previously`",
        ),
        ("//! This was\n//! removed in May.", "a.rs:1: `was removed`"),
        ("x(); // a legacy form", "a.rs:1: `legacy`"),
        ("// It used to wait.", "`used to`"),
    ] {
        check("a.rs", text, &[what]);
    }
    check("a.rs", "// It used\nlet to = 1; // to wait", &[]);
    check("a.rs", "// The key is used to sign. The legacyform.", &[]);
    check("a.rs", "let a = \"no longer\";", &[]);
}

#[test]
fn an_actors_page_has_a_table_and_the_six_headings_in_order() {
    let head = "//! An actor.\n//!\n//! | input | idle |\n//!\n";
    let all = "//! # Role\n//! # Inputs\n//! # Output\n//! # Invariants\n//! # Failure\n";
    let page = format!("{head}{all}//! # After restart\n\nmod a;\n");
    let path = "actors/router/src/lib.rs";
    check(path, &page, &[]);
    for (from, to) in [
        ("//! # Failure\n", ""),
        ("# Inputs", "# Input"),
        ("mod a;", "//! # Table"),
        ("| input | idle |", "In words."),
    ] {
        let page = page.replace(from, to).replace("\n\n", "\n");
        check(path, &page, &["a page has a table"]);
        check("actors/router/src/table.rs", &page, &[]);
    }
}

#[test]
fn an_example_in_a_crate_that_runs_none_is_found() {
    let off = "[lib]\ndoctest = false\n";
    let source = "/// ```text\n/// a -> b\n/// ```\n\n/// ```\n/// run();\n/// ```\nfn f() {}\n";
    let found = "a/src/a.rs:5: an example that nobody runs: take `doctest = false` out of a/Cargo";
    for (manifest, source, expected) in [
        (off, source.to_owned(), &[found][..]),
        (off, source.replace("///", "    //!"), &[found]),
        (off, source.replace("///", "//"), &[]),
        ("[lib]\n", source.to_owned(), &[]),
    ] {
        let files = [
            File::of("a/Cargo.toml", manifest),
            File::of("a/src/a.rs", &source),
            File::of("ab/Cargo.toml", "[lib]\n"),
            File::of("ab/src/a.rs", "/// ```\n/// run();\n/// ```\n"),
        ];
        check_said(&source, &look_at_all(&files, &|_| true), expected);
    }
}

#[test]
fn links_that_lead_nowhere_are_found() {
    for text in [
        "[g](GLOSSARY.md#link), [r](../README.md), [x](#here)",
        "[g](/docs/GLOSSARY.md \"words\") [w](https://example.org/x.md)",
        "```\n[g](NONE.md)\n```\n`[g](NONE.md)`",
    ] {
        check("docs/A.md", text, &[]);
    }
    for (text, what) in [
        ("x\n[g](NONE.md)", "docs/A.md:2: the link to `NONE.md`"),
        ("[a](GLOSSARY.md) [b](../../README.md)", "../../README.md"),
        ("[g]: NONE.md", "NONE.md"),
    ] {
        check("docs/A.md", text, &[what]);
    }
}

#[test]
fn pure_sources_name_nothing_impure_but_in_their_tests() {
    for (text, name) in [
        ("let now = std::time::Instant::now();", "Instant"),
        ("use std::collections::{BTreeMap, HashMap};", "HashMap"),
        ("pub async fn f() {}", "async"),
        ("tokio::select! {}", "tokio"),
        ("tracing::error!(\"lost\");", "tracing"),
        ("use std::{fmt, fs::File, net};", "fs"),
        ("use std::env as outside;", "env"),
    ] {
        let what = format!("`{name}` in a pure crate");
        check("actors/router/src/table.rs", text, &[&what]);
        check("runtime/core/kernel/src/a.rs", text, &[&what]);
        check("runtime/core/host/src/a.rs", text, &[]);
        check("messages/src/wire/v1/tests.rs", text, &[]);
        check("messages/src/wire/v1/tests/golden.rs", text, &[]);
        let tests = format!("#[cfg(test)]\nmod tests {{\n    {text}\n}}\n");
        check("messages/src/a.rs", &tests, &[]);
    }
    let hidden = "/// No `HashMap`, no tokio.\nlet a = \"tokio\"; let instant = 1;";
    check("actors/router/src/table.rs", hidden, &[]);
}

#[test]
fn the_functions_that_the_architecture_names_are_where_it_says() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = std::fs::read_to_string(root.join("docs/ARCHITECTURE.md")).unwrap();
    let links = page
        .split(['(', ')'])
        .filter(|it| it.ends_with("/README.md"));
    let read = |link| std::fs::read_to_string(root.join("docs").join(link)).unwrap();
    let page: String = links.map(read).collect();
    let named = |cell: &str| -> Vec<String> {
        let texts = cell.split('`').skip(1).step_by(2);
        texts.map(str::to_owned).collect()
    };
    let mut count = 0;
    for row in page.lines().filter(|line| line.starts_with("| ")) {
        let cells: Vec<&str> = row.split('|').collect();
        if !cells.get(3).is_some_and(|files| files.contains(".rs`")) {
            continue;
        }
        let files = named(cells[3]).into_iter();
        let sources = files.map(|file| std::fs::read_to_string(root.join(file)).unwrap());
        let sources: String = sources.collect();
        // A type beside the functions says what they give.
        let functions = named(cells[2]).into_iter();
        for function in functions.filter(|name| !name.starts_with(char::is_uppercase)) {
            let name = function.rsplit("::").next().unwrap();
            let is_there = ["(", "<"].map(|behind| format!("fn {name}{behind}"));
            let is_there = is_there.iter().any(|text| sources.contains(text));
            assert!(is_there, "{row}: no {function}");
            count += 1;
        }
    }
    assert!(count > 40, "only {count} functions");
}

#[test]
fn the_texts_of_both_own_licences_are_there() {
    assert!(look_at_all(&[], &|path| path.starts_with("LICENSE-")).is_empty());
    let found = look_at_all(&[], &|path| path == "LICENSE-MIT");
    check_said("a text", &found, &["LICENSE-APACHE: "]);
}

#[test]
fn what_the_architecture_calls_absent_is_found_outside_of_tests() {
    let node = "runtime/node/src/a.rs";
    for (path, code, what) in [
        (node, "struct A(Mutex<u8>);", "only puts a node together"),
        (node, "use driver_control::ClientError;", "its own socket"),
        (
            node,
            "driver_control::call(home, request);",
            "its own socket",
        ),
        (
            "runtime/drivers/api/src/a.rs",
            "use std::process::Command;",
            "starts no process",
        ),
        (
            "runtime/drivers/hub/src/a.rs",
            "std::env::vars();",
            "read the environment",
        ),
        (
            "runtime/core/host/src/a.rs",
            "mpsc::unbounded_channel();",
            "has a limit",
        ),
        (
            "runtime/core/kernel/src/a.rs",
            "struct A(Secret);",
            "opaque signer",
        ),
    ] {
        check(path, code, &[what]);
        check(path, &format!("mod tests {{\n{code}\n}}"), &[]);
        check("bins/mesh-node/src/a.rs", code, &[]);
    }
    check(node, "self.control.ask(request); // no Mutex", &[]);
}
