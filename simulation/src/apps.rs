//! Simulates chats and file transfers with the real actors, in-memory disks and three invariants.

pub(crate) mod chat_disk;
mod ledger;
pub(crate) mod turns;
pub(crate) mod updates;
mod user;

use self::turns::{TurnAction, TurnFixture};
use self::updates::{UpdateAction, Updates};
use crate::event::NodeIndex;
use crate::mesh::actors::Invariant;
use crate::{MemoryFiles, Mesh, MeshBuilder};
use actor::files::numbered;
use chat_disk::{Disk, FolderChange};
use chats::{CHATS, ChatId, Chats, Location, Request};
use ledger::Ledger;
use messages::Message;
use messages::access::{Binding, Input, Right};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use transfers::{State, TRANSFERS, Transfers};
use user::{Command, USER};

/// A file of this size takes twenty steps to copy.
const FILE_BYTES: usize = 20_000;

/// A user action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Action {
    /// Generates a link code on this node and enters it on the given node.
    Link(usize),
    /// Adds a message to a new or locally stored chat.
    Say { chat: u64, text: String },
    /// Replaces the chat's second message, creating a branch.
    Edit { chat: u64, text: String },
    /// Makes the given node an operator of this one.
    Grant(usize),
    /// Moves a chat to this node.
    Pull(u64),
    /// Deletes a chat.
    Delete(u64),
    /// Enables or disables replication to all linked computers.
    Copies(bool),
    /// Modifies the chat directory externally.
    Folder(FolderChange),
    /// Offers a new file to a node.
    Send { to: usize, name: String },
    /// Accepts all pending file offers.
    Accept,
    /// Acts on chat turns. The node must have `turns` enabled.
    Turn(TurnAction),
    /// Acts on updates. The node must be in `updaters`.
    Update(UpdateAction),
}

impl Action {
    /// The other node involved in the action, if any.
    pub(crate) const fn other(&self) -> Option<usize> {
        if let Self::Link(to) | Self::Grant(to) | Self::Send { to, .. } = self {
            Some(*to)
        } else if let Self::Turn(TurnAction::Own { node, .. }) = self {
            Some(*node)
        } else {
            None
        }
    }
}

/// Application state for the simulation. The disks survive node crashes.
#[derive(Debug, Default)]
pub(crate) struct Apps {
    pub(crate) disks: BTreeMap<NodeIndex, Disk>,
    pub(crate) files: MemoryFiles,
    pub(crate) desks: BTreeMap<NodeIndex, TurnFixture>,
    pub(crate) updates: Updates,
    ledger: Ledger,
    /// For each received file, the number of node restores since it arrived.
    restored: BTreeMap<(NodeIndex, String), usize>,
}

impl Apps {
    pub(crate) fn chats(&self, node: NodeIndex) -> Vec<String> {
        self.disks
            .get(&node)
            .map_or_else(Vec::new, |it| it.files().branches())
    }

    pub(crate) fn received(&self, node: NodeIndex) -> Vec<String> {
        let paths = self.files.files(node).into_keys();
        paths
            .filter_map(|it| Some(it.strip_prefix("received/")?.to_owned()))
            .collect()
    }

    fn has(&self, text: &str) -> bool {
        self.disks.values().any(|disk| disk.files().has(text))
    }

    pub(crate) fn change_folder(&self, node: NodeIndex, change: FolderChange) -> bool {
        let Some(disk) = self.disks.get(&node) else {
            return false;
        };
        let doomed = disk.files().change(change);
        let mut all = self.ledger.promises();
        all.kept
            .retain(|(_, text)| self.has(text) && !doomed.contains(text));
        all.staged
            .retain(|(_, text)| change == FolderChange::BackUp || self.has(text));
        true
    }

    /// After a restore, no earlier deletion covers what the node writes.
    pub(crate) fn note_new_writer(&self, node: NodeIndex) {
        (self.ledger.promises().deleted_at).retain(|(of, _), _| *of != node);
    }

    /// Records that a node lost its database state or was unlinked.
    pub(crate) fn forget(&self, node: NodeIndex) {
        let mut all = self.ledger.promises();
        all.tombstones.retain(|(of, _)| *of != node);
        for ((of, _), (_, is_lost)) in &mut all.deleted_at {
            *is_lost |= *of == node;
        }
        self.disks
            .get(&node)
            .inspect(|it| it.files().inspected.clear());
    }

