//! The status of a node as JSON: the body of `GET /api/status` and the output of `status --json`.

use driver_api::server::path_name;
use messages::activity::{ActorWork, Page, RequestStep};
use messages::observer::{
    ChildState, DeviceFact, ModelFact, ModelState, NetworkFact, PeerFact, RelayFact, Snapshot,
};
use messages::ports::transport::PathKind;
use messages::{Accepting, Address, DeviceId, MemberFact, ModelAdvert, Names, NetworkId, NodeId};
use serde_json::{Value, json};

/// A node's status. Keys are only ever added; ids are printed in full, times are in the unit that
/// ends their name, what is unknown is `null`.
///
/// ```text
/// node, name, boot, version, uptime_ms
/// names        the name of each node that has one, by its id
/// ready        whether it can serve: what `/readyz` answers
/// why_not      why it cannot, in words
/// networks[]   id, name, computers[] (node, name, person, computer, role
///              (owner|co-owner|controller|member|guest), connected), label, owner,
///              members, active, addrs[], refused, accepting
///              (available|limited|busy: whether members may use this node),
///              unreached[] (node, why): members whose last dial came to nothing
/// peers[]      node, name, network, phase, fresh, path (direct|relayed|none), why_relayed (as far
///              as this node knows), addr, rtt_us, models[],
///              streams, dropped, accepting (as its owner chose, and as busy as it is), version,
///              hardware[], features[], inputs[], outputs[], asr[], diarize
/// devices[]    device, ready, why_not, note, models[], active, queued, slots, queue_max, finished,
///              files[] (model, state (loading|loaded|failed|unloaded), text): each model that it
///              was given, and how much of it is read, where it runs, or why it is not served
/// relay        url, connected, refused, outside (this node's address as it sees it), symmetric
///              (whether the router gives each connection another one), ahead (seconds of this
///              node's clock before the relay's); null where there is none
/// models[]     id, digest, context, family, mode, inputs[] (text|image|audio),
///              loaded (whether it is in memory somewhere: if not, its first request loads it)
///              asleep (whether only a sleeping computer has it)
/// sleepers[]   node, models[], state (asleep|waking|out_of_reach|did_not_wake|woken_too_often):
///              absent members whose owners let others wake them
/// actors[]     address, type (as in the sources: `Roster`, `InferenceWorker`, …), branch (of the
///              supervision tree), state (running|restarting|failed|gone), starts, why
/// ```
#[must_use]
pub fn status_json(
    me: NodeId,
    boot: u64,
    version: &str,
    why_not: Option<&str>,
    snapshot: &Snapshot,
) -> Value {
    let relay = snapshot.relay();
    let networks = snapshot.networks();
    let names = snapshot.names();
    let network = |(id, fact)| {
        let mut network = network_json(id, fact);
        let members = snapshot.members().filter(|(of, _)| *of == id);
        let members = members.flat_map(|(_, fact)| &fact.members);
        network["name"] = names.network(id).into();
        network["computers"] = members.map(|it| member_json(it, &names)).collect();
        network
    };
    let networks: Vec<_> = networks.map(network).collect();
    let peers = snapshot.peers();
    let peers: Vec<_> = peers
        .map(|(network, node, fact)| peer_json((network, node, &names), fact, relay))
        .collect();
    let devices = snapshot.devices();
    let devices: Vec<_> = devices
        .map(|(id, fact)| device_json(id, fact, snapshot.files(id)))
        .collect();
    json!({
        "node": me.to_string(),
        "name": names.node(me),
        "names": names.nodes().map(|(node, name)| (node.to_string(), name)).collect::<Value>(),
        "boot": boot,
        "version": version,
        "uptime_ms": snapshot.uptime.0 / 1_000,
        "ready": why_not.is_none(),
        "why_not": why_not,
        "networks": networks,
        "peers": peers,
        "devices": devices,
        "relay": relay.map(relay_json),
        "models": snapshot.models().map(model_json).collect::<Vec<_>>(),
        "sleepers": Vec::from_iter(snapshot.sleepers().map(|it| {
            json!({ "node": it.node.to_string(), "state": it.state, "models": it.models })
        })),
        "actors": snapshot.children.iter().map(actor_json).collect::<Vec<_>>(),
    })
}

/// What actors do and how requests go through the node, for consoles: the body of
/// `GET /api/activity?after=N`. Keys are only ever added.
///
/// ```text
/// actors[]     address, type, waiting (messages in its mailbox), handled (messages since it
///              started), slowest_us (its longest step while a console looks), failed_at_ms,
///              failure (when an earlier incarnation last failed, and why), restart_costs (what
///              is lost if it is restarted; may be empty)
/// requests[]   at_ms (since 1970), request (its id on all nodes), origin (the node whose client
///              asked; null where it is this one), step (received|routed|not routed|sent|resumed|
///              computed here|received from a peer|lost|first text|finished|failed|refused|
///              abandoned), is_last (whether nothing follows here),
///              node (the other one that has a part in it), text (why, or how much),
///              others[] (node, why): providers that the router did not choose
/// next         where the next page begins: `after`
/// missed       steps after `after` that the node does not keep any more
/// ```
#[must_use]
pub fn activity_json(actors: &[ActorWork], steps: &Page<RequestStep>) -> Value {
    json!({
        "actors": actors.iter().map(work_json).collect::<Vec<_>>(),
        "requests": steps.events.iter().map(step_json).collect::<Vec<_>>(),
        "next": steps.next,
        "missed": steps.missed,
    })
}

