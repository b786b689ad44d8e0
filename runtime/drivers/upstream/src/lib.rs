//! An engine that is another server: Ollama, LM Studio, vLLM, llama.cpp, or whatever else speaks
//! OpenAI's API. Its models become models of the network.
//!
//! Only the owner's own setting names its address, and the key for it goes nowhere else: no
//! redirect is followed. Such a server names no tokens, so no other one can go on with its answers,
//! and it goes on with none: a request moves to another server before its first token only.

mod answer;
mod models;
mod request;
mod server;

#[cfg(test)]
mod tests;

pub use server::{Upstream, UpstreamError};

use answer::{NO_ANSWER, Reader, score_in, vector_in};
use bytes::Bytes;
use host::{Driver, Locked, Port};
use kernel::{Failure, StepInput};
use messages::limits::TOKEN_BYTES_MAX;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::unserved::Unserved;
use messages::{
    DeviceId, Digest, EndReason, Job, JobId, Label, List, Message, ModelAdvert, ModelId, Output,
    Prompt, Refusal, TokenId, TokenPiece, Usage, inference_worker,
};
use models::{Kind, Offered};
use request::{Request, is_about_pictures, request, without_pictures};
use reqwest::Response;
use reqwest::header::CONTENT_TYPE;
use serde_json::Value;
use server::{Away, CUT, LIST_MAX, SILENCE_MAX, failed, refused, whole};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// An engine that asks another server.
#[derive(Debug)]
pub struct UpstreamEngine {
    shared: Arc<Shared>,
    /// What it does for the worker that is attached: looks at the server, and waits for tokens.
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    server: Upstream,
    device: DeviceId,
    port: Port,
    offered: Mutex<(Kind, BTreeMap<ModelId, Offered>)>,
    /// Whether it offered nothing when it was last looked at.
    is_away: AtomicBool,
    jobs: Mutex<BTreeMap<JobId, Running>>,
    /// Some job has a result.
    news: Notify,
}

#[derive(Debug, PartialEq, Eq)]
struct Listed {
    models: Vec<ModelAdvert>,
    /// How many others it would forward to a cloud.
    remote: usize,
}

/// A request at the server. It is given up with this.
#[derive(Debug)]
struct Running {
    drawn: mpsc::Receiver<Drawn>,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl UpstreamEngine {
    /// Creates an engine that answers through `port`.
    #[must_use]
    pub fn new(server: Upstream, device: DeviceId, port: Port) -> Self {
        let shared = Arc::new(Shared {
            server,
            device,
            port,
            offered: Mutex::default(),
            is_away: AtomicBool::new(false),
            jobs: Mutex::default(),
            news: Notify::new(),
        });
        let tasks = JoinSet::new();
        Self { shared, tasks }
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.tasks.spawn(self.shared.port.supervise(task))
    }

    fn on_command(&mut self, command: Command) {
        while self.tasks.try_join_next().is_some() {}
        let shared = Arc::clone(&self.shared);
        match command {
            Command::Split(..) | Command::Processes(_) | Command::Cache(..) => {}
            Command::Attach => {
                self.tasks.abort_all();
                shared.jobs.locked().clear();
                self.spawn(Arc::clone(&shared).watch_models());
                self.spawn(shared.beacon());
            }
            Command::Begin(job) => {
                if let Err(why) = self.begin(&job) {
                    self.shared.tell(Event::Rejected { job: job.id, why });
                }
            }
            Command::Step(jobs) => {
                self.spawn(shared.step(jobs));
            }
            Command::End(job) => {
                shared.jobs.locked().remove(&job);
                // A step may wait for it.
                shared.news.notify_waiters();
            }
        }
    }

    fn begin(&mut self, job: &Job) -> Result<(), Refusal> {
        let (asked, unseen) = {
            let (kind, names) = &*self.shared.offered.locked();
            let model = names.get(&job.model).ok_or(Refusal::NoModel)?;
            let unseen = without_pictures(job).filter(|_| model.sees.is_none());
            let unseen = unseen.and_then(|job| request(&job, &model.id, *kind).ok());
            (request(job, &model.id, *kind)?, unseen)
        };
        let (sender, drawn) = mpsc::channel(AHEAD);
        let begun = Begun {
            job: job.id,
            prompt: digest_of(&job.prompt),
            // Few servers say it before the answer.
            prompt_tokens: u32::try_from(job.prompt.len() / BYTES_PER_TOKEN + 1)
                .unwrap_or(u32::MAX),
        };
        let output = job.options.output;
        let shared = Arc::clone(&self.shared);
        let most = job.max_tokens;
        let task = self.spawn(async move {
            let mut begun = Some(begun);
            let ended = if matches!(output, Output::Embedding | Output::Relevance) {
                shared.pool(&asked, output, &mut begun, &sender).await
            } else {
                match (
                    shared.answer(&asked, most, &mut begun, &sender).await,
                    unseen,
                ) {
                    (Err(why), Some(unseen)) if begun.is_some() && is_about_pictures(&why) => {
                        shared.answer(&unseen, most, &mut begun, &sender).await
                    }
                    (ended, _) => ended,
                }
            };
            if let Err(Refusal::EngineFailed(why)) = &ended {
                tracing::warn!(server = shared.server.address, %why, "the server failed a request");
            }
            match (ended, begun) {
                (Err(why), Some(Begun { job, .. })) => shared.tell(Event::Rejected { job, why }),
                (Err(why), None) => shared.draw(&sender, Drawn::Failed(why)).await,
                (Ok(why), _) => shared.draw(&sender, Drawn::End(why)).await,
            }
        });
        let running = Running { drawn, task };
        self.shared.jobs.locked().insert(job.id, running);
        Ok(())
    }
}

impl Drop for UpstreamEngine {
    fn drop(&mut self) {
        // Their tasks hold what is shared.
        self.shared.jobs.locked().clear();
    }
}

impl Driver for UpstreamEngine {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Engine(device, command))
                if device == self.shared.device =>
            {
                self.on_command(command);
                Ok(())
            }
            StepInput::Message(other) => {
                Err(Failure(format!("a message to {} came here", other.to())))
            }
            // A worker that is gone took its jobs with it. A new worker starts with Attach.
            StepInput::Signal(_) | StepInput::Deadline => Ok(()),
        }
    }
}

