//! What the gateway asks the library: the meaning of a name, an offer, and how long a model stays.

use crate::error::ApiError;
use crate::in_progress::Gate;
use crate::queries;
use messages::library::{ANSWER_WAIT, Answer, Error, Input, Reply, Request};
use messages::limits::NAME_BYTES_MAX;
use messages::model_name::with_id;
use messages::observer::Asker;
use messages::ports::control;
use messages::{Label, Message, Micros};
use std::time::Duration;

/// A look-up reads no file. It takes microseconds, or a quarter of a second after a restart.
const LOOK_UP_WAIT: Duration = Duration::from_secs(2);
/// The library answers each request within its own time, unless it restarts.
const OFFER_WAIT: Duration = Duration::from_micros(ANSWER_WAIT.0 + 1_000_000);

async fn ask(gate: &Gate, request: Request, wait: Duration) -> Answer {
    let asker = Asker::Gateway;
    let message = |query| {
        Message::Library(Input::Request {
            query,
            asker,
            request,
        })
    };
    let Some(control::Answer::Library(answer)) = queries::ask(gate, message, wait).await else {
        return Err(Error::Busy);
    };
    *answer
}

/// The name by which the router knows the model that a client means. Only the library knows from
/// which repository a model came, and whether two files on this disk have the same name.
pub(crate) async fn resolve(gate: &Gate, text: &str) -> Result<Label<NAME_BYTES_MAX>, ApiError> {
    let unchanged = Label::truncated(text);
    let models = gate.front.models();
    let listed = models.find(text);
    if listed.is_some_and(|advert| !models.has_twin(advert)) {
        return Ok(unchanged);
    }
    match ask(gate, Request::Find(text.to_owned()), LOOK_UP_WAIT).await {
        Ok(Reply::Found { name, id }) if listed.is_none() => Ok(models.name_for(&name, id)),
        Err(error @ Error::Ambiguous { .. }) => Err(ambiguous(&error)),
        // Members' models are served whatever becomes of the library.
        Ok(_) | Err(_) => Ok(unchanged),
    }
}

/// Has the library look in the home for a model that nobody serves. Returns what to tell the client
/// if there is one.
pub(crate) async fn offer(gate: &Gate, model: &str) -> Option<ApiError> {
    match ask(gate, Request::Offer(model.to_owned()), OFFER_WAIT).await {
        Ok(Reply::Offered) => Some(ApiError::loading(model, "from this computer's disk")),
        Err(error @ Error::Ambiguous { .. }) => Some(ambiguous(&error)),
        Ok(_) | Err(_) => None,
    }
}

/// Sets how long a model of this node stays in memory. Returns why it stays longer, if it does.
pub(crate) async fn keep_loaded(gate: &Gate, model: &str, secs: u64) -> Option<String> {
    let models = gate.front.models();
    let model = match models.find(model) {
        Some(advert) if models.has_twin(advert) => with_id(&advert.name, advert.model),
        Some(advert) => advert.name.to_string(),
        None => model.to_owned(),
    };
    let request = Request::KeepLoaded {
        model: model.clone(),
        time: Micros(secs.saturating_mul(1_000_000)),
    };
    match ask(gate, request, LOOK_UP_WAIT).await {
        Ok(_) => None,
        Err(Error::NotFound(_) | Error::NoEngine) => Some(runs_elsewhere(&model)),
        Err(error) => Some(format!("{model} stays in memory. {error}")),
    }
}

pub(crate) fn runs_elsewhere(model: &str) -> String {
    format!(
        "{model} stays in memory, because another computer or program runs it. `keep_alive` \
         applies only to this computer's own models."
    )
}

fn ambiguous(error: &Error) -> ApiError {
    ApiError::new(400, "ambiguous_model", &error.to_string()).about("model")
}
