//! What keeps the engine's process from harm, as it reads files of unknown authors.

use crate::ipc::protocol::FromChild;
use messages::{Label, List};

/// What the system enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confinement {
    /// What holds. Each is the end of a sentence about that process.
    pub holds: Vec<String>,
    /// What this system does not enforce, and why.
    pub lacks: Vec<String>,
}

impl Confinement {
    /// Adds a rule that is enforced.
    pub fn holds(&mut self, what: &str) {
        self.holds.push(what.to_owned());
    }

    /// Adds one that is not.
    pub fn lacks(&mut self, what: impl Into<String>) {
        self.lacks.push(what.into());
    }

    /// The answer to the parent.
    pub fn to_frame(&self) -> FromChild {
        let list = |all: &[String]| List::truncated(all.iter().map(|one| Label::truncated(one)));
        FromChild::Confined {
            holds: list(&self.holds),
            lacks: list(&self.lacks),
        }
    }
}

impl TryFrom<FromChild> for Confinement {
    type Error = String;

    fn try_from(frame: FromChild) -> Result<Self, String> {
        let FromChild::Confined { holds, lacks } = frame else {
            return Err("it sent an unexpected reply".to_owned());
        };
        let owned = |list: List<Label<_>, _>| list.iter().map(ToString::to_string).collect();
        Ok(Self {
            holds: owned(holds),
            lacks: owned(lacks),
        })
    }
}

/// The exit code of a process that cannot start in its sandbox (`EX_NOPERM`).
pub const SANDBOX_EXIT: i32 = 77;
