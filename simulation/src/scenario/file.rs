//! The schema of a scenario file. A new fault or expectation is one variant in `file/` and one arm
//! where the compiler asks for it.
//!
//! `cargo run -p xtask -- scenarios --write` makes `docs/reference/scenarios.md` from these types,
//! so their doc comments address the author of a scenario. A `doc(alias)` is a type's name on that
//! page.

pub(crate) mod expectation;
pub(crate) mod fault;

use super::values::{Seeds, Span};
use crate::releases::Release;
use crate::{Dependence, Kind};
use expectation::Expectation;
use fault::{Fault, TailPart};
use kernel::Entropy;
use lending::Account;
use messages::Micros;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use toml::Spanned;

/// The keys at the top of a file. The nodes boot at time 0, and a small mesh is connected two
/// seconds later.
///
/// **Moments.** A request or a fault has exactly one of `at`, `when` and `after`. An expectation
/// has `at`, `after` or no moment.
///
/// **Lists.** `do`, `that` and the `node` of a request can be lists. Such an entry stands for one
/// entry for each item, in order, with the same other keys: `do = [{ kill = 1 }, { kill = 2 }]`.
///
/// **Limits.** `count`, `times` and `ids` are 100,000 at most, and so is `count` times the square
/// of `turns`. `prompt` and `bytes` are 10,000,000 at most.
///
/// **Lines that guard nothing.** The test of a file fails if, with more than half of the seeds, a
/// fault changes nothing at its moment (it has no target, the node is down or has no engine,
/// nothing is cut) or the moment of an expectation never comes. An expectation about a request that
/// was never sent fails at once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct File {
    /// One sentence that says what holds as long as the scenario passes.
    pub(crate) guards: Spanned<String>,
    /// The seeds of a test run. The file's test runs each combination of `each` once, and at least
    /// four seeds; `mesh-sim` runs all.
    pub(crate) seeds: Spanned<Seeds>,
    /// The table `[each]`: values that vary with the seed, by name. `"$name"` stands for one of
    /// them anywhere in the file, so they are read first. Each seed gets one combination, and the
    /// seeds must reach all combinations. Values are a list, or ranges such as `"0..25"`,
    /// `"0..=24 by 3"` or `"0ms..9ms by 1ms, 9ms..99ms by 10ms"`.
    #[serde(default, rename = "each", skip_serializing)]
    _each: IgnoredAny,
    /// Whether the scenario also runs through real hosts and supervisors. The traces must be equal.
    #[serde(default)]
    pub(crate) hosts: bool,
    /// Whether the seeds take more than some ten seconds. Then the file's test only
    /// reads the file (and, with `hosts`, runs one seed on real hosts), and `mesh-sim` runs it.
    #[serde(default)]
    pub(crate) long: bool,
    /// A known bug that is not fixed, in a sentence. The scenario must fail until the bug is fixed.
    pub(crate) open: Option<String>,
    /// The run lasts at least this long.
    #[serde(default)]
    pub(crate) lasts: Span,
    /// The time after which an unfinished run counts as hanging. The default is `"2min"`.
    #[serde(default = "two_minutes")]
    pub(crate) limit: Span,
    /// The table `[mesh]`.
    pub(crate) mesh: MeshPart,
    /// The entries `[[ask]]`.
    #[serde(default)]
    pub(crate) ask: Vec<Spanned<AskPart>>,
    /// The entries `[[fault]]`.
    #[serde(default)]
    pub(crate) fault: Vec<Spanned<FaultPart>>,
    /// The entries `[[expect]]`.
    #[serde(default)]
    pub(crate) expect: Vec<Spanned<ExpectPart>>,
}

impl File {
    /// A scenario of one seed in which nothing happens yet.
    pub(crate) fn new(guards: String, seed: u64, mesh: MeshPart) -> Self {
        Self {
            guards: Spanned::new(0..0, guards),
            seeds: Spanned::new(0..0, Seeds(vec![seed])),
            _each: IgnoredAny,
            hosts: false,
            long: false,
            open: None,
            lasts: Span::default(),
            limit: two_minutes(),
            mesh,
            ask: Vec::new(),
            fault: Vec::new(),
            expect: Vec::new(),
        }
    }
}

