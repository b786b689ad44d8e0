//! What the control driver needs of its node besides messages.

use kernel::Child;
use messages::activity::{LogLine, Page};
use messages::ports::management::{About, Kept, Response, Role, Secret};
use messages::wire::actors::Payload;
use messages::{ActorName, Name, NetworkId, NodeId};
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

/// The ticket that a community's relay may give.
pub type NewTicket<'a> = Pin<Box<dyn Future<Output = Option<String>> + Send + 'a>>;

/// An application actor's reply, or a sentence on why there is none.
pub type ActorReply<'a> = Pin<Box<dyn Future<Output = Result<Payload, String>> + Send + 'a>>;

/// What the socket cannot do by messages. Each error is a sentence for the user.
pub trait Duties: fmt::Debug + Send + Sync {
    /// Who answers.
    fn about(&self) -> About;
    /// Makes a membership durable; gives the network and the actors to start, in this order.
    fn join(&self, ticket: &str) -> Result<(NetworkId, [Child; 3]), String>;
    /// Asks the relay of a community for this node's ticket. Gives it if it is a new one.
    fn new_ticket(&self, _network: NetworkId) -> NewTicket<'_> {
        Box::pin(std::future::ready(None))
    }
    /// Gives the node other names; returns the actors to start again.
    fn rename(&self, computer: Name, person: Name) -> Result<Vec<Child>, String>;
    /// Notes relays that the node's own network gets, unless it has some that carry packets.
    fn add_relays(&self, relays: &[messages::Relay]);
    /// The key of a network, if this node has it.
    fn key_of(&self, network: NetworkId) -> Option<Secret>;
    /// Keeps the key of a network that this node has joined, durably.
    fn take_key(&self, key: &Secret) -> Result<(), String>;
    /// Writes the export of the database for the request with this number.
    fn export_state(&self, _number: u64) -> Result<(), String> {
        Err("this program does not support exporting its state".to_owned())
    }
    /// Measures this computer's speed, unless it is known. It blocks.
    fn measure(&self) {}
    /// Stops the node, after the answer.
    fn stop(&self);
    /// Lets guests on the local network chat; for no time: ends that.
    fn guests(&self, valid: Duration) -> Result<Response, String>;
    /// Makes a link that logs a browser in to the management port. It blocks.
    fn login_link(&self) -> Result<String, String>;
    /// What this node's user lets a peer do here. It blocks.
    fn role_of(&self, peer: NodeId) -> Option<Role>;
    /// Whether this node's user lets a peer manage it. It blocks.
    fn is_manager(&self, _peer: NodeId) -> bool {
        false
    }
    /// Lists who has access to this node, or ends the access with this id. It blocks.
    fn access(&self, _revoked: Option<&str>) -> Result<Response, String> {
        Err("This program does not offer that.".to_owned())
    }
    /// Carries out what a manager asks, and gives the answer as JSON. It blocks.
    fn manage(&self, _action: &messages::command::Manage) -> Result<String, String> {
        Err("This computer cannot be managed from another one.".to_owned())
    }
    /// Whether members of a network may copy the models of this node.
    fn shares_files(&self, network: NetworkId) -> Result<bool, String>;
    /// The networks to which requests for the model `auto` may go.
    fn auto_networks(&self) -> Result<Vec<NetworkId>, String> {
        Ok(Vec::new())
    }
    /// The networks in which the user has chosen this value of a setting.
    fn networks_with(
        &self,
        _chosen: &messages::gossip_store::Setting,
    ) -> std::io::Result<Vec<NetworkId>> {
        Ok(Vec::new())
    }
    /// Lists, gives or deletes conversations of the chat page.
    fn conversations(&self, what: &Kept) -> Result<Response, String>;
    /// The same for an operator, who does not see those that came from the user's other computers.
    fn conversations_for_operator(&self, what: &Kept) -> Result<Response, String> {
        self.conversations(what)
    }
    /// Asks one of the node's application actors.
    fn ask_actor(&self, _name: ActorName, _message: Payload) -> ActorReply<'_> {
        let why = "This program does not offer that.".to_owned();
        Box::pin(std::future::ready(Err(why)))
    }
    /// The lines of the node's log from this number on.
    fn log(&self, cursor: u64) -> Page<LogLine>;
}
