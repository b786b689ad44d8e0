use super::{BUILTIN, locate, name_of, resolve};
use crate::gguf::forge::{CONTEXT, Forge, Home, Value};
use messages::{Digest, ModelId};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

#[test]
fn resolves_by_name_file_name_or_path() {
    let home = Home::new("same");
    let path = home.put("small.gguf", 1);
    let by_name = resolve("small", &home.0).unwrap();
    assert_eq!(by_name.name, "small");
    assert_eq!(by_name.header.context_length, CONTEXT);
    assert_eq!(resolve("small.gguf", &home.0).unwrap(), by_name);
    assert_eq!(resolve(path.to_str().unwrap(), &home.0).unwrap(), by_name);
    home.put("other.gguf", 2);
    assert_ne!(resolve("other", &home.0).unwrap().digest, by_name.digest);
}

#[test]
fn reference_can_rename_model() {
    let home = Home::new("named");
    let path = home.put("sha256-12ab", 1);
    let reference = format!("llama3.2:1b={}", path.display());
    let model = resolve(&reference, &home.0).unwrap();
    assert_eq!((&*model.name, &model.path), ("llama3.2:1b", &path));
    assert_eq!(name_of(&reference, &home.0).unwrap(), "llama3.2:1b");
    // A file name may itself contain `=`.
    home.put("a=b.gguf", 1);
    assert_eq!(resolve("a=b", &home.0).unwrap().name, "a=b");
    for bad in [format!("a b={}", path.display()), "name=small".to_owned()] {
        assert!(resolve(&bad, &home.0).is_err(), "{bad}");
    }
}

#[test]
fn id_depends_on_weights_and_context_not_name() {
    let home = Home::new("id");
    home.put("one.gguf", 1);
    home.put("two.gguf", 1);
    let [one, two] = ["one", "two"].map(|name| resolve(name, &home.0).unwrap());
    assert_eq!(one.id(), two.id());
    // Stored ids count a context of at most 8,192 tokens.
    let id = |context: u32| {
        let (digest, context) = (&one.digest.0[..], context.to_le_bytes());
        let parts = [digest, b"template of the file", &context];
        ModelId(Digest::of("mesh-node llama model v1", &parts).0)
    };
    assert_eq!(one.id(), id(CONTEXT));
    let mut long = one.clone();
    long.header.context_length = 131_072;
    assert_eq!(long.id(), id(8_192));
}

#[test]
fn rejects_invalid_references_with_explanation() {
    let home = Home::new("refused");
    let folder = home.0.join("models");
    symlink("nowhere.gguf", folder.join("link.gguf")).unwrap();
    fs::write(folder.join("junk.gguf"), b"GGUF but not really").unwrap();
    fs::create_dir(folder.join("folder")).unwrap();
    for name in ["whole.gguf.part", "cut.gguf.part1of2", "cut.gguf-split-a"] {
        home.put(name, 1);
    }
    for (reference, hint) in [
        ("absent", "there or in the current folder. To try"),
        (
            "./absent",
            "Put the model there. To try the built-in model, use `builtin`",
        ),
        ("other.gguf", "models/other.gguf. Put the model"),
        ("link", "is a link to a file that does not exist"),
        ("junk", "not 2 or 3"),
        ("whole", "whole.gguf.part is still being downloaded"),
        ("whole.gguf", "whole.gguf.part is still being downloaded"),
        (
            "cut.gguf.part1of2",
            "Join all the pieces in order with `cat`",
        ),
        (
            "cut.gguf-split-a",
            "Join all the pieces in order with `cat`",
        ),
        ("folder", "is a folder. Choose the model's file inside it"),
    ] {
        let why = resolve(reference, &home.0).unwrap_err();
        assert!(why.to_string().contains(hint), "{reference}: {why}");
    }
}

