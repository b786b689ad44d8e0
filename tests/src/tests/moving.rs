//! A node that moves to another home, and users who come from MyOwnMesh and MyOwnLLM.

use crate::{Folder, Node, command, json_of, out, refused_with, run};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

/// A path in a folder, as an argument.
fn path(folder: &Folder, name: &str) -> String {
    format!("{}/{name}", folder.path().display())
}

#[test]
fn a_node_moves_to_a_fresh_home_with_its_id_its_tickets_and_its_prompts() {
    let (old, new, stick) = (Folder::new(), Folder::new(), Folder::new());
    let (key, state) = (path(&stick, "key"), path(&stick, "state"));
    let mut node = Node::serve(&old, &[]);
    out(&old, &["ticket", "new", "--name", "laptop"]);
    out(&old, &["ticket", "new", "--name", "lost"]);
    let lost = json_of(&old, &["ticket", "list"])["tickets"][0]["ticket"].take();
    out(&old, &["ticket", "revoke", lost.as_str().expect("a key")]);
    let prompt = ["--name", "Tutor", "--system", "Slowly"];
    out(&old, &[&["prompts", "add"][..], &prompt].concat());
    out(&old, &["network", "set", "accepting", "limited"]);
    out(&old, &["network", "set", "auto-gossip", "off"]);
    let known = |home: &Folder| {
        let asked = ["ticket list", "prompts list", "network show"];
        asked.map(|words| json_of(home, &words.split(' ').collect::<Vec<_>>()))
    };
    let before = known(&old);
    assert_eq!(before[2]["auto_gossip"], false, "{before:?}");
    let checked = json_of(&old, &["state", "check"]);
    assert!(
        checked["ok"] == true && checked["networks"][0]["settings"] != 0,
        "{checked}"
    );
    // The key of a running node can be copied; the state that it writes cannot.
    let exported = run(&old, &["identity", "export", &key]);
    let warning = String::from_utf8(exported.stderr).unwrap();
    assert!(warning.contains("Anyone who has this"), "{warning}");
    for arguments in [
        &["state", "export", &state][..],
        &["state", "import", &state],
        &["identity", "import", &key],
    ] {
        refused_with(&old, arguments, "mesh-node stop");
    }
    out(&old, &["stop"]);
    assert!(node.wait());
    out(&old, &["state", "export", &state]);
    refused_with(&old, &["state", "export", &state], "already exists");
    let secret = fs::read_to_string(old.path().join("identity/node.key")).unwrap();
    let exported = fs::read(&state).unwrap();
    for file in [&key, &state] {
        let mode = fs::metadata(file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file}");
    }
    let digits = secret.trim_end();
    let pair = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hex digits");
    let raw: Vec<u8> = (0..64).step_by(2).map(pair).collect();
    assert!(!exported.windows(64).any(|part| part == digits.as_bytes()));
    assert!(!exported.windows(32).any(|part| part == raw));

    refused_with(&new, &["state", "import", &state], "identity import");
    out(&new, &["identity", "import", &key]);
    out(&new, &["state", "import", &state, "--keep-access"]);
    let checked = json_of(&new, &["state", "check"]);
    assert_eq!(checked["ok"], true);
    assert_eq!(checked["boot"], 1);
    let network = &checked["networks"][0];
    let counts = ["tickets", "revoked", "settings"].map(|name| network[name].clone());
    assert_eq!(counts, [json!(2), json!(1), json!(2)], "{network}");
    let moved = Node::serve(&new, &[]);
    assert_eq!(moved.id, node.id);
    assert_eq!(known(&new), before);
    assert_eq!(json_of(&new, &["status"])["boot"], 2, "no boot comes twice");

    fs::remove_file(old.path().join("identity/node.key")).unwrap();
    let export = ["identity", "export", "-"];
    refused_with(&old, &export, "is missing. Put a copy back");
}

#[test]
fn a_home_of_another_node_is_not_overwritten_in_silence() {
    let (old, new) = (Folder::new(), Folder::new());
    let id = out(&old, &["identity", "show"]);
    let exported = run(&old, &["identity", "export", "-"]).stdout;
    let file = path(&old, "key");
    fs::write(&file, exported).unwrap();
    let into_new = |arguments: &[&str]| {
        let mut import = command(&new, arguments);
        import.stdin(File::open(&file).unwrap());
        import.output().expect("it runs")
    };
    let other = out(&new, &["identity", "show"]);
    let import = ["identity", "import", "-"];
    let refused = String::from_utf8(into_new(&import).stderr).unwrap();
    assert!(refused.contains("--replace"), "{refused}");
    assert_eq!(out(&new, &["identity", "show"]), other);
    let replaced = into_new(&[&import[..], &["--replace"]].concat());
    assert!(replaced.status.success(), "{replaced:?}");
    assert_eq!(out(&new, &["identity", "show"]), id);
}

#[test]
fn a_key_that_is_set_holds_from_the_next_start_on_and_the_file_stays_the_users() {
    let home = Folder::new();
    let file = home.path().join("config.toml");
    fs::write(&file, "# mine\ncolour = 'red'\n").unwrap();
    let node = Node::serve(&home, &["--engine", "scripted"]);
    let said = out(&node, &["config", "set", "engine", "scripted"]);
    assert_eq!(
        said,
        "engine = \"scripted\" (takes effect at the next start)\n"
    );
    drop(node);
    out(&home, &["config", "set", "models", "scripted"]);
    let text = fs::read_to_string(&file).unwrap();
    let set = "engine = \"scripted\"\nmodels = [\"scripted\"]\n";
    assert_eq!(text, format!("# mine\ncolour = 'red'\n{set}"));
    Node::serve(&home, &[]).wait_for_model("scripted", true);
    refused_with(&home, &["config", "set", "engine", "steam"], "\"llama\"");
    assert_eq!(fs::read_to_string(&file).unwrap(), text);
}

/// A home of MyOwnLLM, as the tests of the crate `import` have it.
const FOREIGN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../runtime/admin/import/tests/homes/myownllm"
);

#[test]
fn a_home_of_myownllm_is_a_node_with_the_same_id_and_its_prompts() {
    let home = Folder::new();
    let import = ["import", "--from", FOREIGN];
    let planned = out(&home, &[&import[..], &["--dry-run"]].concat());
    assert!(planned.contains("prompt Tutor (config.json: "), "{planned}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0, "a dry run");
    let output = out(&home, &import);
    assert_eq!(output.lines().count(), planned.lines().count(), "{output}");
    assert!(output.contains(": now the prompt prm-1"), "{output}");

    let node = Node::serve(&home, &[]);
    let identity = fs::read(format!("{FOREIGN}/.myownmesh/.secrets/identity.json")).unwrap();
    let identity: Value = serde_json::from_slice(&identity).unwrap();
    let device = identity["public_key"].as_str().expect("a device id");
    let shown = out(&home, &["identity", "show"]);
    assert!(shown.starts_with(device), "{shown} is not {device}");
    let prompts = "prm-1 Tutor mine\nprm-2 Reviewer of the office mine\nprm-2-2 Reviewer mine\n";
    assert_eq!(out(&home, &["prompts", "list"]), prompts);
    let check = |command| out(&home, &["permissions", "check", "shell", command]);
    assert_eq!([check("ls"), check("rm x")], ["run\n", "ask\n"]);
    let network = json_of(&home, &["network", "show"]);
    assert_eq!(network["auto_gossip"], false);
    assert_eq!(network["accepting"], "limited");

    refused_with(&home, &import, "mesh-node stop");
    drop(node);
    let again = json_of(&home, &import);
    assert_eq!(again["changed"], false, "{again}");
}
