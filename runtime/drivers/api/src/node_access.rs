//! What the server and the page need of their node besides messages.

use messages::access::{Grants, LocalNetwork};
use messages::catalog_publisher::Machine;
use messages::observer::Snapshot;
use messages::ports::transport::PathKind;
use messages::{NodeId, Wall};
use std::collections::BTreeMap;
use std::{fmt, io};

/// An error of a crate that the server does not know.
pub type NodeError = Box<dyn std::error::Error + Send + Sync>;

/// The peers of a node, and how each is reached.
pub type Links = BTreeMap<NodeId, PathKind>;

/// What the management port needs of its node besides messages.
pub trait NodeAccess: fmt::Debug + Send + Sync {
    /// Whom these peers are connected to, as far as it is known now. What is old is asked again.
    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)>;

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

    /// When each member last had a session with this node.
    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        BTreeMap::new()
    }
}

/// The peers in a node's snapshot. One that it meets in several networks is one.
#[must_use]
pub fn links_of(snapshot: &Snapshot) -> Links {
    let active = snapshot.peers().filter(|(_, _, fact)| fact.is_active());
    active
        .map(|(_, peer, fact)| (peer, fact.path.kind))
        .collect()
}
