//! What commands ask the library of a running node.

use super::status::snapshot_of;
use super::{answer_if_running, other_answer};
use anyhow::Result;
use messages::library::{self, Answer, Error, ModelInfo, Reply};
use messages::model_name::is_spelling_of;
use node::control::{ClientError, Request, Response, ask};
use std::path::Path;

/// The library's answer. Nothing if no node runs, or one of an earlier release, which has none.
fn ask_library(home: &Path, request: library::Request) -> Result<Option<Answer>> {
    match ask(home, &Request::Library(request)) {
        Ok(Response::Library(answer)) => Ok(Some(answer)),
        Ok(Response::Refused(_)) | Err(ClientError::NotRunning(_)) => Ok(None),
        Ok(_) => Err(other_answer()),
        Err(error) => Err(error.into()),
    }
}

/// Loads or unloads a model. Returns whether the change is stored.
pub(super) fn set_loaded(home: &Path, model: &str, is_loaded: bool) -> Result<bool> {
    let request = if is_loaded {
        library::Request::Load(model.to_owned())
    } else {
        library::Request::Unload(model.to_owned())
    };
    let Some(answer) = ask_library(home, request)? else {
        let model = model.to_owned();
        return super::store(home, &Request::Load { model, is_loaded });
    };
    Ok(answer? == Reply::Done)
}

/// Has a running node let go of a file. Returns whether it has left the file out of `served` too.
pub(super) fn release(home: &Path, name: &str, file: &Path) -> Result<bool> {
    let path = node::real_path(file).display().to_string();
    match ask_library(home, library::Request::Unload(path))? {
        Some(Err(Error::NotFound(_) | Error::NoEngine)) => Ok(false),
        Some(answer) => Ok(answer? == Reply::Done),
        None => {
            let (model, is_loaded) = (name.to_owned(), false);
            // A node of an earlier release refuses a model that it does not have.
            let _ = answer_if_running(home, &Request::Load { model, is_loaded });
            Ok(false)
        }
    }
}

/// Has a running node follow a download or a deletion of this model. A node that starts later looks
/// for itself.
pub(super) fn offer(home: &Path, name: &str) {
    // A model that the node has already, or that is gone, is no error here.
    if let Ok(None) = ask_library(home, library::Request::Offer(name.to_owned())) {
        let model = name.to_owned();
        let _ = answer_if_running(home, &Request::Want { model });
    }
}

/// Whether the running node has a model of this name.
pub(super) fn is_known(home: &Path, name: &str) -> Result<bool> {
    if let Some(found) = ask_library(home, library::Request::Find(name.to_owned()))? {
        return Ok(matches!(found, Ok(_) | Err(Error::Ambiguous { .. })));
    }
    let (_, snapshot) = snapshot_of(home)?;
    let mut files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let name = name.split('@').next().unwrap_or(name);
    Ok(files.any(|file| is_spelling_of(name, &file.name)))
}

/// Refuses a name that different files of the running node have.
pub(super) fn check_unambiguous(home: &Path, name: &str) -> Result<()> {
    match ask_library(home, library::Request::Find(name.to_owned()))? {
        Some(Err(error @ Error::Ambiguous { .. })) => Err(error.into()),
        Some(_) | None => Ok(()),
    }
}

/// The models of the running node.
pub(super) fn known(home: &Path) -> Option<Vec<ModelInfo>> {
    let Ok(Some(Ok(Reply::Models(models)))) = ask_library(home, library::Request::List) else {
        return None;
    };
    Some(models)
}
