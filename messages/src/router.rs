//! Messages to the router.

use crate::bounded::{Label, List};
use crate::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use crate::shared_prefill::{HelperSearch, SharedPrefill};
use crate::wire::{Load, SpareCapacity};
use crate::{
    Accepting, Class, Coalesce, Compute, DeviceId, MediaKind, Micros, ModelAdvert, ModelId,
    NetworkId, NodeId, Pace, Paces, RequestId,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The maximum number of providers that a request may exclude. Further failures end the request.
pub const EXCLUDED_MAX: usize = 32;

/// A message to the router.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From a session: a peer's latest state, whether active or silent.
    Peer(Box<PeerState>),
    /// From a session: the peer is gone.
    PeerGone {
        network: NetworkId,
        peer: NodeId,
        /// Whether the peer's membership has ended, so it will not return.
        is_final: bool,
    },
    /// From a worker: a local device's models and load.
    Local {
        me: NodeId,
        device: DeviceId,
        models: List<ModelAdvert, MODELS_MAX>,
        /// The measured speed of each model.
        paces: Paces,
        load: Load,
    },
    /// From a roster: the models of non-neighbour members, and this node's membership status.
    /// Requests are not routed to those members, but a request for such a model makes the roster
    /// connect to one.
    Offered {
        network: NetworkId,
        models: List<ModelAdvert, LISTED_MAX>,
        /// Whether there are non-neighbour members, which may serve the neighbours' models too.
        is_part: bool,
        /// The network's name, if this node's membership has ended.
        left: Option<Label<NAME_BYTES_MAX>>,
    },
    /// From a worker or a session: a member's job was queued or rejected. The member is sent a list
    /// of providers with spare capacity.
    NoRoom {
        /// The member that submitted the job.
        origin: NodeId,
        model: ModelId,
    },
    /// From a session: a full provider suggests members with spare capacity.
    Room(NetworkId, SpareCapacity),
    /// From a request: select a provider.
    Route(Box<Query>),
    /// From a request: the result of an attempt.
    Outcome {
        /// The provider that was attempted.
        via: Via,
        result: Outcome,
    },
    /// From a finishing request: a provider holds the KV cache for the turn with this fingerprint.
    Kept(u64, CacheLocation),
    /// From a gossip store: whether this node's requests may have a standby in the network.
    Standby(NetworkId, bool),
    /// From a gossip store: which of the network's members may help to prefill.
    SharedPrefill(NetworkId, SharedPrefill),
    /// From a request: this computer has refused to share a prefill of the model.
    CannotHelp(Via, ModelId),
    /// From the lender: whether the owner is using this computer, which rules it out as a standby.
    Held(bool),
    /// From the actor `chats`: the user's linked computers, which may help with a prefill by
    /// default.
    Linked(Vec<NodeId>),
    /// From the waker: all members that can be woken. Requests are never routed to a sleeping
    /// member.
    Sleepers(Vec<crate::waker::Sleeper>),
}

/// A KV cache that another provider can copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheLocation {
    /// The provider that holds the cache.
    pub via: Via,
    pub device: DeviceId,
    pub model: ModelId,
    /// The request that populated the cache.
    pub request: RequestId,
    /// The approximate number of cached tokens.
    pub tokens: u32,
}

/// A peer's liveness. Requests are routed only to responsive peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Contact {
    /// The peer is responsive.
    Fresh,
    /// The peer is not answering pings for running jobs and may be dead. Its models stay listed.
    Quiet,
    /// The peer has timed out or is leaving.
    Silent,
}

/// The router's view of a peer. Each update replaces the whole state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerState {
    pub network: NetworkId,
    pub peer: NodeId,
    /// The peer's liveness.
    pub contact: Contact,
    pub models: List<ModelAdvert, MODELS_MAX>,
    /// Models that the peer would serve if its owner enabled sharing.
    pub withheld: Vec<ModelId>,
    /// The measured speed of each model.
    pub paces: Paces,
    /// Whether the peer's owner accepts jobs from members.
    pub accepting: Accepting,
    /// The last reported load.
    pub load: Load,
    /// The number of this node's jobs in flight on the peer.
    pub in_flight: u32,
    pub rtt: Micros,
}

