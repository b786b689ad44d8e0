//! What members serve, for programs that ask a Nostr relay for it.
//!
//! Nodes and other programs report it themselves. It is published in two forms, for programs of two
//! ages. What a node serves is listed for as long as the node is connected.

use super::events::{ClientId, Events};
use super::requests::Refusal;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use iroh_base::EndpointAddr;
use messages::{Name, NodeId};
use nostr::event::{Kind, Tag};
use nostr::key::PublicKey;
use nostr::types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// What a member serves, on all its machines.
const STATUS: Kind = Kind::Custom(30621);
/// What one node serves.
const OFFER: Kind = Kind::Custom(31990);

/// How long an offer is valid. It is signed again after half of that.
const LIFETIME: u64 = 900;
/// How long an ended offer is kept as such: subscribers learn of it at once.
const GONE_LIFETIME: u64 = 60;
/// How long a program's own report is valid: such programs repeat it each 15 s.
const REPORT_LIFETIME: u64 = 60;
/// The same for a node, which repeats it each minute or so.
const NODE_REPORT_LIFETIME: u64 = 180;
/// Machines of one member: those of a laboratory.
const MACHINES_MAX: usize = 32;
/// Models of a report, and characters of each text in it.
const MODELS_MAX: usize = 64;
const TEXT_MAX: usize = 256;
/// Characters of an address: a few relays and sockets.
pub(super) const ADDRESS_MAX: usize = 4_096;
/// Characters of the addresses that are published for one report.
const TARGETS_MAX: usize = 32 * 1_024;

/// What a machine reported of itself.
#[derive(Debug)]
pub(super) struct Report {
    at: Timestamp,
    by: ClientId,
    pub(super) address: String,
    /// The node at this address, if it is one that iroh reaches.
    pub(super) node: Option<NodeId>,
    /// Whether that node has been connected to the relay: then it serves for as long as it is.
    was_connected: bool,
    /// The names of its models, each with its tokens of context if they are known.
    models: BTreeMap<String, Option<u32>>,
    /// What the computer calls itself.
    name: Name,
    caps: Caps,
}

/// The fields of a report that are published. Others are ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    token: String,
    hosted_models: Vec<String>,
    serving_models: Vec<String>,
    context_tokens: BTreeMap<String, u32>,
    // Other programs may mean something else by these.
    name: Value,
    caps: Value,
}

/// The most that a node lends, as it says. Programs reject other fields.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Caps {
    #[serde(rename = "max_vram_mb", skip_serializing_if = "Option::is_none")]
    vram_mb: Option<u32>,
    #[serde(rename = "max_ram_mb", skip_serializing_if = "Option::is_none")]
    ram_mb: Option<u32>,
    #[serde(rename = "max_concurrency", skip_serializing_if = "Option::is_none")]
    concurrency: Option<u32>,
}

impl Report {
    /// Reads a report; nothing where it says that the machine stops.
    fn read(content: &str, now: Timestamp, by: ClientId) -> Result<Option<Self>, Refusal> {
        let read: Fields = serde_json::from_str(content)
            .map_err(|why| format!("invalid: no status report: {why}"))?;
        let address = read.token.trim().to_owned();
        let named = read.hosted_models.into_iter().chain(read.serving_models);
        let tokens = |name: &String| read.context_tokens.get(name).copied();
        let models = named.map(|name| (name.trim().to_owned(), tokens(&name)));
        let models: BTreeMap<String, Option<u32>> = models.collect();
        if models.len() > MODELS_MAX || models.keys().any(|name| name.len() > TEXT_MAX) {
            return Err("invalid: too many models, or a name is too long".into());
        }
        let node = node_at(&address);
        // A program's address is repeated for each model.
        let repeated = address.len() * models.len();
        if address.len() > ADDRESS_MAX || node.is_none() && repeated > TARGETS_MAX {
            return Err("invalid: the address is too long".into());
        }
        Ok((!address.is_empty()).then_some(Self {
            at: now,
            by,
            address,
            node,
            was_connected: false,
            name: Name::new(read.name.as_str().unwrap_or_default()),
            caps: Caps::deserialize(&read.caps).unwrap_or_default(),
            models,
        }))
    }
}

