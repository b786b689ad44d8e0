//! The OpenAI-compatible HTTP server and the management API, as one driver.
//!
//! ```text
//! connection ─▶ guard (Host, Origin, key) ─▶ route ─▶ ask (parse) ─▶ Start(RequestProxy)
//!      ▲                                                                  │ Gateway::Command
//!      └── reply (whole JSON, or an event stream) ◀── queue (bounded) ◀── HttpGateway::step
//! ```
//!
//! [`Front`] owns the two listening sockets and all that outlives a crash of the driver; a new
//! incarnation of [`HttpGateway`] accepts from the same sockets. What a client sees is in
//! [`HttpConfig`] and, for `GET /api/status`, in [`status_json`].

mod actor_chats;
mod api;
mod ask;
mod auto;
mod body;
mod budget;
mod commands;
mod completion;
mod computers;
mod config;
mod conversations;
mod documents;
mod downloads;
mod error;
mod front;
mod guard;
mod in_progress;
mod library;
mod links;
mod local;
mod maintenance;
mod management;
mod metrics;
mod models;
mod ollama;
mod pages;
mod parts;
mod phones;
mod queries;
mod records;
mod render;
mod routes;
mod server;
mod socket;
mod sse;
mod status;
mod tabs;
mod uploads;
mod visitor_ports;
mod visitors;

#[cfg(test)]
mod tests;

pub use commands::CommandError;
pub use config::{API_FLAG, ApiKey, CONSOLE_FLAG, HttpConfig, HttpLimits, Readiness};
pub use conversations::{Conversations, Entry, Whose};
pub use downloads::{downloads_json, progress_json};
pub use front::{Addresses, Front};
pub use local::{ChatStream, Delta, Done};
pub use maintenance::Maintenance;
pub use management::{Links, NoAnswer, NodeAccess, links_of};
pub use records::{
    decision_name, edit_records, meant_network, mode_name, permission_json, permissions_json,
    policy_name, prompt_id, prompt_json, prompts_json, settings_json,
};
pub use server::HttpGateway;
pub use status::{activity_json, status_json};
pub use visitors::LocalNetwork;