impl Shared {
    fn tell(&self, event: Event) {
        let event = inference_worker::Input::Engine(event);
        self.port.tell(Message::Worker(self.device, event));
    }

    /// Tells the worker what the server offers, and each change.
    async fn watch_models(self: Arc<Self>) {
        let (mut told, mut failures) = (None, 0);
        // A worker attaches again soon after a failure.
        if self.is_away.load(Ordering::Relaxed) {
            sleep(LOOK).await;
        }
        loop {
            let found = self.list().await;
            failures = if found.is_ok() { 0 } else { failures + 1 };
            // One that computes may be slow to answer this.
            let is_gone = found.as_ref().is_err_and(|away| away.is_gone);
            let is_sure = failures == 0 || failures > FAILURES_MAX || told.is_none() || is_gone;
            if is_sure && told.as_ref() != Some(&found) {
                self.report(&found);
                told = Some(found);
            }
            sleep(LOOK).await;
        }
    }

    fn report(&self, found: &Result<Listed, Away>) {
        self.is_away.store(found.is_err(), Ordering::Relaxed);
        match found {
            Ok(Listed { models, remote }) => {
                let models = List::truncated(models.iter().cloned());
                self.tell(Event::Ready { models });
                let left_out = match remote {
                    0 => String::new(),
                    1 => "; 1 cloud model is not offered".to_owned(),
                    several => format!("; {several} cloud models are not offered"),
                };
                let text = format!("answered by {}{left_out}", self.server.address);
                let text = Label::truncated(&text);
                self.tell(Event::Note { text });
            }
            Err(Away { why, .. }) => {
                tracing::warn!("the upstream server's models are not available: {why}");
                self.jobs.locked().clear();
                let why = Unserved::new(why);
                self.tell(Event::Failed { why });
            }
        }
    }

