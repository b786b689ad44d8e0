//! Network state that the observer sends to its subscribers.

use crate::{
    ActorName, Address, MemberFact, MembersFact, Message, NetworkId, app, lender, locator,
    splitter, stage_host, steward, waker,
};
use serde::{Deserialize, Serialize};

/// A network, as last reported by its roster and gossip store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkView {
    pub id: NetworkId,
    /// All of this node's networks, including those whose rosters are still loading. A follower's
    /// seed lacks networks joined after startup.
    pub all: Vec<NetworkId>,
    /// The members, with this node first.
    pub members: MembersFact,
    /// This node's status in the network.
    pub standing: Standing,
    /// What this node's user allows members to do.
    pub sharing: Sharing,
}

/// A node's status in a network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Whether this node created the network.
    pub is_own: bool,
    /// Whether the network has a label, as community networks do.
    pub is_labelled: bool,
    /// Whether a member has rejected this node's ticket.
    pub is_refused: bool,
    /// Whether any session is active.
    pub has_sessions: bool,
}

/// What a node's user allows one network's members to do. Unaffected by pausing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharing {
    /// False with `accepting busy`.
    pub is_open: bool,
    /// The `share-files` setting.
    pub shares_files: bool,
    /// The `auto-gossip` setting.
    pub gossips: bool,
    /// The `disk-budget` setting.
    pub budget: crate::Budget,
    pub suspended: Suspended,
}

/// The access that a backup has brought back, and that may have been revoked since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Suspended {
    #[default]
    Nothing,
    /// This computer's own choices, such as links and helpers. Only its user can confirm them.
    Own,
    /// Also the network's members and keys, which a sync with another owner brings up to date.
    All,
}

impl NetworkView {
    /// All members except this node.
    #[must_use]
    pub fn others(&self) -> &[MemberFact] {
        self.members.members.get(1..).unwrap_or_default()
    }

    /// Empty for a rejected node, which must not search for or wake members.
    fn into_places(self) -> Box<crate::lan::Places> {
        match self.standing.is_refused {
            true => Box::default(),
            false => self.members.places,
        }
    }
}

/// An actor that subscribes to network views.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Follower {
    /// Subscribes to find helpers.
    Splitter,
    /// Subscribes to serve the owners of split models.
    StageHost,
    /// Subscribes to detect when members accept new tickets or a community rejects this node.
    Steward,
    /// Notifies the embedding program when members connect and disconnect.
    Handle,
    /// Subscribes so that it accepts network-wide limits only from owners.
    Lender,
    /// An application actor that watches the members.
    App(ActorName),
    /// Subscribes to end grants when their memberships end.
    Access,
    /// Subscribes to wake members.
    Waker,
    /// Subscribes to search for lost members.
    Locator,
    /// Subscribes to learn the owners, the connected members and the disk budget.
    Placer,
}

impl Follower {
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
            Self::Placer => Address::Placer,
            Self::Handle => Address::App(ActorName::HANDLE),
            Self::App(name) => Address::App(name),
        }
    }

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
            Self::Placer => Message::Placer(crate::placer::Input::Network(view)),
            Self::Handle => Message::App(ActorName::HANDLE, app::Input::Network(view)),
            Self::App(name) => Message::App(name, app::Input::Network(view)),
        }
    }
}
