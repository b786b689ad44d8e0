//! The hub's habits, from a server on loopback: redirects to another host, ranges, cut connections,
//! refusals.

use crate::{FetcherConfig, Hub, LocalModels, Members, Owner, Places, Settings, pull};
use data_encoding::HEXLOWER;
use messages::NodeId;
use messages::downloader::{Downloaded, Failure, Providers, Status, Wanted};
use messages::wire::files::{FileAnswer, FileQuestion};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;

/// A folder that is removed at the end.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("hub-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn put(&self, path: &str, content: &str) -> PathBuf {
        let path = self.0.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[derive(Clone, Debug)]
struct Asked {
    path: String,
    host: String,
    has_token: bool,
    from: usize,
}

type Answers = dyn Fn(&Asked, &mut TcpStream) + Send + Sync;

struct Server {
    port: u16,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Server {
    fn new(answer: impl Fn(u16, &Asked, &mut TcpStream) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let asked: Arc<Mutex<Vec<Asked>>> = Arc::default();
        let log = Arc::clone(&asked);
        let answer: Arc<Answers> = Arc::new(move |asked, out| answer(port, asked, out));
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (log, answer) = (Arc::clone(&log), Arc::clone(&answer));
                thread::spawn(move || serve(stream, &log, &*answer));
            }
        });
        Self { port, asked }
    }

    fn settings(&self, token: Option<&str>) -> Settings {
        Settings {
            endpoint: Some(format!("http://127.0.0.1:{}/", self.port)),
            token: token.map(str::to_owned),
            token_file: None,
        }
    }

    fn hub(&self, token: Option<&str>) -> Hub {
        Hub::new(self.settings(token)).unwrap()
    }

    /// Downloads its model into a home.
    fn pull(&self, home: &Folder, show: &mut dyn FnMut(&Status)) -> Result<Downloaded, Failure> {
        let config = FetcherConfig {
            home: home.0.clone(),
            hub: Settings {
                token_file: Some(home.0.join("token")),
                ..self.settings(None)
            },
            ..FetcherConfig::default()
        };
        pull(config, "org/smol:Q8_0", Arc::new(Nobody), show)
    }

    fn asked(&self) -> Vec<Asked> {
        self.asked.lock().unwrap().clone()
    }
}

/// Reads one request, answers it, and closes the connection.
fn serve(stream: TcpStream, log: &Mutex<Vec<Asked>>, answer: &Answers) {
    let lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let lines: Vec<String> = lines
        .map_while(Result::ok)
        .take_while(|it| !it.is_empty())
        .collect();
    let Some(first) = lines.first() else {
        return;
    };
    let header = |name: &str| {
        let mut found = lines.iter().filter_map(|line| line.split_once(": "));
        let found = found.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value).to_owned()
    };
    let range = header("range");
    let from = range.trim_start_matches("bytes=").trim_end_matches('-');
    let asked = Asked {
        path: first.split(' ').nth(1).unwrap().to_owned(),
        host: header("host"),
        has_token: !header("authorization").is_empty(),
        from: from.parse().unwrap_or(0),
    };
    log.lock().unwrap().push(asked.clone());
    let mut stream = stream;
    answer(&asked, &mut stream);
}

fn say(out: &mut TcpStream, status: &str, headers: &str, body: &[u8]) {
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n");
    let _ = out.write_all(format!("{head}{headers}\r\n").as_bytes());
    let _ = out.write_all(body);
}

struct Nobody;

impl Members for Nobody {
    fn providers(&self, _: &Wanted) -> Providers {
        Providers::Nobody
    }

    fn ask(&self, _: NodeId, _: FileQuestion) -> FileAnswer {
        unreachable!("nobody serves the model")
    }
}

const FILE: &str = "models/hub/org/smol/Smol-Q8_0.gguf";

/// The digests that a home remembers.
fn remembered(home: &Folder) -> Vec<String> {
    let lines = fs::read_to_string(home.0.join("cache/digests")).unwrap();
    lines
        .lines()
        .map(|line| line.split(' ').next().unwrap().to_owned())
        .collect()
}

fn content() -> Vec<u8> {
    (0..3_000_000_u32).map(|n| n.to_le_bytes()[1]).collect()
}

