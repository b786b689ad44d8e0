//! What the node's snapshot may be told, and what it answers.

use crate::bounded::{Label, List};
use crate::limits::{
    ADDRS_MAX, ENGINE_MODELS_MAX, LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX, REASON_BYTES_MAX,
    RELAY_URL_BYTES_MAX, UNREACHED_MAX,
};
use crate::ports::transport::{DialError, PathInfo};
use crate::wire::latest::Load;
use crate::{
    Abilities, Accepting, Address, Capabilities, Class, Coalesce, Condition, DeviceId, Follower,
    MembersFact, ModelAdvert, ModelId, Mono, Names, NetworkId, NodeId, QueryId, Sharing, Wall,
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// What the snapshot may be told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From any actor: its state. Replaces what it reported before under the same key.
    Fact(FactKey, Box<Fact>),
    /// From any actor: its report under this key is void.
    Forget(FactKey),
    /// From the switchboard: what became of a supervised child.
    Supervised {
        /// The child.
        address: Address,
        /// What became of it.
        state: ChildState,
    },
    /// From the gateway or the control socket: answer with the snapshot.
    Query {
        /// Names the answer.
        query: QueryId,
        /// Where the answer goes.
        asker: Asker,
    },
    /// From the downloader: tell it who serves the model of this job.
    Providers(crate::Token, Box<crate::downloader::Wanted>),
    /// From a follower: tell it each network, now and at each change.
    Follow(Follower),
    /// From a follower: stop that.
    Unfollow(Follower),
    /// From a gossip store that was asked: what this node's user allows the network's members.
    Sharing(NetworkId, Sharing),
    /// From the monitor: pass on what rosters report, now and at each change.
    Monitor,
}

/// Who asks for the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Asker {
    /// The HTTP server.
    Gateway,
    /// The control socket.
    Control,
}

/// What a fact is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FactKey {
    /// A network.
    Network(NetworkId),
    /// A peer in a network.
    Peer(NetworkId, NodeId),
    /// A device.
    Device(DeviceId),
    /// The models that a client may name.
    Models,
    /// The relay that this node is reachable at.
    Relay,
    /// What an engine made of each model that it was given.
    Engine(DeviceId),
    /// The members of a network.
    Members(NetworkId),
    /// The absent members that others may wake.
    Sleepers,
    /// What a STUN server sees of this node.
    Mapping,
}

/// One actor's report on itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// From a roster.
    Network(NetworkFact),
    /// From a session.
    Peer(PeerFact),
    /// From a worker.
    Device(DeviceFact),
    /// From the router.
    Models(#[serde(with = "crate::record::brief")] List<ModelAdvert, LISTED_MAX>),
    /// From the transport, where a network has relays.
    Relay(RelayFact),
    /// From an engine.
    Engine(List<ModelFact, ENGINE_MODELS_MAX>),
    /// From a roster. Released programs cannot read a snapshot that has it.
    Members(MembersFact),
    /// From the waker. Nor can they read this one, or the next.
    Sleepers(Vec<crate::waker::SleeperFact>),
    /// From the locator, if a network has a STUN server.
    Mapping(crate::locator::Mapping),
}

/// A network, as its roster sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkFact {
    /// Its community's name, or else its owner's label.
    pub label: Label<NAME_BYTES_MAX>,
    /// The node that began it; until a member knows that one, the key that signs its grants.
    pub owner: NodeId,
    /// Members known, this node included.
    pub members: u32,
    /// Sessions that are active.
    pub active: u32,
    /// Whether members may use this node, by its owner's choice; nothing before that is known.
    pub accepting: Option<Accepting>,
    /// Where this node listens.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// Why this node cannot join, where it was told; or [`DUPLICATE`].
    pub refused: Option<Label<REASON_BYTES_MAX>>,
    /// Some of the members that it dialled and did not reach.
    pub unreached: List<Unreached, UNREACHED_MAX>,
}

/// A member sees a second node with this one's key. Whatever reaches one of them is missing at the
/// other.
pub const DUPLICATE: &str = "another node runs with this node's identity, on a copy of its home";

