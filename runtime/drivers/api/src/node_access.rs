//! What the server and the page need of their node besides messages.

use messages::access::{Grants, LocalNetwork};
use messages::catalog_publisher::Machine;
use messages::observer::Snapshot;
use messages::ports::management::{Request, Response as Answer};
use messages::ports::transport::PathKind;
use messages::{NetworkId, NodeId, Wall};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, io};

/// An error of a crate that the server does not know.
pub type NodeError = Box<dyn std::error::Error + Send + Sync>;

/// The peers of a node, and how each is reached.
pub type Links = BTreeMap<NodeId, PathKind>;

/// What the management port needs of its node besides messages.
pub trait NodeAccess: fmt::Debug + Send + Sync {
    /// Whom these peers are connected to, as far as it is known now. What is old is asked again.
    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)>;

    /// Has the node carry out a request, as for a command, and waits for its answer.
    fn ask(&self, request: &Request) -> Result<Answer, NoAnswer>;

    /// The text of a document, of at most `most` bytes, and what it lacks.
    fn document(&self, _file: &[u8], _most: usize) -> Result<(String, Vec<String>), NodeError> {
        Err("This computer cannot read documents.".into())
    }

    /// A picture as a JPEG.
    fn picture(&self, _file: &[u8]) -> Result<Vec<u8>, NodeError> {
        Err("This computer cannot convert pictures.".into())
    }

    /// The networks to which this computer is attached now.
    fn local_networks(&self) -> Vec<LocalNetwork> {
        Vec::new()
    }

    /// What was stored last about phones and guests.
    fn read_visitors(&self) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    /// Stores that durably.
    fn write_visitors(&self, _bytes: &[u8]) -> io::Result<()> {
        Ok(())
    }

    /// Whether a restore has brought back access that its user has yet to confirm.
    fn is_restored(&self) -> bool {
        false
    }

    /// The file of grants.
    fn read_grants(&self) -> Result<Grants, NodeError> {
        Ok(Grants::new())
    }

    /// Replaces that file if it is as before. Returns whether it has.
    fn update_grants(&self, _before: &Grants, _after: Grants) -> bool {
        false
    }

    /// The networks to which requests for the model `auto` may go. It reads the database.
    fn auto_networks(&self) -> Result<Vec<messages::NetworkId>, NodeError> {
        Ok(Vec::new())
    }

    /// Asks the actor that knows the owner's other computers. Nothing if the node has none.
    fn chats(&self, _request: chats::Request) -> Option<Result<chats::Answer, chats::Error>> {
        None
    }

    /// Has that actor open or move chats, and waits for the end.
    fn fetch_chats(&self, _request: chats::Request) -> Result<(), chats::Error> {
        Err(chats::Error::NoLinks)
    }

    /// The folder for files that the page uploads. Nothing if the node sends no files.
    fn uploads(&self) -> Option<std::path::PathBuf> {
        None
    }

    /// What this node publishes about its computer.
    fn machine(&self) -> Machine {
        Machine::default()
    }

    /// What leaves, backs up and restores, and the node's folder.
    fn maintenance(&self) -> Option<(&dyn Maintenance, &Path)> {
        None
    }

    /// When each member last had a session with this node.
    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        BTreeMap::new()
    }
}

/// Why a node does not answer a request of management.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// It does not take requests at this moment.
    Closed,
    /// It took the request, and its answer is lost.
    Lost,
}

/// The peers in a node's snapshot. One that it meets in several networks is one.
#[must_use]
pub fn links_of(snapshot: &Snapshot) -> Links {
    let active = snapshot.peers().filter(|(_, _, fact)| fact.is_active());
    active
        .map(|(_, peer, fact)| (peer, fact.path.kind))
        .collect()
}

/// What the program that runs a node does for its page. Leaving and restoring need the node
/// stopped, so the program stops it after the answer, and starts it again. Each call blocks, and
/// each error is a sentence for the user.
pub trait Maintenance: std::fmt::Debug + Send + Sync {
    /// Leaves a network. Returns `codes[]` (name, code) for members who need a new invitation.
    fn leave(&self, network: NetworkId) -> Result<Value, String>;
    /// Writes a backup to a new file. Returns what it lacks.
    fn backup(&self, file: &Path) -> Result<Vec<String>, String>;
    /// Restores the backup in a file, and deletes that file.
    fn restore(&self, file: &Path) -> Result<(), String>;
    /// Why the last leaving or restore failed after its request was answered.
    fn failure(&self) -> Option<String>;
    /// Changes the settings that `change` names, and returns all of them: `login`,
    /// `auto_update`, `gpu_memory`, `main_memory` and `contexts`. The last three restart the node.
    fn settings(&self, _change: Value) -> Result<Value, String> {
        Err("This program does not offer that on its page.".to_owned())
    }
    /// Where other computers get this program, if it is a published release.
    fn installers(&self) -> Option<Installers> {
        None
    }
}

/// The addresses of a release's installers.
#[derive(Debug, serde::Serialize, schemars::JsonSchema)]
pub struct Installers {
    /// The script for Linux and macOS.
    pub script: String,
    /// The setup program for Windows.
    pub windows: String,
}
