//! The cost model: time to process an input, start an actor or load a model.

use crate::event::Time;
use kernel::Entropy;
use messages::{Address, Class, Micros};
use serde::{Deserialize, Serialize};

/// The kinds of actors and drivers that have separate costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "actor_type")]
pub enum Kind {
    /// The disk driver.
    Store,
    /// The network driver.
    Transport,
    /// Job stream endpoints.
    #[serde(skip)]
    Stream,
    /// Engines.
    Engine,
    /// Each `InferenceWorker`.
    Worker,
    /// Each `Roster`.
    Roster,
    /// Each `PeerSession`.
    Session,
    /// The `Router`.
    Router,
    /// Each `RequestProxy`.
    #[serde(rename = "request")]
    Proxy,
    /// The client-facing driver.
    Gateway,
    /// The control socket.
    #[serde(skip)]
    Control,
    /// The `Observer`.
    Observer,
    /// All other per-network actors. `"publisher"`, `"signaler"` and `"nostr"` are aliases.
    #[serde(alias = "publisher", alias = "signaler", alias = "nostr")]
    Records,
}

/// The cost class of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputClass {
    /// A control or coalescing message.
    Control,
    /// A frame from a peer.
    Frame,
    /// A data message, accounted by size.
    Data,
    /// A signal.
    Signal,
    /// A deadline.
    Deadline,
}

const KINDS: usize = 13;
const CLASSES: usize = 5;

/// Processing time per actor kind and input class. An input's effects apply once it has been
/// processed; meanwhile, new messages queue in the mailbox. Each input takes a random 0.5 to 1.5
/// times its cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Costs {
    inputs: [[u64; CLASSES]; KINDS],
    starts: [u64; KINDS],
    load: u64,
    /// Whether any processing time is nonzero.
    any: bool,
}

impl Costs {
    /// Instant processing: a mailbox only holds messages that arrive at the same instant.
    pub const NONE: Self = Self {
        inputs: [[0; CLASSES]; KINDS],
        starts: [0; KINDS],
        load: 0,
        any: false,
    };

    /// Generates random costs. Most are a few microseconds, matching measurements. Some are
    /// hundreds of times higher, as on a slow or overloaded computer.
    pub fn drawn(entropy: &mut Entropy) -> Self {
        let mut costs = Self::NONE;
        let mut cost = |usual, slow| {
            let is_slow = entropy.chance(SLOW_PPM);
            between(entropy, if is_slow { slow } else { usual })
        };
        for kind in 0..KINDS {
            for class in &mut costs.inputs[kind] {
                *class = cost(INPUT, INPUT_SLOW);
            }
            costs.starts[kind] = cost(START, START_SLOW);
        }
        costs.load = between(entropy, LOAD);
        costs.any = true;
        costs
    }

    /// Sets the cost of one input class for one kind of actor.
    pub const fn input(mut self, kind: Kind, class: InputClass, cost: Micros) -> Self {
        self.inputs[kind as usize][class as usize] = cost.0;
        self.any |= cost.0 > 0;
        self
    }

    /// Sets the cost of all messages and signals for one kind of actor.
    pub(crate) fn slow(self, kind: Kind, cost: Micros) -> Self {
        [InputClass::Control, InputClass::Data, InputClass::Signal]
            .into_iter()
            .fold(self, |costs, class| costs.input(kind, class, cost))
    }

    /// Sets the startup time for one kind of actor.
    pub const fn start_cost(mut self, kind: Kind, cost: Micros) -> Self {
        self.starts[kind as usize] = cost.0;
        self
    }

    /// Sets the time from an engine's start until it can serve.
    pub const fn load(mut self, cost: Micros) -> Self {
        self.load = cost.0;
        self
    }

    /// Whether processing an input may take time.
    pub(crate) const fn any(&self) -> bool {
        self.any
    }

    pub(crate) const fn of_load(&self) -> Time {
        self.load
    }

    pub(crate) fn of_start(&self, who: Address, entropy: &mut Entropy) -> Time {
        spread(self.starts[kind_of(who) as usize], entropy)
    }

    pub(crate) fn of_input(&self, who: Address, class: InputClass, entropy: &mut Entropy) -> Time {
        spread(self.inputs[kind_of(who) as usize][class as usize], entropy)
    }
}

