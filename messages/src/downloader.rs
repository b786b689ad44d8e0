//! Messages to the downloader, and its responses.

use crate::limits::REASON_BYTES_MAX;
use crate::model_name::{HubName, Pick, is_spelling_of};
use crate::observer::Snapshot;
use crate::ports::fetcher::Event;
use crate::wire::files::{
    FileAnswer, FileQuestion, FileRow, NOT_IN_FILE_NAMES, digest_of, model_name,
};
use crate::{Digest, Label, Micros, ModelId, NodeId, QueryId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Maximum concurrent downloads. More would only compete for the same bandwidth.
pub const DOWNLOADS_MAX: usize = 8;
/// Long enough for the URL of a file on a hub.
pub const ASKED_BYTES_MAX: usize = 1_024;
/// A request is answered within this time.
pub const ANSWER_WAIT: Micros = Micros::from_secs(5);
/// Downloading from more members in parallel would not be faster.
pub const PROVIDERS_MAX: usize = 8;
/// Time for a starting node to connect to its neighbours.
const CONNECT_GRACE: Micros = Micros::from_secs(5);

/// A message to the downloader. All are control messages, since it bounds its in-flight pieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the gateway. Gets exactly one response.
    Request(QueryId, Request),
    /// From the fetcher.
    Fetcher(Box<Event>),
    /// From the observer: the providers of this job's model.
    Providers(Token, Providers),
    /// From the transport: a member's response.
    Member(Box<Question>, MemberAnswer),
    /// From the placer: the one copy to fetch for a network. Replaces any earlier order.
    Place(Option<Box<crate::placer::Order>>),
}

/// A user request to the downloader. Downloads are keyed by the text that the user entered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Start a download unless it is already running. Reuses data from earlier attempts.
    Start(String),
    /// Stop a download and remove it from the list, keeping its files.
    Forget(String),
    List,
}

/// The downloader's response.
pub type Answer = Result<Downloads, Error>;

/// The list of downloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downloads {
    /// Sorted by the requested name.
    pub all: Vec<Status>,
    /// Whether the list has changes that a restart would lose. The write will be retried.
    pub is_unsaved: bool,
}

/// Why a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// The text is empty, too long, or has control characters.
    #[error("enter a model's name, or the address of its page")]
    InvalidName,
    /// The concurrent download limit is reached.
    #[error("{DOWNLOADS_MAX} downloads are already running. Wait for one to finish, or stop one")]
    TooMany,
    /// Too many requests are waiting, or a part of the node is restarting.
    #[error("mesh-node cannot handle downloads right now. Try again in a moment")]
    Busy,
}

/// One download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The text that the user entered.
    pub asked: String,
    /// `None` until the files are resolved.
    pub progress: Option<Progress>,
    /// Notes for the user about the download's sources.
    pub notes: Vec<String>,
    /// The outcome, or `None` while running.
    pub end: Option<Result<Downloaded, Failure>>,
}

/// A download's progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The download's display name.
    pub title: String,
    /// A warning for the user about the file.
    pub warning: Option<String>,
    /// The number of members that have the model.
    pub members: usize,
    /// Bytes on disk so far.
    pub done: u64,
    /// The total size of all files.
    pub bytes: u64,
    /// The average speed, excluding data that was already on disk.
    pub bytes_per_second: u64,
}

impl Progress {
    /// The estimated time remaining at the current speed.
    #[must_use]
    pub fn seconds_left(&self) -> Option<u64> {
        let left = self.bytes.saturating_sub(self.done);
        (self.bytes_per_second > 0).then(|| left.div_ceil(self.bytes_per_second))
    }
}

/// A downloaded model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downloaded {
    pub name: String,
    /// The path of the first file.
    pub path: String,
}

/// Why a download failed. Partial data is kept unless it is corrupt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The name is not a repository, and no member has such a model.
    #[error(
        "no member serves {0}, and it is not on this computer. To download a model, enter its \
         name as ORG/NAME"
    )]
    Unknown(String),
    /// No file can be selected: none exists, none fits, or the name is ambiguous.
    #[error("{0}")]
    NoChoice(String),
    /// The hub rejected the request or is unreachable.
    #[error("{0}")]
    Hub(String),
    /// The disk is full or has failed.
    #[error("{0}")]
    Disk(String),
    /// No member returned the model's file list.
    #[error("{name} cannot be copied: {why}")]
    NotShared {
        name: String,
        /// The last member's reason.
        why: String,
    },
    /// The members have stopped sending this file.
    #[error("no member can send the rest of {0} right now. Start the download again to resume it")]
    MembersLost(String),
    /// The hub repeatedly failed to send all of this file.
    #[error("the server did not send all of {0}. Try again later")]
    Incomplete(String),
    /// This file does not match the hub's digest.
    #[error("{0} was damaged in transit, or has just changed. Start the download again")]
    Damaged(String),
    /// The files received from members do not match the named model.
    #[error("the files that members sent do not match {0}")]
    WrongModel(String),
    /// The fetcher crashed repeatedly or hung.
    #[error("the download was interrupted. Start it again to resume it")]
    Interrupted,
    /// Even the repository's smallest model is too large, but it could be split across computers.
    #[error("{why}")]
    TooLarge {
        /// The message for the user.
        why: String,
        repo: String,
        /// The size of that model.
        bytes: u64,
    },
    /// A copy for a network is larger than its order allows.
    #[error("the model does not fit in the disk budget")]
    OverBudget,
}

