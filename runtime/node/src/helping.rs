//! This node as a helper: what its user allows the split models of members.

use crate::duties::NodeDuties;
use crate::readiness::snapshot_of;
use crate::sharing::serves_members;
use driver_iroh::{StageHost, StageLink};
use driver_llama::{
    Borrower, Computer, Members, ModelFile, in_home, remove_stages_of, resolve, stage_owners,
};
use driver_store::Membership;
use messages::{ModelId, NetworkId, NodeId};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

/// A member that asks, and the networks that have admitted it.
struct Asking {
    node: Arc<NodeDuties>,
    peer: NodeId,
    networks: Vec<NetworkId>,
}

impl StageHost for NodeDuties {
    fn serve(
        self: Arc<Self>,
        peer: NodeId,
        networks: Vec<NetworkId>,
        link: StageLink,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let node = Arc::clone(&self);
        let asking = Arc::new(Asking {
            node,
            peer,
            networks,
        });
        Box::pin(async move { self.helping.serve(asking, link).await })
    }
}

impl Borrower for Asking {
    fn who(&self) -> NodeId {
        self.peer
    }

    fn limit(&self) -> Result<Option<u64>, String> {
        let is_served = |network: &NetworkId| serves_members(&self.node.database, *network);
        let terms = self.node.lending.terms();
        if terms.is_held || !self.networks.iter().any(is_served) {
            return Err("its user lends nothing at the moment".to_owned());
        }
        Ok(terms.memory)
    }

    fn computer(&self) -> Result<Computer, String> {
        let engines = self
            .node
            .models
            .as_ref()
            .filter(|_| driver_llama::HAS_LLAMA);
        engines
            .ok_or("it has no engine for models")?
            .partners
            .computer("")
    }

    fn model(&self, id: ModelId, name: &str) -> Option<ModelFile> {
        let home = &self.node.home;
        let named = in_home(name, home).into_iter();
        let named = named.filter_map(|path| resolve(&path.display().to_string(), home).ok());
        let mut all = self.node.model_file(id).into_iter().chain(named);
        all.find(|model| model.id() == id && model.unchanged().is_ok())
    }
}

/// Runs as long as the node.
pub(crate) async fn keep_removing_stages(node: Arc<NodeDuties>) {
    let mut shared = BTreeSet::new();
    loop {
        tokio::time::sleep(STAGES_POLL).await;
        let (node, mut known) = (Arc::clone(&node), shared.clone());
        let check = move || remove_stages_of_former_members(&node, &mut known).map(|()| known);
        if let Ok(Some(known)) = tokio::task::spawn_blocking(check).await {
            shared = known;
        }
    }
}

/// How soon a removed helper deletes its parts. Each poll of a helper takes a snapshot.
const STAGES_POLL: std::time::Duration = std::time::Duration::from_secs(2);

/// Deletes the parts of a model once its owner is out of a network that it shared with this node,
/// or this node is. `shared` holds those networks from one call to the next.
fn remove_stages_of_former_members(
    node: &NodeDuties,
    shared: &mut BTreeSet<(NodeId, NetworkId)>,
) -> Option<()> {
    let owners = Some(stage_owners(&node.home)).filter(|owners| !owners.is_empty())?;
    let (snapshot, joined) = (snapshot_of(&node.home)?, node.database.memberships().ok()?);
    let networks = joined
        .iter()
        .map(Membership::network)
        .chain([node.own.id()]);
    let mut members = BTreeSet::new();
    for id in networks {
        // A roster that is still loading has reported nothing.
        let (_, network) = snapshot.networks().find(|(of, _)| *of == id)?;
        let (_, fact) = snapshot.members().find(|(of, _)| *of == id)?;
        if network.refused.is_none() || network.is_duplicate() || network.active > 0 {
            let theirs = fact.members.iter().filter(|it| owners.contains(&it.node));
            members.extend(theirs.map(|member| (member.node, id)));
        }
    }
    for owner in owners {
        let has_left_one = shared.difference(&members).any(|(it, _)| *it == owner);
        if has_left_one || members.iter().all(|(it, _)| *it != owner) {
            remove_stages_of(&node.home, owner);
        }
    }
    *shared = members;
    Some(())
}
