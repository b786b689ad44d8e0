//! Groups members by the files they have for a model.

use messages::downloader::{MemberAnswer, Served};
use messages::ports::fetcher::{DownloadPlan, MEMBERS_FOLDER, RemoteFile};
use messages::wire::files::{FileRow, NOT_IN_FILE_NAMES};
use messages::{ModelId, NodeId};
use serde::{Deserialize, Serialize};

/// Members with the same files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) model: ModelId,
    pub(crate) files: Vec<FileRow>,
    pub(crate) nodes: Vec<NodeId>,
}

impl Group {
    /// Returns the group if it has the plan's weights. Its projector may differ.
    pub(crate) fn for_plan(mut self, plan: &DownloadPlan) -> Option<Self> {
        self.files.truncate(plan.weights);
        let wanted = plan.files.iter().take(plan.weights).map(|file| file.bytes);
        lengths(&self.files).eq(wanted).then_some(self)
    }

    /// The plan for a model available only from these members.
    pub(crate) fn plan(&self, name: &str) -> DownloadPlan {
        let file = |row: &FileRow| RemoteFile {
            path: row.name.to_string(),
            bytes: row.bytes,
            sha256: None,
        };
        DownloadPlan {
            title: name.to_owned(),
            warning: None,
            repo: None,
            folder: format!("{MEMBERS_FOLDER}/{}", self.model),
            files: self.files.iter().map(file).collect(),
            weights: self.files.len(),
        }
    }
}

/// Collects file lists from a model's providers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Survey {
    /// The model and the members that have not responded yet.
    pub(crate) served: Served,
    groups: Vec<Group>,
    why: String,
}

impl Survey {
    pub(crate) fn new(served: Served) -> Self {
        Self {
            served,
            groups: Vec::new(),
            why: "no member is responding".to_owned(),
        }
    }

    /// Records a response. Returns whether all members have responded.
    pub(crate) fn on_answer(&mut self, peer: NodeId, answer: MemberAnswer) -> bool {
        if self.served.nodes.contains(&peer) {
            self.served.nodes.retain(|node| *node != peer);
            match answer {
                MemberAnswer::Files(files) if !files.is_empty() && files.iter().all(is_safe) => {
                    self.add(peer, files);
                }
                MemberAnswer::Refused(why) => self.why = why.to_string(),
                MemberAnswer::Files(_) | MemberAnswer::Digests(_) | MemberAnswer::Piece(..) => {
                    "a member did not offer any usable files".clone_into(&mut self.why);
                }
            }
        }
        self.served.nodes.is_empty()
    }

    fn add(&mut self, peer: NodeId, files: Vec<FileRow>) {
        let mut groups = self.groups.iter_mut();
        match groups.find(|group| lengths(&group.files).eq(lengths(&files))) {
            Some(group) => group.nodes.push(peer),
            None => self.groups.push(Group {
                model: self.served.model,
                files,
                nodes: vec![peer],
            }),
        }
    }

    /// The largest group, or the last member's rejection reason if there is none.
    pub(crate) fn result(&self) -> Result<Group, String> {
        let largest = self.groups.iter().max_by_key(|group| group.nodes.len());
        largest.cloned().ok_or_else(|| self.why.clone())
    }
}

fn lengths(files: &[FileRow]) -> impl Iterator<Item = u64> {
    files.iter().map(|file| file.bytes)
}

/// Whether a file name supplied by a member is safe to use locally.
fn is_safe(row: &FileRow) -> bool {
    let is_plain = |c: char| !c.is_control() && !NOT_IN_FILE_NAMES.contains(c);
    let name = &*row.name;
    name.chars().all(is_plain) && !name.starts_with('.') && name.ends_with(".gguf")
}
