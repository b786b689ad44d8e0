//! When each member last had a session with this node: the file `seen.json` of the home.

use driver_store::replace;
use host::Locked;
use messages::{Micros, NodeId, Wall};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The times. The monitor writes them, and the page reads them.
#[derive(Debug)]
pub struct Presence {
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
    #[must_use]
    pub fn open(home: &Path) -> Self {
        let path = home.join(platform::home::SEEN);
        let bytes = std::fs::read(&path).unwrap_or_default();
        let rows: Vec<(NodeId, Wall)> = serde_json::from_slice(&bytes).unwrap_or_default();
        let state = Mutex::new(State {
            seen: rows.into_iter().collect(),
            ..State::default()
        });
        Self { path, state }
    }

    /// When each member last had a session.
    #[must_use]
    pub fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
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

/// After a restart, a time is wrong by at most this much.
const WRITE_EVERY: Micros = Micros::from_secs(600);
/// Twice the members of the largest community.
const KEPT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Folder;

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
