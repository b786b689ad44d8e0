//! Messages to the router.

use crate::bounded::{Label, List};
use crate::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use crate::wire::latest::{Load, Room};
use crate::{
    Accepting, Class, Coalesce, Compute, DeviceId, JobLevel, MediaKind, Micros, ModelAdvert,
    ModelId, NetworkId, NodeId, Pace, Paces, RequestId,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// Providers that one request may rule out: more failures than this end it.
pub const EXCLUDED_MAX: usize = 32;

/// Messages to the router.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From a session: a peer with fresh inbound traffic, or one that has gone silent.
    Peer(Box<PeerState>),
    /// From a session: the peer is gone.
    PeerGone {
        /// The network.
        network: NetworkId,
        /// The peer.
        peer: NodeId,
        /// Whether it is no member any more, and does not come back.
        is_final: bool,
    },
    /// From a worker: what a device of this node serves, and how busy it is.
    Local {
        /// This node.
        me: NodeId,
        /// The device.
        device: DeviceId,
        /// What it serves.
        models: List<ModelAdvert, MODELS_MAX>,
        /// How fast it computes them.
        paces: Paces,
        /// How busy it is.
        load: Load,
    },
    /// From a roster: the models of members that are no neighbours of this node, and whether it is
    /// a member itself. No request is routed to them, but one for such a model makes the roster
    /// connect to one.
    Offered {
        /// The network.
        network: NetworkId,
        /// The models.
        models: List<ModelAdvert, LISTED_MAX>,
        /// Whether members that are no neighbours may serve what neighbours do, too.
        is_part: bool,
        /// The network's name, once this node's membership of it is over.
        left: Option<Label<NAME_BYTES_MAX>>,
    },
    /// From a worker or a session: a member's job has to wait, or is refused. The member is told
    /// who has room.
    NoRoom {
        /// Whose job it is.
        origin: NodeId,
        /// The model.
        model: ModelId,
    },
    /// From a session: a full provider names members that have room.
    Room(NetworkId, Room),
    /// From a request: it asks for a provider.
    Route(Box<Query>),
    /// From a request: the result of an attempt.
    Outcome {
        /// The provider that served, or should have.
        via: Via,
        /// The result.
        result: Outcome,
    },
    /// From a request that ends: a provider has the cache of the turn with this mark.
    Kept(u64, Kept),
    /// From a gossip store: whether this node's requests may have a standby in the network.
    Standby(NetworkId, bool),
    /// From the lender: whether the owner needs this computer, which is then no standby.
    Held(bool),
    /// From the waker: all members that can be woken. No request is routed to one that sleeps.
    Sleepers(Vec<crate::waker::Sleeper>),
}

/// A cache that another provider can copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// Its provider.
    pub via: Via,
    /// The provider's device.
    pub device: DeviceId,
    /// The model.
    pub model: ModelId,
    /// The request that has filled it.
    pub request: RequestId,
    /// About how many tokens it has.
    pub tokens: u32,
}

/// Whether a peer answers. Requests are routed only to one that does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Contact {
    /// It does.
    Fresh,
    /// It leaves the pings of running jobs unanswered, so it may be dead. Its models stay listed.
    Quiet,
    /// Nothing came from it for too long, or it leaves.
    Silent,
}

/// What the router knows about a peer. A newer state replaces all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerState {
    /// The network.
    pub network: NetworkId,
    /// The peer.
    pub peer: NodeId,
    /// Whether it answers.
    pub contact: Contact,
    /// What it serves.
    pub models: List<ModelAdvert, MODELS_MAX>,
    /// What it would serve if its owner let members use it.
    pub withheld: Vec<ModelId>,
    /// How fast it computes them.
    pub paces: Paces,
    /// Whether its owner lets members use it.
    pub accepting: Accepting,
    /// Which jobs it takes.
    pub level: JobLevel,
    /// The load that it reported last.
    pub load: Load,
    /// Jobs of ours in flight there.
    pub in_flight: u32,
    /// Round-trip time.
    pub rtt: Micros,
}

