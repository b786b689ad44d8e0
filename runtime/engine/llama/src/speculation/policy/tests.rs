//! Tests the policy with simulated hardware, text and time.

use super::*;
use crate::forge::Random;

/// The cost of a batch with this many draft tokens, relative to one without.
type Machine = fn(usize) -> f64;

const GPU: Machine = |guesses| 1.0 + 0.02 * guesses as f64;
/// Computes rows in blocks of four, and the remainder one at a time.
const PROCESSOR: Machine = |guesses| ((guesses + 1) / 4) as f64 * 1.4 + ((guesses + 1) % 4) as f64;
const HOPELESS: Machine = |guesses| 1.0 + guesses as f64;

struct World {
    policy: Policy,
    random: Random,
    machine: Machine,
    kind: TextKind,
    /// A histogram of draft lengths sent.
    sent: [usize; GUESSES_MAX + 1],
}

fn seconds(time: f64) -> Duration {
    Duration::from_secs_f64(time * 0.05)
}

impl World {
    fn on(machine: Machine) -> Self {
        Self {
            policy: Policy::new(false),
            random: Random(5),
            machine,
            kind: TextKind {
                is_sampled: false,
                code: 0.0,
            },
            sent: Default::default(),
        }
    }

    /// A draft token that is correct `percent` % of the time. The correct token is always 1.
    fn guess(&mut self, percent: usize, source: Source) -> DraftToken {
        let token = i32::from(self.random.below(100) < percent);
        DraftToken { token, source }
    }

    /// The drafter's tokens and their cost, a tenth of a batch each.
    fn draft(&mut self, step: Step, percent: usize, lag: &mut usize) -> (Vec<DraftToken>, f64) {
        let (mut guesses, mut time) = (Vec::new(), 0.0);
        let drafting = self.policy.drafting(step, &[], *lag, usize::MAX);
        if drafting != Drafting::No && *lag > GUESSES_MAX + 1 {
            time += (*lag - 1) as f64 * 0.03;
            self.policy.on_caught_up(drafting, *lag - 1, seconds(time));
        }
        while self.policy.drafts_on(drafting, step, &guesses) {
            guesses.push(self.guess(percent, Source::Drafter(0.6)));
            self.policy.on_drafted(drafting, seconds(0.1));
            (time, *lag) = (time + 0.1, 0);
        }
        (guesses, time)
    }

    /// The speedup over twenty answers of 200 tokens.
    fn speed(&mut self, has_drafter: bool, percent: usize) -> f64 {
        let (kind, mut time, mut tokens) = (self.kind, 0.0, 0);
        let step = Step {
            kind,
            answers: 1,
            most: GUESSES_MAX,
        };
        for answer in 1..=20 {
            self.policy.on_new_answer();
            let mut lag = 50;
            while tokens < answer * 200 {
                let (guesses, drafted) = match has_drafter {
                    true => self.draft(step, percent, &mut lag),
                    false => (
                        [30; 15]
                            .map(|it| self.guess(percent, Source::Lookup(it)))
                            .into(),
                        0.0,
                    ),
                };
                let sent = self.policy.to_send(&[(kind, &guesses)])[0];
                // Another program occasionally hogs the machine.
                let noise = if self.random.below(50) == 0 { 5.0 } else { 1.0 };
                (self.policy).on_step(1, sent, seconds((self.machine)(sent) * noise));
                let drawn = 1 + guesses[..sent]
                    .iter()
                    .take_while(|it| it.token == 1)
                    .count();
                self.policy.on_drawn(kind, &guesses, &vec![1; drawn]);
                self.sent[sent] += 1;
                time += drafted + (self.machine)(sent);
                (tokens, lag) = (tokens + drawn, lag + drawn);
            }
        }
        tokens as f64 / time
    }
}

#[test]
fn unprofitable_drafts_cost_under_three_percent() {
    for (machine, percent) in [(HOPELESS, 70), (PROCESSOR, 10), (GPU, 0)] {
        for has_drafter in [false, true] {
            let speed = World::on(machine).speed(has_drafter, percent);
            assert!(speed > 0.97, "{percent} %, {has_drafter}: {speed}");
        }
    }
}

#[test]
fn approaches_best_fixed_draft_length() {
    for (machine, percent) in [(GPU, 60), (GPU, 95), (PROCESSOR, 80), (PROCESSOR, 97)] {
        for has_drafter in [false, true] {
            let fixed = |count: usize| {
                let tokens = (0..=count).map(|it| (percent as f64 / 100.0).powi(it as i32));
                let drafting = if has_drafter { 0.1 * count as f64 } else { 0.0 };
                tokens.sum::<f64>() / (machine(count) + drafting)
            };
            let best = (0..=GUESSES_MAX).map(fixed).fold(0.0, f64::max);
            let speed = World::on(machine).speed(has_drafter, percent);
            assert!(
                speed > best * 0.85,
                "{percent} %, {has_drafter}: {speed} of {best}"
            );
        }
    }
}

#[test]
fn fills_whole_row_blocks_on_cpu() {
    let mut world = World::on(PROCESSOR);
    world.speed(false, 85);
    let whole: usize = [3, 7, 11, 15].map(|count| world.sent[count]).iter().sum();
    assert!(
        whole * 10 > world.sent.iter().sum::<usize>() * 9,
        "{:?}",
        world.sent
    );
}

#[test]
fn retries_drafter_and_tracks_each_text_kind() {
    let mut world = World::on(GPU);
    world.speed(true, 0);
    let prose = world.kind;
    "    for (a, b) in c {"
        .split(' ')
        .for_each(|it| world.kind.add(it.as_bytes()));
    assert_ne!(world.kind.index(), prose.index());
    assert!(world.speed(true, 90) > 2.5);
    assert!(world.policy.records[prose.index()].drafter.chance() < 0.2);
    world.kind = prose;
    assert!(world.speed(true, 90) > 2.0);
}

#[test]
fn skips_long_catch_up_for_short_answer() {
    let mut world = World::on(GPU);
    world.speed(true, 90);
    world.policy.on_step(1, 0, seconds(1.0));
    let step = Step {
        kind: world.kind,
        answers: 1,
        most: 3,
    };
    let drafting = |lag, left| world.policy.drafting(step, &[], lag, left);
    assert_eq!(drafting(1_000, 1_000), Drafting::Yes);
    assert_eq!(drafting(1_000, 20), Drafting::No);
    assert_eq!(drafting(15_000, 1_000), Drafting::No);
}

#[test]
fn sends_likeliest_drafts_across_answers() {
    let World {
        mut policy, kind, ..
    } = World::on(GPU);
    let guesses = |length| {
        let source = Source::Lookup(length);
        [DraftToken { token: 1, source }; 4]
    };
    let proposals = [(kind, &guesses(2)[..]), (kind, &guesses(30)), (kind, &[])];
    assert_eq!(policy.to_send(&proposals), [0; 3], "nothing is measured");
    (0..2).for_each(|_| policy.on_step(3, 0, seconds(1.0)));
    assert_eq!(policy.to_send(&proposals), [0, 4, 0]);
    assert_eq!(Policy::new(true).to_send(&proposals), [4, 4, 0]);
}
