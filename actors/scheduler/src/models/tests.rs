use super::*;
use crate::config::together::tests::sized;
use crate::models::projector::Projector;
use messages::ports::engine::Event;

/// An engine with 16 GiB and models of these sizes, and their ids.
fn engine<const N: usize>(weights: [u64; N]) -> (LlamaConfig, [ModelId; N]) {
    let config = sized(&weights, true, 16);
    let ids = std::array::from_fn(|at| config.models[at].id());
    (config, ids)
}

/// Lets models make room and load until nothing is left to do, each taking so many bytes beside its
/// weights. Returns those that were loaded, in order.
fn load(models: &mut Models, config: &LlamaConfig, asked: &[ModelId], cache: u64) -> Vec<ModelId> {
    asked.iter().for_each(|id| config.keep_loaded.is_used(*id));
    let mut loaded = Vec::new();
    loop {
        match models.plan(config, asked) {
            Next::Nothing => return loaded,
            Next::Load(id, _) => {
                assert!(
                    matches!(models.plan(config, asked), Next::Nothing),
                    "one at a time"
                );
                let bytes = config.model(id).unwrap().bytes() + cache;
                models.processes.get_mut(&id).unwrap().bytes = bytes;
                models.on_placed(id, Placed::default());
                loaded.push(id);
            }
            Next::MakeRoom {
                leaving, come_back, ..
            } => {
                leaving
                    .into_iter()
                    .for_each(|id| end(models, config, id, come_back));
            }
        }
        assert!(loaded.len() < 9, "models push each other out for ever");
    }
}

fn run(models: &mut Models, config: &LlamaConfig, asked: &[ModelId]) -> Vec<ModelId> {
    load(models, config, asked, 0)
}

fn end(models: &mut Models, config: &LlamaConfig, id: ModelId, comes_back: bool) {
    models.on_closing(config, id, comes_back);
    models.processes.remove(&id);
}

fn in_memory(models: &Models, all: &[ModelId]) -> bool {
    models.placed.keys().eq(BTreeSet::from_iter(all))
}

#[test]
fn the_model_that_was_not_used_for_longest_makes_room_and_the_others_stay() {
    let (config, [a, b, c]) = engine([6, 6, 6]);
    let mut models = Models::new(&config);
    assert_eq!(run(&mut models, &config, &[]), [a, b]);
    assert!(models.waits(c));
    config.keep_loaded.is_used(b);
    assert_eq!(run(&mut models, &config, &[c]), [c]);
    assert!(in_memory(&models, &[b, c]) && models.waits(a) && models.is_offered(&config, a));
    assert_eq!(run(&mut models, &config, &[a]), [a]);
    assert!(in_memory(&models, &[a, c]));
}

#[test]
fn a_download_takes_no_memory_until_somebody_asks_for_it() {
    let (mut config, [served, download]) = engine([4, 4]);
    config.on_demand.insert(download);
    let next = Models::new(&config).plan(&config, &[]);
    assert!(matches!(next, Next::Load(_, together) if together.models.len() == 1));
    let mut models = Models::new(&config);
    assert_eq!(run(&mut models, &config, &[]), [served]);
    assert_eq!(run(&mut models, &config, &[download]), [download]);
    assert!(in_memory(&models, &[served, download]));
}

#[test]
fn a_model_that_has_filled_the_gpu_is_loaded_again_once_but_not_for_a_small_one() {
    let (mut config, [filling, small, large]) = engine([4, 0, 4]);
    config.on_demand.extend([small, large]);
    let mut models = Models::new(&config);
    let all = 11 << 30;
    assert_eq!(load(&mut models, &config, &[], all), [filling]);
    assert_eq!(run(&mut models, &config, &[small]), [small]);
    end(&mut models, &config, small, false);
    assert_eq!(load(&mut models, &config, &[large], all), [large, filling]);
}

#[test]
fn a_model_gets_no_more_than_the_running_ones_have_left() {
    let mut config = sized(&[4, 4], false, 16);
    for model in &mut config.models {
        model.header.context_length = 131_072;
        model.header.cache.bytes_per_token = 64 << 10;
    }
    let budget = |taken: u64| {
        let (rooms, states) = config.budget(1, &[taken << 30]);
        (rooms.planned().context, states >> 20)
    };
    assert_eq!([budget(6), budget(11)], [(24_576, 512), (12_288, 256)]);
}

#[test]
fn after_an_idle_time_no_child_runs_until_a_request_comes() {
    let (config, [a, b]) = engine([4, 4]);
    let mut models = Models::new(&config);
    for id in run(&mut models, &config, &[]) {
        end(&mut models, &config, id, false);
    }
    assert_eq!(run(&mut models, &config, &[]), []);
    assert_eq!(run(&mut models, &config, &[b]), [b]);
    assert_eq!(models.processes[&b].planned_with, [b, a]);
}

