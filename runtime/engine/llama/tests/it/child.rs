//! Tests the engine process: its privileges, its failures and the driver's response.

use crate::forge::Value;
use crate::home::{config, put};
use crate::world::{Home, Seen, World, says};
use kernel::Exit;
use messages::ports::engine::{Command, Drawn, Event};
use messages::{Micros, Refusal};
use models::{LlamaConfig, ModelFile};
use std::fs;
use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{ChildStdin, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Finds the engine process by the home's name in its command line.
pub(crate) fn child(world: &World) -> Option<u32> {
    children(world).first().copied()
}

/// The processes of all models, in start order.
pub(crate) fn children(world: &World) -> Vec<u32> {
    let mark = world.home.as_ref().unwrap().0.file_name().unwrap();
    let mark = mark.as_encoded_bytes();
    let me = std::process::id();
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let ids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let own = ids.filter(|id| {
        let line = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
        *id != me && line.split(|byte| *byte == 0).any(|part| part == mark)
    });
    own.collect()
}

pub(crate) async fn gone(id: u32) {
    for _ in 0..2_000 {
        if !fs::exists(format!("/proc/{id}")).unwrap() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("the process {id} is still there");
}

pub(crate) fn kill(id: u32) {
    signal(id, "-KILL");
}

pub(crate) fn signal(id: u32, name: &str) {
    let mut kill = std::process::Command::new("kill");
    let status = kill.args([name, &id.to_string()]).status();
    assert!(status.unwrap().success());
}

/// Runs a script instead of the engine, with the home's name as `$0`.
fn run_script(script: &str, config: &mut LlamaConfig) {
    let mark = config.engine_command.pop().unwrap();
    config.engine_command = ["/bin/sh", "-c", script, &mark].map(str::to_owned).to_vec();
}

/// Waits for the engine to fail and returns the reason.
async fn failure(world: &mut World) -> String {
    let event = world.event().await;
    let Event::Failed { why } = event else {
        panic!("not failed: {event:?}")
    };
    why.to_string()
}

/// Asserts that the driver exits with this reason when the script replaces the engine.
async fn ends_with(script: &str, expected: &str) {
    let (home, config) = config("tiny", |config| {
        run_script(script, config);
        config.silence_max = Micros::from_secs(1);
    });
    let mut world = World::start(home, config).await;
    world.tell(Command::Attach);
    let why = failure(&mut world).await;
    assert!(why.contains(expected), "'{script}' was answered by '{why}'");
    assert_eq!(world.seen().await, Seen::Down(Exit::Failed(why)));
    world.system.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_engine_fails_jobs_and_restarts() {
    let mut world = World::ready("tiny", |_| {}).await;
    let advert = world.advert.clone();
    let job = world.job(says("hello"));
    let whole = world.answer(&job, 20).await;
    world.begun(&job).await;
    let first = child(&world).unwrap();
    kill(first);
    let why = failure(&mut world).await;
    assert!(why.contains("signal 9"), "{why}");
    assert!(matches!(world.seen().await, Seen::Down(Exit::Failed(_))));
    assert_eq!(world.attach().await, advert);
    assert_ne!(child(&world), Some(first));
    let lost = world.step(&[job.id]).await.remove(0);
    assert!(matches!(lost, Drawn::Failed(Refusal::EngineFailed(_))));
    assert_eq!(world.answer(&job, 20).await, whole);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drops_privileges_and_exits_on_shutdown() {
    let world = World::ready("tiny", |config| {
        config.environment = vec![("CUDA_VISIBLE_DEVICES".to_owned(), "0".to_owned())];
    })
    .await;
    let id = child(&world).unwrap();
    let read = |name: &str| fs::read_to_string(format!("/proc/{id}/{name}")).unwrap();
    let status = read("status");
    assert!(status.contains("NoNewPrivs:\t1"), "{status}");
    assert!(status.contains("Seccomp:\t2"), "{status}");
    let environment = read("environ");
    let mut variables: Vec<&str> = environment.split_terminator('\0').collect();
    variables.sort_unstable();
    let expected = "CUDA_VISIBLE_DEVICES=0 GGML_NO_BACKTRACE=1 GOMP_SPINCOUNT=4000";
    assert_eq!(variables.join(" "), expected);
    let limits = read("limits");
    let limit = |name: &str| -> Vec<&str> {
        let line = limits.lines().find(|line| line.starts_with(name)).unwrap();
        line[name.len()..].split_whitespace().take(2).collect()
    };
    assert_eq!(limit("Max core file size"), ["0", "0"]);
    assert_eq!(limit("Max file size"), ["0", "0"]);
    assert_eq!(limit("Max open files"), ["256", "256"]);
    world.system.stop().await;
    gone(id).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn protocol_violation_fails_driver() {
    for (frame, expected) in [
        (r"\377\377\377\377", "too long"),
        (r"\002\000\000\000\011\011", "malformed"),
        // An unsolicited, empty Stepped.
        (
            r"\003\000\000\000\003\004\000",
            "process sent an unexpected reply",
        ),
        // A Ready from the child, although only the parent decides which models are served.
        (
            r"\003\000\000\000\003\000\000",
            "process sent an unexpected reply",
        ),
        ("", "did not respond for 1.000 s"),
    ] {
        ends_with(&format!("printf '{frame}'; sleep 60"), expected).await;
    }
    let script = "echo out of memory >&2; exit 3";
    ends_with(script, "exited with 3: out of memory").await;
    // The script requests and releases turns, but never reads its input.
    let script = r"while :; do printf '\001\000\000\000\013\001\000\000\000\014'; done";
    ends_with(script, "is not accepting").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_reply_for_wrong_jobs_fails_driver() {
    // The script reads the load frame and reports its placement, then answers a step with no jobs.
    let script = r"read='dd bs=65536 count=1 of=/dev/null'
        $read; printf '\021\000\000\000\001\000\144\144\000\000\000\000\000\001\000\000'
        printf '\000\000\000\000\000'
        $read; sleep 1; printf '\003\000\000\000\003\004\000'; sleep 60";
    let (home, config) = config("tiny", |config| run_script(script, config));
    let mut world = World::attached(home, config).await;
    let job = world.job(says("hello"));
    world.tell(Command::Begin(Box::new(job.clone())));
    world.tell(Command::Step(vec![job.id]));
    let why = failure(&mut world).await;
    assert!(why.contains("process sent an unexpected reply"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_reports_spawn_failure_and_keeps_running() {
    let (home, config) = config("tiny", |config| config.engine_command.clear());
    let mut world = World::start(home, config).await;
    for _ in 0..2 {
        world.tell(Command::Attach);
        assert!(failure(&mut world).await.contains("engine_main"));
    }
    let job = world.job(says("hello"));
    assert!(matches!(world.begin(&job).await, Event::Rejected { .. }));
    assert!(matches!(world.step(&[job.id]).await[0], Drawn::Failed(_)));
}

/// A file with a valid header but an invalid model.
fn odd(home: &Home) -> ModelFile {
    put(home, "odd", |forge| {
        forge.set("llama.block_count", Value::U32(7));
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_unsupported_architecture() {
    let (home, mut config) = config("tiny", |_| {});
    config.models = vec![put(&home, "future", |forge| {
        for (name, _) in &mut forge.pairs {
            *name = name.replace("llama.", "qwen9.");
        }
        forge.set("general.architecture", Value::Text("qwen9".to_owned()));
    })];
    let mut world = World::start(home, config).await;
    world.tell(Command::Attach);
    let why = failure(&mut world).await;
    assert!(
        why.contains("its architecture, 'qwen9', is too new"),
        "{why}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_unloadable_model_by_name() {
    let (home, mut config) = config("tiny", |_| {});
    config.models = vec![odd(&home)];
    let mut world = World::start(home, config).await;
    for _ in 0..2 {
        world.tell(Command::Attach);
        let why = failure(&mut world).await;
        assert!(
            why.contains("odd is not served: llama.cpp could not"),
            "{why}"
        );
    }
    assert_eq!(child(&world), None, "nothing is tried for ever");
}

/// A template that loops forever or exhausts memory, depending on the user's message.
const OBEDIENT: &str = "{% for m in messages %}{{ m.content }}{% if 'wait' in m.content %}\
    {% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}{% endif %}\
    {% if 'grow' in m.content %}{% set all = namespace(text='xx') %}{% for i in range(50) %}\
    {% set all.text = all.text ~ all.text %}{% endfor %}{% endif %}{% endfor %}";

/// The `tiny` model with a different template.
fn with_template(home: &Home, name: &str, template: &str) -> ModelFile {
    put(home, name, |forge| {
        forge.set("tokenizer.chat_template", Value::Text(template.to_owned()));
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runaway_template_fails_only_its_request() {
    let (home, mut config) = config("tiny", |_| {});
    config.models = vec![with_template(&home, "obedient", OBEDIENT)];
    let mut world = World::attached(home, config).await;
    let engine = child(&world);
    for (order, expected) in [("wait", "too much time"), ("grow", "failed")] {
        let job = world.job(says(order));
        let why = world.unsupported(&job).await;
        assert!(why.contains(expected), "{order}: {why}");
        assert_eq!(world.ask(says("hello"), 4).await.ids.len(), 4);
    }
    assert_eq!(child(&world), engine, "the engine went on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_model_or_template_does_not_affect_others() {
    let (home, mut config) = config("tiny", |_| {});
    let endless = OBEDIENT.replace("'wait' in m.content", "true");
    config.models.insert(0, odd(&home));
    // Short names let all three models fit in the note.
    config.models.push(with_template(&home, "hog", &endless));
    let mut world = World::attached(home, config).await;
    assert_eq!(&*world.advert.name, "tiny");
    let note = world.note("hog is not served").await;
    for part in [
        "odd is not served",
        "too much time",
        "tiny on the processor, context",
    ] {
        assert!(note.contains(part), "{note}");
    }
    assert_eq!(world.ask(says("hello"), 4).await.ids.len(), 4);
}

/// Starts the engine through a script, which receives an unused path and the command.
fn start_by(script: &str, config: &mut LlamaConfig) {
    let home = std::env::temp_dir().join(&config.engine_command[1]);
    let tried = home.join("tried");
    let shell = ["/bin/sh", "-c", script, tried.to_str().unwrap()].map(str::to_owned);
    config.engine_command.splice(0..0, shell);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_during_load_does_not_affect_other_models() {
    // The first process crashes while loading the first model.
    let script = r#"if mkdir "$0" 2>/dev/null; then
            dd bs=65536 count=1 of=/dev/null; printf '\002\000\000\000\000\000'; exit 3
        fi; exec "$1" "$2" "$3""#;
    let (home, mut config) = config("tiny", |config| start_by(script, config));
    config.models.insert(0, odd(&home));
    let mut world = World::attached(home, config).await;
    assert_eq!(&*world.advert.name, "tiny");
    let note = world.note("odd is not served").await;
    let expected = "odd is not served: the engine's process exited with 3";
    assert!(note.contains(expected), "{note}");
}

#[test]
fn reports_sandbox_status() {
    let command = [env!("CARGO_BIN_EXE_llama-engine").to_owned()];
    let found = models::confinement(&command, &[]).unwrap();
    // A kernel may lack Landlock, but all support seccomp.
    let calls = "opens no connection, and starts no program".to_owned();
    assert!(found.holds.contains(&calls), "{found:?}");
    assert_eq!(found.holds.len() + found.lacks.len(), 2, "{found:?}");
    let missing = models::confinement(&["/missing".to_owned()], &[]).unwrap_err();
    assert!(missing.to_string().contains("/missing"), "{missing}");
}

#[test]
fn dies_with_parent_thread_despite_open_pipe() {
    let (sender, started) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let parent = std::thread::spawn(move || {
        sender.send(engine()).unwrap();
        let _ = released.recv();
    });
    let (mut child, pipe) = started.recv().unwrap();
    // By then it has set its parent-death signal.
    wait_for_first_read(&child);
    drop(release);
    parent.join().unwrap();
    let status = ended(&mut child);
    assert_eq!(status.signal(), Some(9));
    drop(pipe);
}

#[test]
fn closes_inherited_descriptors() {
    let script = r#"exec 3</dev/zero 9</dev/zero && exec "$0""#;
    let mut child = std::process::Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_llama-engine")])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    wait_for_first_read(&child);
    for descriptor in fs::read_dir(format!("/proc/{}/fd", child.id())).unwrap() {
        let file = fs::read_link(descriptor.unwrap().path()).unwrap();
        assert_ne!(file.to_str(), Some("/dev/zero"));
    }
    drop(child.stdin.take());
    assert!(ended(&mut child).success());
}

/// Waits until the engine reads from its duplicate of stdin.
fn wait_for_first_read(child: &std::process::Child) {
    let file =
        |descriptor: u32| fs::read_link(format!("/proc/{}/fd/{descriptor}", child.id())).ok();
    let reads = || {
        let call = fs::read_to_string(format!("/proc/{}/syscall", child.id())).ok()?;
        let descriptor = call.strip_prefix("0 0x")?.split(' ').next()?;
        Some(file(u32::from_str_radix(descriptor, 16).ok()?)? == file(0)?)
    };
    for _ in 0..5_000 {
        if reads() == Some(true) {
            return;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    panic!("it does not wait for a frame");
}

/// Spawns the engine as a child of this test, and returns the write end of its stdin.
fn engine() -> (std::process::Child, ChildStdin) {
    let mut child = std::process::Command::new(env!("CARGO_BIN_EXE_llama-engine"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let pipe = child.stdin.take().unwrap();
    (child, pipe)
}

/// Waits for a process to exit on its own.
fn ended(child: &mut std::process::Child) -> std::process::ExitStatus {
    for _ in 0..5_000 {
        if let Some(status) = child.try_wait().unwrap() {
            return status;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    child.kill().unwrap();
    panic!("it does not end by itself");
}

/// Captures the node's first frame to its engine, using a script in place of the engine.
async fn load_frame() -> (World, Vec<u8>) {
    let folder = std::env::temp_dir();
    let folder = folder.display();
    let script = format!("dd bs=4194304 count=1 of={folder}/$0/frame status=none; sleep 60");
    let (home, config) = config("tiny", |config| run_script(&script, config));
    let file = home.0.join("frame");
    let world = World::start(home, config).await;
    world.tell(Command::Attach);
    for _ in 0..2_000 {
        let frame = fs::read(&file).unwrap_or_default();
        if let Some((length, body)) = frame.split_first_chunk() {
            assert_eq!(u32::from_le_bytes(*length) as usize, body.len());
            return (world, frame);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("no frame was written");
}

#[test]
fn exits_when_pipe_closes_before_first_frame() {
    let (mut child, pipe) = engine();
    drop(pipe);
    assert!(ended(&mut child).success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exits_when_pipe_closes_after_load() {
    // The world keeps the model file alive.
    let (_world, frame) = load_frame().await;
    let (mut child, mut pipe) = engine();
    pipe.write_all(&frame).unwrap();
    let output = child.stdout.as_mut().unwrap();
    // Loaded is the second message variant. It holds a placement or an error.
    loop {
        let mut length = [0; 4];
        output.read_exact(&mut length).unwrap();
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        output.read_exact(&mut body).unwrap();
        if body[0] == 1 {
            assert_eq!(body[1], 0, "{}", String::from_utf8_lossy(&body));
            break;
        }
    }
    assert!(child.try_wait().unwrap().is_none(), "it serves");
    drop(pipe);
    assert_eq!(ended(&mut child).signal(), Some(9), "it kills itself");
}
