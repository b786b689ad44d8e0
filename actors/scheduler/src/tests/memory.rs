//! Model loading and eviction.

use super::*;

#[test]
fn evicts_only_least_recently_used_model() {
    let mut rig = Rig::new(&[6, 6, 6], &[]);
    assert_eq!(rig.run(), [0, 1]);
    rig.ask(1);
    assert_eq!((rig.ask(2), rig.in_memory()), (vec![2], vec![1, 2]));
    assert_eq!(rig.model(0).state, State::Resting);
    assert_eq!((rig.ask(0), rig.in_memory()), (vec![0], vec![0, 2]));
}

#[test]
fn download_uses_no_memory_until_requested() {
    let mut rig = Rig::new(&[4, 4], &[1]);
    assert!(rig.has_ordered(|it| matches!(it, Command::Start(start) if start.together.len() == 1)));
    assert_eq!(rig.run(), [0]);
    assert_eq!((rig.ask(1), rig.in_memory()), (vec![1], vec![0, 1]));
}

#[test]
fn rejects_request_for_oversized_download() {
    let mut rig = Rig::ready(&[4], &[]);
    let large = ModelSpec {
        policy: Policy::TooLarge,
        ..plan(&[4, 32]).models.remove(1)
    };
    rig.change(|plan| plan.models.push(large));
    assert_eq!(rig.ask(1), [0; 0]);
    assert!(rig.events.contains(&Event::Rejected {
        job: id(1),
        why: messages::Refusal::NoModel
    }));
}

#[test]
fn reloads_gpu_filling_model_only_for_large_newcomer() {
    let mut rig = Rig::new(&[4, 0, 4], &[1, 2]);
    rig.cache = 11 << 30;
    assert_eq!(rig.run(), [0]);
    assert_eq!(rig.ask(1), [1]);
    rig.release(1);
    assert_eq!(rig.ask(2), [2, 0]);
}

#[test]
fn idle_timeout_leaves_no_processes_or_deadlines() {
    let mut rig = Rig::ready(&[4, 4], &[]);
    rig.change(|plan| {
        plan.models
            .iter_mut()
            .for_each(|it| it.keep_loaded = Some(Micros::from_secs(3)))
    });
    rig.wait(2);
    assert_eq!(rig.in_memory(), [0, 1]);
    rig.wait(1);
    assert_eq!((rig.run(), rig.in_memory()), (vec![], vec![]));
    assert_eq!(rig.on.deadline(), None);
    assert_eq!(rig.ask(1), [1]);
    assert_eq!(
        rig.model(1).child().unwrap().planned_with,
        [model(1), model(0)]
    );
}

#[test]
fn process_survives_changes_to_other_models() {
    let mut rig = Rig::ready(&[4], &[]);
    let mut follow = |policies: &[Policy], wished: Option<usize>| {
        rig.change(|next| {
            *next = plan(&vec![4; policies.len()]);
            for (at, it) in next.models.iter_mut().enumerate() {
                (it.policy, it.changes.load) = (policies[at], wished == Some(at));
            }
        });
        (rig.run(), rig.in_memory())
    };
    use Policy::{Eager, OnDemand, Unloaded};
    for policies in [
        &[Eager, OnDemand][..],
        &[Eager, Unloaded],
        &[Eager, OnDemand],
        &[Eager],
    ] {
        assert_eq!(follow(policies, Some(0)), (vec![], vec![0]), "{policies:?}");
    }
    assert_eq!(follow(&[Eager, OnDemand], Some(1)), (vec![1], vec![0, 1]));
    assert_eq!(
        follow(&[Eager, OnDemand, Eager], None),
        (vec![2], vec![0, 1, 2])
    );
    assert_eq!(follow(&[Eager, OnDemand], None), (vec![], vec![0, 1]));
}

#[test]
fn user_load_drains_for_one_minute_then_awaits_exit() {
    let mut rig = Rig::ready(&[10, 10], &[]);
    rig.begin(0);
    rig.wish(1);
    for _ in 0..6 {
        assert_eq!(rig.in_memory(), [0]);
        rig.report(0, Report::Alive);
        rig.wait(10);
    }
    rig.begin(0);
    assert!(rig.model(0).is_stopping() && !rig.has_ordered(|it| matches!(it, Command::Start(_))));
    assert_eq!(rig.run()[0], 1, "it goes before the request");
}

#[test]
fn new_requests_do_not_change_eviction_victim() {
    let mut rig = Rig::ready(&[6, 6, 6], &[]);
    for n in [0, 1, 2, 0, 1, 0] {
        rig.begin(n);
    }
    rig.end(1);
    assert_eq!(rig.in_memory(), [0, 1]);
    rig.end(2);
    assert_eq!(
        (rig.ask(2), rig.in_memory()),
        (vec![2], vec![0, 2]),
        "a new choice"
    );
}

#[test]
fn drains_and_reloads_when_files_change() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.begin(0);
    rig.change(|plan| plan.models[0].changes.files = true);
    assert_eq!(rig.run(), [0; 0]);
    rig.end(0);
    assert_eq!(rig.run(), [0]);
}

#[test]
fn reloads_model_readded_while_draining() {
    let mut rig = Rig::ready(&[4], &[]);
    let mut spec = rig.plan.models[0].clone();
    spec.changes.files = true;
    rig.begin(0);
    rig.change(|plan| plan.models.clear());
    rig.change(|plan| plan.models.push(spec));
    rig.end(0);
    assert_eq!(rig.run(), [0]);
}

#[test]
fn reserves_memory_for_unloaded_model_not_download() {
    let mut rig = Rig::ready(&[4, 4, 4], &[0, 2]);
    rig.change(|plan| {
        plan.models[1..]
            .iter_mut()
            .for_each(|it| it.policy = Policy::Unloaded)
    });
    rig.run();
    rig.ask(0);
    assert_eq!(
        rig.model(0).child().unwrap().planned_with,
        [model(0), model(1)]
    );
}

#[test]
fn does_not_evict_for_model_with_missing_file() {
    let mut rig = Rig::ready(&[10, 10], &[]);
    rig.plan.models[1].file_error = Some("it is missing".to_owned());
    rig.wish(1);
    assert!(rig.in_memory() == [0] && !rig.model(1).is_offered());
}

#[test]
fn runs_one_split_model_at_a_time() {
    let mut rig = Rig::ready(&[1], &[]);
    rig.begin(0);
    rig.change(|next| (next.is_split, next.models) = (true, plan(&[1, 1]).models.split_off(1)));
    assert_eq!(rig.run(), [0; 0]);
    rig.end(0);
    assert_eq!(rig.run(), [1]);
}

#[test]
fn asks_jobs_to_migrate_once_on_eviction() {
    let mut rig = Rig::ready(&[10, 10], &[]);
    rig.begin(0);
    let asked = |rig: &Rig| {
        rig.events
            .iter()
            .filter(|it| **it == Event::Unloading(model(0)))
            .count()
    };
    assert_eq!(asked(&rig), 0);
    rig.wish(1);
    rig.wait(10);
    assert_eq!((asked(&rig), rig.in_memory()), (1, vec![0]));
}
