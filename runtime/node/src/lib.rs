//! A whole node: actors, drivers and home.
//!
//! [`Node::builder`] starts one inside another program and gives a [`Handle`]. [`actor`] has what
//! that program needs for actors of its own. `docs/guides/embedding.md` is the manual.
//!
//! [`Node::start`] and its variants take a whole [`Config`], and open both HTTP ports. Nothing here
//! reads `config.toml` or a variable of `mesh-node`.

mod builder;
mod built_in;
mod config;
mod embedding;
mod engine;
mod events;
mod factory;
mod handle;
mod hardware;
mod installer;
mod listen;
mod model_trial;
mod models;
mod node;
mod node_access;
mod readiness;
mod services;
mod traces;

pub use ::models::config::{BATCH_MAX, BATCH_MIN};
pub use ::models::plan::{Capacity, Fit, InUse, check as check_llama, fit_of, fits_of, in_use};
pub use ::models::{
    BUILTIN, CONTEXT_USUAL, Confinement, Device, DeviceKind, ENGINE_MARKER, HAS_GPU, confinement,
    devices, gguf, locate, means, name_of, real_path, remember_digest, resolve,
};
pub use actor;
pub use builder::Builder;
pub use config::{CacheChoice, Kernels, ModelTuning, Speculation, Tuning};
pub use config::{Config, Engine, Helpers, LlamaSettings, ModelSettings, Options, Settings};
pub use driver_api::{ApiKey, ChatStream, Delta, Done, InvalidKey, InvalidUrl, Public, PublicUrl};
pub use driver_engine::bench::NotLoaded;
pub use driver_engine::remove_stages;
pub use driver_iroh::{RedeemError, redeem};
pub use driver_iroh::{ask_to_enter, is_false_alarm, local_addresses, public_relays};
pub use driver_lan::{Interface, interfaces};
pub use driver_page::{
    ChatOverview, DeleteChat, ListChats, ReadChat, ReadWholeChat, SetFolder, activity_json,
    decision_name, meant_network, mode_name, openapi, permission_json, permissions_json,
    policy_name, prompt_id, prompt_json, prompts_json, settings_json, status_json,
};
pub use driver_store as store;
pub use driver_store::lending::{
    USAGE_DAYS, UsageRow, date_of, read_rules, read_usage, write_rules,
};
pub use driver_store::served::remove as unserve;
pub use driver_tools::Server as McpServer;
pub use driver_upstream::{Upstream, UpstreamError};
pub use engine::{engine_main, run_engine_if_asked};
pub use events::{Event, Events};
pub use handle::{Error, Handle, Member, Model};
pub use hardware::{free_disk, host_name};
pub use host::{LogTail, escape_controls};
pub use hub::{Places, Settings as HubSettings};
pub use installer::Installer;
pub use lending;
#[cfg(feature = "llama")]
pub use llama::missing_optimisations;
pub use management::{
    Admins, AdminsError, Called, JoinError, NOSTR_KEY_FILE, OwnNetwork, close_community, key_file,
    membership_of, nostr_secret,
};
pub use messages::downloader::{Downloaded, Progress};
pub use messages::lender::RulesInForce;
pub use messages::{Chat, ModelError, Neighbourhood, NetworkId, NodeId, RelayAccess};
pub use model_trial::{Abilities, ModelTrial, Sample};
pub use node::UPSTREAM;
pub use node::{Node, StartError};
pub use operations;
pub use prompts as catalog;
pub use split::size;
pub use traces::install_tls;
pub use updater;

/// Whose key it is.
#[must_use]
pub fn id_of(signer: &driver_store::NodeSigner) -> messages::NodeId {
    kernel::Signer::node(signer)
}
