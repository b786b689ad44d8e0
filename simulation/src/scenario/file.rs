//! The scenario file schema. To add a fault or expectation, add a variant in `file/` and the match
//! arms that the compiler asks for.
//!
//! `cargo run -p xtask -- scenarios --write` generates `docs/reference/scenarios.md` from these
//! types, so write their doc comments for scenario authors. A `doc(alias)` sets a type's name on
//! that page.

pub(crate) mod expectation;
pub(crate) mod fault;

use super::values::{Seeds, Span};
use crate::{Dependence, Kind};
use expectation::Expectation;
use fault::{Fault, TailPart};
use kernel::Entropy;
use lending::Account;
use messages::Micros;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use toml::Spanned;

/// The top-level keys. Nodes boot at time 0, and a small mesh connects within two seconds.
///
/// **Triggers.** A request or fault takes exactly one of `at`, `when` and `after`. An expectation
/// takes `at`, `after` or neither.
///
/// **Lists.** `do`, `that` and a request's `node` can be lists. The entry then expands to one entry
/// per item, in order, with the other keys copied: `do = [{ kill = 1 }, { kill = 2 }]`.
///
/// **Limits.** `count`, `times` and `ids` are limited to 100,000, as is `count` times `turns`
/// squared. `prompt` and `bytes` are limited to 10,000,000.
///
/// **Ineffective lines.** A file's test fails if, for more than half of the seeds, a fault has no
/// effect (no target, the node is down or has no engine, nothing is cut) or an expectation never
/// triggers. An expectation about a request that was never sent fails immediately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct File {
    /// One sentence stating the property that the scenario verifies.
    pub(crate) guards: Spanned<String>,
    /// The seeds to run. The file's test covers each combination of `each` once, with at least four
    /// seeds; `mesh-sim` runs them all.
    pub(crate) seeds: Spanned<Seeds>,
    /// The `[each]` table: named values that vary with the seed. They are read first and
    /// substituted for `"$name"` anywhere in the file. Each seed selects one combination, and the
    /// seeds must cover them all. Values are a list, or ranges such as `"0..25"`, `"0..=24 by 3"`
    /// or `"0ms..9ms by 1ms, 9ms..99ms by 10ms"`.
    #[serde(default, rename = "each", skip_serializing)]
    _each: IgnoredAny,
    /// Whether the scenario also runs on real hosts and supervisors. The traces must match.
    #[serde(default)]
    pub(crate) hosts: bool,
    /// Whether the seeds take more than about ten seconds. If so, the file's test only parses it
    /// (and, with `hosts`, runs one seed on real hosts), and `mesh-sim` runs it.
    #[serde(default)]
    pub(crate) long: bool,
    /// One sentence describing a known, unfixed bug. The scenario must fail until it is fixed.
    pub(crate) open: Option<String>,
    /// The minimum duration of the run.
    #[serde(default)]
    pub(crate) lasts: Span,
    /// The time after which an unfinished run is considered hung. The default is `"2min"`.
    #[serde(default = "two_minutes")]
    pub(crate) limit: Span,
    /// The `[mesh]` table.
    pub(crate) mesh: MeshPart,
    /// The `[[ask]]` entries.
    #[serde(default)]
    pub(crate) ask: Vec<Spanned<AskPart>>,
    /// The `[[fault]]` entries.
    #[serde(default)]
    pub(crate) fault: Vec<Spanned<FaultPart>>,
    /// The `[[expect]]` entries.
    #[serde(default)]
    pub(crate) expect: Vec<Spanned<ExpectPart>>,
}