/// A repository with one model, whose server cuts a connection after this many bytes.
fn repository(cut_after: usize, sha256: String) -> Server {
    Server::new(move |port, asked, out| {
        let all = content();
        if asked.path.starts_with("/api/") {
            let files = json!([
                { "type": "file", "path": "README.md", "size": 1 },
                { "type": "file", "path": "Smol-Q8_0.gguf", "size": all.len(),
                  "lfs": { "oid": sha256 } },
            ]);
            say(out, "200 OK", "", files.to_string().as_bytes());
        } else if asked.path.starts_with("/org/") {
            // The files are at another host.
            let to = format!("location: http://localhost:{port}/files/a\r\n");
            say(out, "302 Found", &to, b"");
        } else {
            let rest = &all[asked.from..];
            let (status, range) = match asked.from {
                0 => ("200 OK", String::new()),
                from => {
                    let last = all.len() - 1;
                    let range = format!("content-range: bytes {from}-{last}/{}\r\n", all.len());
                    ("206 Partial Content", range)
                }
            };
            let head = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n{range}\r\n",
                rest.len()
            );
            let _ = out.write_all(head.as_bytes());
            let _ = out.write_all(&rest[..rest.len().min(cut_after)]);
        }
    })
}

fn digest() -> String {
    HEXLOWER.encode(&Sha256::digest(content()))
}

fn digest_for_nodes() -> messages::Digest {
    let content = content();
    let parts: Vec<&[u8]> = content.chunks(1 << 20).collect();
    messages::Digest::of("mesh-node model file v1", &parts)
}

#[test]
fn the_speaker_model_comes_from_its_own_server_once_and_without_the_token() {
    let (server, folder) = (repository(1_000_000, digest()), Folder::new("speakers"));
    let config = |sha256| FetcherConfig {
        home: folder.0.clone(),
        hub: server.settings(Some("secret")),
        speakers: crate::SpeakersSource {
            server: format!("http://127.0.0.1:{}", server.port),
            bytes: content().len() as u64,
            sha256,
        },
        ..FetcherConfig::default()
    };
    let get = |sha256| pull(config(sha256), "Speakers", Arc::new(Nobody), &mut |_| {});
    assert!(get("00".repeat(32)).is_err());
    assert_eq!(models::speaker_model(&folder.0), None);
    let model = get(digest()).unwrap();
    assert_eq!(model.name, "speakers");
    assert!(fs::read(models::speaker_model(&folder.0).unwrap()).unwrap() == content());
    let asked = server.asked();
    assert!(asked.iter().all(|it| !it.has_token));
    assert!(
        asked[0]
            .path
            .ends_with("7e/Resemblyzer-0.1.4-py3-none-any.whl")
    );
    assert!(get(digest()).is_ok() && server.asked().len() == asked.len());
    assert_eq!(LocalModels::look(&folder.0, &Places::default()).models, []);
    fs::write(model.path, "cut off").unwrap();
    let why = get(digest()).unwrap_err().to_string();
    assert!(why.contains("is damaged. Delete it"), "{why}");
}

#[test]
fn a_download_goes_on_after_each_cut_and_the_token_stays_with_the_hub() {
    let (server, folder) = (repository(1_000_000, digest()), Folder::new("cut"));
    folder.put("token", "secret\n");
    let mut told = Vec::new();
    let mut tell = |status: &Status| told.extend(status.progress.as_ref().map(|it| it.done));
    let path = PathBuf::from(server.pull(&folder, &mut tell).unwrap().path);
    assert_eq!(remembered(&folder), [digest_for_nodes().to_string()]);
    assert_eq!(path, folder.0.join(FILE));
    assert_eq!(fs::read(&path).unwrap(), content());
    assert!(
        told.is_sorted() && told.last() == Some(&3_000_000),
        "{told:?}"
    );
    let asked = server.asked();
    let of_files = asked.iter().filter(|it| it.path.starts_with("/files/"));
    let from: Vec<usize> = of_files.clone().map(|it| it.from).collect();
    assert_eq!(from, [0, 1_000_000, 2_000_000]);
    for it in &asked {
        assert_eq!(it.has_token, it.host.starts_with("127.0.0.1"), "{it:?}");
    }
    // It is there now.
    server.pull(&folder, &mut |_| {}).unwrap();
    assert_eq!(
        server.asked().len(),
        asked.len() + 1,
        "only the list of files"
    );
}

