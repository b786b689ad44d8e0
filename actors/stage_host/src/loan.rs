//! A loan: one owner's connection and the memory lent to it.

use crate::refusal::Refusal;
use bytes::Bytes;
use kernel::{Outbox, sometimes};
use messages::group;
use messages::lending::Used;
use messages::ports::stage_link::{Command, End, Link, UNSENT_MAX};
use messages::ports::stage_runner::{self, Operation, Outcome};
use messages::splitter::{Computed, Costs, Pass};
use messages::wire::stage::{
    Ask, CONTEXT_MAX, FromHelper, Offer, PIECE_BYTES, Picture, Reply, SLOTS_MAX, SNAPSHOTS_MAX,
    Sample, Span, Stage, TOKENS_MAX, ToHelper,
};
use messages::{Label, Message, Micros, ModelId, Mono, NetworkId, NodeId, Token};
use serde::{Deserialize, Serialize};
use split::{ALIVE_EVERY, Planner, state_cache};

/// A silent owner's memory is freed after this. Far longer than the owner's own timeout.
const OWNER_SILENCE: Micros = Micros::from_secs(15);
/// Time allowed for the system to free a large stage, including on a GPU. Memory still in use after
/// that is not offered.
const FREE_WAIT: Micros = Micros::from_secs(8);
/// Size of the largest vocabulary's embedding table at 16-bit precision.
const TABLE_MAX: u64 = 4 << 30;
/// Limit for a stage's non-layer tensors: a norm and two tables of at most 256 rows.
const HEAD_MAX: u64 = 33 << 20;
static ZEROS: [u8; PIECE_BYTES] = [0; PIECE_BYTES];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Loan {
    link: Token,
    pub(crate) owner: NodeId,
    /// The networks that had admitted the owner when it connected.
    pub(crate) networks: Vec<NetworkId>,
    ask: Option<Ask>,
    pub(crate) phase: Phase,
    offer: Offer,
    /// The input received so far for the next call.
    input: Input,
    /// Bytes lent. They count until the runner reports them freed.
    pub(crate) bytes: u64,
    /// The layers loaded.
    span: Span,
    /// Usage not yet reported to the lender.
    pub(crate) used: Used,
    heard: Mono,
    told: Mono,
    /// Batches that the transport has not written yet.
    unsent: usize,
    /// Pieces that the runner has not written yet. Their frames are acknowledged only then.
    unwritten: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Input {
    rows: Vec<u8>,
    picture: Option<Box<Picture>>,
    /// Maximum size of one call's rows, in bytes.
    most: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    Connected,
    /// `Ask` was received, and admission is pending until this deadline.
    Waiting(Mono),
    Inspecting,
    /// Waiting to be measured. Only one measurement runs at a time.
    Queued(Sample),
    Measuring(Sample),
    Offered,
    Finding(Stage),
    Opening(Stage),
    /// Holds the number of file bytes received.
    Fetching(Stage, u64),
    Checking(Stage),
    Loading,
    Ready,
    Computing,
    /// The connection is closed and the runner is freeing the memory.
    Ending,
    Over,
}

/// The lending budget that applies to one loan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// The user's limit across all members.
    pub(crate) limit: Option<u64>,
    /// Bytes currently lent.
    pub(crate) lent: u64,
}

impl Loan {
    pub(crate) fn new(now: Mono, link: Token, owner: NodeId, networks: Vec<NetworkId>) -> Self {
        Self {
            link,
            owner,
            networks,
            ask: None,
            phase: Phase::Connected,
            offer: Offer::default(),
            input: Input::default(),
            bytes: 0,
            span: Span::default(),
            used: Used::default(),
            heard: now,
            told: now,
            unsent: 0,
            unwritten: 0,
        }
    }

    pub(crate) fn model(&self) -> Option<ModelId> {
        self.ask.as_ref().map(|ask| ask.model)
    }

