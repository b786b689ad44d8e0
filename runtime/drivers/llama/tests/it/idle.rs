//! Models that are not in memory, and their next request.

use crate::child::{child, gone};
use crate::forge::Forge;
use crate::home::{config, put};
use crate::world::{Home, Seen, World, says};
use driver_llama::KeepLoaded;
use messages::ports::engine::{Command, Event};
use messages::{Micros, ModelAdvert};
use std::fs;

/// The models that the engine offers next.
async fn offered(world: &mut World) -> Vec<ModelAdvert> {
    let event = world.event().await;
    let Event::Ready { models } = event else {
        panic!("no models: {event:?}")
    };
    models.into_vec()
}

/// The offer after the models' time in memory was set. One that only announces this time, while
/// they are still loaded, may come before it.
async fn offered_after_keep(world: &mut World) -> Vec<ModelAdvert> {
    loop {
        let models = offered(world).await;
        let is_leaving =
            |it: &ModelAdvert| it.compute.is_loaded() && it.details.idle_secs == Some(0);
        if !models.iter().all(is_leaving) {
            return models;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_engine_gives_its_memory_back_and_a_request_loads_its_model_alone() {
    let (home, mut config) = config("tiny", |_| {});
    let other = put(&home, "other", |forge| *forge = Forge::tiny(5));
    config.models.push(other);
    let keep = KeepLoaded::default();
    config.keep_loaded = keep.clone();
    let mut world = World::start(home, config).await;
    let loaded = world.attach_all(2).await;
    assert!(loaded.iter().all(|model| model.compute.is_loaded()));
    let answer = world.ask(says("hello"), 8).await;
    let process = child(&world).unwrap();
    // Another model stays for longer, and the process with it.
    keep.set(loaded[1].model, Micros::from_millis(600));
    keep.set_usual(Some(Micros(0)));
    let resting = offered_after_keep(&mut world).await;
    assert_eq!(resting.len(), 2);
    assert!(!resting.iter().any(|model| model.compute.is_loaded()));
    gone(process).await;
    keep.set_usual(None);
    // A worker asks for this after it has given a job up.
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
async fn a_request_whose_model_does_not_load_costs_no_later_one() {
    let (home, mut config) = config("tiny", |_| {});
    let (keep, unloaded) = (KeepLoaded::default(), config.unloaded.clone());
    config.keep_loaded = keep.clone();
    let file = config.models[0].path.clone();
    let mut world = World::attached(home, config).await;
    // A wish for what is there already wakes nobody later.
    unloaded.set(world.advert.model, false);
    keep.set_usual(Some(Micros(0)));
    assert!(!offered_after_keep(&mut world).await[0].compute.is_loaded());
    let (content, modified) = (fs::read(&file).unwrap(), fs::metadata(&file).unwrap());
    fs::write(&file, "no model").unwrap();
    let job = world.job(says("hello"));
    let refused = world.begin(&job).await;
    assert!(matches!(refused, Event::Rejected { .. }), "{refused:?}");
    assert!(!offered(&mut world).await[0].compute.is_loaded());
    fs::write(&file, content).unwrap();
    let written = fs::File::options().write(true).open(&file).unwrap();
    written.set_modified(modified.modified().unwrap()).unwrap();
    let job = world.job(says("hello"));
    world.tell(Command::Begin(Box::new(job)));
    assert!(offered(&mut world).await[0].compute.is_loaded());
    let begun = world.event().await;
    assert!(matches!(begun, Event::Began { .. }), "{begun:?}");
}

/// Which of the offered models are in memory.
fn loaded(models: &[ModelAdvert]) -> Vec<&str> {
    let loaded = models.iter().filter(|model| model.compute.is_loaded());
    loaded.map(|model| &*model.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn models_without_room_together_take_turns_and_no_answer_is_cut_for_that() {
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
    // Only the driver sends signs of life while the child has nothing to compute.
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
async fn a_download_is_offered_without_another_process() {
    let (home, config) = config("tiny", |_| {});
    let other = put(&home, "other", |forge| *forge = Forge::tiny(5));
    let mut next = config.clone();
    let replaced = std::mem::take(&mut next.replaced);
    next.on_demand.insert(other.id());
    next.models.push(other);
    let mut world = World::attached(home, config).await;
    let process = child(&world);
    replaced.by(next);
    let models = offered(&mut world).await;
    assert_eq!((models.len(), loaded(&models)), (2, vec!["tiny"]));
    world.ask(says("hello"), 8).await;
    assert_eq!(child(&world), process);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_crash_a_model_is_not_announced_as_new_so_requests_wait_for_it() {
    let (home, config) = config("tiny", |_| {});
    let first = World::attached(home, config.clone()).await;
    assert_eq!(first.coming, [["tiny"]]);
    // The supervisor builds the next driver from the same configuration.
    let none = Home(config.models[0].path.with_extension("none"));
    let next = World::attached(none, config).await;
    assert!(next.coming.is_empty(), "{:?}", next.coming);
}