/// A request's query for a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// The request.
    pub request: RequestId,
    /// The attempt.
    pub attempt: u32,
    /// The model's name or digest, as the client gave it.
    pub model: Label<NAME_BYTES_MAX>,
    /// The model of earlier attempts: a later attempt may use no other.
    pub pinned: Option<ModelId>,
    /// The compute digest to prefer.
    pub prefer: Option<Compute>,
    /// Whether the provider must be able to resume from token ids.
    pub resumable: bool,
    /// Providers that failed this request, oldest first.
    pub exclude: List<Via, EXCLUDED_MAX>,
    /// Tokens that the request has at least: only a longer context has room for it.
    pub context_above: u32,
    /// Which jobs the provider must take.
    pub level: JobLevel,
    /// A provider below this level drops some parameters, so it is chosen only if no other can be.
    pub preferred_level: JobLevel,
    /// What the provider's model must take besides text.
    pub media: Option<MediaKind>,
    /// Which computer the client wants.
    pub wish: Option<Wish>,
    /// Who may see the request.
    pub audience: crate::Audience,
    /// What the model `auto` may be, if the client has asked for that.
    pub auto: Option<Auto>,
    /// The conversation that it continues.
    pub turn: Turn,
    /// About how many tokens the prompt has.
    pub prompt: u32,
    /// The most tokens of the answer; nothing where the client sets no limit.
    pub answer: Option<u32>,
    /// Where the job waits for a slot, and for how long already: only a provider that has one free
    /// is worth a move.
    pub waits_at: Option<(Via, Micros)>,
    /// Set if a provider is reading the prompt. The router then answers only if another one would
    /// finish clearly sooner.
    pub prefill: Option<Prefill>,
    /// A provider that has followed the answer, and need not read it again.
    pub warm: Option<Via>,
    /// Set if a standby is wanted for this provider. The router answers only if there is one.
    pub standby_for: Option<Via>,
    /// Which sleeping computers may be woken for it.
    pub wake: Wake,
}

/// Which sleeping computers a request may wake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wake {
    /// None: a provider still has its answer.
    Nobody,
    /// Any but those that have worked on its answer. An owner who puts a computer to sleep during
    /// an answer does not want it woken at once.
    AllBut(List<NodeId, EXCLUDED_MAX>),
}

/// How fast a prompt is being read, by the asker's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefill {
    /// The provider that reads it.
    pub at: Via,
    /// The positions that it has yet to read.
    pub unread: Range<u32>,
    /// Its microseconds for a unit of [`Self::work`].
    pub pace: u64,
    /// The same for providers that this request has left. It overrides what they advertise.
    pub earlier: List<(NodeId, u64), EXCLUDED_MAX>,
}

impl Prefill {
    /// The work of reading these positions. It grows as steeply as for the smallest models, so a
    /// provider that is deep in a prompt does not look slower than its equal at the start of one.
    #[must_use]
    pub fn work(positions: Range<u32>) -> u64 {
        Pace::work(positions, 1_024)
    }
}

impl Query {
    /// Whether the client leaves the choice of computers to this node.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.wish.is_none() && self.audience.is_anyone()
    }

    /// Whether the client lets a provider of this level serve the request with this model.
    #[must_use]
    pub fn allows(&self, via: Via, advert: &ModelAdvert, level: JobLevel) -> bool {
        self.wish.iter().all(|it| it.allows(via.node()))
            && self.auto.iter().all(|it| it.allows(via))
            && self.audience.includes_offer(via, advert, level)
    }

    /// The first question of a request that wants nothing but this model.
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
            level: JobLevel::Plain,
            preferred_level: JobLevel::Plain,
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
        }
    }
}

/// A request that leaves the choice of its model to this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auto {
    /// The networks whose computers may answer, besides this one.
    pub networks: Vec<NetworkId>,
    /// Whether the request offers tools.
    pub has_tools: bool,
}

impl Auto {
    /// What a client writes in place of a model's name.
    pub const NAME: &str = "auto";

    /// Whether this provider may see the request.
    #[must_use]
    pub fn allows(&self, via: Via) -> bool {
        match via {
            Via::Local(..) => true,
            Via::Peer(network, _) => self.networks.contains(&network),
        }
    }

    /// How good a model is for the request. The greater one is better.
    #[must_use]
    pub fn quality(&self, advert: &ModelAdvert) -> (bool, u64) {
        let details = &advert.details;
        // Released nodes and servers behind a node may not tell the number.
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
            // Most files have two weights to a byte.
            (0, None) => details.file_bytes.saturating_mul(2),
            (known, _) => known,
        };
        (self.has_tools && details.calls_tools, weights)
    }
}

/// A request's place in its conversation, by marks that name all messages up to a turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The turn before; nothing where there is none.
    pub before: Option<u64>,
    /// This one; nothing where no later request can name it.
    pub this: Option<u64>,
}

/// The provider that a client wants, by the beginning of its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wish {
    /// Whether any other one is wanted instead.
    is_against: bool,
    /// Padded with zeros.
    letters: [u8; WISH_LETTERS],
}

