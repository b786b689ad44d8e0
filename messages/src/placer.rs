//! Messages to the placer, which decides the copies of models that this node keeps for a network.

use crate::downloader::{Failure, Served};
use crate::lender::Records;
use crate::library::Inventory;
use crate::limits::NAME_BYTES_MAX;
use crate::observer::{ModelUse, Snapshot};
use crate::{Budget, Label, ModelId, NetworkId, NetworkView, NodeId, Target, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The targets of one network. A computer's holdings for all of them fit in one record.
pub const TARGETS_MAX: usize = 48;
/// The downloads subfolder for placed copies. Cannot clash with an organisation's name.
pub const PLACED_FOLDER: &str = "_placed";
/// Where a copy stays until it is complete and verified. Scans for models skip it.
pub const STAGING_FOLDER: &str = "_staging";

/// The placer's startup parameters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The largest model file that fits in memory. `None` if the node cannot download models.
    pub holds: Option<u64>,
}

/// A message to the placer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the observer.
    Network(Box<NetworkView>),
    /// From a gossip store, once its network has a target: targets, holdings and offered models.
    Records(Box<Records>),
    /// From the lender.
    Terms { is_held: bool, sleeps: bool },
    /// From the library, on request and after each change.
    Inventory(Box<Inventory>),
    /// From the fetcher, after the command with this token.
    Listing(Token, Listing),
    /// From the downloader: an order has ended.
    Copied(CopyId, Result<(), Failure>),
}

/// A model that is placed for a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CopyId {
    pub network: NetworkId,
    pub model: ModelId,
}

impl CopyId {
    /// The name of its folder.
    #[must_use]
    pub fn folder(self) -> String {
        format!("{}-{}", self.network.short(), self.model)
    }

    /// The name of a file's folder, if the file is a placed copy.
    #[must_use]
    pub fn folder_of(path: &str) -> Option<&str> {
        let mut folders = path.rsplit(['/', '\\']).skip(1);
        let (folder, parent) = (folders.next()?, folders.next()?);
        let (_, model) = folder.split_once('-')?;
        (parent == PLACED_FOLDER && model.parse::<ModelId>().is_ok()).then_some(folder)
    }

    /// The model in a folder, if that was placed for `network`.
    #[must_use]
    pub fn model_in(folder: &str, network: NetworkId) -> Option<ModelId> {
        let (short, model) = folder.split_once('-')?;
        model.parse().ok().filter(|_| short == network.short())
    }
}

/// The networks that have placed a model here, by their short ids. Empty for the user's own model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedFor(Vec<String>);

impl PlacedFor {
    /// From the paths of all files of one model.
    pub fn of<'a>(paths: impl Iterator<Item = &'a str>) -> Self {
        let network = |path| Some(CopyId::folder_of(path)?.split_once('-')?.0.to_owned());
        Self(
            paths
                .map(network)
                .collect::<Option<_>>()
                .unwrap_or_default(),
        )
    }

    /// Whether members of this network may list, use and copy the model.
    #[must_use]
    pub fn allows(&self, network: NetworkId) -> bool {
        self.0.is_empty() || self.0.contains(&network.short())
    }
}

/// What is on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    pub folders: Vec<Folder>,
    /// What is at the paths that were asked for. The library may not have noticed a change yet.
    pub files: BTreeMap<String, Content>,
}

/// What is at a model's path now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// Nothing, or no whole model.
    Missing,
    /// Files that have not been hashed since their last change.
    Unread,
    Model(ModelId),
}

/// A copy's folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Folder {
    pub name: String,
    pub bytes: u64,
    /// False while it is in [`STAGING_FOLDER`].
    pub is_complete: bool,
}

/// Asks the downloader to copy a model from these members, and never from a hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub network: NetworkId,
    pub source: Served,
    /// What is left of the budget.
    pub bytes_max: u64,
}

impl Order {
    #[must_use]
    pub const fn copy(&self) -> CopyId {
        CopyId {
            network: self.network,
            model: self.source.model,
        }
    }
}

/// Why a computer with a budget takes no copy. Records encode it by index, so append new variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle {
    #[error("is offline or paused")]
    Away,
    #[error("has too little of its disk budget left")]
    NoRoom,
    #[error("has too little memory beside its own models")]
    NoMemory,
    #[error("could not write it; its disk may be full")]
    Disk,
    #[error("could not get it from a member; check `share-files` where the model is")]
    NoSource,
    #[error("received files that do not match the model; the source is damaged")]
    Damaged,
    #[error("has another model of this name")]
    NameTaken,
    #[error("has unloaded it, or cannot run it")]
    Unserved,
    #[error("has lost or deleted its copy, and takes a new one if the target is set again")]
    Deleted,
}

/// A placer's view of one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementFact {
    pub budget: Budget,
    /// The bytes of placed copies on this disk.
    pub used: u64,
    pub targets: Vec<TargetFact>,
}

/// How far a target is met.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetFact {
    pub model: ModelId,
    pub target: Target,
    /// The computers that serve it now.
    pub online: Vec<NodeId>,
    /// The computers whose copies are missing, but still count.
    pub away: Vec<NodeId>,
    /// The computers that are copying it, or are about to.
    pub fetching: Vec<NodeId>,
    /// The copies that no computer can take.
    pub unmet: u8,
    /// If there are such: why some of the computers with a budget cannot.
    pub obstacles: Vec<(NodeId, Obstacle)>,
}

/// The computers that serve one model: this one, connected ones, and those that can be woken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelCopies {
    pub model: ModelId,
    pub name: Label<NAME_BYTES_MAX>,
    /// The size of its weights, or 0 if it has no files that members could copy.
    pub bytes: u64,
    pub nodes: Vec<NodeId>,
}

impl ModelCopies {
    /// Counts by digest, because only equal files take over each other's answers.
    #[must_use]
    pub fn count(snapshot: &Snapshot) -> Vec<Self> {
        let mut all = BTreeMap::<ModelId, Self>::new();
        let mut add = |node: NodeId, it: &ModelUse| {
            let copies = all.entry(it.model).or_insert_with(|| Self {
                model: it.model,
                name: it.name.clone(),
                bytes: if it.is_upstream { 0 } else { it.file_bytes },
                nodes: Vec::new(),
            });
            copies.nodes.push(node);
        };
        if let Some(me) = snapshot.members().find_map(|(_, it)| it.members.first()) {
            let own = snapshot.devices().flat_map(|(_, it)| it.models.iter());
            own.for_each(|it| add(me.node, &it.into()));
        }
        for (_, node, peer) in snapshot.peers() {
            // A paused computer lists its models only in its inventory.
            if peer.is_active() && peer.fresh && !peer.models.is_empty() {
                peer.inventory.models.iter().for_each(|it| add(node, it));
            }
        }
        for sleeper in snapshot.sleepers().filter(|it| it.state.is_offered()) {
            sleeper.files.iter().for_each(|it| add(sleeper.node, it));
        }
        for copies in all.values_mut() {
            copies.nodes.sort_unstable();
            copies.nodes.dedup();
        }
        all.into_values().collect()
    }
}
