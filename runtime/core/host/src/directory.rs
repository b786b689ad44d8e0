//! The node's address registry: a concurrent fast path in front of the pure switchboard.

use crate::actor::{Envelope, Post};
use crate::clock::Clock;
use crate::names::NameBook;
use crate::recipient::{Gauge, Leaf, Recipient, Undelivered};
use crate::recorder::Recorder;
use crate::refusals::Refusals;
use crate::request_log::RequestLog;
use crate::spans::Span;
use crate::supervisor::Supervise;
use crate::timer::{Timer, WakeTarget};
use dashmap::DashMap;
use kernel::{
    Action, Deadline, Effect, Exit, How, Incarnation, Mail, Now, Origin, Source, Switchboard,
};
use messages::activity::{ActorWork, Page, RequestStep, Step};
use messages::limits::REASON_BYTES_MAX;
use messages::{Address, Label, Message, Micros, NodeId, Wall};
use platform::Locked;
use ractor::ActorRef;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::mpsc::Receiver;

/// A node's actor directory.
pub struct Directory {
    me: NodeId,
    clock: Clock,
    /// Live actors, for the fast path.
    live: DashMap<Address, (Incarnation, Recipient)>,
    board: Mutex<Board>,
    timer: Timer,
    root: OnceLock<ActorRef<Supervise>>,
    requests: RequestLog,
    refusals: Refusals,
    names: NameBook,
    recorder: Recorder,
    /// The time and reason of each actor's last failure.
    failures: Mutex<BTreeMap<Address, (Wall, Label<REASON_BYTES_MAX>)>>,
    /// The current second, and the number of child failures within it.
    logged: Mutex<(u64, u64)>,
}

/// The slow path, which handles everything except messages to live actors.
struct Board {
    switchboard: Switchboard,
    recipients: BTreeMap<Address, (Incarnation, Recipient)>,
    /// Messages for an incarnation that has died but whose exit has not been reported yet.
    awaiting_exit: BTreeMap<Address, Vec<(Source, Message)>>,
}

impl Directory {
    pub(crate) fn new(me: NodeId, boot: u64, clock: Clock) -> Self {
        let switchboard = Switchboard::new(boot);
        let board = Board {
            switchboard,
            recipients: BTreeMap::new(),
            awaiting_exit: BTreeMap::new(),
        };
        Self {
            me,
            clock,
            live: DashMap::new(),
            board: Mutex::new(board),
            timer: Timer::default(),
            root: OnceLock::new(),
            requests: RequestLog::new(),
            names: NameBook::default(),
            refusals: Refusals::default(),
            recorder: Recorder::default(),
            failures: Mutex::default(),
            logged: Mutex::default(),
        }
    }

    pub(crate) fn bind(&self, root: ActorRef<Supervise>) {
        let _ = self.root.set(root);
    }

    /// This node's id.
    #[must_use]
    pub const fn me(&self) -> NodeId {
        self.me
    }

    /// This node's clocks.
    #[must_use]
    pub const fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Sends one message.
    pub fn send(&self, from: Source, message: Message) {
        if let Err(message) = self.offer(from, message) {
            self.slowly(|board, _, out| board.switchboard.refused(from, *message, out));
        }
    }

    /// Sends a message, or returns it if the mailbox is full.
    pub(crate) fn offer(&self, from: Source, message: Message) -> Result<(), Box<Message>> {
        let to = message.to();
        let recipient = self.live.get(&to).map(|entry| entry.value().1.clone());
        let Some(recipient) = recipient else {
            self.slowly(|board, _, out| board.switchboard.offer(from, message, out));
            return Ok(());
        };
        match recipient.enter(Mail::Message(message)) {
            Err(Undelivered::Full(message)) => return Err(message),
            Err(Undelivered::Dead(Some(message))) => {
                self.slowly(|board, _, out| board.switchboard.offer(from, *message, out));
            }
            Ok(()) | Err(Undelivered::Dead(None)) => {}
        }
        Ok(())
    }