/// How programs that know iroh reach a node: through the relay, which admits only members.
pub(super) fn address_of(node: NodeId, relay: &str) -> String {
    let address = json!({ "id": HEXLOWER.encode(&node.0), "addrs": [{ "Relay": relay }] });
    BASE64URL_NOPAD.encode(address.to_string().as_bytes())
}

/// The node at an address, if it is one of iroh.
pub(super) fn node_at(address: &str) -> Option<NodeId> {
    let address = BASE64URL_NOPAD.decode(address.as_bytes()).ok()?;
    let address: EndpointAddr = serde_json::from_slice(&address).ok()?;
    Some(NodeId(*address.id.as_bytes()))
}

impl Events {
    /// The nodes of members that are connected to the relay.
    pub(crate) fn set_nodes(&mut self, now: Timestamp, nodes: BTreeMap<NodeId, PublicKey>) {
        self.nodes = nodes;
        self.publish_offers(now);
    }

    /// What a connected node calls itself, and the models that it serves to members.
    pub(super) fn served_by(&self, node: NodeId) -> (Name, Vec<String>) {
        let owner = self.nodes.get(&node).and_then(|by| self.members.get(by));
        let mut reports = owner.into_iter().flat_map(|member| &member.machines);
        let report = reports.find(|report| report.node == Some(node));
        let served = report.map(|it| (it.name.clone(), it.models.keys().cloned().collect()));
        served.unwrap_or_default()
    }

    /// A member reports what one of its machines serves.
    pub(super) fn report(
        &mut self,
        now: Timestamp,
        by: PublicKey,
        client: ClientId,
        content: &str,
    ) -> Result<(), Refusal> {
        let Some(member) = self.members.get_mut(&by) else {
            return Ok(());
        };
        let report = Report::read(content, now, client)?;
        let node = report.as_ref().and_then(|report| report.node);
        let mut stopped = Vec::new();
        member.machines.retain(|known| {
            let is_over = match &report {
                Some(report) => known.node == report.node,
                None => known.by == client,
            };
            stopped.extend(known.node.filter(|_| is_over));
            !is_over
        });
        if member.machines.len() >= MACHINES_MAX {
            return Err("error: at most 32 machines of one member: stop another one".into());
        }
        member.machines.extend(report);
        for node in stopped.into_iter().chain(node) {
            self.publish_offer(now, node);
        }
        self.publish_status(now, by);
        Ok(())
    }

    /// Whether a member's report is about a node of its own that is connected to the relay.
    fn is_of_node(&self, by: PublicKey, report: &Report) -> bool {
        report.node.and_then(|node| self.nodes.get(&node)) == Some(&by)
    }

    /// Forgets reports that were not repeated, and those of nodes that have left.
    fn forget_reports(&mut self, now: Timestamp) {
        let mut members = std::mem::take(&mut self.members);
        for (key, member) in &mut members {
            member.machines.retain_mut(|report| {
                let is_connected = self.is_of_node(*key, report);
                report.was_connected |= is_connected;
                let lifetime = match is_connected {
                    true => NODE_REPORT_LIFETIME,
                    false => REPORT_LIFETIME,
                };
                // A program may close its connection after each report; a node that does has
                // stopped.
                let is_there = !report.was_connected || self.clients.contains_key(&report.by);
                is_there && now <= report.at + lifetime
            });
        }
        self.members = members;
    }

    /// Publishes all offers that changed, or are about to expire.
    pub(super) fn publish_offers(&mut self, now: Timestamp) {
        self.forget_reports(now);
        let nodes: BTreeSet<NodeId> = self.nodes.keys().chain(&self.offered).copied().collect();
        for node in nodes {
            self.publish_offer(now, node);
        }
        let members: Vec<PublicKey> = self.members.keys().copied().collect();
        for key in members {
            self.publish_status(now, key);
        }
    }

