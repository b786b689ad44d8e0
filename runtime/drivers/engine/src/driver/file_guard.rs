//! Notices when a model's file is overwritten under its process, which maps it into memory.

use super::failure::Failed;
use messages::ports::processes::Cause;
use models::ModelFile;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

/// A disk that hangs delays one frame by this much. Nothing can be written to it meanwhile.
const CHECK_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct FileGuard {
    file: Arc<ModelFile>,
    late: Option<JoinHandle<Result<(), String>>>,
}

impl FileGuard {
    pub(super) fn new(file: ModelFile) -> Self {
        Self {
            file: Arc::new(file),
            late: None,
        }
    }

    /// Fails if what the process has computed so far may come from other weights.
    pub(super) async fn check(&mut self) -> Result<(), Failed> {
        if self.late.as_ref().is_some_and(|it| !it.is_finished()) {
            return Ok(());
        }
        let file = Arc::clone(&self.file);
        let check = self
            .late
            .insert(spawn_blocking(move || file.not_overwritten()));
        match timeout(CHECK_WAIT, check).await {
            Ok(Ok(Err(why))) => Err(Failed::new(Cause::Unservable, why)),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
