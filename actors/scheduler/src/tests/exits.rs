//! Processes that freeze, die, or lose their helpers.

use super::*;
use messages::unserved::Unserved;

const fn is_kill(order: &Command) -> bool {
    matches!(order, Command::Kill(..))
}

#[test]
fn cancelled_requests_do_not_reset_watchdog() {
    let mut rig = Rig::ready(&[4], &[]);
    for _ in 0..5 {
        assert!(!rig.has_ordered(is_kill));
        rig.begin(0);
        rig.wait(4);
        rig.end(0);
    }
    assert!(rig.has_ordered(is_kill));
    rig.exit(0, Cause::Faulty);
    assert_eq!(rig.orders, [Command::Restart("it died".to_owned())]);
    assert_eq!(rig.on.actor.reported.0[0].state, ModelState::Loading);
}

#[test]
fn idle_model_survives_while_answering_probes() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.events.clear();
    for _ in 0..10 {
        rig.wait(5);
        assert_eq!(
            std::mem::take(&mut rig.orders),
            [Command::Feed(model(0), Feed::Step(Vec::new()))]
        );
        rig.report(0, Report::Job(Event::Stepped(Vec::new())));
    }
    assert_eq!(rig.events, []);
    rig.wait(24);
    assert!(!rig.has_ordered(is_kill));
    rig.wait(1);
    assert!(rig.has_ordered(is_kill));
}

#[test]
fn retries_failed_load_without_drafter() {
    let mut rig = Rig::new(&[4], &[]);
    let drafts = |it: &Command| matches!(it, Command::Start(start) if start.may_draft);
    for has_draft in [true, false] {
        assert_eq!(rig.has_ordered(drafts), has_draft);
        rig.has_draft = has_draft;
        dies_reading(&mut rig, 0);
        assert_eq!(rig.model(0).is_offered(), has_draft);
    }
    rig.wish(0);
    assert!(rig.has_ordered(drafts));
}

fn dies_reading(rig: &mut Rig, n: u8) {
    rig.report(n, Report::Spawned);
    rig.report(n, Report::Loading(0));
    rig.exit(n, Cause::Crashed);
}

#[test]
fn retries_on_demand_only_if_model_loaded_before() {
    let mut rig = Rig::ready(&[4, 4], &[1]);
    rig.release(0);
    for n in [0, 0, 1] {
        rig.begin(n);
        rig.exit(n, Cause::Refused);
    }
    assert!(rig.model(0).state == State::Resting && !rig.model(1).is_offered());
    for is_offered in [true, false] {
        rig.begin(0);
        dies_reading(&mut rig, 0);
        assert_eq!(rig.model(0).is_offered(), is_offered);
    }
    rig.wish(0);
    assert_eq!(rig.run(), [0]);
}

#[test]
fn does_not_retry_sandbox_failure() {
    let mut rig = Rig::new(&[4], &[]);
    rig.has_draft = true;
    rig.exit(0, Cause::Sandbox);
    let why = Unserved::new("try again").of_model("m0");
    assert_eq!(
        (rig.orders.len(), rig.events.pop()),
        (0, Some(Event::Failed { why }))
    );
}

#[test]
fn split_model_awaits_helpers_without_watchdog() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.change(|plan| plan.is_split = true);
    rig.begin(0);
    rig.report(0, Report::NoHelper(Unserved::new("ben is offline")));
    let why = Unserved::new("ben is offline").of_model("m0");
    assert_eq!(rig.events.pop(), Some(Event::Failed { why }));
    rig.events.clear();
    rig.exit(0, Cause::HelpersLost);
    rig.wait(600);
    assert!(matches!(rig.orders[..], [Command::Start(_)]) && rig.events.is_empty());
    rig.exit(0, Cause::NoPlan);
    rig.wait(9);
    assert_eq!(rig.run(), [0; 0]);
    rig.wait(1);
    assert_eq!(
        (rig.run(), rig.on.actor.offer.phase),
        (vec![0], Phase::Ready)
    );
}

#[test]
fn ignores_report_with_stale_token() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.token = Token(0);
    rig.exit(0, Cause::Killed);
    assert_eq!((rig.in_memory(), rig.orders.len()), (vec![0], 0));
}

#[test]
fn reports_driver_start_failure_to_users_and_worker() {
    let mut rig = Rig::ready(&[4], &[]);
    let (who, why) = (
        Address::Engine(DeviceId(0)),
        Exit::StartFailed(String::new()),
    );
    rig.on.signal(Signal::Down {
        who,
        incarnation: Default::default(),
        why,
    });
    rig.command(engine::Command::Attach);
    let why = Unserved::new("the engine could not start");
    assert_eq!(rig.events.pop(), Some(Event::Failed { why }));
    assert_eq!(rig.on.actor.reported.0[0].state, ModelState::Failed);
}

fn gpu_fault(is_lasting: bool) -> Option<processes::GpuFault> {
    let why = messages::Label::truncated("signal 11");
    Some(processes::GpuFault { why, is_lasting })
}

fn is_start_on_processor(order: &Command) -> bool {
    matches!(order, Command::Start(start) if start.gpu_fault.is_some())
}

#[test]
fn model_leaves_gpu_that_crashes_until_it_is_unloaded() {
    for is_loaded in [true, false] {
        let mut rig = Rig::new(&[4], &[]);
        if is_loaded {
            rig.run();
        }
        rig.gpu_fault = gpu_fault(true);
        rig.exit(0, Cause::Crashed);
        assert!(rig.has_ordered(is_start_on_processor));
        assert_eq!(rig.run(), [0]);
        rig.change(|plan| plan.models[0].policy = Policy::Unloaded);
        rig.run();
        rig.change(|plan| plan.models[0].policy = Policy::Eager);
        assert!(!rig.has_ordered(is_start_on_processor));
        assert_eq!(rig.run(), [0]);
    }
}

#[test]
fn model_that_crashes_the_processor_too_returns_to_its_gpu() {
    let mut rig = Rig::ready(&[4], &[]);
    for (fault, is_on_processor) in [(gpu_fault(true), true), (None, false)] {
        rig.gpu_fault = fault;
        rig.exit(0, Cause::Crashed);
        assert_eq!(rig.model(0).history.gpu_fault.is_some(), is_on_processor);
        rig.run();
    }
}

#[test]
fn gpu_that_was_reset_gets_a_second_chance() {
    let mut rig = Rig::ready(&[4, 4], &[]);
    rig.gpu_fault = gpu_fault(false);
    for has_left in [false, true] {
        rig.exit(0, Cause::Crashed);
        rig.begin(0);
        assert_eq!(rig.has_ordered(is_start_on_processor), has_left);
        rig.run();
    }
}

#[test]
fn stored_gpu_fault_applies_from_the_first_start() {
    let mut rig = Rig::ready(&[4], &[]);
    let mut second = plan(&[4, 4]).models.remove(1);
    second.gpu_fault = gpu_fault(true);
    rig.change(|plan| plan.models.push(second));
    rig.begin(1);
    while let Some(order) = rig.orders.first().filter(|it| !is_start_on_processor(it)) {
        if let Command::Stop(id) = *order {
            rig.exit(id.0[0], Cause::Stopped);
        } else {
            rig.orders.remove(0);
        }
    }
    assert!(rig.has_ordered(is_start_on_processor));
}

#[test]
fn loaded_model_whose_file_has_changed_is_not_offered() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.exit(0, Cause::Unservable);
    assert!(!rig.model(0).is_offered());
    rig.change(|plan| plan.models[0].changes.files = true);
    assert_eq!(rig.run(), [0]);
}
