//! The event queue.
//!
//! Events are ordered by time, then tie-breaker, then insertion order. Most are due immediately, so
//! those have a separate queue.

use crate::event::{Event, NodeIndex, Occurrence, Time};
use std::collections::{BTreeMap, VecDeque};
use std::iter::from_fn;

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// Keyed by time, tie-breaker and sequence number.
    later: BTreeMap<(Time, u64, u64), Event>,
    /// Events due now with no tie-breaker, in insertion order. They were all scheduled at the
    /// current time, so entries in `later` with the same time are older.
    due: VecDeque<Event>,
    /// The last sequence number assigned.
    sequence: u64,
}

impl Events {
    pub(crate) fn push(&mut self, now: Time, event: Event) {
        if event.at == now && event.tie == 0 {
            return self.due.push_back(event);
        }
        self.sequence += 1;
        let key = (event.at, event.tie, self.sequence);
        self.later.insert(key, event);
    }

    pub(crate) fn next_at(&self) -> Option<Time> {
        let due = self.due.front().map(|event| event.at);
        let later = self.later.keys().next().map(|(at, ..)| *at);
        due.into_iter().chain(later).min()
    }

    pub(crate) fn pop(&mut self) -> Option<Event> {
        let due = self.due.front().map(|event| (event.at, event.tie));
        let later = self.later.keys().next().map(|(at, tie, _)| (*at, *tie));
        match due.is_some_and(|due| later.is_none_or(|later| due < later)) {
            true => self.due.pop_front(),
            false => self.later.pop_first().map(|(_, event)| event),
        }
    }

    /// Removes and returns the matching events, in order.
    pub(crate) fn take(
        &mut self,
        now: Time,
        chosen: impl Fn(NodeIndex, &Occurrence) -> bool,
    ) -> Vec<Event> {
        let all: Vec<_> = from_fn(|| self.pop()).collect();
        let chosen = |event: &Event| chosen(event.node, &event.what);
        let (taken, left): (Vec<_>, Vec<_>) = all.into_iter().partition(chosen);
        for event in left {
            self.push(now, event);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::Entropy;

    #[test]
    fn pops_events_by_time_tie_and_insertion_order() {
        for seed in 0..200 {
            let mut draw = Entropy::from_number(seed);
            let mut events = Events::default();
            // Reference model: pending events by time, tie-breaker and sequence number.
            let (mut expected, mut causes) = (BTreeMap::new(), 0);
            let (mut now, ties) = (0, 1 + draw.below(3));
            for _ in 0..400 {
                match draw.below(100) {
                    // Many events are due immediately, some coincide and a few are overdue.
                    0..55 => {
                        let late = u64::from(draw.below(10) == 0);
                        let at = (now + draw.below(4) * draw.below(3)).saturating_sub(late);
                        let (tie, node, boot) = (draw.below(ties), causes, 1);
                        let what = Occurrence::Restarts;
                        expected.insert((at, tie, causes), node);
                        let event = Event {
                            at,
                            tie,
                            node,
                            boot,
                            what,
                        };
                        events.push(now, event);
                        causes += 1;
                    }
                    55..97 => {
                        let first = expected.pop_first();
                        let first = first.map(|((at, tie, _), node)| (at, tie, node));
                        assert_eq!(events.next_at(), first.map(|(at, ..)| at));
                        let event = events.pop();
                        let taken = event.map(|event| (event.at, event.tie, event.node));
                        assert_eq!(taken, first, "seed {seed}");
                        now = first.map_or(now, |(at, ..)| now.max(at));
                    }
                    _ => {
                        let chosen = |node: NodeIndex| node.is_multiple_of(7);
                        let taken = events.take(now, |node, _| chosen(node));
                        let taken: Vec<_> = taken.iter().map(|event| event.node).collect();
                        let first = expected.extract_if(.., |_, node| chosen(*node));
                        let first: Vec<_> = first.map(|(_, node)| node).collect();
                        assert_eq!(taken, first, "seed {seed}");
                    }
                }
            }
            let left = from_fn(|| events.pop().map(|event| event.node));
            assert!(left.eq(expected.into_values()), "seed {seed}");
        }
    }
}
