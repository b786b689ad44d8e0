//! A test bench that builds the worker's inputs and renders its effects as short lines.

mod caches;
mod engine;
mod lifecycle;
mod limits;
mod random;
mod reports;
mod table;

use crate::InferenceWorker;
pub(crate) use kernel::scripted::job;
use kernel::{Ctx, Effect, Exit, Machine, ReturnReason, Signal, scripted};
use messages::inference_worker::{Input, Seed, Sink};
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::ports::stream;
use messages::ports::transport::Command as Transport;
use messages::request_proxy::Flow;
use messages::unserved::Unserved;
use messages::wire::{JobReply, Refused};
use messages::{
    Address, DeviceId, Digest, EndReason, Job, JobId, Label, List, Message, Micros, ModelAdvert,
    ModelId, Mono, NodeId, Now, Refusal, RequestId, StreamId, TokenId, catalog_publisher, observer,
    request_proxy, router,
};

const DEVICE: DeviceId = DeviceId(3);

pub(crate) struct Bench {
    pub(crate) on: kernel::Bench<InferenceWorker>,
    /// Every effect of the last input.
    pub(crate) effects: Vec<Effect>,
    /// The documented table rows that match the last message or signal.
    pub(crate) rows: &'static [&'static str],
}

impl Bench {
    /// Creates a worker with these limits, without starting it.
    pub(crate) fn new(slots: u32, queue_max: u32, per_origin_max: u32) -> Self {
        let seed = Seed {
            me: node('m'),
            device: DEVICE,
            slots,
            queue_max,
            per_origin_max,
            has_scheduler: false,
        };
        let actor = InferenceWorker::new(seed, Ctx::seeded(1));
        let now = Now::default();
        Self {
            on: kernel::Bench::at(actor, now),
            effects: Vec::new(),
            rows: &[],
        }
    }

    pub(crate) fn started(slots: u32, queue_max: u32, per_origin_max: u32) -> Self {
        let mut bench = Self::new(slots, queue_max, per_origin_max);
        bench.start();
        bench
    }

    /// A started worker with a ready engine.
    pub(crate) fn ready(slots: u32, queue_max: u32, per_origin_max: u32) -> Self {
        let mut bench = Self::started(slots, queue_max, per_origin_max);
        bench.engine(ready());
        bench.later(10_000);
        bench
    }

    /// A worker that is decoding these jobs. Their sinks are streams numbered from 1.
    pub(crate) fn running(slots: u32, jobs: &[JobId]) -> Self {
        let mut bench = Self::ready(slots, 4, 9);
        for (n, id) in (1..).zip(jobs) {
            bench.job(*id, stream(n));
            bench.began(*id);
        }
        bench
    }

    pub(crate) fn start(&mut self) -> Vec<String> {
        self.signal(Signal::Started(kernel::Incarnation::default()))
    }

