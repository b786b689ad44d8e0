//! Bad input leads to one clear line that says what to do, and nothing is lost.

use crate::{
    Folder, Node, SERVE, binary, command, finish, get, json_of, out, refused, refused_with,
    scripted, ticket, why_failed, within,
};
use serde_json::Value;
use std::fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

#[test]
fn a_second_node_on_one_home_names_the_first() {
    let node = scripted(&Folder::new(), "0", &[]);
    let line = refused_with(&node, &SERVE, &node.pid().to_string());
    assert!(line.contains("mesh-node stop"), "{line}");
    let first = get(&node.api, "/readyz").status;
    assert_eq!(first, 200, "it is untouched");
}

#[test]
fn a_port_of_zero_or_nonsense_refuses_to_start() {
    let home = Folder::new();
    for (variable, value) in [
        ("MESH_API_PORT", "0"),
        ("MESH_API_PORT", "http"),
        ("MESH_CONSOLE_PORT", "99999"),
    ] {
        // A flag that wins over the variable does not hide the error.
        for arguments in [&SERVE[..1], &SERVE] {
            let mut serve = command(&home, arguments);
            let line = why_failed(&finish(serve.env(variable, value)));
            assert!(line.contains(&format!("{variable}={value}")), "{line}");
        }
    }
}

#[test]
fn damaged_tickets_are_refused() {
    let (a, home) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    let good = ticket(&a);
    let cut = &good[..good.len() - 9];
    let other = if &good[40..41] == "a" { "b" } else { "a" };
    let mistyped = [&good[..40], other, &good[41..]].concat();
    for bad in ["", "hello", cut, &mistyped, "99999999999"] {
        let line = refused_with(&home, &["join", bad], "invitation");
        let start = [&SERVE[..], &["--join", bad]].concat();
        assert_eq!(refused(&home, &start), line);
    }
    refused_with(&a, &["join", &good], "another computer");
}

#[test]
fn an_expired_ticket_is_refused() {
    let (a, home) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    let expired = out(&a, &["ticket", "new", "--expires-in", "1s"]);
    let expired = expired.trim();
    let listed = json_of(&a, &["ticket", "list"]);
    let expires = listed["tickets"][0]["expires"].as_u64().expect("an expiry");
    assert!(expires <= super::wall().as_secs() + 1, "{listed}");
    while super::wall().as_secs() <= expires {
        std::thread::yield_now();
    }
    let line = refused_with(&home, &["join", expired], "expired");
    assert_eq!(refused(&home, &["serve", "--join", expired]), line);
    // Nobody can change the expiry to a later one.
    let mut longer = messages::Ticket::parse(expired).unwrap();
    longer.grant.grant.expires = None;
    refused_with(&home, &["join", &longer.to_string()], "signature");
    // A running node is unchanged, and can still join with a good ticket.
    let b = Node::serve(&home, &[]);
    b.wait_for("its network's settings", |it| {
        it["networks"][0]["accepting"].is_string()
    });
    let networks = b.status()["networks"].take();
    assert_eq!(refused(&b, &["join", expired]), line);
    assert_eq!(b.status()["networks"], networks);
    out(&b, &["join", &ticket(&a)]);
    b.wait_for_peers(1);
    // A member's service may name the ticket by which it joined for ever.
    drop(b);
    Node::serve(&home, &["--join", expired]).wait_for_peers(1);
}

#[test]
fn a_damaged_key_is_set_aside_and_the_start_refused() {
    let home = Folder::new();
    out(&home, &["init"]);
    let before = out(&home, &["identity", "show"]);
    let key = home.path().join("identity/node.key");
    let whole = fs::read(&key).unwrap();
    fs::write(&key, "damaged").unwrap();
    refused_with(&home, &["serve"], "node.key.damaged-1");
    let aside = key.with_extension("key.damaged-1");
    assert_eq!(fs::read_to_string(&aside).unwrap(), "damaged");
    // No other identity takes its place, whichever command runs next.
    for arguments in [&["serve"][..], &["init"], &["identity", "show"]] {
        refused_with(&home, arguments, "node.key.damaged-1");
        assert!(!key.exists(), "{arguments:?}");
    }
    assert_eq!(fs::read_to_string(&aside).unwrap(), "damaged");
    fs::write(&key, whole).unwrap();
    assert_eq!(out(&home, &["identity", "show"]), before);
}

#[test]
fn a_home_that_cannot_be_written_is_one_line_and_stays_as_it_is_as_root() {
    super::needs_root("a mount");
    let home = Folder::new();
    out(&home, &["init"]);
    let key = home.path().join("identity/node.key");
    let before = fs::read(&key).unwrap();
    // The superuser ignores the folder's mode, so the folder is mounted read-only.
    let program = binary("mesh-node");
    let script = "mount --bind \"$1\" \"$1\" && mount -o remount,bind,ro \"$1\" && \
                  exec \"$2\" --home \"$1\" \"$3\"";
    for word in ["serve", "init"] {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", script, "sh"]);
        unshare.args([home.path(), &program]).arg(word);
        let line = why_failed(&finish(&mut unshare));
        assert!(line.starts_with("mesh-node: "), "{line}");
        assert!(
            line.contains("--home") && line.contains("Read-only"),
            "{line}"
        );
        assert_eq!(line.matches("Read-only").count(), 1, "{line}");
    }
    assert_eq!(fs::read(&key).unwrap(), before);
}