/// A request's query for a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    pub request: RequestId,
    pub attempt: u32,
    /// The model's name or digest, as the client gave it.
    pub model: Label<NAME_BYTES_MAX>,
    /// The model used by earlier attempts, which later attempts must also use.
    pub pinned: Option<ModelId>,
    /// The preferred compute digest.
    pub prefer: Option<Compute>,
    /// Whether the provider must be able to resume from token ids.
    pub resumable: bool,
    /// Providers that failed this request, oldest first.
    pub exclude: List<Via, EXCLUDED_MAX>,
    /// A lower bound on the request's token count. The provider's context must be longer.
    pub context_above: u32,
    /// Whether the job has controls. Upstream servers may drop those, so they are a last resort.
    pub has_controls: bool,
    /// The non-text input that the model must support.
    pub media: Option<MediaKind>,
    /// The client's provider filter.
    pub wish: Option<NodeFilter>,
    /// The computers allowed to see the request.
    pub audience: crate::Audience,
    /// Constraints on model selection, if the client requested `auto`.
    pub auto: Option<Auto>,
    /// The request's position in its conversation.
    pub turn: Turn,
    /// The estimated prompt length in tokens.
    pub prompt: u32,
    /// The client's limit on output tokens, if any.
    pub answer: Option<u32>,
    /// Where the job is queued and how long it has waited. It moves only to a provider with a free
    /// slot.
    pub waits_at: Option<(Via, Micros)>,
    /// Set during prefill. The router then responds only if another provider would finish
    /// significantly sooner.
    pub prefill: Option<Prefill>,
    /// A provider that followed the answer, so its cache is warm.
    pub warm: Option<Via>,
    /// Set to request a standby for this provider. The router responds only if it finds one.
    pub standby_for: Option<Via>,
    /// Which sleeping computers the request may wake.
    pub wake: Wake,
    /// Set if the request uses only spare capacity. The router does not reply while there is none.
    pub background: Option<Background>,
    /// Set to request prefill helpers instead of a provider.
    pub helpers: Option<HelperSearch>,
}

/// The state of a background request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Background {
    /// Tenants share the spare slots equally.
    pub tenant: crate::Digest,
    /// Whether a provider still has its job.
    pub has_provider: bool,
}

/// Which sleeping computers a request may wake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wake {
    /// Wake none, because a provider is still working on the answer.
    Nobody,
    /// Wake any except these, which worked on the answer. An owner who suspends a computer
    /// mid-answer does not want it woken straight away.
    AllBut(List<NodeId, EXCLUDED_MAX>),
}

/// Prefill progress and speed, as measured by the requester.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefill {
    /// The provider running the prefill.
    pub at: Via,
    /// The prompt positions still to be processed.
    pub unread: Range<u32>,
    /// Microseconds per unit of [`Self::work`].
    pub pace: u64,
    /// The measured pace of this request's earlier providers, overriding their advertised pace.
    pub earlier: List<(NodeId, u64), EXCLUDED_MAX>,
}

impl Prefill {
    /// The relative cost of prefilling these positions. It grows with position as steeply as for
    /// the smallest models, so a provider deep into a prompt does not appear slower than an equal
    /// one at the start.
    #[must_use]
    pub fn work(positions: Range<u32>) -> u64 {
        Pace::work(positions, 1_024)
    }
}

impl Query {
    /// Whether the client places no restriction on providers.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.wish.is_none() && self.audience.is_anyone()
    }

    /// Whether the client's restrictions permit this provider and model.
    #[must_use]
    pub fn allows(&self, via: Via, advert: &ModelAdvert) -> bool {
        self.wish.iter().all(|it| it.allows(via.node()))
            && self.auto.iter().all(|it| it.allows(via))
            && self.audience.includes_offer(via, advert)
    }

    /// Builds a first-attempt query with no constraints other than the model.
    #[must_use]
    pub fn first(request: RequestId, model: &str) -> Self {
        Self {
            request,
            attempt: 1,
            model: Label::truncated(model),
            pinned: None,
            prefer: None,
            resumable: false,
            exclude: List::new(),
            context_above: 0,
            has_controls: false,
            media: None,
            wish: None,
            audience: crate::Audience::default(),
            auto: None,
            turn: Turn::default(),
            prompt: 0,
            answer: None,
            waits_at: None,
            prefill: None,
            warm: None,
            standby_for: None,
            wake: Wake::AllBut(List::new()),
            background: None,
            helpers: None,
        }
    }
}