    /// Stored tombstones persist, and a node with one never shows the deleted messages in any chat.
    fn check_deletions(&self, mesh: &Mesh) -> Result<(), String> {
        let all = self.ledger.promises();
        for ((node, disk), (chat, deleted)) in self
            .disks
            .iter()
            .flat_map(|disk| all.deleted.iter().map(move |it| (disk, it)))
        {
            let Some(actor) = mesh.actor(*node, CHATS) else {
                continue;
            };
            let is_deleted = |id| actor.locate(mesh.id(*node), id) == Location::Deleted;
            let is_back = |(of, text): &&(ChatId, String)| {
                !is_deleted(*of) && deleted.contains(&(*chat, text.clone()))
            };
            if !is_deleted(*chat) && all.tombstones.contains(&(*node, *chat)) {
                return Err(format!("the deleted chat {chat} is back on node {node}"));
            }
            if is_deleted(*chat)
                && let Some((_, text)) = disk.files().texts().iter().find(is_back)
            {
                return Err(format!(
                    "the deleted message `{text}` is back on node {node}"
                ));
            }
        }
        Ok(())
    }

    /// The last copy of a stored message is never lost, unless its chat is deleted later.
    fn check_chats(&self) -> Result<(), String> {
        let all = self.ledger.promises();
        let lost = all
            .kept
            .iter()
            .map(|(_, text)| text)
            .find(|text| !self.has(text));
        lost.map_or(Ok(()), |text| {
            Err(format!("the message `{text}` is on no disk"))
        })
    }

    /// A restored database may predate the completion of a transfer.
    pub(crate) fn note_restore(&mut self, node: NodeIndex) {
        for name in self.received(node) {
            *self.restored.entry((node, name)).or_default() += 1;
        }
    }

    /// Each file arrives intact and only once; a duplicate would get a new name. Each restore after
    /// its arrival permits one duplicate.
    fn check_files(&self) -> Result<(), String> {
        for node in self.disks.keys() {
            let is_copy = |name: &str, bytes: &[u8]| {
                (self.restored.iter()).any(|((of, first), times)| {
                    let mut names = numbered(first).take(times + 1);
                    of == node && names.any(|it| it == name) && bytes == content(first)
                })
            };
            for (path, bytes) in self.files.files(*node) {
                let name = path.strip_prefix("received/");
                if name.is_some_and(|name| bytes != content(name) && !is_copy(name, &bytes)) {
                    return Err(format!("{path} differs from the file that was sent"));
                }
            }
        }
        Ok(())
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
                self.apps.ledger.page(*node, disk),
                self.apps.files.driver(*node),
            ]);
        }
        if !nodes.is_empty() {
            self.invariants.extend([
                Invariant("chats", Box::new(|mesh| mesh.world.plan.apps.check_chats())),
                Invariant(
                    "deletions",
                    Box::new(|mesh| mesh.world.plan.apps.check_deletions(mesh)),
                ),
                Invariant(
                    "transfers",
                    Box::new(|mesh| mesh.world.plan.apps.check_files()),
                ),
            ]);
        }
    }
}

impl Mesh {
    /// Edits the grants file, like `mesh-node admin grant`.
    fn grant(&mut self, node: NodeIndex, to: NodeIndex) -> bool {
        let (to, held) = (self.id(to), self.credential(self.id(to)));
        let binding = Binding::Memberships(vec![(self.network, held.person(), held.basis())]);
        let file = &mut self.world.nodes[node].disk.access.grants;
        file.insert((to, Right::Operator), binding);
        let read = Message::Access(Input::Grants(file.clone()));
        self.tell(node, read);
        true
    }

    /// Starts an action without waiting for it. Returns false if there was nothing to do.
    pub(crate) fn act(&mut self, node: NodeIndex, action: &Action) -> bool {
        let apps = &self.world.plan.apps;
        let commands = match action.clone() {
            Action::Link(other) => vec![Command::ShowCode(self.id(other))],
            Action::Say { chat, text } => vec![Command::Say(ChatId(chat), usize::MAX, text)],
            Action::Edit { chat, text } => vec![Command::Say(ChatId(chat), 1, text)],
            Action::Grant(to) => return self.grant(node, to),
            Action::Pull(chat) => vec![Command::Chats(Request::Pull(vec![ChatId(chat)]))],
            Action::Copies(are_on) => vec![Command::Chats(Request::Copies(are_on))],
            Action::Turn(action) => return self.act_on_turns(node, &action),
            Action::Update(action) => return self.act_on_updates(node, action),
            Action::Folder(change) => return apps.change_folder(node, change),
            Action::Delete(chat) => vec![Command::Delete(ChatId(chat))],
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