/// As many letters as logs and `status` show of an id.
const WISH_LETTERS: usize = 10;

impl Wish {
    /// Whether the node may serve the request.
    #[must_use]
    pub fn allows(&self, node: NodeId) -> bool {
        let shown = node.short();
        let mut letters = self.letters.iter().zip(shown.bytes());
        letters.all(|(wanted, letter)| *wanted == 0 || *wanted == letter) != self.is_against
    }
}

impl FromStr for Wish {
    type Err = BadWish;

    /// `aedpmp`, or `not aedpmp`.
    fn from_str(text: &str) -> Result<Self, BadWish> {
        let text = text.trim().to_ascii_lowercase();
        let (is_against, id) = match text.strip_prefix("not ") {
            Some(id) => (true, id.trim_start()),
            None => (false, &*text),
        };
        if id.is_empty() || !id.bytes().all(|it| matches!(it, b'a'..=b'z' | b'2'..=b'7')) {
            return Err(BadWish);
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

/// The text names no computer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "use the start of a computer's id, as shown by `mesh-node status`, or put `not` before it to \
     exclude that computer"
)]
pub struct BadWish;

/// How a provider is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Via {
    /// A device of this node.
    Local(NodeId, DeviceId),
    /// A peer.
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
    /// It ended by itself, or with its request.
    Served,
    /// The request goes on without this provider.
    Lost(Loss),
}

/// Why a provider did not finish a request. New reasons come last, as those of [`NoRoute`] do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Loss {
    /// It failed, and knows it.
    #[error("it failed")]
    Failed,
    /// The connection to it was lost, or the provider with it.
    #[error("the connection to it was lost")]
    Severed,
    /// It broke the protocol, and continues unless it is told.
    #[error("its answer has a gap")]
    Broken,
    /// It is silent, and may continue.
    #[error("it fell silent")]
    Silent,
    /// Its answer was overdue when another provider was found, or when the request ended.
    #[error("it was overdue")]
    Overdue,
    /// It has no room, for about this many milliseconds.
    #[error("it is not accepting more requests")]
    Busy(u32),
    /// It cannot serve this request.
    #[error("it cannot do this")]
    Unfit,
    /// Its context is too short for the request.
    #[error("its context is too short")]
    TooShort,
    /// It accepted another prompt, and continues unless it is told.
    #[error("it tokenizes the prompt differently")]
    Rejected,
    /// It leaves.
    #[error("it is leaving")]
    Leaving,
    /// The client took nothing for too long.
    #[error("it stopped waiting for the client")]
    TooSlow,
    /// It does not serve the model any more.
    #[error("it does not serve the model any more")]
    NoModel,
    /// This node is no member for it.
    #[error("it does not recognize this computer as a member")]
    NotAdmitted,
    /// Its engine failed under the job.
    #[error("its engine failed")]
    EngineFailed,
    /// No stream to it opened. It may answer after about this many milliseconds.
    #[error("it did not answer")]
    Unanswered(u32),
    /// The job waited there, and another provider can begin it at once.
    #[error("it has a queue, and another computer has room")]
    Queued,
}

impl Loss {
    /// Whether the next request may meet the same: the router prefers others for a while.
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

/// The provider for a request, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// The level of the options that the provider applies.
    pub level: JobLevel,
    /// The model's defaults, under the name that the client has used.
    pub preset: crate::preset::Preset,
    /// How it is reached.
    pub via: Via,
    /// What it serves.
    pub advert: ModelAdvert,
    /// The reason for this choice.
    pub why: Why,
    /// How long the whole answer is expected to take; zero where nobody has measured a provider.
    pub time: Micros,
    /// The provider's microseconds for a token of a prompt; zero if that was not measured.
    pub prompt_pace: u32,
    /// The cache of the turn before, if its provider can be reached.
    pub kept: Option<Kept>,
}

/// Why a provider was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Why {
    /// Whether it is another node.
    pub is_peer: bool,
    /// What sets it apart from the next best.
    pub because: Because,
    /// Providers of the model that cannot take the request, or are full.
    pub left_out: u32,
}

/// What sets a provider apart from the next best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Because {
    /// No other one fits.
    Only,
    /// Chance: so many are equal.
    Drawn(u32),
    /// It computes what the first provider of this answer did.
    SameCompute,
    /// It failed no request lately.
    NoFailure,
    /// The jobs there, and how many it computes at once: a job waits the least.
    Wait(u64, u64),
    /// It is this node.
    Local,
    /// Its owner sets no limit.
    NoLimit,
    /// The jobs there, and how many it computes at once: it has the least load.
    Load(u64, u64),
    /// It is the nearest: the round trip.
    Near(Micros),
    /// It has read the conversation up to here.
    HasRead,
    /// An answer takes about this long there, and clearly longer elsewhere.
    Fast(Micros),
    /// This node has so many requests there, and more elsewhere.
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

