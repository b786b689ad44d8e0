//! Running a model together: whom this node's user has agreed to, and who could take part.

use crate::wire::stage::Span;
use crate::{NetworkId, NodeId};
use serde::{Deserialize, Serialize};

/// The computers of a group: seven helpers, and three that stand by.
pub const NODES_MAX: usize = 10;

/// The user's consent that these computers compute a model, and so read its prompts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The model's name, or the repository from which it is to be downloaded.
    pub model: String,
    /// The only network in which the model is offered.
    pub network: NetworkId,
    /// The members that may help. No other one ever does.
    pub nodes: Vec<NodeId>,
    /// The largest file that they and this computer had room for then. It guides a download.
    pub holds: u64,
}

impl Group {
    /// Whether it was agreed for the model of this name, which came from this repository.
    #[must_use]
    pub fn is_for(&self, name: &str, repo: Option<&str>) -> bool {
        self.model == name || repo.is_some_and(|repo| self.is_for_repo(repo))
    }

    /// Whether it was agreed before a download from this repository.
    #[must_use]
    pub fn is_for_repo(&self, repo: &str) -> bool {
        self.model.eq_ignore_ascii_case(repo)
    }
}

/// What users ask of the splitter. It crosses the control socket, so new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Report the [`Overview`].
    Show,
    /// The same, and keep asking the members for their memory for a while.
    Survey,
    /// Replace the group, or end it.
    Agree(Option<Group>),
}

/// What a node knows of split models.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// Bytes that this computer has for a model.
    pub room: u64,
    /// Whether each connected member has been asked lately.
    pub is_complete: bool,
    /// What its user has agreed to.
    pub group: Option<Group>,
    /// The networks in which somebody lends memory, the preferred one first.
    pub pools: Vec<Pool>,
    /// What it computes for others.
    pub loans: Vec<Loan>,
}

/// The memory that the connected members of one network lend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// The network.
    pub network: NetworkId,
    /// Each of them with its bytes, the largest first.
    pub lenders: Vec<(NodeId, u64)>,
    /// This computer's oversized models that they have room for.
    pub models: Vec<String>,
}

/// A stage that this computer holds for a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The member.
    pub owner: NodeId,
    /// What that member calls the model.
    pub model: String,
    /// Its layers.
    pub span: Span,
    /// The memory that it takes.
    pub bytes: u64,
}
