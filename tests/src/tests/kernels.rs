//! The choice between our kernels for the processor and llama.cpp's.

use super::split::{member, says};
use crate::{CHAT, Folder, Node, out, post};
use serde_json::{Value, json};
use std::fs;

/// The built-in model's weights are not of a type that our matrix kernel takes.
const OURS: &str = "kernels mesh-node for attention";
const THEIRS: &str = "kernels llama.cpp";

#[track_caller]
fn starts_with(home: &Folder, flags: &[&str], kernels: &str) {
    let node = Node::serve(home, &[&["--model", "builtin"], flags].concat());
    says(&node, ", kernels ");
    let status = out(&node, &["status"]);
    assert!(status.contains(kernels), "{flags:?}: {status}");
}

#[test]
fn a_timing_is_remembered_and_a_setting_or_exact_overrides_it() {
    let home = Folder::new();
    let file = home.path().join("cache/kernels");
    starts_with(&home, &["--kernels", "mesh-node"], OURS);
    starts_with(&home, &["--kernels", "mesh-node", "--exact"], THEIRS);
    assert!(!file.exists());

    starts_with(&home, &[], "kernels");
    let read = || serde_json::from_slice::<Value>(&fs::read(&file).expect("a file")).expect("JSON");
    let mut timing = read();
    for (is_ours, kernels) in [(false, THEIRS), (true, OURS)] {
        timing["ours"][0]["attention"] = is_ours.into();
        fs::write(&file, timing.to_string()).expect("written");
        starts_with(&home, &[], kernels);
        assert_eq!(read(), timing);
    }
    out(&home, &["config", "set", "llama.kernels", "LLAMA.CPP"]);
    starts_with(&home, &[], THEIRS);

    fs::write(&file, "{\"key\": 1").expect("written");
    starts_with(&home, &["--kernels", "auto"], "kernels");
    assert_eq!(read()["key"], timing["key"]);
}

#[test]
fn a_helper_computes_its_stage_with_the_kernels_of_its_own_setting() {
    let scores = |kernels| {
        let split = ["--model", "builtin", "--with", "ben"];
        let flags = [&split[..], &["--kernels", "llama.cpp", "--threads", "1"]].concat();
        let anna = Node::serve(&Folder::new(), &flags);
        let ben = member("ben", &anna, &["--kernels", kernels]);
        out(&ben, &["lend-memory", "1GiB"]);
        says(&anna, "on ben");
        anna.wait_for_model("builtin", true);
        let messages = json!([{ "role": "user", "content": "Say hello" }]);
        let body = json!({
            "model": "builtin", "messages": messages, "max_tokens": 1, "temperature": 0,
            "logprobs": true, "top_logprobs": 5,
        });
        let answer = post(&anna.api, CHAT, &body.to_string()).json();
        let best = answer["choices"][0]["logprobs"]["content"][0]["top_logprobs"].as_array();
        let scores = best.expect("scores").iter();
        Vec::from_iter(scores.map(|it| it["logprob"].as_f64().expect("a number")))
    };
    let (theirs, ours) = (scores("llama.cpp"), scores("mesh-node"));
    assert_eq!(theirs, scores("llama.cpp"));
    // Only the rounding differs.
    assert_ne!(ours, theirs);
    let is_close = |(one, other): (&f64, &f64)| (one - other).abs() < 0.2;
    assert!(
        ours.iter().zip(&theirs).all(is_close),
        "{ours:?} {theirs:?}"
    );
}
