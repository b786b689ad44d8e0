//! The user's settings for the network, and what members gave this node since it joined: a renewed
//! credential and countersignatures. Stored together in one database row.

use crate::identity::Identity;
use crate::relays::RelayList;
use crate::tickets::Refusal;
use messages::roster::Choice;
use messages::{Countersignatures, Credential, Relay, Serves, Stamp, TicketKey, Title, Wall};
use serde::{Deserialize, Serialize};

/// The order of the fields is part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Choices {
    /// The time of the last change. When the local row and an export differ, the newer wins.
    changed: Stamp,
    title: Title,
    relays: RelayList,
    /// The ticket that this node joined with, and the credential that replaces it.
    renewed: Option<(Option<TicketKey>, Credential)>,
    countersignatures: Countersignatures,
}

impl Choices {
    pub(crate) const fn title(&self) -> &Title {
        &self.title
    }

    /// This user's title, unless another owner has set a newer one.
    pub(crate) const fn latest<'a>(&'a self, known: &'a Title) -> &'a Title {
        if self.title.chosen.0 > known.chosen.0 {
            return &self.title;
        }
        known
    }

    pub(crate) const fn relays(&self) -> &RelayList {
        &self.relays
    }

    /// The renewed credential for this ticket. Joining with a different ticket overrides it.
    pub(crate) fn in_place_of(&self, joined_by: Option<TicketKey>) -> Option<&Credential> {
        let (replaced, credential) = self.renewed.as_ref()?;
        (*replaced == joined_by).then_some(credential)
    }

    /// Returns a copy with a new credential.
    pub(crate) fn renewed(&self, now: Wall, joined_by: Option<TicketKey>, to: Credential) -> Self {
        Self {
            renewed: Some((joined_by, to)),
            ..self.changed_at(now)
        }
    }

    pub(crate) const fn countersignatures(&self) -> &Countersignatures {
        &self.countersignatures
    }

    /// Returns a copy with other countersignatures.
    pub(crate) fn countersigned(&self, now: Wall, countersignatures: Countersignatures) -> Self {
        Self {
            countersignatures,
            ..self.changed_at(now)
        }
    }

    /// Applies a user's change. `known` is the title that the owners have published.
    pub(crate) fn with(
        &self,
        node: &Identity,
        (now, known): (Wall, &Title),
        choice: Choice,
    ) -> Result<Self, Refusal> {
        let mut next = self.changed_at(now);
        match choice {
            Choice::Relays(relays) if may_name(&node.seed.credential, &relays) => {
                next.relays = relays;
            }
            Choice::Relays(_) => return Err(Refusal::MayNotNameRelays(node.founder)),
            _ if !node.is_owner() => return Err(Refusal::MayNotChoose(node.founder)),
            Choice::MembersInvite(is_on) => next.retitle(now, known).owners_invite_alone = !is_on,
            Choice::Name(name) => next.retitle(now, known).name = name,
        }
        Ok(next)
    }

    fn retitle(&mut self, now: Wall, known: &Title) -> &mut Title {
        self.title = self.latest(known).clone();
        // Another owner's clock may be ahead.
        self.title.chosen = Wall(now.0.max(self.title.chosen.0.saturating_add(1)));
        &mut self.title
    }

    fn changed_at(&self, now: Wall) -> Self {
        Self {
            changed: Stamp(now.0.max(self.changed.0.saturating_add(1))),
            ..self.clone()
        }
    }
}

/// Whether a member may add these relays. Owners may add any; invited controllers only public ones.
pub(crate) fn may_name(member: &Credential, relays: &[Relay]) -> bool {
    let is_invited = member.mark().is_invited();
    let is_public = |relay: &Relay| relay.serves == Serves::Anybody && relay.is_carrier();
    member.rank().is_owner()
        || is_invited && matches!(member, Credential::Controller(_)) && relays.iter().all(is_public)
}
