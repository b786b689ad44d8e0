//! Pictures in the four APIs, recordings in forms, and the limits of large bodies.

use super::client::Response;
use super::{CHAT, Stage, has};
use crate::ask::{Ask, Shape};
use data_encoding::BASE64;
use messages::limits::ATTACHMENTS_MAX;
use messages::{Attachment, Job, MediaKind, Prompt};
use serde_json::{Value, json};

fn part(url: &str) -> Value {
    json!({ "type": "image_url", "image_url": { "url": url } })
}

fn asking(parts: impl IntoIterator<Item = Value>) -> Value {
    let messages = parts
        .into_iter()
        .map(|it| json!({ "role": "user", "content": [it] }));
    json!({ "model": "builtin", "messages": messages.collect::<Vec<_>>() })
}

fn text_of(job: &Job) -> String {
    let Prompt::Chat(messages) = &job.prompt else {
        panic!("no chat")
    };
    let texts = messages
        .iter()
        .map(|it| String::from_utf8_lossy(&it.content.0));
    texts.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_api_brings_its_picture_to_the_engine_in_its_place() {
    let mut stage = Stage::new().await;
    let picture = Attachment::new(MediaKind::Picture, b"\xfb\xffpng"[..].into());
    let (plain, url) = ("+/9wbmc=", "data:image/png;base64,+/9wbmc=");
    let said = |content: Value| json!([{ "role": "user", "content": content }]);
    let block = json!({ "type": "image", "source": { "type": "base64", "data": plain } });
    let result = json!({ "type": "tool_result", "tool_use_id": "c", "content": [block] });
    for (path, mut body) in [
        (CHAT, asking([part(url)])),
        (CHAT, asking([part(" DATA:;base64,-_9w\r\nbmc")])),
        (
            "/v1/responses",
            json!({ "input": said(json!([{ "type": "input_image", "image_url": url }])) }),
        ),
        ("/v1/messages", json!({ "messages": said(json!([block])) })),
        ("/v1/messages", json!({ "messages": said(json!([result])) })),
        (
            "/api/chat",
            json!({ "messages": [{ "role": "user", "images": [plain] }] }),
        ),
        (
            "/api/generate",
            json!({ "prompt": "What?", "images": [plain] }),
        ),
    ] {
        body["model"] = "builtin".into();
        let job = stage.job_of(path, &body).await;
        assert_eq!(
            job.options.media.files[..],
            *std::slice::from_ref(&picture),
            "{body}"
        );
        assert!(text_of(&job).contains(&picture.mark()), "{body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_question_about_a_picture_that_cannot_be_shown_is_refused_with_the_reason() {
    let stage = Stage::new().await;
    for (model, url, why) in [
        (
            "builtin",
            "https://example.org/a.png",
            "does not download pictures",
        ),
        ("builtin", "data:image/png;base64,?", "not in base64"),
        ("scripted", "aGk=", "scripted cannot read pictures"),
    ] {
        let mut body = asking([part(url)]);
        body["model"] = model.into();
        let refused = stage.chat(&body).await;
        assert!(
            refused.status() == 400 && refused.body.contains(why),
            "{}",
            refused.body
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_sees_the_newest_pictures_of_a_long_conversation() {
    let mut stage = Stage::new().await;
    let parts = (0..ATTACHMENTS_MAX as u8 + 2).map(|it| part(&BASE64.encode(&[it])));
    let job = stage.job_of(CHAT, &asking(parts)).await;
    let firsts: Vec<u8> = job.options.media.contents().map(|it| it[0]).collect();
    assert!(firsts.into_iter().eq(2..ATTACHMENTS_MAX as u8 + 2));
    assert!(text_of(&job).starts_with(&Attachment::UNSEEN.repeat(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_share_a_budget_until_their_answers_are_over() {
    let mut stage = Stage::with(|config| {
        (config.limits.body_bytes, config.limits.file_memory) = (10_000, 400_000);
    })
    .await;
    let photo = part(&"AAAA".repeat(20_000));
    let held = asking([photo.clone(), json!({ "type": "text", "text": "hold" })]);
    let (client, _) = stage.asked(&held).await;
    assert_eq!(stage.chat(&asking([photo.clone()])).await.status(), 503);
    drop(client);
    stage.cancelled().await;
    assert_eq!(stage.chat(&asking([photo])).await.status(), 200);
}

async fn transcribe(stage: &Stage, fields: &[(&str, &str)]) -> Response {
    let field = |(name, value): &(&str, &str)| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    let form = fields.iter().map(field).collect::<String>() + "--b--\r\n";
    let request = format!(
        "POST /v1/audio/transcriptions HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\
         Content-Type: multipart/form-data; boundary=b\r\n\r\n{form}",
        form.len()
    );
    stage.send(request).await.response(false).await
}

/// What the engine answers: two segments, and the progress between them.
const SAID: (&str, &str) = (
    "prompt",
    "say 0\t150\t366200\tgerman\t-250\t10\t Eins <b>\n|3000\t3000\t366200\tgerman\t0\t0\t\n\
     366100\t366200\t36|6200\tgerman\t0\t0\t zwei\n|-",
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transcript_comes_in_each_form_of_the_api() {
    let mut stage = Stage::new().await;
    let ask = async |form| {
        let named = [("model", "whisper-1"), ("language", "de-DE")];
        let fields = [("file", "sound"), ("response_format", form), SAID];
        transcribe(&stage, &[&fields[..], &named].concat()).await
    };
    assert_eq!(ask("").await.json()["text"], "Eins <b> zwei");
    let text = ask("text").await;
    assert_eq!(
        text.header("content-type"),
        Some("text/plain; charset=utf-8")
    );
    assert_eq!(text.body, "Eins <b> zwei\n");
    let srt =
        "1\n00:00:00,000 --> 00:00:01,500\nEins <b>\n\n2\n01:01:01,000 --> 01:01:02,000\nzwei\n\n";
    assert_eq!(ask("SRT").await.body, srt);
    let vtt = "WEBVTT\n\n00:00:00.000 --> 00:00:01.500\nEins &lt;b&gt;\n\n01:01:01.000 --> ";
    assert!(ask("vtt").await.body.starts_with(vtt));
    let segments = json!([{ "end": 1.5, "avg_logprob": -0.25 }, { "id": 1, "text": " zwei" }]);
    let verbose = json!({ "language": "german", "duration": 3662.0, "segments": segments });
    assert!(has(&ask("verbose_json").await.json(), &verbose));
    let media = stage.next_job().await.options.media;
    assert_eq!(
        (&*media.language, &media.files[0].bytes()[..]),
        ("de", &b"sound"[..])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_streamed_transcript_shows_its_progress() {
    let stage = Stage::new().await;
    let body = transcribe(&stage, &[("file", "sound"), ("stream", "True"), SAID])
        .await
        .body;
    let events = body.lines().filter_map(|line| line.strip_prefix("data: "));
    let events: Vec<Value> = events.map(|it| serde_json::from_str(it).unwrap()).collect();
    let done = json!({ "type": "transcript.text.done", "text": "Eins <b> zwei" });
    let expected = json!([{ "delta": "Eins <b>" }, { "delta": " zwei" }, done]);
    assert!(has(&events.into(), &expected), "{body}");
    assert!(body.contains(": heard 30 of 3662 s\n"), "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_form_names_its_field() {
    let stage = Stage::new().await;
    for wrong in [
        ("file", ""),
        ("model", "scripted"),
        ("response_format", "xml"),
        ("temperature", "2"),
        ("stream", "perhaps"),
        ("diarize", "perhaps"),
        ("known_speaker_names[]", "Ann"),
    ] {
        let refused = transcribe(&stage, &[("file", "sound"), wrong]).await;
        assert_eq!(
            (refused.status(), &refused.json()["error"]["param"]),
            (400, &json!(wrong.0))
        );
    }
    let refused = stage.post("/v1/audio/transcriptions", &json!({})).await;
    assert!(
        refused.body.contains("multipart/form-data"),
        "{}",
        refused.body
    );
}

#[test]
fn a_chat_is_not_shortened_by_the_picture_of_its_question() {
    let shortened = |messages: Value| {
        let body = json!({ "model": "m", "messages": messages }).to_string();
        let ask = Ask::parse(Shape::OllamaChat, body.as_bytes()).expect("a request");
        ask.shortened((512, 1_000))
            .map(|it| it.options.media.files.len())
    };
    let shown = json!({ "role": "user", "content": "word ".repeat(100), "images": ["aGk="] });
    let answer = json!({ "role": "assistant", "content": "So." });
    assert_eq!(shortened(json!([shown])), None);
    let later = json!([shown, answer, { "role": "user", "content": "And?" }]);
    assert_eq!(shortened(later), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_times_of_words_come_whichever_granularity_is_named_last() {
    let stage = Stage::new().await;
    let said = (
        "prompt",
        "say 0\t150\t150\tnorwegian\t0\t0\t Ja, takk.\t4,10,40 6,60,140\n|-",
    );
    let [word, segment] = ["word", "segment"].map(|it| ("timestamp_granularities[]", it));
    let fields = [
        ("file", "sound"),
        said,
        word,
        segment,
        ("response_format", "verbose_json"),
    ];
    let words = json!([
        { "word": "Ja", "start": 0.1, "end": 0.4 }, { "word": "takk", "start": 0.6, "end": 1.4 },
    ]);
    assert_eq!(transcribe(&stage, &fields).await.json()["words"], words);
    for wrong in [
        ("response_format", "srt"),
        ("timestamp_granularities[]", "letter"),
    ] {
        assert_eq!(
            transcribe(&stage, &[("file", "sound"), word, wrong])
                .await
                .status(),
            400
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn speakers_come_in_each_form() {
    let mut stage = Stage::new().await;
    let said = (
        "prompt",
        "say 0\t100\t400\tenglish\t0\t0\t Hello.\t\t0\n|100\t200\t400\tenglish\t0\t0\t Who?\t\t0\n|\
         250\t400\t400\tenglish\t0\t0\t Me.\t\t1\n|-",
    );
    let ask = async |form, more| {
        let fields = [("file", "sound"), ("response_format", form), said, more];
        transcribe(&stage, &fields).await
    };
    let last = json!({
        "type": "transcript.text.segment", "id": "seg_2", "start": 2.5, "end": 4.0,
        "text": " Me.", "speaker": "B",
    });
    let whole = json!({
        "task": "transcribe", "duration": 4.0, "text": "A: Hello. Who?\nB: Me.",
        "segments": [{ "speaker": "A" }, { "speaker": "A" }, last],
    });
    let model = ("model", "gpt-4o-transcribe-diarize");
    assert!(has(&ask("diarized_json", model).await.json(), &whole));
    let streamed = ask("diarized_json", ("stream", "true")).await.body;
    assert!(streamed.contains(&format!("data: {last}\n")), "{streamed}");
    for (form, expected) in [
        ("srt", "00:00:04,000\nSpeaker B: Me.\n"),
        ("vtt", "00:00:04.000\n<v Speaker B>Me.\n"),
        ("text", "Who?\nB: Me.\n"),
        ("verbose_json", "\"speaker\":\"B\""),
    ] {
        let body = ask(form, ("diarize", "true")).await.body;
        assert!(body.contains(expected), "{body}");
    }
    let kind = stage.next_job().await.options.media.kind();
    assert_eq!(kind, Some(messages::MediaKind::Speakers));
}
