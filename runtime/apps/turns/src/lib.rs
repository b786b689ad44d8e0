//! Turns: the running answers of chats. Tabs, phones and terminals only watch them.
//!
//! # Role
//! It starts a [`Turn`] for each question, and a [`ToolServer`] for each MCP server of a chat. It
//! knows whose turns are running, stops servers that are idle, and has the drafts of lost turns
//! added to their chats. The drivers in `drivers.rs` do the I/O of all three actors.
//!
//! # Invariants
//! A stored chat has one turn at a time. A server is stopped only while no turn uses it. A chat
//! whose calls somebody else's computer may have steered stays marked while its tenant is in use.
//!
//! # After restart
//! Its children have ended with it, and so have their commands and servers. Their drafts are added
//! to their chats, marked as interrupted. Nothing continues until a user asks for that. Chats with
//! tools get new tenants, so they reuse no cache.

mod drivers;
mod journal;
mod protocol;
mod servers;
mod tool_server;
mod toolbox;
mod trust;
mod turn;
mod writers;

pub use drivers::{
    CallRef, DRAFTS, Done, Drafts, Facts, Fault, LEASE, MCP, Mcp, Notice, Opened, Prepare,
    Prepared, Progress, Rights, Rule, Run, STEPS, Step, Tool,
};
pub use journal::{CallState, Change, Ending, Fit, Proposal, Readers};
pub use protocol::{
    Answer, Browser, Message, Place, Question, Refusal, Reply, Request, Selection, TurnId,
};
pub use tool_server::ToolServer;
pub use turn::{APPROVAL_WAIT, CALLS_MAX, RUN_WAIT, STEPS_MAX, Turn};

use actor::{Actor, ActorId, ActorRef, Context, Error, Event, Name, NodeId, Outcome};
use actor::{Registration, Restart, Sender};
use serde::{Deserialize, Serialize};
use servers::Servers;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The actor's name.
pub const TURNS: Name<Turns> = Name::new("chats.turns");

/// Running turns: a lecture hall of guests.
const TURNS_MAX: usize = 256;
/// Places that only the node's own user can take.
const RESERVED: usize = 16;
/// Chats that are remembered as exposed. Beyond this all start again with empty caches.
const EXPOSED_MAX: usize = 10_000;
/// A draft may wait for a full disk, or for the computer that has its chat.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));

type Ctx = Context<Turns>;

/// The child that runs this turn.
///
/// # Errors
/// None: each id makes a valid name.
pub fn turn_at(node: NodeId, id: TurnId) -> Result<ActorRef<Turn>, Error> {
    Ok(TURNS
        .child(&key_of(id))
        .map_err(|_| Error::InvalidName)?
        .at(node))
}

fn key_of(id: TurnId) -> String {
    format!("{id:016x}")
}

/// The actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Turns {
    turns: BTreeMap<TurnId, Listed>,
    servers: Servers,
    /// Conversations with tools that somebody else's computer has seen, and whether they were
    /// private then. Such a computer may have filled a cache that one of the user's own has copied
    /// since, and so could steer later calls.
    exposed: BTreeSet<(u64, bool)>,
    /// Salts the tenants of those conversations.
    epoch: u64,
    /// The last wait for drafts that could not be added to their chats.
    backoff: Duration,
    /// The number of the latest retry. The timers of earlier ones do nothing.
    retries: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Listed {
    browser: Browser,
    chat: Option<u64>,
    conversation: u64,
    has_tools: bool,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Running,
    /// Its answer is only in memory, and waits for room on the disk.
    Unsaved,
    /// Its watchers are reading the end.
    Over,
}

/// What a timer or an ask of [`Turns`] is for.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Tag {
    /// The recovery of drafts, or the wait before its retry with this number.
    Recovery(u64),
    /// The search for idle servers.
    Sweep,
}

impl Turns {
    /// What a node runs it with.
    pub fn registration() -> Registration {
        let parent = Registration::new(TURNS, Self::default);
        parent.child::<Turn>().child::<ToolServer>()
    }

    /// The turns that have not ended.
    pub fn running(&self) -> impl Iterator<Item = TurnId> {
        let running = self.turns.iter().filter(|it| it.1.phase == Phase::Running);
        running.map(|(id, _)| *id)
    }

    fn check(&self, ctx: &Ctx, question: &Question) -> Result<(), Refusal> {
        let has_drivers = !ctx.group(LEASE).is_empty()
            && !ctx.group(STEPS).is_empty()
            && !ctx.group(DRAFTS).is_empty()
            && !ctx.group(MCP).is_empty();
        let is_same = |it: &&Listed| (it.browser, it.chat) == (question.browser, question.chat);
        let mut earlier = self.turns.values().filter(is_same);
        let earlier = earlier.find(|it| it.chat.is_some() && it.phase != Phase::Over);
        let reserved = if question.is_owner { 0 } else { RESERVED };
        match earlier.map(|it| it.phase) {
            _ if !has_drivers => Err(Refusal::Starting),
            Some(Phase::Unsaved) => Err(Refusal::Unsaved),
            Some(Phase::Running | Phase::Over) => Err(Refusal::Running),
            None if self.turns.len() + reserved >= TURNS_MAX => Err(Refusal::Full),
            None if !self.servers.have_room_for(question) => Err(Refusal::Full),
            None => Ok(()),
        }
    }

