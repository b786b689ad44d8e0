//! Which models are in memory.

use super::*;

#[test]
fn the_model_that_was_not_used_for_longest_makes_room_and_the_others_stay() {
    let mut rig = Rig::new(&[6, 6, 6], &[]);
    assert_eq!(rig.run(), [0, 1]);
    rig.ask(1);
    assert_eq!((rig.ask(2), rig.in_memory()), (vec![2], vec![1, 2]));
    assert_eq!(rig.model(0).state, State::Resting);
    assert_eq!((rig.ask(0), rig.in_memory()), (vec![0], vec![0, 2]));
}

#[test]
fn a_download_takes_no_memory_until_somebody_asks_for_it() {
    let mut rig = Rig::new(&[4, 4], &[1]);
    assert!(rig.has_ordered(|it| matches!(it, Command::Start(start) if start.together.len() == 1)));
    assert_eq!(rig.run(), [0]);
    assert_eq!((rig.ask(1), rig.in_memory()), (vec![1], vec![0, 1]));
}

#[test]
fn no_request_loads_a_download_that_is_larger_than_the_memory() {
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
fn a_model_that_has_filled_the_gpu_is_loaded_again_once_but_not_for_a_small_one() {
    let mut rig = Rig::new(&[4, 0, 4], &[1, 2]);
    rig.cache = 11 << 30;
    assert_eq!(rig.run(), [0]);
    assert_eq!(rig.ask(1), [1]);
    rig.release(1);
    assert_eq!(rig.ask(2), [2, 0]);
}

#[test]
fn after_an_idle_time_nothing_runs_and_nothing_is_due_until_a_request_comes() {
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
fn no_change_of_another_model_ends_a_process() {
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
fn a_model_that_its_user_loads_waits_a_minute_for_answers_and_then_for_the_memory() {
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
fn requests_for_a_leaving_model_do_not_make_another_one_leave() {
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
fn a_model_with_new_files_finishes_its_answers_and_loads_again() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.begin(0);
    rig.change(|plan| plan.models[0].changes.files = true);
    assert_eq!(rig.run(), [0; 0]);
    rig.end(0);
    assert_eq!(rig.run(), [0]);
}

#[test]
fn a_model_that_returns_with_new_files_during_its_last_answer_loads_again() {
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
fn memory_stays_free_for_an_unloaded_model_but_not_for_an_unloaded_download() {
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
fn no_model_makes_room_for_one_whose_file_is_gone() {
    let mut rig = Rig::ready(&[10, 10], &[]);
    rig.plan.models[1].file_error = Some("it is missing".to_owned());
    rig.wish(1);
    assert!(rig.in_memory() == [0] && !rig.model(1).is_offered());
}

#[test]
fn the_next_split_model_starts_only_after_the_last_one_has_ended() {
    let mut rig = Rig::ready(&[1], &[]);
    rig.begin(0);
    rig.change(|next| (next.is_split, next.models) = (true, plan(&[1, 1]).models.split_off(1)));
    assert_eq!(rig.run(), [0; 0]);
    rig.end(0);
    assert_eq!(rig.run(), [1]);
}

#[test]
fn the_answers_of_a_model_that_has_to_leave_are_asked_to_move_once() {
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
