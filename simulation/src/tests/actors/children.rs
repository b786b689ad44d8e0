//! Tests of child actors: supervision, messaging and watches.

use super::probe::{Do, PRIVATE, PROBE, Probe};
use super::{at, met, note, probe, reply};
use crate::{Costs, DiskFault, Latency, Mesh, MeshBuilder, PathModel, millis, secs};
use actor::{ActorRef, Error, Event, Name, Registration, Restart};
use kernel::Entropy;
use messages::Address;

fn with_parents(seed: u64, nodes: usize) -> MeshBuilder {
    let parent = |name| Registration::new(name, Probe::default).child::<Probe>();
    let builder = Mesh::seed(seed).nodes(nodes);
    let builder = builder.actor(0..nodes, parent(PROBE).shared_with_children());
    builder.actor(0..nodes, parent(PRIVATE).shared())
}

fn child(key: &str) -> Name<Probe> {
    let keys = key.split('/');
    keys.fold(PROBE, |name, key| name.child(key).unwrap())
}

fn spawn(key: &str) -> Do {
    Do::Spawn(key.to_owned(), Restart::OnFailure)
}

/// Sends a command to an actor and lets the mesh settle.
fn run(mesh: &mut Mesh, node: usize, who: Name<Probe>, what: Do) {
    mesh.tell_actor(node, who, &what).unwrap();
    mesh.run_for(secs(1));
}

fn crash(mesh: &mut Mesh, node: usize, who: Name<Probe>) {
    assert!(mesh.crash_actor(node, who));
    mesh.run_for(secs(1));
}

fn children(mesh: &Mesh, node: usize) -> usize {
    let all = mesh.addresses(node).into_iter();
    all.filter_map(Address::as_child).count()
}

fn monitors(mesh: &Mesh, node: usize) -> String {
    let mut facts = mesh.facts(node, Address::Exchange).into_iter();
    facts.find(|(name, _)| *name == "monitors").unwrap().1
}

#[test]
fn child_failure_notifies_parent_and_follows_policy() {
    let mut mesh = met(with_parents(1, 1).saved());
    let once = Do::Spawn("once".into(), Restart::Never);
    let all = vec![spawn("a"), once, spawn("b"), spawn("a"), spawn("No")];
    run(&mut mesh, 0, PROBE, Do::All(all));
    let refusals = [Error::KeyTaken, Error::InvalidName];
    assert_eq!(probe(&mesh, 0).refusals, refusals);
    run(&mut mesh, 0, child("a"), Do::Save(5));
    run(&mut mesh, 0, child("b"), note(1));
    crash(&mut mesh, 0, child("a"));
    crash(&mut mesh, 0, child("once"));

    let [a, once] = ["a", "once"].map(|key| child(key).at(mesh.id(0)).id());
    let (failed, ended) = (Event::ChildFailed, Event::ChildEnded);
    assert_eq!(
        probe(&mesh, 0).events,
        [failed(a), failed(once), ended(once)]
    );
    assert_eq!(mesh.actor(0, child("a")).unwrap().loaded, Some(5));
    let b = mesh.actor(0, child("b")).unwrap();
    assert_eq!((b.notes.len(), b.loaded, b.events.len()), (1, None, 0));
    assert!(mesh.actor(0, child("once")).is_none());
    mesh.assert_clean();
}

#[test]
fn rejects_spawn_of_unregistered_type() {
    let mut mesh = met(super::with_probes(1));
    run(&mut mesh, 0, PROBE, spawn("a"));
    assert_eq!(probe(&mesh, 0).refusals, [Error::NotRegistered]);
}

#[test]
fn parent_exit_stops_descendants_but_keeps_saved_state() {
    let mut mesh = met(with_parents(1, 1));
    run(&mut mesh, 0, PROBE, spawn("a"));
    run(&mut mesh, 0, child("a"), spawn("b"));
    run(&mut mesh, 0, child("a/b"), Do::Save(7));
    assert_eq!(children(&mesh, 0), 2);
    crash(&mut mesh, 0, PROBE);
    assert_eq!((children(&mesh, 0), probe(&mesh, 0).events.len()), (0, 0));

    mesh.kill(0);
    mesh.start(0);
    mesh.run_for(secs(1));
    run(&mut mesh, 0, PROBE, spawn("a"));
    run(&mut mesh, 0, child("a"), spawn("b"));
    let loaded = [PROBE, child("a"), child("a/b")].map(|it| mesh.actor(0, it).unwrap().loaded);
    assert_eq!(loaded, [None, None, Some(7)]);
    mesh.assert_clean();
}