    fn begin(&mut self, ctx: &mut Ctx, question: Question) -> Result<(), Refusal> {
        self.check(ctx, &question)?;
        let (id, conversation) = (question.id, question.conversation);
        let listed = Listed {
            browser: question.browser,
            chat: question.chat,
            conversation,
            has_tools: question.tools.is_some(),
            phase: Phase::Running,
        };
        let exposed = [false, true].map(|it| self.exposed.contains(&(conversation, it)));
        let spawned = self.servers.lend(ctx, &question).and_then(|servers| {
            let turn = Turn::new(question, servers, (self.epoch, exposed));
            ctx.spawn_with(&key_of(id), &turn, Restart::Never)
        });
        if spawned.is_err() {
            self.servers.release(ctx, id);
            return Err(Refusal::Full);
        }
        self.turns.insert(id, listed);
        Ok(())
    }

    fn expose(&mut self, conversation: u64, is_private: bool) {
        if self.exposed.len() >= EXPOSED_MAX {
            self.exposed.clear();
            self.epoch = self.epoch.wrapping_add(1);
        }
        self.exposed.insert((conversation, is_private));
    }

    fn recover(&mut self, ctx: &mut Ctx) -> Outcome {
        self.retries += 1;
        let running = self.turns.iter().filter(|it| it.1.phase != Phase::Over);
        let order = Drafts::Recover(running.map(|(id, _)| *id).collect());
        let tag = Tag::Recovery(self.retries);
        Ok(ctx.ask(DRAFTS.at(ctx.node()), &order, RETRY.1, tag)?)
    }

    fn on_child_ended(&mut self, ctx: &mut Ctx, child: ActorId) -> Outcome {
        let id = child
            .name
            .key()
            .and_then(|it| TurnId::from_str_radix(it, 16).ok());
        let Some((id, listed)) = id.and_then(|id| self.turns.remove_entry(&id)) else {
            return Ok(());
        };
        self.servers.release(ctx, id);
        if listed.phase == Phase::Over {
            return Ok(());
        }
        // It may not have said who has seen its chat.
        for is_private in [false, true].into_iter().filter(|_| listed.has_tools) {
            self.expose(listed.conversation, is_private);
        }
        self.backoff = Duration::ZERO;
        self.recover(ctx)
    }

    fn set_phase(&mut self, ctx: &mut Ctx, id: TurnId, phase: Phase) {
        self.turns.entry(id).and_modify(|it| it.phase = phase);
        self.servers.release(ctx, id);
    }
}

impl Actor for Turns {
    type Message = Message;
    type Reply = Answer;
    type Tag = Tag;

    fn start(&mut self, ctx: &mut Ctx) -> Outcome {
        self.epoch = ctx.random();
        Ok(ctx.watch_group(DRAFTS)?)
    }

    fn handle(&mut self, ctx: &mut Ctx, from: Sender<Answer>, message: Message) -> Outcome {
        match message {
            Message::Begin(question) => {
                let begun = self.begin(ctx, *question);
                ctx.reply(&from, &Answer::Begun(begun))?;
            }
            Message::List(browser) => {
                let own = self.running().map(|id| (id, &self.turns[&id]));
                let own = own.filter(|(_, it)| it.browser == browser);
                let own = own.map(|(id, it)| (id, it.chat)).collect();
                ctx.reply(&from, &Answer::Running(own))?;
            }
            Message::Unlinked(node) => {
                for id in self.running() {
                    ctx.tell(turn_at(ctx.node(), id)?, &Request::Unlinked(node))?;
                }
                ctx.reply(&from, &Answer::Told)?;
            }
            Message::Exposed(conversation, is_private) => self.expose(conversation, is_private),
            Message::Moved(id, chat) => {
                self.turns.entry(id).and_modify(|it| it.chat = Some(chat));
            }
            Message::Unsaved(id) => self.set_phase(ctx, id, Phase::Unsaved),
            Message::Finished(id, leaves_draft) => {
                self.set_phase(ctx, id, Phase::Over);
                if leaves_draft {
                    self.backoff = Duration::ZERO;
                    self.recover(ctx)?;
                }
            }
        }
        self.servers.sweep(ctx)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, tag: Tag) -> Outcome {
        match tag {
            Tag::Recovery(number) if number == self.retries => self.recover(ctx),
            Tag::Recovery(_) => Ok(()),
            Tag::Sweep => self.servers.on_timer(ctx),
        }
    }

    fn on_reply(&mut self, ctx: &mut Ctx, tag: Tag, reply: actor::Reply) -> Outcome {
        if matches!(drivers::read(&reply), Ok(Done::Recovered(true))) {
            return Ok(());
        }
        self.backoff = (self.backoff * 2).clamp(RETRY.0, RETRY.1);
        Ok(ctx.after(self.backoff, tag)?)
    }

    fn on_event(&mut self, ctx: &mut Ctx, event: Event) -> Outcome {
        if let Event::ChildEnded(child) = event {
            self.on_child_ended(ctx, child)?;
        } else if matches!(event, Event::Up(_)) {
            self.recover(ctx)?;
        }
        self.servers.sweep(ctx)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        vec![
            ("turns", self.running().count().to_string()),
            ("servers", self.servers.count().to_string()),
        ]
    }
}