impl File {
    /// An empty scenario with a single seed.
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
    /// The number of nodes: 1 to 10,000.
    pub(crate) nodes: usize,
    /// The nodes that serve the model `scripted`.
    #[serde(default)]
    pub(crate) engines: Vec<usize>,
    /// The nodes that serve the model `second`, on a separate device.
    #[serde(default)]
    pub(crate) second: Vec<usize>,
    /// The nodes in `engines` whose model is split. Each layer takes 1 GiB, and each node has 6 GiB
    /// free.
    #[serde(default)]
    pub(crate) split: Vec<SplitPart>,
    /// Whether each node has a name and a steward.
    #[serde(default)]
    pub(crate) steward: bool,
    /// Whether each node has a name, a waker and a locator. Nodes behind the same NAT share a LAN,
    /// as do all public nodes. A magic packet resumes a suspended node after 3 s.
    #[serde(default)]
    pub(crate) lan: bool,
    /// Whether the owner configures a STUN server. Implies `lan`. NATs then preserve ports, unless
    /// their `mapping` depends on the destination.
    #[serde(default)]
    pub(crate) stun: bool,
    /// The providers with an extra, scheduled device that serves the models in their library. It
    /// has 4 GiB, and a model needs its file size plus 1 GiB. Loading takes 2 s, and a model is
    /// unloaded after a minute idle.
    #[serde(default)]
    pub(crate) scheduled: Vec<usize>,
    /// Whether each node has a name and a placer. Only `scheduled` nodes serve their copies.
    #[serde(default)]
    pub(crate) placer: bool,
    /// The nodes that run the chat and file transfer actors.
    #[serde(default)]
    pub(crate) apps: Vec<usize>,
    /// The nodes that run the actors for chat turns and their tools.
    #[serde(default)]
    pub(crate) turns: Vec<usize>,
    /// The nodes that run the updater.
    #[serde(default)]
    pub(crate) updaters: Vec<usize>,
    /// The nodes that stay down until a fault starts them.
    #[serde(default)]
    pub(crate) absent: Vec<usize>,
    /// An engine's decode time per token.
    pub(crate) step: Option<Span>,
    /// The number of concurrent jobs per device. The default and maximum is 16.
    pub(crate) slots: Option<u32>,
    /// The nodes whose engines simulate prefill time, cache conversations and slow down as the
    /// context grows. By default prefill is instant.
    #[serde(default)]
    pub(crate) prefill: Vec<PrefillPart>,
    /// The minimum delay of each path.
    pub(crate) latency: Option<Span>,
    /// The maximum extra delay of each path.
    pub(crate) jitter: Option<Span>,
    /// Tail latency, added on top of the jitter.
    pub(crate) tail: Option<TailPart>,
    /// Whether simultaneous inputs are handled in random order.
    #[serde(default)]
    pub(crate) shuffled: bool,
    /// Whether all nodes join with the same ticket. By default each has its own.
    #[serde(default)]
    pub(crate) one_ticket: bool,
    /// Members that admit others.
    #[serde(default)]
    pub(crate) controllers: Vec<ControllerPart>,
    /// Members whose tickets expire.
    #[serde(default)]
    pub(crate) expires: Vec<ExpiresPart>,
    /// The average number of sessions per node. The low watermark is half of this, and the high
    /// watermark double. The defaults are 64 and 256.
    pub(crate) degree: Option<u16>,
    /// Packets lost per thousand, on each path.
    #[serde(default)]
    pub(crate) loss: u16,
    /// Packets duplicated per thousand.
    #[serde(default)]
    pub(crate) duplicates: u16,
    /// Packets reordered per thousand.
    #[serde(default)]
    pub(crate) reordered: u16,
    /// The bandwidth of each path. Unlimited by default.
    pub(crate) bytes_per_sec: Option<u64>,
    /// The nodes with a rate-limited access link.
    #[serde(default)]
    pub(crate) access: Vec<AccessPart>,
    /// The NATs in front of nodes. A second entry for a node adds an outer NAT.
    #[serde(default)]
    pub(crate) nat: Vec<NatPart>,
    /// Whether nodes learn their external addresses from the peers they dial.
    #[serde(default)]
    pub(crate) reflection: bool,
    /// Clock skew and drift, per node.
    #[serde(default)]
    pub(crate) clock: Vec<ClockPart>,
    /// Whether inputs, starts and loads take a random time, derived from the seed.
    #[serde(default)]
    pub(crate) costs: bool,
    /// Actor types to slow down.
    #[serde(default)]
    pub(crate) slow: Vec<SlowPart>,
    /// The members of each network, owner first. By default one network contains all nodes.
    #[serde(default)]
    pub(crate) networks: Vec<Vec<usize>>,
    /// The delay between the relay and each node. By default there is no relay.
    pub(crate) relay: Option<Span>,
    /// The maximum extra delay on paths to the relay.
    #[serde(default)]
    pub(crate) relay_jitter: Span,
    /// The delay between a Nostr relay and each node. By default there is no such relay.
    pub(crate) nostr: Option<Span>,
    /// The delay between a community relay and each node. Overrides `nostr`.
    pub(crate) community: Option<Span>,
}

