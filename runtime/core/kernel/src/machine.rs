//! The interface that every actor implements.

use crate::{Entropy, Exit, NewTree, Outbox, Signal, Watched};
use messages::{Address, Message, Mono, NodeId, Now, Signature, WrongActor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// A broken invariant or corrupt state. It ends the incarnation, and the supervisor decides whether
/// to restart. Bad frames, refused jobs and timeouts are ordinary outcomes, not failures.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.0
    }
}

impl From<&str> for Failure {
    fn from(why: &str) -> Self {
        Self(why.to_owned())
    }
}

impl From<WrongActor> for Failure {
    fn from(error: WrongActor) -> Self {
        Self(error.to_string())
    }
}

/// When a machine next needs a step, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline {
    /// The due time.
    pub at: Mono,
    /// The reason for the wake-up.
    pub why: &'static str,
}

impl Deadline {
    /// Creates a deadline if a time is given.
    #[must_use]
    pub fn at(at: impl Into<Option<Mono>>, why: &'static str) -> Option<Self> {
        at.into().map(|at| Self { at, why })
    }

    /// The earliest of several optional deadlines.
    #[must_use]
    pub fn earliest(some: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        some.into_iter().flatten().min()
    }
}

/// A machine's state as shown in consoles. It must never contain user text or keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The current phase.
    pub phase: &'static str,
    /// Named metrics.
    pub facts: Vec<(&'static str, String)>,
}

/// A signature to verify, with its key and message.
#[derive(Clone, Copy, Debug)]
pub struct Signed<'a> {
    /// The ed25519 public key.
    pub key: &'a [u8; 32],
    /// The signed bytes.
    pub bytes: &'a [u8],
    /// The signature.
    pub signature: &'a Signature,
}

/// Signs with the node's key without exposing it.
pub trait Signer: Send + Sync + fmt::Debug {
    /// The signing node's id.
    fn node(&self) -> NodeId;
    /// The ed25519 signature of `bytes`.
    fn sign(&self, bytes: &[u8]) -> Signature;
    /// Signs `bytes` with a network's key, if the node holds that key.
    fn sign_as(&self, key: NodeId, bytes: &[u8]) -> Option<Signature> {
        (key == self.node()).then(|| self.sign(bytes))
    }
    /// Verifies a signature with `check`. Verification is pure, so a simulation may cache results
    /// across its nodes.
    fn verify(&self, signed: &Signed<'_>, check: fn(&Signed<'_>) -> bool) -> bool {
        check(signed)
    }
}

/// A machine's dependencies, in addition to its seed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ctx {
    /// The machine's own random stream.
    pub entropy: Entropy,
    /// The node's signer.
    #[serde(skip, default = "no_signer")]
    pub signer: Arc<dyn Signer>,
    /// The broadcast tree constructor. Without it, a node sends changes only to its neighbours.
    #[serde(skip)]
    pub tree: Option<NewTree>,
}

impl Ctx {
    /// A context for tests, with deterministic randomness and a dummy signer.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Self {
            entropy: Entropy::from_number(seed),
            signer: no_signer(),
            tree: None,
        }
    }

    /// Takes over the non-serialisable fields from an earlier context.
    pub fn keep(&mut self, earlier: Self) {
        (self.signer, self.tree) = (earlier.signer, earlier.tree);
    }
}

/// A placeholder signer for deserialised state, until [`Machine::keep`] restores the real one.
#[must_use]
pub fn no_signer() -> Arc<dyn Signer> {
    Arc::new(NoSigner)
}

#[derive(Debug)]
struct NoSigner;

impl Signer for NoSigner {
    fn node(&self) -> NodeId {
        NodeId([0; 32])
    }

    fn sign(&self, _bytes: &[u8]) -> Signature {
        Signature::from_bytes(&[0; 64])
    }
}

/// A pure, synchronous state machine that holds all of an actor's logic.
///
/// A step is instantaneous, non-blocking and atomic: if it fails, all its effects are discarded.
/// The state is plain data, so it can be saved between steps.
pub trait Machine: Serialize + DeserializeOwned + Send + 'static {
    /// The accepted message type.
    type Input: TryFrom<Message, Error = WrongActor>;

    /// Handles a message.
    ///
    /// # Errors
    /// Fails on a broken invariant, which ends this incarnation.
    fn handle(&mut self, now: Now, input: Self::Input, out: &mut Outbox) -> Result<(), Failure>;

    /// Handles a signal.
    ///
    /// # Errors
    /// Fails on a broken invariant, which ends this incarnation.
    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure>;

    /// When [`Machine::on_deadline`] should next be called.
    fn deadline(&self) -> Option<Deadline>;

    /// Handles an expired deadline. The next deadline must then be later than `now`, or equal to
    /// `now` to continue bulk work in the next step.
    ///
    /// # Errors
    /// Fails on a broken invariant, which ends this incarnation.
    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure>;

    /// Whether the kernel keeps `who` in sync with this machine. When `who` goes down or rejects a
    /// message, the kernel waits until it can receive again, and then calls [`Machine::follow`].
    fn follows(&self, _who: Address) -> bool {
        false
    }

    /// Whether a resync replaces this message if its receiver's mailbox was full.
    fn resends(&self, message: &Message) -> bool {
        self.follows(message.to())
    }

    /// Drops the state that ended with a followed actor. It runs before the resync and the signal.
    fn lose(&mut self, _now: Now, _who: Address, _why: &Exit, _out: &mut Outbox) {}

    /// Sends a followed actor everything that it may have missed. The same step then continues in
    /// [`Machine::signal`] or [`Machine::on_deadline`].
    fn resync(&mut self, _now: Now, _who: Address, _out: &mut Outbox) {}

    /// Watches an actor and resyncs it. Call this once for each followed actor at the start.
    fn follow(&mut self, now: Now, who: Address, out: &mut Outbox) {
        // The watch comes first: a later one would miss a crash that loses these messages.
        if self.follows(who) {
            out.watch(who);
        }
        self.resync(now, who, out);
    }

    /// Called after deserialisation to take over non-serialisable state, such as the node's signer,
    /// from the instance being replaced.
    fn keep(&mut self, _earlier: Self)
    where
        Self: Sized,
    {
    }

    /// The state to show in consoles.
    fn view(&self) -> View;

    /// Asserts the machine's invariants. Called after every step in simulation and debug builds.
    fn invariants(&self);
}

