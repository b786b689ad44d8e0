//! The stored list of a node's downloads: a JSON array in the folder of downloads.

use super::placed;
use crate::LocalModels;
use crate::part::part_of;
use host::Locked;
use messages::placer::Listing;
use messages::ports::fetcher::{Command, Event, Unfinished};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const LIST_FILE: &str = "downloads.json";
/// Eight downloads, each with a long address and a long path.
const BYTES_MAX: u64 = 64 << 10;
/// The write of an earlier fetcher may still be running.
static IN_USE: Mutex<()> = Mutex::new(());

pub(super) fn run(home: &Path, command: Command, is_ended: &AtomicBool) -> Option<Event> {
    let (_in_use, folder) = (IN_USE.locked(), LocalModels::downloads(home));
    if is_ended.load(Ordering::Relaxed) {
        return None;
    }
    let warn = |error: &io::Error| tracing::warn!("{}: {error}", folder.join(LIST_FILE).display());
    Some(match command {
        Command::Load => Event::Loaded(read(&folder).inspect_err(warn).unwrap_or_default()),
        Command::Save(token, all) => {
            Event::Saved(token, write(&folder, &all).inspect_err(warn).is_ok())
        }
        Command::Placed(token, delete, paths) => {
            for folder in delete {
                if let Err(error) = placed::delete(home, &folder) {
                    tracing::warn!("the copy {} was not deleted: {error}", folder.name);
                }
            }
            let look = |path: String| (path.clone(), placed::content(home, &path));
            let files = paths.into_iter().map(look).collect();
            let folders = placed::list(home);
            Event::Placed(token, Listing { folders, files })
        }
        Command::Reset | Command::Work(..) | Command::End(_) => return None,
    })
}

fn read(folder: &Path) -> io::Result<Vec<Unfinished>> {
    let file = match File::open(folder.join(LIST_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut all: Vec<Unfinished> =
        serde_json::from_reader(io::BufReader::new(file.take(BYTES_MAX)))?;
    let count = all.len();
    // What its user has deleted does not come back.
    let is_there = |file: &String| {
        let place = folder.join(file);
        place.exists() || part_of(&place).exists()
    };
    all.retain(|it| it.file.as_ref().is_none_or(is_there));
    if all.len() < count {
        // Otherwise it is left out at the next start too.
        let _ = write(folder, &all);
    }
    Ok(all)
}

fn write(folder: &Path, all: &[Unfinished]) -> io::Result<()> {
    platform::files::make_folder(folder)?;
    driver_store::replace(&folder.join(LIST_FILE), &serde_json::to_vec(all)?)?;
    if all.is_empty() {
        // If a crash brings the file back, it is empty.
        let _ = fs::remove_file(folder.join(LIST_FILE));
    }
    Ok(())
}