/// A node's prefill speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrefillPart {
    /// The node number.
    pub(crate) node: usize,
    /// The prefill time for the first token: `"7ms"` for Granite 3.1 1B on two cores. Every 3,500
    /// tokens of context add this time again, and every 1,000 add `step` to each decoded token.
    pub(crate) token: Span,
}

/// A node whose model is split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SplitPart {
    /// The node number.
    pub(crate) node: usize,
    /// The helpers named by its user. If empty, the `group` setting applies.
    pub(crate) with: Vec<usize>,
    /// Whether the user specified the helpers by name. The default is by id.
    #[serde(default)]
    pub(crate) by_name: bool,
    /// The number of layers in the model: 2 to 512. The default is 8.
    pub(crate) layers: Option<u32>,
}

/// A node's access link, shared by all its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccessPart {
    /// The node number.
    pub(crate) node: usize,
    /// Upstream bytes per second. Unlimited by default.
    pub(crate) up: Option<u64>,
    /// Downstream bytes per second. Unlimited by default.
    pub(crate) down: Option<u64>,
}

/// An actor or driver type that is slow on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SlowPart {
    /// The type.
    pub(crate) actor: Kind,
    /// The processing time per message or signal.
    pub(crate) takes: Span,
}

/// A member whose ticket expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExpiresPart {
    /// The member's node number.
    pub(crate) node: usize,
    /// The time from the start of the run until expiry, on the verifying node's clock.
    pub(crate) after: Span,
}

/// A member that also issues tickets. It performs the `revoke` fault for nodes that it admitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ControllerPart {
    /// The member's node number.
    pub(crate) node: usize,
    /// The nodes that joined with its tickets.
    pub(crate) lets_in: Vec<usize>,
}

/// The request arrival pattern. `every` is the mean interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "arrival")]
pub(crate) enum Arrive {
    /// At fixed intervals. This is the default.
    #[default]
    Steady,
    /// At independent random intervals.
    Random,
    /// In bursts of this size, spaced to keep the same mean rate.
    Bursts(u32),
}

