//! What all of a person's computers know about a chat. Records merge in any order.

use crate::store::{Clock, Digest, Label, Summary};
use crate::version::Version;
use crate::{ChatId, NodeId};
use serde::{Deserialize, Serialize};

/// Branches that a tombstone names: those that were deleted at once on different computers.
const DELETED_MAX: usize = 4;

/// The place of a chat whose newest version is lost. No computer lists it, and one that finds the
/// file claims it.
pub(crate) const NOWHERE: NodeId = NodeId([0; 32]);

/// A value that any computer may set. The one that was set after more others stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Register<T> {
    pub(crate) count: u64,
    pub(crate) value: T,
}

impl<T: Ord + Clone> Register<T> {
    pub(crate) fn set(&mut self, value: T) {
        if value != self.value {
            (self.count, self.value) = (self.count.saturating_add(1), value);
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        if *other > *self {
            other.clone_into(self);
        }
    }
}

/// The newest version of a chat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) version: Version,
    pub(crate) digest: Digest,
    /// The beginning of its first question.
    pub(crate) title: String,
    pub(crate) updated: u64,
    /// Where it is kept. A computer names itself only while it has this version on disk.
    pub(crate) place: Register<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Live {
    pub(crate) head: Head,
    /// The computer on which it began.
    pub(crate) origin: NodeId,
    pub(crate) branch_of: Option<ChatId>,
    pub(crate) title: Register<Option<String>>,
    pub(crate) folder: Register<String>,
}

impl Live {
    /// The record of a file on this computer.
    pub(crate) fn of(file: &Summary, version: Version, me: NodeId) -> Self {
        Self {
            head: Head {
                version,
                digest: file.digest,
                title: file.title.clone(),
                updated: file.updated,
                place: Register {
                    count: 0,
                    value: me,
                },
            },
            origin: file.origin.unwrap_or(me),
            branch_of: file.branch_of,
            title: Register::default(),
            folder: Register::default(),
        }
    }

    pub(crate) fn label(&self) -> Label {
        Label {
            title: self.title.value.clone(),
            folder: self.folder.value.clone(),
        }
    }

    fn merge(&mut self, other: &Self) {
        fn rank(head: &Head) -> impl Ord {
            let text = (head.updated, head.title.clone());
            (head.version.rank(), head.digest, head.place.clone(), text)
        }
        if rank(&other.head) > rank(&self.head) {
            other.head.clone_into(&mut self.head);
        }
        self.origin = self.origin.min(other.origin);
        self.branch_of = self.branch_of.max(other.branch_of);
        self.title.merge(&other.title);
        self.folder.merge(&other.folder);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    Live(Box<Live>),
    /// A tombstone: the versions that their user has seen and deleted. It has no text, and is
    /// final.
    Deleted(Vec<Version>),
}

impl Record {
    pub(crate) fn live(&self) -> Option<&Live> {
        match self {
            Self::Live(live) => Some(live),
            Self::Deleted(_) => None,
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::Live(own), Self::Live(theirs)) => own.merge(theirs),
            (Self::Live(_), Self::Deleted(_)) => {
                *self = Self::Deleted(Vec::new());
                self.merge(other);
            }
            (Self::Deleted(_), Self::Live(_)) => {}
            (Self::Deleted(own), Self::Deleted(theirs)) => {
                own.extend_from_slice(theirs);
                own.sort_by_key(|version| std::cmp::Reverse(version.rank()));
                own.dedup_by_key(|version| version.rank());
                own.truncate(DELETED_MAX);
            }
        }
    }

    /// About how many bytes it takes in a message, at most.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Live(live) => {
                let chosen = live.title.value.as_ref().map_or(0, String::len);
                let text = live.head.title.len() + chosen + live.folder.value.len();
                200 + text + live.head.version.weight()
            }
            Self::Deleted(all) => 20 + all.iter().map(Version::weight).sum::<usize>(),
        }
    }
}

/// A record and its clock. Migrated records have none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) record: Record,
    /// The messages that are known of. A tombstone has those that were known where it was made.
    pub(crate) clock: Option<Clock>,
}

impl From<Record> for Entry {
    fn from(record: Record) -> Self {
        Self {
            record,
            clock: None,
        }
    }
}

impl Entry {
    pub(crate) fn merge(&mut self, other: &Self) {
        match (self.record.live(), other.record.live()) {
            (None, Some(_)) => return,
            (Some(_), None) => self.clock = None,
            _ => {}
        }
        self.record.merge(&other.record);
        if let Some(clock) = &other.clock {
            self.clock.get_or_insert_default().merge(clock);
        }
    }

    /// About how many bytes it takes in a message, at most.
    pub(crate) fn weight(&self) -> usize {
        self.record.weight() + self.clock.as_ref().map_or(0, |it| it.stamps().len() * 15)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(number: u8) -> Record {
        let version =
            (0..=number % 3).fold(Version::default(), |it, _| it.next((number % 4).into(), 2));
        if number % 5 == 4 {
            return Record::Deleted(vec![version]);
        }
        let file = Summary {
            digest: [number % 2; 16],
            ..Summary::default()
        };
        let mut live = Live::of(&file, version, NodeId([number % 7; 32]));
        live.folder.set(format!("folder {}", number % 6));
        Record::Live(live.into())
    }

    fn merged(one: &Record, other: &Record) -> Record {
        let mut one = one.clone();
        one.merge(other);
        one
    }

    #[test]
    fn records_merge_alike_in_any_order_and_a_tombstone_is_final() {
        let all = Vec::from_iter((0..30).map(sample));
        for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            let both = merged(a, b);
            assert_eq!((&merged(b, a), &merged(&both, a)), (&both, &both));
            assert_eq!(
                both.live().is_some(),
                a.live().is_some() && b.live().is_some()
            );
            for c in &all {
                assert_eq!(merged(&both, c), merged(a, &merged(b, c)));
            }
        }
    }
}