    /// The user-facing summary, while the loan holds memory.
    pub(crate) fn shown(&self) -> Option<group::Loan> {
        let ask = self
            .ask
            .as_ref()
            .filter(|_| self.is_open() && self.bytes > 0)?;
        Some(group::Loan {
            owner: self.owner,
            model: ask.name.to_string(),
            span: self.span,
            bytes: self.bytes,
        })
    }

    /// Counts usage. A helper sees no requests, so a sequence's lone token counts as decode.
    fn count(&mut self, pass: &Pass) {
        let parts = pass.call.tokens.chunk_by(|one, next| one.slot == next.slot);
        let written = parts.filter(|part| part.len() == 1).count();
        self.used.add(Used {
            requests: 0,
            prompt_tokens: pass.count().saturating_sub(written) as u64,
            answer_tokens: written as u64,
        });
    }

    pub(crate) const fn is_open(&self) -> bool {
        !matches!(self.phase, Phase::Ending | Phase::Over)
    }

    /// Whether the runner knows about this loan.
    pub(crate) const fn is_admitted(&self) -> bool {
        !matches!(
            self.phase,
            Phase::Connected | Phase::Waiting(_) | Phase::Over
        )
    }

    pub(crate) fn admit(&mut self, out: &mut Outbox) {
        if let Some(ask) = self.ask.clone() {
            self.work(
                Phase::Inspecting,
                Operation::Inspect(self.owner, ask.into()),
                out,
            );
        }
    }

    pub(crate) fn measure(&mut self, sample: Sample, out: &mut Outbox) {
        let measure = Operation::Measure(sample, self.offer.room);
        self.work(Phase::Measuring(sample), measure, out);
    }

    pub(crate) fn make_offer(&mut self, now: Mono, speed: u64, out: &mut Outbox) {
        (self.offer.speed, self.phase) = (speed, Phase::Offered);
        self.send(now, vec![FromHelper::Offer(self.offer)], out);
    }

    pub(crate) const fn on_sent(&mut self) {
        self.unsent = self.unsent.saturating_sub(1);
    }

    pub(crate) fn on_frame(
        &mut self,
        now: Mono,
        frame: ToHelper,
        out: &mut Outbox,
    ) -> Result<(), Refusal> {
        self.heard = now;
        match (frame, self.phase) {
            (ToHelper::Alive, _) => {}
            _ if self.unsent >= UNSENT_MAX / 2 => return Err(Refusal::NotReading),
            (ToHelper::Ask(ask), Phase::Connected) => {
                (self.ask, self.phase) = (Some(ask), Phase::Waiting(now + FREE_WAIT));
            }
            (ToHelper::Echo(bytes), Phase::Offered) => {
                let bytes = Bytes::from_static(&ZEROS[..PIECE_BYTES.min(bytes as usize)]);
                self.send(now, vec![FromHelper::Echo(bytes)], out);
            }
            (ToHelper::Load(stage), Phase::Offered) => self.find(stage, out)?,
            (ToHelper::Piece(piece), Phase::Fetching(stage, received))
                if (1..=stage.bytes - received).contains(&(piece.len() as u64)) =>
            {
                let next = Phase::Fetching(stage, received + piece.len() as u64);
                self.work(next, Operation::Append(piece), out);
                self.unwritten += 1;
                return Ok(());
            }
            // A reply can be tens of megabytes, which no memory limit accounts for.
            (ToHelper::Call(_), _) if self.unsent > 1 => return Err(Refusal::NotReading),
            (ToHelper::Call(call), Phase::Ready) => {
                let pass = Pass {
                    call,
                    picture: self.input.picture.take(),
                    rows: std::mem::take(&mut self.input.rows).into(),
                    ..Pass::default()
                };
                self.count(&pass);
                self.work(Phase::Computing, Operation::Call(pass), out);
            }
            (ToHelper::Rows(rows), Phase::Ready)
                if self.input.rows.len() + rows.len() <= self.input.most =>
            {
                self.input.rows.extend_from_slice(&rows);
            }
            (ToHelper::Picture(picture), Phase::Ready) => self.input.picture = Some(picture),
            (ToHelper::Unknown, _) => return Err(Refusal::NotUnderstood),
            _ => return Err(Refusal::OutOfTurn),
        }
        self.confirm(out);
        Ok(())
    }