/// Constraints for a request that lets this node choose the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auto {
    /// The networks whose providers may serve the request, in addition to this node.
    pub networks: Vec<NetworkId>,
    pub has_tools: bool,
}

impl Auto {
    /// The model name that requests automatic selection.
    pub const NAME: &str = "auto";

    /// Whether this provider may see the request.
    #[must_use]
    pub fn allows(&self, via: Via) -> bool {
        match via {
            Via::Local(..) => true,
            Via::Peer(network, _) => self.networks.contains(&network),
        }
    }

    /// Scores a model for the request. Higher is better.
    #[must_use]
    pub fn quality(&self, advert: &ModelAdvert) -> (bool, u64) {
        let details = &advert.details;
        // Upstream servers may not report the parameter count.
        let billions = |word: &str| {
            word.strip_suffix(['b', 'B'])?
                .split('.')
                .next()?
                .parse()
                .ok()
        };
        let named: Option<u64> = advert.name.split(['-', '_', ':', ' ']).find_map(billions);
        let weights = match (details.parameters, named) {
            (0, Some(billions)) => billions.saturating_mul(1_000_000_000),
            // Most files store about two weights per byte.
            (0, None) => details.file_bytes.saturating_mul(2),
            (known, _) => known,
        };
        (self.has_tools && details.calls_tools, weights)
    }
}

/// A request's position in its conversation, as fingerprints of all messages up to a turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The previous turn's fingerprint, if any.
    pub before: Option<u64>,
    /// This turn's fingerprint, or `None` if no later request can refer to it.
    pub this: Option<u64>,
}

/// A client's provider filter, which matches a node id prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFilter {
    /// Whether the filter excludes matching nodes instead.
    is_against: bool,
    /// The id prefix, padded with zeros.
    letters: [u8; WISH_LETTERS],
}

/// The length of a short node id, as shown in logs and `status`.
const WISH_LETTERS: usize = 10;

impl NodeFilter {
    /// Whether the node may serve the request.
    #[must_use]
    pub fn allows(&self, node: NodeId) -> bool {
        let shown = node.short();
        let mut letters = self.letters.iter().zip(shown.bytes());
        letters.all(|(wanted, letter)| *wanted == 0 || *wanted == letter) != self.is_against
    }
}

impl FromStr for NodeFilter {
    type Err = InvalidFilter;

    /// Parses `aedpmp` or `not aedpmp`.
    fn from_str(text: &str) -> Result<Self, InvalidFilter> {
        let text = text.trim().to_ascii_lowercase();
        let (is_against, id) = match text.strip_prefix("not ") {
            Some(id) => (true, id.trim_start()),
            None => (false, &*text),
        };
        if id.is_empty() || !id.bytes().all(|it| matches!(it, b'a'..=b'z' | b'2'..=b'7')) {
            return Err(InvalidFilter);
        }
        let mut letters = [0; WISH_LETTERS];
        for (place, letter) in letters.iter_mut().zip(id.bytes()) {
            *place = letter;
        }
        Ok(Self {
            is_against,
            letters,
        })
    }
}

/// The string is not a valid node id prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "use the start of a computer's id, as shown by `mesh-node status`, or put `not` before it to \
     exclude that computer"
)]
pub struct InvalidFilter;

/// The route to a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Via {
    Local(NodeId, DeviceId),
    Peer(NetworkId, NodeId),
}

impl Via {
    /// The serving node.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        match self {
            Self::Local(node, _) | Self::Peer(_, node) => *node,
        }
    }
}

/// The result of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The attempt completed, or ended with its request.
    Served,
    /// The request continues without this provider.
    Lost(Loss),
}

