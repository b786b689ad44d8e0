//! Tests for the recovery checks.

use super::*;
use crate::scenario::expectations::is_true;
use crate::swarm::kind_of;
use messages::Message;
use messages::ports::gateway::Command;

/// Three nodes, with node 1 as the provider.
fn three() -> Mesh {
    let mut mesh = Mesh::seed(1).nodes(3).engines(&[1]).checked().build();
    mesh.run_for(secs(3));
    mesh
}

fn failures(heal: bool, trouble: impl Fn(&mut Mesh)) -> Vec<String> {
    let mut mesh = three();
    trouble(&mut mesh);
    let fault_history = FaultHistory::default();
    let core = Core::new(&mesh, &[0, 1], &fault_history);
    let mut recovery = Recovery::new(core, &fault_history, &mut mesh);
    if heal {
        recovery.heal();
    }
    recovery.progress(&[]);
    recovery.failures
}

#[test]
fn faulty_core_fails_unless_healed() {
    for trouble in [
        (|mesh| mesh.kill(1)) as fn(&mut Mesh),
        |mesh| mesh.freeze(1),
        |mesh| mesh.cut(&[0], &[1]),
        // A clog cannot be healed, so healing has to wait for it to expire.
        |mesh| mesh.clog(&[0], &[1], AGREEMENT.times(3)),
    ] {
        assert_ne!(failures(false, trouble), Vec::<String>::new());
        assert_eq!(failures(true, trouble), Vec::<String>::new());
    }
}

#[test]
fn distinguishes_valid_from_invalid_responses() {
    let one = |text: &str, state: State, ends: u32, has_shed: bool| {
        let mut mesh = three();
        let client = mesh.ask(0, Ask::new(4).max_tokens(3));
        let asked = Asked::new(&mesh, client, (4, Some(3)));
        let mut answer = Answer::default();
        text.clone_into(&mut answer.text);
        answer.state = state;
        answer.ends = ends;
        is_true(&answer, &asked, has_shed)
    };
    let whole = kernel::scripted::text(4, 3);
    assert_eq!(one(&whole, State::Streaming, 0, false), Ok(()));
    assert_eq!(one(&whole, State::Broken, 1, false), Ok(()));
    assert!(one(&whole, State::Broken, 2, false).is_err());
    assert!(one("nonsense", State::Gone, 0, false).is_err());
    let internal = State::Failed(Failure::Internal);
    assert!(one(&whole, internal.clone(), 1, false).is_err());
    assert_eq!(one(&whole, internal, 1, true), Ok(()), "it had no room");
    let kind = |text| one(text, State::Gone, 0, false).map_err(|why| kind_of(&why));
    assert_eq!(kind("nonsense"), kind("more nonsense"));
}

#[test]
fn shedding_excuses_only_affected_client() {
    let mut mesh = three();
    let clients = [0, 0].map(|node| mesh.ask(node, Ask::new(4).max_tokens(30)));
    mesh.run_until(secs(5), |mesh| mesh.answer(clients[1]).deltas > 3);
    let text = "a".repeat(9 << 20);
    let delta = |n: usize, offset: u64| Command::Delta {
        request: clients[n].request(),
        offset,
        text: text.as_str().into(),
    };
    for offset in 0..8 {
        mesh.tell(0, Message::Gateway(delta(1, 1_000 + offset)));
    }
    assert!(mesh.has_shed(clients[1]));
    assert!(!mesh.has_shed(clients[0]));
}

#[test]
fn reports_leaked_request_state() {
    let (mut mesh, fault_history) = (three(), FaultHistory::default());
    let core = Core::new(&mesh, &[0, 1], &fault_history);
    let mut recovery = Recovery::new(core, &fault_history, &mut mesh);
    recovery.lingering();
    assert_eq!(recovery.failures, Vec::<String>::new());
    let ask = |mesh: &mut Mesh| mesh.ask(0, Ask::new(1).max_tokens(4_000));
    ask(recovery.mesh);
    recovery.mesh.run_for(secs(1));
    recovery.lingering();
    let left = recovery.failures.join("\n");
    for what in [
        "jobs of nobody",
        "a request is",
        "a stream is",
        "a session counts",
        "a worker counts",
    ] {
        assert!(left.contains(what), "{what}: {left}");
    }
}
