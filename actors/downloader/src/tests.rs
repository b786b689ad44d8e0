//! Unit tests for the downloader, with a fake fetcher and fake members.

use super::*;
use bytes::Bytes;
use kernel::{Bench, Effect, Exit, Harness};
use messages::downloader::{Downloaded, Failure, Question, Served, Status};
use messages::ports::fetcher::{
    Disconnect, DownloadPlan, Operation, Outcome, RemoteFile, Resolved,
};
use messages::wire::files::{FileAnswer, FileQuestion, FileRow, PIECE_BYTES, digest_of};
use messages::{Micros, ModelId, NodeId, Wall};
use std::collections::VecDeque;

const PIECE: u64 = PIECE_BYTES as u64;
const BYTES: u64 = 40 * PIECE + 9;

/// A hook that can corrupt a member's response, or drop it by returning `None`.
type Members = fn(u8, FileQuestion, FileAnswer) -> Option<FileAnswer>;

struct Fixture {
    bench: Bench<Downloader>,
    nodes: Vec<u8>,
    members: Members,
    /// Scripted hub connections: final file length and disconnect reason. Later ones succeed.
    hub: VecDeque<(u64, Disconnect)>,
    connections: usize,
    /// The file length, and the member that supplied each piece.
    done: u64,
    written: Vec<(u8, u8)>,
    list: Vec<Unfinished>,
    is_full: bool,
    hangs: bool,
    is_offline: bool,
    stalls_once: bool,
    /// The title of the plan that was begun.
    begun: String,
}

fn honest(node: u8, question: FileQuestion) -> FileAnswer {
    let piece = |at: u32| Bytes::from(vec![u8::try_from(at).unwrap()]);
    match question {
        FileQuestion::Files(_) => files(&format!("of-{node}.gguf")),
        FileQuestion::Digests(from) => {
            let digests = (from.piece..).take(16).map(|at| digest_of(&piece(at)));
            FileAnswer::Digests(messages::List::truncated(digests))
        }
        FileQuestion::Piece(id) => FileAnswer::Piece(piece(id.piece)),
    }
}

fn files(name: &str) -> FileAnswer {
    let (name, bytes) = (Label::truncated(name), BYTES);
    FileAnswer::Files(messages::List::truncated([FileRow { name, bytes }]))
}

fn refused() -> FileAnswer {
    FileAnswer::Refused(Label::truncated("its user keeps its files"))
}

fn hub_plan() -> DownloadPlan {
    DownloadPlan {
        title: "org/repo".to_owned(),
        warning: None,
        repo: Some("org/repo".to_owned()),
        folder: "org/repo".to_owned(),
        files: vec![RemoteFile {
            path: "model.gguf".to_owned(),
            bytes: BYTES,
            sha256: Some(String::new()),
        }],
        weights: 1,
    }
}

impl Fixture {
    fn new(nodes: &[u8], members: Members) -> Self {
        let mut fixture = Self {
            bench: Bench::new(Downloader::default(), Wall(0)),
            nodes: nodes.to_vec(),
            members,
            hub: VecDeque::new(),
            connections: 0,
            done: 0,
            written: Vec::new(),
            list: Vec::new(),
            is_full: false,
            hangs: false,
            is_offline: false,
            stalls_once: false,
            begun: String::new(),
        };
        fixture.start();
        fixture
    }

    fn alone() -> Self {
        Self::new(&[], |_, _, _| None)
    }

    fn work(&mut self, operation: Operation) -> Vec<Outcome> {
        vec![match operation {
            _ if self.hangs => return Vec::new(),
            Operation::Resolve(asked) if self.is_offline => {
                let name = messages::model_name::HubName::parse(&asked, "https://hub").unwrap();
                Outcome::Resolved(Resolved::Unlisted(name, "offline".to_owned()))
            }
            Operation::Connect if std::mem::take(&mut self.stalls_once) => return Vec::new(),
            Operation::Resolve(asked) if asked.ends_with(" served") => {
                let mut plans = [hub_plan(), hub_plan()];
                plans[0].title = "mtp".to_owned();
                plans[usize::from(asked == "mtp served")].files[0].bytes += 1;
                Outcome::Resolved(Resolved::Either(Box::new(plans), None))
            }
            Operation::Resolve(asked) if asked.contains('/') => {
                Outcome::Resolved(Resolved::Hub(Box::new(hub_plan()), None))
            }
            Operation::Resolve(_) => Outcome::Resolved(Resolved::Name),
            Operation::Begin(plan) => {
                self.begun = plan.title;
                return Vec::new();
            }
            Operation::Adopt(model) => Outcome::Complete(model),
            Operation::Open(_) => Outcome::Opened(self.done),
            Operation::Append(offset, piece) => {
                assert_eq!(
                    (offset, u64::from(piece[0])),
                    (self.done / PIECE * PIECE, offset / PIECE)
                );
                self.done = BYTES.min(offset + PIECE);
                Outcome::Written(self.done)
            }
            Operation::Connect => {
                let (done, end) = self.hub.pop_front().unwrap_or((BYTES, Disconnect::Ended));
                (self.done, self.connections) = (done, self.connections + 1);
                return vec![Outcome::Written(done), Outcome::Disconnected(end)];
            }
            Operation::Finish => Outcome::Finished,
            Operation::Complete(_) => Outcome::Complete(Downloaded {
                name: "model".to_owned(),
                path: String::new(),
            }),
        }]
    }

