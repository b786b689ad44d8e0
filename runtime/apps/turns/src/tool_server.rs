//! ToolServer: the session of one chat with one MCP server.
//!
//! # Role
//! It starts the server when a turn first lists its tools, and passes calls on. The session
//! outlasts turns, until the parent stops this actor or the server ends.
//!
//! # Invariants
//! It has one session at most. A call goes only to the session that is ready when it arrives, and
//! is never repeated. Each list comes from the server, so it follows the server's changes. A server
//! that does not answer after an abandoned call is ended, because it would block later ones.
//!
//! # After restart
//! Its session has ended. The next list starts another one.

use crate::drivers::{self, TIMEOUT};
use crate::{CallState, Done, Fault, MCP, Mcp, Run, TurnId};
use actor::{Actor, Context, Item, Outcome, Reply, Sender, StreamId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// `npx` and `uvx` download a server when it first starts, and a kill then damages their caches.
const START_WAIT: Duration = Duration::from_secs(600);
/// A list of tools needs no work, but may cross the internet.
const LIST_WAIT: Duration = Duration::from_secs(30);
/// A server that has taken a cancellation lists its tools within this time.
const PROBE_WAIT: Duration = Duration::from_secs(5);
/// Turns that wait for the start. Earlier ones have given up.
const WAITING_MAX: usize = 16;

type Ctx = Context<ToolServer>;
type Asker = Sender<Result<Done, Fault>>;

/// The actor.
#[derive(Debug, Serialize, Deserialize)]
pub struct ToolServer {
    name: String,
    session: Option<Session>,
    /// Those that have asked for the tools while the server was starting or being probed.
    waiting: VecDeque<Asker>,
    calls: BTreeMap<TurnId, StreamId>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Session {
    id: u64,
    stream: StreamId,
    is_ready: bool,
    is_probed: bool,
    has_listed: bool,
}

/// What it is asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    /// Start the server if necessary, and list its tools.
    List,
    /// Call one.
    Call(Run),
    /// Abandon the call of this turn, if it has one.
    Cancel(TurnId),
}

/// What a timer or an ask is for. A `u64` names a session.
#[derive(Debug, Serialize, Deserialize)]
pub enum Tag {
    Session(u64),
    Probe(u64),
    /// With whether the session has been used before, and so may have expired since.
    List(u64, bool, Asker),
    Call(TurnId, Asker),
}

impl ToolServer {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            session: None,
            waiting: VecDeque::new(),
            calls: BTreeMap::new(),
        }
    }

    /// Lists the tools for those that wait, as soon as there is a session that answers.
    fn advance(&mut self, ctx: &mut Ctx) -> Outcome {
        match self.session {
            _ if self.waiting.is_empty() => {}
            Some(it) if it.is_ready && !it.is_probed => {
                for asker in self.waiting.drain(..) {
                    let tag = Tag::List(it.id, it.has_listed, asker);
                    ctx.stream(MCP, &Mcp::List(it.id), LIST_WAIT, tag)?;
                }
                self.session.iter_mut().for_each(|it| it.has_listed = true);
            }
            Some(_) => {}
            None => {
                let id = ctx.random();
                let open = Mcp::Open(id, self.name.clone());
                self.session = Some(Session {
                    id,
                    stream: ctx.stream(MCP, &open, Duration::MAX, Tag::Session(id))?,
                    is_ready: false,
                    is_probed: false,
                    has_listed: false,
                });
                ctx.after(START_WAIT, Tag::Session(id))?;
            }
        }
        Ok(())
    }

    fn end(&mut self, ctx: &mut Ctx, id: u64) -> Option<Session> {
        let ended = self.session.take_if(|it| it.id == id);
        ended.inspect(|it| drop(ctx.cancel(it.stream)))
    }

    /// Those that wait for a session that never became ready get its error. Otherwise they get a
    /// new one.
    fn on_lost(&mut self, ctx: &mut Ctx, id: u64, why: Fault) -> Outcome {
        if self.end(ctx, id).is_some_and(|it| !it.is_ready) {
            for asker in std::mem::take(&mut self.waiting) {
                ctx.reply(&asker, &Err(why.clone()))?;
            }
        }
        Ok(())
    }

    fn probe(&mut self, ctx: &mut Ctx) -> Outcome {
        if let Some(it) = self
            .session
            .as_mut()
            .filter(|it| it.is_ready && !it.is_probed)
        {
            it.is_probed = true;
            ctx.stream(MCP, &Mcp::List(it.id), PROBE_WAIT, Tag::Probe(it.id))?;
        }
        Ok(())
    }

    fn cancel(&mut self, ctx: &mut Ctx, turn: TurnId) -> Outcome {
        match self.calls.remove(&turn).and_then(|it| ctx.cancel(it)) {
            Some(_) => self.probe(ctx),
            None => Ok(()),
        }
    }

    fn silent(&self) -> Fault {
        unavailable(&self.name, "it does not answer")
    }
}

