//! This node as a helper: what its user allows the split models of members.

use crate::duties::NodeDuties;
use crate::sharing::serves_members;
use driver_iroh::{StageHost, StageLink};
use driver_llama::{Borrower, Computer, Members, ModelFile, in_home, resolve};
use host::Locked;
use messages::{ModelId, NetworkId, NodeId};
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
        if self.node.lender.is_held() || !self.networks.iter().any(is_served) {
            return Err("its user lends nothing at the moment".to_owned());
        }
        Ok(self.node.lender.lending.locked().rules.memory)
    }

    fn computer(&self) -> Result<Computer, String> {
        let engines = self
            .node
            .models
            .0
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
        let mut all = self.node.models.file(id).into_iter().chain(named);
        all.find(|model| model.id() == id && model.unchanged().is_ok())
    }
}
