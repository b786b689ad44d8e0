use super::{BUSY_MS, Pace, ScriptedConfig, ScriptedEngine};
use kernel::scripted::{ANSWER_TOKENS, CONTEXT_TOKENS, advert, prompt, token};
use messages::ports::engine::{Command, Drawn, Event};
use messages::{EndReason, Job, JobId, List, Mono, Prompt, Refusal, Text, TokenId};
use std::time::Duration;
use world::{DEVICE, World};

#[path = "../../../engine/llama/tests/it/world.rs"]
#[expect(dead_code, reason = "shared with the tests of llama.cpp's engine")]
mod world;

async fn start(rate: u32, slots: u32) -> World {
    let config = ScriptedConfig {
        rate,
        device: DEVICE,
        slots,
    };
    World::of(move |port| Ok(Box::new(ScriptedEngine::new(config, port)?))).await
}

/// A job that goes on after so many tokens.
fn job(world: &mut World, resumed: u32) -> Job {
    let resume: Vec<TokenId> = (0..resumed).map(|at| token(42, at).id).collect();
    Job {
        resume: List::truncated(resume),
        ..world.job(Prompt::Raw(Text::from("twelve bytes")))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attached_engine_is_ready_and_begins_with_the_scripted_digest() {
    let mut world = start(0, 1).await;
    assert_eq!(world.attach().await, advert());
    let job = job(&mut world, 0);
    assert_eq!(world.begun(&job).await, prompt(&job.prompt));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_job_goes_on_where_the_first_one_stopped() {
    let mut world = start(0, 2).await;
    for resumed in [0, 1, 7, 100] {
        let job = job(&mut world, resumed);
        world.begun(&job).await;
        for at in [resumed, resumed + 1] {
            assert_eq!(world.step(&[job.id]).await, [Drawn::Token(token(42, at))]);
        }
        world.tell(Command::End(job.id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_of_open_length_ends_by_itself() {
    let mut world = start(0, 1).await;
    let job = job(&mut world, ANSWER_TOKENS - 1);
    world.begin(&job).await;
    let last = Drawn::Token(token(42, ANSWER_TOKENS - 1));
    assert_eq!(world.step(&[job.id]).await, [last]);
    let end = Drawn::End(EndReason::Stop);
    assert_eq!(world.step(&[job.id]).await, [end]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_done_is_rejected_with_its_reason() {
    let mut world = start(0, 1).await;
    let mut foreign = job(&mut world, 0);
    foreign.model.0 = [1; 32];
    let rejected = |job: &Job, why| Event::Rejected { job: job.id, why };
    let no_model = rejected(&foreign, Refusal::NoModel);
    assert_eq!(world.begin(&foreign).await, no_model);
    let mut long = job(&mut world, 0);
    long.prompt = Prompt::Raw(Text::from("x".repeat(600_000)));
    let too_long = Refusal::ContextExceeded {
        context: CONTEXT_TOKENS,
        prompt: 150_000,
    };
    assert_eq!(world.begin(&long).await, rejected(&long, too_long));
    let (one, two) = (job(&mut world, 0), job(&mut world, 0));
    world.begin(&one).await;
    let busy = Refusal::Busy {
        retry_after_ms: BUSY_MS,
    };
    assert_eq!(world.begin(&two).await, rejected(&two, busy));
    world.tell(Command::End(one.id));
    world.begun(&two).await;
    let failed = world.step(&[one.id]).await.remove(0);
    assert!(matches!(failed, Drawn::Failed(Refusal::EngineFailed(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_attaches_again_finds_the_slots_of_its_earlier_incarnation_free() {
    let mut world = start(1, 1).await;
    let (one, two) = (job(&mut world, 0), job(&mut world, 0));
    world.begin(&one).await;
    // The answer to this step is due in a second, when no worker waits for it.
    world.tell(Command::Step(vec![one.id]));
    assert_eq!(world.attach().await, advert());
    assert_eq!(world.answer(&two, 1).await.ids.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_come_at_their_rate_without_drift() {
    const RATE: u32 = 200;
    let mut world = start(RATE, 2).await;
    let (one, two) = (job(&mut world, 0), job(&mut world, 0));
    world.begin(&one).await;
    world.begin(&two).await;
    let start = tokio::time::Instant::now();
    for _ in 0..RATE {
        world.step(&[one.id, two.id]).await;
    }
    // If each token waited for a second of its own, this would take minutes.
    let expected = Duration::from_millis(950)..Duration::from_secs(10);
    let took = start.elapsed();
    assert!(expected.contains(&took), "{RATE} tokens took {took:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_rate_no_step_waits_for_the_next() {
    let mut world = start(0, 64).await;
    let jobs: Vec<Job> = (0..64).map(|_| job(&mut world, 0)).collect();
    for job in &jobs {
        world.begun(job).await;
    }
    let ids: Vec<JobId> = jobs.iter().map(|job| job.id).collect();
    let steps = async {
        for _ in 0..1_000 {
            let drawn = world.step(&ids).await;
            let is_token = |drawn: &Drawn| matches!(drawn, Drawn::Token(_));
            assert!(drawn.iter().all(is_token));
        }
    };
    // A thousand steps at any pace of a real model take longer than this.
    let waited = tokio::time::timeout(Duration::from_secs(15), steps).await;
    assert!(waited.is_ok(), "a step waits");
}

#[test]
fn a_pace_is_exact_over_time_and_forgives_only_a_short_backlog() {
    let mut pace = Pace::new(3, Mono(0));
    let mut due = Mono(0);
    for _ in 0..3_000 {
        due = pace.next(due);
    }
    assert_eq!(due, Mono(1_000_000_000));
    // A step that is a little late does not move the schedule.
    assert_eq!(pace.next(Mono(1_000_340_000)), Mono(1_000_333_333));
    // After a pause of a minute there is no burst.
    let resumed = Mono(1_060_000_000);
    assert_eq!(pace.next(resumed), Mono(resumed.0 + 333_333));
    let mut free = Pace::new(0, Mono(0));
    assert_eq!(free.next(Mono(5)), Mono(5));
}