/// A member that was dialled and not reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreached {
    /// Who.
    pub peer: NodeId,
    /// Why no connection came of the last dial.
    pub why: DialError,
}

/// A peer, as its session sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerFact {
    /// The session's phase.
    pub phase: Label<32>,
    /// Whether inbound traffic is fresh.
    pub fresh: bool,
    /// How it is reached.
    pub path: PathInfo,
    /// Names of what it serves.
    pub models: List<Label<NAME_BYTES_MAX>, MODELS_MAX>,
    /// Its own report; its models are those above, and where it listens is not repeated.
    pub capabilities: Box<Capabilities>,
    /// Whether it takes jobs, by its owner's choice and as busy as it is.
    pub accepting: Accepting,
    /// Job streams in flight, both ways.
    pub streams: u32,
    /// Frames dropped because they came before admission.
    pub dropped: u64,
    /// Released programs decode this type, so this does not cross the control socket.
    #[serde(skip)]
    pub inventory: Box<Inventory>,
    /// Whether it has read this node's own record. This does not cross the control socket either.
    #[serde(skip)]
    pub is_introduced: bool,
}

/// What a computer has, whether or not it lends it at the moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Its state and size.
    pub condition: Condition,
    /// Its models.
    pub models: Vec<ModelUse>,
}

/// A model of a computer, and the memory that it takes there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelUse {
    /// Which model.
    pub model: ModelId,
    /// Its name.
    pub name: Label<NAME_BYTES_MAX>,
    /// Whether it is in memory.
    pub is_loaded: bool,
    /// The bytes that it takes while it is; 0 if that is not known.
    pub memory_bytes: u64,
    /// The size of its files; 0 if that is not known.
    pub file_bytes: u64,
    /// What it can do.
    pub abilities: Abilities,
}

impl From<&ModelAdvert> for ModelUse {
    fn from(advert: &ModelAdvert) -> Self {
        Self {
            model: advert.model,
            name: advert.name.clone(),
            is_loaded: advert.compute.is_loaded(),
            memory_bytes: advert.details.memory_bytes,
            file_bytes: advert.details.file_bytes,
            abilities: advert.into(),
        }
    }
}

impl NetworkFact {
    /// Whether another node runs with this node's identity.
    #[must_use]
    pub fn is_duplicate(&self) -> bool {
        self.refused.as_deref() == Some(DUPLICATE)
    }
}

impl PeerFact {
    /// The phase in which both have admitted each other.
    pub const ACTIVE: &str = "active";

    /// Whether both have admitted each other.
    #[must_use]
    pub fn is_active(&self) -> bool {
        &*self.phase == Self::ACTIVE
    }
}

/// A device, as its worker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFact {
    /// Whether its engine is ready.
    pub ready: bool,
    /// Why not; where it is ready, where its models run, and which it cannot serve, and why.
    pub why_not: Option<Label<REASON_BYTES_MAX>>,
    /// What it serves.
    #[serde(with = "crate::record::brief")]
    pub models: List<ModelAdvert, MODELS_MAX>,
    /// How busy it is.
    pub load: Load,
    /// Jobs finished since the worker started.
    pub finished: u64,
}

impl DeviceFact {
    /// Why a device is not ready whose engine loads its models.
    pub const LOADING: &str = "loading";

    /// Whether its engine loads its models.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.why_not.as_deref() == Some(Self::LOADING)
    }
}

/// One model of an engine, as its engine sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelFact {
    /// What its user calls it.
    pub name: Label<NAME_BYTES_MAX>,
    /// How far it is.
    pub state: ModelState,
    /// How much of it is read, where it runs, or why it is not served.
    pub text: Label<REASON_BYTES_MAX>,
    /// When it leaves the memory unless it is used again; nothing if it stays. Released programs
    /// decode this type, so it does not cross the control socket.
    #[serde(skip)]
    pub unloads_at: Option<crate::Wall>,
}

