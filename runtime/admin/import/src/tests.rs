//! Foreign homes are imported whole, whatever is wrong with them and whenever the power is cut.

mod crashes;
mod home;
mod plan;
mod power;

use crate::{Plan, Source, Terms};
use messages::Wall;
use std::path::PathBuf;

fn foreign_home(name: &str) -> PathBuf {
    let homes = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/homes");
    homes.join(name)
}

fn folder(name: &str) -> PathBuf {
    let folder = std::env::temp_dir().join(format!("mesh-import-{}-{name}", std::process::id()));
    // The folder may be left from an earlier process with the same number.
    let _ = std::fs::remove_dir_all(&folder);
    folder
}

fn plan_of(name: &str) -> Plan {
    Plan::of(&Source::read(&foreign_home(name)).unwrap()).unwrap()
}

fn terms() -> Terms<'static> {
    Terms {
        from: "there",
        now: Wall(1_780_000_000_000_000),
        template: "# models = []\n",
    }
}
