//! The replies of `/api/status` and `/api/activity`; `status --json` prints the first one too.
//!
//! Fields are only ever added. Ids are printed in full, a time's name ends with its unit, and what
//! is unknown is null.

use driver_api::server::path_name;
use messages::activity::{ActorWork, Page, RequestStep};
use messages::observer::{
    ChildState, DeviceFact, ModelFact, ModelState, NetworkFact, PeerFact, RelayFact, Snapshot,
    Unreached,
};
use messages::ports::transport::{DialError, PathKind};
use messages::waker::{Sleep, SleeperFact};
use messages::{Accepting, Address, DeviceId, MemberFact, ModelAdvert, Names, NetworkId, NodeId};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A node's status, as the OpenAPI document describes `GET /api/status`.
#[must_use]
pub fn status_json(
    me: NodeId,
    boot: u64,
    version: &str,
    why_not: Option<&str>,
    snapshot: &Snapshot,
) -> Value {
    json!(Status::new(
        (me, boot),
        version,
        why_not,
        snapshot,
        &snapshot.names()
    ))
}

/// The work of actors and the steps of requests, as it describes `GET /api/activity`.
#[must_use]
pub fn activity_json(actors: &[ActorWork], steps: &Page<RequestStep>) -> Value {
    json!(Activity::new(actors, steps))
}

fn texts(all: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    all.into_iter().map(|it| it.to_string()).collect()
}