/// Why a provider did not finish a request. Append new variants at the end, as for [`NoRoute`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Loss {
    /// The provider reported a failure.
    #[error("it failed")]
    Failed,
    /// The connection was lost, or the provider crashed.
    #[error("the connection to it was lost")]
    Severed,
    /// The provider violated the protocol, and keeps running the job until cancelled.
    #[error("its answer has a gap")]
    Broken,
    /// The provider went silent, and may still be running the job.
    #[error("it fell silent")]
    Silent,
    /// The response was overdue when another provider was found or the request ended.
    #[error("it was overdue")]
    Overdue,
    /// The provider is at capacity. Retry after about this many milliseconds.
    #[error("it is not accepting more requests")]
    Busy(u32),
    /// The provider cannot serve this request.
    #[error("it cannot do this")]
    Unfit,
    /// The provider's context is too short for the request.
    #[error("its context is too short")]
    TooShort,
    /// The provider tokenised the prompt differently, and keeps running the job until cancelled.
    #[error("it tokenizes the prompt differently")]
    Rejected,
    #[error("it is leaving")]
    Leaving,
    /// The client stalled for too long.
    #[error("it stopped waiting for the client")]
    TooSlow,
    #[error("it does not serve the model any more")]
    NoModel,
    /// The provider does not recognise this node as a member.
    #[error("it does not recognize this computer as a member")]
    NotAdmitted,
    /// The provider's engine failed during the job.
    #[error("its engine failed")]
    EngineFailed,
    /// No stream could be opened. Retry after about this many milliseconds.
    #[error("it did not answer")]
    Unanswered(u32),
    /// The job was queued, and another provider can start it immediately.
    #[error("it has a queue, and another computer has room")]
    Queued,
}

impl Loss {
    /// Whether the failure may recur, in which case the router deprioritises the provider for a
    /// while.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        match self {
            Self::Failed
            | Self::Severed
            | Self::Broken
            | Self::Silent
            | Self::Overdue
            | Self::Unfit
            | Self::Rejected
            | Self::NoModel
            | Self::NotAdmitted
            | Self::EngineFailed => true,
            Self::Busy(_)
            | Self::Unanswered(_)
            | Self::Queued
            | Self::TooShort
            | Self::Leaving
            | Self::TooSlow => false,
        }
    }
}

/// The provider selected for a request, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// The model's defaults for the name that the client used.
    pub preset: crate::preset::Preset,
    /// The route to the provider.
    pub via: Via,
    pub advert: ModelAdvert,
    pub why: Why,
    /// The estimated time for the whole answer, or zero if no provider has been measured.
    pub time: Micros,
    /// The provider's prefill time per token in microseconds, or zero if unmeasured.
    pub prompt_pace: u32,
    /// The previous turn's KV cache, if its provider is reachable.
    pub kept: Option<CacheLocation>,
}

/// Why a provider was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Why {
    pub is_peer: bool,
    /// The deciding factor over the runner-up.
    pub because: Because,
    /// The number of the model's providers that were ineligible or full.
    pub left_out: u32,
}

/// The factor that ranked a provider above the runner-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Because {
    /// It is the only eligible provider.
    Only,
    /// It was picked at random from this many tied providers.
    Drawn(u32),
    /// Its compute digest matches that of the answer's first provider.
    SameCompute,
    /// It has no recent failures.
    NoFailure,
    /// It has the shortest wait. Holds the job count and the slot count.
    Wait(u64, u64),
    /// It is the local node.
    Local,
    /// Its owner sets no limit.
    NoLimit,
    /// It has the lowest load. Holds the job count and the slot count.
    Load(u64, u64),
    /// It has the lowest round-trip time.
    Near(Micros),
    /// It has the conversation prefix cached.
    HasRead,
    /// Its estimated answer time is significantly shorter than the others'.
    Fast(Micros),
    /// It has the fewest requests from this node. Holds their count.
    FewestOwn(u64),
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = if self.is_peer { "a peer" } else { "this node" };
        write!(f, "{place}: {}", self.because)?;
        match self.left_out {
            0 => Ok(()),
            left_out => write!(f, "; {left_out} left out"),
        }
    }
}

impl fmt::Display for Because {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Only => f.write_str("the only provider that fits"),
            Self::Drawn(equals) => write!(f, "drawn from {equals} equal providers"),
            Self::SameCompute => f.write_str("computes what the first provider did"),
            Self::NoFailure => f.write_str("no recent failures"),
            Self::Wait(jobs, slots) => write!(f, "least wait, {jobs} jobs for {slots} slots"),
            Self::HasRead => f.write_str("it has read the conversation before"),
            Self::Fast(time) => write!(f, "fastest, about {} ms", time.0 / 1_000),
            Self::Local => f.write_str("local first"),
            Self::NoLimit => f.write_str("its owner sets no limit"),
            Self::FewestOwn(jobs) => write!(f, "it has only {jobs} requests of this node"),
            Self::Load(jobs, slots) => write!(f, "least load, {jobs} jobs for {slots} slots"),
            Self::Near(rtt) => write!(f, "nearest, {} ms away", rtt.0 / 1_000),
        }
    }
}

