//! What becomes of each field.

use super::{folder, foreign_home, plan_of};
use crate::{Foreign, ImportError, Plan, Source};
use std::fs;

/// Each item with what it becomes, or why it is left.
fn told(plan: &Plan) -> Vec<String> {
    let items = plan.items.iter();
    let tell = |item: &crate::Item| match item.aim() {
        Some(aim) => format!("{} > {aim}", item.what),
        None => format!("{} ({}) left: {}", item.what, item.from, item.note),
    };
    items.map(tell).collect()
}

/// Checks that the plan has lines with these beginnings, in this order, and no others.
fn check(plan: &Plan, expected: &[&str]) {
    let told = told(plan);
    for (line, expected) in told.iter().zip(expected) {
        assert!(
            line.starts_with(expected),
            "{line:?} is not {expected:?}: {told:#?}"
        );
    }
    assert_eq!(told.len(), expected.len(), "{told:#?}");
}

#[test]
fn a_home_of_myownmesh_is_its_identity_and_what_it_knows_of_networks() {
    let plan = plan_of("myownmesh");
    check(
        &plan,
        &[
            "roster of family-mesh > imported/rosters/family-mesh.json",
            "signed state of family-mesh > imported/states/family-mesh.json",
            "network family-mesh (config.json: networks[0]) left: in mesh-node each node",
            "other fields (config.json) left: they have no counterpart here: auto_cleanup, ",
            "other fields (.secrets/identity.json) left: they have no counterpart here: label",
            "identity ",
        ],
    );
    let roster = &plan.items[0].note;
    assert!(roster.contains("invite laptop, "), "{roster}");
    assert!(roster.contains("mesh-node ticket new"), "{roster}");
}

#[test]
fn a_home_of_myownllm_is_prompts_permissions_and_settings_too() {
    check(
        &plan_of("myownllm"),
        &[
            "roster of family-mesh > imported/rosters/family-mesh.json",
            "signed state of family-mesh > imported/states/family-mesh.json",
            "roster of office > imported/rosters/office.json",
            "address and key of the API > config.toml",
            "auto_gossip > the setting auto-gossip off",
            "accepting > the setting accepting limited",
            "permission of shell > the permission of shell",
            "permission of write_file > the permission of write_file",
            "prompt Tutor > the prompt prm-1",
            "prompt Reviewer of the office > the prompt prm-2",
            "prompt Reviewer > the prompt prm-2",
            "network family-mesh (.myownmesh/config.json: networks[0])",
            "network office (config.json: cloud_mesh.networks[0]) left: in mesh-node each node \
             owns a network, and other devices join by ticket: make a ticket for each device with \
             `mesh-node ticket new`; this network's prompts are imported, but its permissions",
            "network family-mesh (config.json: cloud_mesh.networks[1])",
            "other fields (config.json) left: they have no counterpart here: active_family",
            "identity ",
        ],
    );
}

#[test]
fn a_configuration_that_the_daemon_wrote_over_is_recognised() {
    // The program's other files are not touched.
    let home = folder("clobbered");
    fs::create_dir_all(home.join("conversations")).unwrap();
    let config = foreign_home("myownmesh").join("config.json");
    fs::copy(config, home.join("config.json")).unwrap();
    let plan = Plan::of(&Source::read(&home).unwrap()).unwrap();
    let expected = [
        "network family-mesh (config.json: networks[0])",
        "prompts, permissions and settings (config.json) left: MyOwnMesh has overwritten",
        "other fields (config.json)",
    ];
    check(&plan, &expected);
}

#[test]
fn what_is_wrong_is_named_and_the_rest_survives() {
    let plan = plan_of("damaged");
    let wrong = |at: &str| format!("a field (config.json: {at}) left: ");
    let network = "cloud_mesh.networks[0]";
    let fields = [
        "version".to_owned(),
        format!("{network}.prompts[0]"),
        format!("{network}.auto_gossip"),
        format!("{network}.agent_permissions.by_device"),
        format!("{network}.agent_permissions.shell.mode"),
        format!("{network}.agent_permissions.shell.always_accept[1]"),
        format!("{network}.accepting"),
        "api.host".to_owned(),
    ];
    let fields = fields.map(|at| wrong(&at));
    let before = [
        "prompt Without an id > imported/prompts/",
        "prompt Long > imported/prompts/",
        "roster of family-mesh > imported/rosters/family-mesh.json",
        "permission of shell > the permission of shell",
        "prompt Whole > the prompt prm-3",
        "network family-mesh (config.json: ",
    ];
    let after = [
        "other fields (config.json) left: they have no counterpart here: theme",
        "identity (.secrets/identity.json) left: it is damaged: its secret_key",
        "a file (mesh/rosters/office) left: this program does not know the file's format",
    ];
    let fields = fields.each_ref().map(String::as_str);
    check(&plan, &[&before[..], &fields, &after].concat());
    assert!(plan.identity().is_none());
}

