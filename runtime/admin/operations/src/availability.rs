//! How many computers have each model, and the targets that keep it so.

use crate::node::now;
use crate::records::publish_once;
use crate::{Error, Network, Node, Outcome, composed, operations};
use messages::model_name::is_spelling_of;
use messages::observer::Snapshot;
use messages::placer::{ModelCopies, TARGETS_MAX, TargetFact};
use messages::{Budget, Micros, ModelId, Names, NetworkId, NodeId, Target, Wall};
use models::BUILTIN;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use split::size;
use std::time::Duration;

/// The placer reports a target within a fraction of a second.
const APPLY_WAIT: Duration = Duration::from_secs(5);
/// Beyond this, the other members' records of a computer expire.
const WAIT_SECS_MAX: u64 = 20 * 86_400;

operations! { node, asked;
    /// Read how many computers have each model.
    task "availability" ReadAvailability {} -> Availability, Owner
        => node.snapshot().map(|it| Availability::of(&it.snapshot));
    /// Set how many copies of a model a network keeps. Only its owners can.
    task "keep" Keep {
        /// Its name, or its digest.
        model: String,
        /// The number of computers. 0 ends the target.
        copies: u8,
        /// The network's name or id, if there are several.
        network: Option<String>,
        /// How long a computer may be gone before its copy is replaced.
        grace_secs: Option<u64>,
        /// The same for a computer that is paused or can be woken.
        sleep_limit_secs: Option<u64>,
    } -> ModelAvailability, Owner => keep(node, &asked);
}

/// The copies of all models.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Availability {
    /// One entry for each digest.
    pub models: Vec<ModelAvailability>,
    /// This computer's disk budgets.
    pub budgets: Vec<DiskBudget>,
}

/// The copies of one model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelAvailability {
    /// Its name.
    pub name: String,
    /// What identifies it.
    pub digest: String,
    /// The ids of the computers that serve it, or can be woken for it.
    pub computers: Vec<String>,
    /// Whether an answer can continue when one of them is lost.
    pub survives_loss: bool,
    /// Whether it has files that members can copy.
    pub can_copy: bool,
    /// The number of copies that an owner has asked for.
    pub target: Option<u8>,
    /// Whether no computer can take a missing copy.
    pub is_unmet: bool,
    /// Where it is, in words.
    pub summary: String,
    /// What is being done about its target, or why that cannot be met.
    pub progress: Option<String>,
}

/// The disk space that this computer gives a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DiskBudget {
    /// The network's id.
    pub network: String,
    /// The budget.
    pub bytes: u64,
    /// The size of the placed copies. It exceeds a lowered budget until they are replaced.
    pub used: u64,
}

impl Availability {
    /// Reads it from a node's status.
    #[must_use]
    pub fn of(snapshot: &Snapshot) -> Self {
        let (names, mut all) = (snapshot.names(), snapshot.copies().to_vec());
        let targets = snapshot.placements().flat_map(|(_, it)| &it.targets);
        let targets = Vec::from_iter(targets.filter(|it| it.target.copies > 0));
        for it in &targets {
            if all.iter().all(|copies| copies.model != it.model) {
                all.push(copies_of(it));
            }
        }
        let row = |copies: &ModelCopies| {
            let target = targets.iter().find(|it| it.model == copies.model);
            ModelAvailability::new(copies, target.copied(), snapshot, &names)
        };
        let mut models = Vec::from_iter(all.iter().map(row));
        models.sort_by(|one, other| one.name.cmp(&other.name));
        let budget = |(network, it): (NetworkId, &messages::placer::PlacementFact)| DiskBudget {
            network: network.to_string(),
            bytes: it.budget.bytes,
            used: it.used,
        };
        let budgets = snapshot.placements().map(budget).collect();
        Self { models, budgets }
    }
}