#[test]
fn two_commands_share_one_download_and_an_earlier_part_counts() {
    let (server, folder) = (repository(usize::MAX, digest()), Folder::new("shared"));
    let part = folder.put(&format!("{FILE}.part"), "");
    fs::write(&part, &content()[..2_500_000]).unwrap();
    let unfinished = LocalModels::unfinished(&folder.0).remove(0);
    assert_eq!(
        (&*unfinished.name, unfinished.bytes),
        ("Smol-Q8_0", 2_500_000)
    );
    assert_eq!(unfinished.files(), std::slice::from_ref(&part));
    thread::scope(|scope| {
        let both = [(); 2].map(|()| scope.spawn(|| server.pull(&folder, &mut |_| {})));
        let [one, other] = both.map(|one| one.join().unwrap().unwrap());
        assert_eq!(one, other);
    });
    assert_eq!(remembered(&folder), [digest_for_nodes().to_string()]);
    let asked = server.asked();
    let from: Vec<usize> = asked
        .iter()
        .filter(|it| it.path.starts_with("/files/"))
        .map(|it| it.from)
        .collect();
    assert_eq!(from, [2_500_000]);
    assert_eq!(
        fs::read_dir(part.parent().unwrap()).unwrap().count(),
        1,
        "nothing is left over"
    );
}

#[test]
fn a_damaged_file_is_not_kept() {
    let (server, folder) = (
        repository(usize::MAX, "00".repeat(32)),
        Folder::new("damaged"),
    );
    let why = server.pull(&folder, &mut |_| {}).unwrap_err();
    assert!(matches!(why, Failure::Damaged(_)), "{why}");
    let place = folder.0.join("models/hub/org/smol");
    assert_eq!(fs::read_dir(place).unwrap().count(), 0);
}

#[test]
fn nothing_begins_that_the_disk_cannot_hold() {
    let server = Server::new(|_, _, out| {
        let files = json!([{ "type": "file", "path": "Smol-Q8_0.gguf", "size": u64::MAX / 2 }]);
        say(out, "200 OK", "", files.to_string().as_bytes());
    });
    let folder = Folder::new("huge");
    let why = server.pull(&folder, &mut |_| {}).unwrap_err().to_string();
    assert!(why.contains("B free"), "{why}");
    assert_eq!(LocalModels::unfinished(&folder.0), []);
}

#[test]
fn a_download_that_is_refused_or_cut_between_its_files_is_no_model() {
    let server = Server::new(|_, asked, out| {
        let files = json!([{ "type": "file", "path": "Smol-Q8_0.gguf", "size": 9 }]).to_string();
        let status = if asked.path.contains("/tree/") {
            "200 OK"
        } else {
            "403 Forbidden"
        };
        say(out, status, "", files.as_bytes());
    });
    let folder = Folder::new("refused");
    assert!(matches!(
        server.pull(&folder, &mut |_| {}),
        Err(Failure::Hub(_))
    ));
    assert_eq!(LocalModels::unfinished(&folder.0), []);
    folder.put("models/hub/org/big/big-00001-of-00002.gguf", "12");
    folder.put("models/hub/org/big/big-00002-of-00002.gguf.part", "3");
    assert_eq!(LocalModels::unfinished(&folder.0)[0].bytes, 3);
    let config = FetcherConfig {
        home: folder.0.clone(),
        ..FetcherConfig::default()
    };
    let why = pull(config, "big", Arc::new(Nobody), &mut |_| {}).unwrap_err();
    assert!(why.to_string().contains("download org/big:big"), "{why}");
}

#[test]
fn a_model_whose_projector_is_under_way_is_being_downloaded() {
    let folder = Folder::new("projector");
    folder.put("models/hub/org/a/a-Q4_0.gguf", "1");
    let part = fs::File::open(folder.put("models/hub/org/a/mmproj-a.gguf.part", "1")).unwrap();
    let model = LocalModels::look(&folder.0, &Places::default())
        .models
        .remove(0);
    assert!(!model.is_being_downloaded());
    part.lock().unwrap();
    assert!(model.is_being_downloaded());
}

