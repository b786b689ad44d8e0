//! One log line for each request to a model. It never has the request's text.

use crate::completion::Arrival;
use lending::{Account, Used};
use messages::limits::REASON_BYTES_MAX;
use messages::request_proxy::Seed;
use messages::{Label, Mono, Name, RequestId};

#[derive(Debug)]
pub(crate) struct LogLine {
    request: RequestId,
    client_id: Option<String>,
    key: Option<Name>,
    model: String,
    arrived: Mono,
}

impl LogLine {
    pub(crate) fn new(arrival: &Arrival, seed: &Seed) -> Self {
        Self {
            request: seed.request,
            client_id: arrival.client_id.clone(),
            key: arrival.key(),
            model: seed.model.to_string(),
            arrived: arrival.at.mono,
        }
    }

    /// `accepted` is when a provider gave the request a slot.
    pub(crate) fn write(&self, now: Mono, accepted: Option<Mono>, used: Used, outcome: &str) {
        tracing::info!(
            target: "client",
            request = %self.request,
            x_request_id = self.client_id.as_deref(),
            key = self.key.as_deref(),
            model = &*self.model,
            wait_ms = accepted.unwrap_or(now).since(self.arrived).as_millis(),
            total_ms = now.since(self.arrived).as_millis(),
            prompt_tokens = used.prompt_tokens,
            answer_tokens = used.answer_tokens,
            outcome,
            "request ended"
        );
    }
}

impl Arrival {
    fn key(&self) -> Option<Name> {
        (self.account != Account::Owner).then(|| self.account.name())
    }

    /// The text by which a console finds the request.
    pub(crate) fn client(&self) -> Label<REASON_BYTES_MAX> {
        let key = self.key().map(|it| format!("key {it}"));
        let id = self.client_id.as_ref().map(|it| format!("id {it}"));
        Label::truncated(&Vec::from_iter(key.into_iter().chain(id)).join(", "))
    }
}
