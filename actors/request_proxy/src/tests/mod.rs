//! Shared test harness for the request proxy.

mod caches;
mod chaos;
mod deadlines;
mod flow;
mod handover;
mod log;
mod page;
mod parameters;
mod progress;
mod resume;
mod search;
mod text;

use crate::RequestProxy;
use bytes::Bytes;
use kernel::{Ctx, Effect, Exit, Incarnation, Machine, ReturnReason, Signal, scripted};
use messages::inference_worker::Input as ToWorker;
use messages::peer_session::Input as ToSession;
use messages::ports::gateway::Resumption;
use messages::ports::{gateway, stream};
use messages::preset::{Given, Preset};
use messages::request_proxy::{Failure, Flow, GaveUp, Input, Seed};
use messages::router::{Because, Choice, Input as ToRouter, NoRoute, Outcome, Query, Via, Why};
use messages::wire::{
    Accepted, Beacon, End, JobReply, Preview, Progress, Refused, Reused, UsageReport, Waits,
};
use messages::{
    Address, Compute, DeviceId, Digest, EndReason, Job, Label, List, Message, Micros, NetworkId,
    NodeId, Now, Options, Prompt, Refusal, RequestId, StreamId, Text, TokenBatch, TokenId,
    TokenPiece, TraceContext, Usage, Wall,
};

pub(super) const ME: NodeId = NodeId([0; 32]);
pub(super) const REQUEST: RequestId = RequestId { boot: 1, n: 1 };
pub(super) const LOCAL: Via = Via::Local(ME, DeviceId(0));

/// A remote provider.
pub(super) const fn peer(n: u8) -> Via {
    Via::Peer(NetworkId([9; 32]), NodeId([n; 32]))
}

pub(super) fn daily_limit() -> messages::DailyLimit {
    messages::DailyLimit {
        who: "carla".into(),
        counted: messages::Counted::Requests,
        most: 50,
        retry_after_secs: 600,
    }
}

pub(super) fn seed() -> Seed {
    Seed {
        request: REQUEST,
        trace: TraceContext::begin([1, 2], 3),
        parent: None,
        me: ME,
        model: Label::truncated("scripted"),
        prompt: Prompt::Raw(Text::from("say something")),
        arrived: Wall(77),
        temperature_e6: 1_000_000,
        top_p_e6: 1_000_000,
        seed: Some(5),
        max_tokens: None,
        stops: List::new(),
        options: Options::default(),
        given: Given::default(),
        ignored: Label::default(),
        wish: None,
        audience: messages::Audience::default(),
        names_early: false,
        client: Label::default(),
        auto: None,
        tenant: Digest([3; 32]),
        silence: Micros::from_secs(300),
    }
}

pub(super) fn choice(via: Via) -> Choice {
    Choice {
        preset: Preset::default(),
        via,
        advert: scripted::advert(),
        why: Why {
            is_peer: false,
            because: Because::Only,
            left_out: 0,
        },
        time: Micros(0),
        prompt_pace: 0,
        kept: None,
    }
}

pub(super) fn piece(id: u32, bytes: &[u8]) -> TokenPiece {
    TokenPiece {
        id: TokenId(id),
        bytes: Bytes::copy_from_slice(bytes),
    }
}

/// The request's result as seen by the client.
pub(super) type Ended = Result<(EndReason, Usage, Resumption), Failure>;

/// The result of a request that gave up after `attempts` failed attempts.
pub(super) const fn lost(attempts: u32, why: GaveUp) -> Option<Ended> {
    Some(Err(Failure::ProvidersLost {
        attempts,
        why,
        engine_error: None,
    }))
}

/// Drives a request with a fake clock, a client and scripted providers.
pub(super) struct Rig {
    pub(super) on: kernel::Bench<RequestProxy>,
    /// The text the client has received.
    pub(super) text: String,
    pub(super) interims: Vec<gateway::Interim>,
    pub(super) seen: Vec<messages::NodeId>,
    /// The parameters that each provider ignored, if any.
    pub(super) ignored: Vec<String>,
    /// Whether the response has started.
    pub(super) begun: bool,
    pub(super) ended: Option<Ended>,
    /// Whether the actor stopped itself.
    pub(super) stopped: bool,
    /// The last router query.
    pub(super) query: Option<Query>,
    /// Whether the gateway is stalled.
    pub(super) behind: bool,
    /// The message that carried the last job.
    pub(super) ask: Option<Message>,
    /// The jobs sent to providers, in order.
    pub(super) jobs: Vec<(Via, Job)>,
    /// The outcomes reported to the router, in order.
    pub(super) outcomes: Vec<(Via, Outcome)>,
    /// The `Compute` in the next `Accepted`.
    pub(super) compute: Compute,
    /// The transition table rows that match the last message or signal.
    pub(super) rows: &'static [&'static str],
}