#[test]
fn the_name_that_list_shows_picks_its_own_file() {
    let file = |(path, bytes): (&str, u64)| messages::ports::fetcher::RemoteFile {
        path: path.to_owned(),
        bytes,
        sha256: None,
    };
    let files = [
        ("a-Q6_K_L.gguf", 3),
        ("a-Q6_K.gguf", 2),
        ("ggml-small.bin", 1),
    ]
    .map(file);
    let all = crate::listing::variants(&files);
    for (name, bytes) in [("a-Q6_K", 2), ("whisper-small", 1)] {
        assert_eq!(crate::listing::by_quant(&all, name).unwrap().bytes(), bytes);
    }
}

#[test]
fn a_refusal_says_what_to_do() {
    let server = Server::new(|_, asked, out| {
        let found = json!([{ "id": "org/Smol-GGUF" }]).to_string();
        match &*asked.path {
            path if path.contains("/gated/") => say(out, "401 Unauthorized", "", b"gated"),
            path if path.contains("/terms/") => say(out, "403 Forbidden", "", b"gated"),
            path if path.contains("/busy/") => {
                say(out, "429 Too Many Requests", "retry-after: 7\r\n", b"");
            }
            path if path.contains("search=") => say(out, "200 OK", "", found.as_bytes()),
            path if path.contains("/odd/") => say(out, "200 OK", "", b"<html>"),
            _ => say(out, "404 Not Found", "", b""),
        }
    });
    for (repo, token, expected) in [
        ("gated/a", None, "HF_TOKEN"),
        ("gated/a", Some("secret"), "accept the terms"),
        ("terms/a", Some("secret"), "with the token's account"),
        ("busy/a", None, "in 7 s"),
        ("org/smol", None, "Similar models: org/Smol-GGUF"),
        ("odd/a", None, "like a model hub"),
    ] {
        let why = server.hub(token).files(repo).unwrap_err().to_string();
        assert!(why.contains(expected) && !why.contains("secret"), "{why}");
    }
    let settings = Settings {
        endpoint: Some("huggingface.co".to_owned()),
        ..Settings::default()
    };
    assert!(
        Hub::new(settings)
            .unwrap_err()
            .to_string()
            .contains("https://")
    );
}

#[test]
fn models_of_other_programs_are_found_by_their_names() {
    let folder = Folder::new("local");
    let digest = "ab".repeat(32);
    let manifest = json!({ "layers": [
        { "mediaType": "application/vnd.ollama.image.template", "digest": "sha256:00" },
        { "mediaType": "application/vnd.ollama.image.model", "digest": format!("sha256:{digest}") },
    ]});
    let manifest = manifest.to_string();
    let library = "ollama/manifests/registry.ollama.ai/library";
    folder.put(&format!("{library}/llama3.2/3b"), &manifest);
    folder.put(&format!("{library}/llama3.2/latest"), &manifest);
    folder.put(&format!("{library}/broken/latest"), "{}");
    let blob = folder.put(&format!("ollama/blobs/sha256-{digest}"), "weights");
    folder.put("studio/org/Qwen-GGUF/Qwen-Q4_K_M.gguf", "12345");
    folder.put("studio/org/Qwen-GGUF/mmproj-Qwen.gguf", "1");
    folder.put("cpp/manifest=org=Phi-GGUF=latest.json", "{}");
    folder.put("cpp/org_Phi-GGUF_phi-Q8_0.gguf", "1");
    let big = "hub/models--org--Big-GGUF/snapshots/1/Big-00001-of-00002.gguf";
    folder.put(big, "12");
    folder.put(&big.replace("00001-of", "00002-of"), "345");
    folder.put("home/models/own.gguf", "1");
    folder.put("home/models/hub/org/Smol-GGUF/Smol-Q8_0.gguf", "1");
    let place = |name: &str| vec![folder.0.join(name)];
    let places = Places {
        ollama: place("ollama"),
        lm_studio: place("studio"),
        llama_cpp: place("cpp"),
        hub: place("hub"),
    };
    let local = LocalModels::look(&folder.0.join("home"), &places);
    let found = |text: &str| {
        let found = local.find(text, Hub::ENDPOINT).into_iter();
        found
            .map(|it| (&*it.name, it.owner, it.bytes))
            .collect::<Vec<_>>()
    };
    assert_eq!(local.models.len(), 7, "{:?}", local.models);
    assert_eq!(found("llama3.2"), [("llama3.2", Owner::Ollama, 7)]);
    assert_eq!(found("llama3.2:3b"), [("llama3.2:3b", Owner::Ollama, 7)]);
    assert_eq!(
        found("org/qwen-gguf"),
        [("Qwen-Q4_K_M", Owner::LmStudio, 5)]
    );
    assert_eq!(found("hf.co/org/Qwen-GGUF:Q8_0"), []);
    assert_eq!(found("PHI-q8_0"), [("phi-Q8_0", Owner::LlamaCpp, 1)]);
    assert_eq!(found("Big"), [("Big", Owner::Hub, 5)]);
    assert_eq!(found("own.gguf"), [("own", Owner::User, 1)]);
    assert_eq!(found("org/Smol-GGUF"), [("Smol-Q8_0", Owner::MeshNode, 1)]);
    let llama = local.find("llama3.2:3b", Hub::ENDPOINT)[0];
    assert_eq!(llama.reference(), format!("llama3.2:3b={}", blob.display()));
    assert_eq!(local.find("big", Hub::ENDPOINT)[0].files().len(), 2);
    let none = LocalModels::look(Path::new("nowhere"), &Places::default());
    assert!(none.models.is_empty());
}

