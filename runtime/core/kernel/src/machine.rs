//! The one shape of every actor.

use crate::{Entropy, Exit, NewTree, Outbox, Signal, Watched};
use messages::{Address, Message, Mono, NodeId, Now, Signature, WrongActor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// A broken invariant or corrupt state: it ends this incarnation, and the supervisor decides. A bad
/// frame, a refused job or a time-out is an ordinary outcome, not a failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.0
    }
}

impl From<WrongActor> for Failure {
    fn from(error: WrongActor) -> Self {
        Self(error.to_string())
    }
}

/// The next instant at which a machine wants a step, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline {
    /// When.
    pub at: Mono,
    /// The reason, which explains the wake-up.
    pub why: &'static str,
}

impl Deadline {
    /// A step at this time, if there is one.
    #[must_use]
    pub fn at(at: impl Into<Option<Mono>>, why: &'static str) -> Option<Self> {
        at.into().map(|at| Self { at, why })
    }

    /// The earliest of some, any of which may be absent.
    #[must_use]
    pub fn earliest(some: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        some.into_iter().flatten().min()
    }
}

/// What a console may show of a machine: never user text, never a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The phase it is in.
    pub phase: &'static str,
    /// Its figures, by name.
    pub facts: Vec<(&'static str, String)>,
}

/// A signature, and the bytes that it claims to sign.
#[derive(Clone, Copy, Debug)]
pub struct Signed<'a> {
    /// The ed25519 key.
    pub key: &'a [u8; 32],
    /// The bytes.
    pub bytes: &'a [u8],
    /// The signature.
    pub signature: &'a Signature,
}

/// Signs with the node's key, which it never shows.
pub trait Signer: Send + Sync + fmt::Debug {
    /// The node whose signatures they are.
    fn node(&self) -> NodeId;
    /// The ed25519 signature of `bytes`.
    fn sign(&self, bytes: &[u8]) -> Signature;
    /// The signature of `bytes` by the key of a network, if the node has that key.
    fn sign_as(&self, key: NodeId, bytes: &[u8]) -> Option<Signature> {
        (key == self.node()).then(|| self.sign(bytes))
    }
    /// Whether a signature is valid by `check`. The answer depends on nothing else, so a world of
    /// many nodes, which all check the same signatures, may remember it.
    fn verify(&self, signed: &Signed<'_>, check: fn(&Signed<'_>) -> bool) -> bool {
        check(signed)
    }
}

/// What a machine is given besides its seed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ctx {
    /// Its own random stream.
    pub entropy: Entropy,
    /// The node's signer.
    #[serde(skip, default = "no_signer")]
    pub signer: Arc<dyn Signer>,
    /// What makes a broadcast tree; without it, a node sends its changes to its neighbours alone.
    #[serde(skip)]
    pub tree: Option<NewTree>,
}

impl Ctx {
    /// What the tests of a machine give it: it draws the same in every run, and signs nothing.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Self {
            entropy: Entropy::from_number(seed),
            signer: no_signer(),
            tree: None,
        }
    }

    /// Takes what no saved state has from an earlier one.
    pub fn keep(&mut self, earlier: Self) {
        (self.signer, self.tree) = (earlier.signer, earlier.tree);
    }
}

/// Stands for the signer in a state that was just read, until [`Machine::keep`] puts it there.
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

/// A pure, synchronous state machine: the whole logic of one actor.
///
/// A step takes no time, waits for nothing and is atomic: if it fails, none of its effects leave.
/// Its state is plain data, so it can be saved between two steps.
pub trait Machine: Serialize + DeserializeOwned + Send + 'static {
    /// The messages that it accepts.
    type Input: TryFrom<Message, Error = WrongActor>;

    /// Takes a message.
    ///
    /// # Errors
    /// A broken invariant: this incarnation ends.
    fn handle(&mut self, now: Now, input: Self::Input, out: &mut Outbox) -> Result<(), Failure>;

    /// Takes a signal.
    ///
    /// # Errors
    /// A broken invariant: this incarnation ends.
    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure>;

    /// The next instant at which it wants [`Machine::on_deadline`] to be called.
    fn deadline(&self) -> Option<Deadline>;

    /// Takes the step that it asked for. Afterwards the next deadline is later than `now`, or is
    /// `now` where a bulk of work goes on in the next step.
    ///
    /// # Errors
    /// A broken invariant: this incarnation ends.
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
        out.watch(who);
        self.resync(now, who, out);
    }

    /// This state was just read and replaces an earlier one: takes what cannot be saved from that,
    /// such as the node's signer.
    fn keep(&mut self, _earlier: Self)
    where
        Self: Sized,
    {
    }

    /// What a console may see.
    fn view(&self) -> View;

    /// Asserts what must hold between steps. Called after every step in simulation and in debug
    /// builds.
    fn invariants(&self);
}

/// The input of a step. A trace has its variants in this order, and its own after them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StepInput {
    /// A message.
    Message(Message),
    /// A signal.
    Signal(Signal),
    /// The deadline that the machine asked for.
    Deadline,
}

/// A machine of any kind, as hosts and worlds hold it.
pub trait DynMachine: Send {
    /// Takes one step.
    ///
    /// # Errors
    /// A broken invariant: this incarnation ends.
    fn step(&mut self, now: Now, input: StepInput, out: &mut Outbox) -> Result<(), Failure>;
    /// See [`Machine::deadline`].
    fn deadline(&self) -> Option<Deadline>;
    /// See [`Machine::view`].
    fn view(&self) -> View;
    /// See [`Machine::invariants`].
    fn invariants(&self);
    /// The machine itself, for a simulated test that knows its type.
    fn as_any(&self) -> &dyn Any;
    /// Its whole state, except what [`Machine::keep`] takes over.
    fn save(&self) -> Vec<u8>;
    /// Replaces its state by a saved one.
    ///
    /// # Errors
    /// The bytes are no state of such a machine.
    fn restore(&mut self, saved: &[u8]) -> Result<(), Failure>;
}

/// Makes a [`DynMachine`] of a [`Machine`], and ends the incarnation of a machine that spins: its
/// deadlines ask for the next step at once, again and again, although nothing else happens.
#[derive(Debug)]
pub struct Erased<M> {
    machine: M,
    watched: Watched,
    /// Deadlines in a row that asked for the next step at once.
    at_once: u32,
}

impl<M> Erased<M> {
    /// A machine whose type is erased.
    pub const fn new(machine: M) -> Self {
        Self {
            machine,
            watched: Watched::new(),
            at_once: 0,
        }
    }
}

impl<M: Machine> Erased<M> {
    /// Takes the step of a deadline, and checks whether another is due at once.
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

/// Deadlines in a row that may ask for the next step at once. A bulk of work that goes on over
/// several steps, such as telling a new member of a whole mesh, takes a few hundred.
const AT_ONCE_MAX: u32 = 10_000;

#[cfg(test)]
mod tests;
