//! Fair queueing of the jobs that wait for a slot.

use messages::{Digest, Job, JobId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// A job's person, computer and key. Slots are shared level by level, so nobody gains from having
/// more computers or keys.
pub(crate) type Party = [Digest; 3];

pub(crate) fn party_of(job: &Job) -> Party {
    let origin = Digest(job.id.origin.0);
    [job.options.person.unwrap_or(origin), origin, job.tenant]
}

/// Waiting jobs, oldest first. The caller bounds the length.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    jobs: VecDeque<Box<Job>>,
    /// The round-robin position below each prefix of a party.
    served_last: BTreeMap<Vec<Digest>, Digest>,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(crate) fn origins(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.jobs.iter().map(|job| job.id.origin)
    }

    fn parties(&self) -> impl Iterator<Item = Party> + '_ {
        self.jobs.iter().map(|job| party_of(job))
    }

    pub(crate) fn push(&mut self, job: Box<Job>) {
        self.jobs.push_back(job);
    }

    /// Pops the oldest job of the party with the fewest running jobs. Equal parties take turns.
    pub(crate) fn pop(&mut self, running: impl Iterator<Item = Party> + Clone) -> Option<Box<Job>> {
        let mut chosen = Vec::new();
        for level in 0..Party::default().len() {
            let waiting = self.parties().filter(|it| it.starts_with(&chosen));
            let mut held = BTreeMap::from_iter(waiting.map(|it| (it[level], 0_usize)));
            if held.len() > 1 {
                for party in running.clone().filter(|it| it.starts_with(&chosen)) {
                    held.entry(party[level]).and_modify(|slots| *slots += 1);
                }
            }
            let last = self.served_last.get(&chosen).copied();
            let rank = |(who, slots): &(Digest, usize)| (*slots, Some(*who) <= last);
            let (next, _) = held.into_iter().min_by_key(rank)?;
            self.served_last.insert(chosen.clone(), next);
            chosen.push(next);
        }
        let waiting = Vec::from_iter(self.parties());
        (self.served_last).retain(|prefix, _| waiting.iter().any(|it| it.starts_with(prefix)));
        let at = waiting.iter().position(|it| it[..] == chosen[..])?;
        self.jobs.remove(at)
    }

    /// The job that gives its place to `new` if their computer may queue no more: the newest one of
    /// the key with the most places, unless that only swaps the two keys' shares.
    pub(crate) fn displaced_by(&self, new: &Job) -> Option<JobId> {
        let mut places = BTreeMap::<Digest, (usize, JobId)>::new();
        for job in self.jobs.iter().filter(|it| it.id.origin == new.id.origin) {
            let own = places.entry(job.tenant).or_insert((0, job.id));
            *own = (own.0 + 1, job.id);
        }
        let own = places.get(&new.tenant).map_or(0, |it| it.0);
        let (most, newest) = places.into_values().max()?;
        (most > own + 1).then_some(newest)
    }

    pub(crate) fn remove(&mut self, id: JobId) {
        self.jobs.retain(|job| job.id != id);
    }

    /// All queued jobs, sorted by origin and then by age.
    pub(crate) fn ids(&self) -> Vec<JobId> {
        let mut ids: Vec<JobId> = self.jobs.iter().map(|job| job.id).collect();
        ids.sort_by_key(|id| id.origin);
        ids
    }
}
