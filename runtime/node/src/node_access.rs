//! Connects the management port to the rest of the node.

use commands::Client;
use driver_control::{LocalClient, LocalError, Request, Response};
use driver_http::{CommandError, Links, NoAnswer, NodeAccess};
use host::Clock;
use management::{PeerLinks, Presence};
use messages::command::Command;
use messages::{NodeId, Wall};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct LocalAccess {
    pub(crate) control: LocalClient,
    pub(crate) commands: Client,
    pub(crate) clock: Clock,
    pub(crate) presence: Arc<Presence>,
    pub(crate) links: PeerLinks,
    /// What starts an engine's process, which reads documents too.
    pub(crate) engine_command: Vec<String>,
}

impl NodeAccess for LocalAccess {
    fn run(&self, command: &Command) -> Result<serde_json::Value, CommandError> {
        self.commands.run(command).map_err(|error| CommandError {
            code: error.code(),
            message: error.to_string(),
        })
    }

    fn document(&self, file: &[u8], most: usize) -> Result<(String, Vec<String>), String> {
        driver_llama::read_document(&self.engine_command, file, most)
    }

    fn addresses(&self) -> Vec<IpAddr> {
        driver_iroh::local_addresses()
            .into_iter()
            .map(IpAddr::from)
            .collect()
    }

    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        self.presence.last_seen()
    }

    fn ask(&self, request: &Request) -> Result<Response, NoAnswer> {
        self.control.ask(request).map_err(|error| match error {
            LocalError::Closed => NoAnswer::Closed,
            LocalError::Lost => NoAnswer::Lost,
        })
    }

    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)> {
        self.links.of(peers, self.clock.now().mono, &self.control)
    }
}