impl Rig {
    /// Starts a request at time zero, which queries the router.
    pub(super) fn new(seed: Seed) -> Self {
        let mut rig = Self::unborn(seed);
        rig.start();
        rig
    }

    /// Like `new`, with a token limit.
    pub(super) fn limited(max_tokens: u32) -> Self {
        let max_tokens = Some(max_tokens);
        Self::new(Seed {
            max_tokens,
            ..seed()
        })
    }

    /// A request that has not started.
    pub(super) fn unborn(seed: Seed) -> Self {
        let actor = RequestProxy::new(seed, Ctx::seeded(1));
        let now = Now::default();
        Self {
            on: kernel::Bench::at(actor, now),
            text: String::new(),
            interims: Vec::new(),
            seen: Vec::new(),
            ignored: Vec::new(),
            begun: false,
            ended: None,
            stopped: false,
            query: None,
            behind: false,
            ask: None,
            jobs: Vec::new(),
            outcomes: Vec::new(),
            compute: scripted::advert().compute,
            rows: &[],
        }
    }

    /// A request that has received `tokens` scripted tokens from `via`, 10 ms apart.
    pub(super) fn streaming(via: Via, tokens: u32) -> Self {
        let mut rig = Self::new(seed());
        rig.accepted(via);
        rig.stream_tokens(0..tokens);
        rig
    }

    pub(super) fn start(&mut self) -> Vec<Effect> {
        self.signal(Signal::Started(Incarnation { boot: 1, n: 1 }))
    }

    /// The number of the last attempt.
    pub(super) fn attempt(&self) -> u32 {
        u32::try_from(self.jobs.len()).unwrap()
    }

    pub(super) fn job(&self) -> &Job {
        &self.jobs.last().unwrap().1
    }

