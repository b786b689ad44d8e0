use super::*;
use crate::Entropy;

const ROUTER: Address = Address::Router;
const HEALTHY: Micros = ROUTER.profile().healthy;

fn failed() -> Exit {
    Exit::Failed("a bug".to_owned())
}

const fn wait(millis: u64) -> Decision {
    Decision::Restart(Micros::from_millis(millis))
}

const PARK: Decision = Decision::Park(Micros::from_secs(60));

/// Backoffs of a crash-looping child until it is parked.
const WAITS_MS: [u64; 13] = [
    10, 20, 40, 80, 160, 320, 640, 1_280, 2_000, 2_000, 2_000, 2_000, 2_000,
];

#[test]
fn backoff_doubles_until_parked_then_resets() {
    let mut all = WAITS_MS.map(wait).to_vec();
    all.push(PARK);
    let mut history = History::of(ROUTER);
    for expected in [all.clone(), all].concat() {
        let decision = decide(Mono(0), Restart::Permanent, &failed(), &mut history);
        assert_eq!(decision, expected);
    }
}

/// Runs a child until `end` with uptimes from `incarnation`. Returns each exit time and decision.
fn incarnations(
    child: Address,
    number: u64,
    end: Mono,
    mut incarnation: impl FnMut(&mut Entropy) -> Micros,
) -> Vec<(Mono, Decision)> {
    let mut draw = Entropy::from_number(number);
    let (mut history, mut now, mut seen) = (History::of(child), Mono(0), Vec::new());
    while now < end {
        now = now + incarnation(&mut draw);
        let decision = decide(now, Restart::Permanent, &failed(), &mut history);
        seen.push((now, decision));
        now = now
            + match decision {
                Decision::Restart(wait) | Decision::Park(wait) => wait,
                Decision::Forget => panic!("a permanent child is let go"),
            };
    }
    seen
}

/// A random uptime: usually short, occasionally healthy.
fn any_incarnation(draw: &mut Entropy) -> Micros {
    match draw.below(20) {
        0 => Micros::from_millis(draw.below(60_000)),
        1..5 => Micros::from_millis(draw.below(6_000)),
        _ => Micros(draw.below(20_000)),
    }
}

#[test]
fn parks_only_after_ten_seconds_of_retries() {
    let mut parks = 0;
    for number in 0..300 {
        let mut begun = None;
        for (at, decision) in incarnations(ROUTER, number, Mono(600_000_000), any_incarnation) {
            let begun_at = *begun.get_or_insert(at);
            if decision == PARK {
                assert!(at.since(begun_at) >= Micros::from_secs(10), "{number}");
                (parks, begun) = (parks + 1, None);
            }
        }
    }
    assert!(parks > 100, "only {parks} parks");
}

#[test]
fn restarts_at_most_eighty_times_per_minute() {
    let most_in_a_minute = |seen: &[(Mono, Decision)]| {
        let within = |from: Mono| {
            let minute = from..from + Micros::from_secs(60);
            seen.iter().filter(|(at, _)| minute.contains(at)).count()
        };
        seen.iter().map(|(at, _)| within(*at)).max().unwrap_or(0)
    };
    let end = Mono(600_000_000);
    let most = most_in_a_minute(&incarnations(ROUTER, 0, end, |_| Micros(0)));
    assert!(most <= 14, "{most} of a child that dies at once");
    for number in 0..100 {
        let most = most_in_a_minute(&incarnations(ROUTER, number, end, any_incarnation));
        assert!(most <= 80, "{number}: {most}");
    }
    // Worst case: a healthy incarnation resets the backoff whenever it grows long.
    for healthy_each in 1..14 {
        let mut n = 0;
        let seen = incarnations(ROUTER, 0, end, |_| {
            n += 1;
            [Micros(0), HEALTHY][usize::from(n % healthy_each == 0)]
        });
        let most = most_in_a_minute(&seen);
        assert!(most <= 80, "healthy each {healthy_each}: {most}");
    }
}

#[test]
fn only_healthy_uptime_resets_budget() {
    let engine = Address::Engine(messages::DeviceId(0));
    let minutes = Micros::from_secs(300);
    for (child, incarnation, healthy) in [
        (ROUTER, HEALTHY, true),
        (ROUTER, Micros(HEALTHY.0 - 1), false),
        (ROUTER, minutes, true),
        // An engine that crashes after minutes of loading a large model.
        (engine, minutes, false),
        (engine, Micros::from_secs(700), true),
    ] {
        let seen = incarnations(child, 0, Mono(36_000_000_000), |_| incarnation);
        let is_whole = seen.iter().all(|(_, decision)| *decision == wait(10));
        let is_spent = seen.iter().any(|(_, decision)| *decision == PARK);
        let budget = (is_whole, is_spent);
        assert_eq!(budget, (healthy, !healthy), "{child}: {incarnation:?}");
    }
    // A failed start is unhealthy, however long it took.
    let mut history = History::of(ROUTER);
    let unborn = Exit::StartFailed(String::new());
    let spent = (0..14)
        .map(|n| {
            decide(
                Mono(n * 20_000_000),
                Restart::Permanent,
                &unborn,
                &mut history,
            )
        })
        .any(|decision| decision == PARK);
    assert!(spent);
}

#[test]
fn restart_depends_on_policy_and_exit_reason() {
    let exits = [
        (failed(), true),
        (Exit::Panicked(String::new()), true),
        (Exit::StartFailed(String::new()), true),
        (Exit::Killed, true),
        (Exit::Normal, false),
        (Exit::Stopped, false),
        (Exit::NoActor, false),
    ];
    for (exit, abnormal) in exits {
        let again = |restart| {
            let decision = decide(Mono(0), restart, &exit, &mut History::of(ROUTER));
            decision != Decision::Forget
        };
        assert_eq!(exit.is_abnormal(), abnormal);
        // Requested stops never reach `decide`, so any exit here is unexpected.
        assert!(again(Restart::Permanent), "{exit}");
        assert_eq!(again(Restart::Transient), abnormal, "{exit}");
        assert!(!again(Restart::Temporary), "{exit}");
    }
}

#[test]
fn normal_transient_exit_is_not_counted_as_failure() {
    let mut history = History::of(ROUTER);
    for _ in 0..20 {
        let decision = decide(Mono(0), Restart::Transient, &Exit::Normal, &mut history);
        assert_eq!(decision, Decision::Forget);
    }
    assert_eq!(history, History::of(ROUTER));
}
