//! What the manual promises of this program and of the Makefile, and how records are compared.

#[path = "../../manual.rs"]
mod manual;

use crate::checks_of;
use crate::finding::{check_said, differences};
use crate::workspace::Workspace;
use serde_json::Value;

#[test]
fn every_command_in_the_manual_is_one() {
    let commands = manual::commands_of("xtask");
    for (page, words) in &commands {
        let args: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        assert!(!checks_of(&args).is_empty(), "{page}: {words:?}");
    }
    assert!(!commands.is_empty());
}

#[test]
fn every_package_and_feature_in_the_manuals_cargo_commands_is_there() {
    let workspace = Workspace::find().unwrap();
    let arguments = ["metadata", "--format-version", "1", "--no-deps"];
    let metadata: Value = serde_json::from_str(&workspace.cargo(&arguments).unwrap()).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    let commands = manual::commands_of("cargo");
    for (page, words) in &commands {
        let behind = |flag| words.iter().skip_while(move |word| *word != flag).nth(1);
        let named = |name: &String| packages.iter().find(|package| package["name"] == *name);
        let Some(package) = behind("-p").map(|name| named(name).expect(name)) else {
            continue;
        };
        if let Some(feature) = behind("--features") {
            assert!(!package["features"][feature].is_null(), "{page}: {words:?}");
        }
    }
    assert!(commands.len() > 10, "only {} commands", commands.len());
}

#[test]
fn every_target_in_the_manual_is_in_the_makefile() {
    let makefile = include_str!("../../../Makefile");
    let commands = manual::commands_of("make");
    for (page, words) in &commands {
        for target in words[1..].iter().filter(|word| !word.contains('=')) {
            let is_there = makefile.contains(&format!("\n{target}:"));
            assert!(is_there, "{page}: make {target}");
        }
    }
    assert!(commands.len() > 10, "only {} commands", commands.len());
}

#[test]
fn a_record_that_lacks_a_line_or_has_one_too_many_is_found() {
    let found = differences("list", "# Head\nb\nc\n", "# Head\na\nb\n");
    let expected = ["list: it lacks `a`", "list: it should not have `c`"];
    check_said("a record", &found, &expected);
}

#[test]
fn a_record_with_the_right_lines_in_another_order_is_found() {
    let found = differences("page", "b\na\n", "a\nb\n");
    check_said("another order", &found, &["page: its lines are repeated"]);
    check_said("the same", &differences("page", "a\nb\n", "a\nb\n"), &[]);
}
