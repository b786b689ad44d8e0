//! The HTTP server and the model APIs of OpenAI, Anthropic and Ollama, as one driver.
//!
//! ```text
//! connection ─▶ guard (Host, Origin, key) ─▶ route ─▶ ask (parse) ─▶ Start(RequestProxy)
//!      ▲                                                                  │ Gateway::Command
//!      └── reply (whole JSON, or an event stream) ◀── queue (bounded) ◀── HttpGateway::step
//! ```
//!
//! [`Front`] owns the listening sockets and all that outlives a crash of the driver; a new
//! incarnation of [`HttpGateway`] accepts from the same sockets. The actor for access
//! decides who may use each port, and [`AccessStore`] is its driver.
//! The crate `driver-page` adds its routes through [`server`].

mod access;
mod access_log;
mod actor_chats;
mod api;
mod ask;
mod auto;
pub mod body;
mod budget;
mod caller;
mod chat_events;
mod completion;
mod config;
mod downloads;
mod error;
mod forwarded;
mod front;
mod gateway;
pub mod guard;
mod health;
mod in_progress;
mod library;
mod links;
mod load_wait;
mod local;
mod metrics;
mod models;
mod node_access;
mod ollama;
mod openapi;
mod parts;
mod phones;
mod prepared;
mod public;
mod queries;
mod readiness;
mod render;
mod routes;
mod schema_check;
pub mod server;
mod socket;
mod sse;
mod tabs;
mod unicode;
mod visitor_ports;

// The tests share files with those of the page.
#[cfg(test)]
extern crate self as driver_api;
#[cfg(test)]
mod tests;

pub use access::{AccessStore, Restarting};
pub use config::{API_FLAG, ApiKey, CONSOLE_FLAG, HttpConfig, HttpLimits, InvalidKey};
pub use front::{Addresses, Front, PortError};
pub use gateway::HttpGateway;
pub use local::{ChatStream, Delta, Done};
pub use messages::access::LocalNetwork;
pub use node_access::{Links, NodeAccess, NodeError, links_of};
pub use public::{InvalidUrl, Public, PublicUrl};
pub use readiness::Readiness;
