//! Acknowledged library changes persist until the owner reverses them.
//!
//! An acknowledged load stays in the `served` file and an acknowledged unload stays out of it,
//! despite crashes and requests about other models. The load of a network's copy ends with that
//! copy. No request is answered twice.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::world::World;
use kernel::{Signal, TraceEvent};
use messages::library::{Input, Inventory, Reply, Request};
use messages::placer::CopyId;
use messages::ports::control::{Answer, Command};
use messages::{Address, Message, ModelId, QueryId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Library(BTreeMap<NodeIndex, Model>);

/// A load or an unload.
#[derive(Clone)]
struct Change {
    text: String,
    is_load: bool,
}

impl Change {
    /// Whether this change might undo an acknowledged one for this file. May give false positives.
    fn may_undo(&self, path: &str, is_served: bool) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        let is_repository = self.text.contains('/') && !self.text.starts_with('/');
        self.is_load != is_served && (self.text.contains(name) || is_repository)
    }
}

#[derive(Default)]
struct Model {
    /// The requested changes in order, and the requests that are still unanswered.
    asked: Vec<Change>,
    unanswered: BTreeMap<QueryId, Option<usize>>,
    /// The changes acknowledged during the current event.
    confirmed: Vec<usize>,
    /// Whether each file must be served or must not be.
    promises: BTreeMap<String, bool>,
    /// One path per model. A request for one copy also affects the others.
    paths: BTreeMap<ModelId, String>,
    copies: Vec<String>,
}

impl Checker for Library {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        let Seen::Step(Address::Library, _, event) = seen else {
            return;
        };
        if let TraceEvent::Message(message) = event
            && let Message::Library(Input::Request { query, request, .. }) = &**message
        {
            self.0.entry(at.node).or_default().ask(*query, request);
        }
        let Some(model) = self.0.get_mut(&at.node) else {
            return;
        };
        if let TraceEvent::Signal(Signal::Started(_)) = event {
            model.unanswered.clear();
        }
        for (_, message) in seen.told() {
            let Message::Control(Command::Answer { query, answer }) = message else {
                continue;
            };
            let is_done = **answer == Answer::Library(Box::new(Ok(Reply::Done)));
            match model.unanswered.remove(query) {
                Some(change) => model.confirmed.extend(change.filter(|_| is_done)),
                None => found.report(at.node, "the library answers a request twice"),
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(model) = self.0.get_mut(&node) else {
            return;
        };
        let place = &world.nodes[node];
        let in_force = (place.boot.as_ref()).and_then(|it| it.drivers.models.inventory.as_ref());
        let none = Inventory::default();
        model.follow(in_force.unwrap_or(&none));
        let is_there = |path: &String| place.disk.library.models.contains_key(path);
        (model.promises).retain(|path, _| CopyId::folder_of(path).is_none() || is_there(path));
        for (path, is_served) in &model.promises {
            if place.disk.library.served.contains(path) == *is_served {
                continue;
            }
            let sentence = if *is_served {
                format!("the confirmed load of {path} is not stored")
            } else {
                format!("{path} is served again after its confirmed unload")
            };
            found.report(node, sentence);
        }
    }
}

impl Model {
    fn ask(&mut self, query: QueryId, request: &Request) {
        let (Request::Load(text) | Request::Unload(text)) = request else {
            self.unanswered.insert(query, None);
            return;
        };
        let change = Change {
            text: text.clone(),
            is_load: matches!(request, Request::Load(_)),
        };
        (self.promises).retain(|path, is_served| !change.may_undo(path, *is_served));
        self.unanswered.insert(query, Some(self.asked.len()));
        self.asked.push(change);
    }

    /// Converts acknowledged changes into per-file expectations.
    fn follow(&mut self, in_force: &Inventory) {
        for file in in_force.files() {
            let first = (self.paths.entry(file.id)).or_insert_with(|| file.path.clone());
            if *first != file.path && !self.copies.contains(&file.path) {
                self.copies.extend([first.clone(), file.path.clone()]);
            }
        }
        for at in std::mem::take(&mut self.confirmed) {
            let (Change { text, is_load }, later) = (&self.asked[at], &self.asked[at + 1..]);
            let mut named = in_force.files().filter(|file| file.name == *text);
            let only = named.next().filter(|_| named.next().is_none());
            let path = only
                .map(|it| &it.path)
                .or_else(|| text.starts_with('/').then_some(text));
            if let Some(path) = path
                && !later.iter().any(|it| it.may_undo(path, *is_load))
            {
                self.promises.insert(path.clone(), *is_load);
            }
        }
        self.promises.retain(|path, _| !self.copies.contains(path));
    }
}