#[test]
fn an_expired_token_is_sent_once_and_public_models_are_read_without_it() {
    let server =
        Server::new(
            |_, asked, out| match asked.has_token || asked.path.contains("gated") {
                true => say(out, "401 Unauthorized", "", b"Invalid credentials"),
                false => say(
                    out,
                    "200 OK",
                    "",
                    br#"[{"type":"file","path":"a.gguf","size":1}]"#,
                ),
            },
        );
    let hub = server.hub(Some("expired"));
    let files = hub.files("org/public").unwrap();
    assert!(hub.beginning("org/public", &files[0]).is_ok());
    let tokens: Vec<bool> = server.asked().iter().map(|it| it.has_token).collect();
    assert_eq!(tokens, [true, false, false]);
    let why = hub.files("org/gated").unwrap_err().to_string();
    assert!(
        why.contains("your token has expired or is invalid"),
        "{why}"
    );
}

#[test]
fn a_busy_hub_is_waited_for_as_long_as_it_says() {
    for (headers, expected) in [
        ("RateLimit: \"api\";r=0;t=55\r\n", 56),
        (
            "ratelimit: \"pages\";r=9;t=200, \"api\"; t=7; r=0\r\nretry-after: 3\r\n",
            8,
        ),
        ("ratelimit: \"api\";r=499;t=280\r\nretry-after: 3\r\n", 3),
        ("ratelimit: \"api\";r=0;t=soon\r\n", 30),
    ] {
        let server = Server::new(move |_, _, out| say(out, "429 Too Many Requests", headers, b""));
        let hub = server.hub(None);
        for why in [hub.files("org/a").err(), hub.find("qwen").err()] {
            let why = why.unwrap().to_string();
            assert!(
                why.ends_with(&format!("Try again in {expected} s")),
                "{why}"
            );
        }
    }
}

#[test]
fn draft_files_on_the_disk_are_no_models() {
    let folder = Folder::new("drafts");
    for path in [
        "home/models/hub/org/a/a-Q4_0.gguf",
        "home/models/hub/org/a/mtp-a.gguf",
        "home/models/hub/org/a/MTP/a-Q8_0.gguf",
        "home/models/eagle3-b.gguf",
        "studio/org/c/dflash-c.gguf",
        "cache/manifest=org=d=latest.json",
        "cache/org_d_d-MTP-Q4_0.gguf",
        "cache/org_d_dspark-d-Q8_0.gguf",
        "cache/org_d_MTP_d-Q8_0.gguf",
    ] {
        folder.put(path, "GGUF");
    }
    let places = Places {
        lm_studio: vec![folder.0.join("studio")],
        llama_cpp: vec![folder.0.join("cache")],
        ..Places::default()
    };
    let home = folder.0.join("home");
    let local = LocalModels::look(&home, &places);
    let names: Vec<&str> = local.models.iter().map(|it| &*it.name).collect();
    assert_eq!(names, ["a-Q4_0", "d-MTP-Q4_0"]);
    assert_eq!(models::downloads(&home), [local.models[0].path.clone()]);
}
