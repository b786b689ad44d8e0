//! The management API, the ports and the keys that they require, guests, and the pages with what
//! they keep.

use super::client::Client;
use super::control::{self, HELD};
use super::probes::advert;
use super::snapshot::*;
use super::{BOOT, CHAT, ME, PATIENCE, Stage, config, script};
use driver_api::server::MANAGEMENT_MAX;
use driver_api::{API_FLAG, ApiKey, CONSOLE_FLAG, Front, HttpConfig};
use messages::gossip_store::{AdminRequest, Setting};
use messages::observer::{FactKey, Snapshot};
use messages::{Accepting, Address, NetworkId, NodeId};
use serde_json::json;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_does_not_come_is_an_error_in_time() {
    let stage = Stage::new().await;
    let mut stop = vec![kernel::Effect::Stop(Address::Observer, kernel::How::Kill)];
    let directory = stage.system.directory();
    directory.apply(kernel::Source::World, &mut stop);
    let response = stage.console().await.get("/api/status", "").await;
    response.is("503 service_unavailable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_is_always_well_and_readiness_is_what_the_node_says() {
    let stage = Stage::new().await;
    let ready = stage.front.config().ready.clone();
    for mut client in [stage.client().await, stage.console().await] {
        ready.set_not_ready("no network yet");
        assert_eq!(client.get("/health", "").await.body, "{\"status\":\"ok\"}");
        let response = client.get("/readyz", "").await;
        let expected = json!({ "ready": false, "reason": "no network yet" });
        assert_eq!((response.status(), response.json()), (503, expected));
        ready.set_ready();
        let response = client.get("/readyz", "").await;
        let smol = json!({ "model": "smol", "text": "12 % are read" });
        let expected = json!({ "ready": true, "loading": [smol] });
        assert_eq!((response.status(), response.json()), (200, expected));
    }
}

/// Configurations in which one of the listeners is at this address, each with its flag.
fn listening(at: SocketAddr) -> [(&'static str, HttpConfig); 2] {
    let (mut api, mut console) = (config(), config());
    (api.api, console.console) = (at, at);
    [(API_FLAG, api), (CONSOLE_FLAG, console)]
}

#[test]
fn a_taken_port_is_one_sentence_that_says_what_to_do() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = taken.local_addr().expect("its address");
    for (flag, config) in listening(at) {
        let error = Front::bind(config).expect_err("it is taken");
        for part in [&*at.port().to_string(), flag, "taken"] {
            assert!(
                error.to_string().contains(part) && !error.to_string().contains('\n'),
                "{error}"
            );
        }
    }
}

#[test]
fn a_listener_beyond_this_machine_wants_a_key() {
    for (flag, mut config) in listening("0.0.0.0:0".parse().expect("an address")) {
        let error = Front::bind(config.clone()).expect_err("no key");
        assert!(
            error.to_string().contains(flag) && error.to_string().contains("key"),
            "{error}"
        );
        config.api_key = Some(ApiKey::new("k").expect("a key"));
        assert!(Front::bind(config).is_ok());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wide_console_wants_the_key_and_takes_any_literal_address() {
    let wide = "0.0.0.0:0".parse().expect("an address");
    let key = ApiKey::new("k").expect("a key");
    let stage = Stage::with(|config| (config.console, config.api_key) = (wide, Some(key))).await;
    let at = SocketAddr::from(([127, 0, 0, 1], stage.at.console.port()));
    let mut client = Client::connect(at).await;
    // A page with a foreign host name does not know the key.
    for (headers, status) in [
        ("Host: 192.168.7.7:3131", 401),
        ("Host: 192.168.7.7:3131\nx-api-key: k", 200),
        ("Host: evil.example", 403),
        ("Host: evil.example\nx-api-key: k", 200),
    ] {
        let response = client.get("/api/status", headers).await;
        assert_eq!(response.status(), status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_has_a_stable_schema_and_only_the_console_has_it() {
    let peer = |n, phase| {
        json!({
            "node": NodeId([n; 32]).to_string(), "network": NETWORK.to_string(), "phase": phase,
            "name": NodeId([n; 32]).short(),
            "fresh": true, "path": "direct", "why_relayed": null, "addr": null, "rtt_us": 1_500,
            "models": ["builtin"], "streams": 4, "dropped": 0, "accepting": "busy",
            "version": "0.9.1", "hardware": ["8 cores", "32 GiB memory"],
            "features": ["splice"], "inputs": ["text"], "outputs": ["audio"],
            "asr": ["ears"], "diarize": true,
        })
    };
    let mut expected = json!({
        "node": ME.to_string(), "boot": BOOT, "version": "1.2.3", "uptime_ms": 61_000,
        "ready": false, "why_not": "it starts",
        "name": ME.short(), "names": {},
        "networks": [{
            "id": NETWORK.to_string(), "label": "home", "owner": ME.to_string(),
            "members": 3, "active": 2, "addrs": ["10.0.0.1:5"], "refused": null,
            "accepting": "limited", "name": NETWORK.short(), "computers": [],
            "unreached": [{
                "node": NodeId([9; 32]).to_string(),
                "why": "a different computer answers at its addresses", "version": null,
            }, {
                "node": NodeId([8; 32]).to_string(),
                "why": "it needs an update of mesh-node", "version": "older",
            }],
        }],
        "peers": [peer(5, "greeting"), peer(6, "active")],
        "devices": [{
            "device": 1, "ready": false, "why_not": "it loads", "note": null, "models": ["builtin"],
            "active": 1, "queued": 2, "slots": 4, "queue_max": 8, "finished": 9,
            "files": [{ "model": "smol", "state": "loading", "text": "12 % are read" }],
        }],
        "relay": {
            "url": "https://relay.example.org/", "connected": true, "refused": null, "away": null,
            "outside": "203.0.113.7:7337", "symmetric": false,
            "ahead": -2,
        },
        "models": [{
            "id": "builtin", "digest": advert("builtin").model.to_string(), "context": 4096,
            "family": "tiny", "mode": "chat", "inputs": ["text"], "loaded": true,
            "asleep": false,
        }],
        "sleepers": [],
        "actors": [
            {
                "address": "router", "type": "Router", "branch": "node/gateway",
                "state": "running", "starts": 2, "why": null,
            },
            {
                "address": "store", "type": "Store", "branch": "node/store",
                "state": "failed", "starts": null, "why": "disk",
            },
        ],
    });
    let stage = Stage::new().await;
    let mut client = stage.console().await;
    assert_eq!(client.get("/api/status", "").await.json(), expected);
    // A failed actor is shown, and does not decide whether the node is ready.
    stage.front.config().ready.set_ready();
    (expected["ready"], expected["why_not"]) = (true.into(), json!(null));
    assert_eq!(client.get("/api/status", "").await.json(), expected);
    for (method, path, headers, status) in [
        ("GET", "/v1/models", "", 404),
        ("POST", "/api/status", "", 405),
        ("GET", "/api/status", "Host: evil.example", 403),
    ] {
        let response = client.request(method, path, headers, "").await;
        assert_eq!(response.status(), status, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_page_of_another_site_reads_or_changes_what_is_shared() {
    let stage = Stage::new().await;
    let (api, console) = (stage.at.api, stage.at.console);
    let routes = "GET /api/prompts, POST /api/prompts, GET /api/prompts/x, PATCH /api/prompts/x, \
                  DELETE /api/prompts/x, GET /api/permissions, PUT /api/permissions/shell, \
                  DELETE /api/permissions/shell, POST /api/permissions/shell/check, \
                  GET /api/network, PATCH /api/network";
    for route in routes.split(", ") {
        let (method, path) = route.split_once(' ').expect("a method and a path");
        for (at, headers, status) in [
            (console, "Host: evil.example", 403),
            (console, "Origin: http://evil.example", 403),
            (api, "", 404),
        ] {
            let response = Client::once(at, method, path, headers, "{}").await;
            assert_eq!(response.status(), status, "{route} {headers}");
        }
    }
    // A page may send these content types without a preflight, so they are not accepted as JSON.
    let (_, known) = logged_in(&stage).await;
    for kind in ["text/plain", "application/x-www-form-urlencoded"] {
        let (headers, body) = (format!("{known}\nContent-Type: {kind}"), r#"{"name":"x"}"#);
        let response = Client::once(console, "POST", "/api/prompts", &headers, body).await;
        assert_eq!(response.status(), 415, "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_nobody_keeps_are_an_answer_at_once() {
    let (stage, _control) = (Stage::new().await, control::start("absent").await);
    let path = format!("/api/prompts?network={}", NetworkId([5; 32]));
    let response = stage.console().await.get(&path, "").await;
    response.is("503 service_unavailable");
    assert!(response.body.contains("not in that network"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_are_changed_by_the_request_that_the_command_makes() {
    let (stage, _control) = (Stage::new().await, control::start("settings").await);
    let path = format!("/api/network?network={NETWORK}");
    let body = r#"{"accepting":"busy"}"#;
    let patch = async |headers| Client::once(stage.at.console, "PATCH", &path, headers, body).await;
    patch(JSON).await.is("401 login_required");
    let known = format!("{}\n{JSON}", logged_in(&stage).await.1);
    let answer = patch(&known).await;
    answer.is("409 refused");
    let asked = AdminRequest::Set(vec![Setting::Accepting(Accepting::Busy)]);
    assert_eq!(answer.json()["error"]["message"], format!("{asked:?}"));
}

#[test]
fn the_network_that_is_meant_is_the_only_joined_one_or_the_own() {
    let (own, one, other) = (NetworkId([1; 32]), NetworkId([2; 32]), NetworkId([3; 32]));
    let meant = |facts: &[(NetworkId, NodeId)]| {
        let facts = facts.iter();
        let facts = facts.map(|(id, owner)| (FactKey::Network(*id), network_fact(*owner)));
        let snapshot = Snapshot {
            facts: facts.collect(),
            ..Snapshot::default()
        };
        crate::meant_network(ME, &snapshot)
    };
    let foreign = NodeId([0x77; 32]);
    assert_eq!(meant(&[]), None);
    assert_eq!(meant(&[(own, ME)]), Some(own));
    assert_eq!(meant(&[(own, ME), (one, foreign)]), Some(one));
    let several = [(own, ME), (one, foreign), (other, foreign)];
    assert_eq!(meant(&several), Some(own));
}

/// A client that opened a link of the node's user, and the header that it sends from then on.
async fn logged_in(stage: &Stage) -> (Client, String) {
    let mut client = stage.console().await;
    let link = stage
        .front
        .login_link("0123456789abcdef")
        .await
        .expect("a link");
    let (at, secret) = link.split_once("/#").expect("a secret");
    assert_eq!(at, format!("http://{}", stage.at.console));
    let body = json!({ "link": secret }).to_string();
    let opened = client.request("POST", "/api/login", JSON, &body).await;
    opened.is("200");
    let again = client.request("POST", "/api/login", JSON, &body).await;
    again.is("403 used_link");
    let key = opened.json()["key"].take();
    let key = key.as_str().expect("a key");
    (client, format!("Authorization: Bearer {key}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_browser_that_is_logged_in_reads_requests_and_acts() {
    let (stage, control) = (Stage::new().await, control::start("acts").await);
    let restart = json!({ "restart": { "actor": "router" } }).to_string();
    for (method, path, body) in [
        ("GET", "/api/activity", ""),
        ("GET", "/api/mesh", ""),
        ("POST", "/api/actions", &*restart),
        ("GET", "/api/seen", ""),
        ("GET", "/api/computers", ""),
        ("GET", "/api/phones", ""),
        ("POST", "/api/session", "{}"),
        ("POST", "/api/backup", ""),
        ("POST", "/api/restore", ""),
        ("POST", "/api/leave", "{}"),
        ("GET", "/api/downloads", ""),
        ("POST", "/api/bench", "{}"),
        ("POST", "/api/tasks", r#"{"task":"rules"}"#),
        ("POST", "/api/phone", r#"{"minutes":1}"#),
        ("GET", "/console/v1/models", ""),
        ("POST", "/console/v1/chat/completions", "{}"),
    ] {
        let answer = Client::once(stage.at.console, method, path, JSON, body).await;
        answer.is("401 login_required");
    }
    let (mut client, known) = logged_in(&stage).await;
    let mut act = async |kind: &str, action: &str| {
        let headers = format!("{known}\n{kind}");
        client
            .request("POST", "/api/actions", &headers, action)
            .await
    };
    let peer = json!({ "network": NETWORK.to_string(), "node": ME.to_string() });
    let peer = json!({ "disconnect": peer }).to_string();
    let load = load_of("smol");
    for (action, done) in [
        (restart, "The actor router is not running."),
        (peer, "That computer is not connected."),
        (load, "Unload(\"smol\")"),
    ] {
        let answer = act(JSON, &action).await;
        answer.is("409 refused");
        let message = &answer.json()["error"]["message"];
        assert!(message.as_str().expect("a text").starts_with(done));
    }
    for wrong in ["{}", r#"{"restart":{"actor":"nobody"}}"#, r#"{"stop":{}}"#] {
        assert_eq!(act(JSON, wrong).await.status(), 400, "{wrong}");
    }
    let lost = crate::management::failed(operations::ActorError::Timeout.into());
    assert_eq!(lost.object()["error"]["code"], "timeout");
    // Each of these two ends its connection.
    let plain = format!("{known}\nContent-Type: text/plain");
    let plain = Client::once(stage.at.console, "POST", "/api/actions", &plain, "{}").await;
    plain.is("415 unsupported_content");
    control.stop().await;
    let restart = json!({ "restart": { "actor": "router" } }).to_string();
    act(JSON, &restart).await.is("503 service_unavailable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_phones_link_works_once_and_its_key_only_at_its_port_until_that_ends() {
    let stage = Stage::new().await;
    let (mut owner, known) = logged_in(&stage).await;
    let headers = format!("{known}\n{JSON}");
    let mut open = async |minutes: u32| {
        let body = json!({ "minutes": minutes }).to_string();
        owner.request("POST", "/api/phone", &headers, &body).await
    };
    open(24 * 60 + 1).await.is("400 invalid_value at minutes");
    let opened = open(60).await.json();
    let link = opened["links"][0].as_str().expect("a link");
    let (at, link) = link["http://".len()..].split_once("/#").expect("a secret");
    let mut phone = Client::connect(at.parse().expect("an address")).await;
    phone
        .get("/api/status", &known)
        .await
        .is("401 login_required");
    let body = json!({ "link": link }).to_string();
    let key = phone
        .request("POST", "/api/login", JSON, &body)
        .await
        .json();
    let again = phone.request("POST", "/api/login", JSON, &body).await;
    again.is("403 used_link");
    let key = format!(
        "Authorization: Bearer {}",
        key["key"].as_str().expect("a key")
    );
    phone.get("/api/activity", &key).await.is("200");
    let elsewhere = stage.console().await.get("/api/activity", &key).await;
    elsewhere.is("401 login_required");
    for path in ["/api/phone", "/api/phones", "/api/backup"] {
        assert_eq!(phone.get(path, &key).await.status(), 404);
    }
    let ends = r#"{"manage":{"id":1,"minutes":0}}"#;
    let ended = Client::once(stage.at.console, "POST", "/api/phones", &headers, ends);
    ended.await.is("200");
    for path in ["/api/activity", "/api/status", "/metrics", "/api/prompts"] {
        phone
            .get(path, &key)
            .await
            .is("403 chat_only as permission_error");
    }
    phone.get("/console/v1/models", &key).await.is("200");
    // A login does not prove that the browser runs on this computer.
    let backup = Client::once(stage.at.console, "POST", "/api/backup", &headers, "");
    backup.await.is("403 not_local");
    open(0).await.is("200");
    phone.closed().await;
}

fn load_of(model: &str) -> String {
    json!({ "load": { "model": model, "loaded": false } }).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_so_many_requests_of_management_wait_for_the_node_at_once() {
    let (stage, _control) = (Stage::new().await, control::start("held").await);
    let (_, known) = logged_in(&stage).await;
    let (at, mut clients) = (stage.at.console, JoinSet::new());
    for _ in 0..=MANAGEMENT_MAX {
        let headers = format!("{known}\n{JSON}");
        clients.spawn(async move {
            let body = load_of("held");
            Client::once(at, "POST", "/api/actions", &headers, body).await
        });
    }
    let first = clients.join_next().await.expect("a client");
    first.expect("an answer").is("503 service_unavailable");
    HELD.store(false, Ordering::Relaxed);
    while let Some(next) = clients.join_next().await {
        next.expect("an answer").is("409 refused");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_reads_the_steps_of_requests_once_each_and_who_is_connected_to_whom() {
    let stage = Stage::new().await;
    stage.told(CHAT, &script("say A|B|C")).await;
    let (mut client, known) = logged_in(&stage).await;
    let mesh = client.get("/api/mesh", &known).await.json();
    let peer = |n, path| json!({ "node": NodeId([n; 32]).to_string(), "path": path });
    let peers = json!([peer(8, "relayed"), peer(9, "direct")]);
    // Only an active peer shows its connections.
    let active = json!({ "node": NodeId([6; 32]).to_string(), "peers": peers });
    assert_eq!(mesh, json!({ "nodes": [active] }));
    let body = client.get("/api/activity", &known).await.json();
    let steps = body["requests"].as_array().expect("steps");
    let names: Vec<_> = steps.iter().filter_map(|it| it["step"].as_str()).collect();
    let way = "received, routed, computed here, first text, finished";
    assert_eq!(names.join(", "), way, "{body}");
    assert_eq!(steps[0]["text"], "scripted");
    let gateway = body["actors"].as_array().expect("actors").iter();
    let gateway = gateway.clone().find(|it| it["type"] == "HttpGateway");
    let handled = gateway.expect("it runs")["handled"].as_u64();
    assert!(handled > Some(0), "{body}");
    let next = format!("/api/activity?after={}", body["next"]);
    let body = client.get(&next, &known).await.json();
    assert_eq!(body["requests"], json!([]));
    assert_eq!(body["missed"], 0);
    let wrong = client.get("/api/activity?after=x", &known).await;
    assert_eq!(wrong.status(), 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_have_the_names_that_dashboards_know() {
    let stage = Stage::new().await;
    stage.told(CHAT, &script("say A|B|C")).await;
    let response = stage.console().await.get("/metrics", "").await;
    response.is("200");
    for line in [
        "vllm:request_success_total{model_name=\"scripted\",finished_reason=\"stop\"} 1",
        "vllm:generation_tokens_total{model_name=\"scripted\"} 3",
        "llamacpp:tokens_predicted_total 3",
        "vllm:time_to_first_token_seconds_count{model_name=\"scripted\"} 1",
        "vllm:num_requests_waiting 0",
        "# EOF",
    ] {
        let metrics = &response.body;
        assert!(metrics.lines().any(|it| it == line), "{line}\n{metrics}");
    }

    // What the dashboard asks for is registered.
    let dashboard = include_str!("../../../../../docs/grafana.json");
    let dashboard: serde_json::Value = serde_json::from_str(dashboard).expect("JSON");
    let registered = include_str!("../../../api/src/metrics.rs");
    let is_name = |word: &&str| word.starts_with("mesh_") || word.starts_with("vllm:");
    for panel in dashboard["panels"].as_array().expect("panels") {
        for target in panel["targets"].as_array().expect("targets") {
            let asked = target["expr"].as_str().expect("a question");
            let words = asked.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
            let names: Vec<&str> = words.filter(is_name).collect();
            assert!(!names.is_empty(), "{asked}");
            for name in names {
                let name = name.trim_end_matches("_total").trim_end_matches("_bucket");
                assert!(registered.contains(&format!("\"{name}\"")), "{name}");
            }
        }
    }
}

const JSON: &str = "Content-Type: application/json";

const KEY: &str = "0123456789abcdef";

async fn invite(stage: &Stage, valid: Duration) -> SocketAddr {
    let key = ApiKey::new(KEY).expect("a key");
    let port = stage.front.invite(key, valid).await.expect("a port");
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Nobody listens there from some moment on.
async fn closed(at: SocketAddr) {
    let gone = async {
        while TcpStream::connect(at).await.is_ok() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, gone).await.expect("the port closes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guest_with_the_link_chats_and_does_nothing_else() {
    let stage = Stage::with(|config| config.conversations = Some("nowhere".into())).await;
    let at = invite(&stage, Duration::from_secs(60)).await;
    let known = format!("Authorization: Bearer {KEY}");
    let chat = r#"{"model":"builtin","messages":[{"role":"user","content":"say A|B"}]}"#;
    for (method, path, headers, body, status) in [
        ("GET", "/chat", "", "", 200),
        ("GET", "/v1/models", "", "", 401),
        ("GET", "/v1/models", &*known, "", 200),
        ("POST", CHAT, "", chat, 401),
        ("POST", CHAT, &known, chat, 200),
        ("GET", "/api/status", &known, "", 404),
        ("GET", "/metrics", &known, "", 404),
        ("POST", "/v1/embeddings", &known, "{}", 404),
    ] {
        let response = Client::once(at, method, path, headers, body).await;
        assert_eq!(response.status(), status, "{path}: {}", response.body);
    }
    // The node keeps nothing of what a guest says.
    let mut client = Client::connect(at).await;
    let kept = client.get("/chat/conversations", &known).await;
    assert_eq!(kept.body, "{\"conversations\":null}");
    // The key of the link is none of the API's, and a page of another name gets nothing.
    let foreign = format!("{known}\nHost: evil.example");
    let response = client.get("/v1/models", &foreign).await;
    assert_eq!(response.status(), 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_ends_by_itself_by_its_owner_and_by_the_next_one() {
    let stage = Stage::new().await;
    closed(invite(&stage, Duration::from_millis(50)).await).await;
    let first = invite(&stage, Duration::from_secs(60)).await;
    drop(Client::connect(first).await);
    let second = invite(&stage, Duration::from_secs(60)).await;
    closed(first).await;
    drop(Client::connect(second).await);
    assert_eq!(stage.front.dismiss().await, Ok(true));
    closed(second).await;
    assert_eq!(stage.front.dismiss().await, Ok(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_finds_its_conversations_again() {
    let name = format!("mesh-node-http-chats-{}", std::process::id());
    let folder = std::env::temp_dir().join(name);
    let kept = folder.clone();
    let stage = Stage::with(|config| config.conversations = Some(kept)).await;
    let [own, other] = [
        "0123456789abcdef0123456789abcdef",
        "another browser of the same node",
    ];
    let (list, one) = (
        "/chat/conversations",
        "/chat/conversations/00112233445566aa",
    );
    let ask = async |method, path, browser: &str, body: &str| {
        let headers = format!("X-Mesh-Browser: {browser}");
        Client::once(stage.at.api, method, path, &headers, body).await
    };
    let said = r#"{"messages":[{"role":"user","content":"Why?"},
        {"role":"assistant","content":"So.","by":"smol"}]}"#;
    ask("PUT", one, own, said).await.is("200");
    let kept = ask("GET", list, own, "").await.json();
    assert_eq!(kept["conversations"][0]["title"], "Why?", "{kept}");
    let read = ask("GET", one, own, "").await.json();
    assert_eq!(read["messages"][1]["content"], "So.", "{read}");
    let none = ask("GET", list, other, "").await.json();
    assert_eq!(none["conversations"], json!([]));
    regenerate(&stage, one, own, &read).await;
    let edited = ask("GET", one, own, "").await.json();
    assert_eq!(
        [
            &edited["messages"][1]["content"],
            &edited["others"][0]["content"]
        ],
        ["Größer.", "So."]
    );
    for (path, browser, count) in [
        ("/chat/search/GR%C3%96%20so", own, 1),
        ("/chat/search/why%20not", own, 0),
        ("/chat/search/why", other, 0),
        ("/chat/conversations?limit=0", own, 0),
    ] {
        assert_eq!(
            ask("GET", path, browser, "").await.json()["conversations"]
                .as_array()
                .unwrap()
                .len(),
            count,
            "{path}"
        );
    }
    assert_eq!(ask("DELETE", one, other, "").await.json()["deleted"], false);
    for (method, path, browser, body, status) in [
        ("GET", one, other, "", 404),
        ("GET", list, "short", "", 400),
        ("PUT", one, own, "[]", 400),
        ("DELETE", one, own, "", 200),
        ("GET", one, own, "", 404),
    ] {
        let response = ask(method, path, browser, body).await;
        assert_eq!(response.status(), status, "{method} {path}");
    }
    fs::remove_dir_all(folder).expect("its folder");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_reaches_the_node_as_a_typed_command_and_its_error_keeps_its_code() {
    let stage = Stage::new().await;
    let (_client, known) = logged_in(&stage).await;
    let (at, headers) = (stage.at.console, format!("{known}\n{JSON}"));
    let send = |task: serde_json::Value| {
        Client::once(at, "POST", "/api/tasks", &headers, task.to_string())
    };
    let refused = send(json!({ "task": "delete_listed", "model": "--home=x y" })).await;
    refused.is("409 refused");
    assert_eq!(refused.json()["error"]["reason"], "not_deletable");
    let message = refused.json()["error"]["message"].to_string();
    assert!(message.contains("called --home=x y,"), "{message}");
    let long = send(json!({ "task": "delete", "model": "x".repeat(17_000) })).await;
    long.is("409 refused");
    for unknown in [
        json!({ "task": "uninstall" }),
        json!({ "task": "limit", "per_day": 3 }),
    ] {
        assert_eq!(send(unknown).await.status(), 400);
    }
    stage.front.config().ready.set_stopping();
    let failing = json!({ "task": "delete_listed", "model": "a" });
    assert_eq!(send(failing).await.status(), 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_key_is_admitted_while_the_actor_for_access_is_down() {
    let stage = Stage::new().await;
    let (mut client, known) = logged_in(&stage).await;
    client.get("/api/phones", &known).await.is("200");
    let stop = kernel::Effect::Stop(messages::Address::Access, kernel::How::Drain);
    stage
        .system
        .directory()
        .apply(kernel::Source::World, &mut vec![stop]);
    while stage.front.read_access().await.is_ok() {}
    client
        .get("/api/phones", &known)
        .await
        .is("503 unavailable");
    stage.get("/v1/models").await.is("200");
}

/// Adds a second answer to the first question of a chat.
async fn regenerate(stage: &Stage, one: &str, own: &str, read: &serde_json::Value) {
    let (add, json) = (
        format!("{one}/messages"),
        format!("X-Mesh-Browser: {own}\n{JSON}"),
    );
    for (parent, status) in [
        (json!("0".repeat(32)), 409),
        (json!("x"), 400),
        (read["ids"][0].clone(), 200),
    ] {
        let answer = json!({ "role": "assistant", "content": "Größer." });
        let body = json!({ "parent": parent, "messages": [answer] });
        assert_eq!(
            Client::once(stage.at.api, "POST", &add, &json, body.to_string())
                .await
                .status(),
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keys_request_ends_when_the_actor_for_access_stays_down() {
    let stage = Stage::new().await;
    while stage.front.read_access().await.unwrap().keys.is_none() {}
    let (digest, kind) = (
        ApiKey::digest_of("mesh-key-1"),
        messages::lending::KeyKind::Standard,
    );
    let keys = [("editor".into(), messages::access::NamedKey { digest, kind })].into();
    stage
        .system
        .tell(messages::Message::Access(messages::access::Input::Keys(
            keys, None,
        )));
    stage.front.read_access().await.unwrap();
    let headers = "Host: localhost\r\nAuthorization: Bearer mesh-key-1\r\nExpect: 100-continue";
    let mut client = stage
        .send(format!(
            "POST {CHAT} HTTP/1.1\r\n{headers}\r\nContent-Length: 9\r\n\r\n"
        ))
        .await;
    assert_eq!(client.response(true).await.status(), 100);
    let stop = kernel::Effect::Stop(Address::Access, kernel::How::Drain);
    stage
        .system
        .directory()
        .apply(kernel::Source::World, &mut vec![stop]);
    client.response(false).await.is("503 unavailable");
}
