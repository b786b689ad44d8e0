//! Connects the management port to the rest of the node.

use driver_api::{Links, LocalNetwork, NodeAccess, NodeError};
use host::Clock;
use management::{Admins, Presence};
use messages::access::Grants;
use messages::catalog_publisher::Machine;
use messages::{NodeId, Wall};
use operations::{Node, PeerLinks, ask_chats, fetch_chats};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct LocalAccess {
    pub(crate) home: PathBuf,
    pub(crate) machine: Machine,
    /// Whether the node runs the actors for chats and files.
    pub(crate) has_apps: bool,
    pub(crate) node: Node,
    pub(crate) clock: Clock,
    pub(crate) presence: Arc<Presence>,
    pub(crate) links: PeerLinks,
    /// What starts an engine's process, which reads documents too.
    pub(crate) engine_command: Vec<String>,
}

fn about_chats(error: operations::Error) -> chats::Error {
    if let operations::Error::Chats(why) = error {
        return why;
    }
    chats::Error::Restarting
}

impl NodeAccess for LocalAccess {
    fn chats(&self, request: chats::Request) -> Option<Result<chats::Answer, chats::Error>> {
        (self.has_apps).then(|| ask_chats(&self.node, request).map_err(about_chats))
    }

    fn fetch_chats(&self, request: chats::Request) -> Result<(), chats::Error> {
        let progress = fetch_chats(&self.node, request).map_err(about_chats)?;
        progress.error.map_or(Ok(()), Err)
    }

    fn uploads(&self) -> Option<PathBuf> {
        (self.has_apps).then(|| crate::built_in::outgoing(&self.home))
    }

    fn document(&self, file: &[u8], most: usize) -> Result<(String, Vec<String>), NodeError> {
        Ok(models::read_document(&self.engine_command, file, most)?)
    }

    fn picture(&self, file: &[u8]) -> Result<Vec<u8>, NodeError> {
        Ok(models::convert_picture(&self.engine_command, file)?)
    }

    fn auto_networks(&self) -> Result<Vec<messages::NetworkId>, NodeError> {
        let config = &self.node.parts()?.networks.config;
        Ok(management::auto_networks(
            &config.database,
            config.own.id(),
        )?)
    }

    fn local_networks(&self) -> Vec<LocalNetwork> {
        let all = netdev::get_interfaces().into_iter();
        let up = all.filter(|it| it.is_up() && !it.is_loopback());
        let networks = up.flat_map(|interface| {
            let router = interface.gateway.map(|it| it.mac_addr.octets());
            let router = router.filter(|it| *it != [0; 6]);
            interface.ipv4.into_iter().map(move |net| LocalNetwork {
                address: net.addr(),
                prefix: net.prefix_len(),
                router,
            })
        });
        networks.filter(|it| !it.address.is_link_local()).collect()
    }

    fn read_visitors(&self) -> io::Result<Vec<u8>> {
        std::fs::read(self.home.join(platform::home::VISITORS))
    }

    fn write_visitors(&self, bytes: &[u8]) -> io::Result<()> {
        driver_store::replace(&self.home.join(platform::home::VISITORS), bytes)
    }

    fn is_restored(&self) -> bool {
        platform::home::is_restored(&self.home)
    }

    fn read_grants(&self) -> Result<Grants, NodeError> {
        Ok(Admins::read(&self.home)?.into_grants())
    }

    fn update_grants(&self, before: &Grants, after: Grants) -> bool {
        let updated = Admins::update(&self.home, before, after);
        updated
            .inspect_err(|error| tracing::debug!("the grants could not be updated: {error}"))
            .unwrap_or(false)
    }

    fn machine(&self) -> Machine {
        self.machine.clone()
    }

    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        self.presence.last_seen()
    }

    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)> {
        self.links.of(peers, self.clock.now().mono, &self.node)
    }
}
