//! GPUs, for which a software device of Vulkan stands in. It can show itself twice.

use super::builtin::{COUNT, chat, children, counted};
use super::hub::of_unknown_architecture;
use super::split::says;
use crate::{CHAT, Folder, Node, command, out, serving, signal, stream};
use std::fs;

mod mixed;

/// It compiles its programs at the first start, on the processor that stands in for it.
fn wait_until_ready(node: &Node, devices: usize) {
    for _ in 0..100 {
        std::thread::sleep(std::time::Duration::from_secs(3));
        let status = node.status();
        if (0..devices).all(|device| status["devices"][device]["ready"] == true) {
            break;
        }
    }
}

#[test]
fn each_gpu_has_an_engine_and_an_answer_goes_on_at_the_other_one() {
    let home = Folder::new();
    let mut serve = serving(&home, &["--model", "builtin"]);
    let node = Node::start(&home, serve.env("GGML_VK_VISIBLE_DEVICES", "0,0"));
    wait_until_ready(&node, 2);
    let status = node.status();
    for (device, name) in ["Vulkan0", "Vulkan1"].into_iter().enumerate() {
        let note = status["devices"][device]["note"].as_str().expect("a note");
        assert!(note.starts_with(&format!("builtin on {name}, ")), "{note}");
    }
    let mut answers = [0, 1].map(|_| stream(&node.api, CHAT, &chat(COUNT, true)));
    for answer in &mut answers {
        assert!(answer.read_deltas(3));
    }
    node.wait_for("both work", |status| {
        (0..2).all(|device| status["devices"][device]["active"] == 1)
    });
    let engines = children(&node);
    assert_eq!(engines.len(), 2);
    for thread in fs::read_dir(format!("/proc/{}/task", engines[0])).unwrap() {
        let status = fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
        assert!(status.contains("Seccomp:\t2"), "{status}");
    }
    signal(engines[0], "KILL");
    for answer in &mut answers {
        answer.read_all();
        assert_eq!((&answer.text, &answer.errors), (&counted(), &Vec::new()));
    }
}

#[test]
fn an_unknown_architecture_is_named_on_a_gpu_too() {
    let home = Folder::new();
    let file = home.path().join("new.gguf");
    fs::write(&file, of_unknown_architecture()).unwrap();
    let mut serve = serving(&home, &["--model", file.to_str().unwrap()]);
    let node = Node::start(&home, serve.env("GGML_VK_VISIBLE_DEVICES", "0"));
    says(&node, "is too new for this version");
}

#[test]
fn a_report_names_the_gpus_features_and_compares_it_with_the_processor() {
    let home = Folder::new();
    let mut bench = command(&home, &["bench", "builtin"]);
    // It takes longer than other commands may.
    let output = bench.env("GGML_VK_VISIBLE_DEVICES", "0").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    for part in [
        "on Vulkan0, ",
        "matrix cores: ",
        "the GPU agrees with the processor",
    ] {
        assert!(
            output.status.success() && report.contains(part),
            "{output:?}"
        );
    }
}

#[test]
fn a_model_that_is_larger_than_the_gpu_gets_the_context_that_was_planned() {
    let home = Folder::new();
    out(&home, &["config", "set", "llama.memory", "120MiB"]);
    fs::create_dir_all(home.path().join("models")).unwrap();
    fs::copy(
        super::real::file("smol.gguf"),
        home.path().join("models/smol.gguf"),
    )
    .unwrap();
    let with_gpu = |arguments: &[&str]| {
        let output = command(&home, arguments)
            .env("GGML_VK_VISIBLE_DEVICES", "0")
            .output();
        serde_json::from_slice::<serde_json::Value>(&output.unwrap().stdout).unwrap()
    };
    let planned = with_gpu(&["--json", "models", "fit"])["models"][0].clone();
    assert_eq!(
        (&planned["context"], &planned["on_gpu"]),
        (&8_192.into(), &false.into())
    );
    // With a short batch the software device is ready sooner.
    let mut serve = serving(&home, &["--model", "smol", "--batch", "32"]);
    let node = Node::start(&home, serve.env("GGML_VK_VISIBLE_DEVICES", "0"));
    wait_until_ready(&node, 1);
    says(&node, "layers on Vulkan0, for lack of memory, context 8192");
}

#[test]
fn a_model_whose_gpu_crashes_runs_on_the_processor_until_it_is_loaded_anew() {
    let home = Folder::new();
    let start = || {
        let mut serve = serving(&home, &["--model", "builtin"]);
        let node = Node::start(&home, serve.env("GGML_VK_VISIBLE_DEVICES", "0"));
        wait_until_ready(&node, 1);
        node
    };
    let mut node = start();
    let mut answer = stream(&node.api, CHAT, &chat(COUNT, true));
    assert!(answer.read_deltas(3));
    signal(children(&node)[0], "ABRT");
    answer.read_all();
    assert_eq!((&answer.text, &answer.errors), (&counted(), &Vec::new()));
    says(&node, "signal 6");
    node.kill();
    let node = start();
    says(&node, "signal 6");
    out(&node, &["models", "unload", "builtin"]);
    out(&node, &["models", "load", "builtin"]);
    says(&node, "builtin: on Vulkan0");
}

#[test]
fn a_gpu_that_computes_wrongly_is_left_for_the_processor() {
    let home = Folder::new();
    let mut serve = serving(&home, &["--model", "builtin"]);
    serve.env_remove("GGML_VK_DISABLE_COOPMAT");
    let node = Node::start(&home, serve.env("GGML_VK_VISIBLE_DEVICES", "0"));
    says(&node, "Vulkan0 is not used: it gives wrong results");
    says(&node, "builtin: on the processor");
}
