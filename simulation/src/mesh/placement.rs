//! Helpers for targets, disk budgets and placed copies.

use super::Mesh;
use crate::drivers::fetcher::Numbered;
use crate::event::NodeIndex;
use messages::gossip_store::{AdminRequest, Setting, setting_row};
use messages::library::Request;
use messages::ports::store::Asker;
use messages::{Budget, Label, Micros, Target};

impl Mesh {
    /// The budget that is stored on a node's disk.
    pub(crate) fn disk_budget(&self, node: NodeIndex) -> Budget {
        let (key, _) = setting_row(self.network, &Setting::DiskBudget(Budget::default()));
        let rows = self.world.nodes[node]
            .disk
            .load(Asker::GossipStore(self.network));
        let row = rows.iter().find(|(of, _)| *of == key);
        if let Some(Setting::DiskBudget(budget)) = row.and_then(|it| messages::read_whole(&it.1)) {
            return budget;
        }
        Budget::default()
    }

    pub(crate) fn set_disk_budget(&mut self, node: NodeIndex, mib: u64) {
        let budget = Budget {
            bytes: mib.saturating_mul(1 << 20),
            // The fastest computers are seven times as fast as the slowest.
            speed: 5_000 * (1 + u32::try_from(node % 7).unwrap_or(0)),
        };
        self.ask_records(node, AdminRequest::Set(vec![Setting::DiskBudget(budget)]));
    }

    pub(crate) fn keep(&mut self, node: NodeIndex, model: Numbered, copies: u8, grace: Micros) {
        let target = Target {
            chosen: messages::Wall(self.time()),
            copies,
            name: Label::truncated(&model.name()),
            bytes: model.bytes(),
            grace,
            sleep_limit: Target::SLEEP_LIMIT,
        };
        self.ask_records(node, AdminRequest::Publish(vec![target.fact(model.id())]));
    }

    /// The node's user gets a model, or deletes every file of it.
    pub(crate) fn set_own_model(&mut self, node: NodeIndex, model: Numbered, is_there: bool) {
        let name = model.name();
        if is_there {
            self.put_model(
                node,
                &format!("/models/hub/org/own/{name}"),
                model.weights(),
                0,
            );
        } else {
            let disk = &mut self.world.nodes[node].disk;
            disk.downloads.deleted_by_user += u64::from(model.is_on(disk));
            (disk.library.models).retain(|_, it| it.weights != model.weights());
            (disk.downloads.files)
                .retain(|path, it| !(it.is_whole && path.ends_with(&model.file())));
        }
        if !self.world.nodes[node].engines.is_empty() {
            self.ask_library(node, Request::Offer(name));
        }
    }
}
