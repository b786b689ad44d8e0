//! A test harness with one engine and a probe as its worker. The scripted engine's tests share it.

use host::{ActorSystem, ActorSystemConfig, Driver, Port};
use kernel::{Child, Effect, Exit, Signal, StepInput};
use messages::ports::cache::Event::{Keeps, Shares};
use messages::ports::engine::{Command, Drawn, Event};
use messages::{
    Address, ChatMessage, DeviceId, Digest, EndReason, Job, JobId, List, Message, ModelAdvert,
    ModelId, NodeId, Prompt, RequestId, Role, Seed, Text, TokenId, inference_worker,
};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::mpsc;

pub(crate) const DEVICE: DeviceId = DeviceId(3);
/// A generous timeout, even for a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

type Build = fn(&Seed, kernel::Ctx) -> Option<Box<dyn kernel::DynMachine>>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Seen {
    Event(Event),
    Down(Exit),
}

/// Handles an input to the probe, which watches the engine as a worker does.
fn received(port: &Port, input: StepInput) -> Option<Seen> {
    let seen = match input {
        StepInput::Message(Message::Worker(_, inference_worker::Input::Engine(event))) => {
            return Some(Seen::Event(event));
        }
        StepInput::Signal(Signal::Down { why, .. }) => Some(Seen::Down(why)),
        StepInput::Signal(Signal::Started(_)) => None,
        StepInput::Message(_)
        | StepInput::Signal(Signal::Returned { .. })
        | StepInput::Deadline => return None,
    };
    port.post(vec![Effect::Watch(Address::Engine(DEVICE))]);
    seen
}

pub(crate) struct World {
    pub(crate) system: ActorSystem,
    /// The model directory, if any.
    pub(crate) home: Option<Home>,
    /// The first model served.
    pub(crate) advert: ModelAdvert,
    seen: mpsc::UnboundedReceiver<Seen>,
    /// The last user-facing note.
    note: String,
    /// The models still loading, as of each report.
    pub(crate) coming: Vec<Vec<String>>,
    /// The number of cached prompt tokens that the engine last reported.
    pub(crate) reused: u32,
    pub(crate) progress: Vec<u32>,
    pub(crate) preview: Vec<u8>,
    /// The last usage reported by a server.
    pub(crate) usage: Option<messages::Usage>,
    next_request: u64,
    has_scheduler: bool,
}

impl World {
    pub(crate) async fn of<E>(engine: E) -> Self
    where
        E: Fn(Port) -> Result<Box<dyn Driver>, kernel::Failure> + Send + Sync + 'static,
    {
        Self::behind(None, engine).await
    }

    /// Like `of`, but with an optional scheduler between the probe and the engine.
    pub(crate) async fn behind<E>(scheduler: Option<Build>, engine: E) -> Self
    where
        E: Fn(Port) -> Result<Box<dyn Driver>, kernel::Failure> + Send + Sync + 'static,
    {
        let (sender, seen) = mpsc::unbounded_channel();
        let at = Address::Engine(DEVICE);
        let mut config = ActorSystemConfig::for_test(at, engine, move |port, input| {
            if let Some(seen) = received(port, input) {
                let _ = sender.send(seen);
            }
            Ok(())
        });
        let mut children = [at, Address::Worker(DEVICE)].map(Child::driver).to_vec();
        if let Some(build) = scheduler {
            config.machines = build;
            let seed = Seed::Scheduler(messages::scheduler::Seed { device: DEVICE });
            children.push(Child::new(Address::Scheduler(DEVICE), seed));
        }
        Self {
            system: ActorSystem::start(config, children).await.unwrap(),
            home: None,
            has_scheduler: scheduler.is_some(),
            advert: kernel::scripted::advert(),
            seen,
            note: String::new(),
            coming: Vec::new(),
            reused: 0,
            progress: Vec::new(),
            preview: Vec::new(),
            usage: None,
            next_request: 0,
        }
    }

    pub(crate) fn tell(&self, command: Command) {
        self.system.tell(match self.has_scheduler {
            true => Message::Scheduler(DEVICE, messages::scheduler::Input::Worker(command)),
            false => Message::Engine(DEVICE, command),
        });
    }

    pub(crate) fn order(&self, order: messages::scheduler::Order) {
        let order = messages::scheduler::Input::Order(order);
        self.system.tell(Message::Scheduler(DEVICE, order));
    }

    pub(crate) async fn any(&mut self) -> Seen {
        let seen = tokio::time::timeout(PATIENCE, self.seen.recv()).await;
        seen.unwrap().unwrap()
    }

    /// The probe's next event, skipping beacons, notes and status reports.
    pub(crate) async fn seen(&mut self) -> Seen {
        loop {
            match self.any().await {
                Seen::Event(Event::Beacon { .. } | Event::Cache(Keeps(_) | Shares(..))) => {}
                Seen::Event(Event::Reused { tokens, .. }) => self.reused = tokens,
                Seen::Event(Event::Progress { tokens, .. }) => self.progress.push(tokens),
                Seen::Event(Event::Preview { text, .. }) => self.preview.extend(text.0),
                Seen::Event(Event::Usage { usage, .. }) => self.usage = Some(usage),
                Seen::Event(Event::Note { text }) => self.note = text.to_string(),
                Seen::Event(Event::Loading { models }) => {
                    let names = models.iter().map(|advert| advert.name.to_string());
                    self.coming.push(names.collect());
                    // Progress reports repeat the same models.
                    self.coming.dedup();
                }
                seen @ (Seen::Event(_) | Seen::Down(_)) => return seen,
            }
        }
    }