impl ModelFact {
    /// The words before the computers that have room for the rest of a model.
    pub const CAN_RUN_TOGETHER: &str = "it can run together with";
    /// Part of the text about a model that would run elsewhere, or with a longer context, if there
    /// were more memory.
    pub const NO_MEMORY: &str = "for lack of memory";

    /// Whether it would run elsewhere, or with a longer context, if there were more memory.
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.text.contains(Self::NO_MEMORY)
    }
}

/// How far a model of an engine is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModelState {
    /// It is read from disk, or waits for that.
    Loading,
    /// It is in memory.
    Loaded,
    /// It is not served.
    Failed,
    /// Its user has unloaded it.
    Unloaded,
}

/// The relay that this node is reachable at, and what it tells of the way there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayFact {
    /// Its address.
    pub url: Label<RELAY_URL_BYTES_MAX>,
    /// Whether this node is connected to it.
    pub connected: bool,
    /// Why it does not serve this node, where it said so; of one that does, which others do not
    /// answer.
    pub refused: Option<Label<REASON_BYTES_MAX>>,
    /// From where it sees this node's packets over UDP; nothing where none get through.
    pub outside: Option<SocketAddr>,
    /// Whether the router gives each connection an address of its own; nothing where fewer than two
    /// relays could tell.
    pub symmetric: Option<bool>,
    /// By how many seconds this node's clock is ahead of the relay's; nothing before the relay said
    /// what time it is there.
    pub ahead: Option<i64>,
}

impl RelayFact {
    /// Part of the reason where a relay's certificate is not accepted. Every error of the TLS
    /// library about one has this word.
    pub const CERTIFICATE: &str = "certificate";

    /// Whether its certificate is not accepted.
    #[must_use]
    pub fn has_bad_certificate(&self) -> bool {
        let why = self.refused.as_deref();
        why.is_some_and(|why| why.contains(Self::CERTIFICATE))
    }

    /// Why only a relay connects this node with a peer, as far as this node knows.
    #[must_use]
    pub fn why_relayed(relay: Option<&Self>) -> &'static str {
        let known = relay.filter(|relay| relay.connected);
        match known.map(|relay| (relay.outside, relay.symmetric)) {
            Some((None, _)) => {
                "This local network blocks outgoing UDP, which a direct connection needs."
            }
            Some((Some(_), Some(true))) => {
                "This computer's router uses symmetric NAT. Forward the UDP port on the router. To \
                 do that automatically, run `mesh-node config set port_mapping true`."
            }
            Some((Some(_), Some(false))) => {
                "The other computer's router uses symmetric NAT or blocks outgoing UDP, or a \
                 firewall is in the way. Run `mesh-node doctor` on the other computer."
            }
            Some((Some(_), None)) | None => {
                "A firewall or a router with symmetric NAT is in the way, or the other network \
                 blocks outgoing UDP. Open the UDP port at either end. To do that automatically, \
                 set `port_mapping` there."
            }
        }
    }
}

/// What became of a supervised child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChildState {
    /// It runs.
    Running {
        /// Starts since the node's boot.
        starts: u64,
    },
    /// It died and will be started again.
    Restarting {
        /// What it died of.
        why: Label<REASON_BYTES_MAX>,
        /// When it starts again.
        at: Mono,
    },
    /// It spent its restarts; it is tried again each minute.
    Failed {
        /// What it died of.
        why: Label<REASON_BYTES_MAX>,
    },
    /// It ended and is not coming back.
    Gone,
}

/// Everything a console shows, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The wall time of the answer.
    pub wall: Wall,
    /// Time since boot.
    pub uptime: Mono,
    /// What actors reported of themselves.
    pub facts: Vec<(FactKey, Fact)>,
    /// The supervised children that are not requests or streams.
    pub children: Vec<(Address, ChildState)>,
}

impl Snapshot {
    /// The networks of this node.
    pub fn networks(&self) -> impl Iterator<Item = (NetworkId, &NetworkFact)> {
        self.facts.iter().filter_map(|(key, fact)| {
            if let (FactKey::Network(id), Fact::Network(fact)) = (key, fact) {
                return Some((*id, fact));
            }
            None
        })
    }