fn two_minutes() -> Span {
    Span(Micros::from_secs(120))
}

/// The nodes, and the paths between them. Node 0 owns the network.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MeshPart {
    /// How many nodes there are: 1 to 10,000.
    pub(crate) nodes: usize,
    /// The nodes that serve the model `scripted`.
    #[serde(default)]
    pub(crate) engines: Vec<usize>,
    /// The nodes that serve the model `second`, on a device of its own.
    #[serde(default)]
    pub(crate) second: Vec<usize>,
    /// The nodes among `engines` whose model is split. Each of its layers has a gibibyte, and each
    /// node has six gibibytes free.
    #[serde(default)]
    pub(crate) split: Vec<SplitPart>,
    /// Whether each node has a name and a steward.
    #[serde(default)]
    pub(crate) steward: bool,
    /// Whether each node has a name, a waker and a locator. The nodes behind one box share a local
    /// network, and so do those in the open. A magic packet resumes a suspended node after 3 s.
    #[serde(default)]
    pub(crate) lan: bool,
    /// Whether the owner names a STUN server, which implies `lan`. Boxes then keep ports, unless
    /// their `mapping` depends on the destination.
    #[serde(default)]
    pub(crate) stun: bool,
    /// The providers that have a further device with a scheduler, which serves the models of their
    /// library. It has four gibibytes, and a model takes one more than its file. Loading takes 2 s,
    /// and a model is unloaded after a minute without a request.
    #[serde(default)]
    pub(crate) scheduled: Vec<usize>,
    /// The nodes that run the actors for chats and file transfers.
    #[serde(default)]
    pub(crate) apps: Vec<usize>,
    /// The nodes that run the actors for the answers of chats, and for their tools.
    #[serde(default)]
    pub(crate) turns: Vec<usize>,
    /// The nodes that are off until a fault starts them.
    #[serde(default)]
    pub(crate) absent: Vec<usize>,
    /// The nodes that speak as version 0.1 does.
    #[serde(default)]
    pub(crate) first_release: Vec<usize>,
    /// The nodes that speak as any released version does.
    #[serde(default)]
    pub(crate) released: Vec<ReleasedPart>,
    /// The time that an engine needs for a token.
    pub(crate) step: Option<Span>,
    /// How many answers each device computes at once: 16 by default, and at most.
    pub(crate) slots: Option<u32>,
    /// The nodes whose engines take time for prompts, cache conversations, and slow down as the
    /// context grows. By default prompts take no time.
    #[serde(default)]
    pub(crate) prefill: Vec<PrefillPart>,
    /// The least delay of each path.
    pub(crate) latency: Option<Span>,
    /// The greatest extra delay of each path.
    pub(crate) jitter: Option<Span>,
    /// A rare longer delay on top of the jitter.
    pub(crate) tail: Option<TailPart>,
    /// Whether simultaneous inputs are handled in any order.
    #[serde(default)]
    pub(crate) shuffled: bool,
    /// Whether all nodes join by the same ticket. By default each has its own.
    #[serde(default)]
    pub(crate) one_ticket: bool,
    /// Members that admit others.
    #[serde(default)]
    pub(crate) controllers: Vec<ControllerPart>,
    /// Members whose tickets expire.
    #[serde(default)]
    pub(crate) expires: Vec<ExpiresPart>,
    /// Sessions per node, on average: the low watermark is half of this number, and the high one
    /// twice it. By default the watermarks are 64 and 256.
    pub(crate) degree: Option<u16>,
    /// How many of a thousand packets of each path are lost.
    #[serde(default)]
    pub(crate) loss: u16,
    /// How many of a thousand packets arrive twice.
    #[serde(default)]
    pub(crate) duplicates: u16,
    /// How many of a thousand packets arrive out of order.
    #[serde(default)]
    pub(crate) reordered: u16,
    /// The capacity of each path. By default it is unlimited.
    pub(crate) bytes_per_sec: Option<u64>,
    /// The nodes that have a slow line to the network.
    #[serde(default)]
    pub(crate) access: Vec<AccessPart>,
    /// The NAT boxes before nodes. A second entry for a node puts another box before the first.
    #[serde(default)]
    pub(crate) nat: Vec<NatPart>,
    /// Whether nodes learn their outside addresses from the peers that they dial.
    #[serde(default)]
    pub(crate) reflection: bool,
    /// Clocks that are wrong.
    #[serde(default)]
    pub(crate) clock: Vec<ClockPart>,
    /// Whether inputs, starts and loads take time, which is drawn from the seed.
    #[serde(default)]
    pub(crate) costs: bool,
    /// Types of actors that are slow.
    #[serde(default)]
    pub(crate) slow: Vec<SlowPart>,
    /// Several networks, each with its members, its owner first. By default there is one with all
    /// nodes.
    #[serde(default)]
    pub(crate) networks: Vec<Vec<usize>>,
    /// The delay from the relay to every node. By default there is no relay.
    pub(crate) relay: Option<Span>,
    /// The greatest extra delay on the way to the relay.
    #[serde(default)]
    pub(crate) relay_jitter: Span,
    /// The delay from a relay of Nostr to every node. By default there is none.
    pub(crate) nostr: Option<Span>,
    /// The delay from the relay of a community to every node. It takes the place of `nostr`.
    pub(crate) community: Option<Span>,
}

