use super::*;
use crate::config::together::tests::sized;
use crate::models::projector::Projector;
use messages::ports::engine::Event;

const PLACED: Placed = Placed {
    sees: false,
    context: 8_192,
    layers: 0,
    layers_all: 3,
    memory: None,
};

/// An engine with 16 GiB and models of these sizes, and their ids.
fn engine<const N: usize>(weights: [u64; N]) -> (LlamaConfig, [ModelId; N]) {
    let config = sized(&weights, true, 16);
    let ids = std::array::from_fn(|at| config.models[at].id());
    (config, ids)
}

/// Lets the next child load what it does not leave on the disk. Returns the models in memory.
fn run(models: &mut Models, config: &LlamaConfig, asked: &[ModelId]) -> Vec<ModelId> {
    models.on_ended(true);
    asked.iter().for_each(|id| config.keep_loaded.is_used(*id));
    models.plan(config, asked);
    let mut loaded = models.planned().to_vec();
    loaded.retain(|id| !models.waits(*id));
    loaded.iter().for_each(|id| models.on_placed(*id, PLACED));
    loaded
}

#[test]
fn the_model_that_was_not_used_for_longest_makes_room() {
    let (config, [a, b, c]) = engine([6, 6, 6]);
    let mut models = Models::new(&config);
    assert_eq!(run(&mut models, &config, &[]), [a, b]);
    assert!(models.waits(c));
    config.keep_loaded.is_used(b);
    assert_eq!(run(&mut models, &config, &[c]), [c, b]);
    assert!(models.waits(a) && models.is_offered(&config, a));
    assert_eq!(run(&mut models, &config, &[a]), [a, c]);
}

#[test]
fn a_download_takes_no_memory_until_somebody_asks_for_it() {
    let (mut config, [served, download]) = engine([4, 4]);
    config.on_demand.insert(download);
    let mut models = Models::new(&config);
    assert_eq!(models.plan(&config, &[]).models.len(), 1);
    assert_eq!(models.resting.keys().collect::<Vec<_>>(), [&download]);
    assert_eq!(run(&mut models, &config, &[]), [served]);
    assert_eq!(run(&mut models, &config, &[download]), [download, served]);
}

#[test]
fn after_an_idle_time_no_child_runs_until_a_request_comes() {
    let (config, [a, b]) = engine([4, 4]);
    let mut models = Models::new(&config);
    run(&mut models, &config, &[]);
    models.on_ended(false);
    assert_eq!(run(&mut models, &config, &[]), []);
    assert_eq!(models.planned(), []);
    assert_eq!(run(&mut models, &config, &[b]), [b]);
    assert_eq!(models.planned(), [b, a], "the other one needs no new child");
}

#[test]
fn only_changes_of_what_is_in_memory_need_another_child() {
    let (mut all, [a, b, c]) = engine([4, 4, 4]);
    all.on_demand.insert(b);
    let (one, two) = (all.with_only(&[a]), all.with_only(&[a, b]));
    let mut models = Models::new(&one);
    run(&mut models, &one, &[]);
    let mut follow = |old, new| models.follow(old, new, all.wishes());
    assert_eq!(follow(&one, &two), Restart::Never, "a download is offered");
    all.unloaded.set(b, true);
    assert_eq!(follow(&two, &two), Restart::Never, "it was not in memory");
    all.unloaded.forget(b);
    assert_eq!(follow(&two, &two), Restart::Never, "it is offered again");
    all.unloaded.set(a, false);
    assert_eq!(follow(&two, &two), Restart::Never, "it is loaded already");
    assert_eq!(follow(&two, &one), Restart::Never, "a download is deleted");
    assert_eq!(follow(&one, &two), Restart::Never);
    all.unloaded.set(b, false);
    assert_eq!(follow(&two, &two), Restart::AfterAnswers, "it is wanted");
    assert_eq!(
        follow(&two, &all),
        Restart::AfterAnswers,
        "one more is served"
    );
    all.unloaded.set(a, true);
    assert_eq!(follow(&all, &all), Restart::Now);
    models.on_cut();
    all.keep_loaded.is_used(b);
    assert_eq!(run(&mut models, &all, &[]), [b, c]);
}

#[test]
fn a_model_that_its_user_loads_goes_before_one_that_is_in_use() {
    let (config, [a, b]) = engine([10, 10]);
    let mut models = Models::new(&config);
    assert_eq!(run(&mut models, &config, &[]), [a]);
    config.unloaded.set(b, false);
    models.follow(&config, &config, config.wishes());
    models.on_ended(true);
    config.keep_loaded.is_used(a);
    models.plan(&config, &[a]);
    assert!(models.planned() == [b] && models.is_loading_wished());
    models.on_placed(b, PLACED);
    assert!(!models.is_loading_wished());
}

#[test]
fn no_request_loads_a_download_that_is_larger_than_the_memory() {
    let (mut config, [a, b]) = engine([30, 32]);
    config.on_demand.extend([a, b]);
    let models = Models::new(&config);
    assert!(models.is_offered(&config, a) && !models.is_offered(&config, b));
}

#[test]
fn only_a_model_that_was_in_memory_before_is_tried_again_at_its_next_request() {
    let (mut config, [a, b]) = engine([4, 4]);
    config.on_demand.insert(b);
    let mut models = Models::new(&config);
    run(&mut models, &config, &[]);
    models.on_ended(false);
    config.keep_loaded.is_used(b);
    models.plan(&config, &[a, b]);
    for id in [a, b] {
        models.on_not_placed(id, "no memory".to_owned());
    }
    assert!(models.waits(a) && !models.is_offered(&config, b));
    assert!(!models.blame(a, false, "it died"));
    assert!(models.blame(a, false, "it died again"));
    config.unloaded.set(a, false);
    let restart = models.follow(&config, &config, config.wishes());
    assert_eq!(restart, Restart::AfterAnswers, "its user tries it again");
    assert_eq!(run(&mut models, &config, &[]), [a]);
}

#[test]
fn a_model_whose_projector_did_not_load_rests_without_sight_until_it_has_another() {
    let (plain, [a]) = engine([4]);
    let mut config = plain.clone();
    config.models[0].projector = Some(Projector::planned());
    let mut models = Models::new(&config);
    let sees = |models: &mut Models| {
        models.on_ended(false);
        let mut offer = models.offer(&config).into_iter();
        offer.any(|event| matches!(event, Event::Ready { models, .. } if models[0].lineage.sees))
    };
    run(&mut models, &config, &[]);
    assert!(!sees(&mut models));
    models.follow(&plain, &config, config.wishes());
    assert!(sees(&mut models));
    models.on_placed(a, PLACED);
    models.on_placed(
        a,
        Placed {
            sees: true,
            ..PLACED
        },
    );
    assert!(sees(&mut models));
}
