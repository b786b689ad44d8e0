//! Tests of how keys share a pool.

use super::{check_text, finish, met};
use crate::mesh::settings::Choice;
use crate::{Ask, ClientId, Mesh, MeshBuilder, millis, secs};
use lending::Account;

const ENTRY: usize = 2;
/// Five seconds of decoding.
const TOKENS: u32 = 100;

/// Two providers with three slots each, and two other nodes.
fn builder(seed: u64) -> MeshBuilder {
    let mut builder = Mesh::seed(seed).nodes(4).engines(&[0, 1]);
    builder.slots = 3;
    builder.step(millis(50))
}

/// The entry has the keys `batch` and `anna`.
fn pool(seed: u64) -> Mesh {
    let mut mesh = met(builder(seed));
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
        let mut ask = Ask::new(seed).max_tokens(TOKENS).within(secs(3_600));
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

#[test]
fn background_answers_wait_for_an_update_of_every_provider_but_not_for_ever() {
    for (minutes, is_open) in [(12, true), (21, false)] {
        let mut mesh = pool(8);
        let clients = batch(&mut mesh, 12, true);
        mesh.run_for(secs(2));
        mesh.kill(0);
        mesh.kill(1);
        mesh.run_for(secs(minutes * 60));
        assert!(
            clients
                .iter()
                .all(|it| mesh.answer(*it).is_open() == is_open)
        );
        if is_open {
            mesh.start(0);
            check_batch(&mut mesh, &clients);
        }
    }
}

fn is_served(mesh: &mut Mesh, node: usize) -> bool {
    let client = ask_as(mesh, node, "shared-1", 1);
    !finish(mesh, client).text.is_empty()
}

/// Nodes 2 and 3 are entries, and the owner has made the key `shared-1`.
fn with_network_key(requests: u64) -> Mesh {
    let mut builder = builder(7);
    // Without a steward, simulated nodes list no members, so an entry knows no owner.
    builder.steward = true;
    let (mut mesh, number, on) = (met(builder), 1, true);
    mesh.choose(
        0,
        &Choice::NetworkKey {
            number,
            on,
            requests,
        },
    );
    for entry in [ENTRY, 3] {
        mesh.choose(entry, &Choice::Entry(true));
    }
    mesh.run_for(secs(2));
    mesh
}

#[test]
fn entries_share_the_limit_of_a_network_key() {
    let mut mesh = with_network_key(3);
    let served = [1, ENTRY, 3, ENTRY, 3, ENTRY].map(|node| is_served(&mut mesh, node));
    assert_eq!(served, [false, true, true, true, false, false]);
    mesh.assert_clean();
}

#[test]
fn entry_that_missed_a_revocation_does_not_revive_the_key() {
    let mut mesh = with_network_key(0);
    assert!(is_served(&mut mesh, 3));
    mesh.kill(3);
    let (number, on, requests) = (1, false, 0);
    mesh.choose(
        0,
        &Choice::NetworkKey {
            number,
            on,
            requests,
        },
    );
    mesh.run_for(secs(1));
    assert!(!is_served(&mut mesh, ENTRY));
    mesh.kill(0);
    mesh.start(3);
    mesh.run_for(secs(10));
    assert!(!is_served(&mut mesh, 3) && !is_served(&mut mesh, ENTRY));
    mesh.assert_clean();
}

#[test]
fn restarted_entry_accepts_the_key_while_its_owner_is_offline() {
    let mut mesh = with_network_key(0);
    mesh.kill(0);
    mesh.kill(3);
    mesh.start(3);
    mesh.run_for(secs(10));
    assert!(is_served(&mut mesh, 3));
    mesh.assert_clean();
}

#[test]
fn batches_of_two_entries_wait_out_each_other_and_a_pause() {
    let mut mesh = pool(8);
    let others = Vec::from_iter((0..6).map(|seed| {
        let mut ask = Ask::new(seed).max_tokens(10 * TOKENS);
        ask.is_background = true;
        mesh.ask(3, ask)
    }));
    mesh.run_for(secs(1));
    let clients = batch(&mut mesh, 18, true);
    for is_paused in [true, false] {
        mesh.run_for(secs(56));
        mesh.pause(0, is_paused);
        mesh.pause(1, is_paused);
    }
    check_text(&mesh.answer(others[0]), 0, 10 * TOKENS);
    check_batch(&mut mesh, &clients);
}

#[test]
fn provider_counts_a_suspended_answer_once() {
    let mut mesh = pool(9);
    mesh.kill(1);
    mesh.run_for(secs(10));
    let clients = batch(&mut mesh, 1, true);
    for round in 0..3 {
        mesh.run_for(secs(2));
        let question = mesh.ask(3, Ask::new(round).max_tokens(4));
        finish(&mut mesh, question);
    }
    check_batch(&mut mesh, &clients);
    mesh.run_for(secs(10));
    assert_eq!(mesh.stored_requests(0), 4);
}
