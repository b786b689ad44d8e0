//! What the actor and its driver tell each other. None of it has a user's text.

use serde::{Deserialize, Serialize};

/// Names a running turn. The driver draws it.
pub type TurnId = u64;

/// What the actor is told. A `u32` is the number of one of a turn's steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The driver has a new question.
    Begin(TurnId),
    /// The user has pressed Stop, or has lost access.
    Stop(TurnId),
    /// Whether the user approves the call that this step has proposed.
    Approval(TurnId, u32, bool),
    /// The driver has done a step.
    Report(TurnId, u32, Report),
    /// Whether all drafts were added to their chats.
    Recovered(bool),
}

/// What the driver is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// End all turns as interrupted, and then recover.
    Reset,
    /// Add the drafts that belong to no turn to their chats. Reply with [`Message::Recovered`].
    Recover,
    /// Write the drafts of the running turns.
    Save,
    /// Cancel what this turn is doing, and do the step with this number.
    Work(TurnId, u32, Work),
}

/// A step of a turn. A `u32` is the place of a call among those that the model wrote last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Store the question, and start the tools.
    Open,
    /// Ask the model.
    Ask,
    /// Read the permissions for a call.
    Check(u32),
    /// Show a call to the user. This step ends with [`Message::Approval`].
    Propose(u32),
    /// Note on the disk that a call is about to run.
    Record(u32),
    /// Run a call.
    Run(u32),
    /// Tell the model why a call has no result.
    Skip(u32, Skipped),
    /// End the tools, and store the answer.
    End(Ending),
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// It has succeeded.
    Done,
    /// It has failed, and the driver knows why.
    Failed,
    /// The prompt did not fit. The driver's next one will be shorter.
    TooLong,
    /// The model has run out of tokens.
    Cut,
    /// The model has finished.
    Answered {
        /// How many calls it wrote.
        calls: u32,
        /// Whether only the user's own computers and their caches took part.
        is_own: bool,
    },
    /// What the permissions say about a call.
    Checked(Rule),
}

/// What may become of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// `accept-all` or "Always" covers it.
    Run,
    /// The user decides.
    Ask,
    /// It must not run, or cannot.
    Refuse,
}

/// Why a call has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skipped {
    /// By [`Rule::Refuse`].
    Refused,
    /// The user said no.
    Declined,
    /// It was ended after [`RUN_WAIT`](crate::RUN_WAIT).
    TimedOut,
}

/// How a turn has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The model has finished.
    Complete,
    /// By [`Message::Stop`].
    Stopped,
    /// The node, the actor or its driver has ended.
    Interrupted,
    /// The model has run out of tokens.
    Cut,
    /// A step has failed.
    Failed,
    /// The model has called tools too often.
    Limit,
    /// Nobody has answered within [`APPROVAL_WAIT`](crate::APPROVAL_WAIT).
    Unapproved,
}
