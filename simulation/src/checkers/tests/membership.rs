//! Tests for the admission and agreement checkers.

use super::{caught_after, caught_if, hands, intercept, met};
use crate::{Ask, Costs, InputClass, Kind, Mesh, millis, secs};
use kernel::Effect;
use messages::inference_worker::{Input as Worker, Sink};
use messages::peer_session::{Input as Session, Verdict};
use messages::ports::stream::Command as OfStream;
use messages::ports::transport::Command;
use messages::roster::Input as Roster;
use messages::{Address, DeviceId, Message};

fn revoke(mesh: &mut Mesh, node: usize) {
    let credential = mesh.credential(mesh.id(node));
    let ticket = credential.own_ticket().expect("a member by ticket");
    mesh.hear_revocation(ticket);
}

/// Turns any verdict into an admission.
fn admit(message: &mut Message) {
    if let Message::Session(_, _, Session::Verdict(verdict)) = message {
        *verdict = Verdict::Admit { until: None };
    }
}

#[test]
fn catches_peer_served_before_admission() {
    let mut mesh = met(Mesh::seed(1).nodes(2));
    // Make the transport bypass the session and send jobs straight to the worker.
    hands(&mut mesh, |node, _, effect| {
        let mut effects = vec![effect];
        if let Effect::Tell(Message::Session(_, _, inbound)) = &effects[0]
            && let Session::Inbound { stream, job, .. } = inbound
            && node == 0
        {
            let (sink, job, limited) = (Sink::Stream(*stream), job.clone(), false);
            let job = Worker::Job {
                sink,
                job,
                limited,
                network: None,
            };
            effects.push(Effect::Tell(Message::Worker(DeviceId(0), job)));
        }
        effects
    });
    // The job arrives before the session has restarted.
    mesh.ask(1, Ask::new(1).max_tokens(24));
    let session = Address::Session(mesh.network(), mesh.id(1));
    assert!(mesh.kill_actor(0, session));
    let what = "it serves node 1, which it has not admitted";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn catches_revoked_peer_staying_connected() {
    // A busy node is allowed three extra rounds.
    for (round, wait) in [(0, 2), (2, 8)] {
        let mut mesh = met(Mesh::seed(2).nodes(3));
        // Drop the revoked node's `Cut` too, or it would close the session itself.
        intercept(&mut mesh, |node, _, message| {
            node == 2 || !matches!(message, Message::Session(_, _, Session::Cut(_)))
        });
        mesh.busy(0, secs(round));
        revoke(&mut mesh, 1);
        let what = "it still admits node 1, whose ticket was revoked";
        caught_after(&mut mesh, secs(wait), "admission", what);
    }
}

#[test]
fn allows_busy_node_to_drop_revoked_peer_late() {
    // If processing an input overruns the round, its effects land in the next round.
    let slow = Costs::NONE.input(Kind::Session, InputClass::Control, millis(150));
    let slow = slow.input(Kind::Roster, InputClass::Control, millis(150));
    for seed in 0..20 {
        let mut mesh = met(Mesh::seed(seed).nodes(3).costs(slow));
        mesh.ask(1, Ask::new(1).max_tokens(1_000));
        mesh.run_for(millis(500 + 97 * seed));
        (0..3).for_each(|node| mesh.busy(node, secs(2)));
        revoke(&mut mesh, 1);
        mesh.run_for(secs(15));
        assert!(!mesh.is_active(0, 1) && !mesh.is_active(2, 1));
        mesh.assert_clean();
    }
}

#[test]
fn catches_job_continuing_after_revocation() {
    let mut mesh = met(Mesh::seed(2).nodes(2));
    mesh.ask(1, Ask::new(1).max_tokens(1_000));
    mesh.run_for(secs(1));
    assert!(mesh.jobs(0) > 0);
    // The session is cut, but its link and streams stay open.
    intercept(&mut mesh, |node, _, message| {
        let ends = matches!(
            message,
            Message::Transport(Command::Close { .. } | Command::Send { .. })
                | Message::Stream(_, OfStream::Cancel)
        );
        node != 0 || !ends
    });
    revoke(&mut mesh, 1);
    let what = "it serves node 1, whose ticket was revoked";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn catches_admission_with_revoked_ticket() {
    let mut mesh = met(Mesh::seed(2).nodes(3));
    // Node 1 is offline during the revocation, then reconnects.
    mesh.close(1);
    mesh.run_for(secs(2));
    revoke(&mut mesh, 1);
    mesh.run_for(secs(1));
    mesh.assert_clean();
    intercept(&mut mesh, |node, _, message| {
        if node == 0 {
            admit(message);
        }
        true
    });
    mesh.start(1);
    let what = "it admits node 1, whose ticket was revoked";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn catches_admission_without_credential() {
    let mut mesh = Mesh::seed(3).nodes(2).absent(&[1]).checked().build();
    mesh.run_for(secs(1));
    // Bypass the roster and forge a verdict.
    intercept(&mut mesh, |node, _, message| {
        if let Message::Roster(network, Roster::Judge { peer, .. }) = message
            && node == 0
        {
            let verdict = Session::Verdict(Verdict::Admit { until: None });
            *message = Message::Session(*network, *peer, verdict);
        }
        true
    });
    mesh.start(1);
    let what = "it admits node 1, which has shown nothing";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn catches_admission_with_invalid_credential() {
    let mut mesh = Mesh::seed(3).nodes(3).absent(&[2]).checked().build();
    mesh.run_for(secs(1));
    // Substitute another node's ticket, and force node 0 to accept it.
    let stolen = mesh.credential(mesh.id(1));
    intercept(&mut mesh, move |node, _, message| {
        if node == 0 {
            if let Message::Roster(_, Roster::Judge { proof, .. }) = message {
                *proof = stolen.clone().into();
            }
            admit(message);
        }
        true
    });
    mesh.start(2);
    let what = "it admits node 2, whose credential is void";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn catches_half_open_session() {
    let mut mesh = met(Mesh::seed(4).nodes(3));
    mesh.run_for(secs(130));
    mesh.assert_clean();
    let mut mesh = met(Mesh::seed(4).nodes(3));
    mesh.cut(&[1], &[2]);
    mesh.run_for(secs(30));
    // Node 1's roster never learns that the session with node 2 is active again.
    let peer = mesh.id(2);
    intercept(&mut mesh, move |node, _, message| {
        let is_it =
            matches!(message, Message::Roster(_, Roster::Active { peer: of }) if *of == peer);
        node != 1 || !is_it
    });
    mesh.heal();
    let what = "its session with node 2 is active only there";
    caught_after(&mut mesh, secs(70), "agreement", what);
}

#[test]
fn allows_missing_session_when_both_addresses_changed() {
    let mut mesh = met(Mesh::seed(5).nodes(3));
    mesh.run_for(secs(20));
    mesh.cut(&[0], &[1, 2]);
    mesh.rebind(1);
    mesh.rebind(2);
    mesh.run_for(secs(130));
    assert!(!mesh.is_active(1, 2));
    mesh.assert_clean();
    mesh.heal();
    mesh.run_for(secs(70));
    assert!(mesh.is_active(1, 2));
    mesh.assert_clean();
}

#[test]
fn allows_missing_session_with_a_revoked_node_that_knows_no_address() {
    let mut mesh = met(Mesh::seed(5).nodes(3));
    mesh.run_for(secs(20));
    mesh.cut(&[1], &[0, 2]);
    mesh.rebind(2);
    mesh.run_for(secs(60));
    mesh.revoke(1);
    mesh.run_for(secs(5));
    mesh.heal();
    mesh.cut(&[0], &[1]);
    mesh.run_for(secs(200));
    assert!(mesh.knows_revoked(2, 1) && !mesh.is_active(1, 2));
    mesh.assert_clean();
}

#[test]
fn catches_missing_session_when_one_address_changed() {
    let mut mesh = met(Mesh::seed(5).nodes(3));
    mesh.run_for(secs(20));
    // Only the owner dials.
    intercept(&mut mesh, |node, _, message| {
        node == 0 || !matches!(message, Message::Transport(Command::Dial { .. }))
    });
    mesh.cut(&[0], &[1, 2]);
    mesh.rebind(1);
    mesh.cut(&[1], &[2]);
    mesh.run_for(secs(30));
    mesh.heal();
    mesh.cut(&[0], &[1, 2]);
    // Checks run a minute apart, and the first is within the grace period. Events trigger them, and
    // a node without sessions has few events, at seed-dependent times, so generate some.
    for _ in 0..130 {
        mesh.pause(0, false);
        mesh.run_for(secs(1));
    }
    let what = "node 2 can be reached, and there is no session with it";
    super::caught(&mesh, "agreement", what);
}

#[test]
fn catches_missing_introductions() {
    for told in [true, false] {
        let mut mesh = met(Mesh::seed(5).nodes(4).absent(&[2, 3]));
        mesh.cut(&[1], &[2]);
        if !told {
            intercept(&mut mesh, |node, _, message| {
                node != 0 || !matches!(message, Message::Session(_, _, Session::Introduce(_)))
            });
        }
        // Nodes need not learn about a member that has already gone offline again.
        mesh.start(3);
        mesh.run_for(secs(3));
        mesh.kill(3);
        mesh.run_for(secs(40));
        mesh.start(2);
        mesh.run_for(secs(130));
        let what = "it knows 2 members, and node 0 has 2 peers";
        caught_if(!told, &mesh, "agreement", what);
    }
}
