//! What a program does with the node that it has started.

use crate::events::Events;
use crate::node::{Node, StartError};
use actor::{Actor, ActorRef, Name, RegistrationError};
use driver_api::ChatStream;
use driver_handle::Messenger;
use messages::downloader::{self, Downloaded, Progress, Request};
use messages::{Chat, MemberFact, ModelAdvert, ModelError, NetworkId, NodeId};
use operations::{Invitation, Invite, Pause};
use std::time::Duration;

/// The exchange answers in its first steps, unless it cannot start.
const ATTACH_WAIT: Duration = Duration::from_secs(5);
/// How often a download's progress is read.
const PROGRESS_PAUSE: Duration = Duration::from_millis(200);

/// Why a node does not start, or does not do what its handle asks.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The actors cannot be registered.
    #[error(transparent)]
    Registration(#[from] RegistrationError),
    /// A command has failed. It has the code that the command line prints with `--json`.
    #[error(transparent)]
    Command(#[from] operations::Error),
    /// A request was refused or cut off.
    #[error(transparent)]
    Model(#[from] ModelError),
    /// A download has ended without its model.
    #[error(transparent)]
    Download(#[from] downloader::Failure),
}

/// A running node. Share it by reference or in an `Arc`, and end it with [`Self::stop`].
#[derive(Debug)]
pub struct Handle {
    node: Node,
    network: NetworkId,
    messenger: Messenger,
    _events: EndsEvents,
}

/// Ends the streams of events when the node is stopped or dropped.
#[derive(Debug)]
struct EndsEvents(Messenger);

impl Drop for EndsEvents {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Handle {
    pub(crate) async fn of(node: Node) -> Result<Self, Error> {
        let apps = node.services().apps.as_ref();
        let apps = apps.ok_or_else(|| StartError::Config("the node has no handle".to_owned()))?;
        let (network, messenger) = (apps.network, apps.messenger.clone());
        // `why_not_ready` names an exchange that does not run.
        let _ = tokio::time::timeout(ATTACH_WAIT, messenger.attached()).await;
        Ok(Self {
            node,
            network,
            _events: EndsEvents(messenger.clone()),
            messenger,
        })
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// The network of its members, invitations and actors. Models come from all of its networks.
    #[must_use]
    pub const fn network(&self) -> NetworkId {
        self.network
    }

    /// The node itself: its addresses, its readiness, and every command of the command line.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// Asks a model, on whichever node serves it best. It waits for a model that is loading. In the
    /// node's first ten seconds it also waits for a member that has the model.
    pub async fn chat(&self, chat: Chat) -> Result<ChatStream, ModelError> {
        self.node.services().running.front.chat(&chat).await
    }

    /// An embedding for each text, in order. It waits as [`Self::chat`] does.
    pub async fn embed(&self, model: &str, texts: &[&str]) -> Result<Vec<Vec<f32>>, ModelError> {
        self.node.services().running.front.embed(model, texts).await
    }

    /// The models that this node and its connected members serve now.
    #[must_use]
    pub fn models(&self) -> Vec<Model> {
        Model::all(&self.node.services().running.front)
    }

    /// The computers of the network, this one first.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let network = self.network;
        let network = self.command(move |it| it.network(network)).await?;
        Ok(network.fact.members.iter().map(Member::of).collect())
    }

    /// Invites a person into the network.
    pub async fn invite(&self, person: &str) -> Result<Invitation, Error> {
        let invite = Invite {
            network: Some(self.network.to_string()),
            person: Some(person.to_owned()),
            ..Invite::default()
        };
        Ok(self.command(move |it| it.run(invite)).await?.value)
    }

    /// Stops lending this computer's models, or lends them again. Actors go on.
    pub async fn pause(&self, paused: bool) -> Result<(), Error> {
        self.command(move |it| it.run(Pause { paused }))
            .await
            .map(drop)
    }

    /// Copies a model from a member, or downloads it from the hub. The node continues the download
    /// if this call is dropped, and after a restart.
    pub async fn pull(&self, model: &str) -> Result<Downloaded, Error> {
        self.pull_with(model, |_| {}).await
    }

    /// The same, with a call for its progress five times a second.
    pub async fn pull_with(
        &self,
        model: &str,
        mut progress: impl FnMut(&Progress),
    ) -> Result<Downloaded, Error> {
        let (front, model) = (&self.node.services().running.front, model.trim());
        let mut request = Request::Start(model.to_owned());
        loop {
            let all = front.downloads(request).await?.all;
            let status = all.into_iter().find(|it| it.asked == model);
            let status = status.ok_or(downloader::Failure::Interrupted)?;
            status.progress.iter().for_each(&mut progress);
            if let Some(end) = status.end {
                return Ok(end?);
            }
            request = Request::List;
            tokio::time::sleep(PROGRESS_PAUSE).await;
        }
    }

    /// The members, models and actors that are there now, and then each change.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(
            self.messenger.clone(),
            self.node.services().running.front.clone(),
        )
    }

    /// Sends an actor a message that expects no reply. A later loss is reported by
    /// [`actor::Event::SendFailed`] in [`Self::events`].
    pub fn tell<A: Actor>(
        &self,
        to: ActorRef<A>,
        message: &A::Message,
    ) -> Result<(), actor::Error> {
        self.messenger.tell(to, message)
    }

    /// Sends an actor a message, and waits for its reply.
    pub async fn ask<A: Actor>(
        &self,
        to: ActorRef<A>,
        message: &A::Message,
        timeout: Duration,
    ) -> Result<A::Reply, actor::Error> {
        self.messenger.ask(to, message, timeout).await
    }

    /// The actors of this name that can be reached now, on this node too.
    #[must_use]
    pub fn group<A>(&self, name: Name<A>) -> Vec<ActorRef<A>> {
        self.messenger.group(name)
    }

    /// Waits until an actor can be reached. The error says why it still cannot.
    pub async fn wait_for<A>(
        &self,
        to: ActorRef<A>,
        timeout: Duration,
    ) -> Result<(), actor::Error> {
        let mut events = self.events();
        let is_up = async {
            while self.messenger.check(to.id()).is_err() && events.next().await.is_some() {}
        };
        let _ = tokio::time::timeout(timeout, is_up).await;
        self.messenger.check(to.id())
    }

    /// Waits until an actor ends or its node is lost, and says which. It returns at once if the
    /// actor cannot be reached.
    pub async fn watch<A>(&self, actor: ActorRef<A>) -> actor::Error {
        self.messenger.watch(actor.id()).await
    }

    /// Waits until `mesh-node stop` asks this node to stop.
    pub async fn stop_asked(&self) {
        self.node.stop_asked().await;
    }

    /// Stops the node gracefully. Another one can start in its home at once.
    pub async fn stop(self) {
        self.node.stop().await;
    }

    async fn command<T: Send + 'static>(
        &self,
        run: impl FnOnce(&operations::Node) -> Result<T, operations::Error> + Send + 'static,
    ) -> Result<T, Error> {
        let node = self.node.operations();
        blocking(move || run(&node)).await
    }
}

/// Commands block, so they run beside the runtime's own threads.
pub(crate) async fn blocking<T: Send + 'static>(
    run: impl FnOnce() -> Result<T, operations::Error> + Send + 'static,
) -> Result<T, Error> {
    let ran = tokio::task::spawn_blocking(run).await;
    Ok(ran.map_err(|error| operations::Error::System(error.to_string()))??)
}

/// A model that can be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Model {
    /// Its name in requests.
    pub name: String,
    /// Tokens of context.
    pub context: u32,
    /// False for models that only embed, rank or transcribe.
    pub can_chat: bool,
}

impl Model {
    pub(crate) fn all(front: &driver_api::Front) -> Vec<Self> {
        let of = |advert: ModelAdvert| Self {
            name: advert.name.to_string(),
            context: advert.context,
            can_chat: advert.lineage.writes(),
        };
        front.listed_models().into_iter().map(of).collect()
    }
}

/// A computer of the network.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// The name in its ticket.
    pub person: String,
    /// What it calls itself.
    pub computer: String,
    /// Whether it is connected to this node, or is this node.
    pub is_online: bool,
}

impl Member {
    pub(crate) fn of(fact: &MemberFact) -> Self {
        Self {
            node: fact.node,
            person: fact.person.to_string(),
            computer: fact.computer.to_string(),
            is_online: fact.is_here,
        }
    }
}