    /// Applies effects in order, draining the list.
    pub fn apply(&self, from: Source, effects: &mut Vec<Effect>) {
        for effect in effects.drain(..) {
            self.requests.follow(&self.clock, from, &effect);
            self.refusals.follow(|| self.clock.now().mono, &effect);
            self.names.follow(&effect);
            match effect {
                Effect::Tell(message) => self.send(from, message),
                slow @ (Effect::Start(_)
                | Effect::Stop(..)
                | Effect::Watch(_)
                | Effect::Unwatch(_)) => self.slowly(|board, _, out| {
                    board.switchboard.apply(from, &mut vec![slow], out);
                }),
            }
        }
    }

    pub(crate) fn leaf_up(&self, at: Address, leaf: Arc<dyn Leaf>) -> Incarnation {
        let mut board = self.board.locked();
        let incarnation = board.switchboard.leaf_up(at);
        let recipient = Recipient::Leaf(leaf);
        board
            .recipients
            .insert(at, (incarnation, recipient.clone()));
        self.live.insert(at, (incarnation, recipient));
        incarnation
    }

    pub(crate) fn started(
        &self,
        who: Address,
        incarnation: Incarnation,
        actor: ActorRef<Envelope>,
        gauge: Arc<Gauge>,
    ) {
        let recipient = Recipient::Actor(actor, gauge);
        self.slowly(|board, _, out| {
            board
                .recipients
                .insert(who, (incarnation, recipient.clone()));
            board.switchboard.started(who, incarnation, out);
        });
        // Enable the fast path only after parked messages are delivered, and only if still alive.
        let board = self.board.locked();
        if board.switchboard.live(who) == Some(incarnation) {
            self.live.insert(who, (incarnation, recipient));
        }
    }

    /// Handles an incarnation that exited or failed to start.
    pub(crate) fn exited(&self, who: Address, incarnation: Incarnation, exit: Exit) {
        self.live.remove_if(&who, |_, (of, _)| *of == incarnation);
        let is_child = who.as_child().is_some();
        if is_child {
            self.timer.forget(who, incarnation);
        }
        if exit.is_abnormal() && (!is_child || self.may_log_child()) {
            tracing::warn!(actor = %who, %exit, "an actor ended");
            self.remember_failure(who, &exit);
        }
        self.recorder.ended(who, &exit);
        if let Address::Stream(stream) = who {
            let step = Step::Abandoned;
            self.requests.job_ended(&self.clock, stream, step);
        }
        self.slowly(|board, now, out| {
            let recipient = board.recipients.get(&who);
            if recipient.is_some_and(|(of, _)| *of == incarnation) {
                board.recipients.remove(&who);
            }
            board.switchboard.exited(now, who, incarnation, exit, out);
            for (from, message) in board.awaiting_exit.remove(&who).unwrap_or_default() {
                board.switchboard.offer(from, message, out);
            }
        });
    }

    /// Kills an incarnation immediately, simulating a crash. For tests and consoles.
    pub fn kill(&self, who: Address) -> bool {
        let board = self.board.locked();
        let Some((_, Recipient::Actor(actor, _))) = board.recipients.get(&who) else {
            return false;
        };
        actor.kill();
        true
    }

    /// Rate-limits logging, so that a fault shared by many children cannot flood the log.
    fn may_log_child(&self) -> bool {
        let (second, mut logged) = (self.clock.now().mono.0 / 1_000_000, self.logged.locked());
        *logged = (second, if logged.0 == second { logged.1 + 1 } else { 1 });
        logged.1 <= CHILD_FAILURES_A_SECOND
    }

    fn remember_failure(&self, who: Address, exit: &Exit) {
        let why = Label::truncated(&exit.to_string());
        let at = self.clock.now().wall;
        let mut failures = self.failures.locked();
        failures.insert(who, (at, why));
        if failures.len() > FAILURES_MAX {
            let oldest = failures
                .iter()
                .min_by_key(|(who, (at, _))| (who.as_child().is_none(), *at));
            if let Some(oldest) = oldest.map(|(who, _)| *who) {
                failures.remove(&oldest);
            }
        }
    }

