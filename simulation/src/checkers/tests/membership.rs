//! Admission and agreement.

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
fn a_peer_that_is_served_before_its_admission_is_caught() {
    let mut mesh = met(Mesh::seed(1).nodes(2));
    // The transport passes jobs to the worker itself.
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
    // The job arrives before the session is up again.
    mesh.ask(1, Ask::new(1).max_tokens(24));
    let session = Address::Session(mesh.network(), mesh.id(1));
    assert!(mesh.kill_actor(0, session));
    let what = "it serves node 1, which it has not admitted";
    caught_after(&mut mesh, secs(2), "admission", what);
}

#[test]
fn a_revoked_peer_that_is_kept_is_caught() {
    // A busy node has three more rounds.
    for (round, wait) in [(0, 2), (2, 8)] {
        let mut mesh = met(Mesh::seed(2).nodes(3));
        // The revoked node would end the session too.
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
fn a_busy_node_cuts_a_revoked_peer_a_few_steps_later() {
    // An input whose processing ends after the round has its effects in the next one.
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
fn a_revoked_peer_that_is_served_on_is_caught() {
    let mut mesh = met(Mesh::seed(2).nodes(2));
    mesh.ask(1, Ask::new(1).max_tokens(1_000));
    mesh.run_for(secs(1));
    assert!(mesh.jobs(0) > 0);
    // The session is cut, but its link and its streams are not.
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
fn a_verdict_on_a_revoked_ticket_is_caught() {
    let mut mesh = met(Mesh::seed(2).nodes(3));
    // Node 1 does not learn of the revocation, and returns.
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
fn a_verdict_on_nothing_is_caught() {
    let mut mesh = Mesh::seed(3).nodes(2).absent(&[1]).checked().build();
    mesh.run_for(secs(1));
    // The roster is not asked, and a verdict arrives all the same.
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
fn a_verdict_on_a_void_credential_is_caught() {
    let mut mesh = Mesh::seed(3).nodes(3).absent(&[2]).checked().build();
    mesh.run_for(secs(1));
    // Every roster is shown the ticket of another node, and accepts it.
    let stolen = mesh.credential(mesh.id(1));
    intercept(&mut mesh, move |node, _, message| {
        if node == 0 {
            if let Message::Roster(_, Roster::Judge { credential, .. }) = message {
                *credential = stolen.clone().into();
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
fn a_session_that_is_active_on_one_side_only_is_caught() {
    let mut mesh = met(Mesh::seed(4).nodes(3));
    mesh.run_for(secs(130));
    mesh.assert_clean();
    let mut mesh = met(Mesh::seed(4).nodes(3));
    mesh.cut(&[1], &[2]);
    mesh.run_for(secs(30));
    // Node 1 does not learn that its session with node 2 is active again.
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
fn who_moved_cannot_be_found_by_who_moved() {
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
fn who_stayed_is_found_by_who_moved() {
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
    // There are two checks, a minute apart: at the first one there is still time.
    // A check needs an event, and nodes without sessions have few, at times that the seed draws.
    for _ in 0..130 {
        mesh.pause(0, false);
        mesh.run_for(secs(1));
    }
    let what = "node 2 can be reached, and there is no session with it";
    super::caught(&mesh, "agreement", what);
}

#[test]
fn a_node_that_is_not_told_who_is_here_is_caught() {
    for told in [true, false] {
        let mut mesh = met(Mesh::seed(5).nodes(4).absent(&[2, 3]));
        mesh.cut(&[1], &[2]);
        if !told {
            intercept(&mut mesh, |node, _, message| {
                node != 0 || !matches!(message, Message::Session(_, _, Session::Introduce(_)))
            });
        }
        // No node has to learn of one that was up and is down again.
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
