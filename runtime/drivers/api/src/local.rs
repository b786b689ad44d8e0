//! Requests from inside the process: those of a program that embeds the node, of its actors, and of
//! the turns of chats.
//!
//! They take the routes' own code, without a socket, so that names, limits, usage, reasoning and
//! errors are the same as over HTTP.

use crate::ask::{Ask, Shape};
use crate::budget::MemoryReservation;
use crate::completion::{self, Arrival, Events};
use crate::error::ApiError;
use crate::front::Front;
use crate::in_progress::Gate;
use axum::body::{Body, HttpBody};
use lending::Account;
use messages::downloader::{Downloads, Request};
use messages::{Audience, Role};
use messages::{Chat, ChatEvent, ChatRequest, Digest, Micros, ModelAdvert, ModelError};
use serde::Deserialize;
use serde_json::{Value, json};
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

/// A gateway that has failed is back within this time, unless it has used up its restarts.
const GATEWAY_WAIT: Duration = Duration::from_secs(5);
/// So long after its start, a node may not have met the member that serves a model.
const MEETING_WAIT: Micros = Micros::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A part of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delta {
    /// More of the answer.
    Text(String),
    /// More of what a reasoning model writes before it answers.
    Reasoning(String),
    /// The last part.
    Done(Done),
}

/// How an answer has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Done {
    /// Whether `max_tokens` or the model's context has cut it short.
    pub is_truncated: bool,
    /// Tokens of the prompt.
    pub prompt_tokens: u64,
    /// Tokens of the answer.
    pub completion_tokens: u64,
}

/// For whom a request is made, and where it may run.
#[derive(Clone, Debug)]
pub struct Principal {
    /// For whom it is counted.
    pub account: Account,
    /// Requests of one tenant may reuse each other's caches.
    pub tenant: Digest,
    /// Who may see it.
    pub audience: Audience,
}

impl TryFrom<&Arrival> for Principal {
    type Error = ApiError;

    fn try_from(arrival: &Arrival) -> Result<Self, ApiError> {
        arrival.wish()?;
        Ok(Self {
            account: arrival.account.clone(),
            tenant: arrival.tenant,
            audience: arrival.audience.clone(),
        })
    }
}

/// The response to a request. Dropping it cancels the request.
#[derive(Debug)]
struct Lines {
    body: Body,
    gateway: watch::Receiver<Weak<Gate>>,
    buffer: Vec<u8>,
}

impl Lines {
    /// The next line; nothing at the end, or if the gateway is gone. It can be cancelled safely.
    async fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                return Some(self.buffer.drain(..=end).collect());
            }
            let next = poll_fn(|cx| std::pin::Pin::new(&mut self.body).poll_frame(cx));
            let frame = tokio::select! {
                biased;
                frame = next => frame,
                _ = self.gateway.changed() => None,
            };
            (self.buffer).extend_from_slice(&frame?.ok()?.into_data().ok()?);
        }
    }
}

/// An answer as it is written. If its server is lost, another one continues it. Dropping it cancels
/// the request.
#[derive(Debug)]
pub struct ChatStream {
    /// Nothing once the answer has ended.
    body: Option<Lines>,
    done: Done,
}

impl ChatStream {
    /// The next part; nothing after [`Delta::Done`] or an error. It can be cancelled safely.
    pub async fn next(&mut self) -> Option<Result<Delta, ModelError>> {
        self.body.as_ref()?;
        let next = self.read().await;
        if matches!(next, Ok(Delta::Done(_)) | Err(_)) {
            self.body = None;
        }
        Some(next)
    }

    /// The rest of the answer as one text, without the reasoning.
    pub async fn text(mut self) -> Result<String, ModelError> {
        let mut text = String::new();
        while let Some(delta) = self.next().await {
            if let Delta::Text(more) = delta? {
                text.push_str(&more);
            }
        }
        Ok(text)
    }

    async fn read(&mut self) -> Result<Delta, ModelError> {
        loop {
            let body = self.body.as_mut().ok_or_else(ModelError::interrupted)?;
            let line = body.next().await.ok_or_else(ModelError::interrupted)?;
            if let Some(delta) = self.parse(&line)? {
                return Ok(delta);
            }
        }
    }