    fn find(&mut self, stage: Stage, out: &mut Outbox) -> Result<(), Refusal> {
        // Embeddings are not loaded into memory, and are never larger than the layers.
        let most = self.offer.room.saturating_mul(2).saturating_add(TABLE_MAX);
        let is_sized = (1..=SLOTS_MAX).contains(&(stage.slots as usize))
            && (1..=CONTEXT_MAX).contains(&stage.context)
            && stage.snapshots <= SNAPSHOTS_MAX
            && (1..=most).contains(&stage.bytes);
        if !is_sized {
            return Err(Refusal::TooLarge);
        }
        self.work(Phase::Finding(stage), Operation::Find(stage), out);
        Ok(())
    }

    pub(crate) fn on_outcome(
        &mut self,
        now: Mono,
        outcome: Outcome,
        budget: Budget,
        out: &mut Outbox,
    ) -> Result<(), Refusal> {
        match (outcome, self.phase) {
            (Outcome::Failed(why), _) => return Err(Refusal::Failed(why)),
            (Outcome::Inspected(free), Phase::Inspecting) => {
                self.on_inspected(now, free, budget, out);
            }
            (Outcome::Measured(speed), Phase::Measuring(_)) => self.make_offer(now, speed, out),
            (Outcome::Found(true), Phase::Finding(stage)) => {
                self.work(Phase::Checking(stage), Operation::Check, out);
            }
            (Outcome::Found(false), Phase::Finding(stage)) => {
                self.work(Phase::Opening(stage), Operation::Open, out);
            }
            (Outcome::Opened(there), Phase::Opening(stage)) if there < stage.bytes => {
                sometimes!(there > 0, "stage host: a fetch continues");
                self.phase = Phase::Fetching(stage, there);
                self.send(now, vec![FromHelper::Fetch(there)], out);
            }
            (Outcome::Written, Phase::Fetching(stage, received)) => {
                // Backpressure from a slow disk does not count as owner silence.
                (self.unwritten, self.heard) = (self.unwritten.saturating_sub(1), now);
                self.confirm(out);
                if self.unwritten == 0 && received == stage.bytes {
                    self.work(Phase::Checking(stage), Operation::Check, out);
                }
            }
            (Outcome::Checked(costs), Phase::Checking(stage)) => {
                return self.load(stage, &costs, budget, out);
            }
            (Outcome::Loaded(digest), Phase::Loading) => {
                self.phase = Phase::Ready;
                self.send(now, vec![FromHelper::Loaded(digest)], out);
            }
            (Outcome::Computed(Computed { rows, end }), Phase::Computing) => {
                let pieces = rows.chunks(PIECE_BYTES).map(|it| rows.slice_ref(it));
                let parts = pieces.map(Reply::Rows).chain([end]);
                self.phase = Phase::Ready;
                self.send(now, parts.map(FromHelper::Reply).collect(), out);
            }
            _ => {
                return Err(Refusal::Failed(
                    "its engine sent an unexpected reply".to_owned(),
                ));
            }
        }
        Ok(())
    }

    fn on_inspected(&mut self, now: Mono, free: Offer, budget: Budget, out: &mut Outbox) {
        let Some(limit) = budget.limit else {
            return self.end(Some(FromHelper::NotLent(free.room)), out);
        };
        let room = free.room.min(limit.saturating_sub(budget.lent));
        self.offer = Offer { room, ..free };
        match self.ask.as_ref().and_then(|ask| ask.sample) {
            Some(sample) => self.phase = Phase::Queued(sample),
            None => self.make_offer(now, 0, out),
        }
    }

