//! Helpers for a node's model files and library requests.

use super::Mesh;
use crate::drivers::model_store::ModelFile;
use crate::drivers::processes::{Health, Process};
use crate::event::NodeIndex;
use messages::library::{Input, Inventory, Request};
use messages::observer::Asker;
use messages::{Address, Message, QueryId};

impl Mesh {
    /// Sends a request to a running node's library: offers as a client, all others as the owner.
    pub(crate) fn ask_library(&mut self, node: NodeIndex, request: Request) {
        let Some(boot) = &mut self.world.nodes[node].boot else {
            return;
        };
        boot.drivers.models.requests += 1;
        let query = QueryId(boot.drivers.models.requests);
        let asker = if matches!(request, Request::Offer(_)) {
            Asker::Gateway
        } else {
            Asker::Control
        };
        let input = Input::Request {
            query,
            asker,
            request,
        };
        self.tell(node, Message::Library(input));
    }

    /// Writes a model file. Models live under `/models`, and downloads under `/models/hub`.
    pub(crate) fn put_model(&mut self, node: NodeIndex, path: &str, weights: u64, gib: u64) {
        let file = ModelFile {
            weights,
            gib,
            is_digested: false,
        };
        let files = &mut self.world.nodes[node].disk.library.models;
        files.insert(path.to_owned(), file);
    }

    /// Deletes a model file. Returns whether it existed.
    pub(crate) fn delete_model(&mut self, node: NodeIndex, path: &str) -> bool {
        let files = &mut self.world.nodes[node].disk.library.models;
        files.remove(path).is_some()
    }

    /// The model processes on a node's scheduled device.
    pub(crate) fn processes(&self, node: NodeIndex) -> impl Iterator<Item = &Process> {
        self.boot(node)
            .into_iter()
            .flat_map(|it| it.drivers.processes.all.values())
    }

    /// Sets the health of all matching processes. Returns whether any changed.
    pub(crate) fn strike_processes(
        &mut self,
        node: NodeIndex,
        is_meant: impl Fn(&Process) -> bool,
        health: Health,
    ) -> bool {
        let loading = self
            .processes(node)
            .filter(|it| is_meant(it) && !it.is_loaded());
        let loading = Vec::from_iter(loading.map(|it| (node, it.name.clone())));
        self.struck_loads.extend(loading);
        let mut has_struck = false;
        self.world.with_drivers(node, |drivers, _, ctx| {
            has_struck = drivers.processes.strike(ctx.now, is_meant, health, ctx.out);
        });
        has_struck
    }

    pub(crate) fn inventory(&self, node: NodeIndex) -> Option<&Inventory> {
        self.boot(node)?.drivers.models.inventory.as_ref()
    }

    /// Lists the path and state of each model in a node's library.
    pub(crate) fn library(&self, node: NodeIndex) -> Vec<String> {
        let Some(inventory) = self.inventory(node) else {
            return Vec::new();
        };
        let entries = inventory.entries.iter().map(|entry| {
            let state = match (entry.is_unloaded, entry.is_on_demand) {
                (true, _) => "unloaded",
                (false, true) => "offered",
                (false, false) if entry.file.is_checked => "served",
                (false, false) => "unchecked",
            };
            format!("{} {state}", entry.file.path)
        });
        let failed = (inventory.failed.iter()).map(|it| format!("{} failed", it.reference));
        let mut all: Vec<String> = entries.chain(failed).collect();
        all.sort();
        all
    }

    /// Whether a node's library, if any, has verified every file and saved every change.
    pub(crate) fn is_library_settled(&self, node: NodeIndex) -> bool {
        let place = &self.world.nodes[node];
        let view = self.world.view(node, Address::Library);
        let is_stored = |it: &Inventory| {
            it.lines() == place.disk.library.served && it.files().all(|file| file.is_checked)
        };
        place.engines.is_empty()
            || view.is_some_and(|view| view.phase == "open")
                && self.inventory(node).is_some_and(is_stored)
    }
}
