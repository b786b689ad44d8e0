//! Who may see a turn, and whether its calls are the user's own. Nothing here widens during a turn.

use crate::writers::Writers;
use crate::{Place, Readers, Rights};
use actor::{Audience, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Trust {
    /// What the client's headers and the choice of one computer allow.
    limit: Audience,
    is_only_mine: bool,
    /// The computers that were the user's own throughout the turn, once that was read.
    mine: Option<BTreeSet<NodeId>>,
    /// Those that were unlinked meanwhile. A list that was being read may still have them.
    unlinked: BTreeSet<NodeId>,
    /// Who else may see the results, once a call may have run.
    pub(crate) readers: Option<Readers>,
    epoch: u64,
    /// Whether somebody else has seen the conversation's usual tenant, and its private one.
    exposed: [bool; 2],
    /// Which of the two it uses.
    is_private: bool,
    has_stored_system: bool,
}

impl Trust {
    pub(crate) const fn new(limit: Audience, (epoch, exposed): (u64, [bool; 2])) -> Self {
        Self {
            limit,
            is_only_mine: false,
            mine: None,
            unlinked: BTreeSet::new(),
            readers: None,
            epoch,
            exposed,
            is_private: false,
            has_stored_system: false,
        }
    }

    pub(crate) fn open(&mut self, readers: Option<Readers>, has_stored_system: bool) {
        (self.readers, self.has_stored_system) = (readers, has_stored_system);
    }

    pub(crate) const fn has_stored_system(&self) -> bool {
        self.has_stored_system
    }

    pub(crate) fn narrow(&mut self, place: Place) {
        match place {
            Place::Any => {}
            Place::Mine => self.is_only_mine = true,
            Place::Only(node) => _ = self.limit.narrow(&Audience::only([node])),
        }
    }

    pub(crate) fn review(&mut self, me: NodeId, rights: &Rights) {
        self.narrow(rights.place);
        if let Some(mine) = &mut self.mine {
            mine.retain(|it| rights.mine.as_ref().is_none_or(|now| now.contains(it)));
            return;
        }
        self.mine = Some(rights.mine.clone().unwrap_or_else(|| [me].into()));
        self.drop_unlinked(me);
        self.is_private = self.are_own(&self.chosen());
    }

    /// `me` stands for all others.
    pub(crate) fn unlink(&mut self, me: NodeId, node: NodeId) {
        self.unlinked.insert(node);
        self.drop_unlinked(me);
    }

    fn drop_unlinked(&mut self, me: NodeId) {
        let is_unlinked = |it: &NodeId| self.unlinked.contains(it) || self.unlinked.contains(&me);
        if let Some(mine) = &mut self.mine {
            mine.retain(|it| *it == me || !is_unlinked(it));
        }
    }

    pub(crate) fn are_own(&self, audience: &Audience) -> bool {
        (audience.computers()).is_some_and(|all| self.others(all).is_empty())
    }

    fn own(&self) -> impl Iterator<Item = NodeId> {
        self.mine.iter().flatten().copied()
    }

    /// Those of these computers that are not the user's own.
    fn others(&self, all: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        all - &self.own().collect()
    }

    fn chosen(&self) -> Audience {
        let mine = self.is_only_mine.then(|| Audience::only(self.own()));
        Audience::common(mine.iter().chain([&self.limit]))
    }

    pub(crate) fn audience(&self) -> Audience {
        let readers = self.readers.as_ref().map(|it| {
            let computers = Audience::only(self.own().chain(it.computers.iter().copied()));
            computers.with_upstreams_of(it.forwarders.iter().copied())
        });
        Audience::common(readers.iter().chain([&self.chosen()]))
    }

    /// What an approval of these writers' call lets see its result.
    pub(crate) fn named_in_approval(&self, writers: &Writers) -> Readers {
        Readers {
            computers: self.others(&writers.all),
            forwarders: writers.forwarders.clone(),
        }
    }

    /// The readers after one more call.
    pub(crate) fn readers_with(&self, named: Option<&Readers>) -> Readers {
        (named.cloned().unwrap_or_default()).within(self.readers.as_ref())
    }

    /// Whether results keep the turn from computers that the user's choice allows.
    pub(crate) fn withholds_results(&self) -> bool {
        self.audience().computers() != self.chosen().computers()
    }

    pub(crate) fn salt(&self) -> [u64; 2] {
        [self.epoch, self.is_private.into()]
    }

    /// Notes who has taken part. Returns which tenant is exposed, if it was not before.
    pub(crate) fn expose(&mut self, writers: &Writers) -> Option<bool> {
        let is_shared = self.named_in_approval(writers) != Readers::default();
        let exposed = &mut self.exposed[usize::from(self.is_private)];
        (is_shared && !std::mem::replace(exposed, true)).then_some(self.is_private)
    }

    /// Whether only the user's own computers and their caches have taken part.
    pub(crate) fn is_own(&self, writers: &Writers) -> bool {
        !self.exposed[usize::from(self.is_private)]
            && self.named_in_approval(writers) == Readers::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlink_holds_against_a_list_that_was_read_before_it() {
        let [me, tower, laptop] = [1, 2, 3].map(|it| NodeId([it; 32]));
        let mut trust = Trust::new(Audience::default(), (0, [false; 2]));
        trust.unlink(me, laptop);
        let rights = Rights {
            mine: Some([me, tower, laptop].into()),
            place: Place::Mine,
            ..Rights::default()
        };
        trust.review(me, &rights);
        assert_eq!(trust.audience(), Audience::only([me, tower]));
        trust.unlink(me, me);
        assert_eq!(trust.audience(), Audience::only([me]));
    }
}
