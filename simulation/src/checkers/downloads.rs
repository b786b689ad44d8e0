//! An interrupted download loses no data, and a completed one yields its model.
//!
//! Each piece is written at the correct offset, and announced models are complete and intact. A
//! partial download stays in the persisted list until it completes or the user removes it.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::fetcher::is_in_place;
use crate::event::NodeIndex;
use crate::world::World;
use kernel::TraceEvent;
use messages::downloader::{Input, Request};
use messages::ports::fetcher::{Command, Operation, Unfinished};
use messages::wire::files::model_name;
use messages::{Address, Message, library};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Downloads(BTreeMap<NodeIndex, Model>);

#[derive(Default)]
struct Model {
    /// The models announced during the current event.
    announced: Vec<String>,
    /// The persisted list as of the last event.
    list: Vec<Unfinished>,
    /// Downloads that the user has removed, until they disappear from the list.
    forgotten: BTreeSet<String>,
}

impl Checker for Downloads {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        let Seen::Step(Address::Downloader, _, event) = seen else {
            return;
        };
        if let TraceEvent::Message(message) = event
            && let Message::Downloader(Input::Request(_, request)) = &**message
        {
            let model = self.0.entry(at.node).or_default();
            if let Request::Forget(asked) = request {
                model.forgotten.insert(asked.clone());
            }
        }
        for (_, message) in seen.told() {
            if let Message::Library(library::Input::Downloaded(name)) = message {
                self.0
                    .entry(at.node)
                    .or_default()
                    .announced
                    .push(name.clone());
            } else if let Message::Fetcher(Command::Work(_, Operation::Append(offset, piece))) =
                message
                && !is_in_place(piece, *offset)
            {
                found.report(at.node, "a piece is written at the place of another");
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(model) = self.0.get_mut(&node) else {
            return;
        };
        let disk = &world.nodes[node].disk.downloads;
        for name in model.announced.drain(..).filter(|name| !disk.has(name)) {
            found.report(
                node,
                format!("{name} is announced, but is not whole and sound"),
            );
        }
        if model.list == disk.list {
            return;
        }
        for Unfinished { asked, file } in std::mem::replace(&mut model.list, disk.list.clone()) {
            if disk.list.iter().any(|it| it.asked == asked) || model.forgotten.remove(&asked) {
                continue;
            }
            if file.is_some_and(|it| disk.files.contains_key(&it) && !disk.has(&model_name(&it))) {
                found.report(node, format!("the unfinished download of {asked} is lost"));
            }
        }
    }
}
