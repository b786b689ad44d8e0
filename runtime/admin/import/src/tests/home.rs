//! Imports into homes on the real disk.

use super::{folder, foreign_home, plan_of, terms};
use crate::records::Records;
use crate::{Became, ImportError, Source, import};
use driver_store::{
    BEGUN, Database, Home, HomeError, IMPORTING, NodeSigner, State, adopt, load, load_or_create,
};
use kernel::Signer;
use messages::{Accepting, Kind};
use prompts::{Decision, decide, prompts};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// All files below a folder, but the lock, which names the last process that opened the home.
fn tree(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if !path.ends_with("lock") {
                files.insert(path.clone(), fs::read(path).unwrap());
            }
        }
    }
    files
}

fn records(home: &Home) -> (Records, Database) {
    let signer = Arc::new(load(home).unwrap().unwrap());
    let database = Database::open(home).unwrap();
    let own = driver_store::own_network(&signer, |row| Ok(database.row(row)?.is_some()));
    let (network, _) = own.unwrap();
    let rows = database.load(messages::ports::store::Asker::GossipStore(network));
    let records = Records::open(signer, network, terms().now, rows.unwrap());
    (records.unwrap(), database)
}

#[test]
fn a_new_home_has_their_identity_prompts_permissions_and_settings() {
    let home = Home::open(&folder("whole")).unwrap();
    let there = tree(&foreign_home("myownllm"));
    let plan = plan_of("myownllm");
    import(&home, &plan, &terms()).unwrap();
    let is_same = tree(&foreign_home("myownllm")) == there;
    assert!(is_same, "the source is only read");

    let public = "fc344ofza4k4ovvf6atzabe3lyet3l4r7bgtg6n4htt6xcejuava";
    let node = load(&home).unwrap().unwrap().node();
    assert!(node.to_string().starts_with(public));
    let (mut records, _) = records(&home);
    let shared = records.read(Kind::PROMPT).unwrap();
    let rows = prompts(&shared).into_iter();
    let names: Vec<_> = rows
        .map(|row| format!("{} {}", row.id, row.prompt.name))
        .collect();
    let expected = [
        "prm-1 Tutor",
        "prm-2 Reviewer of the office",
        "prm-2-2 Reviewer",
    ];
    assert_eq!(names, expected);
    let settings = &shared.settings;
    assert_eq!(
        (settings.auto_gossip, settings.accepting),
        (false, Accepting::Limited)
    );
    let shared = records.read(Kind::TOOL_PERMISSION).unwrap();
    let decisions = [("shell", "ls"), ("shell", "rm x"), ("write_file", "x")];
    let decisions = decisions.map(|(tool, command)| decide(&shared, tool, command));
    assert_eq!(decisions, [Decision::Run, Decision::Ask, Decision::Refuse]);

    let config = fs::read_to_string(home.path().join("config.toml")).unwrap();
    let lines = "api = \"127.0.0.1:11473\"\napi_key_file = \"imported/api.key\"\n";
    assert_eq!(
        config,
        format!("{}\n# Of MyOwnLLM:\n{lines}", terms().template)
    );
    let key = fs::read_to_string(home.path().join("imported/api.key")).unwrap();
    assert_eq!(key, "a-token-of-mine\n");
}

#[test]
fn a_second_run_says_that_all_is_there_and_changes_nothing() {
    for name in ["myownmesh", "myownllm"] {
        let home = Home::open(&folder(name)).unwrap();
        let plan = plan_of(name);
        import(&home, &plan, &terms()).unwrap();
        let before = tree(home.path());
        let outcomes = import(&home, &plan, &terms()).unwrap();
        let mut became = outcomes.iter().map(|outcome| &outcome.became);
        let is_changed = became.any(|became| matches!(became, Became::New(_)));
        assert!(!is_changed, "{outcomes:#?}");
        assert!(tree(home.path()) == before, "{name}");
    }
}

#[test]
fn a_link_to_a_configuration_that_is_not_there_stays() {
    let home = Home::open(&folder("link")).unwrap();
    let config = home.path().join("config.toml");
    symlink("nowhere", &config).unwrap();
    import(&home, &plan_of("myownllm"), &terms()).unwrap();
    assert!(config.is_symlink() && !config.exists());
    assert!(home.path().join("imported/config.toml").exists());
}

