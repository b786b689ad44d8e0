//! The application actors and drivers that come with a node. They use the same runtime as those of
//! a program that embeds one.

use actor::Registration;
use actor::files::FILES;
use chats::Chats;
use chats::store::STORE;
use driver_files::{Files, FilesConfig, Shares};
use driver_page::{UNFINISHED_UPLOAD, WebPage};
use host::Clock;
use platform::home::{INCOMING, OUTGOING};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use transfers::Transfers;

/// No transfer lasts so long. An older upload was never offered.
const UPLOAD_LASTS: Duration = Duration::from_secs(15 * 86_400);

/// The driver of `actor::files`.
pub(crate) fn files(
    (home, received): (&Path, PathBuf),
    shares: &Arc<Shares>,
    node: operations::Node,
    clock: Clock,
) -> Registration {
    let config = FilesConfig {
        received,
        uploads: outgoing(home),
        shares: Arc::clone(shares),
        fetch: Arc::new(move |peer, question| node.fetch(peer, question)),
        clock,
    };
    Registration::driver(FILES, move || {
        let mut files = Files::new(config.clone());
        move |request| files.handle(request)
    })
}

/// The folder for the page's uploads, as the paths of sent files begin.
pub(crate) fn outgoing(home: &Path) -> PathBuf {
    let folder = home.join(OUTGOING);
    std::path::absolute(&folder).unwrap_or(folder)
}

/// The actors for a user's chats and files.
pub(crate) fn for_user(page: &WebPage) -> Vec<Registration> {
    let mut all = vec![Transfers::registration()];
    all.extend(page.turns().registrations());
    if let Some(kept) = page.conversations().cloned() {
        all.push(Chats::registration());
        all.push(Registration::driver(STORE, move || {
            let kept = Arc::clone(&kept);
            move |operation| kept.operate(operation)
        }));
    }
    all
}

/// Deletes what an earlier run has left of other computers' chats, and of the page's uploads.
pub(crate) fn sweep(home: &Path) {
    let _ = fs::remove_dir_all(home.join(INCOMING));
    for upload in fs::read_dir(outgoing(home)).into_iter().flatten().flatten() {
        let modified = upload.metadata().and_then(|it| it.modified()).ok();
        let is_cut = upload.path().join(UNFINISHED_UPLOAD).exists();
        if is_cut || modified.and_then(|at| at.elapsed().ok()) > Some(UPLOAD_LASTS) {
            let _ = fs::remove_dir_all(upload.path());
        }
    }
}
