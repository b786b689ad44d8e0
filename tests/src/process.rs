//! Processes of `mesh-node`.

use crate::{CHAT, Reply, Stream, chat, get, post, stream};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

/// Longer than a start takes on any machine.
const START_WAIT: Duration = Duration::from_secs(60);

/// Where a program that tests start writes what it logs, in its home.
const LOG: &str = "test.log";

/// The words that start a node on free ports.
pub const SERVE: [&str; 5] = ["serve", "--api", "127.0.0.1:0", "--console", "127.0.0.1:0"];

/// A folder that is removed with the last value for it, unless its test fails.
#[derive(Clone, Debug)]
#[must_use]
pub struct Folder(Arc<Path>);

impl Folder {
    /// An empty folder.
    #[expect(clippy::new_without_default, reason = "each one is another")]
    pub fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let n = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("mesh-system-{}-{n}", std::process::id()));
        // A folder of an earlier process with the same number is no use to anyone.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).expect("a folder for a home");
        Self(path.into())
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// What all programs with this home have logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.0.join(LOG)).expect("a log")
    }
}

impl AsRef<Path> for Folder {
    fn as_ref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if Arc::strong_count(&self.0) > 1 {
            return;
        }
        if std::thread::panicking() {
            // What the nodes of a failed test logged explains it.
            eprintln!("kept: {}", self.0.display());
            return;
        }
        // A folder that stays behind harms nobody.
        let _ = fs::remove_dir_all(self.path());
    }
}

/// A program under test, as the build left it beside this test's own binary.
pub fn binary(name: &str) -> PathBuf {
    let mut path = std::env::current_exe().expect("this test's path");
    path.pop();
    if path.ends_with("deps") {
        path.pop();
    }
    let binary = path.join(name);
    assert!(
        binary.exists(),
        "build it first: cargo build -p {name} (no {})",
        binary.display()
    );
    binary
}

/// A command on a home, without the caller's variables that would change it.
pub fn command(home: impl AsRef<Path>, arguments: &[&str]) -> Command {
    let mut command = Command::new(binary("mesh-node"));
    command
        .arg("--home")
        .arg(home.as_ref())
        .args(arguments)
        .env_remove("MESH_API_PORT")
        .env_remove("MESH_CONSOLE_PORT")
        .env_remove("MESH_LOG")
        .stdin(Stdio::null());
    command
}

/// The command of a node on loopback, any ports.
pub fn serving(home: impl AsRef<Path>, arguments: &[&str]) -> Command {
    let listen: &[&str] = match arguments.contains(&"--listen") {
        true => &[],
        false => &["--listen", "127.0.0.1:0"],
    };
    command(home, &[&SERVE[..], listen, arguments].concat())
}

/// Runs a command to its end.
#[must_use]
pub fn run(home: impl AsRef<Path>, arguments: &[&str]) -> Output {
    finish(&mut command(home, arguments))
}

/// Runs a command to its end. One that goes on instead, as a node does, fails its test.
#[must_use]
pub fn finish(command: &mut Command) -> Output {
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = child.spawn().expect("the command runs");
    let pid = child.id();
    let (sender, ended) = mpsc::channel();
    // Nobody waits any more once the deadline is over.
    std::thread::spawn(move || drop(sender.send(child.wait_with_output())));
    if let Ok(output) = ended.recv_timeout(START_WAIT) {
        return output.expect("its output");
    }
    signal(pid, "KILL");
    panic!("it does not end: {command:?}");
}

