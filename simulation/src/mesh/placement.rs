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
            self.change_model(node, model, FileChange::Delete);
        }
        if !self.world.nodes[node].engines.is_empty() {
            self.ask_library(node, Request::Offer(name));
        }
    }

    pub(crate) fn pull(&mut self, node: NodeIndex, model: Numbered, is_on: bool) {
        use messages::downloader::Request::{Forget, Start};
        if !self.world.nodes[node].engines.is_empty() {
            self.ask_downloader(node, if is_on { Start } else { Forget }(model.name()));
        }
    }

    /// The node's user changes every file of a model, and does not tell the node.
    pub(crate) fn change_model(&mut self, node: NodeIndex, model: Numbered, how: FileChange) {
        let (now, disk) = (self.time(), &mut self.world.nodes[node].disk);
        let models = &mut disk.library.models;
        let old = Vec::from_iter(models.extract_if(.., |_, it| it.weights == model.weights()));
        if how != FileChange::Move && !old.is_empty() {
            disk.downloads.lost_at.push(now);
        }
        for (path, mut file) in old {
            if how == FileChange::Overwrite {
                file.weights += 1_000;
                models.insert(path, file);
            } else if how == FileChange::Move {
                models.insert(format!("/elsewhere/{}", model.name()), file);
            }
        }
        if how != FileChange::Overwrite {
            (disk.downloads.files)
                .retain(|path, it| !(it.is_whole && path.ends_with(&model.file())));
        }
    }
}

/// What a user does to a model's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileChange {
    /// Saves other weights under its name.
    Overwrite,
    /// Moves it out of the node's folder.
    Move,
    /// Deletes it.
    Delete,
}