/// A query for a model served by members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The model's name, in any spelling.
    pub name: String,
    /// Also matches any model whose name corresponds to this repository.
    pub of_hub: Option<HubName>,
}

impl Wanted {
    fn matches(&self, name: &str) -> bool {
        // A partial copy is listed under its file name.
        let as_file = name.replace(|c| NOT_IN_FILE_NAMES.contains(c), "-");
        [name, &as_file]
            .iter()
            .any(|it| is_spelling_of(&self.name, it))
            || self.of_hub.as_ref().is_some_and(|it| is_of(name, it))
    }
}

/// Members do not publish repositories, so match on the model's name.
fn is_of(name: &str, of: &HubName) -> bool {
    let lower = name.to_ascii_lowercase();
    let repo = of.repo.rsplit('/').next().unwrap_or(&of.repo);
    let repo = repo.to_ascii_lowercase();
    lower.starts_with(repo.strip_suffix("-gguf").unwrap_or(&repo))
        && match &of.pick {
            Pick::Best => true,
            Pick::Quant(quant) => lower.ends_with(&quant.to_ascii_lowercase()),
            Pick::File(file) => is_spelling_of(&model_name(file), name),
        }
}

/// The providers of a requested model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Providers {
    /// These connected members serve it.
    Found(Served),
    /// No member serves it.
    Nobody,
    /// The node has just started and is still connecting to members. Retry after this delay.
    NotYet(Micros),
}

/// A model and the members that serve it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Served {
    pub name: String,
    pub model: ModelId,
    pub nodes: Vec<NodeId>,
}

impl Providers {
    /// Finds the providers of the first matching model that has any.
    #[must_use]
    pub fn of(wanted: &Wanted, snapshot: &Snapshot) -> Self {
        for advert in snapshot.models().filter(|it| wanted.matches(&it.name)) {
            let mut nodes: Vec<NodeId> = Vec::new();
            for (_, node, fact) in snapshot.peers() {
                let has_it = fact.models.iter().any(|model| **model == *advert.name);
                if fact.is_active() && has_it && !nodes.contains(&node) {
                    nodes.push(node);
                }
            }
            nodes.truncate(PROVIDERS_MAX);
            if !nodes.is_empty() {
                let (name, model) = (advert.name.to_string(), advert.model);
                return Self::Found(Served { name, model, nodes });
            }
        }
        let has_members = snapshot.networks().any(|(_, network)| network.members > 1);
        match CONNECT_GRACE.0.saturating_sub(snapshot.uptime.0) {
            left @ 1.. if has_members => Self::NotYet(Micros(left)),
            _ => Self::Nobody,
        }
    }
}

/// A download's request to a member, echoed in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    pub job: Token,
    pub peer: NodeId,
    pub about: FileQuestion,
}

/// A member's response. Pieces arrive already hashed, as hashing is too slow for a machine's step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberAnswer {
    /// The member refused or is unreachable.
    Refused(Label<REASON_BYTES_MAX>),
    /// The model's files, in order.
    Files(Vec<FileRow>),
    /// The piece digests, in order.
    Digests(Vec<Digest>),
    /// A piece and its digest.
    Piece(Bytes, Digest),
}

impl From<FileAnswer> for MemberAnswer {
    fn from(answer: FileAnswer) -> Self {
        match answer {
            FileAnswer::Refused(why) => Self::Refused(why),
            FileAnswer::Modified(_) => Self::Refused(Label::truncated("it sent a wrong answer")),
            FileAnswer::Files(rows) => Self::Files(rows.into_vec()),
            FileAnswer::Digests(digests) => Self::Digests(digests.into_vec()),
            FileAnswer::Piece(bytes) => {
                let digest = digest_of(&bytes);
                Self::Piece(bytes, digest)
            }
        }
    }
}
