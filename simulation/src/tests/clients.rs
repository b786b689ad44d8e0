//! Tests of slow clients, requests without a token limit, and node or provider failures.

use super::{TOKENS, ask, check_text, finish, met};
use crate::{Ask, Mesh, Micros, State, millis, secs};
use messages::EndReason;

/// Runs a local client at this read rate for 20 s. Returns the tokens generated, the peak bytes
/// buffered and the bytes read.
fn drawn_for_a_slow_client(rate: Option<u64>) -> (u64, usize, usize) {
    let mut mesh = met(Mesh::seed(3).nodes(1).engines(&[0]).step(millis(1)));
    let client = mesh.ask(0, Ask::new(3).max_tokens(100_000));
    mesh.slow_reader(client, rate);
    let mut most = 0;
    mesh.run_until(secs(20), |mesh| {
        most = most.max(mesh.unread(client));
        false
    });
    (mesh.drawn(0), most, mesh.answer(client).text.len())
}

#[test]
fn slow_reader_applies_backpressure_to_engine() {
    let (fast, ..) = drawn_for_a_slow_client(None);
    let (slow, most, read) = drawn_for_a_slow_client(Some(1_000));
    assert!(fast > 10_000, "{fast}");
    assert!(slow < fast / 5, "the engine was told: {slow} of {fast}");
    // A 16 KiB lane holds 230 short deltas. One lane's worth is queued while another is read.
    assert!((1_000..6_000).contains(&most), "{most} bytes wait");
    assert!((18_000..22_000).contains(&read), "at its own pace: {read}");
}

#[test]
fn client_connection_breaks_when_node_goes_down() {
    let mut mesh = met(Mesh::seed(7).nodes(2).engines(&[0]));
    let client = mesh.ask(1, Ask::new(7).max_tokens(500));
    mesh.run_for(secs(1));
    let seen = mesh.answer(client).text;
    mesh.kill(1);
    let answer = mesh.answer(client);
    assert_eq!((answer.state, answer.ends), (State::Broken, 1));
    assert!(
        !seen.is_empty() && answer.text == seen,
        "what it has seen stays"
    );
    let client = mesh.ask(1, Ask::new(8).max_tokens(5));
    assert_eq!(mesh.answer(client).state, State::Broken, "nobody listens");
    mesh.start(1);
    let again = mesh.ask(1, Ask::new(8).max_tokens(5));
    mesh.run_for(Micros(1));
    assert_ne!(client, again);
    mesh.run_for(secs(3));
    let again = mesh.ask(1, Ask::new(9).max_tokens(5));
    check_text(&finish(&mut mesh, again), 9, 5);
}

#[test]
fn response_without_token_limit_stops_naturally() {
    let mut mesh = met(Mesh::seed(3).nodes(2).engines(&[0]).step(millis(1)));
    let client = mesh.ask(1, Ask::new(5));
    let answer = finish(&mut mesh, client);
    check_text(&answer, 5, kernel::scripted::ANSWER_TOKENS);
    assert!(matches!(
        answer.state,
        State::Finished {
            reason: EndReason::Stop,
            ..
        }
    ));
}

#[test]
fn resumes_on_provider_that_restarts_in_time() {
    let mut mesh = met(Mesh::seed(600).nodes(2).engines(&[0]));
    let client = ask(&mut mesh, 1, 3);
    mesh.run_until(secs(10), |mesh| mesh.answer(client).deltas >= 5);
    mesh.close(0);
    mesh.run_for(millis(300));
    mesh.start(0);
    let answer = finish(&mut mesh, client);
    check_text(&answer, 3, TOKENS);
}