#[test]
fn what_a_home_has_lost_since_comes_back_with_another_run() {
    for name in ["myownmesh", "myownllm"] {
        let home = Home::open(&folder(&format!("{name}-lost"))).unwrap();
        let plan = plan_of(name);
        import(&home, &plan, &terms()).unwrap();
        let names = |home: &Home| tree(home.path()).into_keys().collect::<Vec<_>>();
        let key = load(&home).unwrap().unwrap();
        let (before, state) = (names(&home), State::of(&home).ok());
        for lost in [driver_store::KEY_FILE, "state.redb", BEGUN] {
            // An import from MyOwnMesh leaves the database out, so a file may be missing.
            let _ = fs::remove_file(home.path().join(lost));
        }
        import(&home, &plan, &terms()).unwrap();
        assert_eq!(load(&home).unwrap().unwrap().node(), key.node());
        assert_eq!(names(&home), before);
        assert!(State::of(&home).ok() == state, "{name}: the database");
    }
}

#[test]
fn an_import_is_done_again_for_a_home_that_became_another_nodes() {
    let home = Home::open(&folder("another")).unwrap();
    let plan = plan_of("myownllm");
    import(&home, &plan, &terms()).unwrap();
    let other = NodeSigner::of(&[7; 32]);
    adopt(&home, &other, true).unwrap();
    import(&home, &plan, &terms()).unwrap();
    let shared = records(&home).0.read(Kind::PROMPT).unwrap();
    assert_eq!((shared.me, prompts(&shared).len()), (other.node(), 3));
}

#[test]
fn a_source_that_has_changed_gives_what_is_new_and_brings_back_nothing_that_was_removed() {
    let home = Home::open(&folder("changed")).unwrap();
    import(&home, &plan_of("myownllm"), &terms()).unwrap();
    let (mut records, database) = records(&home);
    let shared = records.read(Kind::PROMPT).unwrap();
    let fact = prompts::remove_prompt(&shared, "prm-1").unwrap();
    let publish = messages::gossip_store::AdminRequest::Publish(vec![fact]);
    let crate::records::Reply::Write(_, writes) = records.ask(publish).unwrap() else {
        panic!("nothing to write");
    };
    database.commit(&writes).unwrap();
    drop(database);

    let mut source = Source::read(&foreign_home("myownllm")).unwrap();
    let mut files = source.files.iter_mut();
    let config = files.find(|file| file.path == "config.json").unwrap();
    let text = String::from_utf8(config.bytes.clone()).unwrap();
    config.bytes = text.replace("Name every risk.", "Name no risk.").into();
    let plan = crate::Plan::of(&source).unwrap();
    let outcomes = import(&home, &plan, &terms()).unwrap();
    let became = outcomes
        .into_iter()
        .filter(|outcome| outcome.item.what.starts_with("prompt "));
    let became: Vec<_> = became.map(|outcome| outcome.became).collect();
    let removed = "the prompt prm-1 was removed here, so it is not added again".to_owned();
    let expected = [
        Became::Left(removed),
        Became::New("the prompt prm-2-3".to_owned()),
        Became::Known("the prompt prm-2-2".to_owned()),
    ];
    assert_eq!(became, expected);
}

#[test]
fn without_an_identity_nothing_is_done_until_the_home_has_its_own() {
    let home = Home::open(&folder("none")).unwrap();
    let plan = plan_of("damaged");
    let refused = import(&home, &plan, &terms()).unwrap_err().to_string();
    let expected = "there has no identity to import: its .secrets/identity.json is damaged: ";
    assert!(refused.starts_with(expected), "{refused}");
    assert!(refused.contains("mesh-node init"), "{refused}");
    assert_eq!(tree(home.path()), BTreeMap::new());
    let own = load_or_create(&home).unwrap().node();
    import(&home, &plan, &terms()).unwrap();
    assert_eq!(load(&home).unwrap().map(|key| key.node()), Some(own));
}

#[test]
fn a_home_that_lost_its_key_takes_no_other() {
    let home = Home::open(&folder("lost")).unwrap();
    load_or_create(&home).unwrap();
    drop(Database::open(&home).unwrap());
    let plan = plan_of("myownmesh");
    let is_refused = || {
        let refused = import(&home, &plan, &terms()).unwrap_err();
        assert!(
            matches!(refused, ImportError::Home(HomeError::LostKey { .. })),
            "{refused}"
        );
    };
    import(&home, &plan, &terms()).unwrap();
    fs::remove_file(home.path().join(driver_store::KEY_FILE)).unwrap();
    is_refused();
    // As if the import had been cut off at its end.
    let mut imported = fs::read_dir(home.path().join("imported")).unwrap();
    let journal = imported.find_map(|entry| {
        let path = entry.unwrap().path();
        path.to_str().unwrap().contains("journal-").then_some(path)
    });
    fs::rename(journal.unwrap(), home.path().join(IMPORTING)).unwrap();
    is_refused();
}