    pub(crate) fn tell(&mut self, input: Input) -> Vec<String> {
        self.rows = table::rows_of(&input);
        let effects = self.on.tell(input);
        self.after(effects)
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> Vec<String> {
        self.rows = table::rows_of_signal(&signal);
        let effects = self.on.signal(signal);
        self.after(effects)
    }

    pub(crate) fn engine(&mut self, event: Event) -> Vec<String> {
        self.tell(Input::Engine(event))
    }

    /// Submits a job.
    pub(crate) fn job(&mut self, id: JobId, sink: Sink) -> Vec<String> {
        self.ask(job(id), sink)
    }

    /// Submits a custom job.
    pub(crate) fn ask(&mut self, job: Job, sink: Sink) -> Vec<String> {
        self.tell(Input::Job {
            network: None,
            sink,
            job: Box::new(job),
            limited: false,
        })
    }

    /// Cancels an attempt on stream `n`.
    pub(crate) fn cancel(&mut self, n: u64, attempt: u32) -> Vec<String> {
        let sink = stream(n);
        self.tell(Input::Cancel { sink, attempt })
    }

    pub(crate) fn began(&mut self, id: JobId) -> Vec<String> {
        self.engine(began(id, Digest([7; 32])))
    }

    /// Completes a step with one token for each of these jobs.
    pub(crate) fn drew(&mut self, ids: &[JobId]) -> Vec<String> {
        let part = |id: &JobId| Stepped {
            job: *id,
            drawn: Drawn::Token(scripted::token(1, 0)),
        };
        self.engine(Event::Stepped(ids.iter().map(part).collect()))
    }

    pub(crate) fn returned(&mut self, message: Message, why: ReturnReason) -> Vec<String> {
        self.signal(Signal::returned(message, why))
    }

    pub(crate) fn down(&mut self, who: Address, why: Exit) -> Vec<String> {
        self.signal(Signal::down(who, why))
    }

    /// Advances the clock without an input.
    pub(crate) fn later(&mut self, millis: u64) {
        self.on.pass(Micros::from_millis(millis));
    }

    /// Advances the clock, and fires every deadline on the way.
    pub(crate) fn wait(&mut self, millis: u64) -> Vec<String> {
        let end = self.on.now.mono + Micros::from_millis(millis);
        let mut lines = Vec::new();
        while self.on.comes_due(end) {
            lines.extend(self.wake());
        }
        lines
    }

    /// Fires the deadline at the current time.
    pub(crate) fn wake(&mut self) -> Vec<String> {
        let effects = self.on.wake();
        self.after(effects)
    }

    fn after(&mut self, effects: Vec<Effect>) -> Vec<String> {
        self.effects = effects;
        self.effects.iter().filter_map(line).collect()
    }
}

/// Asserts that the effects match `expected`, ignoring reports.
#[track_caller]
pub(crate) fn check(lines: Vec<String>, expected: &[&str]) {
    let reports = ["local", "models", "load", "fact"];
    let is_report = |line: &String| reports.iter().any(|report| line.starts_with(report));
    let kept: Vec<String> = lines.into_iter().filter(|line| !is_report(line)).collect();
    assert_eq!(kept, expected);
}

pub(crate) fn reply_of(effect: &Effect) -> Option<(StreamId, &JobReply)> {
    if let Effect::Tell(Message::Stream(stream, stream::Command::Reply(reply))) = effect {
        return Some((*stream, reply));
    }
    None
}

/// Renders an effect as a line; `None` for a watch.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a worker sends few sorts of messages"
)]
pub(crate) fn line(effect: &Effect) -> Option<String> {
    let Effect::Tell(message) = effect else {
        return None;
    };
    Some(match message {
        Message::Engine(DEVICE, command) => match command {
            Command::Attach => "attach".to_owned(),
            Command::Begin(job) => format!("begin {}", name(job.id)),
            Command::Step(ids) => {
                let names = ids.iter().map(|id| format!(" {}", name(*id)));
                format!("step{}", names.collect::<String>())
            }
            Command::End(id) => format!("end {}", name(*id)),
            Command::Cache(_, command) => first_word(command),
            Command::Split(..) | Command::Processes(_) => panic!("no worker sends this"),
        },
        Message::Stream(stream, stream::Command::Reply(reply)) => {
            reply_line(&format!("s{}", stream.0), reply)
        }
        Message::Proxy(request, request_proxy::Input::Reply(reply)) => {
            reply_line(&format!("p{}", request.n), reply)
        }
        Message::Router(router::Input::Local { models, load, .. }) => {
            format!("local {} {}+{}", models.len(), load.active, load.queued)
        }
        Message::Transport(Transport::GiveCache(.., answer)) => {
            format!("give {}", first_word(answer))
        }
        Message::Transport(Transport::AskForCache(.., question)) => {
            format!("ask {}", first_word(&question.part))
        }
        // Omitted: the refusal before it already has a line.
        Message::Router(router::Input::NoRoom { .. }) => return None,
        Message::Publisher(_, catalog_publisher::Input::Models { models, .. }) => {
            format!("models {}", models.len())
        }
        Message::Publisher(_, catalog_publisher::Input::Paces { paces, .. }) => {
            format!("paces {}", paces.len())
        }
        Message::Publisher(_, catalog_publisher::Input::Load { load, .. }) => {
            format!("load {}+{}", load.active, load.queued)
        }
        Message::Observer(observer::Input::Fact(_, fact)) => {
            let observer::Fact::Device(fact) = &**fact else {
                panic!("a worker told {fact:?}")
            };
            let (ready, models, finished) = (fact.ready, fact.models.len(), fact.finished);
            format!("fact {ready} {models} {finished}")
        }
        other => panic!("a worker sent {other:?}"),
    })
}

fn first_word(of: &impl std::fmt::Debug) -> String {
    let text = format!("{of:?}").to_lowercase();
    text.chars().take_while(char::is_ascii_alphabetic).collect()
}