#[test]
fn rejects_urls_with_download_instructions() {
    let home = Home::new("urls");
    let folder = home.0.join("models");
    let named = |file: &str| {
        let place = folder.join(file).display().to_string();
        format!("Get {file} yourself, save it as {place} and use the name {file}")
    };
    let any = |of: &str| {
        let place = folder.display();
        format!("Get a .gguf file{of} yourself, put it in the folder {place} and use its file name")
    };
    for (reference, way_out) in [
        ("https://host/a/b.gguf", named("b.gguf")),
        ("https://host/a/B.GGUF", named("B.GGUF")),
        ("https://some/model/", any(" of some/model")),
        ("https://some/model/.gguf", any(" of some/model/.gguf")),
        ("https://some/gguf", any(" of some/gguf")),
        ("https://some/model-v1.5", any(" of some/model-v1.5")),
        ("https://", any("")),
    ] {
        let scheme = reference.split_once(':').unwrap().0;
        let expected = format!("{scheme}:// models cannot be downloaded. {way_out}");
        assert_eq!(
            locate(reference, &home.0),
            Err(super::FileError::NotFound(expected)),
            "{reference}"
        );
    }
    for reference in [
        "hf://some/model:Q4_K_M",
        "https://huggingface.co/some/model",
    ] {
        let why = locate(reference, &home.0).unwrap_err();
        assert!(
            why.to_string()
                .ends_with(&format!("`mesh-node pull {reference}`")),
            "{why}"
        );
    }
}

#[test]
fn non_model_in_working_directory_needs_explicit_path() {
    let home = Home::new("here");
    // Tests run in the package directory.
    let why = locate("Cargo.toml", &home.0).unwrap_err();
    assert!(why.to_string().ends_with("use ./Cargo.toml"), "{why}");
    let here = std::env::current_dir().unwrap();
    let by_path = locate("./Cargo.toml", &home.0);
    assert_eq!(by_path, Ok(here.join("Cargo.toml")), "absolute");
    let why = locate("nobody.toml", &home.0).unwrap_err();
    assert!(!why.to_string().contains("./nobody.toml"), "{why}");
    assert!(why.to_string().contains("Put the model there"), "{why}");
    let inside = home.0.join("models/Cargo.toml");
    fs::write(&inside, "").unwrap();
    assert_eq!(locate("Cargo.toml", &home.0), Ok(inside), "the folder's");
}

#[test]
fn home_takes_precedence_over_working_directory() {
    let home = Home::new("stands");
    // Tests run in the package directory.
    let name = format!("stands-{}", std::process::id());
    let here = std::env::current_dir().unwrap().join(&name);
    let bare = WorkingDirFile::put(here.clone());
    assert_eq!(locate(&name, &home.0), Ok(bare.0.clone()));
    let here = WorkingDirFile::put(here.with_extension("gguf"));
    let file = format!("{name}.gguf");
    for reference in [&name, &file] {
        assert_eq!(locate(reference, &home.0), Ok(here.0.clone()));
    }
    let model = resolve(&file, &home.0).unwrap();
    assert_eq!(model.name, name);
    assert!(model.path.is_absolute());
    let inside = home.put(&file, 2);
    for reference in [&name, &file] {
        assert_eq!(locate(reference, &home.0), Ok(inside.clone()));
    }
}

/// A file in the working directory, removed on drop.
struct WorkingDirFile(PathBuf);

impl WorkingDirFile {
    fn put(path: PathBuf) -> Self {
        fs::write(&path, Forge::tiny(1).bytes()).unwrap();
        Self(path)
    }
}

impl Drop for WorkingDirFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// Users pin models by these digests.
#[test]
fn single_file_digest_is_stable() {
    let home = Home::new("digest");
    let path = home.put("small.gguf", 1);
    let digest = || resolve("small", &home.0).unwrap().digest.to_string();
    let short = "3019076aaf80ad19f1235625ac2667d50eb1241cfcaf4df884075b60e6e1751b";
    assert_eq!(digest(), short);
    let mut bytes = fs::read(&path).unwrap();
    bytes.resize(2_500_000, 7);
    fs::write(&path, bytes).unwrap();
    let long = "193cf03a2043e71cc67f252e2a4dc98bebe1ec230e8f7dcf682189fe802e7903";
    assert_eq!(digest(), long);
}

