//! Messages to the downloader, and its answers.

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

/// More downloads at once share one line, and none arrives sooner.
pub const DOWNLOADS_MAX: usize = 8;
/// The address of a file on a hub.
pub const ASKED_BYTES_MAX: usize = 1_024;
/// A request is answered within this time.
pub const ANSWER_WAIT: Micros = Micros::from_secs(5);
/// More members at once would not be faster.
const PROVIDERS_MAX: usize = 8;
/// A node has met its neighbours by then.
const MEETING: Micros = Micros::from_secs(5);

/// A message to the downloader. All are control messages: it limits the pieces that it asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the gateway. It is answered once.
    Request(QueryId, Request),
    /// From the fetcher.
    Fetcher(Box<Event>),
    /// From the observer: who serves the model of this job.
    Providers(Token, Providers),
    /// From the transport: a member's answer.
    Member(Box<Question>, MemberAnswer),
}

/// What users ask of the downloader. A download is known by what its user has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Get a model, unless that is under way. What an earlier attempt has left is kept.
    Start(String),
    /// End a download, and take it off the list. Its files stay.
    Forget(String),
    /// List the downloads.
    List,
}

/// The downloader's answer.
pub type Answer = Result<Downloads, Error>;

/// The list of downloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downloads {
    /// Sorted by what was asked for.
    pub all: Vec<Status>,
    /// Whether a restart would miss a change of the list. Its write is tried again.
    pub is_unsaved: bool,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// The text is empty, too long, or has control characters.
    #[error("enter a model's name, or the address of its page")]
    InvalidName,
    /// No further download can run.
    #[error("{DOWNLOADS_MAX} downloads are already running. Wait for one to finish, or stop one")]
    TooMany,
    /// Too many requests are waiting, or a part of the node is restarting.
    #[error("mesh-node cannot handle downloads right now. Try again in a moment")]
    Busy,
}

/// One download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// What its user has written.
    pub asked: String,
    /// Nothing until its files are known.
    pub progress: Option<Progress>,
    /// What its user should know about its sources.
    pub notes: Vec<String>,
    /// Nothing while it runs.
    pub end: Option<Result<Downloaded, Failure>>,
}

/// How far a download is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// What is fetched.
    pub title: String,
    /// What its user should know about the file.
    pub warning: Option<String>,
    /// How many members have it.
    pub members: usize,
    /// Bytes that are on the disk.
    pub done: u64,
    /// Bytes of all files.
    pub bytes: u64,
    /// The mean speed, without what was there already.
    pub bytes_per_second: u64,
}

impl Progress {
    /// How long the rest takes at this speed.
    #[must_use]
    pub fn seconds_left(&self) -> Option<u64> {
        let left = self.bytes.saturating_sub(self.done);
        (self.bytes_per_second > 0).then(|| left.div_ceil(self.bytes_per_second))
    }
}

/// A model that is on this disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downloaded {
    /// Its name for users.
    pub name: String,
    /// Its first file.
    pub path: String,
}

/// Why a download has ended without its model. What has arrived stays, unless it is damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The name is no repository's, and nobody has such a model.
    #[error(
        "no member serves {0}, and it is not on this computer. To download a model, enter its \
         name as ORG/NAME"
    )]
    Unknown(String),
    /// No file can be chosen: there is none, none fits, or the name means several.
    #[error("{0}")]
    NoChoice(String),
    /// The hub refuses, or cannot be reached.
    #[error("{0}")]
    Hub(String),
    /// The disk is full, or fails.
    #[error("{0}")]
    Disk(String),
    /// No member names the files of a model.
    #[error("{name} cannot be copied: {why}")]
    NotShared {
        /// The model.
        name: String,
        /// The last member's reason.
        why: String,
    },
    /// The members have stopped sending this file.
    #[error("no member can send the rest of {0} right now. Start the download again to resume it")]
    MembersLost(String),
    /// The hub never reaches the end of this file.
    #[error("the server did not send all of {0}. Try again later")]
    Incomplete(String),
    /// This file differs from the hub's digest.
    #[error("{0} was damaged in transit, or has just changed. Start the download again")]
    Damaged(String),
    /// The files of members are not the model of this name.
    #[error("the files that members sent do not match {0}")]
    WrongModel(String),
    /// The fetcher has crashed again and again, or hangs.
    #[error("the download was interrupted. Start it again to resume it")]
    Interrupted,
    /// Even the smallest model of a repository is too large, but computers could run it together.
    #[error("{why}")]
    TooLarge {
        /// For users.
        why: String,
        /// The repository.
        repo: String,
        /// The size of that model.
        bytes: u64,
    },
}

/// Which model of the members is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Its name, in any spelling.
    pub name: String,
    /// Or any model whose name fits this repository's.
    pub of_hub: Option<HubName>,
}

impl Wanted {
    fn matches(&self, name: &str) -> bool {
        // An unfinished copy is listed by the name of its file.
        let as_file = name.replace(|c| NOT_IN_FILE_NAMES.contains(c), "-");
        [name, &as_file]
            .iter()
            .any(|it| is_spelling_of(&self.name, it))
            || self.of_hub.as_ref().is_some_and(|it| is_of(name, it))
    }
}

/// Members publish no repositories, so a model's name has to tell.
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

/// Who serves a wanted model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Providers {
    /// These connected members.
    Found(Served),
    /// Nobody.
    Nobody,
    /// Nobody yet: the node has just started, and has met its members after this time.
    NotYet(Micros),
}

/// A model, and members who serve it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Served {
    /// Its name.
    pub name: String,
    /// Its id.
    pub model: ModelId,
    /// The members.
    pub nodes: Vec<NodeId>,
}

impl Providers {
    /// Those of the first wanted model that a node knows a provider of.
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
        match MEETING.0.saturating_sub(snapshot.uptime.0) {
            left @ 1.. if has_members => Self::NotYet(Micros(left)),
            _ => Self::Nobody,
        }
    }
}

/// A download's question to a member. Its answer repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// The download's job.
    pub job: Token,
    /// The member.
    pub peer: NodeId,
    /// What is asked.
    pub about: FileQuestion,
}

/// A member's answer, with the digest of a piece: computing that is too slow for a machine's step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberAnswer {
    /// The member refuses, or cannot be reached.
    Refused(Label<REASON_BYTES_MAX>),
    /// The model's files, in order.
    Files(Vec<FileRow>),
    /// The digests of pieces, in order.
    Digests(Vec<Digest>),
    /// A piece, and the digest of these bytes.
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
