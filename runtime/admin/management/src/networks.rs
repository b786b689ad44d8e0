//! The networks of a running node, and the seeds from which their rosters start.

use crate::joining::{JoinError, membership_of, store_membership};
use crate::keyring::{Keyring, OwnNetwork};
use crate::nostr_keys::NostrKeys;
use driver_iroh::ask_to_enter;
use driver_store::{Database, HomeError, Membership};
use host::Locked;
use kernel::Signer;
use messages::roster::Seed;
use messages::{List, Name, Neighbourhood, NetworkId, Relay, Wall, Welcome};
use std::sync::{Arc, Mutex};

/// What members call a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Called {
    /// The computer; empty: its host name.
    pub computer: Name,
    /// Its user, in the network that it owns. In others, its tickets name the person.
    pub person: Name,
}

/// Why a running node has not joined a network.
#[derive(Debug, thiserror::Error)]
pub enum NotJoined {
    /// The ticket does not open it.
    #[error(transparent)]
    Ticket(#[from] JoinError),
    /// This home holds a revocation of the ticket.
    #[error("This invitation was revoked, so nothing was changed. Ask a member for a new one.")]
    Revoked,
    /// The link has closed, and this home has another ticket for its network.
    #[error("This invitation is more than a week old, so nothing was changed.")]
    Closed,
    /// The membership cannot be stored.
    #[error(transparent)]
    Home(#[from] HomeError),
}

/// What stays the same while a node runs.
#[derive(Debug)]
pub struct NetworksConfig {
    /// It holds the memberships.
    pub database: Database,
    /// The keys of the node and of its networks.
    pub keys: Arc<Keyring>,
    /// The keys for relays of Nostr.
    pub nostr: NostrKeys,
    /// The network that the node owns.
    pub own: OwnNetwork,
    /// The number by which peers tell this boot from earlier ones.
    pub boot: u64,
    /// How many sessions it keeps in each network.
    pub neighbourhood: Neighbourhood,
    /// Whether it revokes the tickets of its own network that it does not know.
    pub revokes_unknown: bool,
    /// The name of a computer whose user has given it none.
    pub host_name: Name,
}

/// The state of the control driver that outlives its incarnations. That driver is its one writer.
#[derive(Debug)]
pub struct Networks {
    /// What stays the same.
    pub config: NetworksConfig,
    /// The relays of the node's own network.
    relays: Mutex<Vec<Relay>>,
    called: Mutex<Called>,
}

impl Networks {
    /// The networks of a node that starts with these names, and with these relays for its own.
    #[must_use]
    pub const fn new(config: NetworksConfig, called: Called, relays: Vec<Relay>) -> Self {
        Self {
            config,
            relays: Mutex::new(relays),
            called: Mutex::new(called),
        }
    }

    /// The seeds of the rosters: the node's own network first.
    pub fn seeds(&self) -> Result<Vec<Seed>, HomeError> {
        let mut own = self.config.own.membership(&self.called.locked().person);
        own.relays = List::truncated(self.relays.locked().clone());
        let all = std::iter::once(own).chain(self.config.database.memberships()?);
        Ok(all.map(|membership| self.seed(membership)).collect())
    }

    fn seed(&self, membership: Membership) -> Seed {
        let (config, me) = (&self.config, self.config.keys.node());
        let computer = Some(self.called.locked().computer.clone()).filter(|it| !it.is_empty());
        Seed {
            computer: computer.unwrap_or_else(|| config.host_name.clone()),
            nostr: config.nostr.shown_in(&membership),
            network: membership.network(),
            me,
            boot: config.boot,
            owner: membership.owner,
            label: membership.label,
            name: membership.name,
            credential: membership.credential,
            contacts: membership.contacts,
            relays: membership.relays,
            neighbourhood: config.neighbourhood,
            revokes_unknown: config.revokes_unknown && membership.owner == me,
            has_actors: false,
        }
    }

    /// Stores the membership that a ticket gives, and returns the seed of its roster.
    ///
    /// # Errors
    /// The ticket opens no network to this node, or the membership cannot be stored.
    pub fn join(&self, ticket: &str, now: Wall) -> Result<Seed, NotJoined> {
        let (database, me) = (&self.config.database, self.config.keys.node());
        let membership = membership_of(ticket, me, now)?;
        if membership.network() == self.config.own.id() {
            return Err(JoinError::Own.into());
        }
        store_membership(database, ticket, &membership, now)?;
        Ok(self.seed(membership))
    }

    /// Later seeds have these names.
    pub fn rename(&self, called: Called) {
        *self.called.locked() = called;
    }

    /// Later seeds of the node's own network have these relays, unless some carry packets already.
    pub fn add_relays(&self, relays: &[Relay]) {
        let mut own = self.relays.locked();
        if !own.iter().any(Relay::is_carrier) {
            own.extend_from_slice(relays);
        }
    }

    /// Asks the relay of a community for this node's ticket. Returns it if it is a new one.
    pub async fn new_ticket(&self, network: NetworkId) -> Option<String> {
        let config = &self.config;
        let mut joined = config.database.memberships().ok()?.into_iter();
        let community = joined.find(|it| it.network() == network && !it.name.is_empty())?;
        let (relay, user) = (community.relays.first()?, config.nostr.quiet_user()?);
        let entrance = relay.entrance(config.keys.node());
        let who = user.authorization(&entrance).await?;
        let ticket = ask_to_enter(relay, config.keys.secret(), who).await.ok()?;
        let credential = Welcome::parse(&ticket)?.credential;
        // Another community at the same address is not for this node to join by itself.
        let is_same = credential.joined()?.grant.grant.network() == network;
        (is_same && credential != community.credential).then_some(ticket)
    }
}
