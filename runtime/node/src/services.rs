//! What the control socket asks of the node itself.

use crate::embedding::Apps;
use crate::models::Models;
use data_encoding::HEXLOWER;
use driver_api::{Addresses, ApiKey, Front, Readiness};
use driver_control::{About, ActorReply, Duties, Kept, NewTicket, Response, Role};
use driver_page::{ChatError, WebPage, Whose};
use driver_store::lending::LendingFiles;
use driver_store::{Database, random_bytes};
use host::{Clock, LogTail};
use kernel::Child;
use management::{Admins, Called, Networks, SharedFiles, shares_files};
use messages::access::Answer;
use messages::activity::{LogLine, Page};
use messages::catalog_publisher::Machine;
use messages::ports::management::{RESPONSE_BYTES_MAX, Secret};
use messages::wire::actors::Payload;
use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{ActorName, DeviceId, Name, NetworkId, NodeId, Relay, Turn};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The parts of a node that outlive its drivers. It passes each call on to the part that owns it.
pub(crate) struct NodeServices {
    pub(crate) me: NodeId,
    pub(crate) boot: u64,
    pub(crate) machine: Machine,
    pub(crate) devices: Vec<DeviceId>,
    pub(crate) networks: Networks,
    pub(crate) lending: LendingFiles,
    pub(crate) ready: Readiness,
    pub(crate) clock: Clock,
    pub(crate) stop: Notify,
    pub(crate) log: LogTail,
    pub(crate) home: PathBuf,
    pub(crate) front: Front,
    pub(crate) page: WebPage,
    pub(crate) commands: commands::Client,
    /// Nothing where it has no engine for model files.
    pub(crate) models: Option<Models>,
    /// Nothing for the node of a community.
    pub(crate) apps: Option<Apps>,
    /// The files that actors have shared with members.
    pub(crate) shares: Arc<driver_files::Shares>,
}

impl NodeServices {
    pub(crate) const fn database(&self) -> &Database {
        &self.networks.config.database
    }

    pub(crate) fn app_seeds(&self) -> &[messages::app::Seed] {
        self.apps.as_ref().map_or(&[], |apps| &apps.seeds)
    }

    /// Whether one of its engines computes an answer.
    pub(crate) fn is_computing(&self) -> bool {
        self.models.iter().any(|it| it.engines.are_answering())
    }

    fn conversations_of(&self, whose: Whose<'_>, what: &Kept) -> Result<Response, String> {
        let kept = self.page.conversations();
        let kept = kept.ok_or("This computer does not save conversations.")?;
        let found = match what {
            Kept::List => kept.list(whose).map(Response::Conversations),
            Kept::Overview => kept
                .overview(whose)
                .map(|all| Response::Overview(serde_json::json!(all).to_string())),
            Kept::Read(id) => kept.open(whose, id).map(|it| Response::Turns(it.turns())),
            Kept::ReadFrom { id, skip, others } => kept.open(whose, id).map(|it| match others {
                true => page(it.others().into_iter().map(|(.., turn)| turn), *skip),
                false => page(it.turns().into_iter(), *skip),
            }),
            Kept::CallsFrom { id, skip, others } => kept.open(whose, id).map(|chat| {
                let all = match others {
                    true => chat
                        .others()
                        .into_iter()
                        .map(|(id, _, it)| (id, it))
                        .collect(),
                    false => Vec::from_iter(chat.ids().into_iter().zip(chat.turns())),
                };
                let calls = all.into_iter().map(|(id, turn)| {
                    let rounds = chat.notes(id).and_then(|it| it.get("rounds"));
                    let content = rounds.map(ToString::to_string).unwrap_or_default();
                    Turn { content, ..turn }
                });
                page(calls, *skip)
            }),
            Kept::Delete(id) => kept.delete(whose, id).map(|()| {
                if kept.is_unsaved() {
                    Response::Unsaved
                } else {
                    Response::Done
                }
            }),
            Kept::SetFolder(id, name) => kept.set_folder(whose, id, name).map(|()| Response::Done),
        };
        found.map_err(|why| {
            if why == ChatError::ABSENT {
                UNKNOWN.to_owned()
            } else {
                why.to_string()
            }
        })
    }