#[test]
fn a_home_that_cannot_be_a_folder_is_one_line() {
    let folder = Folder::new();
    let file = folder.path().join("file");
    fs::write(&file, "x").unwrap();
    refused_with(&file, &["serve"], "--home");
}

#[test]
fn commands_without_a_node_say_how_to_start_one() {
    let home = Folder::new();
    for arguments in [&["status"][..], &["stop"], &["models"], &["ticket", "new"]] {
        refused_with(&home, arguments, "mesh-node serve");
    }
}

#[test]
fn the_check_and_the_start_say_the_same_of_a_bad_configuration() {
    let home = Folder::new();
    for text in [
        "api = '0.0.0.0:0'",
        "engine = 'scripted'\nmodels = ['builtin']",
        "models = [",
        "api = 'everywhere'",
        "log = 'loud'",
    ] {
        fs::write(home.path().join("config.toml"), text).unwrap();
        let checked = refused_with(&home, &["config", "check"], "config.toml");
        assert_eq!(refused(&home, &["serve"]), checked);
    }
    // A node starts without such a model, and `real` shows that it serves the others.
    fs::write(home.path().join("config.toml"), "models = ['nobody']").unwrap();
    refused_with(&home, &["config", "check"], "models nobody");
    fs::write(home.path().join("config.toml"), "modles = ['builtin']").unwrap();
    refused_with(&home, &["config", "check"], "modles");
}

#[test]
fn a_panic_says_its_place_and_not_its_text() {
    let folder = Folder::new();
    // The home is no folder, so that no node starts.
    let home = folder.path().join("file");
    fs::write(&home, "").unwrap();
    // Anybody can cause this panic from outside: the runtime has no error for a descriptor that it
    // cannot get. It happens at some limit between no descriptors and enough.
    let mut panics = 0;
    for most in 3..32 {
        let script = format!("ulimit -n {most} && exec \"$0\" \"$@\"");
        let serve = command(&home, &["serve", "--log", "json"]);
        let text = why_failed(&finish(&mut within(&["sh", "-c", &script], &serve)));
        assert!(!text.contains("panicked"), "{text}");
        if let Ok(line) = serde_json::from_str::<Value>(&text) {
            let (fields, place) = (&line["fields"], &line["fields"]["place"]);
            assert!(place.as_str().is_some_and(|place| place.contains(".rs:")));
            assert_eq!(fields.as_object().map(serde_json::Map::len), Some(2));
            panics += 1;
        }
    }
    assert!(panics > 0, "bring a panic about by other means");
}

#[test]
fn a_model_in_a_folder_that_may_not_be_read_is_told_from_one_that_is_not_there() {
    let home = Folder::new();
    let folder = home.path().join("locked");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("a.gguf"), "GGUF").unwrap();
    fs::set_permissions(&folder, Permissions::from_mode(0o000)).unwrap();
    let model = folder.join("a.gguf");
    let serve = command(&home, &["serve", "--model", model.to_str().unwrap()]);
    let bound = "--bounding-set=-dac_override,-dac_read_search";
    // Modes hold for the superuser only without these rights.
    let refused = finish(&mut match super::is_root() {
        true => within(&["setpriv", bound], &serve),
        false => serve,
    });
    fs::set_permissions(&folder, Permissions::from_mode(0o700)).unwrap();
    let line = why_failed(&refused);
    assert!(line.contains("this user may not read"), "{line}");
}

#[test]
fn an_empty_variable_is_one_that_is_not_set() {
    let home = Folder::new();
    let mut show = command(&home, &["config", "show"]);
    show.env("MESH_API_PORT", "").env("XDG_RUNTIME_DIR", "");
    let output = finish(&mut show);
    let shown = String::from_utf8(output.stdout).unwrap();
    assert!(shown.contains("api = \"127.0.0.1:9337\""), "{shown}");
    assert!(!shown.contains("from MESH_API_PORT"), "{shown}");
}

#[test]
fn a_home_that_is_a_link_to_nowhere_is_called_that() {
    let folder = Folder::new();
    let home = folder.path().join("home");
    std::os::unix::fs::symlink(folder.path().join("nowhere"), &home).unwrap();
    for home in [home.join("below"), home] {
        refused_with(&home, &["init"], "a link whose target does not exist");
    }
}

#[test]
fn the_home_is_in_the_folder_for_data_unless_that_depends_on_the_current_one() {
    let folder = Folder::new();
    let init = |data: &Path| {
        let mut init = Command::new(binary("mesh-node"));
        init.args(["init", "--json"]).env("HOME", folder.path());
        let output = finish(init.env("XDG_DATA_HOME", data));
        let made: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        made["home"].as_str().expect("a path").to_owned()
    };
    let data = folder.path().join("data");
    for (given, home) in [
        (data.as_path(), "data/mesh-node"),
        ("data".as_ref(), ".local/share/mesh-node"),
    ] {
        let made = init(given);
        assert!(
            made.ends_with(home) && folder.path().join(home).is_dir(),
            "{made}"
        );
    }
}
