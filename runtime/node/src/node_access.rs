//! Connects the management port to the rest of the node.

use commands::Client;
use driver_api::{Links, LocalNetwork, Maintenance, NoAnswer, NodeAccess, NodeError};
use driver_control::{LocalClient, LocalError, Request, Response};
use host::Clock;
use management::{Admins, PeerLinks, Presence};
use messages::access::Grants;
use messages::catalog_publisher::Machine;
use messages::{NodeId, Wall};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct LocalAccess {
    pub(crate) home: PathBuf,
    pub(crate) machine: Machine,
    pub(crate) maintenance: Option<Arc<dyn Maintenance>>,
    pub(crate) control: LocalClient,
    /// Whether the node runs the actors for chats and files.
    pub(crate) has_apps: bool,
    pub(crate) commands: Client,
    pub(crate) clock: Clock,
    pub(crate) presence: Arc<Presence>,
    pub(crate) links: PeerLinks,
    /// What starts an engine's process, which reads documents too.
    pub(crate) engine_command: Vec<String>,
}

fn about_chats(error: commands::Error) -> chats::Error {
    if let commands::Error::Chats(why) = error {
        return why;
    }
    chats::Error::Restarting
}

impl NodeAccess for LocalAccess {
    fn chats(&self, request: chats::Request) -> Option<Result<chats::Answer, chats::Error>> {
        (self.has_apps).then(|| self.commands.ask_chats(request).map_err(about_chats))
    }

    fn fetch_chats(&self, request: chats::Request) -> Result<(), chats::Error> {
        let progress = self.commands.fetch_chats(request).map_err(about_chats)?;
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
        match self.ask(&Request::AutoNetworks) {
            Ok(Response::Networks(all)) => Ok(all),
            Ok(Response::Refused(why)) => Err(why.into()),
            Ok(_) | Err(_) => Err("A part of mesh-node is restarting. Try again.".into()),
        }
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

    fn maintenance(&self) -> Option<(&dyn Maintenance, &Path)> {
        Some((self.maintenance.as_deref()?, &self.home))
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
