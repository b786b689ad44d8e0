//! Starts the actors of a network, or starts them again with a new seed.

use crate::driver::Handler;
use host::Locked;
use kernel::{Child, Effect, Exit, How};
use messages::ports::management::Response;
use messages::roster::Input as Roster;
use messages::{Address, Message};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The actors that start as soon as their earlier incarnation is over.
pub(crate) type Joining = Arc<Mutex<BTreeMap<Address, Child>>>;

impl Handler {
    pub(crate) fn join(&self, ticket: &str) -> Result<Response, String> {
        let (network, children) = self.config.duties.join(ticket)?;
        // A node that is in the network already has a new credential for it.
        self.start_again(children);
        Ok(Response::Joined(network))
    }

    pub(crate) fn start_again(&self, children: impl IntoIterator<Item = Child>) {
        for child in children {
            let at = child.at;
            self.joining.locked().insert(at, child);
            self.port
                .post(vec![Effect::Stop(at, How::Drain), Effect::Watch(at)]);
        }
    }

    pub(crate) fn on_down(&self, who: Address, why: &Exit) {
        let child = self.joining.locked().remove(&who);
        if let Some(child) = child {
            let mut effects = vec![Effect::Start(Arc::new(child))];
            if let (Address::Roster(network), false) = (who, *why == Exit::NoActor) {
                effects.push(Effect::Tell(Message::Roster(network, Roster::Rejoined)));
            }
            self.port.post(effects);
        }
    }
}
