//! Turn: one running answer.
//!
//! # Role
//! It owns the answer's text, its calls and their approvals, and decides each step: store the
//! question, list the tools, build a prompt, ask the model (`asking.rs`), check and run each call
//! (`calling.rs`), and store the answer (`saving.rs`). Those steps own no state: the parts
//! `Round`, `Calls`, `Draft`, `Journal`, `Writers`, `Trust` and `Toolbox` do, and return decisions.
//!
//! # Invariants
//! It has one step at a time, and a reply or an approval counts only for the step that it names. No
//! call is ordered twice. A call runs only if its start is on the disk, and if a check after that
//! has permitted it. It runs without an approval only if the user's own computers wrote it. Each
//! request has the audience of that moment, and a narrower one reaches a running request at once.
//! Results go only to the user's own computers and to those that each approval has named.
//!
//! # After restart
//! It does not restart. Its draft has all but its last second.

mod asking;
mod calling;
mod calls;
mod draft;
mod round;
mod saving;

pub use calling::{APPROVAL_WAIT, RUN_WAIT};
pub use calls::{CALLS_MAX, STEPS_MAX};

use crate::drivers::{self, INTERRUPTED};
use crate::journal::Journal;
use crate::toolbox::Toolbox;
use crate::trust::Trust;
use crate::writers::Writers;
use crate::{Change, Done, Ending, Fault, LEASE, Message, Notice, Opened, Question, Reply};
use crate::{Request, Rights, STEPS, Step, TURNS, ToolServer, TurnId};
use actor::{Actor, ActorRef, ChatEvent, Context, Item, ModelError, Outcome, Sender, StreamId};
use calls::Calls;
use draft::Draft;
use round::Round;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the draft is saved. A crash loses so much of an answer.
const TICK: Duration = Duration::from_secs(1);
/// A chat may have to come from another computer.
const STEP_WAIT: Duration = Duration::from_secs(240);

type Ctx = Context<Turn>;

/// The actor.
#[derive(Debug, Serialize, Deserialize)]
pub struct Turn {
    id: TurnId,
    chat: Option<u64>,
    conversation: u64,
    phase: Phase,
    /// The number of the current step, and the stream of its driver.
    step: u32,
    stream: Option<StreamId>,
    lease: Option<StreamId>,
    journal: Journal,
    draft: Draft,
    writers: Writers,
    trust: Trust,
    toolbox: Toolbox,
    round: Round,
    calls: Calls,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Opening,
    /// This server is asked for its tools.
    Listing(String),
    Reviewing,
    Preparing,
    Asking(StreamId),
    Checking,
    Proposing,
    /// The start of a call is written to the draft.
    Recording,
    Rechecking,
    /// The call runs, at this server if it is not the node's own.
    Running(Option<ActorRef<ToolServer>>),
    /// The end of the answer is written to the draft.
    Ending,
    Closing,
    /// The disk has no room for the answer.
    Unsaved,
    Over,
}

/// What a timer or an ask of a [`Turn`] is for.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Tag {
    Tick,
    Lease,
    Save,
    Step(u32),
}

impl Turn {
    pub(crate) fn new(
        question: Question,
        servers: BTreeMap<String, ActorRef<ToolServer>>,
        exposure: (u64, [bool; 2]),
    ) -> Self {
        let mut trust = Trust::new(question.audience, exposure);
        trust.narrow(question.place);
        Self {
            id: question.id,
            chat: question.chat,
            conversation: question.conversation,
            phase: Phase::Opening,
            step: 0,
            stream: None,
            lease: None,
            journal: Journal::default(),
            draft: Draft::new(question.chat.is_some()),
            writers: Writers::new(question.model),
            trust,
            toolbox: Toolbox::new(question.tools, servers),
            round: Round::default(),
            calls: Calls::default(),
        }
    }

    /// Its lines so far, each a [`Change`] as JSON.
    #[must_use]
    pub fn journal(&self) -> &str {
        self.journal.text()
    }

    /// The step that waits for the user's approval, if one does.
    #[must_use]
    pub fn proposal(&self) -> Option<u32> {
        (self.phase == Phase::Proposing).then_some(self.step)
    }

    const fn has_ended(&self) -> bool {
        matches!(
            self.phase,
            Phase::Ending | Phase::Closing | Phase::Unsaved | Phase::Over
        )
    }

    /// Abandons the current step. Returns the tag of the next one.
    fn enter(&mut self, ctx: &mut Ctx, phase: Phase) -> Tag {
        if let Some(stream) = self.stream.take() {
            ctx.cancel(stream);
        }
        let left = std::mem::replace(&mut self.phase, phase);
        if let Phase::Asking(chat) = left {
            ctx.cancel(chat);
        } else if let Phase::Running(Some(server)) = left {
            // The call has a deadline too.
            let _ = ctx.tell(server, &crate::tool_server::Message::Cancel(self.id));
        } else if left == Phase::Proposing {
            self.journal.add(&Change::Proposal(None));
        }
        self.step += 1;
        Tag::Step(self.step)
    }

