//! Pictures, speech and documents, with SmolVLM and Whisper at other nodes than the one that is
//! asked.

use super::real::file;
use crate::{
    CHAT, Folder, Node, get, post, stream, ticket, transcribe, transcribe_streamed, upload,
};
use data_encoding::BASE64;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

pub(super) fn sample(name: &str) -> Vec<u8> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["samples", "../runtime/engine/media/samples"].into_iter();
    let mut files = folders.map(|folder| fs::read(root.join(folder).join(name)));
    files.find_map(Result::ok).expect("a sample")
}

fn provider(client: &Node, model: &Path, more: &[&str]) -> Node {
    let named = [
        "--join",
        &ticket(client),
        "--model",
        model.to_str().expect("a path"),
    ];
    Node::serve(&Folder::new(), &[&named, more].concat())
}

/// Waits until these peers have their model in memory, and have told the client of it.
pub(super) fn wait_until_loaded<'a>(client: &Node, providers: impl IntoIterator<Item = &'a Node>) {
    for provider in providers {
        provider.wait_for("a loaded model", |it| it["models"][0]["loaded"] == true);
        client.wait_for("the peer's model", |status| {
            let mut peers = status["peers"].as_array().into_iter().flatten();
            peers.any(|it| it["node"] == *provider.id && it["models"][0].is_string())
        });
    }
}

fn showing(picture: &[u8], question: &str) -> Value {
    let url = format!("data:image/png;base64,{}", BASE64.encode(picture));
    let picture = json!({ "type": "image_url", "image_url": { "url": url } });
    json!({ "role": "user", "content": [picture, { "type": "text", "text": question }] })
}

fn chat(messages: &[Value], tokens: u32, is_streamed: bool) -> String {
    let body = json!({
        "model": "smolvlm", "messages": messages, "temperature": 0, "max_tokens": tokens,
        "stream": is_streamed,
    });
    body.to_string()
}

#[test]
fn a_picture_is_read_once_by_the_node_that_has_the_projector() {
    let (client, alone) = (Node::serve(&Folder::new(), &[]), Folder::new());
    let model = file("media/quick/smolvlm.gguf");
    fs::copy(&model, alone.path().join("smolvlm.gguf")).expect("a copy");
    let blind = provider(&client, &alone.path().join("smolvlm.gguf"), &[]);
    wait_until_loaded(&client, [&blind]);
    client.wait_for_model("smolvlm", true);
    let question = showing(&sample("stop.png"), "What word is written here?");
    let ask = |messages: &[Value]| post(&client.api, CHAT, &chat(messages, 12, false));
    assert!(
        ask(std::slice::from_ref(&question))
            .text()
            .contains("cannot read pictures")
    );

    let seeing = provider(&client, &model, &[]);
    wait_until_loaded(&client, [&seeing]);
    client.wait_for("sight in the list", |_| {
        get(&client.api, "/v1/models").json()["data"][0]["mesh"]["inputs"]
            == json!(["text", "image"])
    });
    let answer = |messages: &[Value]| {
        let reply = ask(messages);
        assert_eq!(
            reply.header("x-mesh-served-by"),
            Some(&*seeing.id),
            "{}",
            reply.text()
        );
        let reply = reply.json();
        let cached = reply["usage"]["prompt_tokens_details"]["cached_tokens"].as_u64();
        (reply["choices"][0]["message"].clone(), cached.unwrap_or(0))
    };
    let says = |said: &Value, word: &str| said.to_string().to_lowercase().contains(word);
    let (said, _) = answer(std::slice::from_ref(&question));
    assert!(says(&said, "stop"), "{said}");
    let next = json!({ "role": "user", "content": "Which colour has it?" });
    let (_, cached) = answer(&[question, said, next.clone()]);
    assert!(cached > 64, "{cached}");
    // The same words about another picture share nothing behind its beginning.
    let (said, cached) = answer(&[showing(&sample("open.png"), "What word is written here?")]);
    assert!(says(&said, "open") && cached < 64, "{said}, {cached}");

    let damaged = showing(&sample("stop.png")[..100], "What is this?");
    let refused = ask(std::slice::from_ref(&damaged));
    assert!(
        refused.status == 400 && refused.text().contains("damaged"),
        "{}",
        refused.text()
    );
    assert_eq!(ask(&[damaged, next]).status, 200);
}

