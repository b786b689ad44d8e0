//! Probes in place of a device's engine and of the observer.

use super::snapshot::snapshot;
use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::ports::control::Answer;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::ports::gateway;
use messages::{
    Compute, DeviceId, Digest, EndReason, Job, JobId, Label, List, Message, ModelAdvert, ModelId,
    Prompt, Refusal, Role, Text, TokenId, TokenPiece, inference_worker, observer,
};
use std::collections::BTreeMap;
use std::iter;
use tokio::sync::mpsc::UnboundedSender;

pub(super) const DEVICE: DeviceId = DeviceId(0);

/// What the engine was told.
#[derive(Debug)]
pub(super) enum Seen {
    Job(Box<Job>),
    /// A job whose answer is not over was ended.
    Cancelled,
}

pub(super) fn advert(name: &str) -> ModelAdvert {
    ModelAdvert {
        placed_for: Default::default(),
        model: ModelId([name.len() as u8; 32]),
        name: Label::truncated(name),
        compute: Compute {
            digest: Digest([0xAB; 32]),
            resumable: true,
        },
        context: 4096,
        lineage: messages::Lineage::default(),
        details: Box::default(),
    }
}

/// Does what the prompt says:
///
/// ```text
/// say A|B|C      these tokens, then the end
/// known N A|B    the same, where so many of the prompt's tokens were read before
/// begin A|B      these tokens, and nothing more
/// hold           accepts, and nothing more
/// silent         nothing at all
/// context        refuses: too long
/// room N         refuses a prompt of more messages, and answers others with "x"
/// flood N        N tokens of 1 KiB
/// count N        N tokens of a letter and a blank
/// ```
pub(super) struct ProbeEngine {
    port: Port,
    seen: UnboundedSender<Seen>,
    /// What is still drawn for each job.
    answers: BTreeMap<JobId, Drawing>,
    /// The answer to a step in which nothing was drawn. It waits for the next command.
    held: Vec<Stepped>,
    /// Whether a job began after the last step. The next step may have been asked for without it,
    /// and it would wait with an answer that is held.
    has_begun: bool,
}

type Drawing = Box<dyn Iterator<Item = Drawn> + Send>;

impl ProbeEngine {
    pub(super) const fn new(port: Port, seen: UnboundedSender<Seen>) -> Self {
        Self {
            port,
            seen,
            answers: BTreeMap::new(),
            held: Vec::new(),
            has_begun: false,
        }
    }

    fn tell(&self, event: Event) {
        let event = inference_worker::Input::Engine(event);
        self.port.tell(Message::Worker(DEVICE, event));
    }

    fn begin(&mut self, job: Box<Job>) {
        let id = job.id;
        let mut messages = said(&job.prompt);
        let count = messages.len();
        let (_, text) = messages.pop().expect("a message");
        let _ = self.seen.send(Seen::Job(job));
        let (verb, rest) = text.split_once(' ').unwrap_or((&text, ""));
        let number = || rest.parse().expect("a number");
        if verb == "context" || (verb == "room" && count > number()) {
            let why = Refusal::ContextExceeded {
                context: 4096,
                prompt: 5000,
            };
            return self.tell(Event::Rejected { job: id, why });
        }
        if verb != "silent" {
            self.tell(Event::Began {
                job: id,
                prompt: Digest([1; 32]),
                prompt_tokens: 5,
            });
            self.has_begun = true;
        }
        let end = iter::once(Drawn::End(EndReason::Stop));
        let drawing: Drawing = match verb {
            "silent" | "hold" => Box::new(iter::empty()),
            "room" => Box::new(tokens("x").chain(end)),
            "begin" => Box::new(tokens(rest)),
            "known" => {
                let (known, rest) = rest.split_once(' ').expect("a number and tokens");
                let tokens = known.parse().expect("a number");
                self.tell(Event::Reused { job: id, tokens });
                Box::new(self::tokens(rest).chain(end))
            }
            "flood" => Box::new(iter::repeat_n(token(&"y".repeat(1024)), number()).chain(end)),
            "count" => Box::new(iter::repeat_n(token("x "), number()).chain(end)),
            _ => Box::new(tokens(rest).chain(end)),
        };
        self.answers.insert(id, drawing);
    }

    fn draw(&mut self, job: JobId) -> Stepped {
        let drawing = self.answers.get_mut(&job);
        let drawn = drawing.and_then(Iterator::next).unwrap_or(Drawn::Later);
        if matches!(drawn, Drawn::End(_)) {
            self.answers.remove(&job);
        }
        Stepped { job, drawn }
    }
}

impl Driver for ProbeEngine {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let StepInput::Message(Message::Engine(_, command)) = input else {
            return Ok(());
        };
        if !self.held.is_empty() {
            let held = std::mem::take(&mut self.held);
            self.tell(Event::Stepped(held));
        }
        match command {
            Command::Attach => {
                let mut models = ["builtin", "scripted", "org/quant"].map(advert);
                models[0].lineage.sees = true;
                models[2].lineage.mode = Label::truncated(messages::Lineage::TRANSCRIPTION);
                models[2].lineage.diarizes = true;
                let models = List::truncated(models);
                self.tell(Event::Ready { models });
            }
            Command::Begin(job) => self.begin(job),
            Command::Split(..) | Command::Processes(_) | Command::Cache(..) => {}
            Command::Step(jobs) => {
                let stepped: Vec<Stepped> = jobs.into_iter().map(|job| self.draw(job)).collect();
                let is_idle = stepped.iter().all(|it| it.drawn == Drawn::Later);
                let has_begun = std::mem::take(&mut self.has_begun);
                match is_idle && !has_begun && !stepped.is_empty() {
                    true => self.held = stepped,
                    false => self.tell(Event::Stepped(stepped)),
                }
            }
            Command::End(job) => {
                if self.answers.remove(&job).is_some() {
                    let _ = self.seen.send(Seen::Cancelled);
                }
            }
        }
        Ok(())
    }
}

/// Answers each query with the same snapshot.
pub(super) struct ProbeObserver(pub(super) Port);

impl Driver for ProbeObserver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        if let StepInput::Message(Message::Observer(observer::Input::Query { query, asker })) =
            input
        {
            assert_eq!(asker, observer::Asker::Gateway);
            let answer = Box::new(Answer::Snapshot(snapshot()));
            let command = gateway::Command::Answer { query, answer };
            self.0.tell(Message::Gateway(command));
        }
        Ok(())
    }
}

fn tokens(text: &str) -> impl Iterator<Item = Drawn> + use<> {
    let texts = text.split('|').filter(|text| !text.is_empty());
    texts.map(token).collect::<Vec<_>>().into_iter()
}

fn token(text: &str) -> Drawn {
    Drawn::Token(TokenPiece {
        id: TokenId(0),
        bytes: text.as_bytes().to_vec().into(),
    })
}

/// The messages of a prompt, each with its role. A text is one of the user.
pub(super) fn said(prompt: &Prompt) -> Vec<(Role, String)> {
    let text = |text: &Text| String::from_utf8(text.0.to_vec()).expect("UTF-8");
    match prompt {
        Prompt::Chat(messages) => {
            let messages = messages.iter();
            messages.map(|it| (it.role, text(&it.content))).collect()
        }
        Prompt::Raw(_) | Prompt::Pair { .. } | Prompt::Infill(_) => {
            let texts = prompt.texts().into_iter();
            texts.map(|it| (Role::User, text(it))).collect()
        }
    }
}