fn text(some: Option<impl ToString>) -> Option<String> {
    some.map(|it| it.to_string())
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

driver_api::replies! {
    pub(crate) struct Status(
        (me, boot): (NodeId, u64), version: &str, why: Option<&str>, all: &Snapshot, names: &Names
    ) {
        node: String = me.to_string(),
        name: String = names.node(me),
        /// The name of each node that has one, by id.
        names: BTreeMap<String, String> =
            names.nodes().map(|(node, name)| (node.to_string(), name.to_string())).collect(),
        boot: u64 = boot,
        version: String = version.to_owned(),
        uptime_ms: u64 = all.uptime.0 / 1_000,
        /// Whether it can serve, as in `/readyz`.
        ready: bool = why.is_none(),
        why_not: Option<String> = text(why),
        networks: Vec<Network> = all.networks().map(|it| Network::new(it, all, names)).collect(),
        peers: Vec<Peer> = all.peers().map(|it| Peer::new(it, names, all.relay())).collect(),
        devices: Vec<Device> = all.devices().map(|it| Device::new(it, all)).collect(),
        relay: Option<Relay> = all.relay().map(Relay::new),
        models: Vec<Model> = all.models().map(Model::new).collect(),
        /// Absent members that may be woken.
        sleepers: Vec<Sleeper> = all.sleepers().map(Sleeper::new).collect(),
        actors: Vec<Actor> = all.children.iter().map(Actor::new).collect(),
    }

    struct Network((id, fact): (NetworkId, &NetworkFact), all: &Snapshot, names: &Names) {
        id: String = id.to_string(),
        name: String = names.network(id),
        computers: Vec<Member> = (all.members().filter(|(of, _)| *of == id))
            .flat_map(|(_, fact)| fact.members.iter().map(|it| Member::new(it, names)))
            .collect(),
        label: String = fact.label.to_string(),
        owner: String = fact.owner.to_string(),
        members: u32 = fact.members,
        active: u32 = fact.active,
        addrs: Vec<String> = texts(fact.addrs.iter()),
        refused: Option<String> = text(fact.refused.as_deref()),
        /// Whether members may use this node.
        accepting: Option<Accepting> = fact.accepting,
        /// The members whose last dial failed.
        unreached: Vec<Absent> = fact.unreached.iter().map(Absent::new).collect(),
    }

    struct Absent(Unreached { peer, why }: &Unreached) {
        node: String = peer.to_string(),
        why: String = why.to_string(),
        /// `older` or `newer`, if its version cannot work with this node's.
        version: Option<&'static str> = (*why == DialError::PeerOutdated).then_some("older")
            .or_else(|| (*why == DialError::PeerNewer).then_some("newer")),
    }

    struct NodeReason(node: &impl ToString, why: &impl ToString) {
        node: String = node.to_string(),
        why: String = why.to_string(),
    }

    struct Member(member: &MemberFact, names: &Names) {
        node: String = member.node.to_string(),
        name: String = names.node(member.node),
        person: Option<String> = unless_empty(&member.person),
        computer: Option<String> = unless_empty(&member.computer),
        /// `owner`, `co-owner`, `controller`, `member` or `guest`.
        role: &'static str = member.rank.name(),
        connected: bool = member.is_here,
    }

    struct Peer(
        (network, node, fact): (NetworkId, NodeId, &PeerFact),
        names: &Names,
        relay: Option<&RelayFact>
    ) {
        node: String = node.to_string(),
        name: String = names.node(node),
        network: String = network.to_string(),
        phase: String = fact.phase.to_string(),
        fresh: bool = fact.fresh,
        /// `direct`, `relayed` or `none`.
        path: &'static str = path_name(fact.path.kind),
        why_relayed: Option<String> =
            text((fact.path.kind == PathKind::Relayed).then(|| RelayFact::why_relayed(relay))),
        addr: Option<String> = text(fact.path.addr),
        rtt_us: u64 = fact.path.rtt.0,
        models: Vec<String> = texts(fact.models.iter()),
        streams: u32 = fact.streams,
        dropped: u64 = fact.dropped,
        /// Combines its owner's choice and its load.
        accepting: Accepting = fact.accepting,
        version: Option<String> = unless_empty(&fact.capabilities.app_version),
        hardware: Vec<String> = texts(fact.capabilities.hardware.iter()),
        features: Vec<String> = texts(fact.capabilities.features.iter()),
        inputs: Vec<String> = texts(fact.capabilities.inputs.iter()),
        outputs: Vec<String> = texts(fact.capabilities.outputs.iter()),
        asr: Vec<String> = texts(fact.capabilities.asr.iter()),
        diarize: bool = fact.capabilities.diarize,
    }

    struct Device((id, fact): (DeviceId, &DeviceFact), all: &Snapshot) {
        device: u64 = id.0.into(),
        ready: bool = fact.ready,
        why_not: Option<String> = text(fact.why_not.as_deref().filter(|_| !fact.ready)),
        note: Option<String> = text(fact.why_not.as_deref().filter(|_| fact.ready)),
        models: Vec<String> = texts(fact.models.iter().map(|advert| &advert.name)),
        active: u32 = fact.load.active,
        queued: u32 = fact.load.queued,
        slots: u32 = fact.load.slots,
        queue_max: u32 = fact.load.queue_max,
        finished: u64 = fact.finished,
        files: Vec<ModelFile> = all.files(id).iter().map(ModelFile::new).collect(),
    }

    struct ModelFile(fact: &ModelFact) {
        model: String = fact.name.to_string(),
        /// `loading`, `loaded`, `failed` or `unloaded`.
        state: &'static str = match fact.state {
            ModelState::Loading => "loading",
            ModelState::Loaded => "loaded",
            ModelState::Failed => "failed",
            ModelState::Unloaded => "unloaded",
        },
        /// How far it has loaded, where it runs, or why it is not served.
        text: String = fact.text.to_string(),
    }

    struct Relay(fact: &RelayFact) {
        url: String = fact.url.to_string(),
        connected: bool = fact.connected,
        refused: Option<String> = text(fact.refused.as_deref().filter(|_| !fact.connected)),
        away: Option<String> = text(fact.refused.as_deref().filter(|_| fact.connected)),
        /// This node's public address.
        outside: Option<String> = text(fact.outside),
        /// Whether the NAT gives each connection another address.
        symmetric: Option<bool> = fact.symmetric,
        /// Seconds by which this node's clock is ahead of the relay's.
        ahead: Option<i64> = fact.ahead,
    }

    struct Model(advert: &ModelAdvert) {
        id: String = advert.name.to_string(),
        digest: String = advert.model.to_string(),
        context: u32 = advert.context,
        family: Option<String> = unless_empty(&advert.lineage.family),
        mode: Option<String> = unless_empty(&advert.lineage.mode),
        /// `text`, `image` or `audio`.
        inputs: Vec<String> = texts(advert.lineage.inputs()),
        /// Whether it is in memory somewhere. Otherwise its first request loads it.
        loaded: bool = advert.compute.is_loaded(),
        /// Whether only a sleeping computer has it.
        asleep: bool = advert.compute.is_asleep(),
    }

    struct Sleeper(fact: &SleeperFact) {
        node: String = fact.node.to_string(),
        state: Sleep = fact.state,
        models: Vec<String> = fact.models.clone(),
    }

    struct Actor((address, state): &(Address, ChildState)) {
        address: String = address.to_string(),
        r#type: &'static str = address.profile().kind,
        /// Its supervisor.
        branch: String = address.profile().supervisor.to_string(),
        /// `running`, `restarting`, `failed` or `gone`.
        state: &'static str = match state {
            ChildState::Running { .. } => "running",
            ChildState::Restarting { .. } => "restarting",
            ChildState::Failed { .. } => "failed",
            ChildState::Gone => "gone",
        },
        starts: Option<u64> =
            if let ChildState::Running { starts } = state { Some(*starts) } else { None },
        why: Option<String> = match state {
            ChildState::Restarting { why, .. } | ChildState::Failed { why } => text(Some(why)),
            ChildState::Running { .. } | ChildState::Gone => None,
        },
    }

    pub(crate) struct Activity(actors: &[ActorWork], steps: &Page<RequestStep>) {
        actors: Vec<Work> = actors.iter().map(Work::new).collect(),
        requests: Vec<Step> = steps.events.iter().map(Step::new).collect(),
        /// The value of `after` for the next page.
        next: u64 = steps.next,
        /// Steps after `after` that the node has already dropped.
        missed: u64 = steps.missed,
    }

    struct Work(work: &ActorWork) {
        address: String = work.address.to_string(),
        r#type: &'static str = work.address.profile().kind,
        /// Messages in its mailbox.
        waiting: u64 = work.waiting,
        handled: u64 = work.handled,
        /// Its longest step while a console is attached.
        slowest_us: u64 = work.slowest.0,
        failed_at_ms: Option<u64> = work.failure.as_ref().map(|(at, _)| at.0 / 1_000),
        failure: Option<String> = text(work.failure.as_ref().map(|(_, why)| why)),
        /// What is lost if it is restarted.
        restart_costs: &'static str = work.address.profile().restart_costs,
        phase: Option<String> = text(work.inside.as_ref().map(|it| &it.phase)),
        facts: Option<BTreeMap<String, String>> = work.inside.as_ref().map(|it| {
            it.facts.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
        }),
    }

    struct Step(RequestStep { at, request, origin, step }: &RequestStep) {
        at_ms: u64 = at.0 / 1_000,
        /// Its id on all nodes.
        request: String = request.to_string(),
        /// The node whose client asked, unless it is this one.
        origin: Option<String> = text(*origin),
        /// Such as `received`, `routed`, `sent`, `first text` or `finished`.
        step: &'static str = step.name(),
        /// Whether no step follows on this node.
        is_last: bool = step.is_last(),
        /// The other node that takes part.
        node: Option<String> = text(step.node()),
        text: String = step.to_string(),
        /// The providers that the router did not choose.
        others: Vec<NodeReason> =
            step.others().iter().map(|it| NodeReason::new(&it.provider, &it.why)).collect(),
    }
}
