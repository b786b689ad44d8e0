//! What the owner of a node lends.

use super::Mesh;
use crate::event::NodeIndex;
use lending::{Change, Limit, Rules};
use messages::lender::Input;
use messages::{Message, QueryId};

impl Mesh {
    /// The owner of a running node changes its rules.
    pub(crate) fn change_rules(&mut self, node: NodeIndex, changes: Vec<Change>) {
        let admin = Input::Admin {
            query: QueryId(u64::MAX),
            changes,
            saves_usage: false,
        };
        self.tell(node, Message::Lender(admin));
    }

    /// The owner pauses or resumes, as by `mesh-node pause` and `resume`.
    pub(crate) fn pause(&mut self, node: NodeIndex, is_paused: bool) {
        self.change_rules(node, vec![Change::Paused(is_paused)]);
    }

    /// The owner sets or removes the default limit on a person's requests in a day.
    pub(crate) fn limit(&mut self, node: NodeIndex, requests_per_day: Option<u64>) {
        let limit = Limit {
            requests_per_day,
            tokens_per_day: None,
        };
        self.change_rules(node, vec![Change::Everybody(limit)]);
    }

    /// Whether a node has no rules, neither stored nor waiting for a write.
    pub(crate) fn has_no_rules(&self, node: NodeIndex) -> bool {
        let is_saved = (self.boot(node)).is_none_or(|it| it.drivers.lending.unsaved.is_none());
        is_saved && self.world.nodes[node].disk.lending.rules == Rules::default()
    }
}