    /// The grants that are in force. There are none while the actor for access is down, or until
    /// the user has confirmed a restore.
    fn admins(&self) -> Admins {
        if self.front.config().node.is_restored() {
            return Admins::default();
        }
        // A restart drops the questions that are under way.
        let read = || wait(self.front.read_access());
        read()
            .or_else(|_| read())
            .map(|it| it.grants.clone().into())
            .unwrap_or_default()
    }

    /// What its stage runner starts from.
    pub(crate) fn stages(&self) -> Arc<driver_engine::Stages> {
        let engines = self.models.as_ref().map(|it| Arc::clone(&it.engines));
        Arc::new(driver_engine::Stages::new(self.home.clone(), engines))
    }
}

impl driver_iroh::Library for NodeServices {
    fn answer(&self, networks: &[NetworkId], question: FileQuestion) -> FileAnswer {
        let files = SharedFiles {
            database: self.database(),
            lending: &self.lending,
            engines: self.models.as_ref().map(|it| &*it.engines),
        };
        files.answer(networks, question)
    }

    fn answer_shared(&self, peer: NodeId, question: FileQuestion) -> Option<FileAnswer> {
        self.shares.answer(peer, question)
    }

    fn is_answering(&self) -> bool {
        self.is_computing()
    }
}

impl Duties for NodeServices {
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
        let seed = self.networks.join(ticket, self.clock.now().wall);
        let seed = seed.map_err(|error| error.to_string())?;
        let network = seed.network;
        let children = tree::network_children(seed, &self.devices, &self.machine, self.app_seeds());
        Ok((network, children))
    }

    fn new_ticket(&self, network: NetworkId) -> NewTicket<'_> {
        Box::pin(self.networks.new_ticket(network))
    }

    fn rename(&self, computer: Name, person: Name) -> Result<Vec<Child>, String> {
        self.networks.rename(Called { computer, person });
        let seeds = self
            .networks
            .seeds()
            .map_err(|error| error.to_string())?
            .into_iter();
        let roster = |seed| {
            let [.., roster] =
                tree::network_children(seed, &self.devices, &self.machine, self.app_seeds());
            roster
        };
        Ok(seeds.map(roster).collect())
    }

    fn add_relays(&self, relays: &[Relay]) {
        self.networks.add_relays(relays);
    }

    fn key_of(&self, network: NetworkId) -> Option<Secret> {
        self.networks.config.keys.secret_of(network).map(Secret)
    }

    fn take_key(&self, key: &Secret) -> Result<(), String> {
        let joined = self.database().memberships();
        let joined = joined.map_err(|error| error.to_string())?;
        let taken = self.networks.config.keys.take(&self.home, &key.0, &joined);
        taken.map_err(|error| error.to_string())
    }

    fn export_state(&self, number: u64) -> Result<(), String> {
        let exported = driver_store::backup::export_running(&self.home, self.database(), number);
        exported.map_err(|error| error.to_string())
    }

    fn measure(&self) {
        drop(self.commands.measure());
    }

    fn stop(&self) {
        self.stop.notify_one();
    }

    fn guests(&self, valid: Duration) -> Result<Response, String> {
        if valid.is_zero() {
            let were_there = wait(self.front.dismiss())?.then_some(Response::Done);
            return were_there.ok_or_else(|| "There is no chat link to end.".to_owned());
        }
        let key = secret()?;
        let port = wait(self.front.invite(ApiKey::new(&key)?, valid))?;
        Ok(match self.front.public_url() {
            Some(url) => Response::Link(format!("{url}/chat#{key}")),
            None => Response::Guests { port, key },
        })
    }

    fn login_link(&self) -> Result<String, String> {
        Ok(wait(self.front.login_link(&secret()?))?)
    }

    fn role_of(&self, peer: NodeId) -> Option<Role> {
        self.admins().role(peer)
    }

    fn is_manager(&self, peer: NodeId) -> bool {
        self.admins().is_manager(peer)
    }

    fn access(&self, revoked: Option<&str>) -> Result<Response, String> {
        let text = |error: commands::Error| error.to_string();
        let Some(id) = revoked else {
            let can_link = self
                .front
                .config()
                .node
                .chats(chats::Request::IsSaved)
                .is_some();
            let table = wait(self.front.read_access())?;
            return self
                .commands
                .access_rows(&table, can_link, Some(self.database()))
                .map(Response::Access)
                .map_err(text);
        };
        let is_unsaved = match commands::logout_of(id) {
            Some(request) => matches!(wait(self.front.ask_access(request))?, Answer::Unsaved(_)),
            None => self.commands.revoke_access(id).map_err(text)?.is_unsaved,
        };
        Ok(if is_unsaved {
            Response::Unsaved
        } else {
            Response::Done
        })
    }

    fn manage(&self, action: &messages::command::Manage) -> Result<String, String> {
        crate::managed::run(&self.commands, &self.front, action).map(|json| json.to_string())
    }

    fn auto_networks(&self) -> Result<Vec<NetworkId>, String> {
        let own = self.networks.config.own.id();
        management::auto_networks(self.database(), own).map_err(|error| error.to_string())
    }

    fn networks_with(
        &self,
        chosen: &messages::gossip_store::Setting,
    ) -> std::io::Result<Vec<NetworkId>> {
        let own = self.networks.config.own.id();
        management::networks_with(self.database(), own, chosen).map_err(std::io::Error::other)
    }

    fn shares_files(&self, network: NetworkId) -> Result<bool, String> {
        shares_files(self.database(), network).map_err(|error| error.to_string())
    }

    fn conversations(&self, what: &Kept) -> Result<Response, String> {
        self.conversations_of(Whose::All, what)
    }

    fn conversations_for_operator(&self, what: &Kept) -> Result<Response, String> {
        self.conversations_of(Whose::BegunHere, what)
    }

    fn ask_actor(&self, name: ActorName, message: Payload) -> ActorReply<'_> {
        Box::pin(async move {
            let apps = self.apps.as_ref();
            let apps =
                apps.filter(|apps| apps.seeds.iter().any(|it| it.name == name && !it.is_driver));
            let messenger = &apps.ok_or("This program does not offer that.")?.messenger;
            let to = actor::ActorId {
                node: self.me,
                name,
            };
            let _ = tokio::time::timeout(ATTACH_WAIT, messenger.attached()).await;
            let reply = messenger.ask_encoded(to, message, ACTOR_WAIT).await;
            reply
                .map_err(|_| "A part of mesh-node is restarting. Try again in a moment.".to_owned())
        })
    }

    fn log(&self, cursor: u64) -> Page<LogLine> {
        self.log.after(cursor)
    }
}

/// Waits for an actor, on a blocking thread of the node's runtime.
fn wait<T>(answer: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(answer)
}

/// The next messages that fit into an answer, and at least one.
fn page(turns: impl Iterator<Item = Turn>, skip: u32) -> Response {
    let mut bytes = 0;
    let fits = |it: &Turn| {
        let is_first = bytes == 0;
        bytes += size_of::<Turn>() + it.content.len() + it.by.len();
        is_first || bytes < RESPONSE_BYTES_MAX
    };
    Response::Turns(turns.skip(skip as usize).take_while(fits).collect())
}

/// The random part of a link.
fn secret() -> Result<String, String> {
    let bytes = random_bytes().map_err(|error| error.to_string())?;
    Ok(HEXLOWER.encode(&bytes[..16]))
}

/// The wait for the handle to learn of the actors, just after the start.
const ATTACH_WAIT: Duration = Duration::from_secs(2);
/// The wait for an application actor, which may ask another computer. A command waits longer.
const ACTOR_WAIT: Duration = Duration::from_secs(15);

const UNKNOWN: &str = "No conversation has this id. `mesh-node conversations list` shows the ids.";

impl fmt::Debug for NodeServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeServices({})", self.me)
    }
}
