//! A test bench for a single actor. Tests feed it one input at a time and control its clocks.

use crate::{
    Deadline, Effect, Exit, Failure, Incarnation, Machine, Micros, Mono, Now, Outbox, ReturnReason,
    Signal, Wall, Watched,
};
use messages::{Address, Message};

/// A machine and its clocks.
#[derive(Debug)]
pub struct Bench<M> {
    /// The machine.
    pub actor: M,
    /// The time of the next step.
    pub now: Now,
    watched: Watched,
}

impl<M: Machine> Bench<M> {
    /// Creates a bench whose node booted five seconds ago.
    pub const fn new(actor: M, wall: Wall) -> Self {
        let mono = Mono(5_000_000);
        Self::at(actor, Now { mono, wall })
    }

    /// A machine whose next step is at this time.
    pub const fn at(actor: M, now: Now) -> Self {
        Self {
            actor,
            now,
            watched: Watched::new(),
        }
    }

    /// The machine's next deadline, or the kernel's next resync if that is earlier.
    pub fn deadline(&self) -> Option<Deadline> {
        self.watched.deadline_with(&self.actor)
    }

    /// Delivers a message and, like every step method, returns the effects.
    ///
    /// # Panics
    /// Like every step method, panics if the step fails or breaks an invariant.
    pub fn tell(&mut self, input: M::Input) -> Vec<Effect> {
        self.step(|actor, now, out| actor.handle(now, input, out))
    }

    /// Delivers a signal.
    pub fn signal(&mut self, signal: Signal) -> Vec<Effect> {
        self.run(|it, out| it.watched.signal(&mut it.actor, it.now, signal, out))
    }

    /// Runs a deadline step at the current time.
    ///
    /// # Panics
    /// Panics if the next deadline is not in the future.
    pub fn wake(&mut self) -> Vec<Effect> {
        let effects = self.run(|it, out| it.watched.wake(&mut it.actor, it.now, out));
        let next = self.deadline();
        assert!(
            next.is_none_or(|next| next.at > self.now.mono),
            "it spins: {next:?} at {:?}",
            self.now
        );
        effects
    }

    /// Advances to the next deadline or `end`, whichever is first. Returns whether a deadline is
    /// due.
    pub fn comes_due(&mut self, end: Mono) -> bool {
        let due = self.deadline().filter(|due| due.at <= end);
        self.go(due.map_or(end, |due| due.at));
        due.is_some()
    }

    /// Advances time without running a step.
    pub fn pass(&mut self, span: Micros) {
        self.go(self.now.mono + span);
    }

    /// Advances both clocks to `to`. They never move backwards.
    pub fn go(&mut self, to: Mono) {
        let passed = to.since(self.now.mono);
        self.now = Now {
            mono: self.now.mono + passed,
            wall: self.now.wall + passed,
        };
    }

    /// Runs an arbitrary closure as a step.
    pub fn step(
        &mut self,
        step: impl FnOnce(&mut M, Now, &mut Outbox) -> Result<(), Failure>,
    ) -> Vec<Effect> {
        self.run(|it, out| step(&mut it.actor, it.now, out))
    }

    fn run(
        &mut self,
        step: impl FnOnce(&mut Self, &mut Outbox) -> Result<(), Failure>,
    ) -> Vec<Effect> {
        let mut out = Outbox::new();
        assert_eq!(step(self, &mut out), Ok(()));
        self.actor.invariants();
        std::mem::take(out.effects_mut())
    }
}

/// Drives a [`Bench`]. A bare bench returns effects unchanged. A fixture that owns a bench
/// implements the two required methods to add checks after each step or return its own typed view
/// of the effects.
pub trait Harness {
    /// The machine under test.
    type Actor: Machine;
    /// The type that tests compare: [`Effect`], or a simplified view of it.
    type Seen;

    /// The underlying bench.
    fn bench(&mut self) -> &mut Bench<Self::Actor>;

    /// Converts each step's effects into the test's view of them.
    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Self::Seen>;

    /// Delivers a message.
    fn tell(&mut self, input: <Self::Actor as Machine>::Input) -> Vec<Self::Seen> {
        let effects = self.bench().tell(input);
        self.observe(effects)
    }

    /// Delivers a signal.
    fn signal(&mut self, signal: Signal) -> Vec<Self::Seen> {
        let effects = self.bench().signal(signal);
        self.observe(effects)
    }

    /// Starts the first incarnation.
    fn start(&mut self) -> Vec<Self::Seen> {
        self.signal(Signal::Started(Incarnation { boot: 1, n: 1 }))
    }

    /// Reports that a watched actor went down.
    fn down(&mut self, who: Address, why: Exit) -> Vec<Self::Seen> {
        self.signal(Signal::down(who, why))
    }

    /// Returns a message that could not be delivered.
    fn returned(&mut self, message: Message, why: ReturnReason) -> Vec<Self::Seen> {
        self.signal(Signal::returned(message, why))
    }

    /// Advances to the next deadline and takes its step.
    ///
    /// # Panics
    /// Panics if the machine has no deadline.
    fn next_deadline(&mut self) -> Vec<Self::Seen> {
        let bench = self.bench();
        let due = bench.deadline();
        assert!(due.is_some(), "there is no deadline");
        bench.go(due.map_or(bench.now.mono, |due| due.at));
        let effects = bench.wake();
        self.observe(effects)
    }

    /// Advances time by `span`, running each deadline. Returns one list per step.
    fn steps(&mut self, span: Micros) -> Vec<Vec<Self::Seen>> {
        let end = self.bench().now.mono + span;
        let mut steps = Vec::new();
        while self.bench().comes_due(end) {
            steps.push(self.next_deadline());
        }
        steps
    }

    /// Like [`Harness::steps`], but returns one list for the whole span.
    fn wait(&mut self, span: Micros) -> Vec<Self::Seen> {
        self.steps(span).into_iter().flatten().collect()
    }
}

impl<M: Machine> Harness for Bench<M> {
    type Actor = M;
    type Seen = Effect;

    fn bench(&mut self) -> &mut Self {
        self
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Effect> {
        effects
    }
}
