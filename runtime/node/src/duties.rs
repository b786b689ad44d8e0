//! What the control socket asks of the node itself.

use crate::admins::Admins;
use crate::loading::Models;
use crate::networks::{close_community, membership_of};
use crate::nostr_keys::NostrKeys;
use crate::sharing::shares_files;
use data_encoding::HEXLOWER;
use driver_control::{About, Duties, Kept, Response, Role};
use driver_http::{Addresses, ApiKey, Front, Readiness, Whose};
use driver_store::{Database, Membership, random_bytes};
use host::{Clock, LogTail};
use kernel::Child;
use messages::activity::{LogLine, Page};
use messages::catalog_publisher::Machine;
use messages::roster::Seed;
use messages::{DeviceId, Neighbourhood, NetworkId, NodeId};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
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
    /// Whether it revokes the tickets of its own network that it does not know.
    pub(crate) revokes_unknown: bool,
    pub(crate) ready: Readiness,
    pub(crate) clock: Clock,
    pub(crate) stop: Notify,
    pub(crate) log: LogTail,
    pub(crate) home: PathBuf,
    pub(crate) front: Front,
    pub(crate) models: Models,
}

impl NodeDuties {
    pub(crate) fn seed(&self, membership: Membership) -> Seed {
        Seed {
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
        let stored = close_community(&self.database, ticket);
        let stored = stored.and_then(|()| self.database.join(&membership));
        stored.map_err(|error| error.to_string())?;
        let seed = self.seed(membership);
        let children = tree::network_children(seed, &self.devices, &self.machine);
        Ok((network, children))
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

    fn has_model(&self, model: &str) -> bool {
        self.models.has(model)
    }

    fn want(&self, model: &str) -> Result<(), String> {
        self.models.want(model)
    }

    fn keep_loaded(&self, model: &str, time: Duration) {
        self.models.keep_loaded(model, time);
    }

    fn shares_files(&self, network: NetworkId) -> Result<bool, String> {
        shares_files(&self.database, network)
    }

    fn set_loaded(&self, model: &str, is_loaded: bool) -> Result<(), String> {
        self.models.set_loaded(model, is_loaded)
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