    fn parse(&mut self, line: &[u8]) -> Result<Option<Delta>, ModelError> {
        let Some(data) = line.trim_ascii().strip_prefix(b"data: ") else {
            return Ok(None);
        };
        if data == b"[DONE]" {
            return Ok(Some(Delta::Done(self.done)));
        }
        let chunk: Value = serde_json::from_slice(data).map_err(|_| typed(ApiError::lost()))?;
        let (error, choice, usage) = (&chunk["error"], &chunk["choices"][0], &chunk["usage"]);
        if let Some(message) = error["message"].as_str() {
            let code = error["code"].as_str().unwrap_or_default();
            return Err(ModelError::new(code, message));
        }
        self.done.is_truncated |= choice["finish_reason"] == "length";
        if let Some(tokens) = usage["prompt_tokens"].as_u64() {
            self.done.prompt_tokens = tokens;
            self.done.completion_tokens = usage["completion_tokens"].as_u64().unwrap_or(0);
        }
        let text = |field: &str| {
            let text = choice["delta"][field].as_str();
            text.filter(|it| !it.is_empty()).map(str::to_owned)
        };
        let reasoning = || text("reasoning_content").map(Delta::Reasoning);
        Ok(text("content").map(Delta::Text).or_else(reasoning))
    }
}

fn typed(error: ApiError) -> ModelError {
    ModelError::new(error.code, &error.message)
}

fn body_of(chat: &Chat) -> Value {
    let message = |it: &messages::ChatMessage| {
        let role = match it.role {
            Role::System => "system",
            Role::User => "user",
            Role::Assistant => "assistant",
            Role::Tool => "tool",
        };
        json!({ "role": role, "content": String::from_utf8_lossy(&it.content.0) })
    };
    json!({
        "model": chat.model,
        "messages": Vec::from_iter(chat.messages.iter().map(message)),
        "max_tokens": chat.max_tokens,
        "temperature": chat.temperature_e6.map(|it| it as f64 / 1e6),
        "seed": chat.seed,
        "stream": true,
        "stream_options": { "include_usage": true },
    })
}

fn body_with_tools(request: &ChatRequest) -> Result<Value, ApiError> {
    let mut body = body_of(&request.chat);
    if let Some(messages) = body["messages"].as_array_mut() {
        for (index, (at, call, result)) in request.results.iter().enumerate().rev() {
            let (id, at) = (format!("call_{index}"), messages.len().min(*at));
            let function = json!({ "name": call.name, "arguments": call.arguments });
            let call = json!({ "id": id, "type": "function", "function": function });
            let round = [
                json!({ "role": "assistant", "tool_calls": [call] }),
                json!({ "role": "tool", "tool_call_id": id, "content": result }),
            ];
            messages.splice(at..at, round);
        }
    }
    let mut tools = Vec::new();
    for tool in &request.tools {
        let parameters: Value = serde_json::from_str(&tool.parameters).map_err(|why| {
            let message = format!(
                "The parameters of the tool {} are not JSON: {why}",
                tool.name
            );
            ApiError::new(400, "invalid_value", &message)
        })?;
        let (name, description) = (&tool.name, &tool.description);
        let function =
            json!({ "name": name, "description": description, "parameters": parameters });
        tools.push(json!({ "type": "function", "function": function }));
    }
    if !tools.is_empty() {
        body["tools"] = tools.into();
    }
    Ok(body)
}

#[derive(Deserialize)]
struct Vectors {
    data: Vec<Vector>,
}

#[derive(Deserialize)]
struct Vector {
    embedding: Vec<f32>,
}

impl Front {
    /// Asks a model. Returns once a provider has accepted the request.
    pub async fn chat(&self, chat: &Chat) -> Result<ChatStream, ModelError> {
        let (owner, request) = (self.owner(), body_of(chat));
        let body = self
            .request(&owner, Shape::Chat, &request, &|_| {}, None)
            .await;
        Ok(ChatStream {
            body: Some(body.map_err(typed)?),
            done: Done::default(),
        })
    }

    /// Asks a model, and sends the events of its answer until that is complete.
    pub(crate) async fn stream_chat(
        &self,
        request: &ChatRequest,
        events: mpsc::Sender<ChatEvent>,
        audience: watch::Receiver<Audience>,
    ) -> Result<(), ModelError> {
        // The next report replaces one that finds no room.
        let on_wait = |status: &str| {
            drop(events.try_send(ChatEvent::Status(status.to_owned())));
        };
        let asked = async {
            let (mut who, body) = match request.prepared {
                Some(token) => self.prepared().take(token).ok_or_else(interrupted)?,
                None => (self.owner(), body_with_tools(request)?),
            };
            who.audience.narrow(&request.audience);
            let to = Some(Events::Answer(events.clone(), audience));
            self.request(&who, Shape::Chat, &body, &on_wait, to).await
        };
        let Err(why) = asked.await.map(drop) else {
            return Ok(());
        };
        let (error, exceeded) = (why.object()["error"].to_string(), why.exceeded);
        let _ = events.send(ChatEvent::Failed { error, exceeded }).await;
        Err(typed(why))
    }