    /// All registered addresses.
    #[must_use]
    pub fn addresses(&self) -> Vec<Address> {
        self.board
            .locked()
            .switchboard
            .addresses()
            .map(|(who, _)| who)
            .collect()
    }

    /// Whether any registered address matches the predicate.
    pub fn has_any(&self, is_such: impl Fn(&Address) -> bool) -> bool {
        self.board.locked().switchboard.has_any(is_such)
    }

    /// An actor's mailbox depth.
    #[must_use]
    pub fn depth(&self, who: Address) -> Option<kernel::Depth> {
        match &self.live.get(&who)?.value().1 {
            Recipient::Actor(_, gauge) => Some(gauge.depth()),
            Recipient::Leaf(_) => None,
        }
    }

    /// Statistics for running actors, sorted by address. Omits request actors (there may be
    /// thousands, and consoles see their steps separately) and children unknown to the observer.
    /// With `for_console`, actors also publish their state and time their steps.
    #[must_use]
    pub fn work(&self, for_console: bool) -> Vec<ActorWork> {
        let now = self.clock.now().mono;
        let timed_until = if for_console { now + TIMED } else { now };
        let failures = self.failures.locked().clone();
        let shown = self.board.locked().switchboard.shown_children().clone();
        let live = self.live.iter().filter_map(|entry| {
            let (address, (_, recipient)) = entry.pair();
            let Recipient::Actor(_, gauge) = recipient else {
                return None;
            };
            let is_hidden = address.as_child().is_some_and(|it| !shown.contains(&it));
            if is_hidden || matches!(address, Address::Proxy(_)) {
                return None;
            }
            let (handled, slowest) = gauge.work().read(timed_until);
            if for_console && gauge.work().is_outdated(now) {
                recipient.look();
            }
            Some(ActorWork {
                address: *address,
                waiting: gauge.depth().messages as u64,
                handled,
                slowest,
                failure: failures.get(address).cloned(),
                inside: gauge.work().inside(now),
            })
        });
        let mut live: Vec<ActorWork> = live.collect();
        live.sort_unstable_by_key(|work| work.address);
        live
    }

    /// The node's actor recorder.
    #[must_use]
    pub const fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Starts recording an actor's inputs. Returns false if the actor does not exist or the
    /// recorder is full.
    pub fn record(&self, who: Address) -> bool {
        let child = self.board.locked().switchboard.child(who);
        let child = child.filter(|(child, _)| child.seed != messages::Seed::Driver);
        let Some((child, incarnation)) = child else {
            return false;
        };
        if !self.recorder.begin(who) {
            return false;
        }
        let recording = self.recorder.start(who, || Origin {
            node: self.me,
            at: who,
            incarnation,
            seed: child.seed.clone(),
            // The initial state snapshot includes the position in the actor's random stream.
            entropy: [0; 32],
        });
        let is_on = self.tell_host(who, Envelope::Record(recording));
        if !is_on {
            self.recorder.end(who);
        }
        is_on
    }

    /// Sends an envelope to the actor's host. Returns whether the host is running.
    fn tell_host(&self, who: Address, envelope: Envelope) -> bool {
        let recipient = self.live.get(&who).map(|entry| entry.value().1.clone());
        match recipient {
            Some(Recipient::Actor(actor, _)) => actor.cast(envelope).is_ok(),
            Some(Recipient::Leaf(_)) | None => false,
        }
    }

    /// Stops recording an actor. Returns whether it was being recorded.
    pub fn end_recording(&self, who: Address) -> bool {
        self.tell_host(who, Envelope::Record(None));
        self.recorder.end(who)
    }

    /// The display names of networks and their members.
    #[must_use]
    pub fn names(&self) -> Arc<messages::Names> {
        self.names.get()
    }

    /// The request steps from `cursor` onwards.
    #[must_use]
    pub fn request_steps(&self, cursor: u64) -> Page<RequestStep> {
        self.requests.after(cursor)
    }

    /// Subscribes to the spans of requests through this node. Returns `None` if there is already an
    /// exporter.
    #[must_use]
    pub fn export_spans(&self) -> Option<Receiver<Span>> {
        self.requests.export()
    }

