//! Runs the downloader and its fetcher for one model, in the process of a command.
//!
//! The hub's token, the proxy and the trusted certificates are those of the command's environment,
//! which a node that runs as a service does not have. Members are reached through the running node.

use crate::{Fetcher, FetcherConfig};
use host::Clock;
use kernel::{Ctx, DynMachine, Effect, Erased, Incarnation, Outbox, Signal, StepInput};
use messages::downloader::{
    Downloaded, Failure, Input, MemberAnswer, Providers, Request, Status, Wanted,
};
use messages::ports::fetcher::{Command, Event};
use messages::ports::{control, gateway, transport};
use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{Message, NodeId, QueryId, observer};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

/// The members of the running node, if one runs.
pub trait Members: Send + Sync {
    /// Who serves a model.
    fn providers(&self, wanted: &Wanted) -> Providers;
    /// Asks one about its files.
    fn ask(&self, peer: NodeId, question: FileQuestion) -> FileAnswer;
}

/// Downloads a model unless it is there, and shows each change of its status. What has arrived
/// stays, and the next call continues from there.
pub fn pull(
    config: FetcherConfig,
    asked: &str,
    members: Arc<dyn Members>,
    show: &mut dyn FnMut(&Status),
) -> Result<Downloaded, Failure> {
    // The downloader limits what is in flight.
    let (inbox, inputs) = channel();
    let events = inbox.clone();
    let report = move |event: Result<Event, String>| {
        let _ = events.send(event.map(|event| Input::Fetcher(Box::new(event))));
    };
    let mut host = Host {
        machine: Box::new(Erased::new(downloader::Downloader::new(Ctx::seeded(0)))),
        fetcher: Fetcher::reporting_to(Arc::new(config), report),
        clock: Clock::start(),
        members,
        inbox,
        status: None,
    };
    host.step(StepInput::Signal(Signal::Started(Incarnation::default())))?;
    host.ask(Request::Start(asked.to_owned()))?;
    loop {
        host.ask(Request::List)?;
        let status = host.status.take().ok_or(Failure::Interrupted)?;
        show(&status);
        if let Some(end) = status.end {
            return end;
        }
        let deadline = host.machine.deadline().ok_or(Failure::Interrupted)?;
        let wait = Duration::from_micros(deadline.at.since(host.clock.now().mono).0);
        host.step(match inputs.recv_timeout(wait) {
            Ok(Ok(input)) => StepInput::Message(Message::Downloader(input)),
            Ok(Err(_)) => return Err(Failure::Interrupted),
            Err(_) => StepInput::Deadline,
        })?;
    }
}

struct Host {
    machine: Box<dyn DynMachine>,
    fetcher: Fetcher,
    clock: Clock,
    members: Arc<dyn Members>,
    inbox: Sender<Result<Input, String>>,
    /// The downloader's last answer.
    status: Option<Status>,
}

impl Host {
    fn ask(&mut self, request: Request) -> Result<(), Failure> {
        let request = Input::Request(QueryId(0), request);
        self.step(StepInput::Message(Message::Downloader(request)))
    }

    fn step(&mut self, input: StepInput) -> Result<(), Failure> {
        let mut out = Outbox::new();
        let stepped = self.machine.step(self.clock.now(), input, &mut out);
        stepped.map_err(|_| Failure::Interrupted)?;
        for effect in out.effects_mut().drain(..) {
            if let Effect::Tell(message) = effect {
                self.deliver(message)?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, message: Message) -> Result<(), Failure> {
        if let Message::Fetcher(command) = message {
            // A command has no list: its download ends with it.
            let event = match command {
                Command::Load => Event::Loaded(Vec::new()),
                Command::Save(token, _) => Event::Saved(token, true),
                Command::Reset | Command::Work(..) | Command::End(_) | Command::Placed(..) => {
                    return self
                        .fetcher
                        .command(command)
                        .map_err(|_| Failure::Interrupted);
                }
            };
            let _ = self.inbox.send(Ok(Input::Fetcher(Box::new(event))));
        } else if let Message::Observer(observer::Input::Providers(job, wanted)) = message {
            self.ask_node(move |members| Input::Providers(job, members.providers(&wanted)));
        } else if let Message::Transport(transport::Command::Download(question)) = message {
            self.ask_node(move |members| {
                let answer = MemberAnswer::from(members.ask(question.peer, question.about));
                Input::Member(question, answer)
            });
        } else if let Message::Gateway(gateway::Command::Answer { answer, .. }) = message
            && let control::Answer::Downloads(answer) = *answer
        {
            let downloads = answer.map_err(|error| Failure::NoChoice(error.to_string()))?;
            self.status = downloads.all.into_iter().next();
        }
        Ok(())
    }

    /// The downloader has a deadline for each question, so a thread that panics stops nothing.
    fn ask_node(&self, ask: impl FnOnce(&dyn Members) -> Input + Send + 'static) {
        let (members, inbox) = (Arc::clone(&self.members), self.inbox.clone());
        thread::spawn(move || inbox.send(Ok(ask(&*members))).is_ok());
    }
}