    /// A vector for each text, in order.
    pub async fn embed(&self, model: &str, texts: &[&str]) -> Result<Vec<Vec<f32>>, ModelError> {
        let embedded = self.vectors(&self.owner(), model, texts, None).await;
        embedded.map_err(typed)
    }

    /// The same for the passages of a question. `witnesses` is told of each computer that is sent
    /// one, even if the request fails.
    pub async fn embed_passages(
        &self,
        who: &Principal,
        (model, texts): (&str, &[&str]),
        witnesses: mpsc::Sender<ChatEvent>,
    ) -> Result<Vec<Vec<f32>>, ApiError> {
        (self.vectors(who, model, texts, Some(Events::Search(witnesses)))).await
    }

    async fn vectors(
        &self,
        who: &Principal,
        model: &str,
        texts: &[&str],
        events: Option<Events>,
    ) -> Result<Vec<Vec<f32>>, ApiError> {
        let request = json!({ "model": model, "input": texts });
        let response = self
            .request(who, Shape::Vectors, &request, &|_| {}, events)
            .await?;
        let body = axum::body::to_bytes(response.body, usize::MAX).await.ok();
        let vectors = body.and_then(|body| serde_json::from_slice::<Vectors>(&body).ok());
        let vectors = vectors.ok_or_else(ApiError::lost)?.data.into_iter();
        Ok(vectors.map(|it| it.embedding).collect())
    }

    fn owner(&self) -> Principal {
        Principal {
            account: Account::Owner,
            tenant: self.tenant(None),
            audience: Audience::default(),
        }
    }

    /// Asks the downloader.
    pub async fn downloads(&self, request: Request) -> Result<Downloads, ModelError> {
        let (gate, _) = self.gateway().await.map_err(typed)?;
        crate::downloads::ask_downloader(&gate, request)
            .await
            .map_err(typed)
    }

    /// The models that a request can name now.
    #[must_use]
    pub fn listed_models(&self) -> Vec<ModelAdvert> {
        self.models().iter().cloned().collect()
    }

    /// The running incarnation of the driver, and what changes when that ends.
    async fn gateway(&self) -> Result<(Arc<Gate>, watch::Receiver<Weak<Gate>>), ApiError> {
        let mut gateway = self.gate().subscribe();
        let running = timeout(GATEWAY_WAIT, gateway.wait_for(|it| it.strong_count() > 0)).await;
        let gate = running.ok().and_then(|found| found.ok()?.upgrade());
        Ok((gate.ok_or_else(interrupted)?, gateway))
    }

    /// Runs a request up to the body of its answer. A node that has just started also waits for
    /// a member that has the model.
    async fn request(
        &self,
        who: &Principal,
        shape: Shape,
        body: &Value,
        on_wait: &(dyn Fn(&str) + Sync),
        events: Option<Events>,
    ) -> Result<Lines, ApiError> {
        let ask = Ask::parse(shape, body.to_string().as_bytes())?;
        let (gate, mut gateway) = self.gateway().await?;
        loop {
            let arrival = Arrival {
                events: events.clone(),
                ..arrival(&gate, who)
            };
            let running = completion::run(&gate, arrival, ask.clone().into(), on_wait);
            let answered = tokio::select! {
                answered = running => answered,
                _ = gateway.changed() => return Err(interrupted()),
            };
            let error = match answered.map(axum::response::Response::into_body) {
                Ok(body) => {
                    return Ok(Lines {
                        body,
                        gateway,
                        buffer: Vec::new(),
                    });
                }
                Err(error) => error,
            };
            if error.status != 404 || gate.port.now().mono.0 >= MEETING_WAIT.0 {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn interrupted() -> ApiError {
    ApiError::new(503, "interrupted", &ModelError::interrupted().message)
}

fn arrival(gate: &Gate, who: &Principal) -> Arrival {
    let id = gate.front.mint();
    Arrival {
        id,
        at: gate.port.now(),
        trace: gate.front.begin_trace().under(id.span()),
        parent: None,
        client_id: None,
        wish: Ok(None),
        audience: who.audience.clone(),
        tenant: who.tenant,
        account: who.account.clone(),
        room: MemoryReservation::default(),
        events: None,
    }
}

/// Lets requests from inside find one incarnation of the driver. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Published(Arc<Gate>);

impl Published {
    pub(crate) fn new(gate: &Arc<Gate>) -> Self {
        gate.front.gate().send_replace(Arc::downgrade(gate));
        Self(Arc::clone(gate))
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        // The next incarnation may have replaced it already.
        self.0.front.gate().send_if_modified(|current| {
            let is_own = current.as_ptr() == Arc::as_ptr(&self.0);
            if is_own {
                *current = Weak::new();
            }
            is_own
        });
    }
}
