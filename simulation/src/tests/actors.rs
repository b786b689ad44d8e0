//! Tests of the guarantees given to application actors.

mod children;
mod faults;
mod probe;
mod streams;

use super::{ask, check_text, finish, met};
use crate::{DiskFault, Latency, Mesh, MeshBuilder, PathModel, millis, secs};
use actor::{ActorRef, Error, Event, Name, Registration};
use messages::Address;
use probe::{Do, Newer, PRIVATE, PROBE, Probe};

fn with_probes(nodes: usize) -> MeshBuilder {
    let builder = Mesh::seed(3).nodes(nodes);
    let builder = builder.actor(0..nodes, Registration::new(PROBE, Probe::default).shared());
    builder.actor(0..nodes, Registration::new(PRIVATE, Probe::default))
}

fn at(mesh: &Mesh, node: usize) -> ActorRef<Probe> {
    PROBE.at(mesh.id(node))
}

fn probe(mesh: &Mesh, node: usize) -> &Probe {
    mesh.actor(node, PROBE).unwrap()
}

fn order(mesh: &mut Mesh, node: usize, what: Do) {
    mesh.tell_actor(node, PROBE, &what).unwrap();
}

/// Sends an ask from a node's probe and waits for the result.
fn reply(mesh: &mut Mesh, node: usize, to: ActorRef<Probe>, what: Do) -> Result<u64, Error> {
    let before = probe(mesh, node).replies.len();
    order(mesh, node, Do::Ask(to, what.into()));
    assert!(mesh.run_until(secs(31), |it| probe(it, node).replies.len() > before));
    probe(mesh, node).replies[before]
}

fn note(number: u64) -> Do {
    Do::Note(number, String::new())
}

#[test]
fn ask_reaches_local_and_shared_remote_actors() {
    let mut mesh = met(with_probes(3).absent(&[2]).saved());
    let [zero, one, two] = [0, 1, 2].map(|node| mesh.id(node));
    assert_eq!(reply(&mut mesh, 1, PROBE.at(zero), note(1)), Ok(1));
    assert_eq!(probe(&mesh, 0).notes, [(one, 1)]);
    assert_eq!(reply(&mut mesh, 1, PRIVATE.at(one), note(2)), Ok(2));
    assert_eq!(
        reply(&mut mesh, 1, PRIVATE.at(zero), note(3)),
        Err(Error::NoActor)
    );
    assert_eq!(
        reply(&mut mesh, 1, PROBE.at(two), note(4)),
        Err(Error::Unreachable)
    );
    assert_eq!(
        reply(&mut mesh, 1, PROBE.at(zero), Do::Ignore),
        Err(Error::Timeout)
    );
    // A private actor still receives replies.
    (mesh.tell_actor(1, PRIVATE, &Do::Ask(PROBE.at(zero), note(5).into()))).unwrap();
    mesh.run_for(secs(1));
    assert_eq!(mesh.actor(1, PRIVATE).unwrap().replies, [Ok(5)]);
    mesh.assert_clean();
}

#[test]
fn version_mismatch_returns_error_without_crash() {
    let newer = Registration::new(Name::new("probe"), Newer::default).shared();
    let mut mesh = met(with_probes(1).nodes(2).actor([1], newer));
    let to = at(&mesh, 1);
    assert_eq!(reply(&mut mesh, 0, to, note(1)), Err(Error::Incompatible));
    order(&mut mesh, 0, Do::Tell(to, 0..1, 0));
    mesh.run_for(secs(1));
    assert_eq!(
        probe(&mesh, 0).events,
        [Event::SendFailed(to.id(), Error::Incompatible)]
    );
    mesh.assert_clean();
}

