//! The page in the real server, over real sockets.
#![expect(
    dead_code,
    reason = "the server's own tests use the rest of its fixtures"
)]

mod access;
#[path = "../../../api/src/tests/client.rs"]
mod client;
mod control;
mod management;
#[path = "../../../api/src/tests/probes.rs"]
mod probes;
#[path = "../../../api/src/tests/snapshot.rs"]
mod snapshot;
#[path = "../../../api/src/tests/stage.rs"]
mod stage;

use driver_api::HttpConfig;
use driver_api::server::Page;
use stage::*;
use std::sync::Arc;

fn page(config: &HttpConfig) -> Arc<dyn Page> {
    Arc::new(crate::WebPage::new(
        config,
        driver_tools::Settings::default(),
        control::node(),
    ))
}
