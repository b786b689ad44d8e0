use super::{Upstream, UpstreamEngine};
use messages::ports::engine::{Command, Drawn, Event};
use messages::tools::{TOOLS_CLOSE, TOOLS_OPEN};
use messages::{Constraint, EndReason, Output, Prompt, Refusal, Role};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use world::{DEVICE, Seen, World, chat, says};

#[path = "../../../engine/llama/tests/it/world.rs"]
#[expect(dead_code, reason = "shared with the tests of llama.cpp's engine")]
mod world;

/// What a server was asked: the first line, the headers, and the body.
#[derive(Debug)]
struct Asked {
    line: String,
    headers: String,
    body: Value,
}

/// A server that answers with what `answer` writes. Each request is sent on as well.
fn server(
    answer: impl Fn(&Asked, &mut TcpStream) + Copy + Send + 'static,
) -> (String, Receiver<Asked>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, asked) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || serve(stream, &sender, answer));
        }
    });
    (address, asked)
}

fn serve(mut stream: TcpStream, sender: &Sender<Asked>, answer: impl Fn(&Asked, &mut TcpStream)) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut line = String::new();
    if reader.read_line(&mut line).unwrap_or(0) == 0 {
        return;
    }
    let mut headers = String::new();
    while !headers.ends_with("\r\n\r\n") && reader.read_line(&mut headers).unwrap_or(0) > 2 {}
    let headers = headers.to_ascii_lowercase();
    let length = headers.split("content-length: ").nth(1);
    let length = length.and_then(|rest| rest.lines().next()?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).unwrap();
    let body = serde_json::from_slice(&body).unwrap_or_default();
    let asked = Asked {
        line,
        headers,
        body,
    };
    answer(&asked, &mut stream);
    let _ = sender.send(asked);
}

fn say(stream: &mut TcpStream, status: &str, text: &str) {
    let length = text.len();
    let head =
        format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
    let _ = stream.write_all(format!("{head}{text}").as_bytes());
}