#[test]
fn watch_reports_actor_exit_or_node_loss_once() {
    let mut mesh = met(with_probes(3));
    let [own, one, two] = [PRIVATE.at(mesh.id(0)), at(&mesh, 1), at(&mesh, 2)];
    for who in [own, one, two] {
        order(&mut mesh, 0, Do::Watch(who));
        order(&mut mesh, 0, Do::Ask(who, Do::Ignore.into()));
    }
    for (node, name) in [(0, PRIVATE), (1, PROBE), (1, PROBE)] {
        mesh.run_for(secs(1));
        assert!(mesh.crash_actor(node, name));
    }
    mesh.kill(2);
    mesh.run_for(secs(20));
    let why = [Error::ActorEnded, Error::ActorEnded, Error::NodeLost];
    let downs = [own, one, two].into_iter().zip(why);
    let downs = Vec::from_iter(downs.map(|(who, why)| Event::Down(who.id(), why)));
    assert_eq!(
        (&probe(&mesh, 0).events, &probe(&mesh, 0).replies[..]),
        (&downs, &why.map(Err)[..])
    );
    order(&mut mesh, 0, Do::Watch(two));
    assert_eq!(reply(&mut mesh, 0, one, note(1)), Ok(1));
    assert_eq!(
        probe(&mesh, 0).events[3..],
        [Event::Down(two.id(), Error::Unreachable)]
    );
    mesh.assert_clean();
}

#[test]
fn idle_peer_detects_exchange_restart() {
    for restarted in [0, 1] {
        let mut mesh = met(with_probes(2));
        for node in [0, 1] {
            let other = at(&mesh, 1 - node);
            order(&mut mesh, node, Do::Tell(other, 0..1, 0));
        }
        mesh.run_for(secs(1));
        mesh.kill_actor(restarted, Address::Exchange);
        mesh.run_for(secs(2));
        let (own, other) = (at(&mesh, restarted), at(&mesh, 1 - restarted));
        let lost = Event::SendFailed(own.id(), Error::NodeLost);
        assert_eq!(probe(&mesh, 1 - restarted).events, [lost]);
        assert_eq!(reply(&mut mesh, restarted, other, note(1)), Ok(1));
    }
}

#[test]
fn restart_on_slow_disk_loads_latest_state() {
    let mut mesh = met(with_probes(1));
    mesh.disk(0, DiskFault::Slow(secs(1)));
    for _ in 0..3 {
        assert!(mesh.crash_actor(0, PROBE));
        mesh.run_for(millis(100));
    }
    let has_started = |mesh: &Mesh| mesh.actor(0, PROBE).is_some();
    assert!(mesh.run_until(secs(20), has_started));
    order(&mut mesh, 0, Do::Save(5));
    mesh.run_for(millis(10));
    assert!(mesh.crash_actor(0, PROBE) && mesh.run_until(secs(20), has_started));
    assert_eq!(probe(&mesh, 0).loaded, Some(5));
}

#[test]
fn group_watch_reports_joins_and_removals_promptly() {
    let mut mesh = met(with_probes(3).absent(&[2]));
    order(&mut mesh, 1, Do::WatchGroup);
    mesh.run_for(secs(1));
    assert_eq!(probe(&mesh, 1).events.len(), 2);
    mesh.start(2);
    mesh.run_for(secs(3));
    let (one, late) = (at(&mesh, 1), at(&mesh, 2));
    assert_eq!(probe(&mesh, 1).events[2..], [Event::Up(late.id())]);
    mesh.revoke(2);
    mesh.run_for(secs(1));
    assert_eq!(
        probe(&mesh, 1).events[3..],
        [Event::Down(late.id(), Error::NodeLost)]
    );
    assert_eq!(reply(&mut mesh, 2, one, note(1)), Err(Error::Unreachable));
    assert_eq!(probe(&mesh, 1).notes, []);
}