    fn answers(&mut self, message: Message) -> Vec<Input> {
        let event = |event| Input::Fetcher(Box::new(event));
        if let Message::Fetcher(Command::Work(job, operation)) = message {
            let outcomes = self.work(operation).into_iter();
            outcomes.map(|it| event(Event::Worked(job, it))).collect()
        } else if let Message::Fetcher(Command::Save(token, list)) = message {
            if !self.is_full {
                self.list = list;
            }
            vec![event(Event::Saved(token, !self.is_full))]
        } else if message == Message::Fetcher(Command::Load) && !self.hangs {
            vec![event(Event::Loaded(self.list.clone()))]
        } else if let Message::Observer(observer::Input::Providers(job, _)) = message {
            let served = (!self.nodes.is_empty()).then(|| Served {
                name: "model".to_owned(),
                model: ModelId([7; 32]),
                nodes: self.nodes.iter().map(|it| NodeId([*it; 32])).collect(),
            });
            vec![Input::Providers(
                job,
                served.map_or(Providers::Nobody, Providers::Found),
            )]
        } else if let Message::Transport(transport::Command::Download(question)) = message {
            let Question { peer, about, .. } = *question;
            let answer = (self.members)(peer.0[0], about, honest(peer.0[0], about));
            if let Some(FileAnswer::Piece(piece)) = &answer {
                self.written.push((peer.0[0], piece[0]));
            }
            Vec::from_iter(answer.map(|it| Input::Member(question, it.into())))
        } else {
            Vec::new()
        }
    }

    fn ask(&mut self, request: Request) -> Answer {
        self.tell(Input::Request(QueryId(1), request)).remove(0)
    }

    fn status(&mut self) -> Status {
        self.ask(Request::List).unwrap().all.remove(0)
    }

    /// Runs a download until it ends.
    fn get(&mut self, asked: &str) -> Result<Downloaded, Failure> {
        self.ask(Request::Start(asked.to_owned())).unwrap();
        self.wait(Micros::from_secs(3_600));
        assert_eq!(self.bench.deadline(), None);
        self.status().end.unwrap()
    }

    fn pieces_of(&self, node: u8) -> usize {
        self.written.iter().filter(|(of, _)| *of == node).count()
    }
}

impl Harness for Fixture {
    type Actor = Downloader;
    type Seen = Answer;