/// A node that speaks as a released version does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReleasedPart {
    /// The node's number.
    pub(crate) node: usize,
    /// Its version.
    pub(crate) is: Release,
}

/// How fast a node reads prompts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrefillPart {
    /// The node's number.
    pub(crate) node: usize,
    /// The time for a prompt's first token: `"7ms"` for Granite 3.1 1B on two cores. Each 3,500
    /// tokens of context add as much again, and each 1,000 add `step` to a token of the answer.
    pub(crate) token: Span,
}

/// A node whose model is split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SplitPart {
    /// The node's number.
    pub(crate) node: usize,
    /// The helpers that its user has named. Without any, those of the setting `group` help.
    pub(crate) with: Vec<usize>,
    /// Whether the user has written their names. By default the user has written their ids.
    #[serde(default)]
    pub(crate) by_name: bool,
    /// The number of the model's layers: 2 to 512, and 8 by default.
    pub(crate) layers: Option<u32>,
}

/// The line between a node and the network, which all connections of the node share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessPart {
    /// The node's number.
    pub(crate) node: usize,
    /// Bytes a second from the node. By default there is no limit.
    pub(crate) up: Option<u64>,
    /// Bytes a second to the node. By default there is no limit.
    pub(crate) down: Option<u64>,
}

/// A type of actor or driver that is slow on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SlowPart {
    /// The type.
    pub(crate) actor: Kind,
    /// The time for each message and signal.
    pub(crate) takes: Span,
}

/// A member whose ticket expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExpiresPart {
    /// The member's number.
    pub(crate) node: usize,
    /// The time from the beginning until it expires, by the clock of the node that checks it.
    pub(crate) after: Span,
}

/// A member that issues tickets too. The fault `revoke` comes from the member that admitted a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ControllerPart {
    /// The member's number.
    pub(crate) node: usize,
    /// The nodes that joined by its tickets.
    pub(crate) lets_in: Vec<usize>,
}

/// How requests arrive, with `every` as the mean time between two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "arrival")]
pub(crate) enum Arrive {
    /// At equal intervals. This is the default.
    #[default]
    Steady,
    /// Independently: the intervals are drawn.
    Random,
    /// So many at once, and then a pause in which as many would have arrived.
    Bursts(u32),
}