    /// The models that it serves now.
    async fn list(&self) -> Result<Listed, Away> {
        let address = &self.server.address;
        let text = self.server.get("/v1/models").await?;
        let (mut kind, mut models) = models::read(&text).ok_or_else(|| {
            format!("{address} is not an OpenAI-compatible server: it lists no models")
        })?;
        if kind == Kind::Mesh {
            let why = format!("{address} is another mesh-node. Join its network instead");
            return Err(why.into());
        }
        if models.is_empty() {
            return Err(format!("{address} has no models yet").into());
        }
        // Models from elsewhere have other owners in Ollama's list. It stays Ollama if it is slow.
        if kind == Kind::Other
            && (self.offered.locked().0 == Kind::Ollama || self.is_ollama().await)
        {
            kind = Kind::Ollama;
        }
        let listed = models.len();
        self.keep_local(kind, &mut models).await?;
        let remote = listed - models.len();
        for model in &mut models {
            // Ollama says it for those in memory only.
            let known = self.offered.locked().1.get(&model.advert().model).cloned();
            if let Some(known) = known {
                (model.context, model.sees) = (known.context, known.sees);
                model.infills = known.infills;
                model.details.calls_tools = known.details.calls_tools;
            }
            if kind == Kind::Ollama && model.sees.is_none() {
                let abilities = self.abilities_at_ollama(&model.id).await;
                let has = |it: &str| Some(abilities.as_ref()?.contains(&it.into()));
                (model.sees, model.infills) = (has("vision"), has("insert"));
                model.details.calls_tools = has("tools") == Some(true);
            } else if kind == Kind::LlamaCpp && model.infills.is_none() {
                model.infills = self.infills_at_llama_cpp().await;
            }
        }
        if let Some(route) = kind.limits()
            && let Ok(text) = self.server.get(route).await
        {
            kind.read_limits(&text, &mut models);
        }
        let mut adverts: Vec<ModelAdvert> = models.iter().map(Offered::advert).collect();
        let ids = adverts.iter().map(|advert| advert.model);
        *self.offered.locked() = (kind, ids.zip(models).collect());
        adverts.dedup();
        for advert in &mut adverts {
            advert.details.is_forwarded = !self.server.is_own();
        }
        Ok(Listed {
            models: adverts,
            remote,
        })
    }

    async fn is_ollama(&self) -> bool {
        let text = self.server.get("/api/version").await.unwrap_or_default();
        serde_json::from_str::<Value>(&text).is_ok_and(|said| said["version"].is_string())
    }

    /// Removes the models that run in Ollama's cloud: members' prompts must not leave the house.
    /// If Ollama does not say which those are, none is offered.
    async fn keep_local(&self, kind: Kind, models: &mut Vec<Offered>) -> Result<(), Away> {
        let address = &self.server.address;
        models.retain(|model| !models::is_cloud(&model.id));
        if matches!(kind, Kind::Ollama | Kind::Other) {
            let tags = self.server.get("/api/tags").await;
            models::read_details_at_ollama(tags.as_deref().unwrap_or_default(), models);
            match tags.ok().as_deref().and_then(models::remote_at_ollama) {
                Some(remote) => models.retain(|model| !remote.contains(&model.id)),
                None if kind == Kind::Ollama => {
                    let why = "is not responding, so its cloud models cannot be identified";
                    return Err(format!("{address}/api/tags {why}").into());
                }
                None => {}
            }
        }
        if models.is_empty() {
            // A cloud model may have taken a local one's name: no further prompt may go to it.
            self.offered.locked().1.clear();
            return Err(Away {
                why: format!("{address} has only cloud models, which are never offered"),
                is_gone: true,
            });
        }
        Ok(())
    }

    /// Ollama says for one model at a time what it can do.
    async fn abilities_at_ollama(&self, model: &str) -> Option<Vec<Value>> {
        let asked = Request::plain("/api/show", serde_json::json!({ "model": model }));
        let text = async { whole(self.server.ask(&asked).await.ok()?).await.ok() };
        let said: Value = serde_json::from_str(&timeout(LIST_MAX, text).await.ok()??).ok()?;
        said["capabilities"].as_array().cloned()
    }

    /// llama.cpp's server checks the model's tokens before it misses the fields of a request.
    async fn infills_at_llama_cpp(&self) -> Option<bool> {
        let asked = Request::plain("/infill", serde_json::json!({}));
        let refusal = timeout(LIST_MAX, self.server.ask(&asked)).await.ok()?.err();
        Some(matches!(refusal, Some(Refusal::Unsupported(why)) if why.contains("input_prefix")))
    }

    /// Sends signs of life while the server loads a model, or reads a long prompt. It shows none
    /// itself meanwhile, so each request has a limit of its own for that.
    async fn beacon(self: Arc<Self>) {
        for steps in 1.. {
            sleep(BEACON).await;
            if !self.jobs.locked().is_empty() {
                self.tell(Event::Beacon { steps });
            }
        }
    }

