//! Helpers for publishing and inspecting records, and for the user settings that they carry.

use super::Mesh;
use crate::event::NodeIndex;
use messages::gossip_store::{
    AdminRequest, Fact, Input, PromptPolicy, Setting, Settings, Shared, Trusted,
};
use messages::limits::AHEAD_MAX;
use messages::ports::store::Asker;
use messages::{
    Accepting, Address, Kind, Label, Message, RecordClass, RecordKey, SignedRecord, Stamp, ToolMode,
};
use prompts::{
    PermissionEdit, PromptEdit, edit_permission, edit_prompt, permission, prompt, unset_permission,
};
use std::collections::BTreeMap;

/// The number of leading nibbles that crafted keys share.
const NEAR: u8 = 3;

/// The kind of a simulated record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "record_kind")]
pub enum About {
    /// A session record. It is public, so any member may store it.
    Session,
    /// A prompt record. It is opt-in, so only members that share such records may store it.
    Prompt,
}

impl About {
    /// The record's kind and class.
    #[must_use]
    pub const fn kind(self) -> (Kind, RecordClass) {
        match self {
            Self::Session => (Kind::SESSION_CATALOG, RecordClass::Public),
            Self::Prompt => (Kind::PROMPT, RecordClass::OptIn),
        }
    }
}

/// A tool's permission on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// All calls are allowed.
    AcceptAll,
    /// Calls need the user's approval.
    Ask,
    /// All calls are denied.
    Denied,
    /// Clears the node's own setting.
    Unset,
}

impl Mode {
    const fn tool_mode(self) -> Option<ToolMode> {
        match self {
            Self::AcceptAll => Some(ToolMode::AcceptAll),
            Self::Ask => Some(ToolMode::Ask),
            Self::Denied => Some(ToolMode::Denied),
            Self::Unset => None,
        }
    }
}

impl Mesh {
    /// Publishes `value` from a node under each of `ids`. `None` deletes the records.
    pub fn publish(
        &mut self,
        node: NodeIndex,
        about: About,
        ids: impl IntoIterator<Item = u64>,
        value: Option<&str>,
    ) {
        let (kind, class) = about.kind();
        let fact = |id: u64| Fact {
            class,
            kind,
            id: Label::truncated(&id.to_string()),
            value: value.map(|value| value.as_bytes().to_vec().into()),
            after: Stamp(0),
            expects: None,
        };
        let facts = ids.into_iter().map(fact).collect();
        self.tell_records(node, Input::Publish(facts));
    }

    /// Sets whether a node exchanges opt-in records. The setting takes effect once it is durable.
    pub fn share(&mut self, node: NodeIndex, shares: bool) {
        let set = AdminRequest::Set(vec![Setting::AutoGossip(shares)]);
        self.ask_records(node, set);
    }

    /// Sets whether a node's long responses use a standby.
    pub(crate) fn standby(&mut self, node: NodeIndex, is_on: bool) {
        self.ask_records(node, AdminRequest::Set(vec![Setting::Standby(is_on)]));
    }

    /// Sends an admin request to a node's gossip store. See [`Mesh::told`].
    pub fn ask_records(&mut self, node: NodeIndex, request: AdminRequest) {
        let input = Input::Admin {
            query: self.next_query(),
            asker: messages::observer::Asker::Gateway,
            request: Box::new(request),
        };
        self.tell_records(node, input);
    }

    fn tell_records(&mut self, node: NodeIndex, input: Input) {
        self.tell(node, Message::GossipStore(self.network, input));
    }

    /// The newest record of each register on a node's disk.
    #[must_use]
    pub fn records(&self, node: NodeIndex) -> Vec<SignedRecord> {
        let disk = &self.world.nodes[node].disk;
        let rows = disk.load(Asker::GossipStore(self.network));
        let records = rows.iter();
        records
            .filter_map(|(_, value)| postcard::from_bytes(value).ok())
            .collect()
    }

    /// Reads an author's value for `id` from a node's disk. Returns `None` if it is absent or
    /// deleted.
    #[must_use]
    pub fn record(
        &self,
        node: NodeIndex,
        author: NodeIndex,
        about: About,
        id: u64,
    ) -> Option<String> {
        let (author, (kind, _)) = (self.id(author), about.kind());
        let id = id.to_string();
        let mut records = self.records(node).into_iter();
        let found = records.find(|signed| {
            let record = &signed.record;
            (record.author, record.kind, &*record.id) == (author, kind, id.as_str())
        });
        let value = found?.record.value.clone()?;
        Some(String::from_utf8_lossy(&value).into_owned())
    }

    /// Records by this node that peers have stored, but that are missing or older on its own disk.
    #[must_use]
    pub fn undurable(&self, node: NodeIndex) -> Vec<SignedRecord> {
        let me = self.id(node);
        let own = self.records(node).into_iter();
        let own: BTreeMap<_, _> = own
            .map(|signed| (signed.record.key(), signed.record.stamp))
            .collect();
        let others = (0..self.world.nodes.len()).filter(|other| *other != node);
        let heard = others.flat_map(|other| self.records(other));
        let is_newer = |signed: &SignedRecord| {
            let stamp = own.get(&signed.record.key());
            signed.record.author == me && stamp.is_none_or(|own| *own < signed.record.stamp)
        };
        heard.filter(is_newer).collect()
    }