impl ModelAvailability {
    fn new(
        copies: &ModelCopies,
        target: Option<&TargetFact>,
        snapshot: &Snapshot,
        names: &Names,
    ) -> Self {
        let mut nodes = copies.nodes.clone();
        // In a large network, the placer also knows of computers without a session. Of the others,
        // the status knows sooner.
        let me = snapshot.members().filter_map(|(_, it)| it.members.first());
        let peers = snapshot.peers().map(|(_, node, _)| node);
        let near = Vec::from_iter(peers.chain(me.map(|it| it.node)));
        let online = target.into_iter().flat_map(|it| &it.online);
        nodes.extend(online.filter(|it| !copies.nodes.contains(it) && !near.contains(it)));
        let summary = match nodes.len() {
            0 => "On no computer that is online".to_owned(),
            1 => format!("Only on {}", listed(&nodes, names)),
            count => format!("On {count} computers, so it survives the loss of one"),
        };
        Self {
            name: copies.name.to_string(),
            digest: copies.model.to_string(),
            computers: nodes.iter().map(NodeId::to_string).collect(),
            survives_loss: nodes.len() > 1,
            can_copy: can_copy(copies),
            target: target.map(|it| it.target.copies),
            is_unmet: target.is_some_and(|it| it.unmet > 0),
            summary,
            progress: target.map(|it| progress(it, names)),
        }
    }
}

fn copies_of(it: &TargetFact) -> ModelCopies {
    ModelCopies {
        model: it.model,
        name: it.target.name.clone(),
        bytes: it.target.bytes,
        nodes: Vec::new(),
    }
}

fn can_copy(it: &ModelCopies) -> bool {
    it.bytes > 0 && &*it.name != BUILTIN
}

fn listed(nodes: &[NodeId], names: &Names) -> String {
    Vec::from_iter(nodes.iter().map(|it| names.node(*it))).join(", ")
}

fn progress(it: &TargetFact, names: &Names) -> String {
    let count = |copies: u8| format!("{copies} {}", if copies == 1 { "copy" } else { "copies" });
    let mut parts = vec![format!("The network keeps {}.", count(it.target.copies))];
    if !it.fetching.is_empty() {
        parts.push(format!("Copying to {}.", listed(&it.fetching, names)));
    }
    if !it.away.is_empty() {
        parts.push(format!(
            "Waiting for {} to return.",
            listed(&it.away, names)
        ));
    }
    if it.unmet > 0 {
        let reasons = it.obstacles.iter();
        let reasons = reasons.map(|(node, why)| format!("{} {why}", names.node(*node)));
        let why = if it.online.is_empty() {
            "no computer that has the model is online".to_owned()
        } else if it.obstacles.is_empty() {
            format!(
                "no further computer has a disk budget. It needs {}",
                size(it.target.bytes)
            )
        } else {
            Vec::from_iter(reasons).join(", and ")
        };
        parts.push(format!("{} cannot be made: {why}.", count(it.unmet)));
    }
    parts.join(" ")
}

fn targets_in(snapshot: &Snapshot, network: NetworkId) -> &[TargetFact] {
    let found = snapshot.placements().find(|(id, _)| *id == network);
    found.map_or(&[], |(_, it)| &it.targets)
}

/// Finds a model among a network's targets and the models that its members serve.
fn find(snapshot: &Snapshot, network: &Network, text: &str) -> Result<ModelCopies, Error> {
    let is_member = |node: &NodeId| network.fact.members.iter().any(|it| it.node == *node);
    let served = snapshot.copies().iter();
    let mut all = Vec::from_iter(served.filter(|it| it.nodes.iter().any(is_member)).cloned());
    let targets = targets_in(snapshot, network.id).iter();
    all.extend(targets.filter(|it| it.target.copies > 0).map(copies_of));
    // Requests tell two models of one name apart by this suffix.
    let listed = snapshot
        .models()
        .find(|it| it.name.contains('@') && is_spelling_of(text, &it.name));
    let id = listed
        .map(|it| it.model)
        .or_else(|| text.to_lowercase().parse::<ModelId>().ok());
    all.retain(|it| id.map_or_else(|| is_spelling_of(text, &it.name), |id| id == it.model));
    all.sort_by_key(|it| it.model);
    all.dedup_by_key(|it| it.model);
    match &all[..] {
        [one] if can_copy(one) => Ok(one.clone()),
        [one] => Err(Error::Refused(format!(
            "{} cannot be copied: it is built in, or another program serves it.",
            one.name
        ))),
        [] => Err(Error::NotServed {
            text: text.to_owned(),
            network: network.name().to_string(),
        }),
        _ => Err(Error::AmbiguousModel {
            text: text.to_owned(),
            digests: all.iter().map(|it| it.model.to_string()).collect(),
        }),
    }
}

