//! What commands ask the library of a running node.

use crate::error::Error;
use crate::node::Node;
use crate::{Caller, operations};
use messages::Message;
use messages::library::{self, Answer, Error as Refusal, ModelInfo, Reply};
use messages::model_name::with_id;
use messages::observer::Asker;
use messages::ports::control;
use models::real_path;
use std::path::Path;

operations! { node, asked;
    /// Ask the library, which takes paths too.
    binary "library" AskLibrary { request: library::Request } -> Answer, Local
        => ask(node, asked.request);
    /// Load or unload a model that the node knows, as a console does.
    binary "set_loaded" SetLoaded { model: String, loaded: bool } -> (), Operator
        => set_loaded(node, asked);
}

const UNSAVED: &str = "The change is in effect, but could not be saved, so a restart would undo \
                       it. mesh-node will keep trying. Check that the disk has free space.";

fn ask(node: &Node, request: library::Request) -> Result<Answer, Error> {
    let change = if let library::Request::Load(model) = &request {
        Some(format!("loads {model}"))
    } else if let library::Request::Unload(model) = &request {
        Some(format!("unloads {model}"))
    } else {
        None
    };
    let input = |query| library::Input::Request {
        query,
        asker: Asker::Control,
        request,
    };
    // The library answers in time unless it has restarted.
    let answer = node.actors()?.ask(|it| Message::Library(input(it)));
    let Ok(control::Answer::Library(answer)) = answer else {
        return Ok(Err(Refusal::Busy));
    };
    if let Some(change) = change.filter(|_| answer.is_ok()) {
        node.log(change);
    }
    Ok(*answer)
}

fn set_loaded(node: &Node, SetLoaded { mut model, loaded }: SetLoaded) -> Result<(), Error> {
    // A peer's own text could name any file.
    if loaded && matches!(node.caller, Caller::Peer(_)) {
        model = match ask(node, library::Request::Find(model))? {
            Ok(Reply::Found { name, id }) => with_id(&name, id),
            Ok(_) | Err(Refusal::NotFound(_)) => {
                return Err(Error::refused(
                    "Only a computer's own user can add a model to it.",
                ));
            }
            Err(why) => return Err(why.into()),
        };
    }
    let is_stored = node.set_loaded(&model, loaded)?;
    is_stored
        .then_some(())
        .ok_or_else(|| Error::refused(UNSAVED))
}

impl Node {
    /// The library's answer. Nothing if no node runs.
    pub(crate) fn ask_library(&self, request: library::Request) -> Result<Option<Answer>, Error> {
        crate::unless_stopped(self.library(request))
    }

    fn library(&self, request: library::Request) -> Result<Answer, Error> {
        self.get(AskLibrary { request })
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