/// A command within another one that sets up its surroundings, such as `unshare --net`.
pub fn within(surroundings: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(surroundings[0]);
    command
        .args(&surroundings[1..])
        .arg(inner.get_program())
        .args(inner.get_args())
        .stdin(Stdio::null());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// Sends a signal, by its name, to the process with this number.
pub fn signal(pid: u32, name: &str) {
    let kill = Command::new("kill")
        .args([format!("-{name}"), pid.to_string()])
        .status();
    assert!(kill.expect("kill runs").success(), "kill -{name}");
}

/// A process that is killed when its value is dropped.
#[derive(Debug)]
#[must_use]
pub struct Process(pub Child);

impl Process {
    /// Starts a program, which logs to a file in this home.
    pub fn start(home: &Folder, command: &mut Command) -> (Self, Lines) {
        let mut log = fs::File::options();
        let log = log.create(true).append(true).open(home.0.join(LOG));
        let command = command.stdout(Stdio::piped()).stderr(log.expect("a log"));
        let mut child = command.spawn().expect("it starts");
        let lines = Lines::of(&mut child);
        (Self(child), lines)
    }

    /// Waits for its end; true where it ends well.
    #[must_use]
    pub fn wait(&mut self) -> bool {
        self.0.wait().expect("it ends").success()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// What a process prints, as it comes.
#[derive(Debug)]
pub struct Lines(Receiver<String>);

impl Lines {
    /// Of a process whose standard output is a pipe.
    pub fn of(child: &mut Child) -> Self {
        let stdout = child.stdout.take().expect("a pipe");
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Self(lines)
    }

    /// The next line. The test fails if none comes in time.
    pub fn wait_for_line(&self) -> String {
        let line = self.0.recv_timeout(START_WAIT);
        line.expect("another line is printed")
    }

    /// The rest of the next line that begins with this.
    fn wait_for(&self, begin: &str) -> String {
        loop {
            if let Some(rest) = self.wait_for_line().strip_prefix(begin) {
                return rest.to_owned();
            }
        }
    }
}

/// A running relay. Dropping it kills it.
#[derive(Debug)]
#[must_use]
pub struct Relay {
    process: Process,
    lines: Lines,
    /// Its home.
    pub home: Folder,
    /// Its address with its secret, as it printed it.
    pub url: String,
}

impl Relay {
    /// Starts `mesh-relay serve` on loopback and waits until it listens. Port 0 takes any.
    pub fn serve(home: &Folder, port: u16, more: &[&str]) -> Self {
        let mut serve = Command::new(binary("mesh-relay"));
        serve
            .args(["serve", "--listen", &format!("127.0.0.1:{port}"), "--home"])
            .arg(home.path())
            .args(more)
            .env_remove("MESH_LOG")
            .stdin(Stdio::null());
        let (process, lines) = Process::start(home, &mut serve);
        Self {
            url: lines.wait_for_line(),
            process,
            lines,
            home: home.clone(),
        }
    }

    /// What it prints next: of a new community its address, and then the key of its owner.
    pub fn next_line(&self) -> String {
        self.lines.wait_for_line()
    }

    /// The port that it listens at.
    pub fn port(&self) -> u16 {
        let address = self.url.split('/').nth(2).expect("an address");
        let port = address.rsplit(':').next().expect("a port");
        port.parse().expect("a number")
    }

    /// Asks it to stop; true where it does so gracefully.
    #[must_use]
    pub fn stop(mut self) -> bool {
        signal(self.process.0.id(), "TERM");
        self.process.wait()
    }
}

/// A serving node. Dropping it kills it.
#[derive(Debug)]
#[must_use]
pub struct Node {
    process: Process,
    /// Its home.
    pub home: Folder,
    /// Its id, as it printed it.
    pub id: String,
    /// Where its API listens.
    pub api: String,
    /// Where its management API listens.
    pub console: String,
    /// The address of its public listener, if it was started with `--public`.
    pub public: String,
    login: std::sync::OnceLock<String>,
}

impl AsRef<Path> for Node {
    fn as_ref(&self) -> &Path {
        self.home.path()
    }
}

impl Node {
    /// Starts `mesh-node serve` on loopback, any ports, and waits until it is ready.
    pub fn serve(home: &Folder, arguments: &[&str]) -> Self {
        Self::start(home, &mut serving(home, arguments))
    }

    /// The same, but it listens for peers on every interface, as a node does by default.
    pub fn serve_everywhere(home: &Folder, arguments: &[&str]) -> Self {
        Self::start(home, &mut command(home, &[&SERVE[..], arguments].concat()))
    }

    /// The same, with a command that serves this home.
    pub fn start(home: &Folder, serve: &mut Command) -> Self {
        let (process, lines) = Process::start(home, serve);
        let begins = ["node ", "api http://", "management http://"];
        let [id, api, console] = begins.map(|begin| lines.wait_for(begin));
        let has_public = serve.get_args().any(|it| it == "--public");
        let public = has_public.then(|| lines.wait_for("public http://"));
        lines.wait_for("ready");
        Self {
            process,
            home: home.clone(),
            id,
            api: api.trim_end_matches("/v1").to_owned(),
            console,
            public: public.unwrap_or_default(),
            login: std::sync::OnceLock::new(),
        }
    }

    /// The process's number.
    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// Sends a signal by its name.
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Kills it at once, as a power cut would.
    pub fn kill(&mut self) {
        self.process.0.kill().expect("it can be killed");
        self.process.0.wait().expect("it is gone");
    }

    /// Whether it still runs.
    pub fn runs(&mut self) -> bool {
        let ended = self.process.0.try_wait().expect("it can be asked");
        ended.is_none()
    }

    /// Waits for its end.
    #[must_use]
    pub fn wait(&mut self) -> bool {
        self.process.wait()
    }

    /// The scripted engine's whole answer to a chat, which is no error.
    #[track_caller]
    pub fn answer(&self, seed: u64, tokens: u32) -> Reply {
        let reply = post(&self.api, CHAT, &chat(seed, tokens, false));
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply
    }

    /// The same answer as a stream.
    pub fn stream(&self, seed: u64, tokens: u32) -> Stream {
        stream(&self.api, CHAT, &chat(seed, tokens, true))
    }

    /// Logs in as a browser does, and returns its key.
    pub fn log_in(&self) -> String {
        let opened = crate::json_of(&self.home, &["console", "--open"]);
        let link = opened["link"].as_str().and_then(|it| it.split_once('#'));
        let body = serde_json::json!({ "link": link.expect("a link").1, "stay": true });
        let login = crate::post(&self.console, "/api/login", &body.to_string()).json();
        login["key"].as_str().expect("a key").to_owned()
    }

    /// The key of one browser, which logs in at its first use.
    pub fn login(&self) -> &str {
        self.login.get_or_init(|| self.log_in())
    }

    /// Its status, from the management API.
    pub fn status(&self) -> Value {
        let reply = get(&self.console, "/api/status");
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.json()
    }

    /// Waits until this many peers are active here.
    pub fn wait_for_peers(&self, count: usize) {
        self.wait_for_count(count, "peers", |peer| peer["phase"] == "active");
    }

    /// Waits until this many active peers are known to serve a model.
    pub fn wait_for_providers(&self, count: usize) {
        self.wait_for_count(count, "providers", |peer| {
            let models = peer["models"].as_array();
            peer["fresh"] == true && models.is_some_and(|models| !models.is_empty())
        });
    }

    fn wait_for_count(&self, count: usize, what: &str, is_one: fn(&Value) -> bool) {
        self.wait_for(what, |status| {
            let peers = status["peers"].as_array().into_iter().flatten();
            peers.filter(|peer| is_one(peer)).count() == count
        });
    }

    /// Waits until its model list names this model, or does not.
    pub fn wait_for_model(&self, model: &str, listed: bool) {
        self.wait_for(model, |_| {
            let reply = get(&self.api, "/v1/models").json();
            let models = reply["data"].as_array().cloned().unwrap_or_default();
            models.iter().any(|entry| entry["id"] == model) == listed
        });
    }

    /// Polls the status until the condition holds.
    pub fn wait_for(&self, what: &str, mut holds: impl FnMut(&Value) -> bool) {
        let mut last = Value::Null;
        for _ in 0..1_000 {
            last = self.status();
            if holds(&last) {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("{what}: {last:#}");
    }
}