impl Arrive {
    /// The time between the `n`th request and the one before it, with this mean.
    pub(crate) fn wait(self, every: Micros, n: u64, draw: &mut Entropy) -> Micros {
        Micros(match self {
            Self::Steady => every.0,
            // Two draws of a mean of one each: short waits are more likely than long ones.
            Self::Random => {
                let (one, two) = (draw.below(2_001), draw.below(2_001));
                every.0.saturating_mul(one * two) / 1_000_000
            }
            Self::Bursts(size) if n.is_multiple_of(u64::from(size.max(1))) => {
                every.0.saturating_mul(u64::from(size))
            }
            Self::Bursts(_) => 0,
        })
    }
}

/// How the clocks of a node are wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClockPart {
    /// The node's number.
    pub(crate) node: usize,
    /// How far the wall clock is ahead.
    #[serde(default)]
    pub(crate) ahead: Span,
    /// How far the wall clock is behind.
    #[serde(default)]
    pub(crate) behind: Span,
    /// The drift of both clocks, in parts per million.
    #[serde(default)]
    pub(crate) drift_ppm: i32,
}

/// A NAT box or firewall before some nodes. It has either `is`, or both `mapping` and `filtering`,
/// which are the terms of RFC 4787.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NatPart {
    /// The nodes that are behind the box together.
    pub(crate) before: Vec<usize>,
    /// The kind of box.
    pub(crate) is: Option<NatKind>,
    /// What the outside address of a packet depends on.
    pub(crate) mapping: Option<Dependence>,
    /// What the decision to let a packet in depends on.
    pub(crate) filtering: Option<Dependence>,
    /// How long a mapping lasts without a packet from inside. The default is `"30s"`.
    pub(crate) expiry: Option<Span>,
    /// Whether two nodes behind the box reach each other by their outside addresses.
    #[serde(default)]
    pub(crate) hairpin: bool,
}

/// A kind of box.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NatKind {
    /// No box at all, for files that vary it.
    Open,
    /// Anybody may send to an outside address that is in use.
    FullCone,
    /// A host to which the node has sent may answer, from any port.
    Restricted,
    /// A host to which the node has sent may answer, from the same port only.
    PortRestricted,
    /// Every destination sees another address: `mapping` and `filtering` are `"address_and_port"`.
    Symmetric,
    /// No UDP passes.
    UdpBlocked,
}

/// When something happens: exactly one of these three.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Trigger {
    /// At this time of the world.
    At(Span),
    /// At the first event after which this holds.
    When(When),
    /// So long after the previous one. For a request or an expectation: after the last fault.
    After(Span),
}