fn reply_line(sink: &str, reply: &JobReply) -> String {
    match reply {
        JobReply::Accepted(_) => format!("accepted {sink}"),
        JobReply::Tokens(batch) => format!("tokens {sink} {}", batch.first),
        JobReply::Beacon(beacon) => format!("beacon {sink} {}", beacon.steps),
        JobReply::Reused(reused) => format!("reused {sink} {}", reused.tokens),
        JobReply::Waits(_) => format!("waits {sink}"),
        JobReply::Usage(report) => format!("usage {sink} {}", report.usage.prompt),
        JobReply::Progress(progress) => format!("progress {sink} {}", progress.tokens),
        JobReply::Preview(preview) => format!("preview {sink} {}", preview.offset),
        JobReply::Helpers(it) => format!("helpers {sink} {}", it.nodes.len()),
        JobReply::Shares(_) => format!("shares {sink}"),
        JobReply::Keeps(_) => format!("keeps {sink}"),
        JobReply::Copied(copied) => format!("copied {sink} {}", copied.tokens),
        JobReply::End(end) => {
            let reason = match end.reason {
                EndReason::Stop => "stop",
                EndReason::Length => "length",
            };
            format!("done {sink} {reason} {}", end.tokens)
        }
        JobReply::Refused(Refused { why, .. }) => match why {
            Refusal::Busy { retry_after_ms } => format!("busy {sink} {retry_after_ms}"),
            Refusal::NoModel => format!("nomodel {sink}"),
            Refusal::PromptMismatch => format!("mismatch {sink}"),
            Refusal::EngineFailed(_) => format!("failed {sink}"),
            Refusal::TooSlow => format!("slow {sink}"),
            Refusal::Limited(_) | Refusal::NotUnderstood => panic!("only a transport says so"),
            Refusal::Draining => format!("draining {sink}"),
            Refusal::Unsupported(_) => format!("unsupported {sink}"),
            Refusal::ContextExceeded { .. } => format!("context {sink}"),
            Refusal::NotAdmitted => format!("notadmitted {sink}"),
        },
    }
}

pub(crate) fn name(id: JobId) -> String {
    format!(
        "{}{}.{}",
        char::from(id.origin.0[0]),
        id.request.n,
        id.attempt
    )
}

pub(crate) const fn node(letter: char) -> NodeId {
    NodeId([letter as u8; 32])
}

/// The job id for an attempt of the origin's `n`-th request.
pub(crate) const fn id(origin: char, n: u64, attempt: u32) -> JobId {
    JobId {
        origin: node(origin),
        request: RequestId { boot: 1, n },
        attempt,
    }
}

/// A job that resumes after this many tokens.
pub(crate) fn resumed(id: JobId, tokens: usize) -> Job {
    let log = (0..tokens).map(|_| TokenId(0));
    Job {
        resume: List::truncated(log),
        ..job(id)
    }
}

pub(crate) fn stream(n: u64) -> Sink {
    Sink::Stream(StreamId(n))
}

pub(crate) fn proxy(n: u64) -> Sink {
    Sink::Proxy(RequestId { boot: 1, n })
}

pub(crate) fn ready() -> Event {
    Event::Ready {
        models: List::truncated([scripted::advert()]),
    }
}

/// A `Ready` event that lists only a different model.
pub(crate) fn ready_with_another() -> Event {
    let advert = ModelAdvert {
        model: ModelId([9; 32]),
        ..scripted::advert()
    };
    Event::Ready {
        models: List::truncated([advert]),
    }
}

/// The id of the model that is loading.
pub(crate) const COMING: ModelId = ModelId([8; 32]);

pub(crate) fn loading() -> Event {
    let advert = ModelAdvert {
        model: COMING,
        ..scripted::advert()
    };
    Event::Loading {
        models: List::truncated([advert]),
    }
}

pub(crate) fn failed() -> Event {
    Event::Failed {
        why: Unserved::new("no memory"),
    }
}

pub(crate) fn began(job: JobId, prompt: Digest) -> Event {
    Event::Began {
        job,
        prompt,
        prompt_tokens: 2,
    }
}

pub(crate) fn drawn(job: JobId, drawn: Drawn) -> Event {
    Event::Stepped(vec![Stepped { job, drawn }])
}

pub(crate) fn unsupported() -> Refusal {
    Refusal::Unsupported(Label::truncated("images"))
}

pub(crate) fn full(sink: Sink) -> Input {
    Input::Sink {
        sink,
        flow: Flow::Full,
    }
}

pub(crate) fn has_room(sink: Sink) -> Input {
    Input::Sink {
        sink,
        flow: Flow::Ready,
    }
}

pub(crate) fn at(millis: u64) -> Mono {
    Mono(millis * 1_000)
}