    pub(super) fn phase(&self) -> &'static str {
        self.on.actor.view().phase
    }

    /// Whether the last router query excluded this provider.
    pub(super) fn excludes(&self, via: Via) -> bool {
        self.query.as_ref().unwrap().exclude.contains(&via)
    }

    /// Answers the last router query.
    pub(super) fn routed(&mut self, choice: Result<Choice, NoRoute>) -> Vec<Effect> {
        let attempt = self.query.as_ref().unwrap().attempt;
        self.tell(Input::Routed {
            attempt,
            choice: choice.map(Box::new),
            others: List::new(),
        })
    }

    /// Routes the request to `via` and opens its stream.
    pub(super) fn asked(&mut self, via: Via) {
        let before = self.attempt();
        self.routed(Ok(choice(via)));
        assert_eq!(self.attempt(), before + 1, "the provider is not asked");
        if matches!(via, Via::Peer(..)) {
            self.opened(self.attempt());
        }
    }

    pub(super) fn opened(&mut self, attempt: u32) -> Vec<Effect> {
        let stream = StreamId(u64::from(attempt));
        self.tell(Input::Opened { attempt, stream })
    }

    pub(super) fn stream(&self) -> StreamId {
        StreamId(u64::from(self.attempt()))
    }

    /// Like `asked`, and the provider accepts the job.
    pub(super) fn accepted(&mut self, via: Via) {
        self.asked(via);
        self.accept();
    }

    pub(super) fn accept(&mut self) -> Vec<Effect> {
        let (prompt, prompt_tokens) = scripted::prompt(&self.job().prompt);
        let (attempt, compute) = (self.attempt(), self.compute);
        let accepted = Accepted {
            attempt,
            prompt,
            prompt_tokens,
            compute,
        };
        self.reply(JobReply::Accepted(accepted))
    }

    /// Sends the scripted tokens at `positions`, one per reply, 10 ms apart.
    pub(super) fn stream_tokens(&mut self, positions: std::ops::Range<u32>) {
        for at in positions {
            self.wait(10);
            self.scripted(at..at + 1);
        }
    }

    /// Sends the scripted tokens at `positions` in one reply.
    pub(super) fn scripted(&mut self, positions: std::ops::Range<u32>) -> Vec<Effect> {
        let seed = self.job().sampling.seed;
        let tokens = positions
            .clone()
            .map(|at| scripted::token(seed, at))
            .collect();
        self.tokens(positions.start, tokens)
    }

    pub(super) fn tokens(&mut self, first: u32, tokens: Vec<TokenPiece>) -> Vec<Effect> {
        let (attempt, tokens) = (self.attempt(), List::truncated(tokens));
        self.reply(JobReply::Tokens(TokenBatch {
            attempt,
            first,
            tokens,
        }))
    }

    pub(super) fn end(&mut self, reason: EndReason, tokens: u32) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::End(End {
            attempt,
            reason,
            tokens,
        }))
    }

    pub(super) fn refused(&mut self, why: Refusal) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Refused(Refused { attempt, why }))
    }

    pub(super) fn beacon(&mut self, steps: u64) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Beacon(Beacon { attempt, steps }))
    }

    pub(super) fn progress(&mut self, tokens: u32) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Progress(Progress { attempt, tokens }))
    }

    pub(super) fn preview(&mut self, offset: u32, text: &str) -> Vec<Effect> {
        let (attempt, text) = (self.attempt(), text.into());
        self.reply(JobReply::Preview(Preview {
            attempt,
            offset,
            text,
        }))
    }

    /// Reports `tokens` prompt tokens as cached.
    pub(super) fn reused(&mut self, tokens: u32) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Reused(Reused { attempt, tokens }))
    }

    /// Reports usage from the provider's upstream server.
    pub(super) fn usage(&mut self, usage: messages::Usage) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Usage(UsageReport { attempt, usage }))
    }

    /// Reports that the provider has no slot for the job.
    pub(super) fn waits(&mut self) -> Vec<Effect> {
        let attempt = self.attempt();
        self.reply(JobReply::Waits(Waits { attempt }))
    }

    pub(super) fn limit_reached(&mut self) -> Vec<Effect> {
        let (attempt, why) = (self.attempt(), Refusal::Limited(daily_limit()));
        self.reply(JobReply::Refused(Refused { attempt, why }))
    }

    pub(super) fn reply(&mut self, reply: JobReply) -> Vec<Effect> {
        self.tell(Input::Reply(reply))
    }

    pub(super) fn stream_ended(&mut self) -> Vec<Effect> {
        let attempt = self.attempt();
        self.tell(Input::StreamEnded { attempt })
    }

    pub(super) fn silent(&mut self) -> Vec<Effect> {
        let attempt = self.attempt();
        self.tell(Input::Silent { attempt })
    }

    pub(super) fn flow(&mut self, flow: Flow) -> Vec<Effect> {
        self.tell(Input::Client(flow))
    }

    pub(super) fn down(&mut self, who: Address) -> Vec<Effect> {
        self.signal(Signal::down(who, Exit::Killed))
    }

    pub(super) fn returned(&mut self, message: Message, why: ReturnReason) -> Vec<Effect> {
        self.signal(Signal::returned(message, why))
    }

    /// The result of a completed answer. Panics otherwise.
    #[track_caller]
    pub(super) fn finished(&self) -> (EndReason, Usage, Resumption) {
        match &self.ended {
            Some(Ok(end)) => *end,
            other => panic!("{other:?}"),
        }
    }

    /// Advances the clock, firing deadlines as they come due.
    pub(super) fn wait(&mut self, millis: u64) -> Vec<Effect> {
        let end = self.on.now.mono + Micros::from_millis(millis);
        let mut effects = Vec::new();
        while self.on.comes_due(end) {
            effects.extend(self.deadline());
        }
        effects
    }

    pub(super) fn deadline(&mut self) -> Vec<Effect> {
        let effects = self.on.wake();
        self.after(effects)
    }

    pub(super) fn tell(&mut self, input: Input) -> Vec<Effect> {
        self.rows = page::rows_of(&input);
        let effects = self.on.tell(input);
        self.after(effects)
    }

    pub(super) fn signal(&mut self, signal: Signal) -> Vec<Effect> {
        self.rows = page::rows_of_signal(&signal);
        let effects = self.on.signal(signal);
        self.after(effects)
    }

    /// Records a step's effects, and acknowledges its text unless the gateway is stalled.
    fn after(&mut self, effects: Vec<Effect>) -> Vec<Effect> {
        for effect in &effects {
            self.watch_effect(effect);
        }
        let spoke = effects
            .iter()
            .any(|effect| matches!(name(effect), Some("text" | "interim")));
        if spoke && !self.behind {
            assert_eq!(self.on.tell(Input::Taken), []);
        }
        effects
    }

    /// Records what the client and the other actors see, and checks that nothing follows the end.
    fn watch_effect(&mut self, effect: &Effect) {
        if let (Effect::Tell(message), Some("ask")) = (effect, name(effect)) {
            self.ask = Some(message.clone());
        }
        match effect {
            Effect::Tell(Message::Gateway(command)) => self.watch_client(command),
            Effect::Tell(Message::Router(ToRouter::Route(query))) => {
                assert!(!self.stopped, "it seeks after its end");
                self.query = Some((**query).clone());
            }
            Effect::Tell(Message::Router(ToRouter::Outcome { via, result })) => {
                self.outcomes.push((*via, *result));
            }
            Effect::Tell(Message::Worker(device, ToWorker::Job { job, .. })) => {
                self.jobs.push((Via::Local(ME, *device), (**job).clone()));
            }
            Effect::Tell(Message::Session(network, peer, ToSession::Open { job, .. })) => {
                self.jobs
                    .push((Via::Peer(*network, *peer), (**job).clone()));
            }
            Effect::Stop(who, _) => {
                assert_eq!(*who, Address::Proxy(REQUEST));
                assert!(!self.stopped, "it stops twice");
                self.stopped = true;
            }
            Effect::Tell(_) | Effect::Start(_) | Effect::Watch(_) | Effect::Unwatch(_) => {}
        }
    }

    fn watch_client(&mut self, command: &gateway::Command) {
        assert_eq!(self.ended, None, "something follows the end: {command:?}");
        match command {
            gateway::Command::Started { .. } => {
                assert!(!self.begun && self.text.is_empty(), "it begins twice");
                self.begun = true;
            }
            gateway::Command::Ignored { names, .. } => self.ignored.push(names.to_string()),
            gateway::Command::Moved { .. } => assert!(self.begun, "it moves and has not begun"),
            gateway::Command::Seen { nodes, .. } => self.seen.extend(nodes),
            gateway::Command::Interim(_, interim) => {
                assert!(self.begun, "news before the response began");
                self.interims.push(interim.clone());
            }
            gateway::Command::Delta { offset, text, .. } => {
                assert!(self.begun, "text before the response began");
                assert_eq!(*offset, self.text.len() as u64, "a hole or an overlap");
                assert!(!text.is_empty(), "an empty delta");
                // Panics if a delta splits a UTF-8 character.
                self.text.push_str(std::str::from_utf8(&text.0).unwrap());
            }
            gateway::Command::Finished {
                reason,
                usage,
                total,
                resumption,
                ..
            } => {
                assert_eq!(*total, self.text.len() as u64, "it ends somewhere else");
                self.ended = Some(Ok((*reason, *usage, *resumption)));
            }
            gateway::Command::Failed { why, .. } => self.ended = Some(Err(why.clone())),
            gateway::Command::Models(_)
            | gateway::Command::Answer { .. }
            | gateway::Command::Verdict { .. }
            | gateway::Command::Chat(..)
            | gateway::Command::CancelChat(..)
            | gateway::Command::StreamChat(..)
            | gateway::Command::ContinueChat(..)
            | gateway::Command::NarrowChat(..)
            | gateway::Command::Forwarded(..)
            | gateway::Command::LenderReady => {
                panic!("not a request's message: {command:?}")
            }
        }
    }
}

