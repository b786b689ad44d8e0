//! The parts of a node that its drivers are built from.

use crate::embedding::Apps;
use crate::models::Models;
use driver_api::Readiness;
use driver_control::Actors;
use driver_page::WebPage;
use driver_store::Database;
use driver_store::lending::LendingFiles;
use management::SharedFiles;
use messages::catalog_publisher::Machine;
use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{NetworkId, NodeId};
use operations::Running;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// The parts of a node that outlive its drivers.
pub(crate) struct NodeServices {
    pub(crate) me: NodeId,
    pub(crate) boot: u64,
    pub(crate) machine: Machine,
    /// Those that operations use too.
    pub(crate) running: Arc<Running>,
    pub(crate) operations: operations::Node,
    pub(crate) actors: Actors,
    pub(crate) lending: LendingFiles,
    pub(crate) ready: Readiness,
    pub(crate) home: PathBuf,
    pub(crate) page: WebPage,
    /// Nothing where it has no engine for model files.
    pub(crate) models: Option<Models>,
    /// Nothing for the node of a community.
    pub(crate) apps: Option<Apps>,
    /// The files that actors have shared with members.
    pub(crate) shares: Arc<driver_files::Shares>,
}

impl NodeServices {
    pub(crate) fn database(&self) -> &Database {
        &self.running.networks.config.database
    }

    pub(crate) fn app_seeds(&self) -> &[messages::app::Seed] {
        self.apps.as_ref().map_or(&[], |apps| &apps.seeds)
    }

    /// Whether one of its engines computes an answer.
    pub(crate) fn is_computing(&self) -> bool {
        self.models.iter().any(|it| it.engines.are_answering())
    }

    /// What its stage runner starts from.
    pub(crate) fn stages(&self) -> Arc<driver_engine::Stages> {
        let engines = self.models.as_ref().map(|it| Arc::clone(&it.engines));
        Arc::new(driver_engine::Stages::new(self.home.clone(), engines))
    }
}

impl driver_iroh::Library for NodeServices {
    fn answer(&self, networks: &[NetworkId], question: FileQuestion) -> FileAnswer {
        let files = SharedFiles {
            database: self.database(),
            lending: &self.lending,
            engines: self.models.as_ref().map(|it| &*it.engines),
        };
        files.answer(networks, question)
    }

    fn answer_shared(&self, peer: NodeId, question: FileQuestion) -> Option<FileAnswer> {
        self.shares.answer(peer, question)
    }

    fn is_answering(&self) -> bool {
        self.is_computing()
    }
}

impl fmt::Debug for NodeServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeServices({})", self.me)
    }
}
