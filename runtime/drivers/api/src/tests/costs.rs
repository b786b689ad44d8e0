//! The time that answers take, with the clients on the same cores, and the memory of open streams.
//! A debug build shows only that they work; the rates hold for
//! `cargo test --release -p driver-api speed -- --nocapture --test-threads 1`.

use super::{CHAT, Stage, script, streamed};
use crate::ask::{Ask, Shape};
use crate::in_progress::{ClientQueue, Event, HARD_BYTES, HIGH_BYTES};
use crate::render::Answer;
use crate::sse::{PART_BYTES, Writer};
use messages::Wall;
use messages::request_proxy::Failure;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const CLIENTS: u32 = 32;
const SPAN: Duration = if cfg!(debug_assertions) {
    Duration::from_millis(300)
} else {
    Duration::from_secs(5)
};
/// Their two ends fit the descriptors of a usual process.
const STREAMS: usize = 400;
/// Bytes that one idle stream may keep, its request's actor and its client here included.
const BYTES_MAX: usize = 48 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn speed_of_whole_answers() {
    measure(script("count 9"), 1, "whole answers", 5_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn speed_of_streams() {
    let body = streamed("count 9999");
    measure(body, 1_000, "streams of 1,000 tokens", 100).await;
}

async fn measure(mut body: Value, tokens: u32, what: &str, least: u64) {
    let stage = Stage::new().await;
    body["max_tokens"] = json!(tokens);
    let body: Arc<[u8]> = body.to_string().into_bytes().into();
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let mut client = stage.client().await;
        let body = Arc::clone(&body);
        clients.spawn(async move {
            let over = Instant::now() + SPAN;
            let mut served = 0_u64;
            while Instant::now() < over {
                let answer = client.request("POST", CHAT, "", &*body).await;
                assert!(answer.body.contains(r#""finish_reason":"length""#));
                served += 1;
            }
            served
        });
    }
    let served: u64 = clients.join_all().await.into_iter().sum();
    let per_second = served * 1_000 / SPAN.as_millis() as u64;
    eprintln!("{per_second} {what} per second");
    let least = if cfg!(debug_assertions) { 1 } else { least };
    assert!(per_second >= least, "fewer than {least} {what} per second");
}

/// The resident memory of the process in bytes; nothing where the system does not report it.
fn resident() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    let kib: usize = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib << 10)
}

/// Opens streams until each has its first chunk.
async fn open(stage: &Stage, count: usize) -> Vec<super::client::Client> {
    let mut opening = JoinSet::new();
    for _ in 0..count {
        let mut client = stage.ask(CHAT, &streamed("begin one")).await;
        opening.spawn(async move {
            assert_eq!(client.head().await.status, 200);
            assert!(client.chunk().await.is_some());
            client
        });
    }
    opening.join_all().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_stream_costs_little() {
    let stage = Stage::new().await;
    // These streams cause the allocations that happen only once.
    let _first = open(&stage, 10).await;
    let Some(before) = resident() else { return };
    // A few at a time. Otherwise the result also holds the freed memory of all requests that were
    // starting at once, and their number depends on the server's speed.
    let mut streams = Vec::new();
    while streams.len() < STREAMS {
        streams.extend(open(&stage, 20).await);
    }
    let each = resident().unwrap_or(before).saturating_sub(before) / STREAMS;
    eprintln!("{each} bytes for each stream");
    assert!(each <= BYTES_MAX, "{each} bytes for each stream");
}

#[test]
fn what_waits_for_a_client_that_reads_nothing_is_small() {
    let queue = ClientQueue::default();
    let mut told = 0;
    let mut offset = 0;
    while told == 0 {
        let pushed = queue.text(offset, "word ".into(), || told = offset);
        assert_eq!(pushed, Ok(()));
        offset += 5;
    }
    assert!(
        (1_000..=2_000).contains(&told),
        "told Full after {told} bytes"
    );
    queue.push(Event::Failed(Failure::Internal));
    let mut resumed = false;
    let Poll::Ready(waiting) = take(&queue, || resumed = true) else {
        panic!("nothing waits")
    };
    assert!(resumed);
    let ask = script("x").to_string();
    let ask = Ask::parse(Shape::Chat, ask.as_bytes()).expect("a request");
    let mut writer = Writer::new(Answer::new(ask, 0, String::new(), Wall::default()));
    let mut waiting = waiting.into_iter();
    let (mut body, mut over, mut parts) = (Vec::new(), false, 0);
    while !over {
        let mut part = Vec::new();
        over = writer.write(&mut waiting, &mut part);
        assert!(part.len() < PART_BYTES + 1_024, "a part of {}", part.len());
        body.extend(part);
        parts += 1;
    }
    // No text is lost between two parts, and far more is written than was waiting.
    let body = String::from_utf8(body).expect("UTF-8");
    let words = body.matches("\"content\":\"word \"").count();
    assert_eq!(words as u64, offset / 5);
    assert!(body.ends_with("}}\n\n") && body.contains("internal_error"));
    assert!(parts > 1 && body.len() > 2 * HIGH_BYTES);
}

fn take(queue: &ClientQueue, resume: impl FnOnce()) -> Poll<Vec<Event>> {
    queue.poll(&mut Context::from_waker(Waker::noop()), resume)
}

/// The `full` signal always comes before the `ready` signal that ends it.
#[test]
fn a_request_hears_that_its_client_is_full_before_it_hears_that_it_may_go_on() {
    let (queue, said) = (ClientQueue::default(), Mutex::new(Vec::new()));
    let (queue, said) = (&queue, &said);
    std::thread::scope(|scope| {
        let full = || {
            scope.spawn(|| {
                let resume = || said.lock().expect("no panic").push("ready");
                while take(queue, resume).is_pending() {}
            });
            // In this time the `ready` signal of a client that may already read would arrive first.
            std::thread::sleep(Duration::from_millis(50));
            said.lock().expect("no panic").push("full");
        };
        let kept = queue.text(0, vec![b'x'; HIGH_BYTES].into(), full);
        assert_eq!(kept, Ok(()));
    });
    assert_eq!(*said.lock().expect("no panic"), ["full", "ready"]);
}

#[test]
fn a_client_that_reads_nothing_loses_its_answer_before_it_takes_all_memory() {
    let (queue, piece) = (ClientQueue::default(), vec![b'x'; HIGH_BYTES]);
    let mut pieces = (0..).step_by(HIGH_BYTES);
    let lost = pieces.find(|at| queue.text(*at, piece.clone().into(), || {}).is_err());
    let most = HARD_BYTES as u64;
    assert!(lost.is_some_and(|at| (most / 2..=most).contains(&at)));
}