/// The maximum number of other providers in a routing response. Users read only the first few.
pub const OTHERS_MAX: usize = 8;

/// A provider of the model that was not chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Other {
    pub provider: NodeId,
    pub why: WhyNot,
}

/// Why a provider was not chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WhyNot {
    /// It has sent no recent traffic.
    #[error("silent")]
    Silent,
    /// It is not answering pings for running jobs.
    #[error("does not answer pings")]
    Unanswered,
    /// It already rejected or failed this request.
    #[error("refused this request, or failed it")]
    Failed,
    /// It cannot resume from the tokens generated so far.
    #[error("cannot continue another provider's answer")]
    CannotResume,
    /// Its context is too short.
    #[error("its context is too short")]
    ShortContext,
    /// It uses an upstream server, and another provider applies all of the request's controls.
    #[error("its server may ignore some parameters")]
    Upstream,
    #[error("takes no more jobs")]
    Full,
    /// Another provider matches the first provider's compute digest.
    #[error("computes differently from the first computer")]
    OtherCompute,
    /// It failed a request recently.
    #[error("failed a request recently")]
    FailedLately,
    /// Its queue wait is longer.
    #[error("jobs wait longer there")]
    Wait,
    /// More jobs share its device.
    #[error("more jobs share its device")]
    Crowd,
    /// It is remote, and this node can serve the request locally.
    #[error("this computer serves it itself")]
    Remote,
    /// Its owner limits members to one job at a time.
    #[error("its owner sets a limit")]
    Limited,
    /// Its load is higher.
    #[error("has more load")]
    Load,
    /// Its round-trip time is longer.
    #[error("is farther away")]
    Distance,
    /// It lost a random tie-break.
    #[error("equally good, but another was picked at random")]
    NotDrawn,
    /// Its engine is down or has unloaded the model.
    #[error("does not offer it now")]
    Withdrawn,
    /// Its owner is not currently sharing it.
    #[error("its owner is not sharing it right now")]
    NotShared,
    /// The client's filter excludes it.
    #[error("the client wants another computer")]
    Unwanted,
    /// It would have to prefill the whole conversation.
    #[error("has to read the whole conversation")]
    Unread,
    /// Its estimated answer time is longer.
    #[error("takes longer")]
    Slower,
    /// It has more requests from this node.
    #[error("has more requests from this computer")]
    MoreOwn,
    /// Its model does not support the request's images or audio.
    #[error("does not accept these pictures or this audio")]
    TextOnly,
}

/// Why no provider can serve a request now, worded for logs and consoles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoRoute {
    /// No live node advertises the model.
    #[error("no connected computer has it")]
    UnknownModel,
    /// All providers have failed this request or gone silent.
    #[error("no computer can take it now")]
    NoneLeft,
    /// All providers are at capacity.
    #[error("all computers that have it are busy")]
    Busy { retry_after_ms: u32 },
    /// The model was served in the named network, where this node's membership has ended.
    #[error("this computer is no longer a member of its network")]
    NotMember(Label<NAME_BYTES_MAX>),
    /// The last provider's membership of the network has just ended.
    #[error("the computer that has it is no longer a member of the network")]
    Removed,
    /// The client's restrictions exclude every provider.
    #[error("none of the computers that the client chose serves the model")]
    Unwanted,
    /// The named computer has the model and is being woken.
    #[error("the computer that has it is asleep")]
    Asleep(crate::Name),
}

impl Input {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Peer(state) => Class::Coalesce(Coalesce::Peer(state.network, state.peer)),
            Self::Local { device, .. } => Class::Coalesce(Coalesce::Device(*device)),
            Self::Route(_)
            | Self::Outcome { .. }
            | Self::NoRoom { .. }
            | Self::Room(..)
            | Self::CannotHelp(..)
            | Self::Kept(..) => Class::Data(256),
            Self::PeerGone { .. }
            | Self::Offered { .. }
            | Self::Standby(..)
            | Self::SharedPrefill(..)
            | Self::Held(_)
            | Self::Linked(_)
            | Self::Sleepers(_) => Class::Control,
        }
    }
}
