//! The downloader's driver: the hub's HTTP, the files of downloads, and the list of downloads.

use crate::downloader::{Downloaded, Failure};
use crate::model_name::HubName;
use crate::{Micros, ModelId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A command of the downloader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// End all jobs: they belong to an earlier downloader.
    Reset,
    /// Read the list, without the downloads whose files were deleted. Answered by `Loaded`.
    Load,
    /// Replace the list, durably. Answered by `Saved` with this token.
    Save(Token, Vec<Unfinished>),
    /// The next operation of a job. Those of one job run in order.
    Work(Token, Operation),
    /// End a job, and release its file.
    End(Token),
}

/// A download that continues after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// What its user has written.
    pub asked: String,
    /// Its first file below the folder of downloads, once that is begun.
    pub file: Option<String>,
}

/// One step of a job. Each can also be answered by [`Outcome::Failed`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Find out what a text means. Answered by `Resolved`.
    Resolve(String),
    /// Check that the disk has room for these files. The later operations are about them.
    Begin(Box<Plan>),
    /// Lock this file, and read what is there. Answered by `Opened`, `Locked` or `Finished`.
    Open(usize),
    /// Add what the open file lacks of a piece that begins at this byte. Answered by `Written`.
    Append(u64, Bytes),
    /// Add what one connection to the hub brings. Answered by any `Written`, then `Disconnected`.
    Connect,
    /// Compare the open file with its digest, and give it its name. Answered by `Finished` or
    /// `Damaged`.
    Finish,
    /// All files are there. Delete them unless they are this model. Answered by `Complete` or
    /// `Damaged`.
    Complete(Option<ModelId>),
}

/// The files of a download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// What users are shown.
    pub title: String,
    /// What they should know about the choice.
    pub warning: Option<String>,
    /// The hub's repository; nothing if only members have the files.
    pub repo: Option<String>,
    /// Where they go, below the folder of downloads.
    pub folder: String,
    /// The weights in order, then any projector and draft model.
    pub files: Vec<RemoteFile>,
    /// How many of them are weights.
    pub weights: usize,
}

/// A file of a repository, or of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteFile {
    /// Where it is in the repository.
    pub path: String,
    /// Its length.
    pub bytes: u64,
    /// The SHA-256 of its content, in hexadecimal. The hub knows it of all large files.
    pub sha256: Option<String>,
}

/// The folder among the downloads for copies from members. No organisation has such a name.
pub const MEMBERS_FOLDER: &str = "_members";

/// A message of the fetcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The list.
    Loaded(Vec<Unfinished>),
    /// Whether the list is written.
    Saved(Token, bool),
    /// What came of an operation of this job.
    Worked(Token, Outcome),
}

/// What came of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// What the text means.
    Resolved(Resolved),
    /// The file is locked for this job, and has so many bytes.
    Opened(u64),
    /// Another job or program writes the file, which has so many bytes.
    Locked(u64),
    /// The open file has so many bytes.
    Written(u64),
    /// The connection to the hub is over.
    Disconnected(Disconnect),
    /// The file is whole, and has its name.
    Finished,
    /// It is not what it should be, and is deleted.
    Damaged,
    /// The model is there.
    Complete(Downloaded),
    /// The job cannot continue.
    Failed(Failure),
}

/// What a user's text means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolved {
    /// A model that is there already.
    OnDisk(Downloaded),
    /// A name that only members can know.
    Name,
    /// Files of the hub, and what the user should know about that hub.
    Hub(Box<Plan>, Option<String>),
    /// A repository that the hub does not list, and why.
    Unlisted(HubName, String),
}

/// Why a connection to the hub is over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disconnect {
    /// The hub has ended it.
    Ended,
    /// The hub sends no parts of files, or has another version. The file is empty again.
    FromTheStart,
    /// The hub asks for a pause.
    Busy(Micros, String),
    /// It was cut, or never came about.
    Cut(String),
}