    /// Hands on the text of an answer as it comes.
    async fn answer(
        &self,
        asked: &Request,
        most: Option<u32>,
        begun: &mut Option<Begun>,
        sender: &mpsc::Sender<Drawn>,
    ) -> Result<EndReason, Refusal> {
        let mut answer = self.server.ask(asked).await;
        if let Err(Refusal::ContextExceeded { context, prompt }) = answer
            && prompt < context
            && let Some(asked) = asked.without_limit()
        {
            // The prompt has room, and its answer may fill what is left.
            answer = self.server.ask(&asked).await;
        }
        for other in [asked.in_turns(), asked.in_words()].into_iter().flatten() {
            let is_refused = match &answer {
                Err(Refusal::Unsupported(_)) => true,
                // llama.cpp's server says so of tools if it was started without its templates, and
                // where a template fails.
                Err(Refusal::EngineFailed(why)) => ["tools", "role", "message"]
                    .iter()
                    .any(|it| why.contains(it)),
                Ok(_) | Err(_) => false,
            };
            if is_refused {
                answer = match self.server.ask(&other).await {
                    // What it says of the first form is what its owner can explain.
                    Err(Refusal::Unsupported(_)) => answer,
                    other => other,
                };
            }
        }
        let answer = answer?;
        if is_json(&answer) {
            // Some servers refuse like this, with a status of success.
            let text = timeout(LIST_MAX, whole(answer)).await;
            let text = text.ok().and_then(Result::ok).unwrap_or_default();
            let said: Value = serde_json::from_str(&text).unwrap_or_default();
            return Err(said.get("error").map_or_else(|| failed(NO_ANSWER), refused));
        }
        self.relay(answer, most, begun, sender).await
    }

    /// Reads the stream of an answer, and reports the server's own counts before its end.
    async fn relay(
        &self,
        mut answer: Response,
        most: Option<u32>,
        begun: &mut Option<Begun>,
        sender: &mpsc::Sender<Drawn>,
    ) -> Result<EndReason, Refusal> {
        let (job, estimate) =
            (begun.as_ref()).map_or((None, 0), |it| (Some(it.job), it.prompt_tokens));
        let mut reader = Reader::default();
        reader.most = most;
        // The worker ends a job at its last piece, so that one waits for the counts.
        let (mut pieces, mut last) = (0, None);
        while !reader.is_over {
            let is_whole = reader.end.is_some() || last.is_some();
            let wait = if is_whole { COUNTS_WAIT } else { SILENCE_MAX };
            let next = match timeout(wait, answer.chunk()).await {
                Ok(Ok(Some(next))) => next,
                Ok(_) | Err(_) if is_whole => break,
                Ok(_) => return Err(failed(CUT)),
                Err(_) => return Err(failed("the upstream server has stopped")),
            };
            let mut texts = Vec::new();
            if let Err(why) = reader.feed(&next, &mut |text| texts.push(text.to_owned())) {
                // What follows the end of an answer cannot spoil it.
                reader.end.ok_or(why)?;
                reader.is_over = true;
            }
            if !texts.is_empty() || reader.end.is_some() {
                self.accept(begun, reader.prompt_tokens);
            }
            // Who wants no token has the model loaded.
            let texts = texts.iter().filter(|_| most != Some(0));
            for piece in texts.flat_map(|text| pieces_of(text)) {
                if last.is_some() {
                    // The server goes on beyond the limit.
                    reader.is_over = true;
                    break;
                }
                pieces += 1;
                if Some(pieces) == most {
                    last = Some(piece);
                } else {
                    self.draw(sender, piece).await;
                }
            }
        }
        if let Some(job) = job.filter(|_| reader.prompt_tokens.or(reader.answer_tokens).is_some()) {
            let prompt = reader.prompt_tokens.unwrap_or(estimate);
            let usage = Usage {
                prompt,
                completion: reader.answer_tokens.unwrap_or(pieces),
                cached: reader.cached_tokens.min(prompt),
            };
            self.tell(Event::Usage { job, usage });
        }
        if let Some(piece) = last {
            self.draw(sender, piece).await;
            return Ok(reader.end.unwrap_or(EndReason::Length));
        }
        reader.end.ok_or_else(|| failed(CUT))
    }

