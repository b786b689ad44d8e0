//! Errors as clients see them: a status and the usual error object, with all keys present.

use crate::api::reply;
use crate::front::Side;
use axum::http::header::{self, HeaderValue};
use axum::response::{IntoResponse, Response};
use lending::Denial;
use messages::request_proxy::Failure;
use prompts::EditError;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

/// The longest wait that a client is asked for: beyond it the common libraries do not retry.
const RETRY_MS_MAX: u32 = 120_000;
const DAY_SECS: u32 = 86_400;
/// The wait that is asked for where nothing better is known.
const RETRY_MS: u32 = 1_000;
/// The same while a model loads, which takes seconds to minutes. The common libraries try again
/// twice.
const LOADING_MS: u32 = 10_000;
/// The same for a pause. The libraries wait in silence, so it is short.
const PAUSED_MS: u32 = 5_000;
const DAILY_LIMIT: &str = "daily_limit_reached";

/// How a request ends that the owner's rules refuse.
pub(crate) fn failure_of(denial: Denial) -> Failure {
    match denial {
        Denial::Paused => Failure::Paused,
        Denial::KeyRevoked => Failure::KeyRevoked,
        Denial::Limit(limit) => Failure::Limited(limit),
        Denial::Reserved | Denial::Full => Failure::Reserved,
        Denial::Unavailable => Failure::Internal,
    }
}

/// The reason of a request that was admitted before its key was revoked.
pub(crate) const REVOKED: &str = "revoked";

/// An error, which is written in the client's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub(crate) status: u16,
    pub(crate) kind: &'static str,
    pub(crate) code: &'static str,
    /// Tells apart the errors that clients know by one code.
    pub(crate) reason: Option<&'static str>,
    pub(crate) param: Option<String>,
    pub(crate) message: String,
    /// The length of the advice at the message's end, which a waiting client is not shown.
    pub(crate) advice_bytes: u8,
    pub(crate) retry_after_ms: Option<u32>,
    /// The context that is too short, and the length of the prompt, both in tokens.
    pub(crate) exceeded: Option<(u32, u32)>,
}

crate::replies! {
    pub(crate) struct ErrorBody(error: &ApiError) {
        error: ErrorObject = ErrorObject::new(error),
    }

    /// An error in the format of OpenAI's API.
    #[derive(Debug)]
    pub struct ErrorObject(error: &ApiError) {
        message: String = error.message.clone(),
        r#type: &'static str = error.kind,
        param: Option<String> = error.param.clone(),
        code: &'static str = error.code,
        /// Tells apart errors that share a code.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<&'static str> = error.reason,
    }

    struct AnthropicError(kind: &str, message: &str) {
        r#type: &'static str = "error",
        error: Value = json!({ "type": kind, "message": message }),
    }

    struct OllamaError(message: &str) {
        error: String = message.to_owned(),
    }
}

const ANTHROPIC: [&str; 2] = ["/v1/messages", "/v1/messages/count_tokens"];

impl ErrorBody {
    /// The schema of what [`ApiError::render`] writes.
    pub(crate) fn schema_at(side: Side, path: &str) -> fn(&mut SchemaGenerator) -> Schema {
        match side {
            Side::Api if ANTHROPIC.contains(&path) => {
                SchemaGenerator::subschema_for::<AnthropicError>
            }
            Side::Api if path.starts_with("/api/") => SchemaGenerator::subschema_for::<OllamaError>,
            Side::Api | Side::Guests | Side::Console | Side::Phone => {
                SchemaGenerator::subschema_for::<Self>
            }
        }
    }
}

impl From<EditError> for ApiError {
    fn from(error: EditError) -> Self {
        let (status, code) = match &error {
            EditError::NoSuchPrompt(_) => (404, "not_found"),
            EditError::Exists(_) => (409, "exists"),
            EditError::TooLong(..)
            | EditError::TooMany(_)
            | EditError::TooManyTools(_)
            | EditError::Nothing(_)
            | EditError::Empty(_)
            | EditError::Record(_) => (400, "invalid_value"),
        };
        Self::new(status, code, &error.to_string())
    }
}

impl ApiError {
    /// An error with this HTTP status, code for programs, and message for users.
    pub fn new(status: u16, code: &'static str, message: &str) -> Self {
        Self {
            status,
            // The request itself causes it, or this node or its mesh does.
            kind: match status {
                500.. => "server_error",
                _ => "invalid_request_error",
            },
            code,
            reason: None,
            param: None,
            message: message.to_owned(),
            advice_bytes: 0,
            retry_after_ms: None,
            exceeded: None,
        }
    }

    /// A parameter has a wrong value.
    pub fn value(param: &str, message: &str) -> Self {
        Self::new(400, "invalid_value", message).about(param)
    }

    /// A parameter would change the output, and is not supported.
    pub(crate) fn unsupported(param: &str, message: &str) -> Self {
        Self::new(400, "unsupported_parameter", message).about(param)
    }