#[cfg(feature = "llama")]
#[test]
fn builtin_model_is_written_once_and_repaired() {
    let home = Home::new("builtin");
    let model = resolve(BUILTIN, &home.0).unwrap();
    assert_eq!(model.name, BUILTIN);
    // The second call only reads the file.
    assert_eq!(resolve(BUILTIN, &home.0).unwrap(), model);
    fs::write(&model.path, b"damaged").unwrap();
    assert_eq!(resolve(BUILTIN, &home.0).unwrap().digest, model.digest);
}

#[cfg(not(feature = "llama"))]
#[test]
fn builtin_model_requires_llama() {
    let home = Home::new("none");
    assert!(resolve(BUILTIN, &home.0).is_err());
}

const COUNT: u16 = 3;

fn part_name(number: usize) -> String {
    format!("big-{number:05}-of-{COUNT:05}.gguf")
}

fn put_parts(folder: &Path, seed: u64) -> Vec<PathBuf> {
    let parts = Forge::tiny(seed).split(COUNT);
    let write = |(number, part): (usize, &Forge)| {
        let path = folder.join(part_name(number));
        fs::write(&path, part.bytes()).unwrap();
        path
    };
    (1..).zip(&parts).map(write).collect()
}

#[test]
fn resolves_multi_part_model_by_any_part_or_prefix() {
    let home = Home::new("split");
    let folder = home.0.join("models");
    let parts = put_parts(&folder, 1);
    let model = resolve("big", &home.0).unwrap();
    assert_eq!(model.name, "big");
    assert_eq!(model.path, parts[0]);
    assert_eq!(model.parts, parts);
    assert_eq!(model.header.tensors, Forge::tiny(1).tensors.len());
    let lengths = parts.iter().map(|path| fs::metadata(path).unwrap().len());
    assert_eq!(model.bytes(), lengths.sum::<u64>());
    let by_path = |file: &str| folder.join(file).to_str().unwrap().to_owned();
    for reference in [
        "big.gguf",
        "big-00001-of-00003",
        "big-00002-of-00003.gguf",
        &by_path("big"),
        &by_path("big.gguf"),
        &by_path("big-00003-of-00003.gguf"),
    ] {
        assert_eq!(locate(reference, &home.0), Ok(parts[0].clone()));
        assert_eq!(resolve(reference, &home.0).as_ref(), Ok(&model));
    }
    // A single file with that name takes precedence over the parts.
    let whole = home.put("big.gguf", 1);
    assert_eq!(locate("big", &home.0), Ok(whole));
}

#[test]
fn digest_covers_all_parts_and_detects_changes() {
    let home = Home::new("split-digest");
    let folder = home.0.join("models");
    let parts = put_parts(&folder, 1);
    let mut model = resolve("big", &home.0).unwrap();
    for part in &parts {
        assert_eq!(model.unchanged(), Ok(()));
        let bytes = fs::read(part).unwrap();
        let mut longer = bytes.clone();
        longer.push(0);
        fs::write(part, longer).unwrap();
        let why = format!("{} has changed", part.display());
        assert!(model.unchanged().unwrap_err().to_string().starts_with(&why));
        assert_ne!(resolve("big", &home.0).unwrap().digest, model.digest);
        fs::write(part, bytes).unwrap();
        let again = resolve("big", &home.0).unwrap();
        assert_eq!(again.digest, model.digest);
        // The part has a new modification time.
        model = again;
    }
    fs::remove_file(&parts[1]).unwrap();
    assert!(
        model
            .unchanged()
            .unwrap_err()
            .to_string()
            .contains("is missing: ")
    );
}

