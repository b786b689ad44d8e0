//! The folders of the copies that this node keeps for its networks.

use crate::LocalModels;
use crate::part::is_locked;
use messages::NetworkId;
use messages::placer::{Content, CopyId, Folder, PLACED_FOLDER, STAGING_FOLDER};
use models::Checked;
use models::files::placed_target;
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
    remove_any(&folder)?;
    fs::rename(path_of(home, name, false), &folder)?;
    Ok(folder)
}

/// Makes a placed copy the user's own, like any copy from members, and returns its new path.
pub(super) fn adopt(home: &Path, file: &Path) -> io::Result<PathBuf> {
    let name = file.to_str().and_then(CopyId::folder_of);
    let (_, model) = (name.and_then(|it| it.split_once('-'))).ok_or(io::ErrorKind::InvalidInput)?;
    let (members, from) = (LocalModels::of_members(home), file.with_file_name(""));
    let folder = members.join(model);
    files::make_folder(&members)?;
    // An interrupted download of the same model.
    if folder.exists() && from.exists() {
        if entries(&folder).any(|it| is_locked(&it.path())) {
            return Err(io::Error::other("another download is writing this model"));
        }
        fs::remove_dir_all(&folder)?;
    }
    fs::rename(from, &folder)?;
    Ok(folder.join(file.file_name().unwrap_or_default()))
}

/// Deletes the copies of a network that the node of this home has left, while it is stopped.
///
/// # Errors
/// The system's.
pub fn delete_copies(home: &Path, network: NetworkId) -> io::Result<()> {
    let is_its = |folder: &str| CopyId::model_in(folder, network).is_some();
    driver_store::served::remove(home, |line| CopyId::folder_of(line).is_some_and(is_its))?;
    let mut all = list(home).into_iter().filter(|it| is_its(&it.name));
    all.try_for_each(|it| delete(home, &it))
}

/// It hashes nothing: a digest is remembered for as long as its file is unchanged.
pub(super) fn content(home: &Path, path: &str) -> Content {
    // The user's file may have become a link since the library has read it.
    if CopyId::folder_of(path).is_none() && placed_target(Path::new(path)).is_some() {
        return Content::Missing;
    }
    match models::survey(path, home) {
        Err(_) => Content::Missing,
        Ok(found) if found.unread(home) > 0 => Content::Unread,
        Ok(found) => (found.digest(home, &Checked::default()))
            .map_or(Content::Unread, |it| Content::Model(it.id())),
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

/// Deletes a copy. It is unpublished in one step, so that no part of a model remains listed.
pub(super) fn delete(home: &Path, folder: &Folder) -> io::Result<()> {
    let staged = path_of(home, &folder.name, false);
    if folder.is_complete {
        files::make_folder(&path_of(home, "", false))?;
        remove_any(&staged)?;
        fs::rename(path_of(home, &folder.name, true), &staged)?;
    }
    remove_any(&staged)
}

fn remove_any(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

pub(super) fn list(home: &Path) -> Vec<Folder> {
    let of = |is_complete| {
        entries(&path_of(home, "", is_complete)).filter_map(move |entry| {
            let files = entries(&entry.path()).filter_map(|it| it.metadata().ok());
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