#[test]
fn no_change_of_another_model_ends_a_process() {
    let (mut all, [a, b, c]) = engine([4, 4, 4]);
    all.on_demand.insert(b);
    let (one, two) = (all.with_only(&[a]), all.with_only(&[a, b]));
    let mut models = Models::new(&one);
    run(&mut models, &one, &[]);
    let mut follow = |old, new| {
        models.follow(old, new, all.wishes());
        assert!(!models.processes[&a].is_outdated);
        run(&mut models, new, &[])
    };
    assert_eq!(follow(&one, &two), [], "a download is offered");
    all.unloaded.set(b, true);
    assert_eq!(follow(&two, &two), [], "it was not in memory");
    all.unloaded.forget(b);
    assert_eq!(follow(&two, &two), [], "it is offered again");
    all.unloaded.set(a, false);
    assert_eq!(follow(&two, &two), [], "it is loaded already");
    assert_eq!(follow(&two, &one), [], "a download is deleted");
    assert_eq!(follow(&one, &two), []);
    all.unloaded.set(b, false);
    assert_eq!(follow(&two, &two), [b], "it is wanted");
    assert_eq!(follow(&two, &all), [c], "one more is served");
    models.follow(&all, &two, all.wishes());
    assert_eq!(
        [a, b, c].map(|id| models.processes[&id].is_outdated),
        [false, false, true]
    );
}

#[test]
fn a_model_that_its_user_loads_goes_before_one_that_is_in_use() {
    let (config, [a, b]) = engine([10, 10]);
    let mut models = Models::new(&config);
    assert_eq!(run(&mut models, &config, &[]), [a]);
    config.unloaded.set(b, false);
    models.follow(&config, &config, config.wishes());
    let next = models.plan(&config, &[]);
    assert!(matches!(next, Next::MakeRoom { leaving, is_wished: true, .. } if leaving == [a]));
    models.on_closing(&config, a, false);
    assert!(
        matches!(models.plan(&config, &[a]), Next::Nothing),
        "its memory is not free"
    );
    models.processes.remove(&a);
    assert!(matches!(models.plan(&config, &[a]), Next::Load(id, _) if id == b));
}

#[test]
fn a_model_that_fails_with_its_draft_is_tried_without_it() {
    let (config, [a]) = engine([4]);
    let mut models = Models::new(&config);
    for has_draft in [true, false] {
        assert!(matches!(models.plan(&config, &[]), Next::Load(..)));
        models.processes.get_mut(&a).unwrap().has_draft = has_draft;
        assert_eq!(models.blame(a, "it died"), !has_draft);
        end(&mut models, &config, a, false);
    }
    assert!(models.undrafted.contains(&a) && !models.is_offered(&config, a));
    config.unloaded.set(a, false);
    models.follow(&config, &config, config.wishes());
    assert!(models.undrafted.is_empty() && models.is_offered(&config, a));
}

#[test]
fn requests_for_a_leaving_model_do_not_make_another_one_leave() {
    let (config, [a, b, c]) = engine([6, 6, 6]);
    let mut models = Models::new(&config);
    run(&mut models, &config, &[]);
    for used in [b, a, b, a] {
        config.keep_loaded.is_used(used);
        let next = models.plan(&config, &[c]);
        assert!(matches!(next, Next::MakeRoom { leaving, .. } if leaving == [a]));
    }
    assert!(matches!(models.plan(&config, &[]), Next::Nothing));
    let next = models.plan(&config, &[c]);
    assert!(matches!(next, Next::MakeRoom { leaving, .. } if leaving == [b]));
}

#[test]
fn a_model_on_a_gpu_keeps_no_room_free_that_it_needs_itself() {
    let config = sized(&[4, 4, 4], true, 24);
    let taken = 14 << 30;
    assert!(config.spares()[1] > 8 << 30);
    assert!(config.spare(1, &[taken]) + taken + (4 << 30) < 24 << 30);
    assert_eq!(config.spare(1, &[taken + (9 << 30)]), 1 << 30);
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
    end(&mut models, &config, a, false);
    for id in [a, b] {
        models.plan(&config, &[id]);
        models.on_not_placed(id, "no memory".to_owned());
        end(&mut models, &config, id, false);
    }
    assert!(models.waits(a) && !models.is_offered(&config, b));
    assert!(!models.blame(a, "it died"));
    assert!(models.blame(a, "it died again"));
    config.unloaded.set(a, false);
    models.follow(&config, &config, config.wishes());
    assert_eq!(run(&mut models, &config, &[]), [a]);
}

#[test]
fn a_model_whose_projector_did_not_load_rests_without_sight_until_it_has_another() {
    let (plain, [a]) = engine([4]);
    let mut config = plain.clone();
    config.models[0].projector = Some(Projector::planned());
    let mut models = Models::new(&config);
    let sees = |models: &mut Models| {
        end(models, &config, a, false);
        let mut offer = models.offer(&config).into_iter();
        offer.any(|event| matches!(event, Event::Ready { models, .. } if models[0].lineage.sees))
    };
    run(&mut models, &config, &[]);
    assert!(!sees(&mut models));
    models.follow(&plain, &config, config.wishes());
    assert!(sees(&mut models));
    models.on_placed(a, Placed::default());
    models.on_placed(
        a,
        Placed {
            sees: true,
            ..Placed::default()
        },
    );
    assert!(sees(&mut models));
}
