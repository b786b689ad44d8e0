//! The folders of the copies that this node keeps for its networks.

use crate::LocalModels;
use messages::placer::{Folder, PLACED_FOLDER, STAGING_FOLDER};
use platform::files;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Far more than all networks' targets.
const FOLDERS_MAX: usize = 4_096;

fn path_of(home: &Path, name: &str, is_complete: bool) -> PathBuf {
    let parent = if is_complete {
        PLACED_FOLDER
    } else {
        STAGING_FOLDER
    };
    LocalModels::downloads(home).join(parent).join(name)
}

/// Moves a verified copy to where the library finds it, and returns its folder.
pub(super) fn publish(home: &Path, name: &str) -> io::Result<PathBuf> {
    let folder = path_of(home, name, true);
    files::make_folder(&path_of(home, "", true))?;
    // Its user may have deleted the model, but not the folder.
    let _ = fs::remove_dir_all(&folder);
    fs::rename(path_of(home, name, false), &folder)?;
    Ok(folder)
}

/// Makes a placed copy the user's own, like any copy from members, and returns its new path.
pub(super) fn adopt(home: &Path, file: &Path) -> Option<PathBuf> {
    let folder = file.parent()?;
    let name = folder.strip_prefix(path_of(home, "", true)).ok()?;
    let (_, model) = name.to_str()?.split_once('-')?;
    let members = LocalModels::of_members(home);
    files::make_folder(&members).ok()?;
    fs::rename(folder, members.join(model)).ok()?;
    Some(members.join(model).join(file.file_name()?))
}

/// Deletes a copy. It is unpublished in one step, so that no part of a model remains listed.
pub(super) fn delete(home: &Path, folder: &Folder) -> io::Result<()> {
    let staged = path_of(home, &folder.name, false);
    if folder.is_complete {
        files::make_folder(&path_of(home, "", false))?;
        let _ = fs::remove_dir_all(&staged);
        fs::rename(path_of(home, &folder.name, true), &staged)?;
    }
    fs::remove_dir_all(staged)
}

pub(super) fn list(home: &Path) -> Vec<Folder> {
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let of = |is_complete| {
        entries(path_of(home, "", is_complete)).filter_map(move |entry| {
            let files = entries(entry.path()).filter_map(|it| it.metadata().ok());
            let bytes = files.map(|it| it.len()).sum();
            let name = entry.file_name().into_string().ok()?;
            let folder = Folder {
                name,
                bytes,
                is_complete,
            };
            (bytes > 0 || !is_complete).then_some(folder)
        })
    };
    of(true).chain(of(false)).take(FOLDERS_MAX).collect()
}
