//! The policy on made-up machines, with made-up texts: the clock is a sum.

use super::*;
use crate::forge::Random;

/// The time of a computation with so many guesses, where 1 is that without any.
type Machine = fn(usize) -> f64;

const GPU: Machine = |guesses| 1.0 + 0.02 * guesses as f64;
/// It computes four rows at a time, and the rest one by one.
const PROCESSOR: Machine = |guesses| ((guesses + 1) / 4) as f64 * 1.4 + ((guesses + 1) % 4) as f64;
const HOPELESS: Machine = |guesses| 1.0 + guesses as f64;

struct World {
    policy: Policy,
    random: Random,
    machine: Machine,
    kind: TextKind,
    /// How often each number of guesses was read.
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

    /// A guess that is right in so many of a hundred cases. The right token is always 1.
    fn guess(&mut self, percent: usize, source: Source) -> Guess {
        let token = i32::from(self.random.below(100) < percent);
        Guess { token, source }
    }

    /// The drafter's guesses and their time. Each takes a tenth of a computation.
    fn draft(&mut self, step: Step, percent: usize, lag: &mut usize) -> (Vec<Guess>, f64) {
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

    /// The speed of twenty answers of 200 tokens, where 1 is that without guesses.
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
                // Now and then, another program takes the machine.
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
fn guesses_that_lose_cost_less_than_three_percent() {
    for (machine, percent) in [(HOPELESS, 70), (PROCESSOR, 10), (GPU, 0)] {
        for has_drafter in [false, true] {
            let speed = World::on(machine).speed(has_drafter, percent);
            assert!(speed > 0.97, "{percent} %, {has_drafter}: {speed}");
        }
    }
}

#[test]
fn guesses_that_win_come_near_the_best_fixed_number() {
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
fn a_processor_gets_whole_blocks_of_rows() {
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
fn a_drafter_that_has_lost_is_tried_again_and_each_kind_of_text_has_its_own_record() {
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
fn a_drafter_reads_no_long_prompt_for_a_short_answer() {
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
fn several_answers_get_the_likeliest_guesses() {
    let World {
        mut policy, kind, ..
    } = World::on(GPU);
    let guesses = |length| {
        let source = Source::Lookup(length);
        [Guess { token: 1, source }; 4]
    };
    let proposals = [(kind, &guesses(2)[..]), (kind, &guesses(30)), (kind, &[])];
    assert_eq!(policy.to_send(&proposals), [0; 3], "nothing is measured");
    (0..2).for_each(|_| policy.on_step(3, 0, seconds(1.0)));
    assert_eq!(policy.to_send(&proposals), [0, 4, 0]);
    assert_eq!(Policy::new(true).to_send(&proposals), [4, 4, 0]);
}