pub(crate) fn unavailable(server: &str, why: &str) -> Fault {
    let message = format!("The MCP server {server} is not available: {why}");
    Fault::new("tools_unavailable", &message)
}

impl Actor for ToolServer {
    type Message = Message;
    type Reply = Result<Done, Fault>;
    type Tag = Tag;

    const STORAGE_BYTES: usize = 0;

    fn handle(&mut self, ctx: &mut Ctx, from: Asker, message: Message) -> Outcome {
        match (message, self.session.filter(|it| it.is_ready)) {
            (Message::List, _) => {
                if self.waiting.len() >= WAITING_MAX {
                    self.waiting.pop_front();
                }
                self.waiting.push_back(from);
            }
            (Message::Call(run), Some(session)) => {
                let (turn, wait) = (run.call.turn, run.within + PROBE_WAIT);
                self.cancel(ctx, turn)?;
                let call = Mcp::Call(session.id, run);
                (self.calls).insert(turn, ctx.stream(MCP, &call, wait, Tag::Call(turn, from))?);
            }
            (Message::Call(_), None) => {
                let why = format!(
                    "The MCP server {} has ended. The call did not run.",
                    self.name
                );
                ctx.reply(&from, &Ok(Done::Ran(CallState::Failed, why)))?;
            }
            (Message::Cancel(turn), _) => self.cancel(ctx, turn)?,
        }
        self.advance(ctx)
    }

    fn on_item(&mut self, ctx: &mut Ctx, stream: StreamId, _: Item) -> Outcome {
        if let Some(session) = self.session.as_mut().filter(|it| it.stream == stream) {
            session.is_ready = true;
        }
        self.advance(ctx)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, tag: Tag) -> Outcome {
        match tag {
            Tag::Session(id) if self.session.is_some_and(|it| !it.is_ready) => {
                self.on_lost(ctx, id, self.silent())
            }
            Tag::Session(_) | Tag::Probe(_) | Tag::List(..) | Tag::Call(..) => Ok(()),
        }
    }

    fn on_reply(&mut self, ctx: &mut Ctx, tag: Tag, reply: Reply) -> Outcome {
        match (tag, drivers::read(&reply)) {
            (Tag::Session(id), result) => {
                self.on_lost(ctx, id, result.err().unwrap_or_else(Fault::interrupted))?;
            }
            (Tag::Probe(id), Ok(_)) => {
                let probed = self.session.iter_mut().filter(|it| it.id == id);
                probed.for_each(|it| it.is_probed = false);
            }
            (Tag::Probe(id), Err(_)) => _ = self.end(ctx, id),
            (Tag::List(id, true, asker), Err(why)) if !why.has_code(TIMEOUT) => {
                self.end(ctx, id);
                self.waiting.push_back(asker);
            }
            (Tag::List(id, _, asker), Err(why)) => {
                self.end(ctx, id);
                let why = if why.has_code(TIMEOUT) {
                    self.silent()
                } else {
                    why
                };
                ctx.reply(&asker, &Err(why))?;
            }
            (Tag::List(.., asker), listed) => ctx.reply(&asker, &listed)?,
            (Tag::Call(turn, asker), result) => {
                self.calls.remove(&turn);
                if matches!(result, Ok(Done::Ran(CallState::Aborted, _)) | Err(_)) {
                    self.probe(ctx)?;
                }
                ctx.reply(&asker, &result)?;
            }
        }
        self.advance(ctx)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let state = match self.session {
            Some(it) if it.is_ready => "ready",
            Some(_) => "starting",
            None => "off",
        };
        vec![
            ("server", self.name.clone()),
            ("session", state.to_owned()),
            ("calls", self.calls.len().to_string()),
        ]
    }
}
