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

fn batch(mesh: &mut Mesh, count: u64, is_background: bool) -> Vec<ClientId> {
    let ask = |seed| {
        let mut ask = Ask::new(seed).max_tokens(TOKENS);
        ask.is_background = is_background;
        mesh.ask(ENTRY, ask)
    };
    (0..count).map(ask).collect()
}

fn check_batch(mesh: &mut Mesh, clients: &[ClientId]) {
    for (seed, client) in (0..).zip(clients) {
        assert!(mesh.run_until(secs(300), |mesh| !mesh.answer(*client).is_open()));
        check_text(&mesh.answer(*client), seed, TOKENS);
    }
    mesh.assert_clean();
}

#[test]
fn background_batch_alone_gets_the_whole_pool() {
    let [foreground, background] = [false, true].map(|is_background| {
        let mut mesh = pool(4);
        let (start, clients) = (mesh.time(), batch(&mut mesh, 60, is_background));
        check_batch(&mut mesh, &clients);
        mesh.time() - start
    });
    assert!(
        background * 95 <= foreground * 100,
        "{background} {foreground}"
    );
}

#[test]
fn background_answers_yield_any_number_of_times_and_resume_intact() {
    let mut mesh = pool(5);
    let clients = batch(&mut mesh, 30, true);
    for round in 0..40 {
        mesh.run_for(millis(1_200));
        let questions = [0, 1, ENTRY, 3].map(|node| mesh.ask(node, Ask::new(round).max_tokens(4)));
        for question in questions {
            let first = finish(&mut mesh, question).first_us.unwrap();
            assert!(first < millis(400).0, "round {round}: {first}");
        }
    }
    check_batch(&mut mesh, &clients);
}

#[test]
fn suspended_answers_outlast_a_long_wait_and_the_loss_of_a_provider() {
    let mut mesh = pool(6);
    let clients = batch(&mut mesh, 12, true);
    mesh.run_for(secs(2));
    for provider in [0, 1] {
        mesh.ask(provider, Ask::new(77).max_tokens(20 * TOKENS));
    }
    mesh.run_for(secs(60));
    assert!(clients.iter().all(|it| mesh.answer(*it).is_open()));
    mesh.kill(1);
    check_batch(&mut mesh, &clients);
}