    /// Publishes what a member serves, if that changed.
    fn publish_status(&mut self, now: Timestamp, by: PublicKey) {
        let reports = self.members.get(&by).into_iter();
        let reports: Vec<&Report> = reports.flat_map(|member| &member.machines).collect();
        let of_nodes = reports.iter().all(|report| self.is_of_node(by, report));
        let lifetime = if of_nodes { LIFETIME } else { REPORT_LIFETIME };
        let targets = reports.into_iter().flat_map(|report| {
            let own = report.node.filter(|_| self.is_of_node(by, report));
            // All of a node's addresses for each model would be long.
            let short = own.map(|node| address_of(node, &self.about.url));
            let address = short.unwrap_or_else(|| report.address.clone());
            let models = report.models.keys();
            models.map(move |model| (model.as_str(), address.clone()))
        });
        let targets: BTreeSet<(&str, String)> = targets.collect();
        let models: BTreeSet<&str> = targets.iter().map(|(model, _)| *model).collect();
        let target = |it: &(&str, String)| json!({ "modelId": it.0, "endpointAddr": it.1 });
        let dialect = self.about.dialect;
        let kind = dialect.name("mesh-status");
        let content = json!({
            "v": 1,
            "type": kind,
            "meshId": self.about.network,
            "meshName": self.about.name,
            "serveTargets": targets.iter().map(target).collect::<Vec<_>>(),
            "models": models.iter().map(|id| json!({ "id": id })).collect::<Vec<_>>(),
            "peerCount": 0,
        });
        let is_none = targets.is_empty();
        let tags = vec![
            Tag::identifier(dialect.name(&format!("relay-mesh:{by}"))),
            Tag::custom("k", [kind]),
        ];
        self.renew(now, STATUS, content, ("updatedAt", lifetime), is_none, tags);
    }

    /// Publishes what one node serves, if that changed.
    fn publish_offer(&mut self, now: Timestamp, node: NodeId) {
        // Programs know a node by its key in hexadecimal.
        let id = HEXLOWER.encode(&node.0);
        let owner = self.nodes.get(&node).and_then(|by| self.members.get(by));
        let reports = owner.into_iter().flat_map(|member| &member.machines);
        let mut its = reports.filter(|it| it.node == Some(node) && !it.models.is_empty());
        let content = its.next().map(|report| {
            let models = report.models.iter();
            let models = models.map(|(id, context)| json!({ "id": id, "context_tokens": context }));
            json!({
                "v": 1,
                "d_tag": id,
                "endpoint_id": id,
                "iroh_relay_url": self.about.url,
                "caps": report.caps,
                "models": models.collect::<Vec<_>>(),
            })
        });
        let is_none = content.is_none();
        match is_none {
            true if !self.offered.remove(&node) => return,
            true => {}
            false => drop(self.offered.insert(node)),
        }
        let tags = vec![Tag::identifier(id)];
        let content = content.unwrap_or(Value::Null);
        self.renew(now, OFFER, content, ("expires_at", LIFETIME), is_none, tags);
    }

    /// Publishes an event that ends after `lifetime`, unless the last one says the same for long
    /// enough. `time` is the field that says when.
    fn renew(
        &mut self,
        now: Timestamp,
        kind: Kind,
        mut content: Value,
        (time, lifetime): (&str, u64),
        is_none: bool,
        mut tags: Vec<Tag>,
    ) {
        let id = tags.first().and_then(Tag::content).unwrap_or_default();
        let last = self.store.latest(kind, id);
        let known = last.and_then(|last| serde_json::from_str::<Value>(&last.content).ok());
        let is_same = known.is_some_and(|mut known| {
            known.as_object_mut().map(|fields| fields.remove(time));
            known == content
        });
        let ends = last.and_then(|last| last.tags.expiration());
        let is_fresh = ends.is_some_and(|ends| ends > now + lifetime / 2);
        if is_same && (is_fresh || is_none) || is_none && last.is_none() {
            return;
        }
        let ends = now + if is_none { GONE_LIFETIME } else { lifetime };
        if let Some(fields) = content.as_object_mut() {
            let value = if kind == STATUS { now } else { ends };
            fields.insert(time.to_owned(), json!(value.as_secs()));
        }
        tags.push(Tag::expiration(ends));
        // An offer without content is withdrawn.
        let content = match content.is_null() {
            true => String::new(),
            false => content.to_string(),
        };
        self.publish(now, kind, &content, tags);
    }

    /// Somebody is no member any more.
    pub(super) fn withdraw(&mut self, now: Timestamp, key: PublicKey) {
        let its = self.nodes.extract_if(.., |_, by| *by == key);
        let its: Vec<NodeId> = its.map(|(node, _)| node).collect();
        for node in its {
            self.publish_offer(now, node);
        }
        self.publish_status(now, key);
    }
}
