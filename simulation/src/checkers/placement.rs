//! Placement stays within what users allow, and never takes a copy that is needed.
//!
//! An order needs a budget with room for the model, and a node that is not held. When a complete
//! copy is deleted, as many other disks as its target asks for have the model, and at least one,
//! unless its user has a file of it. A pull that has succeeded has left such a file.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::fetcher::Numbered;
use crate::event::NodeIndex;
use crate::node::Node;
use crate::world::World;
use kernel::TraceEvent;
use messages::placer::{CopyId, Folder, Input, Order};
use messages::ports::fetcher::Command;
use messages::{Address, Kind, Message, Micros, ModelId, Target, downloader, library};
use std::collections::BTreeMap;

/// Longer than a round of promises.
const RELIED_ON: Micros = Micros::from_secs(30);

#[derive(Default)]
pub(super) struct Placement(BTreeMap<NodeIndex, Placer>);

/// What one placer has been told, and what it has done during the current event.
#[derive(Default)]
struct Placer {
    budget: u64,
    is_closed: bool,
    is_held: bool,
    targets: BTreeMap<ModelId, u8>,
    order: Option<Order>,
    new_order: Option<ModelId>,
    deleted: Vec<ModelId>,
    pulled: Vec<String>,
}

impl Placer {
    fn on_input(&mut self, input: &Input, found: &Findings) {
        if let Input::Network(view) = input {
            (self.budget, self.is_closed) = (view.sharing.budget.bytes, !view.sharing.is_open);
        } else if let Input::Terms { is_held, .. } = input {
            self.is_held = *is_held;
        } else if let Input::Records(records) = input {
            for ((kind, author, id), value) in &records.values {
                if (*kind, found.index(*author)) == (Kind::TARGET, Some(0))
                    && let (Ok(model), Some(value)) = (id.parse(), value)
                    && let Ok(target) = Target::decode(value)
                {
                    self.targets.insert(model, target.copies);
                }
            }
        }
    }
}

impl Checker for Placement {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        if let Seen::Step(Address::Downloader, ..) = seen {
            for (_, message) in seen.told() {
                if let Message::Library(library::Input::Downloaded(name)) = message {
                    self.0.entry(at.node).or_default().pulled.push(name.clone());
                }
            }
        }
        let Seen::Step(Address::Placer, _, event) = seen else {
            return;
        };
        let placer = self.0.entry(at.node).or_default();
        if let TraceEvent::Message(message) = event
            && let Message::Placer(input) = &**message
        {
            placer.on_input(input, found);
        }
        for (_, message) in seen.told() {
            if let Message::Downloader(downloader::Input::Place(order)) = message {
                let order = order.as_deref().cloned();
                if std::mem::replace(&mut placer.order, order) != placer.order {
                    placer.new_order = placer.order.as_ref().map(|it| it.source.model);
                }
            } else if let Message::Fetcher(Command::Placed(_, folders, _)) = message {
                let complete = folders.iter().filter(|it| it.is_complete);
                let models =
                    complete.filter_map(|it| it.name.split_once('-')?.1.parse::<ModelId>().ok());
                placer.deleted.extend(models);
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(placer) = self.0.get_mut(&node) else {
            return;
        };
        if let Some(model) = placer.new_order.take().and_then(Numbered::with_id) {
            let folders = world.nodes[node].disk.downloads.folders().into_iter();
            let others = folders.filter(|it| !it.name.ends_with(&model.id().to_string()));
            if placer.budget == 0 || placer.is_held || placer.is_closed {
                found.report(node, "a copy is made without its user's consent");
            } else if others.map(|it| it.bytes).sum::<u64>() + model.bytes() > placer.budget {
                found.report(node, "a copy exceeds the disk budget");
            }
        }
        let files = world.nodes[node].disk.library.models.iter();
        let own = files.filter(|(path, _)| CopyId::folder_of(path).is_none());
        // A user may change a file just after its node has looked at it.
        let lost_lately = |it: &Node| {
            let all = it.disk.downloads.lost_at.iter();
            all.filter(|at| world.time - **at <= RELIED_ON.0).count() as u64
        };
        for name in placer.pulled.drain(..) {
            let is_placed = |it: &Folder| {
                it.is_complete
                    && Numbered::named(&name)
                        .is_some_and(|model| it.name.ends_with(&model.id().to_string()))
            };
            if world.nodes[node]
                .disk
                .downloads
                .folders()
                .iter()
                .any(is_placed)
                && !own.clone().any(|(path, _)| path.ends_with(&name))
                && lost_lately(&world.nodes[node]) == 0
            {
                found.report(node, "a pull ends with a copy that the network may delete");
            }
        }
        for model in placer.deleted.drain(..).filter_map(Numbered::with_id) {
            if own.clone().any(|(_, it)| it.weights == model.weights())
                || lost_lately(&world.nodes[node]) > 0
            {
                continue;
            }
            let others = world.nodes.iter().filter(|it| it.index != node);
            let copies = others.filter(|it| model.is_on(&it.disk)).count() as u64;
            let excused: u64 = world.nodes.iter().map(lost_lately).sum();
            let wanted = placer
                .targets
                .get(&model.id())
                .map_or(u8::MAX, |it| *it.max(&1));
            if copies + excused < wanted.into() {
                found.report(
                    node,
                    format!("a copy is removed while {copies} of {wanted} remain"),
                );
            }
        }
    }
}