/// A condition of the world. `of` and a text alone name a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "condition")]
pub(crate) enum When {
    /// The providers together have drawn so many tokens, and the request is served.
    Tokens(Count),
    /// So many pieces of text have reached the client.
    Pieces(Count),
    /// A provider has accepted the request.
    Served(String),
    /// The request is over.
    Over(String),
    /// So many packets were sent from one node to another, the first packets of dials included.
    Packets(Packets),
    /// So many messages wait on a node.
    Waiting(Waiting),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Count {
    pub(crate) of: String,
    pub(crate) number: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Waiting {
    pub(crate) node: usize,
    pub(crate) number: usize,
    /// The condition counts for a second from this time on, and only after the previous fault.
    pub(crate) from: Span,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Packets {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) number: u64,
}

/// Requests of a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "ask_entry")]
pub(crate) struct AskPart {
    /// The name by which faults and expectations refer to it. Several may share a name.
    pub(crate) name: String,
    /// The moment, as a time of the world.
    pub(crate) at: Option<Span>,
    /// The moment, as the first event after which this condition holds.
    pub(crate) when: Option<When>,
    /// The moment, as the time after the last fault of the file.
    pub(crate) after: Option<Span>,
    /// The number of the node that the client asks.
    pub(crate) node: usize,
    /// How many requests. The default is 1.
    #[serde(default = "one")]
    pub(crate) count: u64,
    /// The time from one request to the next.
    #[serde(default)]
    pub(crate) every: Span,
    /// Whether `every` is the exact time or the mean one.
    #[serde(default)]
    pub(crate) arrive: Arrive,
    /// Tokens of the answer. By default the answer ends by itself.
    pub(crate) tokens: Option<u32>,
    /// A text that ends the answer.
    pub(crate) stop: Option<String>,
    /// Limits the choice of each token, which nodes of version 0.1 cannot do.
    #[serde(default)]
    pub(crate) top_k: u32,
    /// The tokens that the model may reason for. Earlier releases answer without this limit.
    pub(crate) reasoning_budget: Option<u32>,
    /// Bytes of a picture that comes with the prompt.
    pub(crate) picture: Option<usize>,
    /// Bytes of the prompt, or of a conversation's first question. Four bytes are a token. By
    /// default the prompt is one word.
    pub(crate) prompt: Option<usize>,
    /// The model to ask for. The default is `scripted`.
    pub(crate) model: Option<String>,
    /// The client asks for `auto`, which has to choose `model`.
    #[serde(default)]
    pub(crate) auto: bool,
    /// The only nodes that may see the request. Its text says so, and a checker follows that.
    pub(crate) only: Option<Vec<usize>>,
    /// The name of the client's API key, or `guests`. By default the node's owner asks.
    pub(crate) key: Option<String>,
    /// The seed of the answer's text. By default the text differs for each request and seed.
    pub(crate) text: Option<u64>,
    /// How long the client waits for the next token. The default is ten minutes.
    pub(crate) within: Option<Span>,
    /// Each request begins a conversation of so many questions. The default is 1.
    #[serde(default = "one_turn")]
    pub(crate) turns: u32,
    /// The number of this turn, from 0, in the conversation that `text` identifies.
    pub(crate) turn: Option<u32>,
    /// The time from an answer to the next question.
    #[serde(default)]
    pub(crate) pause: Span,
}

impl AskPart {
    /// One request, whose moment is still to be given.
    pub(crate) const fn new(name: String, node: usize) -> Self {
        Self {
            name,
            at: None,
            when: None,
            after: None,
            node,
            count: one(),
            every: Span(Micros(0)),
            arrive: Arrive::Steady,
            tokens: None,
            stop: None,
            top_k: 0,
            reasoning_budget: None,
            picture: None,
            prompt: None,
            model: None,
            auto: false,
            only: None,
            key: None,
            text: None,
            within: None,
            turns: one_turn(),
            turn: None,
            pause: Span(Micros(0)),
        }
    }

    pub(crate) fn account(&self) -> Account {
        match self.key.as_deref() {
            None => Account::Owner,
            Some(Account::GUESTS) => Account::Guests,
            Some(name) => Account::Key(messages::Name::new(name)),
        }
    }
}

const fn one() -> u64 {
    1
}

const fn one_turn() -> u32 {
    1
}

/// A fault or a repair.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "fault_entry")]
pub(crate) struct FaultPart {
    /// The moment, as a time of the world.
    pub(crate) at: Option<Span>,
    /// The moment, as the first event after which this condition holds.
    pub(crate) when: Option<When>,
    /// The moment, as the time after the previous fault.
    pub(crate) after: Option<Span>,
    /// How often the fault happens. The default is 1.
    #[serde(default = "one")]
    pub(crate) times: u64,
    /// The time between two repetitions.
    #[serde(default)]
    pub(crate) every: Span,
    /// The network that the fault concerns, if there are several, counted from 0.
    #[serde(default)]
    pub(crate) network: usize,
    /// What happens.
    #[serde(rename = "do")]
    pub(crate) what: Fault,
}

/// An expectation. Without a moment it is checked when all requests are over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "expect_entry")]
pub(crate) struct ExpectPart {
    /// The moment, as a time of the world.
    pub(crate) at: Option<Span>,
    /// The moment, as the time after the last fault of the file.
    pub(crate) after: Option<Span>,
    /// Whether the expectation must hold after every event from its moment on.
    #[serde(default)]
    pub(crate) always: bool,
    /// The network that the expectation concerns, if there are several, counted from 0.
    #[serde(default)]
    pub(crate) network: usize,
    /// What must hold.
    pub(crate) that: Expectation,
}
