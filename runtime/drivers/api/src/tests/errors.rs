//! Every status that a client may see, each with its error object, and what decides it: hosts,
//! sites, keys, methods.

use super::client::Client;
use super::client::Response;
use super::probes::advert;
use super::{BOOT, CHAT, Stage, script, streamed};
use messages::ports::gateway::Command;
use messages::request_proxy::{Failure, GaveUp};
use messages::{Compute, Label, List, ModelAdvert};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};

const FULL: &str = "503 service_unavailable";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_failure_of_a_request_has_its_status_streamed_or_not() {
    let mut stage = Stage::new().await;
    let not_member = Failure::NotMember(Label::truncated("friends"));
    let unsupported = Failure::Unsupported(Label::truncated("no such thing here"));
    let too_long = Failure::ContextExceeded {
        context: 10,
        prompt: 20,
    };
    let busy = |retry_after_ms| Failure::Busy { retry_after_ms };
    let why = GaveUp::NoneLeft;
    let lost = |attempts| Failure::ProvidersLost {
        attempts,
        why,
        engine_error: None,
    };
    // The last column has the two headers that say when to try again.
    for (why, error, retry) in [
        (Failure::UnknownModel, "404 model_not_found at model", None),
        (not_member, "403 not_a_member at model", None),
        (too_long, "400 context_length_exceeded at messages", None),
        (busy(1_001), FULL, Some(("2", "1001"))),
        (busy(999_999), FULL, Some(("120", "120000"))),
        (unsupported, "400 unsupported_parameter", None),
        (lost(3), "502 peer_failed", None),
        (lost(0), FULL, Some(("1", "1000"))),
        (Failure::DeadlineExceeded, "504 timeout", None),
        (Failure::Internal, "500 internal_error", None),
        (Failure::Stopping, FULL, Some(("1", "1000"))),
    ] {
        for body in [script("silent"), streamed("silent")] {
            let (mut client, request) = stage.asked(&body).await;
            let why = why.clone();
            stage.tell(Command::Failed { request, why });
            let response = client.response(false).await;
            response.is(error);
            let header = |name| response.header(name);
            assert_eq!(header("retry-after").zip(header("retry-after-ms")), retry);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_routers_and_the_workers_refusals_arrive_before_any_head() {
    let stage = Stage::new().await;
    for body in [script, streamed] {
        for model in ["unknown", &"m".repeat(300)] {
            let mut body = body("say x");
            body["model"] = json!(model);
            stage.chat(&body).await.is("404 model_not_found at model");
        }
        let response = stage.chat(&body("context")).await;
        response.is("400 context_length_exceeded at messages");
        let limit = "maximum context length is 4096 tokens";
        assert!(response.body.contains(limit), "{}", response.body);
    }
    let body = json!({ "model": "scripted", "prompt": "context" });
    let response = stage.post("/v1/completions", &body).await;
    response.is("400 context_length_exceeded at prompt");
    let huge = stage.chat(&script(&"x".repeat(1 << 20))).await;
    huge.is("400 context_length_exceeded at messages");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_and_methods_that_there_are_not_say_so() {
    let stage = Stage::new().await;
    let no_route = "This path does not exist";
    for (path, hint) in [
        ("/chat/completions", "path is /v1/chat/completions."),
        ("/models", "path is /v1/models."),
        ("/v1/v1/messages", "path is /v1/messages."),
        ("/v1/api/chat", "path is /api/chat."),
        ("/v1", no_route),
        ("/v1/", no_route),
        ("/v1/images", no_route),
        ("/v1/models2", no_route),
    ] {
        let response = stage.get(path).await;
        response.is("404 not_found as not_found_error");
        assert!(response.body.contains(hint), "{path}: {}", response.body);
    }
    for path in ["/", "/health/"] {
        stage.get(path).await.is("200");
    }
    for (method, path, allow) in [
        ("GET", CHAT, "POST"),
        ("DELETE", "/v1/completions", "POST"),
        ("POST", "/v1/models", "GET, HEAD"),
        ("OPTIONS", "/v1/models/builtin", "GET, HEAD"),
        ("PUT", "/health", "GET, HEAD"),
    ] {
        let response = stage.client().await.request(method, path, "", "").await;
        response.is("405 method_not_allowed");
        assert_eq!(response.header("allow"), Some(allow));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_in_a_coding_or_of_no_json_is_refused() {
    let stage = Stage::new().await;
    let post = async |headers: &str, body: &[u8]| {
        let mut client = stage.client().await;
        client.request("POST", CHAT, headers, body).await
    };
    let body = script("say x").to_string();
    let zipped = post("Content-Encoding: gzip", body.as_bytes()).await;
    zipped.is("415 unsupported_encoding");
    let plain = "Content-Encoding: identity\nContent-Type: text/plain";
    post(plain, body.as_bytes()).await.is("200");
    for body in [
        &b""[..],
        b"[]",
        b"nul",
        b"{",
        b"{}{}",
        b"\"x\"",
        b"{\"model\":1,\"model\":2}",
        b"{\"model\":\"\xff\"}",
    ] {
        post("", body).await.is("400 invalid_json");
    }
    let text = "POST /v1/completions HTTP/1.1\r\nHost: localhost\r\n\
                Transfer-Encoding: chunked\r\n\r\n1\r\n[\r\n1\r\n]\r\n0\r\n\r\n";
    let mut client = stage.send(text).await;
    client.response(false).await.is("400 invalid_json");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_is_get_without_its_body() {
    let stage = Stage::new().await;
    let mut client = stage.client().await;
    let paths = ["/v1/models", "/v1/models/none", "/health", "/readyz", CHAT];
    for path in paths {
        let get = client.get(path, "").await;
        // A body here would be read as the next answer's head.
        let head = client.request("HEAD", path, "", "").await;
        assert_eq!(head.status(), get.status(), "{path}");
        let length = get.body.len().to_string();
        assert_eq!(head.header("content-length"), Some(length.as_str()));
    }
}

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN: &str = "00f067aa0ba902b7";

/// The trace header of a response: its version, the trace, the span, the flags.
fn told(response: &Response) -> [&str; 4] {
    let told = response.header("traceresponse").expect("a trace");
    let parts: Vec<&str> = told.split('-').collect();
    parts.try_into().expect("four parts")
}

/// What headers there may be is tested where they are parsed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_and_its_job_are_of_the_trace_that_the_client_is_told_each_under_its_own_span() {
    let mut stage = Stage::new().await;
    let mut client = stage.client().await;
    let body = script("say x").to_string();
    let one = format!("traceparent: 00-{TRACE}-{SPAN}-01");
    let two = format!("{one}\n{one}");
    let mut ids = BTreeSet::from([SPAN.to_owned()]);
    for (headers, is_read) in [
        (&*one, true),
        (&one.to_uppercase(), false),
        (&two, false),
        ("", false),
    ] {
        let response = client.request("POST", CHAT, headers, &body).await;
        response.is("200");
        let [version, trace, span, flags] = told(&response);
        // No client asked for a recording of a trace that begins here.
        let expected = ("00", if is_read { "01" } else { "00" });
        assert_eq!((version, flags), expected, "{headers}");
        assert_eq!(trace == TRACE, is_read, "{headers}");
        assert!(ids.insert(trace.to_owned()), "{headers}");
        assert_eq!(&span[..8], format!("{BOOT:08x}"));
        assert_ne!(&span[8..], "00000000");
        let job = stage.next_job().await;
        assert_eq!(job.trace.trace_id(), trace, "{headers}");
        assert!(job.trace.to_string().ends_with(flags), "{}", job.trace);
        assert!(ids.insert(span.to_owned()), "the request's");
        assert!(ids.insert(job.trace.parent_id()), "the try's");
    }
    assert_eq!(told(&client.get("/none", &one).await)[1], TRACE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn localhost_is_either_address_of_this_computer() {
    let stage = Stage::new().await;
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return eprintln!("this system has no IPv6");
    }
    for at in [stage.at.api, stage.at.console] {
        let other = SocketAddr::from((Ipv6Addr::LOCALHOST, at.port()));
        let mut client = Client::connect(other).await;
        client.get("/health", "").await.is("200");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_asks_for_a_model_whose_provider_left_hears_that() {
    let stage = Stage::new().await;
    let mut body = script("say x");
    body["model"] = "unknown".into();
    assert_eq!(stage.chat(&body).await.status(), 404);
    for models in [&["unknown", "builtin"][..], &["builtin"]] {
        let adverts = models.iter().map(|name| advert(name));
        stage.tell(Command::Models(List::truncated(adverts)));
        stage.lists(models.len()).await;
    }
    for name in ["unknown", "UNKNOWN", "unknown:latest", "unknown.gguf"] {
        body["model"] = name.into();
        let answer = stage.chat(&body).await;
        answer.is("503 service_unavailable");
        let why = "The last computer that had ";
        assert!(answer.body.contains(why), "{name}: {}", answer.body);
        assert!(answer.header("retry-after").is_some());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_waits_for_a_model_that_a_member_loads() {
    let mut stage = Stage::new().await;
    let coming = ModelAdvert {
        compute: Compute::coming(10),
        ..advert("scripted")
    };
    stage.tell(Command::Models(List::truncated([advert("other"), coming])));
    stage.lists(1).await;
    let (mut client, request) = stage.asked(&script("silent")).await;
    let why = Failure::UnknownModel;
    stage.tell(Command::Failed { request, why });
    let early = tokio::time::timeout(std::time::Duration::from_secs(2), client.response(false));
    assert!(early.await.is_err(), "it has not waited");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_extends_the_wait_for_a_load_until_it_stalls() {
    let named = script("silent");
    let unnamed = json!({ "model": "", "input_prefix": "a", "input_suffix": "silent" });
    tokio::join!(
        follows_a_load(CHAT, named),
        follows_a_load("/infill", unnamed)
    );
}

async fn follows_a_load(path: &str, body: serde_json::Value) {
    let limit = std::time::Duration::from_secs(4);
    let mut stage = Stage::with(|config| config.limits.load_time = limit).await;
    let loading = |percent| {
        let mut coming = advert("scripted");
        (coming.compute, coming.details.infills) = (Compute::coming(percent), true);
        Command::Models(List::truncated([advert("other"), coming]))
    };
    stage.tell(loading(0));
    stage.lists(1).await;
    let mut client = stage.ask(path, &body).await;
    let (request, why) = (stage.job().await, Failure::UnknownModel);
    stage.tell(Command::Failed { request, why });
    for percent in (10..=70).step_by(10) {
        tokio::time::sleep(limit / 4).await;
        stage.tell(loading(percent));
    }
    let response = client.response(false).await;
    assert!(response.body.contains("70 %"), "{}", response.body);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_whose_model_does_not_load_in_time_hears_how_far_it_is() {
    let limit = std::time::Duration::from_secs(3);
    let mut stage = Stage::with(|config| config.limits.silence_time = limit).await;
    let coming = |name, percent| ModelAdvert {
        compute: Compute::coming(percent),
        ..advert(name)
    };
    let models = [
        advert("other"),
        coming("scripted", 10),
        coming("scripted", 40),
    ];
    stage.tell(Command::Models(List::truncated(models)));
    stage.lists(1).await;
    for why in [Failure::Busy { retry_after_ms: 1 }, Failure::UnknownModel] {
        let (mut client, request) = stage.asked(&script("silent")).await;
        stage.tell(Command::Failed { request, why });
        let answer = client.response(false).await;
        answer.is("503 service_unavailable");
        assert!(answer.body.contains("is loading (40 %)"), "{}", answer.body);
        assert_eq!(answer.header("retry-after"), Some("10"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_options_of_ollamas_own_example_are_taken() {
    let stage = Stage::new().await;
    let mut body = script("say x");
    body["options"] = json!({ "typical_p": 0.7, "num_predict": -2 });
    stage.post("/api/chat", &body).await.is("200");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_rests_is_not_loaded_to_be_freed() {
    let stage = Stage::new().await;
    let resting = ModelAdvert {
        compute: Compute::NOT_LOADED,
        ..advert("resting")
    };
    stage.tell(Command::Models(List::truncated([resting])));
    stage.lists(1).await;
    let asked = json!({ "model": "resting", "keep_alive": 0 });
    for path in ["/api/generate", "/api/chat"] {
        let answer = stage.post(path, &asked).await;
        assert_eq!(answer.json()["done_reason"], "unload", "{}", answer.body);
    }
}