#[test]
fn stopped_child_drains_messages_before_exit_event() {
    let mut mesh = met(with_parents(1, 1));
    mesh.disk(0, DiskFault::Slow(millis(100)));
    let (a, parent) = (child("a").at(mesh.id(0)), at(&mesh, 0));
    let work = Do::All(vec![Do::Save(3), Do::Tell(parent, 0..50, 0)]);
    let all = [spawn("a"), Do::Order(a, work.into())];
    let all = [&all[..], &[Do::StopChild("a".into())]].concat();
    run(&mut mesh, 0, PROBE, Do::All(all));
    let parent = probe(&mesh, 0);
    assert_eq!(parent.events, [Event::ChildEnded(a.id())]);
    assert_eq!(parent.notes_at_event, 50);

    run(&mut mesh, 0, PROBE, spawn("a"));
    assert_eq!(mesh.actor(0, child("a")).unwrap().loaded, Some(3));
    run(&mut mesh, 0, child("a"), Do::Stop);
    assert_eq!((children(&mesh, 0), probe(&mesh, 0).events.len()), (0, 2));
    mesh.assert_clean();
}

#[test]
fn peers_can_ask_and_watch_only_shared_children() {
    let mut mesh = met(with_parents(1, 2).saved());
    run(&mut mesh, 1, PROBE, spawn("a"));
    run(&mut mesh, 1, child("a"), spawn("b"));
    run(&mut mesh, 1, PRIVATE, spawn("a"));
    let (one, private) = (mesh.id(1), PRIVATE.child("a").unwrap());
    let a = child("a").at(one);
    assert_eq!(reply(&mut mesh, 0, a, note(1)), Ok(1));
    for hidden in [child("a/b"), private, child("absent")] {
        let refused = reply(&mut mesh, 0, hidden.at(one), note(2));
        assert_eq!(refused, Err(Error::NoActor), "{hidden}");
    }
    let watch = |it: Name<Probe>| Do::Watch(it.at(one));
    let ask = Do::Ask(a, Do::Ignore.into());
    let all = vec![watch(child("a")), watch(private), ask];
    run(&mut mesh, 0, PROBE, Do::All(all));
    crash(&mut mesh, 1, child("a"));
    run(&mut mesh, 0, PROBE, watch(child("a")));
    mesh.kill(1);
    mesh.run_for(secs(20));
    let events = [
        Event::Down(private.at(one).id(), Error::NoActor),
        Event::Down(a.id(), Error::ActorEnded),
        Event::Down(a.id(), Error::NodeLost),
    ];
    assert_eq!(probe(&mesh, 0).events, events);
    assert_eq!(probe(&mesh, 0).replies[4..], [Err(Error::ActorEnded)]);
    assert_eq!(monitors(&mesh, 0), "0");
    mesh.assert_clean();
}

#[test]
fn child_can_message_and_watch_peers() {
    let mut mesh = met(with_parents(1, 3));
    run(&mut mesh, 0, PROBE, spawn("a"));
    let peer = at(&mesh, 1);
    let all = vec![Do::Ask(peer, note(1).into()), Do::Watch(peer)];
    run(&mut mesh, 0, child("a"), Do::All(all));
    crash(&mut mesh, 1, PROBE);
    let a = mesh.actor(0, child("a")).unwrap();
    assert_eq!(a.replies, [Ok(1)]);
    assert_eq!(a.events, [Event::Down(peer.id(), Error::ActorEnded)]);
    let there = child("a").at(mesh.id(2));
    assert_eq!(reply(&mut mesh, 0, there, note(2)), Err(Error::NoActor));
    run(&mut mesh, 0, child("a"), Do::Stop);
    assert_eq!(monitors(&mesh, 0), "0");
    mesh.assert_clean();
}

#[test]
fn child_fails_if_final_message_is_rejected() {
    let mut mesh = met(with_parents(1, 1));
    run(&mut mesh, 0, PROBE, spawn("a"));
    let last = vec![Do::Tell(at(&mesh, 0), 0..5_000, 0), Do::Stop];
    run(&mut mesh, 0, child("a"), Do::All(last));
    let a = child("a").at(mesh.id(0)).id();
    assert!(probe(&mesh, 0).notes.len() < 5_000);
    assert_eq!(probe(&mesh, 0).events, [Event::ChildFailed(a)]);
}

#[test]
fn broadcast_reports_send_failure_for_each_child() {
    let mut mesh = met(with_parents(1, 1));
    run(&mut mesh, 0, PROBE, Do::All(vec![spawn("a"), spawn("b")]));
    let [a, b] = ["a", "b"].map(|key| child(key).at(mesh.id(0)));
    let tells = vec![Do::Tell(a, 0..9_000, 0), Do::Tell(b, 0..1, 0)];
    run(&mut mesh, 0, PROBE, Do::All(tells));
    for to in [a, b] {
        let lost = Event::SendFailed(to.id(), Error::Busy);
        assert!(probe(&mesh, 0).events.contains(&lost));
    }
    mesh.assert_clean();
}

