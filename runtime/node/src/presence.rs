//! When each member last had a session with this node: the file `seen.json` of the home.

use driver_store::replace;
use host::{Directory, Locked, LogTail};
use messages::{Address, Micros, NodeId, Wall};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::spawn_blocking;

#[derive(Debug)]
pub(crate) struct Presence {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    seen: BTreeMap<NodeId, Wall>,
    here: BTreeSet<NodeId>,
    written: Wall,
}

impl Presence {
    /// A file that cannot be read is begun again: nothing depends on it.
    pub(crate) fn open(home: &Path) -> Self {
        let path = home.join(platform::home::SEEN);
        let bytes = std::fs::read(&path).unwrap_or_default();
        let rows: Vec<(NodeId, Wall)> = serde_json::from_slice(&bytes).unwrap_or_default();
        let state = Mutex::new(State {
            seen: rows.into_iter().collect(),
            ..State::default()
        });
        Self { path, state }
    }

    pub(crate) fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        self.state.locked().seen.clone()
    }

    /// These members have sessions now. It is written when one has left, and now and then.
    pub(crate) fn note(&self, now: Wall, here: BTreeSet<NodeId>) {
        let mut state = self.state.locked();
        state.seen.extend(here.iter().map(|node| (*node, now)));
        let is_old = !here.is_empty() && now.since(state.written) >= WRITE_EVERY;
        let has_left = !std::mem::replace(&mut state.here, here).is_subset(&state.here);
        if is_old || has_left {
            let mut rows: Vec<(NodeId, Wall)> = state.seen.clone().into_iter().collect();
            rows.sort_by_key(|(_, at)| std::cmp::Reverse(*at));
            rows.truncate(KEPT_MAX);
            (state.seen, state.written) = (rows.iter().copied().collect(), now);
            drop(state);
            // The next write may succeed, and a full disk is reported by what matters more.
            let _ = replace(&self.path, &serde_json::to_vec(&rows).unwrap_or_default());
        }
    }
}

/// Notes who is here, and gives the log the members' names. Runs as long as the node.
pub(crate) async fn keep_noting(presence: Arc<Presence>, log: LogTail, directory: Arc<Directory>) {
    let mut logged = Arc::default();
    loop {
        let names = directory.names();
        if !Arc::ptr_eq(&names, &std::mem::replace(&mut logged, Arc::clone(&names))) {
            log.set_names(&names);
        }
        let sessions = directory.addresses().into_iter().filter_map(|who| {
            let Address::Session(_, peer) = who else {
                return None;
            };
            Some(peer)
        });
        // A session begins before its peer is admitted, and only members have names.
        let sessions: BTreeSet<NodeId> = sessions.collect();
        let members = names.nodes().map(|(node, _)| node);
        let here = members.filter(|it| sessions.contains(it)).collect();
        let (presence, now) = (Arc::clone(&presence), directory.clock().now().wall);
        // After a panic, which is logged, the next poll notes the same members.
        let _ = spawn_blocking(move || presence.note(now, here)).await;
        tokio::time::sleep(POLL).await;
    }
}

/// How exact the time of a member's last session is.
const POLL: Duration = Duration::from_secs(1);
/// After a restart, a time is wrong by at most this much.
const WRITE_EVERY: Micros = Micros::from_secs(600);
/// Twice the members of the largest community.
const KEPT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readiness::tests::Folder;

    #[test]
    fn when_a_member_left_is_known_after_a_restart() {
        let home = Folder::new("presence");
        let (ben, carla) = (NodeId([1; 32]), NodeId([2; 32]));
        let presence = Presence::open(&home.0);
        presence.note(Wall(5), [ben, carla].into());
        presence.note(Wall(7), [carla].into());
        assert_eq!(
            Presence::open(&home.0).last_seen(),
            [(ben, Wall(5)), (carla, Wall(7))].into()
        );
    }
}
