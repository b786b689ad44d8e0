//! What the foundation guarantees, in virtual time.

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
mod pool;
mod swarm;

use crate::{Answer, Ask, ClientId, Mesh, MeshBuilder, State, secs};

/// Tokens of an answer in most tests: some two hundred bytes, with every kind of piece in it.
pub(crate) const TOKENS: u32 = 24;

/// Nodes that have met: sessions are active and adverts are known.
pub(crate) fn met(builder: MeshBuilder) -> Mesh {
    let mut mesh = builder.checked().build();
    mesh.run_for(secs(2));
    assert_eq!(mesh.crashes(), Vec::<String>::new());
    mesh
}

/// Runs until a request is over.
pub(crate) fn finish(mesh: &mut Mesh, client: ClientId) -> Answer {
    let over = mesh.run_until(secs(120), |mesh| !mesh.answer(client).is_open());
    let answer = mesh.answer(client);
    assert!(over, "the request hangs: {answer:?}");
    assert_eq!(mesh.violations(), []);
    answer
}

/// Checks that an answer is the text of an uninterrupted run of the scripted engine.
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

/// Checks that a client of this node gets a whole answer.
#[track_caller]
fn answered(mesh: &mut Mesh, node: usize, seed: u64) -> Answer {
    let client = ask(mesh, node, seed);
    let answer = finish(mesh, client);
    check_text(&answer, seed, TOKENS);
    answer
}
