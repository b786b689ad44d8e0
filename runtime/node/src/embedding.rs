//! A node's application actors: those of the program that embeds it, or else its own.

use crate::node::StartError;
use actor::Registration;
use actor::runtime::Registry;
use driver_handle::Messenger;
use driver_store::random_bytes;
use messages::{ActorName, NetworkId, Ticket, app, roster};
use std::net::SocketAddr;
use std::path::PathBuf;

/// What the program has asked for.
#[derive(Debug)]
pub(crate) struct Embedding {
    pub(crate) api: Option<SocketAddr>,
    pub(crate) console: Option<SocketAddr>,
    pub(crate) network: Option<NetworkId>,
    pub(crate) actors: Vec<Registration>,
    /// The folder for received files, if its actors use `actor::files`.
    pub(crate) files: Option<PathBuf>,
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
    /// Adds the actors behind the chat page, if a port serves it and the program leaves them room.
    pub(crate) fn add_turns(&mut self, page: &driver_page::WebPage) {
        let all = self
            .actors
            .iter()
            .cloned()
            .chain(page.turns().registrations());
        let all = Vec::from_iter(all);
        if self.api.or(self.console).is_some() && Registry::new(all.clone()).is_ok() {
            self.actors = all;
        }
    }

    /// `tickets` are those of this start, and `rosters` all of the node's.
    pub(crate) fn apps(
        self,
        own: NetworkId,
        tickets: &[String],
        rosters: &[roster::Seed],
    ) -> Result<Apps, StartError> {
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
        Apps::new(self.actors, network, rosters)
    }
}

impl Apps {
    /// How operations reach the actors, and their names.
    pub(crate) fn for_operations(&self) -> (Messenger, Vec<messages::ActorName>) {
        let actors = self.seeds.iter().filter(|it| !it.is_driver);
        (self.messenger.clone(), actors.map(|it| it.name).collect())
    }

    /// These actors, and a handle in this network.
    pub(crate) fn new(
        actors: Vec<Registration>,
        network: NetworkId,
        rosters: &[roster::Seed],
    ) -> Result<Self, StartError> {
        let registry = Registry::new(actors).map_err(|it| text(&it))?;
        let handle = Registry::seed(ActorName::HANDLE, rosters, network);
        let handle =
            handle.map_err(|_| text(&format!("this computer has not joined {network}")))?;
        let mut seeds = registry.seeds(rosters, network).map_err(|it| text(&it))?;
        seeds.push(handle);
        let [a, b, c, d, e, f, g, h, ..] = random_bytes().map_err(|it| text(&it))?;
        Ok(Self {
            network,
            registry,
            seeds,
            messenger: Messenger::new(u64::from_le_bytes([a, b, c, d, e, f, g, h])),
        })
    }
}

fn text(error: &dyn std::fmt::Display) -> StartError {
    StartError::Config(error.to_string())
}