    /// Fires the deadlines of all actors until the future is dropped.
    pub(crate) async fn keep_time(self: Arc<Self>) {
        loop {
            for sleeper in self.timer.due(&self.clock).await {
                match sleeper {
                    WakeTarget::Switchboard => {
                        self.slowly(|board, now, out| board.switchboard.on_deadline(now, out));
                    }
                    WakeTarget::Actor(who, incarnation) => self.wake(who, incarnation),
                }
            }
        }
    }

    fn wake(&self, who: Address, incarnation: Incarnation) {
        let recipient = self.live.get(&who).map(|entry| entry.value().clone());
        if let Some((of, Recipient::Actor(actor, _))) = recipient
            && of == incarnation
        {
            // Ignore the error if the incarnation has already exited.
            let _ = actor.cast(Envelope::Wake);
        }
    }

    /// Atomically runs one switchboard step and all resulting actions.
    fn slowly(&self, step: impl FnOnce(&mut Board, Now, &mut Vec<Action>)) {
        let mut board = self.board.locked();
        let mut actions = Vec::new();
        step(&mut board, self.clock.now(), &mut actions);
        while !actions.is_empty() {
            let mut more = Vec::new();
            for action in actions {
                self.act(&mut board, action, &mut more);
            }
            actions = more;
        }
        if let Some(deadline) = board.switchboard.deadline() {
            self.timer.arm(deadline.at, WakeTarget::Switchboard);
        }
    }

    fn act(&self, board: &mut Board, action: Action, more: &mut Vec<Action>) {
        match action {
            Action::Deliver {
                to,
                incarnation,
                from,
                mail,
            } => {
                let recipient = board
                    .recipients
                    .get(&to)
                    .filter(|(of, _)| *of == incarnation);
                let Some((_, recipient)) = recipient else {
                    return;
                };
                match recipient.enter(mail) {
                    Ok(()) => {}
                    Err(Undelivered::Full(message)) => {
                        board.switchboard.refused(from, *message, more)
                    }
                    Err(Undelivered::Dead(message)) => {
                        let awaiting_exit = board.awaiting_exit.entry(to).or_default();
                        awaiting_exit.extend(message.map(|message| (from, *message)));
                    }
                }
            }
            Action::Spawn { child, incarnation } => {
                if let Some(root) = self.root.get() {
                    // The root lives as long as the node.
                    let _ = root.cast(Supervise::Spawn(child, incarnation));
                }
            }
            Action::Halt {
                who,
                incarnation,
                how,
            } => {
                self.live.remove_if(&who, |_, (of, _)| *of == incarnation);
                match board
                    .recipients
                    .get(&who)
                    .filter(|(of, _)| *of == incarnation)
                {
                    Some((_, Recipient::Actor(actor, _))) => match how {
                        How::Drain => drop(actor.drain()),
                        How::Kill => actor.kill(),
                    },
                    Some((_, Recipient::Leaf(_))) | None => {}
                }
            }
            Action::Parked { .. } => {}
        }
    }
}

impl Post for Directory {
    fn now(&self) -> Now {
        self.clock.now()
    }

    fn post(&self, from: Source, effects: &mut Vec<Effect>) {
        self.apply(from, effects);
    }

    fn arm(&self, who: Address, incarnation: Incarnation, at: Deadline) {
        self.timer.arm(at.at, WakeTarget::Actor(who, incarnation));
    }
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory")
            .field("live", &self.live.len())
            .finish_non_exhaustive()
    }
}

/// How many actors' last failures are kept. Covers all actors of a small mesh, or a night of
/// failures.
const FAILURES_MAX: usize = 256;
/// The rate limit for logging child failures. Parents are still notified of every failure.
const CHILD_FAILURES_A_SECOND: u64 = 10;
/// How long steps are timed after a console query. Consoles poll at least once a second.
const TIMED: Micros = Micros::from_secs(5);

/// Creates a mailbox gauge with the limits for this address.
pub(crate) fn gauge_of(who: Address) -> Arc<Gauge> {
    Arc::new(Gauge::new(who.profile().mailbox))
}