#[test]
fn full_mailbox_notifies_sender_and_preserves_order() {
    let slow = crate::Costs::NONE.input(crate::Kind::Observer, crate::InputClass::Data, millis(1));
    for receiver in [0, 1] {
        let mut mesh = met(with_probes(2).costs(slow));
        let to = at(&mesh, receiver);
        (mesh.tell_actor(0, PRIVATE, &Do::Tell(to, 0..10_000, 0))).unwrap();
        mesh.run_for(secs(30));
        let notes = &probe(&mesh, receiver).notes;
        assert!((4_096..10_000).contains(&notes.len()), "{}", notes.len());
        assert!(notes.is_sorted_by(|one, next| one.1 < next.1));
        let events = &mesh.actor(0, PRIVATE).unwrap().events;
        let failed = |why| Event::SendFailed(to.id(), why);
        assert_eq!(events.last(), Some(&failed(Error::MailboxFull)));
        // For a local receiver, the exchange rejects the tail of the burst.
        assert_eq!(events.contains(&failed(Error::Busy)), receiver == 0);
        mesh.assert_clean();
    }
}

#[test]
fn reply_is_sent_only_after_save_is_durable() {
    let mut mesh = met(with_probes(2));
    let to = at(&mesh, 1);
    mesh.disk(1, DiskFault::Slow(secs(2)));
    let begun = mesh.time();
    assert_eq!(reply(&mut mesh, 0, to, Do::Save(5)), Ok(5));
    assert!(mesh.time() - begun >= secs(2).0);
    let restart = |mesh: &mut Mesh| {
        mesh.kill(1);
        mesh.disk(1, DiskFault::None);
        mesh.start(1);
        mesh.run_for(secs(20));
        probe(mesh, 1).loaded
    };
    assert_eq!(restart(&mut mesh), Some(5));
    mesh.disk(1, DiskFault::Full);
    assert_eq!(reply(&mut mesh, 0, to, Do::Save(6)), Err(Error::ActorEnded));
    assert_eq!(restart(&mut mesh), Some(5));
    order(&mut mesh, 1, Do::Delete);
    mesh.run_for(secs(1));
    assert_eq!(restart(&mut mesh), None);
}

#[test]
fn failing_actor_has_no_effects_and_is_parked() {
    let mut mesh = met(with_probes(2));
    let (to, failing) = (at(&mesh, 0), at(&mesh, 1));
    let has_started = |mesh: &Mesh| mesh.actor(1, PROBE).is_some();
    let mut failures = 0;
    while mesh.run_until(secs(10), has_started) {
        assert_eq!(probe(&mesh, 1).loaded, None);
        order(&mut mesh, 1, Do::Fail(to));
        assert!(mesh.run_until(secs(1), |it| !has_started(it)));
        failures += 1;
    }
    assert_eq!((failures, &probe(&mesh, 0).notes[..]), (14, &[][..]));
    assert_eq!(reply(&mut mesh, 0, failing, note(1)), Err(Error::NoActor));
    mesh.run_for(secs(60));
    assert_eq!(reply(&mut mesh, 0, failing, note(2)), Ok(2));
}

#[test]
fn chat_fails_over_and_ends_on_timeout_or_actor_exit() {
    let mut mesh = met(with_probes(3).engines(&[1, 2]));
    let chat = |mesh: &mut Mesh, model: &str, within| {
        order(mesh, 0, Do::Chat(model.to_owned(), within));
        mesh.run_for(millis(500));
    };
    let jobs = |mesh: &Mesh| mesh.jobs(1) + mesh.jobs(2);
    chat(&mut mesh, "scripted", 60);
    assert_eq!(jobs(&mesh), 1);
    mesh.crash_actor(0, PROBE);
    mesh.run_for(millis(500));
    assert_eq!(jobs(&mesh), 0);
    chat(&mut mesh, "scripted", 1);
    mesh.run_for(secs(1));
    assert_eq!(jobs(&mesh), 0);
    chat(&mut mesh, "scripted", 60);
    mesh.kill_actor(0, Address::Gateway);
    mesh.run_for(secs(10));
    chat(&mut mesh, "absent", 60);
    mesh.run_for(secs(10));
    chat(&mut mesh, "scripted", 60);
    mesh.kill(if mesh.jobs(1) > 0 { 1 } else { 2 });
    mesh.run_for(secs(20));
    let answers = probe(&mesh, 0).answers.iter().cloned();
    let answers = Vec::from_iter(answers.map(|it| it.unwrap_or_else(|why| why.code)));
    assert_eq!(
        answers,
        [
            "timeout",
            "interrupted",
            "model_not_found",
            &crate::expected_text(7, 200)
        ]
    );
    mesh.assert_clean();
}

