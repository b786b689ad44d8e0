//! Tests of the system's core guarantees, in virtual time.

mod actors;
mod apps;
mod caches;
mod clients;
#[cfg(feature = "conformance")]
mod conformance;
mod costs;
mod hardware;
mod household;
mod limits;
mod neighbourhood;
mod paths;
pub(crate) mod placement;
mod pool;
mod prefill;
mod sharing;
mod swarm;

use crate::{Answer, Ask, ClientId, Mesh, MeshBuilder, State, secs};

/// The usual response length in tests: about 200 bytes, covering every kind of token.
pub(crate) const TOKENS: u32 = 24;

/// Builds a mesh and runs it until sessions are active and adverts have spread.
pub(crate) fn met(builder: MeshBuilder) -> Mesh {
    let mut mesh = builder.checked().build();
    mesh.run_for(secs(2));
    assert_eq!(mesh.crashes(), Vec::<String>::new());
    mesh
}

/// Runs until the request ends.
pub(crate) fn finish(mesh: &mut Mesh, client: ClientId) -> Answer {
    let over = mesh.run_until(secs(120), |mesh| !mesh.answer(client).is_open());
    let answer = mesh.answer(client);
    assert!(over, "the request hangs: {answer:?}");
    assert_eq!(mesh.violations(), []);
    answer
}

/// Asserts that a response matches the scripted engine's uninterrupted output.
pub(crate) fn check_text(answer: &Answer, seed: u64, tokens: u32) {
    assert_eq!(
        answer.text,
        kernel::scripted::text(seed, tokens),
        "{answer:?}"
    );
    let State::Finished { usage, .. } = &answer.state else {
        panic!("not finished: {answer:?}")
    };
    assert_eq!(usage.completion, tokens);
    assert_eq!(answer.ends, 1);
}

pub(crate) fn ask(mesh: &mut Mesh, node: usize, seed: u64) -> ClientId {
    mesh.ask(node, Ask::new(seed).max_tokens(TOKENS))
}

/// Sends a request from this node and asserts that it completes.
#[track_caller]
fn answered(mesh: &mut Mesh, node: usize, seed: u64) -> Answer {
    let client = ask(mesh, node, seed);
    let answer = finish(mesh, client);
    check_text(&answer, seed, TOKENS);
    answer
}
