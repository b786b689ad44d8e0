//! Each example as a user runs it.

use crate::Folder;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// A process that ends with the test, and the lines that it prints.
struct Program(Child, Receiver<String>);

impl Program {
    fn start(path: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new(path);
        let mut child = command
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (lines, printed) = channel();
        let output = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|it| lines.send(it))
        });
        Self(child, printed)
    }

    /// The rest of the next line that begins so.
    #[track_caller]
    fn line(&self, begins: &str) -> String {
        loop {
            let line = self.1.recv_timeout(Duration::from_secs(60)).expect(begins);
            if let Some(rest) = line.strip_prefix(begins) {
                return rest.to_owned();
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn serve(folder: &Folder, model: &str) -> (Program, String) {
    let server = Program::start(
        env!("CARGO_BIN_EXE_serve"),
        &[&folder.join("server"), model],
    );
    let ticket = server.line("ticket: ");
    (server, ticket)
}

#[test]
fn the_client_is_answered_by_the_app_that_serves() {
    let model = if cfg!(feature = "llama") {
        "builtin"
    } else {
        "scripted"
    };
    let folder = Folder::new("client");
    let (server, ticket) = serve(&folder, model);
    let model = server.line("models: ");
    let arguments = [&folder.join("client"), &ticket, &model, "Once upon a time"];
    let output = Command::new(env!("CARGO_BIN_EXE_client"))
        .args(arguments)
        .output()
        .unwrap();
    assert!(
        output.status.success() && output.stdout.len() > 10,
        "{output:?}"
    );
    assert_eq!(
        [server.line("online: "), server.line("offline: ")],
        ["guest", "guest"]
    );
}

#[test]
fn two_members_ping_each_other_and_one_sees_the_other_die() {
    let (folder, ping) = (Folder::new("ping"), env!("CARGO_BIN_EXE_ping"));
    let first = Program::start(ping, &[&folder.join("first")]);
    let second = Program::start(ping, &[&folder.join("second"), &first.line("ticket: ")]);
    first.line("pong 1 for ");
    second.line("pong 1 for \"guest\" from ping@");
    drop(second);
    assert!(first.line("down: ping@").ends_with("was lost"));
}

#[test]
fn the_queue_summarises_a_thousand_texts_although_a_worker_and_the_queue_die() {
    let (folder, queue) = (Folder::new("queue"), env!("CARGO_BIN_EXE_queue"));
    let (server, ticket) = serve(&folder, "scripted");
    let worker = Program::start(queue, &[&folder.join("worker"), &ticket, "scripted"]);
    server.line("online: ");
    let texts: String = (1..=1_000).map(|n| format!("text number {n}\n")).collect();
    std::fs::write(folder.join("texts"), texts).unwrap();
    let arguments = [
        &folder.join("queue"),
        &ticket,
        "scripted",
        &folder.join("texts"),
    ];
    let first = Program::start(queue, &arguments);
    let summary = first.line("1: ");
    drop((worker, first));
    let mut second = Program::start(queue, &arguments);
    assert_eq!(second.line("1: "), summary, "it is not summarised again");
    for n in 2..=1_000 {
        assert!(second.line(&format!("{n}: ")).len() > 10);
    }
    assert!(second.0.wait().unwrap().success());
}

#[test]
fn no_example_has_more_than_150_lines() {
    let sources = [
        include_str!("../client.rs"),
        include_str!("../serve.rs"),
        include_str!("../ping.rs"),
        include_str!("../queue.rs"),
    ];
    let lines = sources.map(|source| source.lines().count());
    assert!(lines.iter().all(|lines| *lines <= 150), "{lines:?}");
}

#[test]
fn each_question_is_answered_by_a_child() {
    let folder = Folder::new("answers");
    let arguments = [&folder.join("home"), "scripted", "One?", "Two?"];
    let program = Program::start(env!("CARGO_BIN_EXE_answers"), &arguments);
    for line in ["answer 0: ", "answer 1: "].map(|it| program.line(it)) {
        assert!(line.len() > 40 && !line.contains("no answer"), "{line}");
    }
}
