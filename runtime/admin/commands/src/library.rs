//! What commands ask the library of a running node.

use crate::client::Client;
use crate::error::Error;
use driver_control::{Request, Response};
use messages::library::{self, Answer, Error as Refusal, ModelInfo, Reply};
use models::real_path;
use std::path::Path;

impl Client {
    /// The library's answer. Nothing if no node runs.
    pub(crate) fn ask_library(&self, request: library::Request) -> Result<Option<Answer>, Error> {
        match self.library(request) {
            Err(error) if error.is_not_running() => Ok(None),
            answer => answer.map(Some),
        }
    }

    fn library(&self, request: library::Request) -> Result<Answer, Error> {
        let Response::Library(answer) = self.ask(&Request::Library(request))? else {
            return Err(Error::OtherAnswer);
        };
        Ok(answer)
    }

    /// Loads or unloads a model by a name or a path that the node knows. Returns whether the change
    /// is stored.
    pub fn set_loaded(&self, model: &str, is_loaded: bool) -> Result<bool, Error> {
        let request = if is_loaded {
            library::Request::Load(model.to_owned())
        } else {
            library::Request::Unload(model.to_owned())
        };
        Ok(self.library(request)?? == Reply::Done)
    }

    /// Has a running node let go of a file. Returns whether its library keeps `served`: then
    /// nobody else may write that file.
    pub(crate) fn release(&self, file: &Path) -> Result<bool, Error> {
        let path = real_path(file).display().to_string();
        match self.ask_library(library::Request::Unload(path))? {
            None | Some(Err(Refusal::NoEngine)) => Ok(false),
            Some(Ok(_) | Err(Refusal::NotFound(_))) => Ok(true),
            Some(Err(refusal)) => Err(refusal.into()),
        }
    }

    /// Has a running node follow a download or a deletion of this model. A node that starts later
    /// looks for itself.
    pub fn offer(&self, name: &str) {
        // A model that the node has already, or that is gone, is no error here.
        let _ = self.library(library::Request::Offer(name.to_owned()));
    }

    /// Whether the running node has a model of this name.
    pub fn has_model(&self, name: &str) -> Result<bool, Error> {
        let found = self.library(library::Request::Find(name.to_owned()))?;
        Ok(matches!(found, Ok(_) | Err(Refusal::Ambiguous { .. })))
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
