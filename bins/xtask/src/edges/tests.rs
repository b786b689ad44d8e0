use super::*;
use crate::finding::check_said;
use crate::metadata::Dependency;

/// A crate in its own folder that depends on others: `+` for its tests, `?` behind a feature.
fn member(name: &str, dependencies: &[&str]) -> Package {
    let folder = table::find(name).map_or("bins/elsewhere", |row| row.folder);
    let dependency = |text: &&str| Dependency {
        name: text.trim_end_matches(['+', '?']).to_owned(),
        dev: text.ends_with('+'),
        optional: text.ends_with('?'),
    };
    Package {
        name: name.to_owned(),
        folder: Some(folder.to_owned()),
        has_source: false,
        dependencies: dependencies.iter().map(dependency).collect(),
    }
}

/// The findings on a crate with these dependencies hold these words.
fn check(name: &str, dependencies: &[&str], expected: &[&str]) {
    let found = direct::check(&[&member(name, dependencies)]);
    check_said(&format!("{name} {dependencies:?}"), &found, expected);
}

#[test]
fn what_a_layer_must_not_see_is_found() {
    for (name, dependency, expected) in [
        // No actor sees another one, not even in tests.
        ("router", "roster", "Actor must not see Actor"),
        ("router", "roster+", "its tests depend on `roster`"),
        ("router", "tree", "must not see Tree"),
        // Only the tree sees actors.
        ("driver-api", "router", "must not see Actor"),
        ("node", "roster", "must not see Actor"),
        ("import", "gossip_store", "must not see Actor"),
        ("mesh-relay", "roster", "must not see Actor"),
        ("system-tests", "router+", "must not see Actor"),
        ("driver-api", "tree", "must not see Tree"),
        ("driver-api", "driver-store", "must not see Driver"),
        // The worlds do not see each other, but for the simulation's conformance tests.
        ("node", "simulation", "must not see Simulation"),
        ("host", "simulation", "must not see Simulation"),
        ("host", "driver-iroh", "must not see Driver"),
        ("simulation", "driver-iroh?", "must not see Driver"),
        ("simulation", "host", "must not see Host"),
        ("mesh-sim", "node", "must not see Node"),
        // Nothing depends on tests and tools.
        ("node", "xtask", "must not see Free"),
        ("mesh-node", "mesh-sim", "must not see Simulator"),
    ] {
        check(name, &[dependency], &[expected]);
    }
    let behind_a_feature = ["host?", "ractor?", "tokio?", "host+"];
    check("simulation", &behind_a_feature, &[]);
    check("mesh-node", &["driver-control", "clap"], &[]);
    check("system-tests", &["node", "simulation", "hyper+"], &[]);
}

#[test]
fn a_foreign_crate_that_belongs_to_others_or_is_not_listed_is_found() {
    for (name, dependency, expected) in [
        ("simulation", "tokio", "`tokio`, which belongs to Host"),
        ("router", "tokio?", "`tokio`, which belongs to Host"),
        ("router", "ractor", "which belongs to Host Driver Node"),
        ("node", "iroh", "`iroh`, which belongs to driver-iroh"),
        ("driver-api", "redb", "which belongs to driver-store"),
        ("driver-api", "redb+", "its tests depend on `redb`"),
        ("driver-store", "sled?", "`sled`, which its row"),
        ("mesh-node", "rand", "`rand`, which its row"),
        ("router", "bytes", "`bytes`, which its row"),
        ("xtask", "regex", "`regex`, which its row"),
        // What only tests name is listed apart.
        ("request_proxy", "bytes", "it depends on `bytes`"),
        ("host", "tokio+", "its tests depend on `tokio`"),
    ] {
        check(name, &[dependency], &[expected]);
    }
    check("driver-api", &["tokio", "tokio+"], &[]);
    check("request_proxy", &["bytes+"], &[]);
}

#[test]
fn a_crate_that_the_table_does_not_know_or_in_another_folder_is_found() {
    check("mesh-toy", &["node"], &["mesh-toy: the crate is not in"]);
    let mut moved = member("kernel", &[]);
    moved.folder = Some("kernel".to_owned());
    let found = direct::check(&[&moved]);
    check_said("kernel", &found, &["its folder is `runtime/core/kernel`"]);
}

#[test]
fn entries_of_the_table_that_no_manifest_has_are_found() {
    let full = |row: &table::Crate| {
        let tests = row.tests.iter().map(|name| format!("{name}+"));
        let all: Vec<String> = row.foreign.iter().map(str::to_owned).chain(tests).collect();
        let all: Vec<&str> = all.iter().map(String::as_str).collect();
        member(row.name, &all)
    };
    let mut members: Vec<Package> = table::CRATES[1..].iter().map(full).collect();
    for (name, gone) in [("driver-control", "tokio"), ("request_proxy", "bytes")] {
        let its = members.iter_mut().filter(|member| member.name == name);
        its.for_each(|member| member.dependencies.retain(|it| it.name != gone));
    }
    let found = direct::stale(&members.iter().collect::<Vec<_>>());
    let expected = [
        "messages: no crate has this name",
        "request_proxy: its tests do not depend on `bytes`",
        "driver-control: it does not depend on `tokio`",
    ];
    check_said("the table", &found, &expected);
}

#[test]
fn a_package_in_a_folder_outside_the_workspace_is_found() {
    let package = |name: &str, has_source| Package {
        folder: None,
        has_source,
        ..member(name, &[])
    };
    let packages = [
        member("kernel", &[]),
        package("serde", true),
        package("foo", false),
    ];
    let found = direct::local(&packages);
    check_said("packages", &found, &["foo: it lies in a folder outside"]);
}

/// Here cargo-deny has another version, and the right one cannot be installed.
#[cfg(unix)]
#[test]
fn licences_that_cannot_be_checked_fail_unless_that_may_be_skipped() {
    let folder = std::env::temp_dir().join(format!("xtask-deny-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    std::os::unix::fs::symlink("/bin/true", folder.join("cargo-deny")).unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/deny/check.sh");
    let passes = |variables: &[(&str, &str)]| {
        let mut check = std::process::Command::new("/bin/bash");
        check.arg(script).arg(&folder).env_clear();
        check.env("PATH", &folder).envs(variables.iter().copied());
        check.output().unwrap().status.success()
    };
    assert!(!passes(&[]));
    assert!(passes(&[("MAY_SKIP", "1")]));
    assert!(!passes(&[("MAY_SKIP", "1"), ("CI", "true")]));
    std::fs::remove_dir_all(&folder).unwrap();
}

#[test]
fn a_closure_has_the_crates_of_others_and_some_are_forbidden() {
    let tree = "kernel v0.1.0 (path)\nmessages v0.1.0 (path)\nserde v1.0.0\n\
                serde_derive v1.0.0 (proc-macro)\n\nrouter v0.1.0 (path)\nserde v1.0.0 (*)\n\
                tokio v1.0.0\nmio v1.0.0\n";
    let names = ["mio", "serde", "serde_derive", "tokio"];
    assert!(foreign(tree).into_iter().eq(names), "{tree}");
    check_said("the tree", &forbidden(tree), &["mio: ", "tokio: "]);
}

#[test]
fn files_of_pure_crates_are_known_by_their_folder() {
    assert!(is_pure("messages/src/lib.rs"));
    assert!(is_pure("actors/router/src/lib.rs"));
    assert!(!is_pure("runtime/core/host/src/lib.rs"));
    assert!(!is_pure("simulation/src/lib.rs"));
    assert!(!is_pure("messages.rs"));
}
