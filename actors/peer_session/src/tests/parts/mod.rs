//! Unit tests for each component, without a session or a bench.

mod backlog;
mod handshake;
mod leave;
mod links;
mod liveness;
mod report;
mod streams;

use messages::Mono;

const fn ms(millis: u64) -> Mono {
    Mono(millis * 1_000)
}
