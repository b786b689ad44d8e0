//! Tests that clients see the same behaviour from free-running actors as from simulated machines.

use super::*;
use crate::tests::{self, TOKENS, check_text, finish};
use crate::{Answer, Ask, ClientId, State, expected_text, millis, secs};
use messages::List;
use messages::ports::gateway::Command;

/// Two nodes, with an engine on node 0.
fn two() -> MeshBuilder {
    Mesh::seed(3).nodes(2).engines(&[0])
}

/// Starts a mesh and waits for node 1 to discover all providers.
fn met(builder: MeshBuilder) -> FreeMesh {
    let mut free = builder.free_running().unwrap();
    let knows = |mesh: &Mesh| !mesh.models(1).is_empty();
    assert!(free.run_until(secs(10), knows), "nobody is met");
    free.run_for(secs(2));
    free
}

fn ask(free: &mut FreeMesh, node: usize, seed: u64) -> ClientId {
    free.mesh().ask(node, Ask::new(seed).max_tokens(TOKENS))
}

/// Runs until the request finishes.
fn end_of(free: &mut FreeMesh, client: ClientId) -> Answer {
    let over = free.run_until(secs(120), |mesh| !mesh.answer(client).is_open());
    let answer = free.mesh().answer(client);
    assert!(over, "the request hangs: {answer:?}");
    answer
}

/// The node serving this request.
fn server(mesh: &Mesh, client: ClientId) -> Option<usize> {
    mesh.answer(client).served_by.and_then(|id| mesh.index(id))
}

/// Runs until the provider has generated `tokens` tokens, and returns its index.
fn run_to_token(free: &mut FreeMesh, client: ClientId, tokens: u64) -> usize {
    let reached = free.run_until(secs(60), |mesh| {
        server(mesh, client).is_some_and(|server| mesh.drawn(server) >= tokens)
    });
    assert!(reached, "no token {tokens}");
    server(free.mesh(), client).expect("a server")
}

/// Starts a response that takes minutes, and waits for its first tokens.
fn long_answer(free: &mut FreeMesh) -> ClientId {
    let client = free.mesh().ask(1, Ask::new(3).max_tokens(10_000));
    run_to_token(free, client, 5);
    client
}

#[test]
fn output_is_identical_after_provider_crash() {
    for position in 0..u64::from(TOKENS) {
        let mut free = met(Mesh::seed(position).nodes(3).engines(&[0, 2]));
        let client = ask(&mut free, 1, position);
        let server = run_to_token(&mut free, client, position);
        assert!(free.start(server).is_err(), "it runs");
        free.kill(server);
        let answer = end_of(&mut free, client);
        check_text(&answer, position, TOKENS);
        assert!(answer.pause_us_max <= 1_000_000, "{position}: {answer:?}");
        free.start(server).expect("it boots again");
        let again = ask(&mut free, 1, 99);
        check_text(&end_of(&mut free, again), 99, TOKENS);
    }
}

#[test]
fn output_is_identical_after_any_actor_crash() {
    for node in 0..3 {
        let mut free = met(Mesh::seed(5).nodes(3).engines(&[0, 2]));
        for (round, who) in (0..).zip(free.addresses(node)) {
            let client = ask(&mut free, 1, round);
            run_to_token(&mut free, client, 3);
            assert!(free.kill_actor(node, who) || matches!(who, Address::Stream(_)));
            let answer = end_of(&mut free, client);
            if (node, who) == (1, Address::Gateway) {
                // The gateway owns the client's connection, so killing it truncates the response.
                assert!(expected_text(round, TOKENS).starts_with(&answer.text));
            } else {
                check_text(&answer, round, TOKENS);
            }
            free.run_for(secs(30));
        }
    }
}

#[test]
fn client_disconnect_frees_slot() {
    let mut free = met(two());
    let client = long_answer(&mut free);
    free.mesh().hang_up(client);
    free.run_for(secs(1));
    let drawn = free.mesh().drawn(0);
    free.run_for(secs(5));
    assert_eq!(free.mesh().drawn(0), drawn, "nobody reads it");
}

