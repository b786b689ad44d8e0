//! Which file `run` and `pull` take from a hub, and when they ask it at all.

use super::hub::{MODEL, PONG, hub, hub_with, out, qwen_file};
use crate::{Folder, Node, command, finish, why_failed};
use serde_json::{Value, json};
use std::fs;

/// The published files of the README's model, at a 128th of their sizes, and a draft model.
fn published() -> (String, Value) {
    let readme = include_str!("../../../README.md");
    let (_, rest) = readme.split_once("mesh-node run ").unwrap();
    let repo = rest.split_whitespace().next().unwrap();
    let all: Value = serde_json::from_str(include_str!("../../samples/hub-files.json")).unwrap();
    let sizes = all[repo].as_object().unwrap().iter();
    let sizes = sizes.map(|(path, size)| (&**path, size.as_u64().unwrap() / 128));
    let files = sizes.chain([("mtp-Qwen3.5-4B-Q4_K_M.gguf", MODEL.len() as u64)]);
    let files = files.map(|(path, size)| json!({ "type": "file", "path": path, "size": size }));
    (repo.to_owned(), files.collect())
}

#[test]
fn the_readmes_model_is_run_with_four_bits() {
    let (repo, files) = published();
    let (home, (hub, _)) = (Folder::new(), hub_with(files));
    let node = Node::serve(&home, &[]);
    let ask = |arguments: &[&str]| out(command(&node, arguments).env("HF_ENDPOINT", &hub));
    assert_eq!(ask(&["run", &repo, PONG]).trim(), "PONG");
    assert_eq!(ask(&["models"]).trim(), "Qwen3.5-4B-UD-Q4_K_XL");
    let draft = format!("hf://{repo}/mtp-Qwen3.5-4B-Q4_K_M.gguf");
    let refused = finish(command(&node, &["pull", &draft]).env("HF_ENDPOINT", &hub));
    assert!(why_failed(&refused).contains("is a draft model"));
}

#[test]
fn an_mtp_file_comes_along_if_an_engine_can_use_it() {
    for is_head in [true, false] {
        let file = |path| json!({ "type": "file", "path": path, "size": MODEL.len() });
        let mut files = json!([file("Tiny-Q8_0.gguf"), file("MTP/Tiny-Q8_0-MTP.gguf")]);
        files[1]["is_head"] = is_head.into();
        let (home, (hub, _)) = (Folder::new(), hub_with(files));
        let ask = |arguments: &[&str]| out(command(&home, arguments).env("HF_ENDPOINT", &hub));
        ask(&["pull", "org/Tiny-GGUF"]);
        let head = home
            .path()
            .join("models/hub/org/Tiny-GGUF/MTP/Tiny-Q8_0-MTP.gguf");
        assert_eq!(
            (head.exists(), ask(&["list"]).lines().count()),
            (is_head, 1)
        );
        ask(&["rm", "Tiny-Q8_0"]);
        assert!(!head.exists());
    }
}

#[test]
fn fewer_than_four_bits_are_taken_only_if_nothing_else_fits_and_with_a_warning() {
    let (repo, files) = published();
    let (hub, _) = hub_with(files);
    let warning = "Q3_K_XL is heavily compressed, so its answers are worse. \
                   Q4_K_XL (23 MB) does not fit in free memory.";
    // The page shows what the lines of JSON say.
    for arguments in [&["pull", &repo][..], &["pull", "--json", &repo]] {
        let home = Folder::new();
        fs::write(home.path().join("config.toml"), "llama.memory = '28MiB'").unwrap();
        let warns = || {
            let pulled = finish(command(&home, arguments).env("HF_ENDPOINT", &hub));
            assert!(pulled.status.success(), "{pulled:?}");
            String::from_utf8_lossy(&[pulled.stdout, pulled.stderr].concat()).contains(warning)
        };
        assert!(warns(), "{arguments:?}");
        assert!(!warns(), "a file that is there was not chosen by its size");
    }
}

#[test]
fn a_mistyped_name_reaches_the_hub_only_if_the_user_agrees() {
    let (home, (hub, asked)) = (Folder::new(), hub());
    let node = Node::serve(&home, &[]);
    for verb in ["pull", "run"] {
        let refused = finish(command(&node, &[verb, "my-secret"]).env("HF_ENDPOINT", &hub));
        assert!(why_failed(&refused).contains("its name as ORG/NAME"));
    }
    let at_terminal = |answer: &str| {
        let typist = [
            "python3",
            "-c",
            super::turns::TYPIST,
            "",
            &format!("{answer}\n"),
        ];
        let mut pull = crate::within(&typist, &crate::command(&home, &["pull", "my-secret"]));
        let shown = String::from_utf8(finish(pull.env("HF_ENDPOINT", &hub)).stdout).unwrap();
        assert!(shown.contains("for it? [y/N]"), "{shown}");
    };
    at_terminal("");
    assert_eq!(*asked.lock().unwrap(), [""; 0]);
    at_terminal("y");
    assert!(asked.lock().unwrap()[0].contains("search=my-secret"));
}

#[test]
fn the_file_with_an_mtp_head_is_preferred_where_it_loses_nothing() {
    let (repo, plain, with_mtp) = ("unsloth/Qwen3.5-2B-GGUF", qwen_file(0), qwen_file(1));
    let projector = json!({ "type": "file", "path": "mmproj-F16.gguf", "size": MODEL.len() });
    for (usual, twin, config, expected) in [
        (json!([plain]), json!([with_mtp]), "", "2B-MTP-GGUF"),
        (json!([plain]), json!([]), "", "2B-GGUF"),
        (
            json!([plain]),
            json!([with_mtp]),
            "llama.exact = true",
            "2B-GGUF",
        ),
        (json!([plain]), json!([plain]), "", "2B-GGUF"),
        (json!([plain, projector]), json!([with_mtp]), "", "2B-GGUF"),
        (
            json!([plain]),
            json!([with_mtp]),
            "llama.speculation = 'off'",
            "2B-GGUF",
        ),
    ] {
        let (home, (hub, _)) = (
            Folder::new(),
            hub_with(json!({ "2B-GGUF": usual, "2B-MTP-GGUF": twin })),
        );
        fs::write(home.path().join("config.toml"), config).unwrap();
        let ask = |arguments: &[&str]| out(command(&home, arguments).env("HF_ENDPOINT", &hub));
        for named in [repo, repo, &format!("{repo}:Q4_K_M")] {
            ask(&["pull", named]);
            assert_eq!(ask(&["list"]).lines().count(), 1);
        }
        let file = format!("models/hub/unsloth/Qwen3.5-{expected}/Qwen3.5-2B-Q4_K_M.gguf");
        assert!(home.path().join(file).exists(), "{usual} {twin} {config}");
        ask(&["rm", repo]);
        assert_eq!(ask(&["list"]), "");
    }
}