/// The effects as named in the transition table, without watches and outcomes.
pub(super) fn names(effects: &[Effect]) -> String {
    let mut words: Vec<_> = effects.iter().filter_map(name).collect();
    if words.contains(&"end") || words.contains(&"fail") {
        words.retain(|word| *word != "quit");
    }
    words.join(" ")
}

fn name(effect: &Effect) -> Option<&'static str> {
    match effect {
        Effect::Tell(message) => name_of_message(message),
        Effect::Stop(..) => Some("quit"),
        Effect::Watch(_) | Effect::Unwatch(_) => None,
        Effect::Start(_) => panic!("a request starts nobody"),
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a request sends few sorts of messages"
)]
fn name_of_message(message: &Message) -> Option<&'static str> {
    match message {
        Message::Router(ToRouter::Route(_)) => Some("route"),
        Message::Router(_)
        | Message::Gateway(gateway::Command::Ignored { .. } | gateway::Command::Seen { .. }) => {
            None
        }
        Message::Worker(_, ToWorker::Job { .. }) | Message::Session(..) => Some("ask"),
        Message::Worker(_, ToWorker::Cancel { .. })
        | Message::Stream(_, stream::Command::Cancel) => Some("cancel"),
        Message::Worker(_, ToWorker::Sink { .. })
        | Message::Stream(_, stream::Command::Read(_)) => Some("flow"),
        Message::Gateway(gateway::Command::Started { .. } | gateway::Command::Moved { .. }) => {
            Some("begin")
        }
        Message::Gateway(gateway::Command::Delta { .. }) => Some("text"),
        Message::Gateway(gateway::Command::Interim(..)) => Some("interim"),
        Message::Gateway(gateway::Command::Finished { .. }) => Some("end"),
        Message::Gateway(gateway::Command::Failed { .. }) => Some("fail"),
        other => panic!("not a message of the page: {other:?}"),
    }
}