/// Maps a message class to its cost class.
pub(crate) const fn input_of(class: &Class) -> InputClass {
    match class {
        Class::Control | Class::Coalesce(_) => InputClass::Control,
        Class::Frame(_) => InputClass::Frame,
        Class::Data(_) => InputClass::Data,
    }
}

const fn kind_of(who: Address) -> Kind {
    match who {
        Address::Store
        | Address::LendingStore
        | Address::ModelStore
        | Address::Fetcher
        | Address::SplitStore
        | Address::StageRunner => Kind::Store,
        Address::Transport => Kind::Transport,
        Address::Stream(_) => Kind::Stream,
        Address::Engine(_) => Kind::Engine,
        Address::Worker(_) | Address::Scheduler(_) => Kind::Worker,
        Address::Roster(_) => Kind::Roster,
        Address::GossipStore(_)
        | Address::Publisher(_)
        | Address::Signaler(_)
        | Address::Nostr(_) => Kind::Records,
        Address::Session(..) => Kind::Session,
        Address::Router | Address::Exchange => Kind::Router,
        Address::Proxy(_) => Kind::Proxy,
        Address::Gateway => Kind::Gateway,
        Address::Control => Kind::Control,
        // These resemble the observer: each maintains a table and does little work per message.
        Address::Observer
        | Address::Lender
        | Address::IdleProbe
        | Address::Access
        | Address::AccessStore
        | Address::Library
        | Address::Splitter
        | Address::StageHost
        | Address::Steward
        | Address::Waker
        | Address::Placer
        | Address::Locator
        | Address::Lan
        | Address::App(_)
        | Address::Monitor
        | Address::Downloader => Kind::Observer,
    }
}

/// Adds ±50% jitter. A zero cost consumes no entropy.
fn spread(cost: u64, entropy: &mut Entropy) -> Time {
    match cost {
        0 => 0,
        cost => cost / 2 + entropy.below(cost + 1),
    }
}

fn between(entropy: &mut Entropy, (low, high): (u64, u64)) -> u64 {
    low + entropy.below(high - low)
}

/// The chance that an input class or a startup is slow, in ppm. Yields a few per world.
const SLOW_PPM: u64 = 80_000;
/// Input cost on a healthy computer, in microseconds: one mailbox hop plus a little work.
const INPUT: (u64, u64) = (1, 40);
/// The cost of an expensive or CPU-starved input.
const INPUT_SLOW: (u64, u64) = (200, 4_000);
/// Actor startup cost: a spawn, plus opening a file or socket.
const START: (u64, u64) = (5, 500);
/// Startup cost when the actor blocks on a disk or port.
const START_SLOW: (u64, u64) = (10_000, 400_000);
/// Model load time, with the file either cached or cold.
const LOAD: (u64, u64) = (50_000, 4_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_costs_consume_no_entropy() {
        let (mut one, mut two) = (Entropy::from_number(1), Entropy::from_number(1));
        for class in [InputClass::Control, InputClass::Data, InputClass::Deadline] {
            assert_eq!(Costs::NONE.of_input(Address::Router, class, &mut one), 0);
        }
        assert_eq!(Costs::NONE.of_start(Address::Router, &mut one), 0);
        assert_eq!(one.number(), two.number(), "and no chance is spent");
    }

    #[test]
    fn costs_are_jittered_per_kind_and_class() {
        let costs = Costs::NONE.input(Kind::Proxy, InputClass::Data, Micros(100));
        let who = Address::Proxy(messages::RequestId { boot: 1, n: 1 });
        let mut entropy = Entropy::from_number(1);
        let drawn: Vec<u64> = (0..100)
            .map(|_| costs.of_input(who, InputClass::Data, &mut entropy))
            .collect();
        assert!(drawn.iter().all(|cost| (50..=150).contains(cost)));
        assert!(drawn.iter().any(|cost| *cost != drawn[0]));
        assert_eq!(costs.of_input(who, InputClass::Control, &mut entropy), 0);
        assert_eq!(
            costs.of_input(Address::Router, InputClass::Data, &mut entropy),
            0
        );
    }
}