fn work_json(work: &ActorWork) -> Value {
    json!({
        "address": work.address.to_string(),
        "type": work.address.profile().kind,
        "waiting": work.waiting,
        "handled": work.handled,
        "slowest_us": work.slowest.0,
        "failed_at_ms": work.failure.as_ref().map(|(at, _)| at.0 / 1_000),
        "failure": work.failure.as_ref().map(|(_, why)| &**why),
        "restart_costs": work.address.profile().restart_costs,
        "phase": work.inside.as_ref().map(|inside| &*inside.phase),
        "facts": work.inside.as_ref().map(|inside| {
            let facts = inside.facts.iter();
            let facts = facts.map(|(name, value)| (name.to_string(), json!(&**value)));
            facts.collect::<serde_json::Map<_, _>>()
        }),
    })
}

fn step_json(event: &RequestStep) -> Value {
    let RequestStep {
        at,
        request,
        origin,
        step,
    } = event;
    json!({
        "at_ms": at.0 / 1_000,
        "request": request.to_string(),
        "origin": origin.map(|origin| origin.to_string()),
        "step": step.name(),
        "is_last": step.is_last(),
        "node": step.node().map(|node| node.to_string()),
        "text": step.to_string(),
        "others": step.others().iter().map(|other| {
            json!({ "node": other.provider.to_string(), "why": other.why.to_string() })
        }).collect::<Vec<_>>(),
    })
}

fn relay_json(fact: &RelayFact) -> Value {
    let text = |when: bool| fact.refused.as_deref().filter(|_| when);
    json!({
        "url": &*fact.url,
        "connected": fact.connected,
        "refused": text(!fact.connected),
        "away": text(fact.connected),
        "outside": fact.outside.map(|addr| addr.to_string()),
        "symmetric": fact.symmetric,
        "ahead": fact.ahead,
    })
}

fn network_json(id: NetworkId, fact: &NetworkFact) -> Value {
    json!({
        "id": id.to_string(),
        "label": &*fact.label,
        "owner": fact.owner.to_string(),
        "members": fact.members,
        "active": fact.active,
        "addrs": fact.addrs.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "refused": fact.refused.as_deref(),
        "accepting": fact.accepting.map(Accepting::name),
        "unreached": fact.unreached.iter().map(|it| {
            json!({ "node": it.peer.to_string(), "why": it.why.to_string() })
        }).collect::<Vec<_>>(),
    })
}

fn member_json(member: &MemberFact, names: &Names) -> Value {
    json!({
        "node": member.node.to_string(),
        "name": names.node(member.node),
        "person": unless_empty(&member.person),
        "computer": unless_empty(&member.computer),
        "role": member.rank.name(),
        "connected": member.is_here,
    })
}

fn peer_json(
    (network, node, names): (NetworkId, NodeId, &Names),
    fact: &PeerFact,
    relay: Option<&RelayFact>,
) -> Value {
    let is_relayed = fact.path.kind == PathKind::Relayed;
    json!({
        "node": node.to_string(),
        "name": names.node(node),
        "network": network.to_string(),
        "phase": &*fact.phase,
        "fresh": fact.fresh,
        "path": path_name(fact.path.kind),
        "why_relayed": is_relayed.then(|| RelayFact::why_relayed(relay)),
        "addr": fact.path.addr.map(|addr| addr.to_string()),
        "rtt_us": fact.path.rtt.0,
        "models": fact.models,
        "streams": fact.streams,
        "dropped": fact.dropped,
        "accepting": fact.accepting.name(),
        "version": unless_empty(&fact.capabilities.app_version),
        "hardware": fact.capabilities.hardware,
        "features": fact.capabilities.features,
        "inputs": fact.capabilities.inputs,
        "outputs": fact.capabilities.outputs,
        "asr": fact.capabilities.asr,
        "diarize": fact.capabilities.diarize,
    })
}

fn unless_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

fn file_json(fact: &ModelFact) -> Value {
    let state = match fact.state {
        ModelState::Loading => "loading",
        ModelState::Loaded => "loaded",
        ModelState::Failed => "failed",
        ModelState::Unloaded => "unloaded",
    };
    json!({ "model": &*fact.name, "state": state, "text": &*fact.text })
}

fn device_json(id: DeviceId, fact: &DeviceFact, files: &[ModelFact]) -> Value {
    let said = |when: bool| fact.why_not.as_deref().filter(|_| when);
    json!({
        "device": id.0,
        "ready": fact.ready,
        "why_not": said(!fact.ready),
        "note": said(fact.ready),
        "models": fact.models.iter().map(|advert| &*advert.name).collect::<Vec<_>>(),
        "active": fact.load.active,
        "queued": fact.load.queued,
        "slots": fact.load.slots,
        "queue_max": fact.load.queue_max,
        "finished": fact.finished,
        "files": files.iter().map(file_json).collect::<Vec<_>>(),
    })
}

fn model_json(advert: &ModelAdvert) -> Value {
    json!({
        "id": &*advert.name,
        "digest": advert.model.to_string(),
        "context": advert.context,
        "family": unless_empty(&advert.lineage.family),
        "mode": unless_empty(&advert.lineage.mode),
        "inputs": advert.lineage.inputs(),
        "loaded": advert.compute.is_loaded(),
        "asleep": advert.compute.is_asleep(),
    })
}

fn actor_json((address, state): &(Address, ChildState)) -> Value {
    let (name, starts, why) = match state {
        ChildState::Running { starts } => ("running", Some(*starts), None),
        ChildState::Restarting { why, .. } => ("restarting", None, Some(&**why)),
        ChildState::Failed { why } => ("failed", None, Some(&**why)),
        ChildState::Gone => ("gone", None, None),
    };
    json!({
        "address": address.to_string(),
        "type": address.profile().kind,
        "branch": address.profile().supervisor.to_string(),
        "state": name,
        "starts": starts,
        "why": why,
    })
}