#[test]
fn permissions_never_come_out_looser_than_those_that_were_in_use() {
    let loose = r#"{"shell": {"mode": "accept_all"}}"#;
    let own = format!(r#"{{"id": "a", "agent_permissions": {loose}}}, {{"id": "b"}}"#);
    for (active, networks, left) in [
        ("a", r#"{"id": "a"}"#, None),
        (
            "a",
            r#"{"id": "a", "agent_permissions": 7}"#,
            Some("the network"),
        ),
        (
            "a",
            r#"{"id": "a", "agent_permissions": {}}"#,
            Some("the network"),
        ),
        ("a", "7", Some("the file does not say")),
        ("c", &own, Some("the file does not say")),
    ] {
        let text = format!(
            r#"{{"agent_permissions": {loose}, "cloud_mesh":
               {{"active_network_id": "{active}", "networks": [{networks}]}}}}"#
        );
        let told = told(&Plan::of(&source(&[("config.json", &text)])).unwrap());
        let has = |begin: &str| told.iter().any(|line| line.starts_with(begin));
        assert_eq!(has("permission of shell > "), left.is_none(), "{told:#?}");
        let common = "common permissions (config.json: agent_permissions) left: ";
        let is_told = left.is_none_or(|why| has(&format!("{common}{why}")));
        assert!(is_told, "{told:#?}");
    }
}

/// A home with these files.
fn source(files: &[(&str, &str)]) -> Source {
    let files = files.iter().map(|(path, text)| Foreign {
        path: (*path).to_owned(),
        bytes: text.as_bytes().to_vec(),
    });
    Source {
        files: files.collect(),
        ..Source::default()
    }
}

/// The error for a home with these files, if there is one.
fn refused(files: &[(&str, &str)]) -> Option<String> {
    match Plan::of(&source(files)) {
        Ok(_) => None,
        Err(ImportError::Foreign(why)) => Some(why),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn another_kind_and_a_newer_version_are_refused_and_both_are_named() {
    for (path, text, words) in [
        ("config.json", r#"{"version": 4}"#, ["version 4", "up to 3"]),
        (
            ".secrets/identity.json",
            r#"{"version": 2}"#,
            ["version 2", "up to 1"],
        ),
        (
            "config.json",
            r#"{"kind": "myownllm.network-settings", "version": 1}"#,
            ["myownllm.network-settings", "MyOwnMesh or MyOwnLLM"],
        ),
    ] {
        let why = refused(&[(path, text)]).expect("a refusal");
        assert!(words.iter().all(|word| why.contains(word)), "{why}");
        assert!(why.contains(path), "{why}");
    }
    assert_eq!(refused(&[("config.json", r#"{"version": 3}"#)]), None);
}

#[test]
fn no_bytes_are_a_panic() {
    for name in ["myownmesh", "myownllm", "damaged"] {
        let whole = Source::read(&foreign_home(name)).unwrap();
        for (n, file) in whole.files.iter().enumerate() {
            for at in (0..file.bytes.len()).step_by(19) {
                let mut cut = whole.clone();
                cut.files[n].bytes.truncate(at);
                drop(Plan::of(&cut));
                let mut other = whole.clone();
                other.files[n].bytes[at] = b"{}[],\"0"[at % 7];
                drop(Plan::of(&other));
            }
        }
    }
}

#[test]
fn a_folder_of_something_else_is_refused_with_a_sentence() {
    for folder in ["", "no/such/folder"] {
        let why = Source::read(&foreign_home(folder)).unwrap_err().to_string();
        assert!(why.contains("not a MyOwnMesh or MyOwnLLM folder"), "{why}");
    }
}

#[test]
fn nothing_is_imported_into_the_source() {
    let source = foreign_home("myownllm");
    for (home, is_fine) in [
        (source.clone(), false),
        (source.join("new/home"), false),
        (source.join("../myownllm/new"), false),
        (source.with_file_name("new"), true),
    ] {
        let checked = Source::check_apart(&source, &home);
        assert_eq!(checked.is_ok(), is_fine, "{}", home.display());
    }
}
