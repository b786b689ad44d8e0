//! What commands ask the library of a running node.

use crate::client::Client;
use crate::error::Error;
use driver_control::{Request, Response};
use messages::library::{self, Answer, Error as Refusal, ModelInfo, Reply};
use messages::model_name::is_spelling_of;
use models::real_path;
use std::path::Path;

impl Client {
    /// The library's answer. Nothing if no node runs, or one of an earlier release, which has none.
    pub(crate) fn ask_library(&self, request: library::Request) -> Result<Option<Answer>, Error> {
        match self.ask_if_running(&Request::Library(request)) {
            Ok(Some(Response::Library(answer))) => Ok(Some(answer)),
            Ok(None) | Err(Error::Refused(_)) => Ok(None),
            Ok(Some(_)) => Err(Error::OtherAnswer),
            Err(error) => Err(error),
        }
    }

    /// Loads or unloads a model by a name or a path that the node knows. Returns whether the change
    /// is stored.
    pub fn set_loaded(&self, model: &str, is_loaded: bool) -> Result<bool, Error> {
        let request = if is_loaded {
            library::Request::Load(model.to_owned())
        } else {
            library::Request::Unload(model.to_owned())
        };
        let Some(answer) = self.ask_library(request)? else {
            let model = model.to_owned();
            return self.store(&Request::Load { model, is_loaded });
        };
        Ok(answer? == Reply::Done)
    }

    /// Has a running node let go of a file. Returns whether its library keeps `served`: then
    /// nobody else may write that file.
    pub(crate) fn release(&self, name: &str, file: &Path) -> Result<bool, Error> {
        let path = real_path(file).display().to_string();
        match self.ask_library(library::Request::Unload(path))? {
            Some(Err(Refusal::NoEngine)) => Ok(false),
            Some(Ok(_) | Err(Refusal::NotFound(_))) => Ok(true),
            Some(Err(refusal)) => Err(refusal.into()),
            None => {
                let (model, is_loaded) = (name.to_owned(), false);
                // A node of an earlier release refuses a model that it does not have.
                let _ = self.ask(&Request::Load { model, is_loaded });
                Ok(false)
            }
        }
    }

    /// Has a running node follow a download or a deletion of this model. A node that starts later
    /// looks for itself.
    pub fn offer(&self, name: &str) {
        // A model that the node has already, or that is gone, is no error here.
        if let Ok(None) = self.ask_library(library::Request::Offer(name.to_owned())) {
            let model = name.to_owned();
            let _ = self.ask(&Request::Want { model });
        }
    }

    /// Whether the running node has a model of this name.
    pub fn has_model(&self, name: &str) -> Result<bool, Error> {
        if let Some(found) = self.ask_library(library::Request::Find(name.to_owned()))? {
            return Ok(matches!(found, Ok(_) | Err(Refusal::Ambiguous { .. })));
        }
        let snapshot = self.snapshot()?.snapshot;
        let mut files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
        let name = name.split('@').next().unwrap_or(name);
        Ok(files.any(|file| is_spelling_of(name, &file.name)))
    }

    /// Refuses a name that different files of the running node have.
    pub fn check_unambiguous(&self, name: &str) -> Result<(), Error> {
        match self.ask_library(library::Request::Find(name.to_owned()))? {
            Some(Err(error @ Refusal::Ambiguous { .. })) => Err(error.into()),
            Some(_) | None => Ok(()),
        }
    }

    /// The models of the running node.
    pub(crate) fn known_models(&self) -> Option<Vec<ModelInfo>> {
        let Ok(Some(Ok(Reply::Models(models)))) = self.ask_library(library::Request::List) else {
            return None;
        };
        Some(models)
    }
}
