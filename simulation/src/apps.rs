//! Chats and file transfers in scenarios: the real actors, their disks, and two invariants.

pub(crate) mod chat_disk;
mod user;

use crate::event::NodeIndex;
use crate::mesh::actors::Invariant;
use crate::{MemoryFiles, Mesh, MeshBuilder};
use chat_disk::{Disk, FolderChange};
use chats::{ChatId, Chats, Request};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use transfers::{State, TRANSFERS, Transfers};
use user::{Command, Ledger, USER};

/// A copy of it takes twenty steps.
const FILE_BYTES: usize = 20_000;

/// What a user does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Action {
    /// Shows a code here, and enters it on that node.
    Link(usize),
    /// Adds a message to a chat that is new, or is kept here.
    Say { chat: u64, text: String },
    /// Moves a chat here.
    Pull(u64),
    /// Deletes a chat.
    Delete(u64),
    /// Turns copies on all linked computers on or off.
    Copies(bool),
    /// Changes the folder of chats by hand.
    Folder(FolderChange),
    /// Offers a new file to a node.
    Send { to: usize, name: String },
    /// Accepts all files that are offered.
    Accept,
}

impl Action {
    /// The other node that it names.
    pub(crate) const fn other(&self) -> Option<usize> {
        if let Self::Link(to) | Self::Send { to, .. } = self {
            Some(*to)
        } else {
            None
        }
    }
}

/// The disks outlast their nodes' crashes.
#[derive(Debug, Default)]
pub(crate) struct Apps {
    pub(crate) disks: BTreeMap<NodeIndex, Disk>,
    pub(crate) files: MemoryFiles,
    ledger: Ledger,
}

impl Apps {
    pub(crate) fn chats(&self, node: NodeIndex) -> Vec<String> {
        let texts = |disk: &Disk| {
            disk.files()
                .saved
                .values()
                .map(|it| it.turns.join(" "))
                .collect()
        };
        self.disks.get(&node).map_or_else(Vec::new, texts)
    }

    pub(crate) fn received(&self, node: NodeIndex) -> Vec<String> {
        let paths = self.files.files(node).into_keys();
        paths
            .filter_map(|it| Some(it.strip_prefix("received/")?.to_owned()))
            .collect()
    }

    fn has(&self, text: &String) -> bool {
        self.disks.values().any(|disk| disk.files().has(text))
    }

    fn change_folder(&self, node: NodeIndex, change: FolderChange) -> bool {
        let Some(disk) = self.disks.get(&node) else {
            return false;
        };
        let doomed = disk.files().change(change);
        self.ledger
            .retain(|text| self.has(text) && !doomed.contains(text));
        true
    }

    /// No node destroys the last copy of a stored message, unless its chat is deleted.
    fn check_chats(&self) -> Result<(), String> {
        let lost = self
            .ledger
            .promised()
            .into_iter()
            .find(|text| !self.has(text));
        lost.map_or(Ok(()), |text| {
            Err(format!("the message `{text}` is on no disk"))
        })
    }

    /// A file arrives whole, and once: a second copy would get another name.
    fn check_files(&self) -> Result<(), String> {
        let mut all = self.disks.keys().flat_map(|node| self.files.files(*node));
        let wrong = all.find(|(path, bytes)| {
            path.strip_prefix("received/")
                .is_some_and(|name| *bytes != content(name))
        });
        wrong.map_or(Ok(()), |(path, _)| {
            Err(format!("{path} differs from the file that was sent"))
        })
    }
}

fn content(name: &str) -> Vec<u8> {
    name.as_bytes().repeat(FILE_BYTES / name.len().max(1))
}

impl MeshBuilder {
    pub(crate) fn add_apps(&mut self, nodes: &[NodeIndex]) {
        for node in nodes {
            let disk = self.apps.disks.entry(*node).or_default().clone();
            self.actors.entry(*node).or_default().extend([
                Chats::registration(),
                Transfers::registration(),
                user::registration(),
                disk.driver(),
                self.apps.ledger.page(disk),
                self.apps.files.driver(*node),
            ]);
        }
        if !nodes.is_empty() {
            self.invariants.extend([
                Invariant("chats", Box::new(|mesh| mesh.world.plan.apps.check_chats())),
                Invariant(
                    "transfers",
                    Box::new(|mesh| mesh.world.plan.apps.check_files()),
                ),
            ]);
        }
    }
}

impl Mesh {
    /// Begins an action, and does not wait for it. Returns whether there was anything to do.
    pub(crate) fn act(&mut self, node: NodeIndex, action: &Action) -> bool {
        let apps = &self.world.plan.apps;
        let commands = match action.clone() {
            Action::Link(other) => vec![Command::ShowCode(self.id(other))],
            Action::Say { chat, text } => vec![Command::Say(ChatId(chat), text)],
            Action::Pull(chat) => vec![Command::Chats(Request::Pull(vec![ChatId(chat)]))],
            Action::Copies(are_on) => vec![Command::Chats(Request::Copies(are_on))],
            Action::Folder(change) => return apps.change_folder(node, change),
            Action::Delete(chat) => {
                apps.ledger.release(ChatId(chat));
                vec![Command::Chats(Request::Delete(ChatId(chat)))]
            }
            Action::Send { to, name } => {
                let path = format!("/{name}");
                apps.files.write(self, node, &path, &content(&name));
                vec![Command::Transfers(transfers::Request::Send(
                    path,
                    self.id(to),
                ))]
            }
            Action::Accept => {
                let rows = self
                    .actor(node, TRANSFERS)
                    .into_iter()
                    .flat_map(Transfers::rows);
                let offers = rows.filter(|it| it.is_incoming && it.state == State::Offered);
                offers
                    .map(|it| Command::Transfers(transfers::Request::Accept(it.id)))
                    .collect()
            }
        };
        commands
            .iter()
            .filter(|it| self.tell_actor(node, USER, it).is_ok())
            .count()
            > 0
    }
}
