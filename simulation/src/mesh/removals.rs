//! Helpers for issuing tickets and removing members, as the commands do.

use super::Mesh;
use crate::event::NodeIndex;
use messages::ports::store::Asker;
use messages::roster::{self, AdminRequest, Offer};
use messages::steward::{Change, Input, Renewal};
use messages::{Label, List, Message, Name};

impl Mesh {
    pub(crate) fn ask_for_ticket(&mut self, node: NodeIndex) {
        let query = self.next_query();
        let request = AdminRequest::TicketNew {
            name: Label::truncated(&query.0.to_string()),
            expires: None,
            controls: false,
        };
        let input = roster::Input::Admin { query, request };
        self.tell(node, Message::Roster(self.network, input));
    }

    /// Issues new tickets to `keeps`, then revokes the ticket of `node`, acting as the owner.
    pub(crate) fn remove(&mut self, node: NodeIndex, keeps: &[NodeIndex]) {
        self.disturb();
        let renewal = |kept: &NodeIndex| Renewal {
            node: self.id(*kept),
            held: self.credential(self.id(*kept)).own_ticket(),
            person: Name::new("kept"),
            expires: None,
            offer: Offer::Replacement(self.id(*kept)),
        };
        let change = Change {
            network: self.network,
            renewals: List::truncated(keeps.iter().map(renewal)),
            revocations: List::truncated(self.credential(self.id(node)).own_ticket()),
        };
        self.renewed.extend(keeps);
        let input = Input::Change(self.next_query(), Box::new(change));
        self.tell(self.owner, Message::Steward(input));
    }

    /// The number of unfinished membership changes on a node's disk.
    pub(crate) fn unfinished_changes(&self, node: NodeIndex) -> usize {
        let disk = &self.world.nodes[node].disk;
        disk.load(Asker::Steward(self.network)).len()
    }
}
