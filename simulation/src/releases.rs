//! Released versions, as far as a simulated node can stand in for one: it runs today's actors, and
//! it and its peers see only the Hello bits of that release.

use messages::wire::latest::Hello;
use serde::{Deserialize, Serialize};

/// A released version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Release {
    /// The commit `ab32730`, which announces no features.
    #[default]
    First,
    /// `d298d8a` and `859949f6`: jobs with options, and broadcast trees.
    Options,
    /// `eff47168`: further tasks, and application actors.
    Actors,
    /// `6f27d9d7`: progress, controls, and caches that move.
    Caches,
}

impl Release {
    pub(crate) const ALL: [Self; 4] = [Self::First, Self::Options, Self::Actors, Self::Caches];

    /// The Hello bits that it knows.
    pub(crate) const fn features(self) -> u64 {
        match self {
            Self::First => Hello::ANSWER,
            Self::Options => Self::First.features() | Hello::OPTIONS | Hello::TREE,
            Self::Actors => Self::Options.features() | Hello::TASKS | Hello::ACTORS,
            Self::Caches => {
                Self::Actors.features() | Hello::PROGRESS | Hello::CONTROLS | Hello::CACHES
            }
        }
    }

    pub(crate) const fn moves_caches(self) -> bool {
        self.features() & Hello::CACHES != 0
    }
}
