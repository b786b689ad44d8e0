use super::*;
use crate::forge::Home;
use host::Locked;
use messages::DeviceId;
use messages::library::{Entry, Inventory, ModelInfo};
use models::{Checked, ModelFile};
use std::path::Path;
use std::sync::Mutex;

/// The lines that were written; `None` stands for a full disk.
#[derive(Debug)]
struct Lines(Mutex<Option<Vec<String>>>);

impl SaveLines for Lines {
    fn save(&self, _: &[String], after: &[String]) -> io::Result<()> {
        let mut lines = self.0.locked();
        *lines.as_mut().ok_or(io::ErrorKind::StorageFull)? = after.to_vec();
        Ok(())
    }
}

fn start(home: &Home, named: &[&Path], settings: LlamaSettings) -> (Arc<Engines>, Arc<Lines>) {
    let lines = Arc::new(Lines(Mutex::new(Some(Vec::new()))));
    let engines = Engines::start(EnginesConfig {
        tuning: models::plan::Tuning::default(),
        home: home.0.clone(),
        command: Vec::new(),
        settings,
        machine: Capacity::new(8 << 30, Vec::new()),
        helpers: Helpers::default(),
        is_confined: true,
        references: named.iter().map(|it| it.display().to_string()).collect(),
        served: Vec::new(),
        save: Arc::clone(&lines) as _,
    });
    (engines.unwrap(), lines)
}

/// The next version of the inventory.
fn next(engines: &Engines, change: impl FnOnce(&mut Inventory)) -> Inventory {
    let Outcome::Opened { mut inventory, .. } = engines.open() else {
        panic!("it is not open")
    };
    inventory.version += 1;
    change(&mut inventory);
    inventory
}

fn with(engines: &Engines, file: &ModelInfo) -> Inventory {
    next(engines, |it| {
        it.entries.push(Entry {
            file: file.clone(),
            is_on_demand: false,
            is_unloaded: false,
            line: Some(file.reference.clone()),
        });
    })
}

fn config(engines: &Engines) -> models::LlamaConfig {
    Arc::unwrap_or_clone(engines.assignment(DeviceId(0)).unwrap().config())
}

fn models(engines: &Engines) -> Vec<ModelFile> {
    config(engines).models
}

const SAVED: Outcome = Outcome::Applied { is_saved: true };

#[test]
fn large_new_files_are_planned_at_once_and_digested_later() {
    let home = Home::new("store-later");
    let path = home.put("large.gguf", 1);
    let padded = std::fs::File::options().write(true).open(&path).unwrap();
    padded.set_len(257 << 20).unwrap();
    let (engines, _) = start(&home, &[&path], LlamaSettings::default());
    let before = config(&engines);
    assert!(before.checked.is_some());
    let reference = path.to_str().unwrap();
    let cancelled = Checked::default().until(Arc::new(true.into()));
    assert!(engines.files.digest(reference, &cancelled).is_err());
    let file = engines
        .files
        .digest(reference, &engines.progress_of(reference));
    assert_eq!(before.checked.unwrap().percent(), 100);
    let checked = next(&engines, |it| it.entries[0].file = file.unwrap());
    assert_eq!(engines.apply(0, checked, Purpose::Update), SAVED);
    let after = config(&engines);
    assert!(after.checked.is_none());
    assert_eq!(after.models, [models::resolve(reference, &home.0).unwrap()]);
    assert_ne!(before.models[0].id(), after.models[0].id());
    let (again, _) = start(&home, &[&path], LlamaSettings::default());
    assert_eq!(models(&again), after.models, "the home remembers it");
}

#[test]
fn only_the_next_version_of_this_epoch_takes_effect() {
    let home = Home::new("store-stale");
    home.put("one.gguf", 1);
    let (engines, lines) = start(&home, &[], LlamaSettings::default());
    let file = engines.files.inspect("one").unwrap();
    let (inventory, load) = (with(&engines, &file), Purpose::Load(file.id));
    let stale = Outcome::Rejected(Rejection::Stale);
    assert_eq!(engines.apply(1, inventory.clone(), load), stale);
    assert_eq!(models(&engines), []);
    *lines.0.locked() = None;
    let unsaved = Outcome::Applied { is_saved: false };
    assert_eq!(engines.apply(0, inventory.clone(), load), unsaved);
    assert_eq!(engines.apply(0, inventory, load), stale);
    assert_eq!(engines.names(), ["one"]);
    *lines.0.locked() = Some(Vec::new());
    assert_eq!(
        engines.apply(0, next(&engines, |_| {}), Purpose::Update),
        SAVED
    );
    assert_eq!(*lines.0.locked(), Some(vec![file.reference.clone()]));
    // Its user deletes the line by hand, and loads the model again.
    *lines.0.locked() = Some(Vec::new());
    assert_eq!(engines.apply(0, next(&engines, |_| {}), load), SAVED);
    assert_eq!(*lines.0.locked(), Some(vec![file.reference]));
}

#[test]
fn a_model_without_room_changes_nothing() {
    let home = Home::new("store-room");
    home.put("one.gguf", 1);
    let padded = std::fs::File::options()
        .write(true)
        .open(home.0.join("models/one.gguf"));
    padded.unwrap().set_len(2 << 20).unwrap();
    let settings = LlamaSettings {
        memory: Some(1 << 20),
        ..LlamaSettings::default()
    };
    let (engines, lines) = start(&home, &[], settings);
    let file = engines.files.inspect("one").unwrap();
    let outcome = engines.apply(0, with(&engines, &file), Purpose::Load(file.id));
    assert!(
        matches!(&outcome, Outcome::Rejected(Rejection::Unservable(why)) if why.contains("MiB")),
        "{outcome:?}"
    );
    assert_eq!(next(&engines, |_| {}).entries, []);
    assert_eq!(*lines.0.locked(), Some(Vec::new()));
}

#[test]
fn a_copy_takes_over_from_a_file_that_is_unloaded() {
    let home = Home::new("store-copy");
    let (one, copy) = (home.put("one.gguf", 1), home.put("copy.gguf", 1));
    let (engines, _) = start(&home, &[&one, &copy], LlamaSettings::default());
    assert_eq!(engines.names(), ["one", "copy"]);
    for (at, is_unloaded) in [(0, false), (1, true)] {
        let inventory = next(&engines, |it| it.entries[at].is_unloaded = true);
        assert_eq!(engines.apply(0, inventory, Purpose::Update), SAVED);
        assert_eq!(
            config(&engines)
                .unloaded
                .contains(&models(&engines)[0].id()),
            is_unloaded
        );
        assert_eq!(
            models(&engines)[0].path.ends_with("copy.gguf"),
            !is_unloaded
        );
    }
}

#[test]
fn a_scan_names_the_repository_of_a_download_and_leaves_its_projector_out() {
    let home = Home::new("store-scan");
    for folder in ["org/repo", "_members/id"] {
        std::fs::create_dir_all(home.0.join("models/hub").join(folder)).unwrap();
        home.put(&format!("hub/{folder}/model.gguf"), 1);
        home.put(&format!("hub/{folder}/mmproj.gguf"), 2);
    }
    home.put("own-imatrix.gguf", 3);
    let files = home_files(&home.0);
    let found = files.iter().map(|it| (&*it.name, it.repo.as_deref()));
    let expected = [
        ("own-imatrix", None),
        ("model", None),
        ("model", Some("org/repo")),
    ];
    assert_eq!(Vec::from_iter(found), expected);
}
