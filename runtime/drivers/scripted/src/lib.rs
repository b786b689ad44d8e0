//! The scripted engine: tokens that depend only on (seed, position), at a chosen pace.
//!
//! It uses the protocol of a real engine and needs no model: tests and benchmarks know the tokens
//! of an uninterrupted run (see [`kernel::scripted`]). At rate 0 it answers each command at once,
//! so that benchmarks measure the node and not a timer.

mod play;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use host::{Driver, Port};
use kernel::scripted::{ANSWER_TOKENS, CONTEXT_TOKENS, advert, model, prompt, token};
use kernel::{Failure, StepInput};
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::unserved::EngineError;
use messages::{
    DeviceId, EndReason, Job, JobId, Label, List, Message, Micros, Mono, Output, Refusal,
    inference_worker,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::task::JoinSet;

/// What a scripted engine is started with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptedConfig {
    /// Steps per second, and so tokens of each job; 0 is as fast as possible.
    pub rate: u32,
    /// The device that the engine belongs to.
    pub device: DeviceId,
    /// Jobs that may be begun at once.
    pub slots: u32,
}

/// An engine without a model.
#[derive(Debug)]
pub struct ScriptedEngine {
    config: ScriptedConfig,
    port: Port,
    jobs: BTreeMap<JobId, Script>,
    /// Paces the steps. One step draws a token of every job in it, as a batch does.
    pace: Pace,
    /// Replies that are not due yet.
    waiting: JoinSet<()>,
}

/// One job's place in its answer.
#[derive(Clone, Debug)]
struct Script {
    /// The answer that the prompt contains, if any.
    text: Option<Bytes>,
    seed: u64,
    position: u32,
    prompt_tokens: u32,
    max_tokens: Option<u32>,
    /// The steps that its prompt still takes.
    reading: Range<u32>,
}

impl ScriptedEngine {
    /// Creates an engine that answers through `port`.
    pub fn new(config: ScriptedConfig, port: Port) -> Result<Self, Failure> {
        if config.slots == 0 {
            return Err(Failure(
                "the scripted engine needs at least one slot".to_owned(),
            ));
        }
        let pace = Pace::new(config.rate, port.now().mono);
        Ok(Self {
            config,
            port,
            jobs: BTreeMap::new(),
            pace,
            waiting: JoinSet::new(),
        })
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Split(..) | Command::Processes(_) | Command::Cache(..) => {}
            Command::Attach => {
                // A worker that attaches starts over: the jobs that it began earlier are ended.
                self.jobs.clear();
                self.waiting.abort_all();
                let models = List::truncated([advert()]);
                self.tell(Event::Ready { models });
            }
            Command::Begin(job) => {
                let event = self.begin(&job);
                self.tell(event);
            }
            Command::Step(jobs) => self.step(&jobs),
            Command::End(job) => {
                self.jobs.remove(&job);
            }
        }
    }

    fn begin(&mut self, job: &Job) -> Event {
        let (digest, prompt_tokens) = prompt(&job.prompt);
        let full = self.jobs.len() >= usize::try_from(self.config.slots).unwrap_or(usize::MAX);
        let mut text = play::answer(&job.prompt);
        let why = if job.model != model() {
            Some(Refusal::NoModel)
        } else if prompt_tokens >= CONTEXT_TOKENS {
            Some(Refusal::ContextExceeded {
                context: CONTEXT_TOKENS,
                prompt: prompt_tokens,
            })
        } else if full && !self.jobs.contains_key(&job.id) {
            Some(Refusal::Busy {
                retry_after_ms: BUSY_MS,
            })
        } else if job.options.output != Output::Text && text.is_none() {
            Some(Refusal::Unsupported(Label::truncated(NO_NUMBERS)))
        } else {
            None
        };
        if let Some(why) = why {
            return Event::Rejected { job: job.id, why };
        }
        let script = Script {
            reading: 0..text.as_mut().and_then(play::take_reading).unwrap_or(0),
            text,
            seed: job.sampling.seed,
            position: u32::try_from(job.resume.len()).unwrap_or(u32::MAX),
            prompt_tokens,
            max_tokens: job.max_tokens,
        };
        self.jobs.insert(job.id, script);
        Event::Began {
            job: job.id,
            prompt: digest,
            prompt_tokens,
        }
    }

    fn step(&mut self, jobs: &[JobId]) {
        let now = self.port.now().mono;
        let due = self.pace.next(now);
        for &job in jobs {
            if let Some(tokens) = self.jobs.get(&job).and_then(Script::progress) {
                self.tell(Event::Progress { job, tokens });
            }
        }
        let stepped = jobs
            .iter()
            .map(|id| Stepped {
                job: *id,
                drawn: match self.jobs.get_mut(id) {
                    Some(script) => script.draw(),
                    None => Drawn::Failed(Refusal::EngineFailed(EngineError::new(NOT_BEGUN))),
                },
            })
            .collect();
        let event = Event::Stepped(stepped);
        while self.waiting.try_join_next().is_some() {}
        // A worker has one step outstanding. If it sends more, they are answered without a pace.
        if due <= now || self.waiting.len() >= WAITING_MAX {
            return self.tell(event);
        }
        let (port, device) = (self.port.clone(), self.config.device);
        self.waiting.spawn(self.port.supervise(async move {
            sleep_until(&port, due).await;
            port.tell(message(device, event));
        }));
    }

    fn tell(&self, event: Event) {
        self.port.tell(message(self.config.device, event));
    }
}