    fn order(&mut self, ctx: &mut Ctx, phase: Phase, step: Step, wait: Duration) -> Outcome {
        let tag = self.enter(ctx, phase);
        match ctx.stream(STEPS, &(self.id, step), wait, tag) {
            Ok(stream) => self.stream = Some(stream),
            Err(why) => return self.on_step(ctx, Err(why.into())),
        }
        Ok(())
    }

    fn on_step(&mut self, ctx: &mut Ctx, result: Result<Done, Fault>) -> Outcome {
        match (self.phase.clone(), result) {
            (Phase::Closing, result) => self.on_closed(ctx, result),
            (Phase::Listing(server), result) => self.on_listed(ctx, &server, result),
            (Phase::Running(_), result) => self.on_ran(ctx, result),
            (Phase::Opening, Ok(Done::Opened(opened))) => self.on_opened(ctx, *opened),
            (Phase::Reviewing, Ok(Done::Reviewed(rights))) => {
                self.review(ctx, &rights)?;
                self.unless_ended(ctx, Self::prepare)
            }
            (Phase::Checking | Phase::Rechecking, Ok(Done::Checked(facts))) => {
                self.review(ctx, &facts.rights)?;
                self.unless_ended(ctx, |it, ctx| it.on_checked(ctx, *facts))
            }
            (_, result) => self.fail(ctx, &result.err().unwrap_or_else(Fault::interrupted)),
        }
    }

    fn unless_ended(
        &mut self,
        ctx: &mut Ctx,
        go_on: impl FnOnce(&mut Self, &mut Ctx) -> Outcome,
    ) -> Outcome {
        match self.has_ended() {
            true => Ok(()),
            false => go_on(self, ctx),
        }
    }

    fn on_opened(&mut self, ctx: &mut Ctx, opened: Opened) -> Outcome {
        self.journal.add(&Change::Open);
        self.draft.note_content(opened.begun_by.is_some());
        self.writers.open(opened.begun_by.unwrap_or_default());
        self.round.open(opened.fit);
        self.trust.open(opened.readers, opened.has_stored_system);
        self.toolbox.set_list(None, opened.tools);
        self.begin_round(ctx)
    }

    fn review(&mut self, ctx: &mut Ctx, rights: &Rights) -> Outcome {
        if rights.is_deleted {
            return self.end(ctx, Ending::Stopped, None);
        }
        if let Some(chat) = rights.chat
            && self.chat.replace(chat) != Some(chat)
        {
            tell_parent(ctx, &Message::Moved(self.id, chat))?;
        }
        self.trust.review(ctx.node(), rights);
        self.note_writers(ctx)?;
        self.apply_audience(ctx)
    }

    /// Names who has seen the chat so far, and tells the parent if that affects later turns.
    fn note_writers(&mut self, ctx: &mut Ctx) -> Outcome {
        if let Some(by) = self.writers.changed_line() {
            self.journal.add(&Change::By(by));
        }
        match self
            .trust
            .expose(&self.writers)
            .filter(|_| self.toolbox.is_chosen())
        {
            Some(is_private) => tell_parent(ctx, &Message::Exposed(self.conversation, is_private)),
            None => Ok(()),
        }
    }

    fn fail(&mut self, ctx: &mut Ctx, why: &Fault) -> Outcome {
        match why.has_code(INTERRUPTED) {
            true => self.end(ctx, Ending::Interrupted, None),
            false => self.end(ctx, Ending::Failed, Some(why)),
        }
    }

    /// Ends each of the actor's steps.
    fn conclude(&mut self, ctx: &mut Ctx) -> Outcome {
        if !self.draft.is_stored() && !self.journal.is_watched_by(0) {
            self.end(ctx, Ending::Stopped, None)?;
        }
        self.journal.deliver(ctx)?;
        if self.phase == Phase::Over && self.journal.is_delivered() {
            ctx.stop();
        }
        Ok(())
    }