    /// Validates a stage against its own header, not the owner's claims, and loads it.
    fn load(
        &mut self,
        stage: Stage,
        costs: &Costs,
        budget: Budget,
        out: &mut Outbox,
    ) -> Result<(), Refusal> {
        // The stage file numbers its layers from 0.
        let span = Span::between(0, stage.span.layers);
        let needed = Planner(costs).helper(Stage { span, ..stage }, self.offer.is_gpu);
        let is_stage = costs.layers.len() == span.layers as usize
            && costs.head.saturating_add(costs.table) <= HEAD_MAX;
        if !is_stage || needed > self.offer.room {
            return Err(Refusal::TooLarge);
        }
        let state_cache = state_cache(self.offer, needed);
        // With GPUs, the state cache is in main memory, which the limit does not cover.
        let bytes = needed + if self.offer.is_gpu { 0 } else { state_cache };
        if budget.lent.saturating_add(bytes) > budget.limit.unwrap_or(0) {
            sometimes!(true, "stage host: two owners want the same memory");
            return Err(Refusal::LentToAnother);
        }
        (self.bytes, self.span) = (bytes, stage.span);
        self.input.most = TOKENS_MAX * 4 * costs.width as usize;
        self.work(Phase::Loading, Operation::Load { state_cache, bytes }, out);
        Ok(())
    }

    fn silent_at(&self) -> Option<Mono> {
        (self.unwritten == 0).then_some(self.heard + OWNER_SILENCE)
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        let verdict = if let Phase::Waiting(until) = self.phase {
            Some(until)
        } else {
            None
        };
        let all = [self.silent_at(), Some(self.told + ALIVE_EVERY), verdict];
        all.into_iter().flatten().min().filter(|_| self.is_open())
    }

    /// Checks the owner's liveness and sends a heartbeat if due.
    pub(crate) fn keep_alive(&mut self, now: Mono, out: &mut Outbox) -> Result<(), Refusal> {
        if self.silent_at().is_some_and(|at| at <= now) {
            sometimes!(true, "stage host: an owner falls silent");
            return Err(Refusal::Silent);
        }
        if self.told + ALIVE_EVERY <= now {
            self.told = now;
            if self.unsent == 0 {
                self.send(now, vec![FromHelper::Alive], out);
            }
        }
        Ok(())
    }

    pub(crate) fn refuse(&mut self, why: &Refusal, out: &mut Outbox) {
        let why = Label::truncated(&why.to_string());
        self.end(Some(FromHelper::Refused(why)), out);
    }

    /// Sends an optional last frame, closes the connection and tells the runner to free the memory.
    pub(crate) fn end(&mut self, last: Option<FromHelper>, out: &mut Outbox) {
        if !self.is_open() {
            return;
        }
        if let Some(last) = last {
            out.tell(Command::ToOwner(self.link, vec![last]).into());
        }
        out.tell(Command::Close(Link(End::Helper, self.link)).into());
        self.phase = if self.is_admitted() {
            out.tell(Message::StageRunner(stage_runner::Command::End(self.link)));
            Phase::Ending
        } else {
            Phase::Over
        };
    }

    fn confirm(&self, out: &mut Outbox) {
        out.tell(Command::Read(Link(End::Helper, self.link)).into());
    }

    fn send(&mut self, now: Mono, frames: Vec<FromHelper>, out: &mut Outbox) {
        (self.unsent, self.told) = (self.unsent + 1, now);
        out.tell(Command::ToOwner(self.link, frames).into());
    }

    fn work(&mut self, next: Phase, operation: Operation, out: &mut Outbox) {
        self.phase = next;
        let work = stage_runner::Command::Work(self.link, operation);
        out.tell(Message::StageRunner(work));
    }
}
