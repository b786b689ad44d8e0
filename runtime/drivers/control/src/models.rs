//! The requests that the library answers.

use crate::driver::Handler;
use messages::Message;
use messages::library::{self, Error, Input, Reply, Request};
use messages::model_name::with_id;
use messages::observer::Asker;
use messages::ports::control::Answer;
use messages::ports::management::Response;

impl Handler {
    pub(crate) async fn ask_library(&self, request: Request) -> library::Answer {
        let input = |query| Input::Request {
            query,
            asker: Asker::Control,
            request,
        };
        // The library answers in time unless it has restarted.
        let Ok(Answer::Library(answer)) = self.query(|it| Message::Library(input(it))).await else {
            return Err(Error::Busy);
        };
        *answer
    }

    /// For consoles, which show `Done` or a refusal.
    pub(crate) async fn load(&self, model: String, is_loaded: bool) -> Result<Response, String> {
        let request = if is_loaded {
            Request::Load(model)
        } else {
            Request::Unload(model)
        };
        match self.ask_library(request).await {
            Ok(Reply::Unsaved) => Err(UNSAVED.to_owned()),
            Ok(_) => Ok(Response::Done),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The exact name of a model that this node knows. A peer's own text could name any file.
    pub(crate) async fn known_name(&self, model: &str) -> Result<String, String> {
        match self.ask_library(Request::Find(model.to_owned())).await {
            Ok(Reply::Found { name, id }) => Ok(with_id(&name, id)),
            Ok(_) | Err(Error::NotFound(_)) => {
                Err("Only a computer's own user can add a model to it.".to_owned())
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

const UNSAVED: &str = "The change is in effect, but could not be saved, so a restart would undo \
                       it. mesh-node will keep trying. Check that the disk has free space.";