    /// Publishes records whose keys share a prefix with the key of session 0 of `around`. Each id
    /// takes a few thousand attempts to find.
    pub fn crowd(&mut self, node: NodeIndex, around: NodeIndex, ids: usize) {
        let (kind, _) = About::Session.kind();
        let key = |node: NodeIndex, id: u64| RecordKey::of(kind, self.id(node), &id.to_string());
        let wanted = key(around, 0);
        let is_near = |id: &u64| {
            let found = key(node, *id);
            (0..NEAR).all(|depth| found.nibble(depth) == wanted.nibble(depth))
        };
        let near: Vec<u64> = (0..).filter(is_near).take(ids).collect();
        self.publish(node, About::Session, near, Some("in the way"));
    }

    /// Looks up a fact of a node's gossip store.
    #[must_use]
    pub fn record_fact(&self, node: NodeIndex, name: &str) -> Option<String> {
        self.fact(node, Address::GossipStore(self.network), name)
    }

    /// Whether two nodes hold the same records.
    #[must_use]
    pub fn holds_the_same(&self, one: NodeIndex, other: NodeIndex) -> bool {
        let root = |node| self.record_fact(node, "root");
        root(one).is_some() && root(one) == root(other)
    }

    /// Sets a tool's permission, like `mesh-node permission`. Returns false if the change is
    /// rejected or has no effect.
    pub fn permit(&mut self, node: NodeIndex, tool: &str, mode: Mode) -> bool {
        let shared = self.shared(node, Kind::TOOL_PERMISSION);
        let fact = match mode.tool_mode() {
            None => unset_permission(&shared, tool),
            mode => {
                let edit = PermissionEdit {
                    mode,
                    ..PermissionEdit::default()
                };
                edit_permission(&shared, tool, &edit).map(Some)
            }
        };
        let Ok(Some(fact)) = fact else { return false };
        self.ask_records(node, AdminRequest::Publish(vec![fact]));
        true
    }

    /// A tool's effective permission on a node, given the records on its disk.
    #[must_use]
    pub fn permission(&self, node: NodeIndex, tool: &str) -> Mode {
        match permission(&self.shared(node, Kind::TOOL_PERMISSION), tool).mode {
            ToolMode::AcceptAll => Mode::AcceptAll,
            ToolMode::Ask => Mode::Ask,
            ToolMode::Denied => Mode::Denied,
        }
    }

    /// Adds or edits a prompt, like `mesh-node prompts edit`. Returns false if the edit is
    /// rejected.
    pub fn edit(&mut self, node: NodeIndex, id: &str, says: &str) -> bool {
        let shared = self.shared(node, Kind::PROMPT);
        let edit = PromptEdit {
            name: Some(id.to_owned()),
            system: Some(says.to_owned()),
            user: None,
        };
        let is_new = prompt(&shared, id).is_none();
        let Ok(fact) = edit_prompt(&shared, id, &edit, is_new) else {
            return false;
        };
        self.ask_records(node, AdminRequest::Publish(vec![fact]));
        true
    }

    /// A prompt's effective text on a node, given the records on its disk.
    #[must_use]
    pub fn prompt(&self, node: NodeIndex, id: &str) -> Option<String> {
        let row = prompt(&self.shared(node, Kind::PROMPT), id)?;
        Some(row.prompt.system.to_string())
    }

    /// The records of one kind on a node's disk, with default network settings.
    fn shared(&self, node: NodeIndex, kind: Kind) -> Shared {
        let mut records = self.records(node);
        records.retain(|signed| signed.record.kind == kind);
        Shared {
            me: self.id(node),
            network: self.network,
            settings: Settings {
                auto_gossip: true,
                trusted: Trusted::All,
                prompts: PromptPolicy::Newest,
                accepting: Accepting::Available,
            },
            horizon: Stamp(self.clock(node).wall.0 + AHEAD_MAX),
            records,
            left_out: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{millis, secs};
    use messages::catalog_publisher;

    /// The number of model offers stored on a node's disk.
    fn listed(mesh: &Mesh, node: NodeIndex) -> usize {
        let records = mesh.records(node).into_iter();
        let served = records
            .filter(|signed| signed.record.kind == Kind::MODEL && signed.record.value.is_some());
        served.count()
    }

    #[test]
    fn leaving_node_withdraws_offers_before_exit() {
        let mut mesh = Mesh::seed(1).nodes(3).engines(&[0]).checked().build();
        mesh.run_for(secs(5));
        assert_eq!([1, 2].map(|node| listed(&mesh, node)), [1, 1]);
        let leave = catalog_publisher::Input::Leave;
        mesh.tell(0, Message::Publisher(mesh.network(), leave));
        // A leaving node waits this long for the withdrawal.
        mesh.run_for(millis(200));
        assert_eq!([1, 2].map(|node| listed(&mesh, node)), [0, 0]);
        mesh.assert_clean();
    }
}