#[test]
fn an_answer_about_a_picture_survives_its_server_word_for_word() {
    let client = Node::serve(&Folder::new(), &[]);
    let (model, exact) = (
        file("media/quick/smolvlm.gguf"),
        ["--exact", "--parallel", "1"],
    );
    let mut providers = [(); 2].map(|()| provider(&client, &model, &exact));
    wait_until_loaded(&client, &providers);
    client.wait_for_model("smolvlm", true);
    let question = showing(&sample("phone.heic"), "Describe this image in detail.");
    let body = chat(&[question], 40, true);
    let mut whole = stream(&client.api, CHAT, &body);
    whole.read_all();
    assert!(
        whole.text.contains("red") && whole.deltas > 20,
        "{}",
        whole.text
    );
    let mut answer = stream(&client.api, CHAT, &body);
    let by = answer.header("x-mesh-served-by").expect("a name");
    let served = usize::from(providers[1].id == by);
    answer.read_deltas(2);
    providers[served].kill();
    answer.read_all();
    assert_eq!((answer.text, answer.errors), (whole.text, Vec::new()));
    providers[1 - served].wait_for("the answer's end", |status| {
        status["devices"][0]["finished"] != 0
    });
}

#[test]
fn a_spoken_minute_comes_back_as_subtitles_although_its_server_dies() {
    let (client, minute) = (Node::serve(&Folder::new(), &[]), sample("minute.opus"));
    assert!(
        transcribe(&client.api, &minute, &[])
            .text()
            .contains("No connected computer")
    );
    let mut providers = [(); 2].map(|()| provider(&client, &file("media/ggml-tiny.bin"), &[]));
    wait_until_loaded(&client, &providers);
    client.wait_for_model("whisper-tiny", true);
    let fields = [("model", "whisper-1"), ("response_format", "srt")];
    let mut answer = transcribe_streamed(&client.api, &minute, &fields);
    let by = answer.header("x-mesh-served-by").expect("a name");
    let served = usize::from(providers[1].id == by);
    answer.read_deltas(1);
    providers[served].kill();
    answer.read_all();
    assert_eq!(answer.errors, Vec::<String>::new());
    let text = answer.text.to_lowercase();
    assert!(text.starts_with("1\n00:00:00,000 --> 00:00:"), "{text}");
    for word in ["morning", "hospital", "mountains", "tired", "listening"] {
        assert_eq!(text.matches(word).count(), 1, "{word}: {text}");
    }
    providers[1 - served].wait_for("the answer's end", |status| {
        status["devices"][0]["finished"] == 1
    });

    let refused = transcribe(&client.api, b"no sound at all", &[]);
    assert!(
        refused.status == 400 && refused.text().contains("not WAV"),
        "{}",
        refused.text()
    );
    let body =
        json!({ "model": "whisper-tiny", "messages": [{ "role": "user", "content": "Hi" }] });
    assert!(
        post(&client.api, CHAT, &body.to_string())
            .text()
            .contains("only transcribes speech")
    );
}