const KEYS: [&str; 3] = ["a", "b", "a/a"];

fn disturb(mesh: &mut Mesh, draw: &mut Entropy) {
    let (node, key) = (draw.below(2) as usize, KEYS[draw.below(3) as usize]);
    let (parent, last) = key
        .split_once('/')
        .map_or((PROBE, key), |(a, b)| (child(a), b));
    let policy = [Restart::OnFailure, Restart::Never][draw.below(2) as usize];
    let mut order = |who, what| mesh.tell_actor(node, who, &what).unwrap_or(());
    match draw.below(20) {
        0..8 => order(parent, Do::Spawn(last.to_owned(), policy)),
        8 => order(parent, Do::StopChild(last.to_owned())),
        9 => order(child(key), Do::Stop),
        10 => order(child(key), Do::Save(1)),
        11 | 12 => drop(mesh.crash_actor(node, child(key))),
        13 => drop(mesh.crash_actor(node, PROBE)),
        14 => drop(mesh.kill_actor(node, Address::Exchange)),
        15 => drop(mesh.kill_actor(node, Address::Transport)),
        16 => drop(mesh.kill_actor(node, Address::Store)),
        17 if draw.below(5) == 0 => {
            mesh.fill_actor(node, Address::Exchange, draw.below(2) == 0);
        }
        _ => {}
    }
}

/// A stable actor watches and asks children while they start and stop. Returns the number of
/// successful asks.
fn survives_faults(seed: u64) -> usize {
    let mut draw = Entropy::from_number(seed);
    let path = PathModel::new(Latency::new(millis(10), millis(20)));
    let builder = with_parents(seed, 2).path(path).shuffled();
    let mut mesh = met(builder.costs(Costs::drawn(&mut draw)));
    let mut asked = Vec::new();
    for number in 0..300 {
        disturb(&mut mesh, &mut draw);
        let name = child(KEYS[draw.below(3) as usize]);
        let to = name.at(mesh.id(draw.below(2) as usize));
        let all = Do::All(vec![Do::Watch(to), Do::Ask(to, note(number).into())]);
        mesh.tell_actor(0, PRIVATE, &all).unwrap();
        let _ = mesh.tell_actor(1, child("b"), &all);
        asked.push(to);
        mesh.run_for(millis(draw.below(200)));
    }
    mesh.run_for(secs(90));
    let last_watch = |to: &ActorRef<Probe>| Do::Watch(*to);
    asked.sort_unstable();
    asked.dedup();
    run(
        &mut mesh,
        0,
        PRIVATE,
        Do::All(asked.iter().map(last_watch).collect()),
    );
    let before = mesh.actor(0, PRIVATE).unwrap().events.len();
    let is_reached = |mesh: &Mesh, to: &ActorRef<Probe>| {
        let (node, name) = (mesh.index(to.node()).unwrap(), to.id().name);
        let is_shared = node == 0 || name.parent() == Some(PROBE.untyped());
        is_shared && mesh.phase(node, Address::App(name)).is_some()
    };
    let alive = asked.iter().filter(|to| is_reached(&mesh, to)).count();
    for node in 0..2 {
        // The parent and the supervisor agree on which children exist.
        for key in ["a", "b"] {
            let (runs, before) = (mesh.actor(node, child(key)).is_some(), probe(&mesh, node));
            let refused = before.refusals.len() + usize::from(runs);
            run(&mut mesh, node, PROBE, spawn(key));
            assert_eq!(probe(&mesh, node).refusals.len(), refused, "seed {seed}");
        }
        crash(&mut mesh, node, PROBE);
        assert_eq!(children(&mesh, node), 0, "seed {seed}");
    }
    mesh.run_for(secs(1));
    let watcher = mesh.actor(0, PRIVATE).unwrap();
    assert_eq!(watcher.events.len() - before, alive, "seed {seed}");
    assert_eq!(watcher.replies.len(), 300, "seed {seed}");
    assert_eq!(
        [0, 1].map(|it| monitors(&mesh, it)),
        ["0"; 2],
        "seed {seed}"
    );
    mesh.assert_clean();
    watcher.replies.iter().flatten().count()
}

#[test]
fn random_faults_leak_no_asks_children_or_monitors() {
    let answered: usize = (0..8).map(survives_faults).sum();
    assert!(answered > 200, "{answered}");
}