    /// There is no capacity now.
    pub fn overloaded(message: &str) -> Self {
        Self::new(503, "service_unavailable", message).again_in(RETRY_MS)
    }

    /// A defect of this node.
    pub fn lost() -> Self {
        Self::of(&Failure::Internal, "", "")
    }

    /// The node has not answered a request to change something.
    pub fn unknown_outcome() -> Self {
        let message = "mesh-node did not answer in time. Check whether the change was made.";
        Self::new(504, "timeout", message)
    }

    pub(crate) fn timeout() -> Self {
        let message = "The model took too long to respond. Try again, or shorten the prompt.";
        Self::new(504, "timeout", message)
    }

    pub(crate) fn about(mut self, param: &str) -> Self {
        self.param = Some(param.to_owned());
        self
    }

    /// Adds a more exact code.
    pub const fn because(mut self, reason: &'static str) -> Self {
        self.reason = Some(reason);
        self
    }

    fn again_in(mut self, millis: u32) -> Self {
        self.retry_after_ms = Some(millis.clamp(1, RETRY_MS_MAX));
        self
    }

    /// The error for a request that failed. `prompt` names the parameter that holds the prompt.
    pub(crate) fn of(failure: &Failure, model: &str, prompt: &str) -> Self {
        match failure {
            Failure::UnknownModel => Self::unknown_model(model),
            Failure::NotMember(network) => Self::no_member(model, network),
            Failure::ContextExceeded {
                context,
                prompt: tokens,
            } => {
                let message = format!(
                    "This model's maximum context length is {context} tokens, and the prompt has \
                     at least {tokens}. Shorten it, or ask for fewer tokens."
                );
                Self {
                    exceeded: Some((*context, *tokens)),
                    ..Self::new(400, "context_length_exceeded", &message).about(prompt)
                }
            }
            Failure::Busy { retry_after_ms } => {
                let message = "Every computer that has this model is busy. Try again in a moment.";
                Self::overloaded(message)
                    .because("busy")
                    .again_in(*retry_after_ms)
            }
            Failure::Unsupported(why) => Self::new(400, "unsupported_parameter", why),
            Failure::OutsideAudience => Self::outside_audience(),
            Failure::ProvidersLost { attempts: 0, .. } => {
                Self::overloaded("No computer that has this model is online. Try again later.")
                    .because("no_provider")
            }
            Failure::ProvidersLost {
                engine_error: Some(error),
                ..
            } => Self::new(502, "peer_failed", &not_running(model, &error.after_name()))
                .because("engine_failed"),
            Failure::NotWoken(name) => Self::not_woken(model, name),
            Failure::ProvidersLost { attempts, why, .. } => {
                let message = format!(
                    "The answer could not be completed: {why} (computers tried: {attempts}). Try \
                     again."
                );
                Self::new(502, "peer_failed", &message)
            }
            Failure::BreaksSchema(why) => Self::schema_mismatch(why),
            Failure::DeadlineExceeded => Self::timeout(),
            Failure::Limited(limit) => Self::limited(limit),
            Failure::LimitedOrPaused(limit) => {
                let message = format!(
                    "{limit} on one computer, and the others that have this model are paused or \
                     busy. Try again later."
                );
                Self::overloaded(&message).again_in(PAUSED_MS)
            }
            Failure::Paused => {
                Self::overloaded("This computer is paused for guests. Try again later.")
                    .again_in(PAUSED_MS)
            }
            Failure::KeyRevoked => {
                Self::new(401, "invalid_api_key", "This API key was revoked.").because(REVOKED)
            }
            Failure::Reserved => Self::reserved(),
            Failure::Stopping => Self::overloaded("mesh-node is stopping. Try again later."),
            Failure::Internal => {
                let message = "mesh-node lost the request because of an internal error. Try again. \
                               If you report this, include the `x-request-id` header.";
                Self::new(500, "internal_error", message)
            }
        }
    }

    fn outside_audience() -> Self {
        let message = "The chosen computers cannot run this model by themselves right now. Choose \
                       another model, or allow more computers.";
        Self::new(400, "unsupported_parameter", message).because("outside_audience")
    }

    fn schema_mismatch(why: &str) -> Self {
        let message = format!(
            "The model's answer does not match the schema: {why}. Try again, or describe this rule \
             in the prompt."
        );
        Self::new(502, "schema_mismatch", &message)
    }

    /// The owner's rules refuse a request.
    pub fn denied(denial: Denial) -> Self {
        if denial == Denial::Unavailable {
            return Self::overloaded(
                "This computer cannot check its sharing rules right now. Try again later.",
            );
        }
        Self::of(&failure_of(denial), "", "")
    }

    fn reserved() -> Self {
        let message = "Requests in progress may use up the rest of today's token limit. Try again \
                       when they finish, or ask for fewer tokens.";
        Self {
            kind: "rate_limit_error",
            ..Self::new(429, "rate_limit_exceeded", message).again_in(RETRY_MS)
        }
    }

