//! Queries that wait for the next change.

use kernel::Deadline;
use messages::{Micros, Mono, QueryId};
use serde::{Deserialize, Serialize};

/// More than the control socket and the page run at once.
const WAITING_MAX: usize = 64;
/// Changes within this time share one snapshot, which is costly in a large network.
const BATCH: Micros = Micros::from_millis(20);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Waiting {
    queries: Vec<QueryId>,
    changed: Mono,
    due: Option<Mono>,
}

impl Waiting {
    /// Adds the query of somebody whose last snapshot is from `after`. If too many wait, the oldest
    /// is dropped, whose asker has probably given up.
    pub(crate) fn add(&mut self, now: Mono, query: QueryId, after: Mono) {
        if self.queries.len() == WAITING_MAX {
            self.queries.remove(0);
        }
        self.queries.push(query);
        if self.changed >= after {
            self.due.get_or_insert(now + BATCH);
        }
    }

    pub(crate) fn on_change(&mut self, now: Mono) {
        self.changed = now;
        if !self.queries.is_empty() {
            self.due.get_or_insert(now + BATCH);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.due, "answer those who wait for a change")
    }

    pub(crate) fn take_due(&mut self, now: Mono) -> Vec<QueryId> {
        match self.due.take_if(|at| *at <= now) {
            Some(_) => std::mem::take(&mut self.queries),
            None => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_after_a_change_also_if_that_came_before_the_query() {
        let mut waiting = Waiting::default();
        waiting.on_change(Mono(5));
        waiting.add(Mono(7), QueryId(1), Mono(6));
        assert_eq!(waiting.deadline(), None);
        waiting.on_change(Mono(8));
        assert_eq!(waiting.take_due(Mono(8)), []);
        assert_eq!(waiting.take_due(Mono(8) + BATCH), [QueryId(1)]);

        (0..100).for_each(|at| waiting.add(Mono(9), QueryId(at), Mono(6)));
        let answered = waiting.take_due(Mono(9) + BATCH);
        assert_eq!((answered.len(), answered[0]), (WAITING_MAX, QueryId(36)));
        assert_eq!(waiting.deadline(), None);
    }
}
