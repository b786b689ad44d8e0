//! Turns: the running answers of chats. Tabs, phones and terminals only watch them.
//!
//! # Role
//! It decides each step of each turn: store the question, ask the model, check a tool call, ask the
//! user, run the call, store the answer. It also keeps their deadlines. Its [`DRIVER`] does the
//! steps and holds the texts, which can be far larger than a message.
//!
//! # Invariants
//! A turn has one step at a time, and a report or an approval counts only for the step that it
//! names. A call runs only after the permissions were read for it and its start is on the disk. It
//! runs without an approval only if the user's own computers wrote it. No call is ordered twice.
//!
//! # After restart
//! It knows no turn. The driver ends those that it still has, and adds the drafts on the disk to
//! their chats, marked as interrupted. Nothing continues until a user asks for that.

mod protocol;
mod turn;

pub use protocol::{Ending, Message, Order, Report, Rule, Skipped, TurnId, Work};
pub use turn::{APPROVAL_WAIT, CALLS_MAX, RUN_WAIT, STEPS_MAX};

use actor::{Actor, Context, Driver, Event, Name, Outcome, Registration, Sender};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use turn::Turn;

/// The actor's name.
pub const TURNS: Name<Turns> = Name::new("chats.turns");
/// Its driver's name. The driver returns at once, and tells [`Message::Report`] later.
pub const DRIVER: Name<Driver<Order, ()>> = Name::new("chats.turns.driver");

/// How often deadlines are checked and drafts are saved. A crash loses so much of an answer.
const TICK: Duration = Duration::from_secs(1);
/// A draft may wait for a full disk, or for the computer that has its chat.
const RETRY_MAX: Duration = Duration::from_secs(600);

type Ctx = Context<Turns>;

/// The actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Turns {
    turns: BTreeMap<TurnId, Turn>,
    /// What the driver is told at a later tick, and when.
    pending: Option<(Duration, Order)>,
    /// The last wait for drafts that could not be added to their chats.
    backoff: Duration,
    is_ticking: bool,
}

impl Turns {
    /// What a node runs it with.
    pub fn registration() -> Registration {
        Registration::new(TURNS, Self::default)
    }

    /// Gives a turn its next step, or forgets one that has ended.
    fn advance(
        &mut self,
        ctx: &mut Ctx,
        id: TurnId,
        decide: impl FnOnce(&mut Turn) -> Option<Work>,
    ) -> Outcome {
        let Some(turn) = self.turns.get_mut(&id) else {
            return Ok(());
        };
        if let Some(work) = decide(turn) {
            let step = turn.begin(work, ctx.uptime());
            return order(ctx, &Order::Work(id, step, work));
        }
        if let Some(is_stored) = turn.outcome() {
            self.turns.remove(&id);
            if !is_stored {
                self.recover_later(ctx);
            }
        }
        Ok(())
    }

    fn recover_later(&mut self, ctx: &Ctx) {
        self.backoff = (self.backoff * 2).clamp(TICK, RETRY_MAX);
        let retry = (ctx.uptime() + self.backoff, Order::Recover);
        self.pending.get_or_insert(retry);
    }

    fn keep_ticking(&mut self, ctx: &mut Ctx) -> Outcome {
        let has_work = !self.turns.is_empty() || self.pending.is_some();
        if has_work && !std::mem::replace(&mut self.is_ticking, true) {
            ctx.after(TICK, ())?;
        }
        Ok(())
    }

    fn reset(&mut self, ctx: &mut Ctx) -> Outcome {
        self.turns.clear();
        self.pending = None;
        order(ctx, &Order::Reset)
    }
}

fn order(ctx: &mut Ctx, order: &Order) -> Outcome {
    Ok(ctx.tell(DRIVER.at(ctx.node()), order)?)
}

impl Actor for Turns {
    type Message = Message;
    type Reply = ();
    type Tag = ();

    fn start(&mut self, ctx: &mut Ctx) -> Outcome {
        Ok(ctx.watch_group(DRIVER)?)
    }

    fn handle(&mut self, ctx: &mut Ctx, _: Sender<()>, message: Message) -> Outcome {
        match message {
            Message::Begin(id) if self.turns.contains_key(&id) => {}
            Message::Begin(id) => {
                self.turns.insert(id, Turn::default());
                self.advance(ctx, id, |_| Some(Work::Open))?;
            }
            // Its `Begin` may have been lost.
            Message::Stop(id) if !self.turns.contains_key(&id) => {
                order(ctx, &Order::Work(id, 0, Work::End(Ending::Stopped)))?;
            }
            Message::Stop(id) => self.advance(ctx, id, |it| it.stop())?,
            Message::Approval(id, step, is_approved) => {
                self.advance(ctx, id, |it| it.on_approval(step, is_approved))?;
            }
            Message::Report(id, step, report) => {
                self.advance(ctx, id, |it| it.on_report(step, report))?;
            }
            Message::Recovered(true) => self.backoff = Duration::ZERO,
            Message::Recovered(false) => self.recover_later(ctx),
        }
        self.keep_ticking(ctx)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, (): ()) -> Outcome {
        let now = ctx.uptime();
        self.is_ticking = false;
        match self.pending.take_if(|(at, _)| *at <= now) {
            Some((_, Order::Reset)) => self.reset(ctx)?,
            Some((_, other)) => order(ctx, &other)?,
            None => {}
        }
        for id in Vec::from_iter(self.turns.keys().copied()) {
            self.advance(ctx, id, |it| it.on_time(now))?;
        }
        if !self.turns.is_empty() {
            order(ctx, &Order::Save)?;
        }
        self.keep_ticking(ctx)
    }

    fn on_event(&mut self, ctx: &mut Ctx, event: Event) -> Outcome {
        if matches!(event, Event::Up(id) if id == DRIVER.at(ctx.node()).id()) {
            self.reset(ctx)?;
        } else if matches!(event, Event::SendFailed(..)) {
            // An order is lost, so the two may disagree about any turn.
            self.turns.clear();
            self.pending = Some((ctx.uptime(), Order::Reset));
        }
        self.keep_ticking(ctx)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let waiting = self.turns.values().filter(|it| it.awaits_approval());
        vec![
            ("turns", self.turns.len().to_string()),
            ("awaiting approval", waiting.count().to_string()),
        ]
    }
}