#[test]
fn the_words_of_a_joined_recording_come_with_their_times() {
    let client = Node::serve(&Folder::new(), &[]);
    let server = provider(&client, &file("media/ggml-tiny.bin"), &[]);
    wait_until_loaded(&client, [&server]);
    client.wait_for_model("whisper-tiny", true);
    let fields = [
        ("response_format", "verbose_json"),
        ("timestamp_granularities[]", "word"),
        ("language", "en_US.UTF-8"),
    ];
    let heard = transcribe(&client.api, &sample("joined.mp3"), &fields).json();
    let words = heard["words"]
        .as_array()
        .unwrap_or_else(|| panic!("{heard}"));
    // The word that ends each of the two files of three seconds, and its middle.
    for (word, seconds) in [("morning", 0.65), ("listening", 4.45)] {
        let timed = words.iter().find(|it| it["word"] == word);
        let times = ["start", "end"].map(|it| timed?[it].as_f64());
        let [Some(start), Some(end)] = times else {
            panic!("{word}: {heard}")
        };
        assert!(
            (start.midpoint(end) - seconds).abs() < 0.5,
            "{word}: {heard}"
        );
    }
    let norwegian = [("language", "nb"), ("response_format", "verbose_json")];
    let heard = transcribe(&client.api, &sample("joined.mp3"), &norwegian).json();
    assert_eq!(heard["language"], "norwegian", "{heard}");
}

#[test]
fn a_node_without_a_model_turns_documents_into_text() {
    let node = Node::serve(&Folder::new(), &[]);
    for name in ["letter.pdf", "letter.docx"] {
        let reply = upload(&node.api, "/chat/documents", &sample(name));
        assert!(
            reply.text().contains("under the blue pot"),
            "{}",
            reply.text()
        );
    }
    let long = upload(&node.api, "/chat/documents", &b"word ".repeat(1 << 20));
    assert_eq!(
        long.json()["left_out"],
        json!(["the last 40 % of its text"])
    );
    assert_eq!(
        upload(&node.api, "/chat/documents", &sample("stop.png")).status,
        400
    );
}

/// A failed allocation aborts the reader's process, which no guard against panics can catch.
#[test]
fn a_document_that_asks_for_gigabytes_is_refused() {
    let node = Node::serve(&Folder::new(), &[]);
    // Each of the five filters repeats the first two bytes 64 times, which makes 2 GiB.
    let file = b"%PDF-1.5
1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
2 0 obj << /Type /Pages /Count 1 /Kids [3 0 R] >> endobj
3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 595 842] /Contents 4 0 R >> endobj
4 0 obj << /Length 11 /Filter [/RL /RL /RL /RL /RL] >>
stream
\x81\x81\x06\x04\x02\x00\x80\x80\x80\x80\x80
endstream
endobj
trailer << /Root 1 0 R >>";
    let reply = std::thread::scope(|scope| {
        let api = &node.api;
        let uploading = scope.spawn(move || upload(api, "/chat/documents", file));
        // On a busy machine the time limit may end the reader first, with the same message.
        #[cfg(target_os = "linux")]
        crate::until("the reader is limited to 2 GiB", || {
            super::builtin::children(&node).iter().any(|pid| {
                let limits = fs::read_to_string(format!("/proc/{pid}/limits")).unwrap_or_default();
                (limits.lines())
                    .any(|it| it.starts_with("Max data size") && it.contains(" 2147483648 "))
            })
        });
        uploading.join().unwrap()
    });
    assert_eq!(reply.status, 400);
    assert!(reply.text().contains("memory"), "{}", reply.text());
    let whole = sample("more/margins.doc");
    assert_eq!(upload(&node.api, "/chat/documents", &whole).status, 200);
}

#[test]
fn a_split_model_sees() {
    let helper = Node::serve(&Folder::new(), &[]);
    crate::out(&helper, &["lend-memory", "4GiB"]);
    let model = file("media/quick/smolvlm.gguf");
    let owner = provider(
        &helper,
        &model,
        &["--with", &helper.id, "--context", "2048"],
    );
    wait_until_loaded(&helper, [&owner]);
    assert!(crate::out(&owner, &["status"]).contains(" layers on "));
    let question = showing(&sample("stop.png"), "What word is written here?");
    let answer = post(&owner.api, CHAT, &chat(&[question], 12, false)).json();
    let text = answer["choices"][0]["message"]["content"].as_str();
    assert!(
        text.is_some_and(|it| it.to_lowercase().contains("stop")),
        "{answer}"
    );
}
