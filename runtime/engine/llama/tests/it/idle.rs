//! Tests unloading idle models and reloading them on demand.

use crate::child::{child, children, gone, kill, signal};
use crate::forge::Forge;
use crate::home::{config, put};
use crate::world::{Seen, World, says};
use driver_engine::DiskCache;
use messages::ports::engine::{Command, Drawn, Event};
use messages::scheduler::Order;
use messages::{Digest, Micros, ModelAdvert, Refusal};
use std::fs;

/// Waits for the engine's next list of offered models.
async fn offered(world: &mut World) -> Vec<ModelAdvert> {
    let event = world.event().await;
    let Event::Ready { models } = event else {
        panic!("no models: {event:?}")
    };
    models.into_vec()
}

/// Waits until exactly these models are loaded.
async fn until_loaded(world: &mut World, names: &[&str]) {
    while loaded(&offered(world).await) != names {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unloads_idle_models_and_reloads_only_requested_one() {
    let (home, mut config) = config("tiny", |_| {});
    let other = put(&home, "other", |forge| *forge = Forge::tiny(5));
    config.models.push(other);
    let (mut world, engine) = World::assigned(home, config, DiskCache::default()).await;
    let loaded = world.attach_all(2).await;
    assert!(loaded.iter().all(|model| model.compute.is_loaded()));
    let answer = world.ask(says("hello"), 8).await;
    let [first, second] = children(&world)[..] else {
        panic!("not one process for each model")
    };
    world.order(Order::KeepAlive(loaded[0].model, Micros(0)));
    until_loaded(&mut world, &["other"]).await;
    gone(first).await;
    assert_eq!(children(&world), [second]);
    engine.unload_idle_after(Some(Micros(0)));
    world.order(Order::Replan);
    until_loaded(&mut world, &[]).await;
    gone(second).await;
    engine.unload_idle_after(None);
    world.order(Order::Replan);
    // A worker sends an empty step after cancelling a job.
    world.tell(Command::Step(Vec::new()));
    assert_eq!(world.event().await, Event::Stepped(Vec::new()));
    let job = world.job(says("hello"));
    world.tell(Command::Begin(Box::new(job.clone())));
    let offered = offered(&mut world).await;
    let is_loaded = |model: &ModelAdvert| (model.model, model.compute.is_loaded());
    let expected = [(loaded[0].model, true), (loaded[1].model, false)];
    assert_eq!(offered.iter().map(is_loaded).collect::<Vec<_>>(), expected);
    let begun = world.event().await;
    assert!(matches!(begun, Event::Began { .. }), "{begun:?}");
    assert_eq!(world.finish(job.id, 8).await.ids, answer.ids);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_load_does_not_affect_later_requests() {
    let (home, config) = config("tiny", |_| {});
    let file = config.models[0].path.clone();
    let (mut world, engine) = World::assigned(home, config, DiskCache::default()).await;
    world.attach().await;
    // Requesting an already loaded model must not trigger a load later.
    world.order(Order::Load(world.advert.model));
    engine.unload_idle_after(Some(Micros(0)));
    world.order(Order::Replan);
    until_loaded(&mut world, &[]).await;
    // As if its disk were unplugged.
    let (folder, away) = (
        file.parent().unwrap(),
        file.parent().unwrap().with_extension("away"),
    );
    fs::rename(folder, &away).unwrap();
    let job = world.job(says("hello"));
    let refused = world.begin(&job).await;
    assert!(matches!(refused, Event::Rejected { .. }), "{refused:?}");
    assert!(!world.attach().await.compute.is_loaded());
    fs::rename(&away, folder).unwrap();
    let job = world.job(says("hello"));
    world.tell(Command::Begin(Box::new(job)));
    assert!(offered(&mut world).await[0].compute.is_loaded());
    let begun = world.event().await;
    assert!(matches!(begun, Event::Began { .. }), "{begun:?}");
}

fn loaded(models: &[ModelAdvert]) -> Vec<&str> {
    let loaded = models.iter().filter(|model| model.compute.is_loaded());
    loaded.map(|model| &*model.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn swaps_models_without_interrupting_answers() {
    let (home, mut config) = config("tiny", |_| {});
    let other = put(&home, "other", |forge| *forge = Forge::tiny(5));
    config.memory_max = config.least(&other) * 3 / 2;
    config.models.push(other);
    config.divide_memory(u64::MAX);
    let mut world = World::start(home, config).await;
    let models = world.attach_all(2).await;
    assert_eq!(loaded(&models), ["tiny"]);
    let whole = world.ask(says("hello"), 8).await;
    let (running, mut waiting) = (world.job(says("hello")), world.job(says("hello")));
    waiting.model = models[1].model;
    world.begun(&running).await;
    let process = child(&world).unwrap();
    world.tell(Command::Begin(Box::new(waiting.clone())));
    // While the child is idle, only the driver sends beacons.
    for _ in 0..3 {
        while !matches!(world.any().await, Seen::Event(Event::Beacon { .. })) {}
    }
    assert_eq!(world.finish(running.id, 8).await.ids, whole.ids);
    assert_eq!(loaded(&offered(&mut world).await), [""; 0]);
    gone(process).await;
    assert_eq!(loaded(&offered(&mut world).await), ["other"]);
    let begun = world.event().await;
    assert!(
        matches!(begun, Event::Began { job, .. } if job == waiting.id),
        "{begun:?}"
    );
    assert_ne!(world.finish(waiting.id, 8).await.ids, whole.ids);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offers_downloaded_model_without_loading_it() {
    let (home, config) = config("tiny", |_| {});
    let other = put(&home, "other", |forge| *forge = Forge::tiny(5));
    let mut next = config.clone();
    next.on_demand.insert(other.id());
    next.models.push(other);
    let (mut world, engine) = World::assigned(home, config, DiskCache::default()).await;
    world.attach().await;
    let process = child(&world);
    engine.replace(next);
    world.order(Order::Replan);
    let models = offered(&mut world).await;
    assert_eq!((models.len(), loaded(&models)), (2, vec!["tiny"]));
    world.ask(says("hello"), 8).await;
    assert_eq!(child(&world), process);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn does_not_announce_model_as_new_after_crash() {
    let (home, config) = config("tiny", |_| {});
    let mut world = World::attached(home, config).await;
    assert_eq!(std::mem::take(&mut world.coming), [["tiny"]]);
    kill(child(&world).unwrap());
    while !matches!(world.seen().await, Seen::Event(Event::Ready { .. })) {}
    assert!(world.coming.iter().all(Vec::is_empty), "{:?}", world.coming);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaces_process_that_hangs_while_idle() {
    let mut world = World::ready("tiny", |config| config.silence_max = Micros::from_secs(5)).await;
    let (whole, frozen) = (world.ask(says("hello"), 8).await, child(&world).unwrap());
    signal(frozen, "-STOP");
    let event = world.event().await;
    assert!(
        matches!(&event, Event::Failed { why } if why.contains("did not respond")),
        "{event:?}"
    );
    gone(frozen).await;
    while !matches!(world.seen().await, Seen::Event(Event::Ready { .. })) {}
    assert_eq!(world.ask(says("hello"), 8).await, whole);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answer_survives_other_model_crash_load_and_unload() {
    let (home, mut config) = config("tiny", |_| {});
    config
        .models
        .push(put(&home, "other", |forge| *forge = Forge::tiny(5)));
    let (mut world, engine) = World::assigned(home, config, DiskCache::default()).await;
    let other = world.attach_all(2).await[1].model;
    let whole = world.ask(says("hello"), 40).await;
    let (running, mut beside) = (world.job(says("hello")), world.job(says("hello")));
    beside.model = other;
    world.begun(&running).await;
    world.begun(&beside).await;
    let mut ids = Vec::new();
    for _ in 0..10 {
        let [Drawn::Token(piece), Drawn::Token(_)] =
            &world.step(&[running.id, beside.id]).await[..]
        else {
            panic!("no tokens")
        };
        ids.push(piece.id);
    }
    let processes = children(&world);
    kill(processes[1]);
    until_loaded(&mut world, &["tiny"]).await;
    let lost = world.step(&[beside.id]).await.remove(0);
    assert!(matches!(&lost, Drawn::Failed(Refusal::EngineFailed(why)) if why.contains("signal 9")));
    for (is_unloaded, names) in [(false, &["tiny", "other"][..]), (true, &["tiny"])] {
        let mut next = (*engine.config()).clone();
        next.unloaded.extend(is_unloaded.then_some(other));
        engine.replace(next);
        world.order(if is_unloaded {
            Order::Replan
        } else {
            Order::Load(other)
        });
        until_loaded(&mut world, names).await;
    }
    ids.extend(world.finish(running.id, 30).await.ids);
    assert_eq!((ids, child(&world)), (whole.ids, Some(processes[0])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_cache_survives_unload_for_same_tenant_only() {
    let kinds: [fn(&mut Forge); 2] = [|_| {}, Forge::recur];
    for (kind, is_kept) in [(kinds[0], true), (kinds[1], true), (kinds[0], false)] {
        let (home, mut config) = config("tiny", |config| config.all.exact = false);
        config.models = vec![put(&home, "kept", kind)];
        let disk = DiskCache::new(home.0.join("cache"), (!is_kept).then_some(0));
        let (mut world, _) = World::assigned(home, config, disk).await;
        world.attach().await;
        let job = world.job(says(&"a long question ".repeat(10)));
        let fresh = world.answer(&job, 8).await;
        // States that one process did not use stay on disk for the next.
        for tenant in [Digest([7; 32]), job.tenant, job.tenant] {
            world.order(Order::KeepAlive(job.model, Micros(0)));
            until_loaded(&mut world, &[]).await;
            let again = messages::Job {
                tenant,
                ..job.clone()
            };
            world.tell(Command::Begin(Box::new(again)));
            while !matches!(world.event().await, Event::Began { .. }) {}
            assert_eq!(world.finish(job.id, 8).await.ids, fresh.ids);
            let reused = std::mem::take(&mut world.reused);
            assert_eq!(
                reused + 16 >= fresh.prompt_tokens,
                is_kept && tenant == job.tenant,
                "{reused}"
            );
        }
    }
}
