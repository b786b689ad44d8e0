//! What the control socket asks of the node itself.

use crate::admins::Admins;
use crate::config::Called;
use crate::hardware::host_name;
use crate::keyring::{Keyring, OwnNetwork};
use crate::models::Models;
use crate::networks::{JoinError, close_community, membership_of};
use crate::nostr_keys::NostrKeys;
use crate::presence::Presence;
use crate::sharing::shares_files;
use data_encoding::HEXLOWER;
use driver_control::{About, Duties, Kept, Response, Role};
use driver_http::{Addresses, ApiKey, Front, Readiness, Whose};
use driver_store::lending::LendingFiles;
use driver_store::{Database, Membership, random_bytes};
use host::{Clock, Locked, LogTail};
use kernel::Child;
use messages::activity::{LogLine, Page};
use messages::catalog_publisher::Machine;
use messages::ports::management::Secret;
use messages::roster::Seed;
use messages::{DeviceId, List, ModelId, Name, Neighbourhood, NetworkId, NodeId, Relay};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

pub(crate) struct NodeDuties {
    pub(crate) me: NodeId,
    pub(crate) boot: u64,
    pub(crate) session_boot: u64,
    pub(crate) machine: Machine,
    pub(crate) devices: Vec<DeviceId>,
    pub(crate) neighbourhood: Neighbourhood,
    pub(crate) nostr: NostrKeys,
    pub(crate) database: Database,
    pub(crate) keys: Arc<Keyring>,
    pub(crate) own: OwnNetwork,
    /// The relays of the node's own network.
    pub(crate) relays: Mutex<Vec<Relay>>,
    pub(crate) called: Mutex<Called>,
    pub(crate) lending: LendingFiles,
    pub(crate) presence: Arc<Presence>,
    /// Whether it revokes the tickets of its own network that it does not know.
    pub(crate) revokes_unknown: bool,
    pub(crate) ready: Readiness,
    pub(crate) clock: Clock,
    pub(crate) stop: Notify,
    pub(crate) log: LogTail,
    pub(crate) home: PathBuf,
    pub(crate) front: Front,
    /// Nothing where it has no engine for model files.
    pub(crate) models: Option<Models>,
}

impl NodeDuties {
    /// The seeds of the rosters: the node's own network first.
    pub(crate) fn seeds(&self) -> Result<Vec<Seed>, driver_store::HomeError> {
        let mut own = self.own.membership(&self.called.locked().person);
        own.relays = List::truncated(self.relays.locked().clone());
        let joined = self.database.memberships()?.into_iter();
        let all = std::iter::once(own).chain(joined);
        Ok(all.map(|membership| self.seed(membership)).collect())
    }

    /// Whether one of its engines computes an answer.
    pub(crate) fn is_computing(&self) -> bool {
        self.models.iter().any(|it| it.engines.are_answering())
    }

    /// What its stage runner starts from.
    pub(crate) fn stages(&self) -> Arc<driver_llama::Stages> {
        let engines = self.models.as_ref().map(|it| Arc::clone(&it.engines));
        Arc::new(driver_llama::Stages::new(self.home.clone(), engines))
    }

    /// The files of a model that it serves.
    pub(crate) fn model_file(&self, id: ModelId) -> Option<driver_llama::ModelFile> {
        self.models.as_ref()?.engines.file(id)
    }

    fn seed(&self, membership: Membership) -> Seed {
        let computer = Some(self.called.locked().computer.clone());
        Seed {
            computer: computer
                .filter(|it| !it.is_empty())
                .unwrap_or_else(host_name),
            nostr: self.nostr.shown_in(&membership),
            network: membership.network(),
            me: self.me,
            boot: self.session_boot,
            owner: membership.owner,
            label: membership.label,
            name: membership.name,
            credential: membership.credential,
            contacts: membership.contacts,
            relays: membership.relays,
            neighbourhood: self.neighbourhood,
            revokes_unknown: self.revokes_unknown && membership.owner == self.me,
        }
    }
}

impl Duties for NodeDuties {
    fn about(&self) -> About {
        let addresses = self.front.addresses();
        let text = |at: fn(Addresses) -> SocketAddr| {
            addresses.map_or_else(String::new, |all| at(all).to_string())
        };
        About {
            node: self.me,
            boot: self.boot,
            version: self.machine.app_version.to_string(),
            api: text(|all| all.api),
            console: text(|all| all.console),
            why_not: self.ready.why_not(),
        }
    }

