//! Describes the sandbox around the engine process, which parses untrusted files.

use crate::ipc::protocol::FromChild;
use messages::{Label, List};

/// The sandbox restrictions on this system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confinement {
    /// The enforced restrictions, each phrased to complete a sentence about the process.
    pub holds: Vec<String>,
    /// The restrictions that this system does not enforce, with reasons.
    pub lacks: Vec<String>,
}

impl Confinement {
    /// Records an enforced restriction.
    pub fn holds(&mut self, what: &str) {
        self.holds.push(what.to_owned());
    }

    /// Records an unenforced restriction.
    pub fn lacks(&mut self, what: impl Into<String>) {
        self.lacks.push(what.into());
    }

    /// Builds the reply to the parent.
    pub fn to_frame(&self) -> FromChild {
        let list = |all: &[String]| List::truncated(all.iter().map(|one| Label::truncated(one)));
        FromChild::Confined {
            holds: list(&self.holds),
            lacks: list(&self.lacks),
        }
    }
}

impl TryFrom<FromChild> for Confinement {
    type Error = crate::ipc::process::ProcessError;

    fn try_from(frame: FromChild) -> Result<Self, Self::Error> {
        let FromChild::Confined { holds, lacks } = frame else {
            return Err("it sent an unexpected reply".to_owned().into());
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
