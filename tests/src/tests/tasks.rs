//! Reranking and completion in the middle of code, with real files at another node than the one
//! that is asked.

use super::real::file;
use crate::{Folder, Node, ask, json_of, post, stream, ticket, until};
use serde_json::{Value, json};

fn provider(client: &Node, model: &str) -> Node {
    let model = file(model);
    let model = model.to_str().expect("a path");
    let flags = [
        "--join",
        &ticket(client),
        "--model",
        model,
        "--threads",
        "1",
    ];
    let node = Node::serve(&Folder::new(), &flags);
    node.wait_for("a loaded model", |it| it["models"][0]["loaded"] == true);
    client.wait_for("the peer's model", |status| {
        let mut peers = status["peers"].as_array().into_iter().flatten();
        peers.any(|it| it["node"] == *node.id && it["models"][0].is_string())
    });
    node
}

fn answer(node: &Node, path: &str, body: &Value) -> Value {
    let reply = post(&node.api, path, &body.to_string());
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

fn prompt_tokens_used(node: &Node) -> Value {
    json_of(node, &["usage", "--by", "model"])["usage"][0]["prompt_tokens"].take()
}

const QUERY: &str = "How many people live in Berlin?";
const DOCUMENTS: [&str; 2] = [
    "Berlin is well known for its museums.",
    "Berlin had a population of 3,520,031 registered inhabitants in an area of 891.82 square \
     kilometers.",
];

#[test]
fn documents_get_the_publishers_scores_and_are_counted() {
    let client = Node::serve(&Folder::new(), &[]);
    let server = provider(&client, "tasks/reranker.gguf");
    client.wait_for_model("reranker", true);
    let ranked = answer(
        &client,
        "/v1/rerank",
        &json!({ "query": QUERY, "documents": DOCUMENTS }),
    );
    // From the model's card.
    for (at, (index, score)) in [(1, 8.607), (0, -4.320)].into_iter().enumerate() {
        let result = &ranked["results"][at];
        let distance = result["relevance_score"].as_f64().expect("a score") - score;
        assert!(
            result["index"] == index && distance.abs() < 0.01,
            "{ranked}"
        );
    }
    until("the provider has counted the tokens", || {
        prompt_tokens_used(&server) == ranked["usage"]["prompt_tokens"]
    });
    let chat = json!({ "model": "reranker", "messages": [{ "role": "user", "content": "Hi" }] });
    let refused = post(&client.api, crate::CHAT, &chat.to_string());
    assert!(
        refused.status == 400 && refused.text().contains("rerank"),
        "{}",
        refused.text()
    );
}

#[test]
fn a_ranking_survives_its_server() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut providers = [(); 2].map(|()| provider(&client, "tasks/reranker.gguf"));
    client.wait_for_model("reranker", true);
    let documents = DOCUMENTS.map(|it| it.repeat(2));
    let documents: Vec<_> = documents.iter().cycle().take(60).collect();
    let body = json!({ "query": QUERY, "documents": documents });
    let reply = ask(&client.api, "/v1/rerank", &body.to_string());
    providers[0].wait_for("a first score", |it| it["devices"][0]["finished"] != 0);
    providers[0].kill();
    let ranked = reply().json();
    let results = ranked["results"]
        .as_array()
        .unwrap_or_else(|| panic!("{ranked}"));
    let is_relevant = results
        .iter()
        .map(|it| it["index"].as_u64().expect("an index") % 2 == 1);
    assert_eq!(
        is_relevant.collect::<Vec<_>>(),
        [[true; 30], [false; 30]].concat()
    );
}

#[test]
fn a_gap_is_filled_by_a_model_that_has_the_tokens_for_it() {
    let client = Node::serve(&Folder::new(), &[]);
    let [server, _plain] = ["tasks/infill.gguf", "plain.gguf"].map(|it| provider(&client, it));
    client.wait_for_model("infill", true);
    client.wait_for_model("plain", true);
    let (before, after) = ("def add(a, b):\n", "\nprint(add(1, 2))");
    let gap = json!({ "input_prefix": before, "input_suffix": after, "temperature": 0 });
    let filled = answer(&client, "/infill", &gap);
    assert_eq!(
        (&filled["content"], &filled["model"]),
        (&json!(" Hello there"), &json!("infill"))
    );
    until("the provider has counted the tokens", || {
        prompt_tokens_used(&server) == filled["tokens_evaluated"]
    });
    let mut body = json!({
        "model": "infill", "prompt": before, "suffix": after, "temperature": 0, "stream": false,
    });
    for (path, count) in [
        ("/v1/completions", "/usage/prompt_tokens"),
        ("/api/generate", "/prompt_eval_count"),
    ] {
        let reply = answer(&client, path, &body);
        assert_eq!(
            reply.pointer(count),
            filled.get("tokens_evaluated"),
            "{reply}"
        );
    }
    body["model"] = "plain".into();
    let refused = post(&client.api, "/v1/completions", &body.to_string());
    assert!(
        refused.status == 400 && refused.text().contains("infills"),
        "{}",
        refused.text()
    );
}

#[test]
fn a_completion_in_the_middle_survives_its_server_word_for_word() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut providers = [(); 2].map(|()| provider(&client, "tasks/infill.gguf"));
    client.wait_for_model("infill", true);
    // Token 2 would end the answer after two words.
    let body = json!({
        "model": "infill", "prompt": "a = [", "suffix": "]", "temperature": 0, "stream": true,
        "logit_bias": { "2": -100 }, "max_tokens": 400,
    });
    let ask = || stream(&client.api, "/v1/completions", &body.to_string());
    let mut whole = ask();
    whole.read_all();
    assert!(whole.deltas > 1, "{:?}", whole.errors);
    let mut answer = ask();
    let served = usize::from(answer.header("x-mesh-served-by") == Some(&*providers[1].id));
    answer.read_deltas(1);
    providers[served].kill();
    answer.read_all();
    assert_eq!((answer.text, answer.errors), (whole.text, Vec::new()));
}