/// The input to a step. Trace events start with the same variants in the same order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StepInput {
    /// A message.
    Message(Message),
    /// A signal.
    Signal(Signal),
    /// The machine's deadline has expired.
    Deadline,
}

/// A type-erased machine, as held by hosts and the simulator.
pub trait DynMachine: Send {
    /// Runs one step.
    ///
    /// # Errors
    /// Fails on a broken invariant, which ends this incarnation.
    fn step(&mut self, now: Now, input: StepInput, out: &mut Outbox) -> Result<(), Failure>;
    /// See [`Machine::deadline`].
    fn deadline(&self) -> Option<Deadline>;
    /// See [`Machine::view`].
    fn view(&self) -> View;
    /// See [`Machine::invariants`].
    fn invariants(&self);
    /// The concrete machine, for downcasting in simulation tests.
    fn as_any(&self) -> &dyn Any;
    /// Serialises the state, except what [`Machine::keep`] takes over.
    fn save(&self) -> Vec<u8>;
    /// Replaces the state with a saved one.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid state for this machine type.
    fn restore(&mut self, saved: &[u8]) -> Result<(), Failure>;
}

/// Wraps a [`Machine`] as a [`DynMachine`]. It also fails a machine that spins, meaning that its
/// deadline is repeatedly due immediately with no other input.
#[derive(Debug)]
pub struct Erased<M> {
    machine: M,
    watched: Watched,
    /// The number of consecutive deadlines that were due immediately.
    at_once: u32,
}

impl<M> Erased<M> {
    /// Erases a machine's type.
    pub const fn new(machine: M) -> Self {
        Self {
            machine,
            watched: Watched::new(),
            at_once: 0,
        }
    }
}

impl<M: Machine> Erased<M> {
    /// Runs a deadline step and checks for spinning.
    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.watched.wake(&mut self.machine, now, out)?;
        let next = self.deadline();
        let Some(due) = next.filter(|next| next.at <= now.mono) else {
            self.at_once = 0;
            return Ok(());
        };
        self.at_once += 1;
        crate::sometimes!(
            self.at_once > AT_ONCE_MAX,
            "kernel: a deadline is due at once for ever"
        );
        match self.at_once > AT_ONCE_MAX {
            true => Err(Failure(format!(
                "the deadline \"{}\" was due at once {AT_ONCE_MAX} times in a row",
                due.why
            ))),
            false => Ok(()),
        }
    }
}

impl<M: Machine> DynMachine for Erased<M> {
    fn step(&mut self, now: Now, input: StepInput, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            StepInput::Message(message) => {
                self.at_once = 0;
                self.machine.handle(now, M::Input::try_from(message)?, out)
            }
            StepInput::Signal(signal) => {
                self.at_once = 0;
                self.watched.signal(&mut self.machine, now, signal, out)
            }
            StepInput::Deadline => self.on_deadline(now, out),
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        self.watched.deadline_with(&self.machine)
    }

    fn view(&self) -> View {
        self.machine.view()
    }

    fn invariants(&self) {
        self.machine.invariants();
    }

    fn as_any(&self) -> &dyn Any {
        &self.machine
    }

    fn save(&self) -> Vec<u8> {
        postcard::to_stdvec(&(self.at_once, &self.watched, &self.machine)).unwrap_or_default()
    }

    fn restore(&mut self, saved: &[u8]) -> Result<(), Failure> {
        let state: Option<(u32, Watched, M)> = messages::read_whole(saved);
        let (at_once, watched, machine) =
            state.ok_or_else(|| Failure("this is no state of such an actor".to_owned()))?;
        let earlier = std::mem::replace(&mut self.machine, machine);
        self.machine.keep(earlier);
        (self.at_once, self.watched) = (at_once, watched);
        Ok(())
    }
}

/// The limit on consecutive immediate deadlines. Legitimate bulk work, such as introducing a whole
/// mesh to a new member, takes a few hundred.
const AT_ONCE_MAX: u32 = 10_000;

#[cfg(test)]
mod tests;
