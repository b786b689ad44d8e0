//! Test-only mesh operations.

use super::sealed;
use crate::event::NodeIndex;
use crate::mesh::Mesh;
use bytes::Bytes;
use kernel::{Effect, How, Source};
use messages::roster::Input as Roster;
use messages::{Address, Kind, Message, TicketKey};

impl Mesh {
    /// Stops an actor from outside its node.
    pub(crate) fn stop(&mut self, node: NodeIndex, who: Address, how: How) {
        let stop = vec![Effect::Stop(who, how)];
        self.world.apply(node, Source::World, stop);
    }

    /// Delivers the owner's revocation of a ticket as if forwarded by node 1. The forwarding node
    /// is not sent the revocation again.
    pub(crate) fn hear_revocation(&mut self, ticket: TicketKey) {
        let about = (Kind::REVOCATION, &*ticket.to_string());
        let record = self.written(self.id(0), about, Bytes::new());
        let revoked = Roster::Revoked {
            from: self.id(1),
            record: sealed(&self.world.nodes[0].signer.key, record).into(),
        };
        self.tell(0, Message::Roster(self.network, revoked));
    }
}
