//! An answer that moves to another computer is still one request, and the last one that a limit
//! allows must finish.
//!
//! The asker's word is not enough for that. Another person's computer, which has counted the
//! request, lists the answer as unfinished in its signed record. Each computer continues it once.

use super::NetworkWide;
use crate::{Day, Limit};
use messages::lender::{AnswerId, Milestone};
use messages::{List, Name, NetworkId, NodeId, SharedUsage};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// More than the answers of one person that move to one computer in a day. Further ones count
/// again, so a member who lists answers falsely for another gives only so many away.
const CLAIMED_MAX: usize = 64;

/// One day's state in one network.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Continuations {
    /// The answers that this computer has begun and not finished, oldest first.
    unfinished: BTreeMap<Name, Vec<AnswerId>>,
    /// The answers of other computers that this one has admitted.
    claimed: BTreeMap<Name, BTreeSet<AnswerId>>,
}

impl Continuations {
    /// Takes what an earlier incarnation has published. Its askers may still look for a provider.
    pub(super) fn restore(&mut self, person: Name, unfinished: &[AnswerId]) {
        (self.unfinished.entry(person)).or_insert_with(|| unfinished.to_vec());
    }

    pub(super) fn unfinished(
        &self,
        person: &Name,
    ) -> List<AnswerId, { SharedUsage::UNFINISHED_MAX }> {
        List::truncated(self.unfinished.get(person).into_iter().flatten().copied())
    }
}

impl NetworkWide {
    /// Whether another computer has counted this answer and not finished it. It is true only once,
    /// unless the claim is released.
    pub fn claim(&mut self, id: NetworkId, person: &Name, today: Day, answer: AnswerId) -> bool {
        let Some(network) = self.networks.get_mut(&id) else {
            return false;
        };
        network.turn_to(today);
        let mut records = network.usage.get(person).into_iter().flatten();
        let is_listed = records.any(|(author, usage)| {
            let own = network.own_account(*author, &self.invitees);
            let account = own.as_ref().or_else(|| network.persons.get(author));
            let is_witness = account.is_some_and(|it| it != person);
            is_witness
                && Some(*author) != network.me
                && usage.day == today
                && usage.unfinished.contains(&answer)
        });
        is_listed && {
            let claimed = network
                .continuations
                .claimed
                .entry(person.clone())
                .or_default();
            claimed.len() < CLAIMED_MAX && claimed.insert(answer)
        }
    }

    /// Sets whose computer each member of a network is.
    pub fn set_persons(&mut self, id: NetworkId, persons: BTreeMap<NodeId, Name>) {
        self.networks.entry(id).or_default().persons = persons;
    }

    /// The job that has claimed an answer did not begin.
    pub fn release(&mut self, id: NetworkId, person: &Name, answer: AnswerId) {
        let network = self.networks.get_mut(&id);
        if let Some(claimed) = network.and_then(|it| it.continuations.claimed.get_mut(person)) {
            claimed.remove(&answer);
        }
    }

    /// Notes how far an answer of this computer is.
    pub fn note(&mut self, id: NetworkId, person: Name, milestone: Milestone) {
        let Some(network) = self.networks.get_mut(&id) else {
            return;
        };
        let person = network.place_of(person);
        network.is_changed |= network.limit_of(&person) != Limit::default();
        let unfinished = network.continuations.unfinished.entry(person).or_default();
        let (Milestone::Begun(answer) | Milestone::Finished(answer)) = milestone else {
            return;
        };
        unfinished.retain(|it| *it != answer);
        if matches!(milestone, Milestone::Begun(_)) {
            unfinished.push(answer);
            unfinished.drain(..unfinished.len().saturating_sub(SharedUsage::UNFINISHED_MAX));
        }
    }
}