    /// Waits for a note that contains this text. A note follows each model load.
    pub(crate) async fn note(&mut self, part: &str) -> String {
        while !self.note.contains(part) {
            if let Seen::Event(Event::Note { text }) = self.any().await {
                self.note = text.to_string();
            }
        }
        self.note.clone()
    }

    pub(crate) async fn event(&mut self) -> Event {
        match self.seen().await {
            Seen::Event(event) => event,
            Seen::Down(why) => panic!("the engine is down: {why}"),
        }
    }

    pub(crate) async fn attach(&mut self) -> ModelAdvert {
        let mut models = self.attach_all(1).await;
        assert_eq!(models.len(), 1);
        models.remove(0)
    }

    /// Attaches and waits until `count` models are served. Each is served as soon as it loads.
    pub(crate) async fn attach_all(&mut self, count: usize) -> Vec<ModelAdvert> {
        self.tell(Command::Attach);
        loop {
            let event = self.event().await;
            let Event::Ready { models } = event else {
                panic!("not ready: {event:?}")
            };
            if models.len() >= count {
                self.advert = models[0].clone();
                return models.into_vec();
            }
        }
    }

    /// Creates a job with this prompt and a unique id.
    pub(crate) fn job(&mut self, prompt: Prompt) -> Job {
        self.next_request += 1;
        job(self.next_request, self.advert.model, prompt)
    }

    /// Starts a job and returns the engine's reply.
    pub(crate) async fn begin(&mut self, job: &Job) -> Event {
        self.tell(Command::Begin(Box::new(job.clone())));
        self.event().await
    }

    /// Starts a job and asserts that it is accepted. Returns its prompt's digest and token count.
    pub(crate) async fn begun(&mut self, job: &Job) -> (Digest, u32) {
        let event = self.begin(job).await;
        let Event::Began {
            job: begun,
            prompt,
            prompt_tokens,
        } = event
        else {
            panic!("not begun: {event:?}")
        };
        assert_eq!(begun, job.id);
        (prompt, prompt_tokens)
    }

    /// Runs this prompt to completion or for `max` tokens.
    pub(crate) async fn ask(&mut self, prompt: Prompt, max: usize) -> Answer {
        let job = self.job(prompt);
        self.answer(&job, max).await
    }

    /// Steps until each of these jobs has a result.
    pub(crate) async fn step(&mut self, jobs: &[JobId]) -> Vec<Drawn> {
        let mut all = vec![Drawn::Later; jobs.len()];
        loop {
            let open = (0..jobs.len()).filter(|at| all[*at] == Drawn::Later);
            let open: Vec<usize> = open.collect();
            if open.is_empty() {
                return all;
            }
            let asked: Vec<JobId> = open.iter().map(|at| jobs[*at]).collect();
            self.tell(Command::Step(asked.clone()));
            let event = self.event().await;
            let Event::Stepped(stepped) = event else {
                panic!("a step was answered by {event:?}")
            };
            assert!(stepped.iter().map(|entry| entry.job).eq(asked));
            for (at, entry) in open.into_iter().zip(stepped) {
                all[at] = entry.drawn;
            }
        }
    }

    /// Runs a job to completion or for `max` tokens.
    pub(crate) async fn answer(&mut self, job: &Job, max: usize) -> Answer {
        let (prompt, prompt_tokens) = self.begun(job).await;
        Answer {
            prompt,
            prompt_tokens,
            ..self.finish(job.id, max).await
        }
    }

    /// Runs a started job to completion or for `max` tokens.
    pub(crate) async fn finish(&mut self, job: JobId, max: usize) -> Answer {
        let mut answer = Answer::default();
        while answer.ids.len() < max && answer.end.is_none() {
            match self.step(&[job]).await.remove(0) {
                Drawn::Token(piece) => {
                    answer.ids.push(piece.id);
                    answer.bytes.extend(&piece.bytes);
                }
                Drawn::End(reason) => answer.end = Some(reason),
                failed @ (Drawn::Failed(_) | Drawn::Later) => panic!("{failed:?}"),
            }
        }
        self.tell(Command::End(job));
        answer
    }
}

/// A directory that is removed on drop.
pub(crate) struct Home(pub(crate) PathBuf);

impl Drop for Home {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) prompt: Digest,
    pub(crate) prompt_tokens: u32,
    pub(crate) ids: Vec<TokenId>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) end: Option<EndReason>,
}

impl Answer {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

pub(crate) fn job(n: u64, model: ModelId, prompt: Prompt) -> Job {
    let id = JobId {
        origin: NodeId([9; 32]),
        request: RequestId { boot: 1, n },
        attempt: 1,
    };
    let mut job = Job {
        model,
        prompt,
        ..kernel::scripted::job(id)
    };
    job.sampling.seed = 42;
    job
}

/// A chat with a single user message.
pub(crate) fn says(text: &str) -> Prompt {
    chat(&[(Role::User, text)])
}

pub(crate) fn chat(messages: &[(Role, &str)]) -> Prompt {
    Prompt::Chat(List::truncated(messages.iter().map(|(role, text)| {
        ChatMessage {
            role: *role,
            content: Text::from(*text),
        }
    })))
}
