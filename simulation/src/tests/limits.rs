//! Tests of simulated driver limits that no current actor reaches.

use super::{ask, met};
use crate::hostile::sealed;
use crate::{DiskFault, Mesh, millis, secs};
use bytes::Bytes;
use messages::peer_session::Input as Session;
use messages::ports::gateway::Command as ToGateway;
use messages::ports::store::{Asker, Command};
use messages::{Kind, Message, Text, Token};

/// Sends `rounds` bursts of `each` KiB to a stalled peer and asserts that it is dropped.
#[track_caller]
fn check_unread(rounds: u64, each: u64, mark: &str) {
    let mut mesh = met(Mesh::seed(5).nodes(2));
    let (network, me, peer) = (mesh.network(), mesh.id(0), mesh.id(1));
    mesh.read(1, 0, false);
    for round in 0..rounds {
        for number in 0..each {
            let id = (round * each + number).to_string();
            let about = (Kind::REVOCATION, &*id);
            let record = mesh.written(me, about, Bytes::from(vec![0; 1_024]));
            let record = sealed(&mesh.world.nodes[0].signer.key, record);
            let revoke = Session::Revoke(record.into());
            mesh.tell(0, Message::Session(network, peer, revoke));
            mesh.run_for(millis(1));
        }
        mesh.run_for(millis(400));
    }
    let is_dropped = mesh.run_until(secs(10), |mesh| !mesh.is_active(0, 1));
    assert!(is_dropped && kernel::marks::seen().contains_key(mark));
    mesh.read(1, 0, true);
    assert!(mesh.run_until(secs(90), |mesh| mesh.is_active(0, 1)));
    assert_eq!(mesh.violations(), []);
}

#[test]
fn drops_stalled_peer_after_timeout() {
    check_unread(30, 20, "transport: a peer takes nothing for too long");
}

#[test]
fn drops_stalled_peer_when_send_buffer_overflows() {
    check_unread(2, 1_200, "transport: too much waits for a peer");
}

#[test]
fn store_rejects_commands_when_queue_is_full() {
    let mut mesh = met(Mesh::seed(8).nodes(2));
    mesh.disk(0, DiskFault::Slow(secs(5)));
    for _ in 0..1_100 {
        let commit = Command::Commit {
            asker: Asker::Roster(mesh.network()),
            token: Token(u64::MAX),
            writes: Vec::new(),
        };
        mesh.tell(0, Message::Store(commit));
    }
    mesh.run_for(secs(1));
    let seen = kernel::marks::seen();
    assert!(seen.contains_key("store: too many commands wait"));
    assert_eq!(mesh.violations(), []);
}

#[test]
fn aborts_response_when_slow_client_falls_too_far_behind() {
    let mut mesh = met(Mesh::seed(7).nodes(2).engines(&[0]).step(secs(10)));
    let client = ask(&mut mesh, 1, 1);
    mesh.slow_reader(client, Some(10));
    mesh.run_for(millis(200));
    let delta = ToGateway::Delta {
        request: client.request(),
        offset: 0,
        text: Text(vec![b'x'; 9 << 20].into()),
    };
    mesh.tell(1, Message::Gateway(delta));
    mesh.run_for(secs(60));
    assert!(!mesh.answer(client).is_open());
}
