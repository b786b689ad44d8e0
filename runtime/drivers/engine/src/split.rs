//! The drivers of split models. The splitter and the stage host decide, and these do the I/O.
//!
//! A helper computes each stage in a process of its own, which lives as long as the loan: its own
//! models are not interrupted, and the memory is free as soon as the owner is gone.

mod files;
mod loan;
pub(crate) mod owner;
mod process;
mod runner;
mod store;

pub use files::remove_stages;
pub use process::measure_speed;
pub use runner::{StageRunner, Stages};
pub use store::SplitStore;

use models::Computer;

/// Does work that waits for a disk or another process. Its panic becomes the caller's.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this task too.
            Err(_) => std::future::pending().await,
        },
    }
}
