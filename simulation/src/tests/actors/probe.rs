//! A test actor that executes commands and records everything it receives.

use actor::{Actor, ActorRef, Chat, Context, Error, Event, ModelError, Name, NodeId, Outcome};
use actor::{AsyncDriver, ChatEvent, Item, Reply, Restart, Sender, StreamId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const PROBE: Name<Probe> = Name::new("probe");
pub(super) const PRIVATE: Name<Probe> = Name::new("private");
/// A driver that counts up to a number, one per second.
pub(super) const COUNT: Name<AsyncDriver<u64, u64, u64>> = Name::new("count");
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Do {
    /// Record the number and reply with it.
    Note(u64, String),
    /// Save the number, and reply with it.
    Save(u64),
    Delete,
    Ignore,
    /// Save state, send a message, then fail.
    Fail(ActorRef<Probe>),
    /// Send a note for each number, padded by the given number of bytes.
    Tell(ActorRef<Probe>, std::ops::Range<u64>, usize),
    Ask(ActorRef<Probe>, Box<Self>),
    Watch(ActorRef<Probe>),
    WatchGroup,
    Chat(String, u64),
    All(Vec<Self>),
    /// Forward a command.
    Order(ActorRef<Probe>, Box<Self>),
    Spawn(String, Restart),
    StopChild(String),
    Stop,
    StreamChat,
    /// Ask the driver to count up to this number.
    Count(u64),
    /// Cancel the last stream.
    Cancel,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Probe {
    pub(super) notes: Vec<(NodeId, u64)>,
    pub(super) person: String,
    pub(super) replies: Vec<Result<u64, Error>>,
    pub(super) answers: Vec<Result<String, ModelError>>,
    pub(super) events: Vec<Event>,
    pub(super) loaded: Option<u64>,
    /// The number of notes received when the last event arrived.
    pub(super) notes_at_event: usize,
    pub(super) refusals: Vec<Error>,
    pub(super) items: Vec<u64>,
    pub(super) chat_events: Vec<ChatEvent>,
    stream: Option<StreamId>,
}

impl Actor for Probe {
    type Message = Do;
    type Reply = u64;
    type Tag = ();

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        self.loaded = ctx.load("number")?;
        Ok(())
    }

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<u64>, what: Do) -> Outcome {
        match what {
            Do::Note(number, _) => {
                self.notes.push((from.node(), number));
                from.person().clone_into(&mut self.person);
                ctx.reply(&from, &number)?;
            }
            Do::Save(number) => {
                ctx.reply(&from, &number)?;
                ctx.save("number", &number)?;
            }
            Do::Delete => ctx.delete("number"),
            Do::Ignore => {}
            Do::Fail(to) => {
                ctx.save("number", &666_u64)?;
                ctx.tell(to, &Do::Note(666, String::new()))?;
                return Err(actor::Failure::new("as told"));
            }
            Do::Tell(to, numbers, bytes) => {
                for number in numbers {
                    ctx.tell(to, &Do::Note(number, "x".repeat(bytes)))?;
                }
            }
            Do::Ask(to, what) => ctx.ask(to, &what, TIMEOUT, ())?,
            Do::Watch(who) => ctx.watch(who)?,
            Do::WatchGroup => ctx.watch_group(PROBE)?,
            Do::Chat(model, secs) => {
                let chat = Chat::new(model).user("hello").seed(7).max_tokens(200);
                ctx.chat(chat, Duration::from_secs(secs), ())?;
            }
            Do::All(all) => {
                for what in all {
                    self.handle(ctx, from.clone(), what)?;
                }
            }
            Do::Order(to, what) => ctx.tell(to, &what)?,
            Do::Spawn(key, restart) => {
                let spawned = ctx.spawn_with(&key, &Self::default(), restart);
                self.refusals.extend(spawned.err());
            }
            Do::StopChild(key) => ctx.stop_child(&key),
            Do::Stop => ctx.stop(),
            Do::StreamChat => {
                let chat = Chat::new("scripted").user("hello").seed(7).max_tokens(200);
                self.stream = Some(ctx.stream_chat(chat, TIMEOUT, ())?);
            }
            Do::Count(to) => self.stream = Some(ctx.stream(COUNT, &to, TIMEOUT, ())?),
            Do::Cancel => drop(self.stream.and_then(|it| ctx.cancel(it))),
        }
        Ok(())
    }

    fn on_reply(&mut self, _: &mut Context<Self>, (): (), reply: Reply) -> Outcome {
        self.replies.push(reply.read::<Self>());
        Ok(())
    }

    fn on_answer(
        &mut self,
        _: &mut Context<Self>,
        (): (),
        it: Result<String, ModelError>,
    ) -> Outcome {
        self.answers.push(it);
        Ok(())
    }

    fn on_event(&mut self, _: &mut Context<Self>, event: Event) -> Outcome {
        self.events.push(event);
        self.notes_at_event = self.notes.len();
        Ok(())
    }

    fn on_item(&mut self, _: &mut Context<Self>, _: StreamId, item: Item) -> Outcome {
        self.items.push(item.read()?);
        Ok(())
    }

    fn on_chat_event(&mut self, _: &mut Context<Self>, _: StreamId, it: ChatEvent) -> Outcome {
        self.chat_events.push(it);
        Ok(())
    }
}

/// An incompatible, newer version of the probe.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Newer;

impl Actor for Newer {
    type Message = Do;
    type Reply = u64;
    type Tag = ();
    const VERSION: u32 = 2;

    fn handle(&mut self, _: &mut Context<Self>, _: Sender<u64>, _: Do) -> Outcome {
        Err(actor::Failure::new("it has read a message of version 1"))
    }
}
