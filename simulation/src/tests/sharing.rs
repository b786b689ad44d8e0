//! Tests of how keys share a pool.

use super::{check_text, finish, met};
use crate::mesh::settings::Choice;
use crate::{Ask, ClientId, Mesh, millis, secs};
use lending::Account;

const ENTRY: usize = 2;
/// Five seconds of decoding.
const TOKENS: u32 = 100;

/// Two providers with three slots each, and an entry that has the keys `batch` and `anna`.
fn pool(seed: u64) -> Mesh {
    let mut builder = Mesh::seed(seed).nodes(4).engines(&[0, 1]);
    builder.slots = 3;
    let mut mesh = met(builder.step(millis(50)).checked());
    for name in ["batch", "anna"] {
        let (name, on, requests, tokens) = (name.to_owned(), true, 0, 0);
        mesh.choose(
            ENTRY,
            &Choice::Key {
                name,
                on,
                requests,
                tokens,
            },
        );
    }
    mesh.run_for(secs(1));
    mesh
}

fn ask_as(mesh: &mut Mesh, node: usize, key: &str, seed: u64) -> ClientId {
    let mut ask = Ask::new(seed).max_tokens(TOKENS);
    ask.account = Account::Key(key.into());
    mesh.ask(node, ask)
}

#[test]
fn another_key_gets_the_next_free_slot_even_if_the_queues_are_full() {
    for (seed, backlog) in [(1, 48), (2, 48), (3, 200)] {
        let mut mesh = pool(seed);
        for number in 0..backlog {
            ask_as(&mut mesh, ENTRY, "batch", number);
            mesh.run_for(millis(5));
        }
        mesh.run_for(secs(2));
        let client = ask_as(&mut mesh, ENTRY, "anna", 999);
        let answer = finish(&mut mesh, client);
        check_text(&answer, 999, TOKENS);
        assert!(answer.first_us < Some(secs(4).0), "{:?}", answer.first_us);
        mesh.assert_clean();
    }
}
