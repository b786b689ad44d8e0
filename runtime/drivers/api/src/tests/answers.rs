//! Answers that are sent whole, options that reach the job and show in the answer, the model list,
//! and the headers of all answers.

use super::client::{Client, Response};
use super::probes::said;
use super::{CHAT, ME, Stage, script};
use crate::config::ApiKey;
use messages::{Output, Prompt, Role, Sampling, Text};
use serde_json::{Value, json};

/// A whole answer without its id and its time, which are checked here.
fn checked(response: &Response, prefix: &str) -> Value {
    let head = &response.head;
    assert_eq!(response.status(), 200, "{}", response.body);
    assert_eq!(head.header("content-type"), Some("application/json"));
    let me = ME.to_string();
    assert_eq!(head.header("x-mesh-served-by"), Some(&*me));
    let took = head.header("openai-processing-ms").expect("a time");
    assert!(took.parse::<u64>().is_ok(), "{took}");
    let mut body = response.json();
    let fields = body.as_object_mut().expect("an object");
    let id = head.header("x-request-id").expect("an id");
    let id = format!("{prefix}-{}-{id}", ME.short());
    assert_eq!(fields.remove("id"), Some(json!(id)));
    let created = fields.remove("created").expect("a time");
    assert!(created.as_u64() > Some(1_700_000_000), "{created}");
    body
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_has_the_shape_of_the_field() {
    let stage = Stage::new().await;
    let response = stage.chat(&script("say Hel|lo, |\u{e4}")).await;
    let expected = json!({
        "object": "chat.completion",
        "model": "scripted",
        "system_fingerprint": "fp_abababababababab",
        "choices": [{
            "index": 0,
            "message": { "role": "assistant", "content": "Hello, \u{e4}", "refusal": null },
            "logprobs": null,
            "finish_reason": "stop",
        }],
        "usage": { "prompt_tokens": 5, "completion_tokens": 3, "total_tokens": 8,
            "prompt_tokens_details": { "cached_tokens": 0 } },
    });
    assert_eq!(checked(&response, "chatcmpl"), expected);
    let body = json!({ "model": "builtin", "prompt": "say a|b|c|d", "max_tokens": 2 });
    let response = stage.post("/v1/completions", &body).await;
    let expected = json!({
        "object": "text_completion",
        "model": "builtin",
        "system_fingerprint": "fp_abababababababab",
        "choices": [{ "index": 0, "text": "ab", "logprobs": null, "finish_reason": "length" }],
        "usage": { "prompt_tokens": 5, "completion_tokens": 2, "total_tokens": 7,
            "prompt_tokens_details": { "cached_tokens": 0 } },
    });
    assert_eq!(checked(&response, "cmpl"), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_asks_is_what_the_worker_is_asked() {
    let mut stage = Stage::new().await;
    let body = json!({
        "messages": [
            { "role": "developer", "content": "be brief" },
            { "role": "assistant", "content": null, "tool_calls": [] },
            { "role": "user", "content": [
                { "type": "text", "text": "say " }, { "type": "text", "text": "x" },
            ]},
        ],
        "temperature": 0.25, "top_p": 0.5, "seed": -2, "max_tokens": 3,
        "max_completion_tokens": 9,
    });
    let job = stage.job_of(CHAT, &body).await;
    let expected = Sampling {
        temperature_e6: 250_000,
        top_p_e6: 500_000,
        seed: u64::MAX - 1,
    };
    assert_eq!(job.sampling, expected);
    assert_eq!(job.max_tokens, Some(9));
    let expected = [
        (Role::System, "be brief"),
        (Role::Assistant, ""),
        (Role::User, "say \nx"),
    ];
    let expected = expected.map(|(role, text)| (role, text.to_owned()));
    assert_eq!(said(&job.prompt), expected);

    let body = json!({ "prompt": ["say y"] });
    let job = stage.job_of("/v1/completions", &body).await;
    assert_eq!(job.prompt, Prompt::Raw("say y".into()));
    assert_eq!(job.max_tokens, Some(16));
    assert_eq!(job.sampling.temperature_e6, 800_000);
    assert_eq!(job.sampling.top_p_e6, 950_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_keys_are_two_tenants() {
    let mut tenants = Vec::new();
    for key in [None, Some("one"), Some("two")] {
        let api_key = key.map(|key| ApiKey::new(key).expect("a key"));
        let mut stage = Stage::with(|config| config.api_key = api_key).await;
        let headers = format!("x-api-key: {}", key.unwrap_or("ignored"));
        let body = script("say x").to_string();
        let response = Client::once(stage.at.api, "POST", CHAT, &headers, body).await;
        response.is("200");
        tenants.push(stage.next_job().await.tenant);
    }
    assert!(tenants[0] != tenants[1] && tenants[1] != tenants[2] && tenants[0] != tenants[2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_model_list_comes_from_memory_and_each_model_by_name_and_digest() {
    let stage = Stage::new().await;
    let list = stage.get("/v1/models").await.json();
    assert_eq!(list["object"], "list");
    let models = list["data"].as_array().expect("a list");
    let ids: Vec<&Value> = models.iter().map(|model| &model["id"]).collect();
    assert_eq!(ids, ["builtin", "org/quant", "scripted"]);
    let digest = models[0]["mesh"]["digest"].as_str().expect("a digest");
    for (path, at) in [
        ("builtin", 0),
        (digest, 0),
        ("org/quant", 1),
        ("org%2Fquant", 1),
    ] {
        let one = stage.get(&format!("/v1/models/{path}")).await;
        assert_eq!((one.status(), &one.json()), (200, &models[at]));
    }
    for path in ["none", "%", "%zz", "%ff"] {
        let missing = stage.get(&format!("/v1/models/{path}")).await;
        missing.is("404 model_not_found at model");
    }
    assert_eq!(stage.get("/v1/models/").await.json(), list);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clients_request_id_is_echoed_where_it_is_one() {
    let stage = Stage::new().await;
    let mut client = stage.client().await;
    let long = "x".repeat(129);
    for (given, echoed) in [("abc-1", true), (long.as_str(), false), ("a b", false)] {
        let response = client
            .get("/health", &format!("x-request-id: {given}"))
            .await;
        assert_eq!(response.header("x-request-id") == Some(given), echoed);
    }
}

const TEXT: &str = "/v1/completions";
/// Two tokens, "a" and "b", the first one with another that was likely.
const SCORES: &str = "say YQ==:-0.50000 Yg==:-1.00000\n|Yg==:-0.25000\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_answers_come_in_one_each_with_a_seed_of_its_own() {
    let mut stage = Stage::new().await;
    let mut body = script("say a|b");
    (body["n"], body["seed"]) = (json!(3), json!(7));
    for stream in [false, true] {
        if stream {
            body["stream"] = json!(true);
            body["stream_options"] = json!({ "include_usage": true });
        }
        let response = stage.chat(&body).await;
        assert_eq!(response.answers(), ["ab"; 3]);
        let mut seeds = Vec::new();
        for _ in 0..3 {
            seeds.push(stage.next_job().await.sampling.seed);
        }
        seeds.sort_unstable();
        assert_eq!(seeds, [7, 8, 9]);
        for (part, count) in [
            ("\"finish_reason\":\"stop\"", 3),
            ("\"completion_tokens\":6", 1),
            ("data: [DONE]", usize::from(stream)),
        ] {
            assert_eq!(response.body.matches(part).count(), count, "{part}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_learn_how_likely_tokens_were() {
    let mut stage = Stage::new().await;
    let mut body = script(SCORES);
    body["logprobs"] = json!(true);
    body["top_logprobs"] = json!(2);
    let tokens = json!([
        { "token": "a", "logprob": -0.5, "top_logprobs": [{ "token": "b" }] }, { "bytes": [98] },
    ]);
    let chat = json!({ "message": { "content": "ab" }, "logprobs": { "content": tokens } });
    let text = json!({ "text": "ab", "logprobs": { "text_offset": [0, 1] } });
    let texts = json!({ "prompt": SCORES, "logprobs": 1, "max_tokens": 9 });
    let table = json!([
        [CHAT, body, { "choices": [chat] }],
        [TEXT, texts, { "choices": [text] }],
    ]);
    stage.answers(&table).await;
    assert_eq!(stage.next_job().await.options.output, Output::Scores(2));
    body["stream"] = json!(true);
    let response = stage.chat(&body).await;
    assert_eq!(response.said(), "ab");
    let chunks = response.chunks();
    let scored = chunks.iter().filter_map(|chunk| {
        let scored = chunk.pointer("/choices/0/logprobs/content")?;
        scored.as_array()
    });
    assert_eq!(scored.flatten().count(), 2);
    let both = json!({ "prompt": "say YQ==:-1\n|Yg==:-1\n", "logprobs": 1, "stop": "b" });
    let stopped = &stage.told(TEXT, &both).await["choices"][0];
    assert_eq!(
        (&stopped["text"], &stopped["logprobs"]["tokens"]),
        (&json!("a"), &json!(["a"]))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn texts_become_vectors_in_the_words_of_each_api() {
    const PATH: &str = "/v1/embeddings";
    let mut stage = Stage::new().await;
    // 0.5 and -2, little endian.
    let text = "say AAAA|PwAAAMA=";
    let (body, one) = (json!({ "input": [text, text] }), json!([0.5, -2.0]));
    stage.told(PATH, &body).await;
    let job = stage.next_job().await;
    assert_eq!(job.options.output, Output::Embedding);
    assert_eq!(job.prompt, Prompt::Raw(Text::from(text)));
    let in_base64 = json!({ "input": text, "encoding_format": "base64" });
    let short = json!({ "input": text, "dimensions": 1 });
    let table = json!([
        [PATH, body, { "object": "list", "data": [{}, { "index": 1, "embedding": one }] }],
        [PATH, in_base64, { "data": [{ "embedding": "AAAAPwAAAMA=" }] }],
        [PATH, short, { "data": [{ "embedding": [1.0] }] }],
        ["/api/embed", body, { "embeddings": [one, one] }],
        ["/api/embeddings", { "prompt": text }, { "embedding": one }],
    ]);
    stage.answers(&table).await;
    // More texts than are sent on at once stay in their order.
    let mut many = [text; 40];
    many[33] = "say AACAPw==";
    let answer = stage.told(PATH, &json!({ "input": &many[..] })).await;
    assert_eq!(answer["data"].as_array().map(Vec::len), Some(40));
    assert_eq!(answer["data"][33]["embedding"], json!([1.0]));
    assert_eq!(answer["data"][39]["index"], 39);
    for (body, status, hint) in [
        (json!({ "input": [[1, 2]] }), 400, "check_embedding"),
        (json!({ "input": [1, 2] }), 400, "check_embedding"),
        (json!({ "input": [] }), 400, "array of at most"),
        (json!({ "input": 5 }), 400, "array of at most"),
        (json!({ "input": text, "dimensions": 3 }), 400, "at most 2,"),
        (json!({ "input": "say what" }), 500, "internal_error"),
    ] {
        let response = stage.post(PATH, &body).await;
        assert_eq!(response.status(), status, "{body}");
        assert!(response.body.contains(hint), "{}", response.body);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn texts_and_chats_become_tokens() {
    let mut stage = Stage::new().await;
    let text = "say 12\n|7\n";
    for body in [
        json!({ "prompt": text }),
        json!({ "content": text }),
        script(text),
    ] {
        let answer = stage.told("/tokenize", &body).await;
        assert_eq!(answer["tokens"], json!([12, 7]));
        assert_eq!(answer["count"], 2);
        assert!(answer["max_model_len"].as_u64() > Some(0));
        assert_eq!(stage.next_job().await.options.output, Output::Tokens);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_text_of_a_completion_has_an_answer() {
    let stage = Stage::new().await;
    let mut body = json!({ "prompt": ["say a", "say b", "say c"] });
    let choice = |at, text| json!({ "index": at, "text": text });
    let choices = [choice(0, "a"), choice(1, "b"), choice(2, "c")];
    // Each prompt has five tokens.
    let answer = json!({ "choices": choices, "usage": { "prompt_tokens": 15 } });
    stage.answers(&json!([[TEXT, body, answer]])).await;
    body["stream"] = json!(true);
    let streamed = stage.post(TEXT, &body).await;
    assert_eq!(streamed.answers(), ["a", "b", "c"]);
    body["n"] = json!(2);
    assert_eq!(stage.post(TEXT, &body).await.status(), 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_settings_and_a_cut_show_in_the_words_of_each_api() {
    let stage = Stage::new().await;
    let settings = json!({ "temperature": 0.5, "metadata": { "a": "b" }, "tool_choice": "none" });
    let mut cut = settings.clone();
    (cut["input"], cut["max_output_tokens"]) = (json!("say a|b|c"), json!(2));
    let mut body = script("known 3 a|b");
    body["input"] = json!("known 3 a|b");
    let mut two = body.clone();
    two["n"] = json!(2);
    let cached = json!({ "cached_tokens": 3 });
    let usage = json!({ "prompt_tokens": 5, "total_tokens": 7, "prompt_tokens_details": cached });
    let table = json!([
        [CHAT, body, { "usage": usage }],
        [CHAT, two, { "usage": { "prompt_tokens_details": cached } }],
        ["/v1/messages", body, { "usage": { "input_tokens": 2, "cache_read_input_tokens": 3 } }],
        ["/v1/responses", body, { "usage": { "input_tokens_details": cached } }],
        ["/v1/responses", cut, settings],
        ["/v1/responses", cut, { "status": "incomplete", "output": [{ "status": "incomplete" }] }],
    ]);
    stage.answers(&table).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_says_which_stop_ended_it() {
    let stage = Stage::new().await;
    let mut body = script("say a |b |c");
    for (stops, text, reason, stop) in [
        (json!(["d", "b"]), "a ", "stop_sequence", json!("b")),
        (json!(["d"]), "a b c", "end_turn", Value::Null),
    ] {
        body["stop_sequences"] = stops;
        body["stream"] = json!(false);
        let message = stage.told("/v1/messages", &body).await;
        assert_eq!(message["content"][0]["text"], text);
        assert_eq!(message["stop_reason"], reason);
        assert_eq!(message["stop_sequence"], stop);
        body["stream"] = json!(true);
        let events = stage.post("/v1/messages", &body).await.body;
        let end = json!({ "stop_reason": reason, "stop_sequence": stop });
        assert!(events.contains(&format!("\"delta\":{end}")), "{events}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_may_name_the_computer_that_answers_or_exclude_it() {
    let stage = Stage::new().await;
    let me = ME.short();
    for (wish, status, why) in [
        (me.clone(), 200, ""),
        (
            format!("not {me}"),
            400,
            "The chosen computer does not offer",
        ),
        (
            "no computer!".to_owned(),
            400,
            "the header x-mesh-node does not name a computer",
        ),
        (
            format!("{me}\r\nx-mesh-node: not {me}"),
            400,
            "the header x-mesh-node does not name a computer",
        ),
    ] {
        let headers = format!("Content-Type: application/json\nx-mesh-node: {wish}");
        let body = script("say Hello").to_string();
        let response = Client::once(stage.at.api, "POST", CHAT, &headers, body).await;
        assert_eq!(response.status(), status, "{wish}: {}", response.body);
        assert!(response.body.contains(why), "{}", response.body);
    }
}
