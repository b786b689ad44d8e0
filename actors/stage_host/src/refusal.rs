//! Reasons for refusing or ending a loan.

use std::fmt;

/// Shown to the owner as a clause after this computer's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The runner failed, with its reason.
    Failed(String),
    NotNow,
    TakenBack,
    LentToAnother,
    Replaced,
    Removed,
    Starting,
    TooMany,
    TooLarge,
    OutOfTurn,
    NotUnderstood,
    Silent,
    NotReading,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failed(why) => why,
            Self::NotNow => "it is not lending memory at the moment",
            Self::TakenBack => "its user has taken the memory back",
            Self::LentToAnother => "it is lending its memory to another computer",
            Self::Replaced => "the model's computer has reconnected",
            Self::Removed => "one of the two computers has left their network",
            Self::Starting => "it is starting",
            Self::TooMany => "it has too many connections",
            Self::TooLarge => "its part needs more memory than it offered",
            Self::NotUnderstood => "it needs an update of mesh-node",
            Self::OutOfTurn => "it was sent an unexpected frame",
            Self::Silent => "it stopped hearing from the model's computer",
            Self::NotReading => "the model's computer is not reading its replies",
        })
    }
}
