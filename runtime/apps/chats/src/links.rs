//! The links of a node that is not running.

use crate::NodeId;
use crate::group::Group;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The value under the key [`crate::GROUP`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SavedLinks(Group);

impl SavedLinks {
    /// The computers that are linked to `me`.
    #[must_use]
    pub fn computers(&self, me: NodeId) -> Vec<NodeId> {
        self.0.links(me).collect()
    }

    /// Ends a computer's link.
    pub fn unlink(&mut self, node: NodeId, unix_time: Duration) {
        self.0.unlink(node, unix_time);
    }
}
