//! What the observer tells the actors that follow this node's networks.

use crate::{
    ActorName, Address, MemberFact, MembersFact, Message, NetworkId, app, lender, locator,
    splitter, stage_host, steward, waker,
};
use serde::{Deserialize, Serialize};

/// One network, as its roster and its gossip store have last reported it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkView {
    /// Which network.
    pub id: NetworkId,
    /// All of this node's networks, those whose rosters are still loading too. A follower's seed
    /// lacks the ones that were joined after the node's start.
    pub all: Vec<NetworkId>,
    /// Its members, this node first.
    pub members: MembersFact,
    /// This node's place in it.
    pub standing: Standing,
    /// What this node's user allows its members.
    pub sharing: Sharing,
}

/// A node's place in a network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Whether this node began it.
    pub is_own: bool,
    /// Whether it has a label, as the network of a community has.
    pub is_labelled: bool,
    /// Whether a member has refused this node's ticket.
    pub is_refused: bool,
    /// Whether a session is active.
    pub has_sessions: bool,
}

/// What a node's user allows the members of one network. A pause does not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharing {
    /// False with `accepting busy`.
    pub is_open: bool,
    /// The setting `share-files`.
    pub shares_files: bool,
    /// The setting `auto-gossip`.
    pub gossips: bool,
}

impl NetworkView {
    /// All members but this node.
    #[must_use]
    pub fn others(&self) -> &[MemberFact] {
        self.members.members.get(1..).unwrap_or_default()
    }

    /// A node that was refused looks for nobody and wakes nobody.
    fn into_places(self) -> Box<crate::lan::Places> {
        match self.standing.is_refused {
            true => Box::default(),
            false => self.members.places,
        }
    }
}

/// An actor that follows the networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Follower {
    /// It looks for helpers.
    Splitter,
    /// It serves the owners of split models.
    StageHost,
    /// It sees members take new tickets, and communities refuse this node.
    Steward,
    /// It tells the program that embeds the node when members come and go.
    Handle,
    /// It takes network-wide limits only from owners.
    Lender,
    /// An application actor that watches the members.
    App(ActorName),
    /// It ends grants with their memberships.
    Access,
    /// It wakes members.
    Waker,
    /// It looks for lost members.
    Locator,
}

impl Follower {
    /// Its address.
    #[must_use]
    pub const fn address(self) -> Address {
        match self {
            Self::Splitter => Address::Splitter,
            Self::StageHost => Address::StageHost,
            Self::Access => Address::Access,
            Self::Steward => Address::Steward,
            Self::Lender => Address::Lender,
            Self::Waker => Address::Waker,
            Self::Locator => Address::Locator,
            Self::Handle => Address::App(ActorName::HANDLE),
            Self::App(name) => Address::App(name),
        }
    }

    /// The message that gives it a view.
    #[must_use]
    pub fn message(self, view: NetworkView) -> Message {
        let view = Box::new(view);
        match self {
            Self::Splitter => Message::Splitter(splitter::Input::Network(view)),
            Self::StageHost => Message::StageHost(stage_host::Input::Network(view)),
            Self::Access => Message::Access(crate::access::Input::Network(view)),
            Self::Steward => Message::Steward(steward::Input::Network(view)),
            Self::Lender => Message::Lender(lender::Input::Network(view)),
            Self::Waker => Message::Waker(waker::Input::Network(view.id, view.into_places())),
            Self::Locator => Message::Locator(locator::Input::Network(view.id, view.into_places())),
            Self::Handle => Message::App(ActorName::HANDLE, app::Input::Network(view)),
            Self::App(name) => Message::App(name, app::Input::Network(view)),
        }
    }
}