    /// The members of each network.
    pub fn members(&self) -> impl Iterator<Item = (NetworkId, &MembersFact)> {
        self.facts.iter().filter_map(|(key, fact)| {
            if let (FactKey::Members(id), Fact::Members(fact)) = (key, fact) {
                return Some((*id, fact));
            }
            None
        })
    }

    /// What its networks and their members are called.
    #[must_use]
    pub fn names(&self) -> Names {
        Names::of(self.members())
    }

    /// Leaves out what released programs cannot read.
    pub fn drop_members(&mut self) {
        let is_members = |fact: &Fact| matches!(fact, Fact::Members(_));
        self.facts.retain(|(_, fact)| !is_members(fact));
        self.drop_lan();
    }

    /// Leaves out what programs without a waker and a locator cannot read, or would misread.
    pub fn drop_lan(&mut self) {
        self.facts
            .retain(|(key, _)| !matches!(key, FactKey::Sleepers | FactKey::Mapping));
        for (_, fact) in &mut self.facts {
            if let Fact::Models(models) = fact {
                let awake = std::mem::take(models).into_iter();
                *models = List::truncated(awake.filter(|it| !it.compute.is_asleep()));
            }
        }
    }

    /// The absent members that others may wake.
    pub fn sleepers(&self) -> impl Iterator<Item = &crate::waker::SleeperFact> {
        let lists = self.facts.iter().filter_map(|(_, fact)| {
            if let Fact::Sleepers(sleepers) = fact {
                return Some(sleepers);
            }
            None
        });
        lists.flatten()
    }

    /// What a STUN server sees of this node, if one was asked.
    #[must_use]
    pub fn mapping(&self) -> Option<crate::locator::Mapping> {
        self.facts.iter().find_map(|(_, fact)| {
            if let Fact::Mapping(mapping) = fact {
                return Some(*mapping);
            }
            None
        })
    }

    /// Its peers. One that it meets in several networks is there for each.
    pub fn peers(&self) -> impl Iterator<Item = (NetworkId, NodeId, &PeerFact)> {
        self.facts.iter().filter_map(|(key, fact)| {
            if let (FactKey::Peer(network, peer), Fact::Peer(fact)) = (key, fact) {
                return Some((*network, *peer, fact));
            }
            None
        })
    }

    /// Its devices.
    pub fn devices(&self) -> impl Iterator<Item = (DeviceId, &DeviceFact)> {
        self.facts.iter().filter_map(|(key, fact)| {
            if let (FactKey::Device(id), Fact::Device(fact)) = (key, fact) {
                return Some((*id, fact));
            }
            None
        })
    }

    /// The models that clients may name.
    pub fn models(&self) -> impl Iterator<Item = &ModelAdvert> {
        let lists = self.facts.iter().filter_map(|(_, fact)| {
            if let Fact::Models(models) = fact {
                return Some(models.iter());
            }
            None
        });
        lists.flatten()
    }

    /// The relay that it uses.
    #[must_use]
    pub fn relay(&self) -> Option<&RelayFact> {
        self.facts.iter().find_map(|(_, fact)| {
            if let Fact::Relay(relay) = fact {
                return Some(relay);
            }
            None
        })
    }

    /// What the engine of a device made of its models; nothing where it has not reported.
    #[must_use]
    pub fn files(&self, device: DeviceId) -> &[ModelFact] {
        let files = self.facts.iter().find_map(|(key, fact)| {
            if let Fact::Engine(files) = fact
                && *key == FactKey::Engine(device)
            {
                return Some(&**files);
            }
            None
        });
        files.unwrap_or_default()
    }
}

impl Input {
    /// What may happen to it.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Fact(key, _) => Class::Coalesce(Coalesce::Fact(*key)),
            Self::Forget(_)
            | Self::Supervised { .. }
            | Self::Query { .. }
            | Self::Providers(..)
            | Self::Follow(_)
            | Self::Unfollow(_)
            | Self::Monitor
            | Self::Sharing(..) => Class::Control,
        }
    }
}