#[test]
fn losing_last_provider_matches_simulated_outcome() {
    let builder = || Mesh::seed(8).nodes(2).engines(&[0]);
    let mut free = met(builder());
    let client = ask(&mut free, 1, 8);
    run_to_token(&mut free, client, 6);
    free.kill(0);
    let freely = end_of(&mut free, client);

    let mut mesh = tests::met(builder());
    let client = tests::ask(&mut mesh, 1, 8);
    mesh.run_until(secs(60), |mesh| mesh.drawn(0) >= 6);
    mesh.kill(0);
    assert_eq!(freely.state, finish(&mut mesh, client).state);
}

fn actors(free: &FreeMesh, node: NodeIndex) -> Rc<RefCell<Actors>> {
    Rc::clone(&free.running[&node])
}

fn live(free: &FreeMesh, who: Address) -> Option<Incarnation> {
    actors(free, 1).borrow().live(who)
}

/// Sends node 1's gateway an empty model list, addressed to this incarnation and boot. Returns the
/// resulting model count.
fn told(free: &mut FreeMesh, incarnation: Incarnation, boot: u64) -> usize {
    let mail = Mail::Message(Message::Gateway(Command::Models(List::default())));
    let call = Call {
        node: 1,
        boot,
        at: Address::Gateway,
        what: CallKind::Take(Some(incarnation), mail),
    };
    answer(&mut free.mesh, &free.running, call);
    free.mesh().models(1).len()
}

#[test]
fn drops_mail_for_wrong_incarnation_or_boot() {
    let mut free = met(two());
    let boot = free.mesh.world.nodes[1].boots;
    let incarnation = live(&free, Address::Gateway).unwrap();
    let old = Incarnation {
        n: incarnation.n + 1,
        ..incarnation
    };
    assert_eq!(told(&mut free, old, boot), 1);
    assert_eq!(told(&mut free, incarnation, boot + 1), 1);
    assert_eq!(told(&mut free, incarnation, boot), 0);
}

#[test]
fn killed_driver_is_removed_and_restarted() {
    let mut free = met(two());
    long_answer(&mut free);
    let incarnation = live(&free, Address::Transport).unwrap();
    assert_eq!(actors(&free, 1).borrow().leaves.len(), 1);
    assert!(free.kill_actor(1, Address::Transport));
    // The first restart has a 10 ms backoff.
    free.run_for(millis(5));
    assert_eq!(live(&free, Address::Transport), None);
    assert_eq!(actors(&free, 1).borrow().leaves.len(), 0, "and its streams");
    free.run_for(millis(50));
    let next = live(&free, Address::Transport).unwrap();
    assert!(next > incarnation);
    // A late exit report from the earlier incarnation must be ignored.
    actors(&free, 1)
        .borrow_mut()
        .end(Address::Transport, incarnation);
    assert_eq!(live(&free, Address::Transport), Some(next));
}

#[test]
fn request_crash_frees_slot() {
    let mut free = met(two());
    let client = long_answer(&mut free);
    let is_request = |who: &Address| matches!(who, Address::Proxy(_));
    let request = free.addresses(1).into_iter().find(is_request).unwrap();
    assert!(free.kill_actor(1, request));
    free.run_for(millis(500));
    assert_eq!(free.mesh().answer(client).state, State::Broken);
    assert_eq!(free.mesh().jobs(0), 0, "its stream has learned of it");
}

#[test]
fn node_serves_after_reboot() {
    let mut free = met(two());
    free.kill(0);
    free.run_for(secs(1));
    free.start(0).unwrap();
    free.run_for(secs(40));
    let client = free.mesh().ask(1, Ask::new(4).max_tokens(TOKENS));
    free.run_for(secs(5));
    let text = free.mesh().answer(client).text;
    assert_eq!(text, crate::expected_text(4, TOKENS));
}

#[test]
fn run_for_advances_time_exactly() {
    let mut free = met(two());
    let before = free.mesh().time();
    free.run_for(Micros(12_345));
    assert_eq!(free.mesh().time() - before, 12_345);
}

#[test]
fn absent_node_stays_down_until_started() {
    let builder = Mesh::seed(3).nodes(3).absent(&[2]);
    let mut free = builder.free_running().unwrap();
    free.run_for(secs(5));
    assert!(free.mesh().is_up(1) && !free.mesh().is_up(2));
    assert!(!free.mesh().is_active(1, 2));
    free.start(2).unwrap();
    free.run_for(secs(5));
    assert!(free.mesh().is_up(2) && free.addresses(2).len() > 3);
}