#[test]
fn reports_missing_or_mismatched_parts() {
    let home = Home::new("split-wrong");
    let folder = home.0.join("models");
    let parts = put_parts(&folder, 1);
    let refuses = |name: &str, hint: &str| {
        let why = resolve(name, &home.0).unwrap_err();
        assert!(
            why.to_string().contains(hint),
            "expected '{hint}' in '{why}'"
        );
    };
    let refused = |hint: &str| refuses("big", hint);
    fs::copy(&parts[0], folder.join("small.gguf")).unwrap();
    let renamed =
        "its name says that it is file 1 of 1 of a model, but its header says file 1 of 3";
    refuses("small", renamed);
    let unfinished = folder.join("big-00002-of-00003.gguf.part");
    fs::rename(&parts[1], &unfinished).unwrap();
    refused("big-00002-of-00003.gguf.part is still being downloaded");
    fs::remove_file(unfinished).unwrap();
    refused("big-00002-of-00003.gguf is missing: the model needs all 3 of its files");
    fs::copy(&parts[2], &parts[1]).unwrap();
    refused("its name says that it is file 2 of 3 of a model, but its header says file 3 of 3");
    let mut other = Forge::tiny(1).split(COUNT).swap_remove(1);
    other.tensors.pop();
    fs::write(&parts[1], other.bytes()).unwrap();
    refused("from different versions");
    other.set("split.count", Value::U16(0));
    fs::write(&parts[1], other.bytes()).unwrap();
    refused("its header says file 1 of 1");
    fs::write(&parts[1], b"").unwrap();
    refused("big-00002-of-00003.gguf: the file is empty");
    fs::write(folder.join("big-00001-of-00002.gguf"), b"").unwrap();
    refused("both as 2 files and as 3. Use the first file of one set");
}

#[test]
fn part_one_of_one_keeps_its_full_name() {
    let home = Home::new("split-one");
    let path = home.put("one-00001-of-00001.gguf", 1);
    let model = resolve("one-00001-of-00001", &home.0).unwrap();
    assert_eq!(model.name, "one-00001-of-00001");
    assert_eq!(model.parts, [path]);
}

/// Other tools' caches store each file under its digest, with a named symlink to it.
#[test]
fn symlinked_parts_keep_their_names() {
    let home = Home::new("split-links");
    let (blobs, snapshot) = (home.0.join("blobs"), home.0.join("snapshot"));
    for folder in [&blobs, &snapshot] {
        fs::create_dir(folder).unwrap();
    }
    let parts = put_parts(&blobs, 1);
    let mut links = Vec::new();
    for (number, part) in (1..).zip(&parts) {
        let blob = blobs.join(format!("{number:064x}"));
        fs::rename(part, &blob).unwrap();
        let link = snapshot.join(part_name(number));
        symlink(&blob, &link).unwrap();
        links.push(link);
    }
    let linked = home.0.join("models/linked");
    symlink(&snapshot, &linked).unwrap();
    let reference = linked.join(part_name(1));
    let model = resolve(reference.to_str().unwrap(), &home.0).unwrap();
    assert_eq!(model.parts, links, "the folder's links are resolved");
    assert_eq!(model.name, "big");
}

