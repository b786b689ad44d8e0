//! Tracks the children of application actors and notifies their parents.

use super::{Action, Switchboard};
use crate::{Child, Exit, How, Incarnation, Signal, Source};
use messages::limits::CHILDREN_OF_NODE_MAX;
use messages::observer::ChildState;
use messages::{ActorName, Address};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum running children reported to the observer; more would flood a console. The same number
/// of slots is reserved for failing children.
const SHOWN_MAX: usize = 256;
/// Slots that recovered children give up for future failures.
const SPARE: usize = 64;

#[derive(Debug)]
pub(super) struct Children {
    by_parent: BTreeMap<ActorName, BTreeSet<ActorName>>,
    count: usize,
    /// Incarnations held back until their predecessor's children have exited.
    held: BTreeMap<ActorName, (Arc<Child>, Incarnation)>,
    pub(super) shown: BTreeSet<ActorName>,
}

impl Children {
    pub(super) const NONE: Self = Self {
        by_parent: BTreeMap::new(),
        count: 0,
        held: BTreeMap::new(),
        shown: BTreeSet::new(),
    };

    /// Whether to report this state to the observer. If slots are scarce, a recovered child
    /// releases its slot and is reported as gone.
    pub(super) fn show(&mut self, name: ActorName, state: &mut ChildState) -> bool {
        if matches!(state, ChildState::Running { .. }) && self.shown.len() > 2 * SHOWN_MAX - SPARE {
            *state = ChildState::Gone;
        }
        let places = match state {
            ChildState::Gone => return self.shown.remove(&name),
            ChildState::Running { .. } => SHOWN_MAX,
            ChildState::Restarting { .. } | ChildState::Failed { .. } => 2 * SHOWN_MAX,
        };
        if self.shown.len() < places {
            self.shown.insert(name);
        }
        self.shown.contains(&name)
    }
}

impl Switchboard {
    /// Admits a child if its running parent requested it and the node is below its limit.
    pub(super) fn adopt(&mut self, from: Source, name: ActorName, out: &mut Vec<Action>) -> bool {
        let asker = self.watcher(from).map(|(who, _)| who);
        let Some(parent) = name.parent().filter(|it| asker == Some(Address::App(*it))) else {
            return false;
        };
        if self.children.count >= CHILDREN_OF_NODE_MAX {
            let why = Exit::StartFailed("the node has too many children".to_owned());
            self.tell_parent(name, why, out);
            self.tell_parent(name, Exit::NoActor, out);
            return false;
        }
        self.children.count += 1;
        let siblings = self.children.by_parent.entry(parent).or_default();
        siblings.insert(name)
    }

    /// Spawns an incarnation, or defers it while its predecessor's children hold their keys.
    pub(super) fn spawn(
        &mut self,
        child: Arc<Child>,
        incarnation: Incarnation,
        out: &mut Vec<Action>,
    ) {
        if let Address::App(name) = child.at
            && self.children.by_parent.contains_key(&name)
        {
            self.children.held.insert(name, (child, incarnation));
        } else {
            out.push(Action::Spawn { child, incarnation });
        }
    }

    /// Stops an exited application actor's children and reports an abnormal exit to its parent.
    pub(super) fn tell_family(&mut self, name: ActorName, exit: &Exit, out: &mut Vec<Action>) {
        let children = self.children.by_parent.get(&name).into_iter().flatten();
        for child in Vec::from_iter(children.copied()) {
            self.stop(Address::App(child), How::Drain, out);
        }
        if exit.is_abnormal() {
            self.tell_parent(name, exit.clone(), out);
        }
    }

    /// Removes a child and frees its key.
    pub(super) fn disown(&mut self, name: ActorName, out: &mut Vec<Action>) {
        self.tell_parent(name, Exit::NoActor, out);
        let by_parent = &mut self.children.by_parent;
        let family = (name.parent()).and_then(|it| Some((it, by_parent.get_mut(&it)?)));
        let Some((parent, siblings)) = family else {
            return;
        };
        self.children.count -= usize::from(siblings.remove(&name));
        if siblings.is_empty() {
            by_parent.remove(&parent);
            if let Some((child, incarnation)) = self.children.held.remove(&parent)
                && self.entry_of(child.at, incarnation).is_some()
            {
                out.push(Action::Spawn { child, incarnation });
            }
        }
    }

    fn tell_parent(&mut self, name: ActorName, why: Exit, out: &mut Vec<Action>) {
        if let Some(parent) = name.parent() {
            let down = Signal::down(Address::App(name), why);
            self.signal(Address::App(parent), None, down, out);
        }
    }

    pub(super) fn children_invariants(&self) {
        let Children {
            by_parent, held, ..
        } = &self.children;
        let known = by_parent.values().flatten().chain(&self.children.shown);
        for name in known {
            assert!(self.entries.contains(&Address::App(*name)), "a lost child");
        }
        let all = self.entries.each().filter_map(|(who, _)| who.as_child());
        assert_eq!(all.count(), self.children.count, "an orphan");
        let waits = |name| by_parent.contains_key(name);
        assert!(held.keys().all(waits), "a parent waits for nobody");
    }
}
