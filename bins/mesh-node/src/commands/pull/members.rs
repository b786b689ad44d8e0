//! The members of the running node, as a download of this command reaches them.

use crate::commands::status::snapshot_of;
use crate::print;
use messages::NodeId;
use messages::downloader::{Providers, Wanted};
use messages::wire::files::{FileAnswer, FileQuestion};
use node::operations::Node;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

/// How often a node that has just started is asked whether it has met a provider.
const LOOK: Duration = Duration::from_millis(200);

/// The node of this home.
pub(super) struct ThroughNode(pub(super) PathBuf);

impl hub::Members for ThroughNode {
    fn providers(&self, wanted: &Wanted) -> Providers {
        loop {
            match snapshot_of(&self.0).map(|(_, snapshot)| Providers::of(wanted, &snapshot)) {
                Ok(Providers::NotYet(_)) => sleep(LOOK),
                Ok(providers) => return providers,
                Err(error) => {
                    // The hub is reached without a node.
                    if !error
                        .downcast_ref()
                        .is_some_and(node::operations::Error::is_not_running)
                    {
                        print::note(&format!("Could not ask members for the model: {error}"));
                    }
                    return Providers::Nobody;
                }
            }
        }
    }

    fn ask(&self, node: NodeId, question: FileQuestion) -> FileAnswer {
        Node::new(&self.0).fetch(node, question)
    }
}
