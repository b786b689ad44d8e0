//! The queue's own actors on fifty simulated nodes. It uses only what an outside crate can.

#[expect(dead_code, reason = "its `main` is not run here")]
#[path = "../queue.rs"]
mod queue;

use queue::{QUEUE, Queue, WORKER, Worker};
use simulation::actor::Registration;
use simulation::{Latency, Mesh, Nat, PathModel, Report, millis, secs};

const TEXTS: u32 = 1_000;
const LATE: usize = 49;

fn done(mesh: &Mesh) -> usize {
    mesh.actor(0, QUEUE).map_or(0, |queue| queue.done.len())
}

fn none_is_lost(mesh: &Mesh) -> Result<(), String> {
    let Some(queue) = mesh.actor(0, QUEUE) else {
        return Ok(());
    };
    let known = queue.waiting.len() + queue.running.len() + queue.done.len();
    // They are added in order, so a missing one leaves a gap.
    let last = [
        queue.waiting.last(),
        queue.running.keys().last(),
        queue.done.last(),
    ];
    let added = last
        .into_iter()
        .flatten()
        .max()
        .map_or(0, |id| *id as usize);
    (known == added)
        .then_some(())
        .ok_or_else(|| format!("{known} of {added} texts are known"))
}

fn run(seed: u64) -> Report {
    let worker = Registration::new(WORKER, || Worker("scripted".to_owned())).shared();
    let mut mesh = Mesh::seed(seed)
        .nodes(50)
        .engines(&[1, 2, 3])
        .nat(46, Nat::PORT_RESTRICTED)
        .nat_of(&[47, 48], Nat::SYMMETRIC)
        .relay(PathModel::new(Latency::new(millis(20), millis(5))))
        .absent(&[LATE])
        .actor([0], Registration::new(QUEUE, Queue::default))
        .actor(1..50, worker)
        .invariant("no text is lost", none_is_lost)
        .build();
    mesh.run_for(secs(5));
    for id in 1..=TEXTS {
        let text = (id, format!("text number {id}"));
        assert_eq!(mesh.tell_actor(0, QUEUE, &text), Ok(()));
    }
    assert!(mesh.run_until(secs(60), |mesh| done(mesh) >= 100));
    mesh.kill(3);
    (10..15).for_each(|node| mesh.kill(node));
    (15..20).for_each(|node| assert!(mesh.crash_actor(node, WORKER)));
    let (apart, rest): (Vec<_>, Vec<_>) = (0..50).partition(|node| (20..30).contains(node));
    mesh.cut(&apart, &rest);
    mesh.start(LATE);
    let late = mesh.id(LATE);
    let works = |queue: &Queue| queue.running.values().any(|node| *node == late);
    assert!(mesh.run_until(secs(60), |mesh| mesh.actor(0, QUEUE).is_some_and(works)));
    assert!(mesh.run_until(secs(120), |mesh| done(mesh) >= 600));
    mesh.heal();
    mesh.kill(0);
    mesh.start(0);
    assert!(mesh.run_until(secs(300), |mesh| done(mesh) == TEXTS as usize));
    mesh.assert_clean();
    mesh.report()
}

#[test]
fn a_thousand_texts_are_summarised_while_workers_die_and_the_seed_replays() {
    let replay = std::thread::spawn(|| run(7));
    assert_eq!(run(7), replay.join().unwrap());
}