    /// `None` where the reply comes later.
    fn on_request(
        &mut self,
        ctx: &mut Ctx,
        from: &Sender<Reply>,
        request: Request,
    ) -> Result<Option<Reply>, actor::Failure> {
        match request {
            Request::Read(at) => return Ok(Some(self.journal.read(at))),
            Request::Follow(watcher, at) => {
                let has_room =
                    (self.journal).follow(ctx.uptime(), (watcher, at), Some(from.clone()));
                return Ok((!has_room).then_some(Reply::Done(false)));
            }
            Request::Leave(watcher) => self.journal.leave(watcher),
            Request::Stop => self.end(ctx, Ending::Stopped, None)?,
            Request::Proposed(step) | Request::Approve(step, _)
                if self.proposal() != Some(step) =>
            {
                return Ok(Some(Reply::Done(false)));
            }
            Request::Proposed(_) => return Ok(Some(Reply::Digest(self.calls.digest().to_owned()))),
            Request::Approve(_, is_approved) => self.on_decided(ctx, is_approved)?,
            Request::Narrow(place) => {
                self.trust.narrow(place);
                self.apply_audience(ctx)?;
            }
            Request::Unlinked(node) => {
                self.trust.unlink(ctx.node(), node);
                self.apply_audience(ctx)?;
            }
            Request::Keep(names) => {
                self.toolbox.keep(&names);
                self.apply_selection(ctx)?;
            }
            Request::TurnOff(tools) => {
                self.toolbox.turn_off(&tools);
                self.apply_selection(ctx)?;
            }
        }
        Ok(Some(Reply::Done(true)))
    }
}

fn tell_parent(ctx: &mut Ctx, message: &Message) -> Outcome {
    Ok(ctx.tell(TURNS.at(ctx.node()), message)?)
}

impl Actor for Turn {
    type Message = Request;
    type Reply = Reply;
    type Tag = Tag;

    const STORAGE_BYTES: usize = 0;

    fn start(&mut self, ctx: &mut Ctx) -> Outcome {
        self.journal.follow(ctx.uptime(), (0, 0), None);
        self.lease = Some(ctx.stream(LEASE, &self.id, Duration::MAX, Tag::Lease)?);
        ctx.after(TICK, Tag::Tick)?;
        self.order(ctx, Phase::Opening, Step::Open, STEP_WAIT)
    }

    fn handle(&mut self, ctx: &mut Ctx, from: Sender<Reply>, request: Request) -> Outcome {
        if let Some(reply) = self.on_request(ctx, &from, request)? {
            ctx.reply(&from, &reply)?;
        }
        self.conclude(ctx)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, tag: Tag) -> Outcome {
        match tag {
            Tag::Tick => {
                self.journal.drop_silent(ctx.uptime());
                self.unless_ended(ctx, Self::save)?;
                ctx.after(TICK, Tag::Tick)?;
            }
            Tag::Step(step) if step == self.step && self.phase == Phase::Unsaved => {
                self.enter(ctx, Phase::Ending);
                self.flush(ctx)?;
            }
            Tag::Step(step) if step == self.step => self.end(ctx, Ending::Unapproved, None)?,
            Tag::Step(_) | Tag::Lease | Tag::Save => {}
        }
        self.conclude(ctx)
    }

    fn on_reply(&mut self, ctx: &mut Ctx, tag: Tag, reply: actor::Reply) -> Outcome {
        match tag {
            Tag::Step(step) if step == self.step => self.on_step(ctx, drivers::read(&reply))?,
            Tag::Save => self.on_saved(ctx, drivers::read(&reply))?,
            Tag::Lease => {
                self.lease = None;
                self.end(ctx, Ending::Interrupted, None)?;
            }
            Tag::Step(_) | Tag::Tick => {}
        }
        self.conclude(ctx)
    }

    fn on_item(&mut self, ctx: &mut Ctx, stream: StreamId, item: Item) -> Outcome {
        if self.stream == Some(stream) {
            self.on_progress(ctx, item.read()?)?;
        } else if !self.has_ended() {
            match item.read()? {
                Notice::Rights(rights) => self.review(ctx, &rights)?,
                Notice::Revoked => self.end(ctx, Ending::Stopped, None)?,
            }
        }
        self.conclude(ctx)
    }

    fn on_chat_event(&mut self, ctx: &mut Ctx, _: StreamId, event: ChatEvent) -> Outcome {
        self.on_event_of_model(ctx, event)?;
        self.conclude(ctx)
    }

    fn on_answer(&mut self, ctx: &mut Ctx, _: Tag, answer: Result<String, ModelError>) -> Outcome {
        // The last event ends a chat, unless its gateway or its time runs out first.
        let why = answer.err().unwrap_or_else(ModelError::interrupted);
        self.fail(ctx, &Fault::new(&why.code, &why.message))?;
        self.conclude(ctx)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let phase = format!("{:?}", self.phase).to_lowercase();
        vec![
            ("step", phase.split('(').take(1).collect()),
            ("rounds", self.calls.rounds().to_string()),
            ("bytes", self.journal.end().to_string()),
            ("seen by", self.writers.all.len().to_string()),
        ]
    }
}
