//! Reranking, completions in the middle of code, and Ollama's routes for models.

use super::{Stage, has};
use crate::error::ApiError;
use messages::Prompt;
use messages::request_proxy::{Failure, GaveUp};
use messages::unserved::EngineError;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_come_back_in_the_order_of_their_scores() {
    let stage = Stage::new().await;
    let documents = json!(["say -1.5", { "text": "say 8|.25" }, "say 0"]);
    let mut body = json!({ "model": "scripted", "query": "q", "documents": documents });
    let ranked = stage.post("/v1/rerank", &body).await.json();
    let results = json!([
        { "index": 1, "relevance_score": 8.25 }, { "index": 2 },
        { "index": 0, "relevance_score": -1.5 },
    ]);
    assert!(
        has(
            &ranked,
            &json!({ "results": results, "usage": { "total_tokens": 15 } })
        ),
        "{ranked}"
    );
    (body["top_n"], body["return_documents"]) = (1.into(), true.into());
    let best =
        json!([{ "index": 1, "relevance_score": 8.25, "document": { "text": "say 8|.25" } }]);
    assert_eq!(stage.post("/rerank", &body).await.json()["results"], best);
    let body = json!({ "model": "scripted", "query": "q", "texts": ["say 1", "say 2"] });
    let of_tei = json!([{ "index": 1, "score": 2.0 }, { "index": 0, "score": 1.0 }]);
    assert_eq!(stage.post("/rerank", &body).await.json(), of_tei);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_request_names_its_field() {
    let stage = Stage::new().await;
    for (path, body, param) in [
        ("/v1/rerank", json!({ "documents": ["a"] }), "query"),
        (
            "/v1/rerank",
            json!({ "query": "q", "documents": [] }),
            "documents",
        ),
        (
            "/v1/rerank",
            json!({ "query": "q", "documents": [{ "image": "a" }] }),
            "documents",
        ),
        (
            "/v1/rerank",
            json!({ "query": "q", "documents": vec!["a"; 2_049] }),
            "documents",
        ),
        (
            "/v1/rerank",
            json!({ "model": "", "query": "q", "documents": ["a"] }),
            "model",
        ),
        ("/infill", json!({ "input_prefix": "a" }), "input_suffix"),
        (
            "/infill",
            json!({ "input_extra": [{ "filename": "a" }] }),
            "input_extra",
        ),
        (
            "/infill",
            json!({ "model": "", "input_prefix": "a", "input_suffix": "" }),
            "model",
        ),
    ] {
        let refused = stage.post(path, &body).await.json();
        assert_eq!(refused["error"]["param"], param, "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_route_brings_the_code_around_the_gap_to_the_engine() {
    let mut stage = Stage::new().await;
    let with_suffix =
        json!({ "model": "scripted", "prompt": "a", "suffix": "say gap", "stream": false });
    let infill = json!({ "model": "scripted", "input_prefix": "a", "input_suffix": "say gap" });
    for (path, body, answer) in [
        (
            "/v1/completions",
            &with_suffix,
            json!({ "choices": [{ "text": "gap" }] }),
        ),
        ("/api/generate", &with_suffix, json!({ "response": "gap" })),
        (
            "/infill",
            &infill,
            json!({ "content": "gap", "stop_type": "eos", "tokens_evaluated": 5 }),
        ),
    ] {
        let reply = stage.post(path, body).await.json();
        assert!(has(&reply, &answer), "{path}: {reply}");
        let Prompt::Infill(sent) = stage.next_job().await.prompt else {
            panic!("{path} sends no gap")
        };
        assert_eq!((sent.prefix, sent.suffix), ("a".into(), "say gap".into()));
    }
    let mut streamed = infill;
    (streamed["stream"], streamed["stop"]) = (true.into(), json!(["p"]));
    let body = stage.post("/infill", &streamed).await.body;
    assert!(
        body.contains(r#""content":"ga""#) && body.contains(r#""stopping_word":"p""#),
        "{body}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_of_ollama_may_not_do_is_refused_with_the_command() {
    let stage = Stage::new().await;
    for (path, name, status, command) in [
        (
            "/api/pull",
            "owner/model:Q4_K_M",
            404,
            "`mesh-node pull owner/model:Q4_K_M`",
        ),
        (
            "/api/pull",
            "llama3",
            404,
            "`mesh-node pull OWNER/REPOSITORY`",
        ),
        ("/api/create", "a", 403, "`mesh-node models load"),
        ("/api/copy", "a", 403, "`mesh-node pull"),
    ] {
        let reply = stage
            .post(path, &json!({ "model": "", "name": name }))
            .await;
        assert!(
            reply.status() == status && reply.body.contains(command),
            "{}",
            reply.body
        );
    }
}

#[test]
fn a_client_reads_what_the_engine_said_of_its_failure() {
    let failure = Failure::ProvidersLost {
        attempts: 1,
        why: GaveUp::NoneLeft,
        engine_error: Some(EngineError::new("/srv/models/big.gguf: CUDA out of memory")),
    };
    let error = ApiError::of(&failure, "big", "messages");
    assert_eq!((error.status, error.code), (502, "peer_failed"));
    assert!(!error.message.contains("srv"), "{}", error.message);
    assert!(
        error
            .message
            .ends_with("CUDA out of memory. Choose another model.")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prompt_that_is_refused_as_busy_is_sent_again_once_another_has_its_answer() {
    use messages::ports::gateway::{Command, Resumption};
    use messages::request_proxy::Failure;
    let mut stage = Stage::new().await;
    let body = json!({ "prompt": ["silent", "say b"] });
    let mut client = stage.ask("/v1/completions", &body).await;
    for is_refused in [true, true, false] {
        let request = loop {
            let job = stage.next_job().await;
            if super::probes::said(&job.prompt)[0].1 == "silent" {
                break job.id.request;
            }
        };
        if is_refused {
            let why = Failure::Busy { retry_after_ms: 1 };
            stage.tell(Command::Failed { request, why });
        } else {
            stage.accept(request);
            stage.delta(request, 0, "a");
            stage.finish(request, 1, Resumption::default());
        }
    }
    let reply = client.response(false).await.json();
    let texts = json!({ "choices": [{ "text": "a" }, { "text": "b" }] });
    assert!(has(&reply, &texts), "{reply}");
}
