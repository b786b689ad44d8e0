//! What the steward is asked, and what it has this driver do.

use crate::driver::Handler;
use messages::ports::control::Answer;
use messages::steward::{self, Change, Error};
use messages::{Message, NetworkId, NodeId};

impl Handler {
    pub(crate) async fn change_members(&self, change: Box<Change>) -> steward::Answer {
        // The steward would wait for the roster of a network that does not exist. That of a known
        // network may be restarting.
        let mut actors = self.port.directory().addresses().into_iter();
        let branch = messages::Branch::Network(change.network);
        if !actors.any(|who| who.profile().supervisor == branch) {
            return Err(Error::NoNetwork);
        }
        let input = |query| Message::Steward(steward::Input::Change(query, change));
        match self.query(input).await {
            Ok(Answer::Steward(answer)) => *answer,
            Ok(_) | Err(_) => Err(Error::Timeout),
        }
    }

    pub(crate) async fn readmit(self, network: NetworkId) {
        if let Some(ticket) = self.config.duties.new_ticket(network).await
            && let Err(why) = self.join(&ticket)
        {
            tracing::warn!(
                "the new invitation for network {} cannot be used: {why}",
                network.short()
            );
        }
    }

    pub(crate) fn log_resumed(&self, network: NetworkId, error: Option<&Error>) {
        let network = self.port.directory().names().network(network);
        match error {
            None => tracing::warn!("network {network}: an interrupted change is now complete"),
            Some(why) => tracing::warn!("network {network}: an interrupted change failed: {why}"),
        }
    }

    pub(crate) fn log_without_ticket(&self, away: &[NodeId]) {
        let names = self.port.directory().names();
        for member in away.iter().map(|node| names.node(*node)) {
            tracing::warn!(
                "the membership of {member} was not renewed, so it may need a new invitation"
            );
        }
    }
}