/// Other providers that an answer of the router names: a user reads the first few.
pub const OTHERS_MAX: usize = 8;

/// A provider of the model that was not chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Other {
    /// Which node.
    pub provider: NodeId,
    /// Why another one was chosen, or none.
    pub why: WhyNot,
}

/// Why a provider was not chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WhyNot {
    /// No inbound traffic is fresh.
    #[error("silent")]
    Silent,
    /// It leaves the pings of running jobs unanswered.
    #[error("does not answer pings")]
    Unanswered,
    /// It refused this request, or failed it.
    #[error("refused this request, or failed it")]
    Failed,
    /// It cannot resume after the tokens that there are.
    #[error("cannot continue another provider's answer")]
    CannotResume,
    /// Its context is too short.
    #[error("its context is too short")]
    ShortContext,
    /// Its release cannot do what is asked.
    #[error("its version cannot do this")]
    Outdated,
    /// It takes no more jobs.
    #[error("takes no more jobs")]
    Full,
    /// Another one computes what the first provider did.
    #[error("computes differently from the first computer")]
    OtherCompute,
    /// It failed a request lately.
    #[error("failed a request recently")]
    FailedLately,
    /// Jobs wait longer there.
    #[error("jobs wait longer there")]
    Wait,
    /// More jobs share its device.
    #[error("more jobs share its device")]
    Crowd,
    /// It is another node, and this one can serve the request itself.
    #[error("this computer serves it itself")]
    Remote,
    /// Its owner lets members have one job at a time.
    #[error("its owner sets a limit")]
    Limited,
    /// It has more load.
    #[error("has more load")]
    Load,
    /// It is farther away.
    #[error("is farther away")]
    Distance,
    /// It is as good as the one that was drawn.
    #[error("equally good, but another was picked at random")]
    NotDrawn,
    /// Its engine is away, or has unloaded the model.
    #[error("does not offer it now")]
    Withdrawn,
    /// Its owner lets no member use it now.
    #[error("its owner is not sharing it right now")]
    NotShared,
    /// The client wants another one.
    #[error("the client wants another computer")]
    Unwanted,
    /// It has to read the whole conversation.
    #[error("has to read the whole conversation")]
    Unread,
    /// Its answer takes longer.
    #[error("takes longer")]
    Slower,
    /// It has more requests of this node.
    #[error("has more requests from this computer")]
    MoreOwn,
    /// Its model does not take the request's pictures or sound.
    #[error("does not accept these pictures or this audio")]
    TextOnly,
}

/// Why nobody can serve a request now, as the log and consoles say it. New reasons come last: a
/// console of another release reads their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoRoute {
    /// No live node advertises such a model.
    #[error("no connected computer has it")]
    UnknownModel,
    /// Those that serve it have all failed this request, or gone silent.
    #[error("no computer can take it now")]
    NoneLeft,
    /// Those that serve it run a release that cannot do what is asked.
    #[error("the computers that have it run an older version")]
    Outdated,
    /// Those that serve it are full.
    #[error("all computers that have it are busy")]
    Busy {
        /// Milliseconds after which to ask again.
        retry_after_ms: u32,
    },
    /// It was served in the network of this name, and this node is no member there any more.
    #[error("this computer is no longer a member of its network")]
    NotMember(Label<NAME_BYTES_MAX>),
    /// The last that served it was a member of its network until a moment ago.
    #[error("the computer that has it is no longer a member of the network")]
    Removed,
    /// The client wants none of those that serve it.
    #[error("none of the computers that the client chose serves the model")]
    Unwanted,
    /// The computer of this name has it, and is being woken.
    #[error("the computer that has it is asleep")]
    Asleep(crate::Name),
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Peer(state) => Class::Coalesce(Coalesce::Peer(state.network, state.peer)),
            Self::Local { device, .. } => Class::Coalesce(Coalesce::Device(*device)),
            Self::Route(_)
            | Self::Outcome { .. }
            | Self::NoRoom { .. }
            | Self::Room(..)
            | Self::Kept(..) => Class::Data(256),
            Self::PeerGone { .. }
            | Self::Offered { .. }
            | Self::Standby(..)
            | Self::Held(_)
            | Self::Sleepers(_) => Class::Control,
        }
    }
}