    fn bench(&mut self) -> &mut Bench<Downloader> {
        &mut self.bench
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Answer> {
        let (mut left, mut answers) = (VecDeque::from(effects), Vec::new());
        while let Some(effect) = left.pop_front() {
            if let Effect::Tell(Message::Gateway(gateway::Command::Answer { answer, .. })) = &effect
                && let control::Answer::Downloads(answer) = &**answer
            {
                answers.push((**answer).clone());
            } else if let Effect::Tell(message) = effect {
                for input in self.answers(message) {
                    left.extend(self.bench.tell(input));
                    assert!(
                        self.bench
                            .actor
                            .downloads
                            .values()
                            .all(|it| it.pieces_held() <= 24)
                    );
                }
            }
        }
        answers
    }
}

#[test]
fn resumes_from_several_members_without_duplicates() {
    let mut it = Fixture::new(&[1, 2], |_, _, answer| Some(answer));
    it.done = 3 * PIECE + 5;
    assert!(it.get("model").is_ok());
    assert_eq!((it.done, it.written.len(), it.connections), (BYTES, 38, 0));
    assert!(
        it.pieces_of(1) >= 10 && it.pieces_of(2) >= 10,
        "{:?}",
        it.written
    );
    assert_eq!(it.list, []);
}

#[test]
fn survives_member_that_leaves_hangs_or_corrupts() {
    fn is_late(node: u8, question: FileQuestion) -> bool {
        node == 2 && matches!(question, FileQuestion::Piece(id) if id.piece > 5)
    }
    let faults: [Members; 3] = [
        |node, question, answer| {
            Some(if is_late(node, question) {
                refused()
            } else {
                answer
            })
        },
        |node, question, answer| (!is_late(node, question)).then_some(answer),
        |node, question, answer| {
            let wrong = FileAnswer::Piece(vec![255].into());
            Some(if is_late(node, question) {
                wrong
            } else {
                answer
            })
        },
    ];
    for members in faults {
        let mut it = Fixture::new(&[1, 2], members);
        assert!(it.get("model").is_ok());
        assert_eq!(it.done, BYTES);
    }
}

#[test]
fn wrong_digests_do_not_exclude_honest_members() {
    let mut it = Fixture::new(&[1, 2], |node, question, answer| {
        let wrong = FileAnswer::Digests(messages::List::truncated([digest_of(b"wrong"); 16]));
        let lies = node == 1 && matches!(question, FileQuestion::Digests(_));
        Some(if lies { wrong } else { answer })
    });
    assert!(it.get("model").is_ok());
}

#[test]
fn missing_pieces_fall_back_to_hub_or_later_retry() {
    let half: Members = |_, question, answer| {
        let is_late = matches!(question, FileQuestion::Piece(id) if id.piece >= 20);
        Some(if is_late { refused() } else { answer })
    };
    let mut it = Fixture::new(&[1], half);
    assert_eq!(
        it.get("model"),
        Err(Failure::MembersLost("of-1.gguf".to_owned()))
    );
    assert_eq!((it.done, it.list.len()), (20 * PIECE, 1));
    let mut it = Fixture::new(&[1], half);
    assert!(it.get("org/repo").is_ok());
    assert_eq!((it.pieces_of(1), it.connections), (20, 1));
}

#[test]
fn rejects_unsafe_file_names_from_members() {
    let answer = |name: &str| {
        let mut survey = members::Survey::new(Served {
            name: String::new(),
            model: ModelId([7; 32]),
            nodes: vec![NodeId([1; 32])],
        });
        assert!(survey.on_answer(NodeId([1; 32]), files(name).into()));
        survey.result()
    };
    assert!(answer("Qwen3 Ü-00001-of-00002.gguf").is_ok());
    for name in [
        "../a.gguf",
        "a\\b.gguf",
        "C:a.gguf",
        ".a.gguf",
        "a.exe",
        "",
        "a\n.gguf",
    ] {
        assert!(answer(name).is_err(), "{name}");
    }
}

#[test]
fn reports_reason_when_member_refuses() {
    let mut it = Fixture::new(&[1], |_, _, _| Some(refused()));
    let why = it.get("model").unwrap_err().to_string();
    assert_eq!(why, "model cannot be copied: its user keeps its files");
    assert_eq!(it.list, [], "nothing was begun");
}

#[test]
fn retries_hub_while_making_progress() {
    let cut = || Disconnect::Cut("cut".to_owned());
    let busy = |secs| Disconnect::Busy(Micros::from_secs(secs), "busy".to_owned());
    let of_hub = |why: &str| Some(Failure::Hub(why.to_owned()));
    let restarting = (0..20).flat_map(|_| [(1, cut()), (0, Disconnect::FromTheStart)]);
    for (hub, connections, failure) in [
        (Vec::from_iter((1..30).map(|done| (done, cut()))), 30, None),
        (vec![(0, cut()); 20], 9, of_hub("cut")),
        (vec![(0, busy(300))], 2, None),
        (vec![(0, busy(3_000))], 1, of_hub("busy")),
        (
            restarting.collect(),
            10,
            Some(Failure::Incomplete("model.gguf".to_owned())),
        ),
    ] {
        let mut it = Fixture::alone();
        it.hub = hub.into();
        assert_eq!(
            (it.get("org/repo").err(), it.connections),
            (failure, connections)
        );
        assert!(
            it.list.is_empty() || connections == 10,
            "only a begun download is kept"
        );
    }
}

#[test]
fn fails_when_fetcher_hangs_or_keeps_crashing() {
    let mut it = Fixture::alone();
    it.hangs = true;
    assert_eq!(it.get("org/repo"), Err(Failure::Interrupted));
    assert_eq!(it.list, [], "nothing was begun");
    it.ask(Request::Start("org/repo".to_owned())).unwrap();
    for _ in 0..3 {
        assert_eq!(it.status().end, None);
        it.down(Address::Fetcher, Exit::Killed);
        it.wait(Micros::from_secs(1));
    }
    assert_eq!(it.status().end, Some(Err(Failure::Interrupted)));
}

#[test]
fn reports_change_as_unsaved_until_written() {
    let mut it = Fixture::alone();
    (it.hangs, it.is_full) = (true, true);
    assert!(
        it.ask(Request::Start(" org/repo ".to_owned()))
            .unwrap()
            .is_unsaved
    );
    it.is_full = false;
    it.wait(Micros::from_secs(5));
    assert_eq!(it.list[0].asked, "org/repo");
    assert_eq!(
        it.ask(Request::Forget("org/repo".to_owned())),
        Ok(Downloads::default())
    );
    assert_eq!(it.list, []);
}

#[test]
fn accepts_slow_list_write_after_retry() {
    let mut it = Fixture::alone();
    let mut effects = it.bench.tell(Input::Request(
        QueryId(1),
        Request::Start("org/repo".to_owned()),
    ));
    it.bench.pass(Micros::from_secs(5));
    effects.extend(it.bench.wake());
    let saves = kernel::told!(effects, Message::Fetcher(Command::Save(token, _)) => token);
    let saves: Vec<Token> = saves.collect();
    assert_eq!(saves.len(), 2);
    it.tell(Input::Fetcher(Box::new(Event::Saved(saves[0], true))));
    assert!(!it.ask(Request::List).unwrap().is_unsaved);
}

#[test]
fn resumed_copy_waits_for_member_until_timeout() {
    for comes in [true, false] {
        let mut it = Fixture::new(&[], |_, _, answer| Some(answer));
        let (asked, file) = (
            "model".to_owned(),
            Some("_members/id/model.gguf".to_owned()),
        );
        (it.list, it.bench.actor) = (vec![Unfinished { asked, file }], Downloader::default());
        it.start();
        it.wait(Micros::from_secs(100));
        it.nodes.extend(comes.then_some(1));
        it.wait(Micros::from_secs(1_200));
        assert_eq!(it.status().end.unwrap().is_ok(), comes);
        assert_eq!(it.list.is_empty(), comes);
    }
}

#[test]
fn resumed_download_retries_hub_after_fetcher_crash() {
    let mut it = Fixture::alone();
    let (asked, file) = (
        "org/repo".to_owned(),
        Some("org/repo/model.gguf".to_owned()),
    );
    (it.list, it.bench.actor) = (vec![Unfinished { asked, file }], Downloader::default());
    it.hangs = true;
    it.start();
    (it.hangs, it.is_offline) = (false, true);
    it.down(Address::Fetcher, Exit::Killed);
    it.wait(Micros::from_secs(30));
    assert_eq!(it.status().end, None);
    it.is_offline = false;
    it.wait(Micros::from_secs(600));
    assert!(it.status().end.unwrap().is_ok());
}

#[test]
fn falls_back_to_member_only_before_first_hub_byte() {
    let mut it = Fixture::new(&[1], |_, _, answer| Some(answer));
    it.is_offline = true;
    assert!(it.get("org/repo").is_ok());
    let (asked, file) = (
        "org/repo".to_owned(),
        Some("org/repo/model.gguf".to_owned()),
    );
    (it.list, it.bench.actor) = (vec![Unfinished { asked, file }], Downloader::default());
    it.start();
    assert_eq!(it.get("org/repo"), Err(Failure::Hub("offline".to_owned())));
}

#[test]
fn reports_progress_and_reconnects_when_stalled() {
    let mut it = Fixture::alone();
    it.stalls_once = true;
    it.ask(Request::Start("org/repo".to_owned())).unwrap();
    assert_eq!(it.status().progress.unwrap().bytes, BYTES);
    assert!(it.get("org/repo").is_ok());
}

#[test]
fn validates_names_and_limits_download_count() {
    let mut it = Fixture::alone();
    assert!(it.get("typo").is_err());
    it.hangs = true;
    for name in [" ", "a\nb", &"a".repeat(ASKED_BYTES_MAX + 1)] {
        assert_eq!(
            it.ask(Request::Start(name.to_owned())),
            Err(Error::InvalidName)
        );
    }
    let begun = (0..20).filter(|at| it.ask(Request::Start(at.to_string())).is_ok());
    assert_eq!(begun.count(), DOWNLOADS_MAX);
}

#[test]
fn documented_transitions_match_behaviour() {
    let inputs = [("list loaded", ())];
    kernel::check_transitions(
        include_str!("lib.rs"),
        &["loading", "open"],
        &inputs,
        |phase, ()| {
            let mut it = Fixture::alone();
            (it.bench.actor, it.hangs) = (Downloader::default(), phase == "loading");
            it.start();
            assert_eq!(it.bench.actor.view().phase, phase);
            it.tell(Input::Fetcher(Box::new(Event::Loaded(Vec::new()))));
            it.bench.actor.view().phase
        },
    );
}

#[test]
fn prefers_the_mtp_file_unless_members_serve_the_plain_one() {
    for (nodes, asked, expected) in [
        (&[][..], "mtp served", "mtp"),
        (&[1], "mtp served", "mtp"),
        (&[1], "plain served", "org/repo"),
    ] {
        let mut it = Fixture::new(nodes, |_, _, answer| Some(answer));
        it.get(asked).unwrap();
        assert_eq!(
            (&*it.begun, it.connections),
            (expected, usize::from(nodes.is_empty()))
        );
    }
}
