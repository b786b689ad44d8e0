//! Versions of a chat, as paths in the tree of its edits.
//!
//! A run is a series of edits that one incarnation has made to its own copy. A version lists the
//! runs that lead to it. They say which copy is the newest. A file that may have lost
//! something gets an unrelated version, so that it never counts as newer than a whole copy.

use serde::{Deserialize, Serialize};

/// Runs that a version remembers. A copy that is further behind counts as unrelated.
const RUNS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Run {
    /// The number of edits from the chat's beginning to the end of this run.
    depth: u64,
    id: u64,
    /// The number of messages at that point.
    turns: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version(Vec<Run>);

impl Version {
    /// The version of a file whose history is unknown. At depth 0 it outranks no edit.
    pub(crate) fn unrelated(depth: u64, id: u64, turns: u32) -> Self {
        Self(vec![Run { depth, id, turns }])
    }

    /// A version that outranks this one without descending from it.
    pub(crate) fn rival(&self, id: u64, turns: u32) -> Self {
        Self::unrelated(self.tip().depth.saturating_add(1), id, turns)
    }

    /// Whether the two remember a common ancestor.
    pub(crate) fn is_related_to(&self, other: &Self) -> bool {
        self.0
            .iter()
            .any(|own| other.0.iter().any(|it| it.id == own.id))
    }

    fn tip(&self) -> Run {
        self.0.last().copied().unwrap_or_default()
    }

    /// The id of its last run.
    pub(crate) fn run(&self) -> u64 {
        self.tip().id
    }

    /// The version after one more edit, in the run with this id.
    pub(crate) fn next(&self, id: u64, turns: u32) -> Self {
        let (depth, mut runs) = (self.tip().depth.saturating_add(1), self.0.clone());
        runs.pop_if(|last| last.id == id);
        runs.push(Run { depth, id, turns });
        runs.drain(..runs.len().saturating_sub(RUNS_MAX));
        Self(runs)
    }

    /// An order of all versions in which each comes after its ancestors.
    pub(crate) fn rank(&self) -> (u64, u64) {
        (self.tip().depth, self.tip().id)
    }

    fn has(&self, run: Run) -> bool {
        (self.0.iter()).any(|own| own.id == run.id && own.depth >= run.depth)
    }

    /// Whether the version with this rank leads to it.
    pub(crate) fn includes(&self, (depth, id): (u64, u64)) -> bool {
        self.has(Run {
            depth,
            id,
            turns: 0,
        })
    }

    /// Whether it is `other`, or an ancestor of it.
    pub(crate) fn leads_to(&self, other: &Self) -> bool {
        other.has(self.tip())
    }

    /// Whether this version is older than all that `other` remembers.
    pub(crate) fn is_forgotten_by(&self, other: &Self) -> bool {
        let is_earlier = |oldest: &Run| self.tip().depth < oldest.depth;
        other.0.len() == RUNS_MAX
            && other.0.first().is_some_and(is_earlier)
            && !self.is_related_to(other)
    }

    /// How many messages it still has of the last version that leads to both.
    pub(crate) fn common_turns(&self, other: &Self) -> u32 {
        let ends = self.0.iter().enumerate().filter_map(|(at, own)| {
            let theirs = other.0.iter().find(|it| it.id == own.id)?;
            Some((*own.min(theirs), at))
        });
        let Some((common, at)) = ends.max() else {
            return 0;
        };
        self.0[at..]
            .iter()
            .map(|run| run.turns)
            .fold(common.turns, u32::min)
    }

    /// About how many bytes it takes in a message.
    pub(crate) const fn weight(&self) -> usize {
        self.0.len() * 25
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_knows_its_ancestors_and_where_it_has_branched_off() {
        let root = Version::default().next(1, 2);
        let (same_run, other) = (root.next(1, 4), root.next(2, 4));
        let later = other.next(3, 6);
        assert!(root.leads_to(&same_run) && root.leads_to(&later) && other.leads_to(&later));
        assert!(!same_run.leads_to(&root) && !same_run.leads_to(&later));
        assert!(root.rank() < other.rank() && other.rank() < later.rank());
        assert_eq!(later.common_turns(&same_run), 2);
        assert_eq!(later.common_turns(&Version::unrelated(9, 9, 6)), 0);
        assert_eq!(later.common_turns(&other), 4);
    }

    #[test]
    fn a_version_stays_small_and_takes_a_forgotten_ancestor_for_a_branch() {
        let root = Version::default().next(0, 1);
        let far = (1..1_000).fold(root.clone(), |version, run| version.next(run, 1));
        assert_eq!(far.0.len(), RUNS_MAX);
        assert!(!root.leads_to(&far) && root.rank() < far.rank());
        assert!(
            root.is_forgotten_by(&far) && !root.is_forgotten_by(&Version::default().next(1, 1))
        );
    }
}
