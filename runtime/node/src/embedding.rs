//! What a node has when another program embeds it.

use crate::node::StartError;
use actor::runtime::Registry;
use driver_handle::Messenger;
use driver_store::random_bytes;
use messages::{ActorName, NetworkId, Ticket, app, roster};
use std::net::SocketAddr;

/// What the program has asked for.
#[derive(Debug)]
pub(crate) struct Embedding {
    pub(crate) api: Option<SocketAddr>,
    pub(crate) console: Option<SocketAddr>,
    pub(crate) network: Option<NetworkId>,
    pub(crate) registry: Registry,
}

/// The program's actors and its handle.
#[derive(Debug)]
pub(crate) struct Apps {
    pub(crate) network: NetworkId,
    pub(crate) registry: Registry,
    pub(crate) seeds: Vec<app::Seed>,
    pub(crate) messenger: Messenger,
}

impl Embedding {
    /// `tickets` are those of this start, and `rosters` all of the node's.
    pub(crate) fn apps(
        self,
        own: NetworkId,
        tickets: &[String],
        rosters: &[roster::Seed],
    ) -> Result<Apps, StartError> {
        let text = |error: &dyn std::fmt::Display| StartError::Config(error.to_string());
        let joined = Vec::from_iter(rosters.iter().map(|it| it.network).filter(|it| *it != own));
        let named = (self.network)
            .or_else(|| Some(Ticket::parse(tickets.last()?).ok()?.grant.grant.network()));
        let network = match (named, &joined[..]) {
            (Some(network), _) | (None, &[network]) => network,
            (None, []) => own,
            (None, _) => {
                let all = Vec::from_iter(joined.iter().map(ToString::to_string)).join(", ");
                let why = format!("this computer has joined {all}: choose one with `.network(…)`");
                return Err(text(&why));
            }
        };
        let handle = Registry::seed(ActorName::HANDLE, rosters, network);
        let handle =
            handle.map_err(|_| text(&format!("this computer has not joined {network}")))?;
        let mut seeds = (self.registry.seeds(rosters, network)).map_err(|it| text(&it))?;
        seeds.push(handle);
        let [a, b, c, d, e, f, g, h, ..] = random_bytes().map_err(|it| text(&it))?;
        Ok(Apps {
            network,
            registry: self.registry,
            seeds,
            messenger: Messenger::new(u64::from_le_bytes([a, b, c, d, e, f, g, h])),
        })
    }
}
