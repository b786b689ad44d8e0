//! The pages for browsers, the chats that they store, and the management API.
//!
//! These are routes of the server in `driver-api`, which checks each client before they run.

mod bench;
mod chat_operations;
mod chat_options;
mod computers;
mod conversations;
mod documents;
mod downloads;
mod maintenance;
mod management;
mod pages;
mod records;
mod routes;
mod status;
mod tasks;
mod turns;
mod uploads;

#[cfg(test)]
mod tests;

pub use chat_operations::*;
pub use conversations::{ChatError, Conversations, Entry, Whose};
pub use records::{
    decision_name, meant_network, mode_name, permission_json, permissions_json, policy_name,
    prompt_id, prompt_json, prompts_json, settings_json,
};
pub use routes::openapi;
pub use status::{activity_json, status_json};
pub use turns::Turns;
pub use uploads::UNFINISHED_UPLOAD;

use axum::Extension;
use axum::response::Response;
use driver_api::HttpConfig;
use driver_api::server::{Page, Routes, Side};
use std::any::Any;
use std::sync::Arc;

/// The page of one node. It outlives the server's incarnations, and is cheap to clone.
#[derive(Clone, Debug)]
pub struct WebPage {
    conversations: Option<Arc<Conversations>>,
    turns: Arc<Turns>,
    node: Arc<operations::Node>,
}

impl WebPage {
    /// The page of a server with this configuration, whose chats may use these tools.
    #[must_use]
    pub fn new(config: &HttpConfig, tools: driver_tools::Settings, node: operations::Node) -> Self {
        let node = Arc::new(node);
        let open = |folder| Arc::new(Conversations::new(folder, Arc::clone(&config.node)));
        let conversations = config.conversations.clone().map(open);
        Self {
            turns: Arc::new(Turns::new(
                config,
                conversations.clone(),
                tools,
                Arc::clone(&node),
            )),
            conversations,
            node,
        }
    }

    /// The operations on its chats, and the state that they use.
    #[must_use]
    pub fn operations(&self) -> (&'static [operations::Entry], Box<dyn Any + Send + Sync>) {
        let chats = Box::new(self.conversations.clone());
        (chat_operations::OPERATIONS, chats)
    }

    /// The running answers.
    #[must_use]
    pub const fn turns(&self) -> &Arc<Turns> {
        &self.turns
    }

    /// The stored chats, if any are kept.
    #[must_use]
    pub const fn conversations(&self) -> Option<&Arc<Conversations>> {
        self.conversations.as_ref()
    }
}

impl Page for WebPage {
    fn routes(&self, side: Side) -> Routes {
        let Routes {
            open,
            clients,
            owner,
        } = routes::of(side);
        let [clients, owner] =
            [clients, owner].map(|it| it.map(|it| it.layer(Extension(self.clone()))));
        Routes {
            open,
            clients,
            owner,
        }
    }

    fn redirect(&self, side: Side, path: &str) -> Option<Response> {
        pages::moved(side, path)
    }
}