impl Driver for ScriptedEngine {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Engine(device, command))
                if device == self.config.device =>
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

impl Script {
    /// How much of its prompt is read, unless all of it is.
    fn progress(&self) -> Option<u32> {
        let Range { start, end } = self.reading;
        let read = (start < end).then(|| u64::from(self.prompt_tokens) * u64::from(start))?;
        u32::try_from(read / u64::from(end)).ok()
    }

    fn draw(&mut self) -> Drawn {
        if self.reading.next().is_some() {
            return Drawn::Later;
        }
        let context_end = CONTEXT_TOKENS.saturating_sub(self.prompt_tokens);
        if self.position >= self.max_tokens.unwrap_or(u32::MAX).min(context_end) {
            return Drawn::End(EndReason::Length);
        }
        if self.text.is_none() && self.max_tokens.is_none() && self.position >= ANSWER_TOKENS {
            return Drawn::End(EndReason::Stop);
        }
        let piece = match &self.text {
            Some(text) => play::token(text, self.position),
            None => Some(token(self.seed, self.position)),
        };
        let Some(piece) = piece else {
            return Drawn::End(EndReason::Stop);
        };
        self.position += 1;
        Drawn::Token(piece)
    }
}

/// A schedule of equal intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pace {
    rate: u32,
    base: Mono,
    /// Steps taken since `base`.
    taken: u64,
}

impl Pace {
    /// Starts at `now` with `rate` steps a second; 0 means no pace.
    const fn new(rate: u32, now: Mono) -> Self {
        Self {
            rate,
            base: now,
            taken: 0,
        }
    }

    /// Takes one step and returns when it is due.
    fn next(&mut self, now: Mono) -> Mono {
        if self.rate == 0 {
            return now;
        }
        if now.since(self.due(self.taken + 1)) > BACKLOG {
            *self = Self::new(self.rate, now);
        }
        self.taken += 1;
        self.due(self.taken)
    }

    /// Multiplies before it divides, so that rounding errors do not add up.
    fn due(&self, taken: u64) -> Mono {
        self.base + Micros(taken.saturating_mul(SECOND) / u64::from(self.rate.max(1)))
    }
}

const fn message(device: DeviceId, event: Event) -> Message {
    Message::Worker(device, inference_worker::Input::Engine(event))
}

/// Waits on the node's own clock. A timer may fire early by its granularity, so the clock is
/// checked again.
async fn sleep_until(port: &Port, due: Mono) {
    loop {
        match due.since(port.now().mono).0 {
            0 => return,
            left => tokio::time::sleep(Duration::from_micros(left)).await,
        }
    }
}

/// Replies that may wait at once: one is usual, the rest is slack for a restarting worker.
const WAITING_MAX: usize = 16;
/// When a slot is likely to be free. A worker that respects `slots` never gets this refusal.
const BUSY_MS: u32 = 100;
const NO_NUMBERS: &str =
    "the scripted engine computes nothing: it only repeats what is in the prompt";
const NOT_BEGUN: &str = "the request was not started on this engine";
/// Lateness that is made up for. Up to this limit the average rate is exact, though timers are late
/// by a millisecond or two. A longer gap means that no step was asked for, and no burst makes up
/// for it.
const BACKLOG: Micros = Micros::from_millis(50);
const SECOND: u64 = 1_000_000;
