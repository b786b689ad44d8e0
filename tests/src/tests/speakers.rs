//! Who speaks when, with Whisper and the speaker model at other nodes than the one that is asked.

use super::media::{sample, wait_until_loaded};
use super::real::file;
use crate::{Folder, Node, get, out, ticket, transcribe, transcribe_streamed};
use serde_json::Value;
use std::fs;
use std::path::Path;

const WHEEL: &str = "Resemblyzer-0.1.4-py3-none-any.whl";
const DIARIZED: [(&str, &str); 2] = [
    ("model", "gpt-4o-transcribe-diarize"),
    ("response_format", "diarized_json"),
];

fn provider(client: &Node, home: &Folder) -> Node {
    let model = file("media/ggml-tiny.bin");
    let model = model.to_str().expect("a path");
    Node::serve(home, &["--join", &ticket(client), "--model", model])
}

fn put_model(home: &Path, content: &[u8]) {
    fs::create_dir_all(home.join("models")).expect("a folder");
    fs::write(home.join("models").join(WHEEL), content).expect("a file");
}

fn speaker_model() -> Vec<u8> {
    fs::read(file(&format!("speakers/{WHEEL}"))).expect("the speaker model")
}

/// Checks segments, whose times are in seconds, against who really speaks in `talk.opus`.
fn assert_speakers(segments: &[(f64, f64, String)]) {
    let truth: Vec<(u32, u32, String)> = serde_json::from_slice(&sample("talk.json")).unwrap();
    let (mut all, mut right) = (0, 0);
    for (start, end, voice) in &truth {
        // The first three turns introduce the three voices.
        let label = ["A", "B", "C"][truth.iter().position(|it| it.2 == *voice).unwrap()];
        for time in (*start..*end).map(|it| f64::from(it) / 100.0) {
            let found = segments.iter().find(|it| (it.0..it.1).contains(&time));
            all += 1;
            right += u32::from(found.is_some_and(|it| it.2 == label));
        }
    }
    assert!(right * 100 >= all * 85, "{right} of {all}: {segments:?}");
    assert!(segments.iter().all(|it| *it.2 <= *"C"), "{segments:?}");
}

#[test]
fn the_speaker_model_computes_the_vector_that_its_makers_code_does() {
    let encoder = voices::Encoder::read(std::io::Cursor::new(speaker_model())).unwrap();
    // The buzz of `voice.py`.
    let buzz = (0..25_600).map(|at| f64::from(at) / 16e3).map(|time| {
        let saw = (time * 40.0f64.mul_add(time, 110.0)).fract() - 0.5;
        (saw * (7.0 * time).sin().abs() / 4.0) as f32
    });
    let found = encoder.voice_of(&Vec::from_iter(buzz));
    let expected: Vec<f32> = serde_json::from_slice(&sample("voice.json")).unwrap();
    assert_eq!(found.len(), expected.len());
    for (found, expected) in found.iter().zip(expected) {
        assert!((found - expected).abs() < 1e-3, "{found}, not {expected}");
    }
}

#[test]
fn a_talk_of_three_has_its_speakers_once_the_model_is_there() {
    let (client, home) = (Node::serve(&Folder::new(), &[]), Folder::new());
    let (server, talk) = (provider(&client, &home), sample("talk.opus"));
    wait_until_loaded(&client, [&server]);
    client.wait_for_model("whisper-tiny", true);
    let refused = transcribe(&client.api, &talk, &DIARIZED);
    assert_eq!(refused.status, 400);
    assert!(refused.text().contains("mesh-node pull speakers"));

    put_model(home.path(), &speaker_model());
    assert!(out(&server, &["pull", "speakers"]).contains("can now tell speakers apart"));
    server.wait_for("the speaker model", |it| {
        it["devices"].to_string().contains("tells speakers apart")
    });
    client.wait_for("diarization in the list", |_| {
        get(&client.api, "/v1/models").json()["data"][0]["mesh"]["diarize"] == true
    });
    let answer = transcribe(&client.api, &talk, &DIARIZED).json();
    let segment = |it: &Value| {
        let speaker = it["speaker"].as_str()?.to_owned();
        Some((it["start"].as_f64()?, it["end"].as_f64()?, speaker))
    };
    let segments = answer["segments"].as_array().into_iter().flatten();
    assert_speakers(&Vec::from_iter(segments.filter_map(segment)));
    assert!(answer["text"].as_str().unwrap().contains("\nC: "));
}

#[test]
fn speakers_keep_their_labels_when_their_server_dies() {
    let client = Node::serve(&Folder::new(), &[]);
    let model = speaker_model();
    // The third one has a damaged file, and must not be asked.
    let mut providers = [&model[..], &model, &model[..1_000]].map(|content| {
        let home = Folder::new();
        put_model(home.path(), content);
        provider(&client, &home)
    });
    wait_until_loaded(&client, &providers);
    client.wait_for_model("whisper-tiny", true);
    assert!(out(&providers[2], &["status"]).contains("cannot tell speakers apart"));
    let fields = [("response_format", "srt"), ("diarize", "true")];
    let mut answer = transcribe_streamed(&client.api, &sample("talk.opus"), &fields);
    let by = answer.header("x-mesh-served-by").expect("a name");
    let served = usize::from(providers[1].id == by);
    answer.read_deltas(1);
    providers[served].kill();
    answer.read_all();
    assert_eq!(answer.errors, Vec::<String>::new());
    let seconds = |clock: &str| {
        let clock = clock.replace(',', ".");
        let parts = clock.split(':').map(|it| it.parse::<f64>().unwrap());
        parts.fold(0.0, |sum, part| sum * 60.0 + part)
    };
    let cue = |cue: &str| {
        let (start, end) = cue.lines().nth(1)?.split_once(" --> ")?;
        let (speaker, _) = cue
            .lines()
            .nth(2)?
            .strip_prefix("Speaker ")?
            .split_once(':')?;
        Some((seconds(start), seconds(end), speaker.to_owned()))
    };
    assert_speakers(&Vec::from_iter(answer.text.split("\n\n").filter_map(cue)));
    providers[1 - served].wait_for("the answer's end", |status| {
        status["devices"][0]["finished"] == 1
    });

    put_model(providers[2].home.path(), &model);
    out(&providers[2], &["pull", "speakers"]);
    providers[2].wait_for("the repaired speaker model", |it| {
        it["devices"].to_string().contains("tells speakers apart")
    });
}