/// Sets how many copies of a model a network keeps. Only its owners can.
pub(crate) fn keep(node: &Node, asked: &Keep) -> Result<Outcome<ModelAvailability>, Error> {
    (asked
        .network
        .as_deref()
        .map(|it| node.ensure_one_network(it)))
    .transpose()?;
    let network = node.meant_network(asked.network.as_deref())?;
    let (snapshot, refuse) = (node.snapshot()?.snapshot, |why| Err(Error::Refused(why)));
    if !network.me.rank.is_owner() {
        let name = network.name();
        return refuse(format!("Only an owner of {name} can choose what it keeps."));
    }
    let copies = find(&snapshot, &network, composed(&asked.model).trim())?;
    let (model, all) = (copies.model, targets_in(&snapshot, network.id));
    let others = all
        .iter()
        .filter(|it| it.target.copies > 0 && it.model != model);
    let waits = [asked.grace_secs, asked.sleep_limit_secs].into_iter();
    if asked.copies > 0 && others.count() >= TARGETS_MAX {
        return refuse(format!("A network can keep at most {TARGETS_MAX} models."));
    } else if waits.flatten().any(|it| !(1..=WAIT_SECS_MAX).contains(&it)) {
        return refuse("Use a time between one second and 20 days.".to_owned());
    }
    let before = all.iter().find(|it| it.model == model).map(|it| &it.target);
    let defaults = (Target::GRACE, Target::SLEEP_LIMIT);
    let (grace, sleep_limit) = before.map_or(defaults, |it| (it.grace, it.sleep_limit));
    let target = Target {
        // Another owner's clock may be ahead.
        chosen: now().max(Wall(before.map_or(0, |it| it.chosen.0.saturating_add(1)))),
        copies: asked.copies,
        name: copies.name.clone(),
        bytes: copies.bytes,
        grace: asked.grace_secs.map_or(grace, Micros::from_secs),
        sleep_limit: asked
            .sleep_limit_secs
            .map_or(sleep_limit, Micros::from_secs),
    };
    publish_once(node, network.id, target.fact(model))?;
    // Until the members have answered with their budgets, the target looks unmet.
    node.wait(APPLY_WAIT, |_, snapshot| {
        let mut all = targets_in(snapshot, network.id).iter();
        all.any(|it| it.target == target && it.unmet == 0)
            .then_some(())
    })?;
    let snapshot = node.snapshot()?.snapshot;
    let mut all = targets_in(&snapshot, network.id).iter();
    let fact = all.find(|it| it.target == target && asked.copies > 0);
    Ok(Outcome::new(ModelAvailability::new(
        &copies,
        fact,
        &snapshot,
        &snapshot.names(),
    )))
}

/// The budget for a size such as `50GiB`, or for `off`. It includes this computer's speed.
pub(crate) fn budget_of(node: &Node, value: &str) -> Result<Budget, Error> {
    if value.trim().eq_ignore_ascii_case("off") || value == "0" {
        return Ok(Budget::default());
    }
    let bytes = crate::bytes_of(value).filter(|it| *it >= 1 << 20);
    let bytes = bytes.ok_or_else(|| Error::InvalidSetting(String::new()))?;
    let speeds = node.speeds().unwrap_or_default();
    let speed = u32::try_from(speeds.processor.max(speeds.gpu) / 1_000_000);
    Ok(Budget {
        bytes,
        speed: speed.unwrap_or(u32::MAX),
    })
}

/// A network's budget on this computer, in words.
pub(crate) fn budget_in(node: &Node, network: NetworkId) -> Result<String, Error> {
    let snapshot = node.snapshot()?.snapshot;
    let fact = snapshot.placements().find(|(id, _)| *id == network);
    Ok(
        match fact.map_or((0, 0), |(_, it)| (it.budget.bytes, it.used)) {
            (0, 0) => "off".to_owned(),
            (0, used) => format!("off, {} still used", size(used)),
            (bytes, used) => format!("{}, {} used", size(bytes), size(used)),
        },
    )
}
