//! Running a model together: the computers that the user has approved, and the candidates.

use crate::wire::stage::Span;
use crate::{NetworkId, NodeId};
use serde::{Deserialize, Serialize};

/// Maximum group size: seven helpers and three standbys.
pub const NODES_MAX: usize = 10;

/// The user's consent for these computers to run a model, and therefore to see its prompts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The model's name, or the repository to download it from.
    pub model: String,
    /// The only network in which the model is offered.
    pub network: NetworkId,
    /// The only members that may be helpers.
    pub nodes: Vec<NodeId>,
    /// The largest model file that fitted the group when it was formed. Guides the download.
    pub holds: u64,
    /// The membership of each, once seen. A new invitation does not make it a helper again.
    #[serde(default = "crate::Tenures::unknown")]
    pub tenures: crate::Tenures,
}

impl Group {
    /// Whether the group is for this model, matched by name or repository.
    #[must_use]
    pub fn is_for(&self, name: &str, repo: Option<&str>) -> bool {
        self.model == name || repo.is_some_and(|repo| self.is_for_repo(repo))
    }

    /// Whether the group was formed for a download from this repository. A download that started
    /// earlier may have chosen the MTP files.
    #[must_use]
    pub fn is_for_repo(&self, repo: &str) -> bool {
        let with_mtp =
            crate::model_name::HubName::parse(&self.model, "").and_then(|it| it.with_mtp());
        self.model.eq_ignore_ascii_case(repo)
            || with_mtp.is_some_and(|it| it.repo.eq_ignore_ascii_case(repo))
    }
}

/// A user request to the splitter. Sent over the control socket, so append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Report the [`Overview`].
    Show,
    /// Like `Show`, and also poll members for their available memory for a while.
    Survey,
    /// Replace or dissolve the group.
    Agree(Option<Group>),
}

/// A node's view of split models.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// Bytes available for a model on this computer.
    pub room: u64,
    /// Whether every connected member was queried recently.
    pub is_complete: bool,
    /// The group that the user has approved.
    pub group: Option<Group>,
    /// The networks in which members lend memory, preferred network first.
    pub pools: Vec<Pool>,
    /// The stages hosted for other members.
    pub loans: Vec<Loan>,
}

/// The memory lent by the connected members of one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    pub network: NetworkId,
    /// Each lender with the bytes it offers, largest first.
    pub lenders: Vec<(NodeId, u64)>,
    /// Local models that are too large for this computer but fit with the pool.
    pub models: Vec<String>,
}

/// A stage that this computer hosts for a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    pub owner: NodeId,
    /// The member's name for the model.
    pub model: String,
    pub span: Span,
    /// The stage's memory use.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_covers_the_mtp_files_of_its_repository() {
        let group = Group {
            tenures: Default::default(),
            model: "unsloth/Qwen3.5-9B-GGUF".to_owned(),
            network: NetworkId([0; 32]),
            nodes: Vec::new(),
            holds: 0,
        };
        assert!(group.is_for_repo("unsloth/Qwen3.5-9B-MTP-GGUF"));
        assert!(!group.is_for_repo("unsloth/Qwen3.5-4B-MTP-GGUF"));
    }
}
