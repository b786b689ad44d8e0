use super::*;
use messages::lending::{Account, Row, Used};
use messages::{ModelId, NodeId};
use std::collections::BTreeMap;

struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("lending-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn files(&self) -> Files {
        let files = LendingFiles::new(self.0.clone(), &Rules::default()).files;
        Arc::into_inner(files).unwrap().into_inner().unwrap()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

const MODEL: ModelId = ModelId([1; 32]);

fn row() -> Row {
    Row {
        account: Account::Owner,
        of: Some((MODEL, NodeId([2; 32]))),
        used: Used::default(),
        hours: [(3, Used::default())].into(),
    }
}

fn save(files: &mut Files, rules: Option<Rules>, models: BTreeMap<ModelId, String>) -> Saved {
    let (day, rows) = (Day(100), vec![row()]);
    let save = Save {
        token: Token(1),
        rules,
        days: vec![DayRows { day, rows }],
        models,
    };
    files.save(save, &Names::default())
}

#[test]
fn a_day_is_read_as_it_was_written_until_it_is_too_old() {
    let home = Folder::new("usage");
    let rows = [UsageRow {
        row: row(),
        model: "smol".to_owned(),
        computer: "desk".to_owned(),
    }];
    let day = Day(20_812);
    assert_eq!(date_of(day), "2026-12-25");
    for (later, kept) in [(0, &rows[..]), (USAGE_DAYS, &rows), (USAGE_DAYS + 1, &[])] {
        usage::write(&home.0, Day(day.0 + later), &rows).unwrap();
        assert_eq!(read_usage(&home.0, day).unwrap(), kept);
    }
}

#[test]
fn a_row_keeps_the_name_of_a_model_that_is_gone_after_a_restart() {
    let home = Folder::new("names");
    save(&mut home.files(), None, [(MODEL, "smol".to_owned())].into());
    let mut files = home.files();
    assert_eq!(files.load(Token(1), vec![Day(100)]).days[0].rows, [row()]);
    assert_eq!(save(&mut files, None, BTreeMap::new()).usage, Ok(()));
    assert_eq!(read_usage(&home.0, Day(100)).unwrap()[0].model, "smol");
}

#[test]
fn rules_that_cannot_be_written_are_loaded_from_memory_until_they_are() {
    let home = Folder::new("unsaved");
    let (mut files, blocker) = (home.files(), home.0.join("rules.json"));
    let paused = Rules {
        is_paused: true,
        ..Rules::default()
    };
    std::fs::create_dir(&blocker).unwrap();
    let saved = save(&mut files, Some(paused.clone()), BTreeMap::new());
    assert!(saved.rules.is_err() && saved.usage.is_ok());
    let loaded = files.load(Token(2), Vec::new());
    assert_eq!(
        (loaded.rules, loaded.is_unsaved),
        (Ok(paused.clone()), true)
    );

    std::fs::remove_dir(&blocker).unwrap();
    save(&mut files, Some(paused.clone()), BTreeMap::new());
    let loaded = home.files().load(Token(3), Vec::new());
    assert_eq!((loaded.rules, loaded.is_unsaved), (Ok(paused), false));
}