/// The model's name decides what happens.
fn usual(asked: &Asked, stream: &mut TcpStream) {
    if asked.line.starts_with("GET /v1/models") {
        return say(stream, "200 OK", r#"{"data":[{"id":"small"}]}"#);
    }
    if asked.line.starts_with("POST /v1/embeddings") {
        return say(stream, "200 OK", r#"{"data":[{"embedding":[1.0,-2.0]}]}"#);
    }
    let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nconnection: close\r\n\r\n";
    let _ = stream.write_all(head.as_bytes());
    let last = asked.body["messages"][0]["content"]
        .as_str()
        .unwrap_or_default();
    for text in ["Hel", "lo"] {
        let event = format!("data: {{\"choices\":[{{\"delta\":{{\"content\":\"{text}\"}}}}]}}\n\n");
        let _ = stream.write_all(event.as_bytes());
    }
    match last {
        "cut" => {}
        "wait" => {
            // Until the other end closes the connection.
            let _ = stream.read(&mut [0; 1]);
        }
        _ => {
            let end = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#;
            let _ = stream.write_all(format!("data: {end}\n\n").as_bytes());
        }
    }
}

async fn start(address: &str, key: Option<&str>) -> World {
    let server = Upstream::new(address, key).unwrap();
    World::of(move |port| Ok(Box::new(UpstreamEngine::new(server.clone(), DEVICE, port)))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_of_the_server_is_one_of_this_engine() {
    let (address, asked) = server(usual);
    let mut world = start(&format!("{address}/v1/"), Some(" secret\n")).await;
    assert_eq!(&*world.attach().await.name, "small");
    let answer = world.ask(says("Hi"), 9).await;
    assert_eq!(
        (answer.text().as_str(), answer.end),
        ("Hello", Some(EndReason::Stop))
    );
    let asked: Vec<Asked> = asked.try_iter().collect();
    assert!(
        asked
            .iter()
            .all(|it| it.headers.contains("authorization: bearer secret"))
    );
    let body = &asked
        .iter()
        .find(|it| it.line.starts_with("POST"))
        .unwrap()
        .body;
    assert_eq!(
        (&body["model"], &body["seed"]),
        (&"small".into(), &42.into())
    );
    let mut job = world.job(Prompt::Raw("text".into()));
    job.options.output = Output::Embedding;
    assert_eq!(world.answer(&job, 9).await.text(), "AACAPwAAAMA=");
    let mut job = world.job(says("Hi"));
    job.max_tokens = Some(0);
    assert_eq!(
        world.answer(&job, 9).await.text(),
        "",
        "it only loads the model"
    );
}

/// vLLM refuses a limit of the answer that does not fit, where others take what is left.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_may_fill_what_the_prompt_leaves_of_the_context() {
    let (address, _asked) = server(|asked, stream| match asked.body["max_tokens"].as_u64() {
        Some(most) if most > 8 => {
            let why = "'max_tokens' is too large: 9. This model's maximum context length is 8 \
                       tokens and your request has 3 input tokens (9 > 8 - 3).";
            let error = format!("{{\"error\":{{\"message\":\"{why}\"}}}}");
            say(stream, "400 Bad Request", &error);
        }
        _ => usual(asked, stream),
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let mut job = world.job(says("Hi"));
    job.max_tokens = Some(9);
    assert_eq!(world.answer(&job, 9).await.text(), "Hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_answer_fails_and_one_that_nobody_wants_is_given_up() {
    let (address, asked) = server(usual);
    let mut world = start(&address, None).await;
    world.attach().await;
    let job = world.job(says("cut"));
    world.begun(&job).await;
    for _ in 0..2 {
        assert!(matches!(world.step(&[job.id]).await[0], Drawn::Token(_)));
    }
    let [Drawn::Failed(Refusal::EngineFailed(why))] = &world.step(&[job.id]).await[..] else {
        panic!("it goes on")
    };
    assert!(why.contains("closed the connection"), "{why}");
    let job = world.job(says("wait"));
    world.begun(&job).await;
    world.tell(Command::End(job.id));
    // The server sees that its client is gone.
    let is_it = |it: &Asked| it.body["messages"][0]["content"] == "wait";
    while !is_it(&asked.recv_timeout(Duration::from_secs(30)).unwrap()) {}
}

/// Who waits leaves an engine that shows no progress for a second.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_server_shows_progress_several_times_a_second() {
    let (address, _asked) = server(|asked, stream| {
        if asked.line.starts_with("POST") {
            std::thread::sleep(Duration::from_millis(1_900));
        }
        usual(asked, stream);
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let job = world.job(says("Hi"));
    world.tell(Command::Begin(Box::new(job)));
    let mut beacons = 0;
    loop {
        let seen = world.any().await;
        beacons += usize::from(matches!(seen, Seen::Event(Event::Beacon { .. })));
        if matches!(seen, Seen::Event(Event::Began { .. })) {
            break;
        }
    }
    assert!(beacons >= 3, "{beacons} signs in two seconds");
}

/// A refusal for each text.
fn refusing(asked: &Asked, stream: &mut TcpStream) {
    if asked.line.starts_with("GET") {
        return usual(asked, stream);
    }
    match asked.body["messages"][0]["content"].as_str() {
        Some("long") => {
            let error = r#"{"error":{"message":"too long","n_ctx":8,"n_prompt_tokens":9}}"#;
            say(stream, "400 Bad Request", error);
        }
        Some("words") => {
            let error = r#"{"message":"This model's maximum context length is 8 tokens."}"#;
            say(stream, "400 Bad Request", error);
        }
        Some("total") => {
            let why = "This model's maximum context length is 8 tokens. However, you requested \
                           30 tokens (9 in the messages, 21 in the completion).";
            let error = format!("{{\"message\":\"{why}\"}}");
            say(stream, "400 Bad Request", &error);
        }
        Some("engine") => {
            let why = "The decoder prompt (length 9) is longer than the maximum model length \
                           of 8.";
            say(
                stream,
                "400 Bad Request",
                &format!("{{\"message\":\"{why}\"}}"),
            );
        }
        // vLLM refuses some requests with a status of success, vectors among them.
        Some("success") | None => {
            let error = r#"{"error":{"message":"no chat","code":400}}"#;
            say(stream, "200 OK\r\ncontent-type: application/json", error);
        }
        Some("key") => say(stream, "401 Unauthorized", "{}"),
        Some("odd") => say(
            stream,
            "400 Bad Request",
            r#"{"error":{"message":"no images"}}"#,
        ),
        Some("full") => say(stream, "429 Too Many Requests\r\nretry-after: 3", ""),
        Some("gone") => say(stream, "404 Not Found", "no such model"),
        // The key goes nowhere else.
        _ => say(stream, "302 Found\r\nlocation: http://127.0.0.1:9/", ""),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_hears_why_the_server_refuses() {
    let (address, _asked) = server(refusing);
    let mut world = start(&address, Some("secret")).await;
    world.attach().await;
    let (context, prompt, retry_after_ms) = (8, 9, 3_000);
    for (text, expected) in [
        ("long", Refusal::ContextExceeded { context, prompt }),
        ("words", Refusal::ContextExceeded { context, prompt }),
        ("total", Refusal::ContextExceeded { context, prompt }),
        ("engine", Refusal::ContextExceeded { context, prompt }),
        ("success", super::request::unsupported("no chat")),
        (
            "key",
            super::server::failed("the upstream server rejected the key"),
        ),
        ("odd", super::request::unsupported("no images")),
        ("full", Refusal::Busy { retry_after_ms }),
        ("gone", Refusal::NoModel),
        (
            "else",
            super::server::failed("the upstream server returned 302 Found"),
        ),
    ] {
        let job = world.job(says(text));
        let rejected = Event::Rejected {
            job: job.id,
            why: expected,
        };
        assert_eq!(world.begin(&job).await, rejected, "{text}");
    }
    let mut job = world.job(Prompt::Raw("text".into()));
    job.options.output = Output::Embedding;
    let why = super::request::unsupported("no chat");
    let rejected = Event::Rejected { job: job.id, why };
    assert_eq!(world.begin(&job).await, rejected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_without_tools_reads_of_them_in_words() {
    for status in ["400 Bad Request", "500 Internal Server Error"] {
        let (address, _asked) = server(move |asked, stream| match asked.body.get("tools") {
            Some(_) => say(stream, status, r#"{"error":{"message":"no tools"}}"#),
            None => usual(asked, stream),
        });
        let mut world = start(&address, None).await;
        world.attach().await;
        let tool = r#"{"type":"function","function":{"name":"sky"}}"#;
        let tools = format!("{TOOLS_OPEN}{tool}\n{TOOLS_CLOSE}");
        let asked = chat(&[(Role::System, &tools), (Role::User, "Hi")]);
        let mut job = world.job(asked);
        job.options.form = Constraint::Calls {
            tools: r#"[{"name":"sky"}]"#.into(),
            required: false,
            several: true,
        };
        assert_eq!(world.answer(&job, 9).await.text(), "Hello");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_in_an_order_that_the_server_refuses_are_sent_in_turns() {
    let (address, _asked) = server(|asked, stream| {
        let messages = asked.body["messages"].as_array();
        let roles = messages.into_iter().flatten().map(|it| it["role"].as_str());
        let roles: Vec<_> = roles.flatten().collect();
        match &roles[..] {
            [] | ["user"] | ["system", "user"] => usual(asked, stream),
            _ => say(
                stream,
                "400 Bad Request",
                r#"{"error":{"message":"Conversation roles must alternate"}}"#,
            ),
        }
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    for messages in [
        &[(Role::System, "a"), (Role::User, "b"), (Role::System, "c")][..],
        &[(Role::User, "a"), (Role::User, "b")],
    ] {
        let job = world.job(chat(messages));
        assert_eq!(world.answer(&job, 9).await.text(), "Hello");
    }
    let ends = [(Role::User, "a"), (Role::Assistant, "b"), (Role::User, "c")];
    let refused = world.job(chat(&ends));
    let why = format!("{:?}", world.begin(&refused).await);
    assert!(why.contains("must alternate"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_server_says_of_a_second_form_counts_unless_it_takes_neither() {
    let (address, _asked) = server(|asked, stream| {
        let messages = asked.body["messages"].as_array().map_or(0, Vec::len);
        let (status, why) = match messages {
            0 => return usual(asked, stream),
            2 => ("400 Bad Request", "roles must alternate"),
            _ => ("429 Too Many Requests", "later"),
        };
        say(
            stream,
            status,
            &format!(r#"{{"error":{{"message":"{why}"}}}}"#),
        );
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let job = world.job(chat(&[(Role::User, "a"), (Role::User, "b")]));
    let why = format!("{:?}", world.begin(&job).await);
    assert!(why.contains("Busy"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_is_away_or_has_no_models_says_what_to_do() {
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let away = format!("http://{}", nobody.local_addr().unwrap());
    drop(nobody);
    let page = server(|_, stream| say(stream, "200 OK", "<html>")).0;
    let empty = server(|_, stream| say(stream, "200 OK", r#"{"data":[]}"#)).0;
    let locked = server(|_, stream| say(stream, "401 Unauthorized", "")).0;
    let node = r#"{"data":[{"id":"a","owned_by":"mesh"}]}"#;
    let node = server(move |_, stream| say(stream, "200 OK", node)).0;
    for (address, part) in [
        (away, "Check that the server is running"),
        (page, "is not an OpenAI-compatible server"),
        (empty, "has no models yet"),
        (locked, "--upstream-key-file"),
        (node, "Join its network"),
    ] {
        let mut world = start(&address, None).await;
        world.tell(Command::Attach);
        let Seen::Event(Event::Failed { why }) = world.seen().await else {
            panic!("{address} serves")
        };
        assert!(why.contains(part), "{why}");
    }
    let (locked, _asked) = server(|_, stream| say(stream, "401 Unauthorized", ""));
    let with_key = Upstream::new(&locked, Some("old")).unwrap();
    let refused = with_key.get("/v1/models").await.unwrap_err();
    assert!(refused.why.contains("rejected the key"), "{refused:?}");
    for bad in [
        "example.com:11434",
        "203.0.113.7:11434",
        "localhost",
        "ftp://a",
        "http://user:word@a",
        "http://a/v1?key=b",
        "",
    ] {
        assert!(Upstream::new(bad, None).is_err(), "{bad}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_for_a_slow_server_sees_signs_of_life_and_counts_no_reading() {
    let (address, _asked) = server(usual);
    let mut world = start(&address, None).await;
    world.attach().await;
    let job = world.job(says("wait"));
    world.reused = 9;
    world.begun(&job).await;
    for _ in 0..2 {
        world.step(&[job.id]).await;
    }
    assert_eq!(world.reused, 0, "the time of its first token tells nothing");
    let is_beacon = |seen: &Seen| matches!(seen, Seen::Event(Event::Beacon { .. }));
    while !is_beacon(&world.any().await) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ollama_is_known_by_its_version_where_its_models_are_from_elsewhere() {
    let (address, _asked) = server(|asked, stream| {
        let route = asked.line.split(' ').nth(1).unwrap_or_default();
        let text = match route {
            "/v1/models" => r#"{"data":[{"id":"a","owned_by":"hf.co/somebody"}]}"#,
            "/api/version" => r#"{"version":"0.24.0"}"#,
            _ => r#"{"models":[{"name":"a","context_length":8192}]}"#,
        };
        say(stream, "200 OK", text);
    });
    assert_eq!(start(&address, None).await.attach().await.context, 8_192);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ollama_is_asked_again_whether_a_model_sees_until_it_has_said() {
    static IS_BUSY: AtomicBool = AtomicBool::new(true);
    let (address, _asked) = server(|asked, stream| {
        let text = match asked.line.split(' ').nth(1).unwrap_or_default() {
            "/api/tags" => r#"{"models":[{"name":"a"}]}"#,
            "/api/show" if IS_BUSY.swap(false, Ordering::Relaxed) => "",
            "/api/show" => r#"{"capabilities":["completion"]}"#,
            _ => r#"{"data":[{"id":"a","owned_by":"library"}]}"#,
        };
        say(stream, "200 OK", text);
    });
    let mut world = start(&address, None).await;
    assert!(world.attach().await.lineage.sees);
    let Seen::Event(Event::Ready { models, .. }) = world.seen().await else {
        panic!("no new list")
    };
    assert!(!models[0].lineage.sees);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn models_go_with_their_server_and_not_with_an_error_of_it() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let list = r#"{"data":[{"id":"small","owned_by":"vllm"}]}"#;
        for (status, text) in [("200 OK", list), ("503 Service Unavailable", "")] {
            let (stream, _) = listener.accept().unwrap();
            serve(stream, &channel().0, |_, stream| say(stream, status, text));
        }
    });
    let mut world = start(&address, None).await;
    assert_eq!(&*world.attach().await.name, "small");
    // The next look finds a busy server, and the one after it nobody.
    let Seen::Event(Event::Failed { why }) = world.seen().await else {
        panic!("it serves")
    };
    assert!(why.contains("Check that the server is running"), "{why}");
}

/// An Ollama with a model of its own and two of its cloud, one of which its user has renamed.
fn with_cloud(asked: &Asked, stream: &mut TcpStream) {
    let text = match asked.line.split(' ').nth(1).unwrap_or_default() {
        "/v1/models" => {
            r#"{"data":[{"id":"big:120b-Cloud","owned_by":"library"},{"id":"mine:latest"},
                        {"id":"wordcloud:latest"}]}"#
        }
        "/api/tags" => {
            r#"{"models":[{"name":"wordcloud:latest"},
                {"name":"mine:latest","remote_model":"big","remote_host":"https://ollama.com:443"}]}"#
        }
        _ => "{}",
    };
    say(stream, "200 OK", text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cloud_models_of_ollama_are_never_offered() {
    let (address, _asked) = server(with_cloud);
    let mut world = start(&address, None).await;
    assert_eq!(&*world.attach().await.name, "wordcloud");
    let note = world.note("answered by").await;
    assert!(note.ends_with("; 2 cloud models are not offered"), "{note}");

    let (address, _asked) = server(|asked, stream| match asked.line.contains("/api/tags") {
        true => say(stream, "500 Internal Server Error", ""),
        false => with_cloud(asked, stream),
    });
    let mut world = start(&address, None).await;
    world.tell(Command::Attach);
    let Event::Failed { why } = world.event().await else {
        panic!("it offers models that may be in the cloud")
    };
    assert!(why.contains("/api/tags is not responding"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_moves_to_the_cloud_is_withdrawn_at_the_next_poll() {
    static IS_LOCAL: AtomicBool = AtomicBool::new(true);
    let (address, asked) = server(|asked, stream| {
        let text = match asked.line.split(' ').nth(1).unwrap_or_default() {
            "/api/tags" if IS_LOCAL.swap(false, Ordering::Relaxed) => r#"{"models":[]}"#,
            "/api/tags" => r#"{"models":[{"name":"a","remote_host":"https://ollama.com"}]}"#,
            _ => r#"{"data":[{"id":"a","owned_by":"library"}]}"#,
        };
        say(stream, "200 OK", text);
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let Event::Failed { why } = world.event().await else {
        panic!("it is still offered")
    };
    assert!(why.contains("only cloud models"), "{why}");
    let polls = asked.try_iter().filter(|it| it.line.contains("/api/tags"));
    assert!(polls.count() <= 2);
}

#[test]
fn a_server_in_the_same_house_needs_no_scheme() {
    for address in [
        "localhost:11434",
        "192.168.1.5:1234",
        "[::1]:8080",
        "gpu.lan:8000",
    ] {
        let server = Upstream::new(&format!("{address}/v1"), None).unwrap();
        assert_eq!(server.address, format!("http://{address}"));
    }
}

fn events(stream: &mut TcpStream, events: &[&str]) {
    let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nconnection: close\r\n\r\n";
    let _ = stream.write_all(head.as_bytes());
    for event in events {
        let _ = stream.write_all(format!("data: {event}\n\n").as_bytes());
        // Each comes in a packet of its own.
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_that_follow_the_end_are_reported_also_for_an_answer_at_its_limit() {
    let (address, _asked) = server(|asked, stream| {
        if !asked.line.starts_with("POST") {
            return usual(asked, stream);
        }
        events(
            stream,
            &[
                r#"{"choices":[{"delta":{"content":"Hello there"}}],"usage":{"prompt_tokens":0}}"#,
                r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#,
                concat!(
                    r#"{"choices":[],"usage":{"prompt_tokens":1234,"completion_tokens":56,"#,
                    r#""prompt_tokens_details":{"cached_tokens":7}}}"#,
                ),
            ],
        );
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    for most in [None, Some(1)] {
        let mut job = world.job(says("Hi"));
        job.max_tokens = most;
        world.usage = None;
        let answer = world.answer(&job, most.map_or(9, |_| 1)).await;
        let usage = world.usage.map(|it| (it.prompt, it.completion, it.cached));
        assert_eq!(
            (&*answer.text(), usage),
            ("Hello there", Some((1_234, 56, 7)))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_of_llama_cpp_reranks_and_fills_gaps() {
    let (address, _asked) = server(|asked, stream| match asked.line.split(' ').nth(1) {
        Some("/v1/rerank") if asked.body["documents"][0] == "found" => {
            say(
                stream,
                "200 OK",
                r#"{"results":[{"index":0,"relevance_score":-2.5}]}"#,
            );
        }
        Some("/infill") if asked.body["input_suffix"] == "after" => events(
            stream,
            &[
                r#"{"content":"gap","stop":false}"#,
                r#"{"content":"","stop":true,"stop_type":"limit"}"#,
            ],
        ),
        _ => say(
            stream,
            "200 OK",
            r#"{"data":[{"id":"small","owned_by":"llamacpp"}]}"#,
        ),
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let (query, document) = ("sought".into(), "found".into());
    let mut job = world.job(Prompt::Pair { query, document });
    job.options.output = Output::Relevance;
    assert_eq!(world.answer(&job, 9).await.text(), "-2.5");
    let infill = messages::Infill {
        suffix: "after".into(),
        ..Default::default()
    };
    let answer = world.ask(Prompt::Infill(Box::new(infill)), 9).await;
    assert_eq!(
        (&*answer.text(), answer.end),
        ("gap", Some(EndReason::Length))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_follows_the_end_of_an_answer_does_not_spoil_it() {
    let (address, _asked) = server(|asked, stream| {
        let whole = r#"{"choices":[{"delta":{"content":"Hello"},"finish_reason":"stop"}]}"#;
        match asked.line.starts_with("POST") {
            true => events(stream, &[whole, "keep-alive"]),
            false => usual(asked, stream),
        }
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    let answer = world.ask(says("Hi"), 9).await;
    assert_eq!(
        (&*answer.text(), answer.end),
        ("Hello", Some(EndReason::Stop))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_does_not_rerank_is_no_failure() {
    let (address, _asked) = server(|asked, stream| match asked.body["query"].as_str() {
        Some(status) => say(stream, status, r#"{"error":"no /v1/rerank here"}"#),
        None => usual(asked, stream),
    });
    let mut world = start(&address, None).await;
    world.attach().await;
    for status in ["404 Not Found", "501 Not Implemented"] {
        let (query, document) = (status.into(), "found".into());
        let mut job = world.job(Prompt::Pair { query, document });
        job.options.output = Output::Relevance;
        let Event::Rejected { why, .. } = world.begin(&job).await else {
            panic!("{status} is accepted")
        };
        let is_named = matches!(&why, Refusal::Unsupported(why) if why.contains("/v1/rerank"));
        assert!(is_named, "{why:?}");
    }
}
