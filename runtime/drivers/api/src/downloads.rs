//! Requests to the downloader.

use crate::error::ApiError;
use crate::in_progress::Gate;
use crate::queries;
use messages::Message;
use messages::downloader::{ANSWER_WAIT, Downloads, Error, Input, Request};
use messages::ports::control::Answer;
use std::time::Duration;

/// The downloader answers each request within its own time, unless it restarts.
const WAIT: Duration = Duration::from_micros(ANSWER_WAIT.0 + 1_000_000);

/// Returns the downloads as they are after a request.
pub async fn ask_downloader(gate: &Gate, request: Request) -> Result<Downloads, ApiError> {
    let message = |query| Message::Downloader(Input::Request(query, request));
    let Some(Answer::Downloads(answer)) = queries::ask(gate, message, WAIT).await else {
        return Err(refusal(Error::Busy));
    };
    answer.map_err(refusal)
}

fn refusal(error: Error) -> ApiError {
    let why = error.to_string();
    match error {
        Error::InvalidName => ApiError::value("model", &why),
        Error::TooMany => ApiError::new(409, "refused", &why),
        Error::Busy => ApiError::overloaded(&why),
    }
}
