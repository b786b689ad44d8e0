//! The downloader's driver: HTTP requests to the hub, downloaded files, and the download list.

use crate::downloader::{Downloaded, Failure};
use crate::model_name::HubName;
use crate::placer::{Folder, Listing};
use crate::{Micros, ModelId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A command from the downloader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Cancel all jobs left over from the downloader's previous incarnation.
    Reset,
    /// Load the list, omitting downloads whose files were deleted. Answered by `Loaded`.
    Load,
    /// Durably replace the list. Answered by `Saved` with this token.
    Save(Token, Vec<Unfinished>),
    /// Run an operation for a job. Each job's operations run in order.
    Work(Token, Operation),
    /// End a job and release its file.
    End(Token),
    /// From the placer: delete these copies, list the rest, and look at the models at these paths.
    /// Answered by `Placed`.
    Placed(Token, Vec<Folder>, Vec<String>),
}

/// A download to resume after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// The text that the user entered.
    pub asked: String,
    /// The first file's path relative to the downloads folder, once it has started.
    pub file: Option<String>,
}

/// One step of a job. Any operation may be answered by [`Outcome::Failed`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Resolve the user's text to a model. Answered by `Resolved`.
    Resolve(String),
    /// Check that there is disk space for these files. Later operations refer to them.
    Begin(Box<DownloadPlan>),
    /// Lock this file and read any existing data. Answered by `Opened`, `Locked` or `Finished`.
    Open(usize),
    /// Append the missing part of a piece that starts at this offset. Answered by `Written`.
    Append(u64, Bytes),
    /// Download over one hub connection. Answered by zero or more `Written`, then `Disconnected`.
    Connect,
    /// Verify the open file's digest and rename it into place. Answered by `Finished` or `Damaged`.
    Finish,
    /// Check the complete files against this model id, and delete them on a mismatch. Answered by
    /// `Complete` or `Damaged`. A copy in the staging folder moves to its final one.
    Complete(Option<ModelId>),
    /// Move a placed copy to the user's own downloads. Answered by `Complete`.
    Adopt(Downloaded),
}

/// The files to download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownloadPlan {
    /// The title shown to users.
    pub title: String,
    /// A warning for users about the selected files.
    pub warning: Option<String>,
    /// The hub repository, or `None` if only members have the files.
    pub repo: Option<String>,
    /// The destination, relative to the downloads folder.
    pub folder: String,
    /// The weights in order, then any projector and draft model.
    pub files: Vec<RemoteFile>,
    /// The number of weight files.
    pub weights: usize,
}

/// A file in a repository or on a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteFile {
    /// The path within the repository.
    pub path: String,
    pub bytes: u64,
    /// The SHA-256 in hex. The hub provides it for all large files.
    pub sha256: Option<String>,
}

/// The downloads subfolder for copies from members. Cannot clash with an organisation's name.
pub const MEMBERS_FOLDER: &str = "_members";

/// An event from the fetcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The stored download list.
    Loaded(Vec<Unfinished>),
    /// Whether the list was saved.
    Saved(Token, bool),
    /// The outcome of one of this job's operations.
    Worked(Token, Outcome),
    /// For the placer.
    Placed(Token, Listing),
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Resolved(Resolved),
    /// The file is locked for this job, and has this size.
    Opened(u64),
    /// Another job or process is writing the file, which has this size.
    Locked(u64),
    /// The open file's new size.
    Written(u64),
    /// The hub connection has closed.
    Disconnected(Disconnect),
    /// The file is complete and renamed into place.
    Finished,
    /// Verification failed, and the data was deleted.
    Damaged,
    /// The model is fully downloaded.
    Complete(Downloaded),
    /// The job cannot continue.
    Failed(Failure),
}

/// The result of resolving a user's text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolved {
    /// The model is already on disk.
    OnDisk(Downloaded),
    /// A bare name, which only members can resolve.
    Name,
    /// Files on the hub, with an optional note for the user about that hub.
    Hub(Box<DownloadPlan>, Option<String>),
    /// Like `Hub`, with a better file of the same name first. A member's plain file still wins,
    /// because only equal files take over each other's answers.
    Either(Box<[DownloadPlan; 2]>, Option<String>),
    /// The hub did not list this repository, for the given reason.
    Unlisted(HubName, String),
}

/// Why a hub connection closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disconnect {
    /// The hub closed the connection.
    Ended,
    /// The hub does not support range requests, or the file changed. The local file was emptied.
    FromTheStart,
    /// The hub asked for a backoff.
    Busy(Micros, String),
    /// The connection was dropped or never established.
    Cut(String),
}