#[test]
fn ollama_model_uses_projector_from_its_manifest() {
    let home = Home::new("ollama");
    let blob = |digit: &str| home.0.join(format!("blobs/sha256-{}", digit.repeat(64)));
    let mut projector = Forge::tiny(3);
    projector.set("clip.has_vision_encoder", Value::Bool(true));
    fs::create_dir(home.0.join("blobs")).unwrap();
    for (digit, file) in [
        ("1", Forge::tiny(1)),
        ("2", Forge::tiny(2)),
        ("3", projector),
    ] {
        fs::write(blob(digit), file.bytes()).unwrap();
    }
    let layer = |kind: &str, digit: &str| {
        let digest = format!("sha256:{}", digit.repeat(64));
        let kind = format!("application/vnd.ollama.image.{kind}");
        serde_json::json!({ "mediaType": kind, "digest": digest })
    };
    let folder = home.0.join("manifests/registry.ollama.ai/library/tiny");
    fs::create_dir_all(&folder).unwrap();
    for (tag, layers) in [
        ("blind", vec![layer("model", "2")]),
        ("plain", vec![layer("model", "1")]),
        ("seeing", vec![layer("model", "1"), layer("projector", "3")]),
    ] {
        let manifest = serde_json::json!({ "layers": layers });
        fs::write(folder.join(tag), manifest.to_string()).unwrap();
    }
    let projector_of = |digit| {
        let model = resolve(&format!("tiny={}", blob(digit).display()), &home.0).unwrap();
        model.projector().map(|(path, _)| path.to_owned())
    };
    assert_eq!(projector_of("1"), Some(blob("3").canonicalize().unwrap()));
    assert_eq!(projector_of("2"), None);
}

#[test]
fn combines_file_defaults_with_ollama_modelfile() {
    let home = Home::new("modelfile");
    let blob = |digit: usize| home.0.join(format!("blobs/sha256-{digit:064}"));
    let mut weights = Forge::tiny(1);
    weights.set("general.sampling.temp", Value::F32(0.6));
    weights.set("general.sampling.penalty_last_n", Value::I32(-1));
    fs::create_dir(home.0.join("blobs")).unwrap();
    fs::write(blob(0), weights.bytes()).unwrap();
    let folder = home.0.join("manifests/registry.ollama.ai/library/tiny");
    fs::create_dir_all(&folder).unwrap();
    let with = |tag: &str, layers: &[(&str, &str)]| {
        let layer = |at: usize, kind: &str| {
            let kind = format!("application/vnd.ollama.image.{kind}");
            serde_json::json!({ "mediaType": kind, "digest": format!("sha256:{at:064}") })
        };
        let mut all = vec![layer(0, "model")];
        for (at, (kind, content)) in (1..).zip(layers) {
            fs::write(blob(at), content).unwrap();
            all.push(layer(at, kind));
        }
        let manifest = serde_json::json!({ "layers": all });
        fs::write(folder.join(tag), manifest.to_string()).unwrap();
        resolve(&format!("tiny:{tag}={}", blob(0).display()), &home.0)
    };
    let parameters = r#"{"temperature": 0, "stop": ["END"], "num_ctx": 4096}"#;
    let said = r#"[{"role": "assistant", "content": "Arr"}]"#;
    let layers = [
        ("system", "Be a pirate."),
        ("params", parameters),
        ("messages", said),
        ("template", "{{ .Prompt }}"),
    ];
    let (pirate, base) = (
        with("pirate", &layers).unwrap(),
        with("latest", &[]).unwrap(),
    );
    assert_eq!(pirate.id(), base.id());
    assert_eq!(
        pirate.modelfiles["tiny:pirate"].unused,
        ["template", "num_ctx"]
    );
    let [pirate, base] = [pirate, base].map(|it| it.details(&it.name).preset);
    let [pirate, base] = [pirate.get().unwrap(), base.get().unwrap()];
    assert_eq!(*base, pirate.unnamed());
    let of_file = [("temperature", 0.6), ("repeat_last_n", -1.0)];
    assert!(base.of_file.named().eq(of_file));
    assert!(pirate.of_name.named().eq([("temperature", 0.0)]));
    assert_eq!(pirate.system, "Be a pirate.".into());
    assert_eq!((&*pirate.stops[0], pirate.messages.len()), ("END", 1));
    for (layer, why) in [
        (("adapter", "GGUF"), "it has an adapter"),
        (("system", &*"x".repeat(40_000)), "longer than 32 KiB"),
        (("params", "{"), "`params` is damaged"),
    ] {
        let refused = with("other", &[layer]).unwrap_err();
        assert!(
            refused.to_string().contains(why) && refused.to_string().contains("--upstream"),
            "{refused}"
        );
    }
}

