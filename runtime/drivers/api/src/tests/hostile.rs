//! Clients that leave, stall, flood, or send malformed requests.

use super::probes::DEVICE;
use super::{CHAT, PATIENCE, Stage, script, streamed};
use kernel::Entropy;
use messages::Address;
use serde_json::json;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The beginning of a request that a test writes itself.
const POST: &str = "POST /v1/completions HTTP/1.1\r\nHost: localhost\r\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_cancels_in_every_phase() {
    let mut stage = Stage::new().await;
    for text in ["silent", "hold", "begin one|two"] {
        for (body, stream) in [(script(text), false), (streamed(text), true)] {
            let (mut client, _) = stage.asked(&body).await;
            if stream && text != "silent" {
                assert_eq!(client.head().await.status, 200);
            }
            drop(client);
            stage.cancelled().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_behind_unread_bytes_cancels_too() {
    let mut stage = Stage::new().await;
    let mut client = stage.ask(CHAT, &script("hold")).await;
    client.ask("GET", "/health", "", "").await;
    stage.job().await;
    drop(client);
    stage.cancelled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_holds_its_producer_and_loses_nothing() {
    let mut stage = Stage::new().await;
    let tokens = 24 << 10;
    let body = streamed(&format!("flood {tokens}"));
    let (mut client, _) = stage.asked(&body).await;
    let drawn = || {
        let work = stage.system.directory().work(false);
        let engine = work.iter().find(|it| it.address == Address::Engine(DEVICE));
        engine.expect("it runs").handled
    };
    // A producer that nobody holds goes on until the client's queue is too long.
    let mut before = 0;
    while std::mem::replace(&mut before, drawn()) != before {
        sleep(Duration::from_millis(100)).await;
    }
    let response = timeout(PATIENCE, client.response(false)).await;
    assert_eq!(response.expect("all of it").said().len(), tokens * 1024);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_takes_nothing_is_dropped() {
    let limit = Duration::from_millis(300);
    let mut stage = Stage::with(|config| config.limits.stall_time = limit).await;
    let (mut client, _) = stage.asked(&streamed("flood 100000")).await;
    stage.cancelled().await;
    client.closed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_huge_body_is_refused_and_the_answer_arrives() {
    let stage = Stage::new().await;
    // The body's length is announced, and far more than the sockets hold, so that the client still
    // sends.
    let mut client = stage.client().await;
    let huge = vec![b' '; 32 << 20];
    let response = client.request("POST", CHAT, "", huge).await;
    response.is("413 payload_too_large");
    assert_eq!(response.header("connection"), Some("close"));
    client.closed().await;
    let chunked = format!("{POST}Transfer-Encoding: chunked\r\n\r\n");
    let mut client = stage.send(chunked).await;
    let chunk = format!("{:x}\r\n{}\r\n", 512 << 10, " ".repeat(512 << 10));
    for _ in 0..9 {
        client.send(&chunk).await;
    }
    assert_eq!(client.response(false).await.status(), 413);
    // A client that sends `Expect` gets the error before it sends the body.
    let asks = format!("{POST}Expect: 100-continue\r\nContent-Length: 90000000\r\n\r\n");
    let mut client = stage.send(asks).await;
    assert_eq!(client.response(false).await.status(), 413);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_head_and_a_slow_body_time_out() {
    let limit = Duration::from_millis(200);
    let stage = Stage::with(|config| {
        (config.limits.head_time, config.limits.body_time) = (limit, limit);
    })
    .await;
    stage.send("POST /v1/completions HTT").await.closed().await;
    let begun = format!("{POST}Content-Length: 100\r\n\r\n{{\"model\":");
    let mut client = stage.send(begun).await;
    client.response(false).await.is("408 timeout");
    client.closed().await;
    stage.client().await.closed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_head_that_is_too_large_or_no_head_is_refused_with_a_sentence() {
    let stage = Stage::new().await;
    let long = "x".repeat(70 << 10);
    let many = "a: b\r\n".repeat(200);
    for (head, error) in [
        (
            &*format!("GET / HTTP/1.1\r\nA: {long}"),
            "431 head_too_large",
        ),
        (
            &format!("GET / HTTP/1.1\r\n{many}\r\n"),
            "431 head_too_large",
        ),
        ("\u{16}\u{3}\u{1}\r\n\r\n", "400 bad_request"),
        ("GET\r\n\r\n", "400 bad_request"),
        ("GET / HTTP/9.9\r\n\r\n", "400 bad_request"),
        (
            "GET / HTTP/1.1\r\nContent-Length: abc\r\n\r\n",
            "400 bad_request",
        ),
    ] {
        let mut client = stage.send(head).await;
        client.response(false).await.is(error);
        client.closed().await;
    }
    let mut client = stage.send(format!("GET /{long} HTTP/1.1\r\n\r\n")).await;
    let error = client.response(false).await.error();
    // The status depends on how much of the head arrives at once.
    assert!(
        ["414 head_too_large", "431 head_too_large"].contains(&&*error),
        "{error}"
    );
    assert_eq!(stage.get("/health").await.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_beyond_the_limit_are_told_to_come_again() {
    let mut stage = Stage::with(|config| config.limits.requests = 2).await;
    let mut held = Vec::new();
    for _ in 0..2 {
        held.push(stage.asked(&script("hold")).await);
    }
    let response = stage.chat(&script("say x")).await;
    response.is("503 service_unavailable");
    assert!(response.header("retry-after").is_some());
    held.pop();
    stage.cancelled().await;
    assert_eq!(stage.chat(&script("say x")).await.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_beyond_the_limit_wait_for_their_turn() {
    let stage = Stage::with(|config| config.limits.connections = 2).await;
    let mut open = [stage.client().await, stage.client().await];
    for client in &mut open {
        assert_eq!(client.get("/health", "").await.status(), 200);
    }
    let mut third = stage.client().await;
    third.ask("GET", "/health", "", b"").await;
    let answer = third.stream.get_ref().readable();
    let early = timeout(Duration::from_millis(200), answer).await;
    assert!(early.is_err(), "answered while two others are open");
    let [first, _second] = open;
    drop(first);
    assert_eq!(third.response(false).await.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_malformed_bodies_are_ten_thousand_answers() {
    let stage = Stage::new().await;
    let mut chance = Entropy::from_number(0x5EED);
    let mut below = |end: usize| chance.below(end as u64) as usize;
    let mut client = stage.client().await;
    let mut statuses = [0_u32; 600];
    for round in 0..10_000 {
        let mut body = seed_body(round);
        for _ in 0..=below(4) {
            mutate(&mut body, &mut below);
        }
        let path = [CHAT, "/v1/completions"][round as usize % 2];
        let answer = timeout(PATIENCE, client.request("POST", path, "", &body)).await;
        let answer = answer.unwrap_or_else(|_| panic!("no answer to {body:?}"));
        statuses[usize::from(answer.status())] += 1;
        match answer.status() {
            200 => {}
            400 | 404 => drop(answer.error()),
            other => panic!("{other} to {:?}", String::from_utf8_lossy(&body)),
        }
        if answer.header("connection") == Some("close") {
            client = stage.client().await;
        }
    }
    assert!(
        statuses[200] > 100 && statuses[400] > 5_000,
        "the mutations reach both"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_server_comes_back_on_the_same_port() {
    let stage = Stage::new().await;
    let mut open = stage.client().await;
    assert_eq!(open.get("/health", "").await.status(), 200);
    assert!(stage.system.directory().kill(Address::Gateway));
    open.closed().await;
    assert_eq!(stage.chat(&script("say x")).await.status(), 200);
    let models = stage.get("/v1/models").await.json();
    assert_eq!(models["data"][0]["id"], "builtin");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_lets_an_answer_end_and_closes_the_ports() {
    let mut stage = Stage::new().await;
    let (mut client, _) = stage.asked(&streamed("hold")).await;
    assert_eq!(client.head().await.status, 200);
    let at = stage.at.api;
    stage.system.stop().await;
    client.closed().await;
    assert!(tokio::net::TcpStream::connect(at).await.is_err());
}

/// A valid body to begin with.
fn seed_body(round: u32) -> Vec<u8> {
    let body = json!({
        "model": "scripted",
        "messages": [
            { "role": "system", "content": [{ "type": "text", "text": "be\u{e4} \"quick\"" }] },
            { "role": "user", "content": "say a|b" },
        ],
        "prompt": "say a|b", "stream": round.is_multiple_of(3), "temperature": 0.5, "top_p": 0.9,
        "seed": 5, "max_tokens": 4, "stop": ["x"], "n": 1, "logit_bias": {}, "tools": [],
        "response_format": { "type": "text" },
    });
    body.to_string().into_bytes()
}

/// Puts another piece in place of a part of a body. `below` draws a number.
fn mutate(body: &mut Vec<u8>, below: &mut dyn FnMut(usize) -> usize) {
    const PIECES: [&[u8]; 24] = [
        b"",
        b"",
        b"",
        b"\"",
        b"{",
        b"}",
        b"[",
        b"]",
        b":",
        b",",
        b"-",
        b"0",
        b"9",
        b".",
        b"e9",
        b"\\",
        b"\\u",
        b" ",
        b"\x00",
        b"\xff",
        b"null",
        b"1e999",
        b"[[[[",
        b"{\"type\":1}",
    ];
    let at = below(body.len() + 1);
    let end = match below(8) {
        0 => body.len(),
        _ => (at + below(6)).min(body.len()),
    };
    let piece = PIECES[below(PIECES.len())];
    body.splice(at..end, piece.iter().copied());
}
