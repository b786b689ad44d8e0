//! Notices when a model's file is overwritten under its process, which maps it into memory.

use super::failure::Failed;
use messages::ports::processes::Cause;
use models::ModelFile;
use models::files::{OpenFiles, Overwritten};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

/// A disk that hangs delays one frame by this much. Nothing can be written to it meanwhile.
const CHECK_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct FileGuard {
    /// The first check of any clone opens its files.
    model: Arc<(ModelFile, OnceLock<OpenFiles>)>,
    late: Option<JoinHandle<Result<(), Overwritten>>>,
}

impl FileGuard {
    pub(super) fn new(file: ModelFile) -> Self {
        Self {
            model: Arc::new((file, OnceLock::new())),
            late: None,
        }
    }

    /// Fails if what the process has computed so far may come from other weights.
    pub(super) async fn check(&mut self) -> Result<(), Failed> {
        if self.late.as_ref().is_some_and(|it| !it.is_finished()) {
            return Ok(());
        }
        let model = Arc::clone(&self.model);
        let check = move || model.1.get_or_init(|| model.0.open()).not_overwritten();
        let check = self.late.insert(spawn_blocking(check));
        match timeout(CHECK_WAIT, check).await {
            Ok(Ok(Err(why))) => Err(Failed::new(Cause::Unservable, why.to_string())),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl Clone for FileGuard {
    fn clone(&self) -> Self {
        Self {
            model: Arc::clone(&self.model),
            late: None,
        }
    }
}
