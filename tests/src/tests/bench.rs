//! Measuring this computer: `bench`, and the speed that recommendations go by.

use super::builtin::{chat, children};
use super::hub::{MODEL, PONG};
use super::rules::Client;
use super::split::says;
use crate::{CHAT, Folder, Node, json_of, out, post, refused_with, until};
use serde_json::{Value, json};
use std::fs;

#[test]
fn a_report_has_the_place_and_the_speeds_and_no_name() {
    let home = Folder::new();
    let file = home.path().join("Jörg’s diary.gguf");
    // The built-in model, with room for a second and longer context.
    let (mut model, key) = (MODEL.to_vec(), b"llama.context_length");
    let at = model.windows(key.len()).position(|it| it == key).unwrap() + key.len() + 4;
    model[at..at + 4].copy_from_slice(&768_u32.to_le_bytes());
    fs::write(&file, model).unwrap();
    out(&home, &["config", "set", "llama.threads", "1"]);
    out(&home, &["config", "set", "llama.batch", "64"]);
    let report = json_of(&home, &["bench", file.to_str().unwrap()]);
    let speed = &report["speeds"][1];
    assert_eq!(speed["context"], 768 - 32, "{report}");
    assert!(speed["reading"].as_f64() > Some(0.0) && speed["writing"].as_f64() > Some(0.0));
    assert_eq!(report["agreement"]["verdict"], "no_gpu");
    let text = report.to_string();
    assert!(
        text.contains("on the processor, context ") && text.contains("batch 64"),
        "{text}"
    );
    assert!(!text.contains("diary") && !text.contains('/'), "{text}");
    refused_with(&home, &["bench", "nothing"], "nothing");
}

#[test]
fn the_page_gets_the_progress_and_the_model_answers_afterwards() {
    let node = Node::serve(&Folder::new(), &["--model", "builtin", "--threads", "1"]);
    says(&node, "on the processor");
    let before = children(&node);
    let page = Client::page(&node);
    let text = page.send("POST", "/api/bench", "{}").text();
    let lines = text.lines().map(|it| serde_json::from_str(it).unwrap());
    let mut lines: Vec<Value> = lines.collect();
    let last = lines.pop().unwrap();
    assert!(
        last["report"]["failure"].is_null() && last["report"]["speeds"][0].is_object(),
        "{last}"
    );
    assert!(
        !last.to_string().contains("other models were in memory"),
        "{last}"
    );
    let percents = Vec::from_iter(lines.iter().map(|it| it["percent"].as_u64().unwrap()));
    assert!(
        percents.is_sorted() && percents.last() > Some(&0),
        "{percents:?}"
    );
    until("the memory is free", || {
        children(&node).iter().all(|it| !before.contains(it))
    });
    let answer = post(&node.api, CHAT, &chat(PONG, false)).json();
    assert_eq!(answer["choices"][0]["message"]["content"], "PONG");
    let refused = page
        .send("POST", "/api/bench", r#"{"model":"nothing"}"#)
        .json();
    assert!(refused["error"].as_str().unwrap().contains("nothing"));
}

#[test]
fn the_recommendation_follows_the_measured_speed() {
    let home = Folder::new();
    out(&home, &["init"]);
    let advised = || json_of(&home, &["models", "fit"])["advised"].clone();
    assert!(advised()[0]["tokens_per_second"].as_u64() > Some(0));
    let file = home.path().join("cache/speed");
    let mut stored: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    for (gigabytes, expected) in [(13_u64, json!([true, 10])), (130, json!([false, 100]))] {
        stored["speeds"]["processor"] = (gigabytes * 1_000_000_000).into();
        fs::write(&file, stored.to_string()).unwrap();
        let smallest = &advised()[0];
        assert_eq!(
            json!([smallest["best"], smallest["tokens_per_second"]]),
            expected
        );
    }
}

#[test]
fn no_speed_is_taken_while_another_test_runs_and_a_better_one_is_kept() {
    let home = Folder::new();
    out(&home, &["init"]);
    let [lock, file] = ["speed.lock", "speed"].map(|it| home.path().join("cache").join(it));
    fs::create_dir_all(home.path().join("cache")).unwrap();
    let lock = fs::File::create(lock).unwrap();
    lock.lock().unwrap();
    assert_eq!(json_of(&home, &["models", "fit"])["measured"], false);
    drop(lock);
    assert_eq!(json_of(&home, &["models", "fit"])["measured"], true);
    let stored = || serde_json::from_slice::<Value>(&fs::read(&file).unwrap()).unwrap();
    let mut old = stored();
    (old["at"], old["speeds"]["processor"]) = (0.into(), (1_u64 << 50).into());
    fs::write(&file, old.to_string()).unwrap();
    out(&home, &["models", "fit"]);
    assert!(stored()["at"] != 0 && stored()["speeds"] == old["speeds"]);
}
