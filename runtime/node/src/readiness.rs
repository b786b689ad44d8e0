//! Whether the node is ready: every static actor runs, and every network knows where it listens.

use driver_api::Readiness;
use host::Directory;
use messages::Address;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a start waits before it goes on without being ready.
const READY_WAIT: Duration = Duration::from_secs(10);
/// How often a starting node is checked.
const START_LOOK: Duration = Duration::from_millis(5);

/// Has each question about readiness look at the actors themselves, so that no answer is stale.
/// Then waits for the node to be ready, for a bounded time. The monitor sets `listens`.
pub(crate) async fn begin(
    ready: &Readiness,
    directory: &Arc<Directory>,
    expected: Vec<Address>,
    listens: Arc<AtomicBool>,
) {
    let directory = Arc::downgrade(directory);
    ready.set_probe(move || {
        let directory = directory.upgrade();
        let runs = |who: &Address| directory.iter().any(|it| it.depth(*who).is_some());
        let missing: Vec<Address> = expected.iter().copied().filter(|it| !runs(it)).collect();
        why_not(&missing, listens.load(Ordering::Relaxed))
    });
    let is_ready = async {
        while ready.why_not().is_some() {
            tokio::time::sleep(START_LOOK).await;
        }
    };
    // A node that is not ready yet says why.
    let _ = tokio::time::timeout(READY_WAIT, is_ready).await;
}

fn why_not(missing: &[Address], listens: bool) -> Option<String> {
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
        return Some(format!("not running: {}", names.join(", ")));
    }
    (!listens).then(|| "no address to listen on was found".to_owned())
}

#[cfg(test)]
pub(crate) mod tests;
