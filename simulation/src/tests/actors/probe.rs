//! An application actor that does what a test tells it, and writes down all that it gets.

use actor::{Actor, ActorRef, Chat, Context, Error, Event, ModelError, Name, NodeId, Outcome};
use actor::{Reply, Sender};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const PROBE: Name<Probe> = Name::new("probe");
pub(super) const PRIVATE: Name<Probe> = Name::new("private");
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Do {
    /// Write the number down, and reply with it.
    Note(u64, String),
    /// Save the number, and reply with it.
    Save(u64),
    Delete,
    Ignore,
    /// Save and send something, and then fail.
    Fail(ActorRef<Probe>),
    /// Send notes with these numbers, padded with so many bytes.
    Tell(ActorRef<Probe>, std::ops::Range<u64>, usize),
    Ask(ActorRef<Probe>, Box<Self>),
    Watch(ActorRef<Probe>),
    WatchGroup,
    Chat(String, u64),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Probe {
    pub(super) notes: Vec<(NodeId, u64)>,
    pub(super) person: String,
    pub(super) replies: Vec<Result<u64, Error>>,
    pub(super) answers: Vec<Result<String, ModelError>>,
    pub(super) events: Vec<Event>,
    pub(super) loaded: Option<u64>,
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
        Ok(())
    }
}

/// Another program's idea of the same actor.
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