impl Arrive {
    /// The delay before the `n`th request, given the mean interval.
    pub(crate) fn wait(self, every: Micros, n: u64, draw: &mut Entropy) -> Micros {
        Micros(match self {
            Self::Steady => every.0,
            // The product of two draws with mean 1, so short waits are likelier than long ones.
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

/// A node's clock skew and drift.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClockPart {
    /// The node number.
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

/// A NAT or firewall in front of some nodes. Set either `is`, or both `mapping` and `filtering` as
/// defined in RFC 4787.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NatPart {
    /// The nodes that share this NAT.
    pub(crate) before: Vec<usize>,
    /// The NAT type.
    pub(crate) is: Option<NatKind>,
    /// The mapping behaviour, which selects a packet's external address.
    pub(crate) mapping: Option<Dependence>,
    /// The filtering behaviour, which selects the inbound packets to allow.
    pub(crate) filtering: Option<Dependence>,
    /// How long a mapping lasts without outbound traffic. The default is `"30s"`.
    pub(crate) expiry: Option<Span>,
    /// Whether nodes behind the NAT can reach each other through their external addresses.
    #[serde(default)]
    pub(crate) hairpin: bool,
}

/// A NAT type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NatKind {
    /// No NAT, for scenarios that vary the type.
    Open,
    /// Any host may send to a mapped external address.
    FullCone,
    /// Only a host that the node has contacted may reply, from any port.
    Restricted,
    /// Only a host that the node has contacted may reply, and only from the same port.
    PortRestricted,
    /// Each destination sees a different address: `mapping` and `filtering` are
    /// `"address_and_port"`.
    Symmetric,
    /// All UDP is blocked.
    UdpBlocked,
}

/// When a timeline item fires.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Trigger {
    /// At this world time.
    At(Span),
    /// After the first event that makes this condition true.
    When(When),
    /// This long after the previous fault, or after the last one for requests and expectations.
    After(Span),
}

/// A trigger condition. A bare string, or the value of `of`, is a request name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "condition")]
pub(crate) enum When {
    /// The request is being served, and all providers together have generated this many tokens.
    Tokens(Count),
    /// The client has received this many text chunks.
    Pieces(Count),
    /// A provider has accepted the request.
    Served(String),
    /// The request has ended.
    Over(String),
    /// This many packets have been sent from one node to another, including dial packets.
    Packets(Packets),
    /// This many messages are queued on a node.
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
    /// The condition is checked for one second from this time, and only after the previous fault.
    pub(crate) from: Span,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Packets {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) number: u64,
}

/// One or more client requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "ask_entry")]
pub(crate) struct AskPart {
    /// The name that faults and expectations refer to. Several entries may share one.
    pub(crate) name: String,
    /// Send at this world time.
    pub(crate) at: Option<Span>,
    /// Send after the first event that makes this condition true.
    pub(crate) when: Option<When>,
    /// Send this long after the file's last fault.
    pub(crate) after: Option<Span>,
    /// The node that the client sends to.
    pub(crate) node: usize,
    /// The number of requests. The default is 1.
    #[serde(default = "one")]
    pub(crate) count: u64,
    /// The interval between requests.
    #[serde(default)]
    pub(crate) every: Span,
    /// The arrival pattern: whether `every` is an exact or a mean interval.
    #[serde(default)]
    pub(crate) arrive: Arrive,
    /// The maximum number of output tokens. By default the model stops on its own.
    pub(crate) tokens: Option<u32>,
    /// A stop sequence.
    pub(crate) stop: Option<String>,
    /// Top-k sampling.
    #[serde(default)]
    pub(crate) top_k: u32,
    /// The maximum number of reasoning tokens.
    pub(crate) reasoning_budget: Option<u32>,
    /// Whether the request uses only spare capacity.
    #[serde(default)]
    pub(crate) background: bool,
    /// The size in bytes of an image attached to the prompt.
    pub(crate) picture: Option<usize>,
    /// The size in bytes of the prompt, or of a conversation's first turn, at four bytes per token.
    /// By default the prompt is one word.
    pub(crate) prompt: Option<usize>,
    /// The model to request. The default is `scripted`.
    pub(crate) model: Option<String>,
    /// The client requests `auto`, which must resolve to `model`.
    #[serde(default)]
    pub(crate) auto: bool,
    /// The only nodes allowed to see the request. Its text is tagged so that a checker can track
    /// it.
    pub(crate) only: Option<Vec<usize>>,
    /// The name of the client's API key, or `guests`. By default the client is the node's owner.
    pub(crate) key: Option<String>,
    /// The seed for the generated text. By default it varies by request and run seed.
    pub(crate) text: Option<u64>,
    /// The client's timeout for each token. The default is ten minutes.
    pub(crate) within: Option<Span>,
    /// Each request starts a conversation with this many turns. The default is 1.
    #[serde(default = "one_turn")]
    pub(crate) turns: u32,
    /// The zero-based index of this turn in the conversation identified by `text`.
    pub(crate) turn: Option<u32>,
    /// The delay between a response and the next turn.
    #[serde(default)]
    pub(crate) pause: Span,
}

impl AskPart {
    /// A single request with no trigger set.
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
            background: false,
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
    /// Inject at this world time.
    pub(crate) at: Option<Span>,
    /// Inject after the first event that makes this condition true.
    pub(crate) when: Option<When>,
    /// Inject this long after the previous fault.
    pub(crate) after: Option<Span>,
    /// How many times to inject the fault. The default is 1.
    #[serde(default = "one")]
    pub(crate) times: u64,
    /// The interval between repetitions.
    #[serde(default)]
    pub(crate) every: Span,
    /// The zero-based index of the target network, if there are several.
    #[serde(default)]
    pub(crate) network: usize,
    /// The fault to inject.
    #[serde(rename = "do")]
    pub(crate) what: Fault,
}

/// An expectation. Without a trigger, it is checked once all requests have ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias = "expect_entry")]
pub(crate) struct ExpectPart {
    /// Check at this world time.
    pub(crate) at: Option<Span>,
    /// Check this long after the file's last fault.
    pub(crate) after: Option<Span>,
    /// Whether the expectation must hold after every event once triggered.
    #[serde(default)]
    pub(crate) always: bool,
    /// The zero-based index of the network to check, if there are several.
    #[serde(default)]
    pub(crate) network: usize,
    /// The condition that must hold.
    pub(crate) that: Expectation,
}
