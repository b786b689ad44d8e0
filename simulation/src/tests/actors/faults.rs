//! Tests delivery guarantees under random faults in the network and every component on the path.

use super::probe::{Do, PROBE, Probe};
use super::{at, note, order, probe, reply};
use crate::{Costs, Latency, Mesh, PathModel, millis, secs};
use actor::{Event, Registration};
use kernel::Entropy;
use messages::Address;
use std::collections::BTreeMap;

const NODES: usize = 4;
/// Node 0 only receives and node 1 only sends. Neither probe crashes, so their logs are complete.
const RECEIVER: usize = 0;
const SENDER: usize = 1;

fn in_order_and_at_most_once(mesh: &Mesh) -> Result<(), String> {
    for probe in (0..NODES).filter_map(|node| mesh.actor(node, PROBE)) {
        let mut notes = probe.notes.iter().rev();
        let Some((from, last)) = notes.next() else {
            continue;
        };
        if let Some((_, before)) = notes.find(|it| it.0 == *from).filter(|it| it.1 >= *last) {
            return Err(format!("{last} follows {before}"));
        }
    }
    Ok(())
}

fn disturb(mesh: &mut Mesh, draw: &mut Entropy) {
    let (node, other) = (draw.below(4) as usize, draw.below(4) as usize);
    let is_spared = [RECEIVER, SENDER].contains(&node);
    match draw.below(12) {
        0 => drop(mesh.kill_actor(node, Address::Exchange)),
        1 => drop(mesh.kill_actor(node, Address::Transport)),
        2 => drop(mesh.kill_actor(node, Address::Session(mesh.network(), mesh.id(other)))),
        3 => mesh.kill_actor_after_effects(node, draw.below(20), Some(Address::Exchange)),
        4 => drop(mesh.fill_actor(node, Address::Exchange, draw.below(2) == 0)),
        5 if node != other => mesh.cut(&[node], &[other]),
        6 if !is_spared => drop(mesh.crash_actor(node, PROBE)),
        7 if !is_spared => mesh.kill(node),
        8 => mesh.start(node),
        _ => mesh.heal(),
    }
}

/// Returns the number of lost tells.
fn run(seed: u64) -> usize {
    let mut draw = Entropy::from_number(seed);
    let path = PathModel {
        loss_permille: 20,
        duplicate_permille: 20,
        reorder_permille: 50,
        ..PathModel::new(Latency::new(millis(10), millis(20)))
    };
    let builder = Mesh::seed(seed).nodes(NODES).path(path).shuffled();
    let builder = (builder.costs(Costs::drawn(&mut draw)))
        .actor(0..NODES, Registration::new(PROBE, Probe::default).shared());
    let mut mesh = builder
        .invariant("order", in_order_and_at_most_once)
        .build();
    mesh.run_for(secs(5));
    // Maps each tell to the sender's event count at the time it was sent.
    let (mut told, mut asks) = (BTreeMap::new(), 0);
    for round in 0..120 {
        let numbers = round * 5..round * 5 + 5;
        for from in 1..NODES {
            let to = if from == SENDER {
                RECEIVER
            } else {
                draw.below(4) as usize
            };
            let tell = Do::Tell(at(&mesh, to), numbers.clone(), draw.below(4_000) as usize);
            // The other nodes may be down.
            let _ = mesh.tell_actor(from, PROBE, &tell);
        }
        told.extend(numbers.map(|number| (number, probe(&mesh, SENDER).events.len())));
        let to = at(&mesh, 2 + draw.below(2) as usize);
        order(&mut mesh, SENDER, Do::Ask(to, Do::Save(round).into()));
        asks += 1;
        mesh.run_for(millis(draw.below(30)));
        if draw.below(6) == 0 {
            disturb(&mut mesh, &mut draw);
        }
        mesh.run_for(millis(draw.below(500)));
    }
    mesh.disarm();
    mesh.heal();
    (0..NODES).for_each(|node| mesh.start(node));
    mesh.run_for(secs(60));
    let (sender, receiver) = (probe(&mesh, SENDER), at(&mesh, RECEIVER).id());
    assert_eq!(
        sender.replies.len(),
        asks,
        "seed {seed}: each ask ends once"
    );
    for (_, number) in (probe(&mesh, RECEIVER).notes.iter()).filter(|it| it.0 == mesh.id(SENDER)) {
        told.remove(number);
    }
    let is_notice = |it: &Event| matches!(it, Event::SendFailed(to, _) if *to == receiver);
    for (number, before) in &told {
        assert!(
            sender.events[*before..].iter().any(is_notice),
            "seed {seed}: {number} is lost in silence"
        );
    }
    for (from, to) in (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))) {
        let to = at(&mesh, to);
        assert_eq!(
            reply(&mut mesh, from, to, note(9_999)),
            Ok(9_999),
            "seed {seed}"
        );
    }
    mesh.assert_clean();
    told.len()
}

#[test]
fn delivers_in_order_at_most_once_and_reports_losses() {
    let lost: usize = (0..SEEDS).map(run).sum();
    assert!((100..SEEDS as usize * 300).contains(&lost), "{lost}");
}

#[test]
fn invariant_detects_duplicates_and_reordering() {
    for (second, verdict) in [
        (3, None),
        (2, Some("2 follows 2")),
        (1, Some("1 follows 2")),
    ] {
        let mut mesh = super::with_probes(NODES).build();
        mesh.run_for(secs(5));
        let to = at(&mesh, RECEIVER);
        for number in [2, second] {
            assert_eq!(reply(&mut mesh, SENDER, to, note(number)), Ok(number));
        }
        assert_eq!(in_order_and_at_most_once(&mesh).err().as_deref(), verdict);
    }
}

const SEEDS: u64 = 24;