#[test]
fn a_stored_path_follows_its_home_but_takes_no_namesake() {
    let top = Home::new("moved");
    let [old, new, usb] = ["old", "new", "usb"].map(|it| top.0.join(it));
    let path = |folder: &Path, name| folder.join("models").join(name).display().to_string();
    for (folder, name, content) in [(&old, "a", "1"), (&old, "b", "22"), (&usb, "b", "333")] {
        fs::create_dir_all(folder.join("models")).unwrap();
        fs::write(path(folder, name), content).unwrap();
        let length = content.len() as u64;
        let file = fs::File::open(path(folder, name)).unwrap();
        let digest = super::digest(file, length, &super::Checked::default()).unwrap();
        super::remember_digest(Path::new(&path(folder, name)), digest, &old).unwrap();
    }
    // Stored rows may lack the change time.
    let cache = fs::read_to_string(old.join("cache/digests")).unwrap();
    let without = |line: &str| {
        let words = Vec::from_iter(line.splitn(5, ' '));
        format!("{} {}\n", words[..3].join(" "), words[4])
    };
    let cache = String::from_iter(cache.lines().map(without));
    fs::write(old.join("cache/digests"), cache).unwrap();
    fs::rename(&old, &new).unwrap();
    fs::remove_dir_all(&usb).unwrap();
    let moved = super::after_move(&format!("mine={}", path(&old, "a")), &new);
    assert_eq!(moved, Some(format!("mine={}", path(&new, "a"))));
    assert_eq!(super::after_move(&path(&usb, "b"), &new), None);
    assert_eq!(super::after_move(&path(&new, "a"), &new), None);
    // `cp -r` keeps no times.
    for (content, is_same) in [("1", true), ("2", false)] {
        fs::write(path(&new, "a"), content).unwrap();
        let file = fs::File::options().write(true).open(path(&new, "a"));
        file.unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(super::after_move(&path(&old, "a"), &new).is_some(), is_same);
    }
}

#[cfg(unix)]
#[test]
fn a_model_is_a_networks_copy_if_any_part_is_a_link_to_one() {
    let home = Home::new("linked");
    let top = platform::files::whole(&home.0).unwrap();
    let (placed, own) = (
        top.join(format!("_placed/net-{}", messages::ModelId([1; 32]))),
        top.join("own"),
    );
    let parts = ["m-00001-of-00002.gguf", "m-00002-of-00002.gguf"];
    for folder in [&placed, &own] {
        fs::create_dir_all(folder).unwrap();
        parts
            .iter()
            .for_each(|it| fs::write(folder.join(it), "").unwrap());
    }
    assert_eq!(super::placed_target(&own.join(parts[0])), None);
    fs::remove_file(own.join(parts[1])).unwrap();
    std::os::unix::fs::symlink(placed.join(parts[1]), own.join(parts[1])).unwrap();
    assert_eq!(
        super::placed_target(&own.join(parts[0])),
        Some(placed.join(parts[0]))
    );
}

#[cfg(unix)]
#[test]
fn copies_behind_a_link_stay_their_networks() {
    let top = Home::new("linked-copies");
    let copy = format!("aaaaaaaaaa-{}/m.gguf", messages::ModelId([1; 32]));
    let (hub, disk) = (super::downloads_folder(&top.0), top.0.join("disk"));
    fs::create_dir_all(disk.join(&copy).parent().unwrap()).unwrap();
    fs::create_dir_all(&hub).unwrap();
    fs::write(disk.join(&copy), "GGUF").unwrap();
    std::os::unix::fs::symlink(&disk, hub.join("_placed")).unwrap();
    let found = Vec::from_iter(
        super::downloads(&top.0)
            .iter()
            .map(|it| super::real_path(it)),
    );
    assert_eq!(
        found,
        [hub.canonicalize().unwrap().join("_placed").join(copy)]
    );
}