    /// A daily limit is reached. The time is the true one, so clients are told not to wait for it.
    fn limited(limit: &messages::DailyLimit) -> Self {
        let message = format!("{limit}. The limit resets at midnight UTC.");
        Self {
            kind: "rate_limit_error",
            retry_after_ms: Some(limit.retry_after_secs.clamp(1, DAY_SECS) * 1_000),
            ..Self::new(429, DAILY_LIMIT, &message).about(limit.counted.name())
        }
    }

    /// A node reads the model.
    pub(crate) fn loading(model: &str, how_far: &str) -> Self {
        const ADVICE: &str = " Try again in a moment.";
        Self {
            advice_bytes: ADVICE.len() as u8,
            ..Self::overloaded(&format!(
                "The model {model} is loading ({how_far}).{ADVICE}"
            ))
        }
        .because("loading")
        .again_in(LOADING_MS)
    }

    /// What a client that keeps waiting is shown.
    pub(crate) fn status_text(&self) -> &str {
        &self.message[..self.message.len() - usize::from(self.advice_bytes)]
    }

    /// A split model lacks a helper.
    pub(crate) fn waiting(model: &str, why: &str) -> Self {
        Self::overloaded(&not_running(model, why)).because("no_helper")
    }

    /// It has no `Retry-After`: a client that tried again at once would wait as long again.
    fn not_woken(model: &str, name: &str) -> Self {
        let wait = messages::waker::WAKE_WAIT.0 / 1_000_000;
        let what = if crate::auto::is_named(model) {
            "a model"
        } else {
            model
        };
        let message = format!(
            "{name} has {what}, but did not wake within {wait} s. Turn it on, then try again."
        );
        Self::new(504, "timeout", &message).because("not_woken")
    }

    /// The last provider of a model is gone.
    pub(crate) fn left(model: &str, secs: u64) -> Self {
        Self::overloaded(&format!(
            "The last computer that had {model} went offline {secs} s ago. Try again later."
        ))
        .because("no_provider")
    }

    pub(crate) fn unknown_model(model: &str) -> Self {
        let message = format!(
            "The model {model} is not available on this computer or on any connected one. `GET \
             /v1/models` lists the available models, and `mesh-node status` shows why a model on \
             this computer is unavailable."
        );
        Self::new(404, "model_not_found", &message).about("model")
    }

    /// Nobody here serves the model, perhaps because this node had to leave a network.
    fn no_member(model: &str, network: &str) -> Self {
        let message = format!(
            "This computer is no longer a member of {network}, and no other computer has the model \
             {model}. Ask a member for a new invitation. For a community, ask its operator to \
             admit you, then run `mesh-node network add`."
        );
        Self::new(403, "not_a_member", &message).about("model")
    }

    /// The error object, as it stands in a body or in an event.
    #[must_use]
    pub fn object(&self) -> Value {
        json!(ErrorBody::new(self))
    }

    pub(crate) fn of_anthropic(&self) -> Value {
        let kind = match self.status {
            401 => "authentication_error",
            403 => "permission_error",
            404 => "not_found_error",
            413 => "request_too_large",
            429 => "rate_limit_error",
            503 => "overloaded_error",
            500.. => "api_error",
            _ => "invalid_request_error",
        };
        json!(AnthropicError::new(kind, &self.message))
    }

    pub(crate) fn of_ollama(&self) -> Value {
        json!(OllamaError::new(&self.message))
    }

    /// The answer to a request at this path.
    pub(crate) fn render(self, path: &str) -> Response {
        let body = match path {
            path if ANTHROPIC.contains(&path) => self.of_anthropic(),
            path if path.starts_with("/api/") => self.of_ollama(),
            _ => self.object(),
        };
        let mut response = reply(self.status, body.to_string());
        let headers = response.headers_mut();
        if let Some(millis) = self.retry_after_ms {
            headers.insert(header::RETRY_AFTER, millis.div_ceil(1_000).into());
            headers.insert("retry-after-ms", millis.into());
        }
        if self.code == DAILY_LIMIT {
            // The JavaScript libraries of OpenAI and Anthropic would sleep until midnight.
            headers.insert("x-should-retry", HeaderValue::from_static("false"));
        }
        if self.status == 503 {
            // Idle connections of refused clients would keep the others out.
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if self.status == 401 {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

/// What handlers return: it is rendered where the path is known, in the protocol of its clients.
impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = Response::default();
        response.extensions_mut().insert(self);
        response
    }
}

/// An engine's error without addresses and paths, which are only its owner's business.
fn not_running(model: &str, error: &str) -> String {
    let is_place = |word: &str| word.contains("://") || word.matches(['/', '\\']).count() > 1;
    let words = error
        .split(' ')
        .map(|word| match (is_place(word), word.ends_with('.')) {
            (true, true) => "….",
            (true, false) => "…",
            (false, _) => word,
        });
    format!("{model} {}", Vec::from_iter(words).join(" "))
}