    fn join(&self, ticket: &str) -> Result<(NetworkId, [Child; 3]), String> {
        let wall = self.clock.now().wall;
        let membership = membership_of(ticket, self.me, wall).map_err(|error| error.to_string())?;
        let network = membership.network();
        if network == self.own.id() {
            return Err(JoinError::Own.to_string());
        }
        let stored = close_community(&self.database, ticket);
        let stored = stored.and_then(|()| self.database.join(&membership));
        stored.map_err(|error| error.to_string())?;
        let seed = self.seed(membership);
        let children = tree::network_children(seed, &self.devices, &self.machine);
        Ok((network, children))
    }

    fn rename(&self, computer: Name, person: Name) -> Result<Vec<Child>, String> {
        *self.called.locked() = Called { computer, person };
        let seeds = self.seeds().map_err(|error| error.to_string())?.into_iter();
        let roster = |seed| {
            let [.., roster] = tree::network_children(seed, &self.devices, &self.machine);
            roster
        };
        Ok(seeds.map(roster).collect())
    }

    fn add_relays(&self, relays: &[Relay]) {
        let mut own = self.relays.locked();
        if own.iter().all(Relay::is_nostr) {
            own.extend_from_slice(relays);
        }
    }

    fn key_of(&self, network: NetworkId) -> Option<Secret> {
        self.keys.secret_of(network).map(Secret)
    }

    fn take_key(&self, key: &Secret) -> Result<(), String> {
        let joined = self.database.memberships();
        let joined = joined.map_err(|error| error.to_string())?;
        self.keys.take(&self.home, &key.0, &joined)
    }

    fn export_state(&self, number: u64) -> Result<(), String> {
        let exported = driver_store::backup::export_running(&self.home, &self.database, number);
        exported.map_err(|error| error.to_string())
    }

    fn stop(&self) {
        self.stop.notify_one();
    }

    fn guests(&self, valid: Duration) -> Result<Response, String> {
        if valid.is_zero() {
            let were_there = self.front.dismiss().then_some(Response::Done);
            return were_there.ok_or_else(|| "there is no chat link to end".to_owned());
        }
        let key = secret()?;
        let port = self.front.invite(ApiKey::new(&key)?, valid)?;
        Ok(Response::Guests { port, key })
    }

    fn login_link(&self) -> Result<String, String> {
        self.front.login_link(&secret()?)
    }

    fn role_of(&self, peer: NodeId) -> Option<Role> {
        let admins = Admins::read(&self.home);
        // A file that cannot be read lets nobody in.
        let admins = admins.inspect_err(|error| tracing::warn!("{error}"));
        admins.ok()?.role(peer)
    }

    fn shares_files(&self, network: NetworkId) -> Result<bool, String> {
        shares_files(&self.database, network)
    }

    fn conversations(&self, what: &Kept) -> Result<Response, String> {
        let conversations = self.front.conversations();
        let conversations = conversations.ok_or("this node keeps no conversations")?;
        let failed = |error: std::io::Error| format!("conversations: {error}");
        let found = match what {
            Kept::List => Some(Response::Conversations(
                conversations.list(Whose::All).map_err(failed)?,
            )),
            Kept::Read(id) => conversations.read(Whose::All, id).map(Response::Turns),
            Kept::Delete(id) => {
                let is_gone = conversations.delete(Whose::All, id).map_err(failed)?;
                is_gone.then_some(Response::Done)
            }
        };
        found.ok_or_else(|| UNKNOWN.to_owned())
    }

    fn log(&self, cursor: u64) -> Page<LogLine> {
        self.log.after(cursor)
    }
}

/// The random part of a link.
fn secret() -> Result<String, String> {
    let bytes = random_bytes().map_err(|error| error.to_string())?;
    Ok(HEXLOWER.encode(&bytes[..16]))
}

const UNKNOWN: &str = "no conversation has this id: `mesh-node conversations list` shows the ids";

impl fmt::Debug for NodeDuties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeDuties({})", self.me)
    }
}
