//! Helpers for starting and inspecting downloads.

use super::Mesh;
use crate::drivers::fetcher::Files;
use crate::event::NodeIndex;
use messages::downloader::{Input, Request};
use messages::ports::fetcher::MEMBERS_FOLDER;
use messages::{Address, Message, QueryId};

impl Mesh {
    /// Sends a web UI request to a running node's downloader.
    pub(crate) fn ask_downloader(&mut self, node: NodeIndex, request: Request) {
        let Some(boot) = &mut self.world.nodes[node].boot else {
            return;
        };
        boot.drivers.models.requests += 1;
        let query = QueryId(boot.drivers.models.requests);
        self.tell(node, Message::Downloader(Input::Request(query, request)));
    }

    pub(crate) fn downloads(&self, node: NodeIndex) -> &Files {
        &self.world.nodes[node].disk.downloads
    }

    pub(crate) fn downloads_mut(&mut self, node: NodeIndex) -> &mut Files {
        &mut self.world.nodes[node].disk.downloads
    }

    /// Lists a node's downloaded files with their states.
    pub(crate) fn downloaded(&self, node: NodeIndex) -> Vec<String> {
        let files = self.downloads(node).files.iter().map(|(path, file)| {
            let name = path.rsplit('/').next().unwrap_or_default();
            let state = match (file.is_wrong, file.is_whole) {
                (true, _) => "wrong",
                (false, true) => "whole",
                (false, false) => "begun",
            };
            let from = if path.starts_with(MEMBERS_FOLDER) {
                "copy of "
            } else {
                ""
            };
            format!("{from}{name} {state}")
        });
        files.collect()
    }

    /// Whether a node has no downloads running or waiting to resume.
    pub(crate) fn are_downloads_over(&self, node: NodeIndex) -> bool {
        let view = self.world.view(node, Address::Downloader);
        let is_idle = view.is_some_and(|it| it.facts.contains(&("running", "0".to_owned())));
        self.world.nodes[node].engines.is_empty() || is_idle && self.downloads(node).list.is_empty()
    }
}
