//! Approximates released versions. A node still runs the current actors, but it and its peers see
//! only that release's Hello bits.

use messages::wire::latest::Hello;
use serde::{Deserialize, Serialize};

/// A released version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Release {
    /// Commit `ab32730`, which advertises no optional features.
    #[default]
    First,
    /// `d298d8a` and `859949f6`: job options and broadcast trees.
    Options,
    /// `eff47168`: additional tasks and application actors.
    Actors,
    /// `6f27d9d7`: progress, controls and cache transfer.
    Caches,
}

impl Release {
    pub(crate) const ALL: [Self; 4] = [Self::First, Self::Options, Self::Actors, Self::Caches];

    /// The Hello bits that this release supports.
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