    /// Hands on the vector of a text, or the score of a document.
    async fn pool(
        &self,
        asked: &Request,
        output: Output,
        begun: &mut Option<Begun>,
        sender: &mpsc::Sender<Drawn>,
    ) -> Result<EndReason, Refusal> {
        let text = timeout(SILENCE_MAX, whole(self.server.ask(asked).await?)).await;
        let text = text.map_err(|_| failed(CUT))?.map_err(|why| failed(&why))?;
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        if let Some(error) = answer.get("error").filter(|error| !error.is_null()) {
            return Err(refused(error));
        }
        let result = if output == Output::Relevance {
            score_in(&answer).ok_or_else(|| failed("the upstream server returned no score"))?
        } else {
            let none = || failed("the upstream server returned no embedding");
            vector_in(&answer).ok_or_else(none)?
        };
        let usage = &answer["usage"];
        let tokens = (usage["prompt_tokens"].as_u64()).or_else(|| usage["total_tokens"].as_u64());
        self.accept(begun, tokens.and_then(|it| u32::try_from(it).ok()));
        for piece in pieces_of(&result) {
            self.draw(sender, piece).await;
        }
        Ok(EndReason::Stop)
    }

    /// Tells the worker that the prompt was read, once.
    fn accept(&self, begun: &mut Option<Begun>, tokens: Option<u32>) {
        if let Some(begun) = begun.take() {
            self.tell(Event::Began {
                job: begun.job,
                prompt: begun.prompt,
                prompt_tokens: tokens.unwrap_or(begun.prompt_tokens),
            });
            // Its first token is there already: that tells nothing of how fast it reads.
            let (job, tokens) = (begun.job, 0);
            self.tell(Event::Reused { job, tokens });
        }
    }

    /// Keeps a result for the next step. Where nobody takes them, the server has to wait.
    async fn draw(&self, sender: &mpsc::Sender<Drawn>, drawn: Drawn) {
        // Nobody wants it any more once the job is over.
        let _ = sender.send(drawn).await;
        self.news.notify_waiters();
    }

    /// Answers a step as soon as one of its jobs has a result.
    async fn step(self: Arc<Self>, jobs: Vec<JobId>) {
        loop {
            let news = self.news.notified();
            tokio::pin!(news);
            news.as_mut().enable();
            let drawn = self.drawn(&jobs);
            if jobs.is_empty() || drawn.iter().any(|it| it.drawn != Drawn::Later) {
                return self.tell(Event::Stepped(drawn));
            }
            news.await;
        }
    }

    fn drawn(&self, ids: &[JobId]) -> Vec<Stepped> {
        let mut jobs = self.jobs.locked();
        let mut draw = |id: &JobId| {
            let running = jobs.get_mut(id);
            match running.map(|running| running.drawn.try_recv()) {
                Some(Ok(drawn)) => drawn,
                Some(Err(mpsc::error::TryRecvError::Empty)) => Drawn::Later,
                Some(Err(mpsc::error::TryRecvError::Disconnected)) | None => {
                    Drawn::Failed(failed(CUT))
                }
            }
        };
        let stepped = |job: &JobId| Stepped {
            job: *job,
            drawn: draw(job),
        };
        ids.iter().map(stepped).collect()
    }
}

/// A text in pieces that fit a token.
fn pieces_of(text: &str) -> impl Iterator<Item = Drawn> {
    text.as_bytes().chunks(TOKEN_BYTES_MAX).map(|part| {
        Drawn::Token(TokenPiece {
            id: TokenId(0),
            bytes: Bytes::copy_from_slice(part),
        })
    })
}

/// Whether an answer is no stream.
fn is_json(answer: &Response) -> bool {
    let kind = answer.headers().get(CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok());
    kind.is_some_and(|kind| kind.starts_with("application/json"))
}

/// A job whose prompt the server has not read yet.
struct Begun {
    job: JobId,
    prompt: Digest,
    prompt_tokens: u32,
}

/// The same at every server.
fn digest_of(prompt: &Prompt) -> Digest {
    let texts: Vec<&[u8]> = prompt.texts().into_iter().map(|it| &*it.0).collect();
    Digest::of("mesh-node upstream prompt v1", &texts)
}

/// How often the server is looked at: somebody may start it, or give it a model.
const LOOK: Duration = Duration::from_secs(5);
/// Looks in a row without an answer that a busy server is allowed.
const FAILURES_MAX: u32 = 2;
/// More often than a worker tells that a job moves: who waits leaves an engine that stands still
/// for a second.
const BEACON: Duration = Duration::from_millis(300);
/// How long the counts may follow the end of an answer. Servers send both together.
const COUNTS_WAIT: Duration = Duration::from_secs(1);
/// Results that wait for their step.
const AHEAD: usize = 64;
/// As models read most languages of Europe.
const BYTES_PER_TOKEN: usize = 4;
