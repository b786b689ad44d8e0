//! The server over real sockets, in a real system, with real actors behind it. The engine and the
//! snapshot are probes.
#![expect(dead_code, reason = "the page's tests use the rest of the fixtures")]

mod answers;
mod asks;
mod chat_events;
mod chats;
mod client;
mod costs;
mod errors;
mod hostile;
mod media;
mod parameters;
mod probes;
mod schemas;
mod snapshot;
mod stage;
mod streams;
mod tasks;
mod tools;

use crate::server::{Page, Routes, Side};
use stage::*;
use std::sync::Arc;

#[derive(Debug)]
struct NoPage;

impl Page for NoPage {
    fn routes(&self, _: Side) -> Routes {
        Routes::default()
    }

    fn redirect(&self, _: Side, _: &str) -> Option<axum::response::Response> {
        None
    }
}

fn page(_: &crate::HttpConfig) -> Arc<dyn Page> {
    Arc::new(NoPage)
}