#[test]
fn message_flood_delays_tokens_by_at_most_one_window() {
    let path = PathModel {
        bytes_per_sec: Some(2_500_000),
        ..PathModel::new(Latency::new(millis(5), millis(0)))
    };
    let mut mesh = met(with_probes(2).engines(&[0]).path(path));
    mesh.hear_reasons();
    let to = at(&mesh, 1);
    let client = ask(&mut mesh, 1, 4);
    // Send at ten times the path's bandwidth.
    for round in 0..200 {
        order(
            &mut mesh,
            0,
            Do::Tell(to, round * 10..round * 10 + 10, 250_000),
        );
        mesh.run_for(millis(100));
    }
    let answer = finish(&mut mesh, client);
    check_text(&answer, 4, super::TOKENS);
    // A decode step takes 20 ms, and sending a 64 KiB window takes 27 ms.
    assert!(answer.gap_us_max <= millis(47).0, "{}", answer.gap_us_max);
    assert!(
        probe(&mesh, 1).notes.len() >= 180,
        "{}",
        probe(&mesh, 1).notes.len()
    );
    let is_busy = |event: &Event| *event == Event::SendFailed(to.id(), Error::Busy);
    assert!(probe(&mesh, 0).events.iter().all(is_busy) && !probe(&mesh, 0).events.is_empty());
    assert!(mesh.session_ends(0, 1).is_empty() && mesh.session_ends(1, 0).is_empty());
}

#[test]
fn sends_no_actor_traffic_to_peer_without_actors() {
    let packets = |builder: MeshBuilder| {
        let mut mesh = builder.nodes(3).build();
        mesh.count_packets(0, 1);
        mesh.count_packets(0, 2);
        mesh.run_for(secs(5));
        assert!(mesh.is_active(0, 1) && mesh.is_active(0, 2));
        [1, 2].map(|to| mesh.counted_packets(0, to))
    };
    let probe = Registration::new(PROBE, Probe::default).shared();
    let without = packets(Mesh::seed(3));
    assert_eq!(packets(Mesh::seed(3).actor([0], probe.clone())), without);
    assert_ne!(packets(Mesh::seed(3).actor([0, 1], probe)), without);
}

#[test]
fn checks_custom_invariant_after_each_step() {
    let few = |mesh: &Mesh| match mesh.actor(0, PROBE).map(|it| it.notes.len()) {
        Some(2) => Err("two notes".to_owned()),
        Some(_) | None => Ok(()),
    };
    let mut mesh = met(with_probes(1).invariant("few notes", few));
    let to = at(&mesh, 0);
    order(&mut mesh, 0, Do::Tell(to, 0..3, 0));
    mesh.run_for(secs(1));
    let found = mesh
        .violations()
        .iter()
        .map(|it| (it.checker, &*it.sentence));
    assert_eq!(Vec::from_iter(found), [("few notes", "two notes")]);
}

#[cfg(feature = "conformance")]
#[test]
fn actor_trace_matches_on_real_hosts() {
    let trace = |builder: MeshBuilder| {
        let mut mesh = builder.build();
        mesh.run_for(secs(2));
        let to = at(&mesh, 1);
        for what in [Do::Save(1), Do::Fail(to), note(2)] {
            order(&mut mesh, 0, Do::Ask(to, what.into()));
            mesh.run_for(secs(1));
        }
        mesh.report().trace
    };
    assert_eq!(trace(with_probes(2)), trace(with_probes(2).hosts()));
}
