//! Tests one library against a fake store.

use super::*;
use kernel::{Bench, Effect, Exit, Harness, ReturnReason};
use messages::ModelId;
use messages::Wall;
use messages::library::{ANSWER_WAIT, Entry, FailedModel, ModelInfo};
use messages::model_name::DEFAULT_HUB;
use messages::ports::DriverError;
use messages::ports::model_store::{HomeFile, Rejection};
use messages::ports::{control, gateway};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
struct Store {
    /// Each file's weights. Files under `/large` need a separate digest operation.
    files: BTreeMap<String, u8>,
    in_force: Inventory,
    is_full: bool,
    rejects: Option<Rejection>,
    hangs: bool,
    scans: usize,
    /// Unanswered commands: all digests, and everything else while the store hangs.
    held: Vec<Command>,
}

impl Store {
    fn read(&self, path: &str, is_checked: bool) -> Result<ModelInfo, DriverError> {
        let weights = self
            .files
            .get(path)
            .ok_or_else(|| DriverError::new(format!("{path} is no file")))?;
        Ok(ModelInfo {
            reference: path.to_owned(),
            name: name_of(path),
            path: path.to_owned(),
            repo: path.contains("/hub/").then(|| "org/repo".to_owned()),
            bytes: 1,
            id: ModelId([if is_checked { *weights } else { !*weights }; 32]),
            is_checked,
        })
    }

    fn answer(&mut self, Command { token, operation }: Command) -> Input {
        let is_saved = !self.is_full;
        let outcome = match operation {
            Operation::Open => Outcome::Opened {
                inventory: self.in_force.clone(),
                is_saved,
            },
            Operation::Scan => self.scan(),
            Operation::Inspect(path) => {
                Outcome::Read(self.read(&path, !path.starts_with("/large")))
            }
            Operation::Digest(path) => Outcome::Read(self.read(&path, true)),
            Operation::Apply { inventory, .. } => match self.rejects.take() {
                Some(rejection) => Outcome::Rejected(rejection),
                None => {
                    assert_eq!(inventory.version, self.in_force.version + 1);
                    self.in_force = *inventory;
                    Outcome::Applied { is_saved }
                }
            },
        };
        Input::Store(Box::new(Event { token, outcome }))
    }

    fn scan(&mut self) -> Outcome {
        self.scans += 1;
        let in_home = self.files.keys().filter(|path| path.starts_with("/models"));
        let file = |path: &String| HomeFile {
            name: name_of(path),
            path: path.clone(),
            repo: None,
            is_download: path.contains("/hub/"),
        };
        let known = self.in_force.files().map(|it| it.reference.clone());
        Outcome::Scanned {
            files: in_home.map(file).collect(),
            changed: known.filter(|it| !self.files.contains_key(it)).collect(),
        }
    }
}

fn name_of(path: &str) -> String {
    path.rsplit('/').next().unwrap().to_owned()
}

struct Fixture {
    bench: Bench<Library>,
    store: Store,
    orders: Vec<Order>,
}

impl Harness for Fixture {
    type Actor = Library;
    type Seen = Answer;

    fn bench(&mut self) -> &mut Bench<Library> {
        &mut self.bench
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Answer> {
        let (mut left, mut answers) = (VecDeque::from(effects), Vec::new());
        while let Some(effect) = left.pop_front() {
            let Effect::Tell(message) = effect else {
                continue;
            };
            if let Message::ModelStore(command) = message {
                let is_hung =
                    matches!(&command.operation, Operation::Inspect(it) if it.starts_with("/hung"));
                if is_hung || self.store.hangs || matches!(command.operation, Operation::Digest(_))
                {
                    self.store.held.push(command);
                } else {
                    left.extend(self.bench.tell(self.store.answer(command)));
                }
            } else if let Message::Scheduler(_, scheduler::Input::Order(order)) = message {
                self.orders.push(order);
            } else if let Message::Control(control::Command::Answer { answer, .. })
            | Message::Gateway(gateway::Command::Answer { answer, .. }) = message
                && let control::Answer::Library(answer) = *answer
            {
                answers.push(*answer);
            }
        }
        answers
    }
}

impl Fixture {
    fn with(files: &[(&str, u8)]) -> Self {
        let files = files.iter().map(|(path, id)| ((*path).to_owned(), *id));
        Self::on(Store {
            files: files.collect(),
            ..Store::default()
        })
    }

    fn on(store: Store) -> Self {
        let hub = DEFAULT_HUB.to_owned();
        let bench = Bench::new(
            Library::new(
                Seed {
                    hub,
                    devices: vec![DeviceId(0)],
                },
                Ctx::seeded(1),
            ),
            Wall(0),
        );
        let mut fixture = Self {
            bench,
            store,
            orders: Vec::new(),
        };
        fixture.start();
        fixture
    }

    fn ask_as(&mut self, asker: Asker, request: Request) -> Vec<Answer> {
        let query = QueryId(1);
        self.tell(Input::Request {
            query,
            asker,
            request,
        })
    }

    fn ask(&mut self, request: fn(String) -> Request, model: &str) -> Vec<Answer> {
        self.ask_as(Asker::Control, request(model.to_owned()))
    }

    /// Replies to the held commands.
    fn release(&mut self) -> Vec<Answer> {
        self.store.hangs = false;
        let mut answers = Vec::new();
        for command in std::mem::take(&mut self.store.held) {
            let event = self.store.answer(command);
            answers.extend(self.tell(event));
        }
        answers
    }

    fn lines(&self) -> Vec<String> {
        self.store.in_force.lines()
    }
}

const DONE: [Answer; 1] = [Ok(Reply::Done)];

#[test]
fn stores_all_concurrent_loads() {
    let paths: Vec<String> = (0..32).map(|n| format!("/a/model-{n}")).collect();
    let files: Vec<(&str, u8)> = paths.iter().map(String::as_str).zip(0..).collect();
    let mut it = Fixture::with(&files);
    it.store.hangs = true;
    for path in &paths {
        assert_eq!(it.ask(Request::Load, path), []);
    }
    assert_eq!(it.release(), vec![Ok(Reply::Done); 32]);
    assert_eq!(it.lines(), paths);
    assert_eq!(it.bench.deadline(), None);
}

#[test]
fn reports_slow_load_as_pending_then_failed() {
    let mut it = Fixture::with(&[("/large/big", 1), ("/a/small", 2)]);
    assert_eq!(it.ask(Request::Load, "/large/big"), []);
    assert_eq!(it.ask(Request::Load, "/a/small"), DONE);
    let pending = Error::Pending("/large/big".to_owned());
    assert_eq!(it.wait(ANSWER_WAIT), [Err(pending)]);
    it.store.rejects = Some(Rejection::Unservable("no room".to_owned()));
    assert_eq!(it.release(), []);
    let failed = &it.store.in_force.failed[0];
    assert_eq!((&*failed.name, &*failed.why), ("big", "no room"));
    assert_eq!(it.lines(), ["/a/small"]);
    assert_eq!(it.ask(Request::Load, "big"), []);
    assert_eq!(it.release(), DONE);
    assert_eq!(it.store.in_force.failed, []);
}

#[test]
fn unload_cancels_load_awaiting_digest() {
    let mut it = Fixture::with(&[("/large/big", 1)]);
    it.ask(Request::Load, "/large/big");
    let cancelled = Err(Error::Cancelled("big".to_owned()));
    assert_eq!(it.ask(Request::Unload, "big"), [cancelled, Ok(Reply::Done)]);
    assert_eq!(it.release(), []);
    assert_eq!(it.store.in_force.entries, []);
}

#[test]
fn rejects_ambiguous_name_until_one_model_is_unloaded() {
    let mut it = Fixture::with(&[("/a/twin", 1), ("/b/twin", 2), ("/c/twin", 2)]);
    for path in ["/a/twin", "/b/twin", "/c/twin"] {
        assert_eq!(it.ask(Request::Load, path), DONE);
    }
    let choices = [1, 2].map(|id| format!("twin@{}", ModelId([id; 32]).short()));
    let ambiguous = Error::Ambiguous {
        name: "twin".to_owned(),
        choices: choices.to_vec(),
    };
    for request in [Request::Find, Request::Load, Request::Unload] {
        assert_eq!(it.ask(request, "twin"), [Err(ambiguous.clone())]);
    }
    assert_eq!(it.ask(Request::Unload, &choices[1]), DONE);
    assert_eq!(it.lines(), ["/a/twin"]);
    let (name, id) = ("twin".to_owned(), ModelId([1; 32]));
    assert_eq!(
        it.ask(Request::Find, "TWIN"),
        [Ok(Reply::Found { name, id })]
    );
    assert_eq!(it.ask(Request::Unload, "twin"), DONE);
}

#[test]
fn does_not_substitute_for_unloaded_quantization() {
    let mut it = Fixture::with(&[("/models/hub/m-Q6_K", 1), ("/models/hub/m-Q6_K_L", 2)]);
    assert_eq!(it.ask(Request::Unload, "m-Q6_K"), DONE);
    for (text, name, id) in [("org/repo:Q6_K", "m-Q6_K", 1), ("org/repo", "m-Q6_K_L", 2)] {
        let (name, id) = (name.to_owned(), ModelId([id; 32]));
        assert_eq!(it.ask(Request::Find, text), [Ok(Reply::Found { name, id })]);
    }
}

#[test]
fn load_by_name_replaces_entry_for_missing_file() {
    let mut store = Fixture::with(&[("/models/own/moved", 1)]).store;
    store.in_force.failed.push(FailedModel {
        line: Some("moved".to_owned()),
        ..FailedModel::new("moved".to_owned(), "it is no file".to_owned())
    });
    let mut it = Fixture::on(store);
    assert_eq!(it.ask(Request::Load, "moved"), DONE);
    assert_eq!(it.lines(), ["/models/own/moved"]);
}

#[test]
fn hung_disk_fails_load_and_expired_offer_skips_scan() {
    let mut it = Fixture::with(&[("/hung/one", 1)]);
    it.ask(Request::Load, "/hung/one");
    it.ask_as(Asker::Gateway, Request::Offer("other".to_owned()));
    it.wait(Micros::from_secs(200));
    assert_eq!(it.store.in_force.failed[0].name, "one");
    assert_eq!(it.store.scans, 2, "those of the start and of the load");
    assert_eq!(it.bench.deadline(), None);
}

#[test]
fn offers_downloads_and_prunes_deleted_files() {
    let mut it = Fixture::with(&[("/models/hub/one", 1), ("/models/own", 2), ("/a/secret", 3)]);
    assert_eq!(it.store.in_force.entries.len(), 1);
    assert_eq!(it.ask(Request::Offer, "own:latest"), [Ok(Reply::Offered)]);
    for text in ["secret", "/a/secret"] {
        let not_found = Error::NotFound(text.to_owned());
        assert_eq!(it.ask(Request::Offer, text), [Err(not_found)]);
    }
    it.store.files.remove("/models/hub/one");
    it.ask(Request::Offer, "one");
    let names = it.store.in_force.files().map(|file| &file.name);
    assert_eq!(Vec::from_iter(names), ["own"]);
    assert!(it.lines().is_empty());
}

#[test]
fn reports_and_retries_failed_write() {
    let mut it = Fixture::with(&[("/a/one", 1)]);
    it.store.is_full = true;
    assert_eq!(it.ask(Request::Load, "/a/one"), [Ok(Reply::Unsaved)]);
    let mut it = Fixture::on(it.store);
    it.wait(SAVE_WAIT);
    assert_eq!(it.bench.actor.view().phase, "unsaved");
    it.store.is_full = false;
    it.wait(SAVE_WAIT);
    assert_eq!(it.bench.deadline(), None);
}

#[test]
fn startup_check_preserves_user_choices() {
    let mut store = Fixture::with(&[("/large/one", 1), ("/large/gone", 2)]).store;
    for path in ["/large/one", "/large/gone"] {
        store.in_force.entries.push(Entry {
            file: store.read(path, false).unwrap(),
            is_on_demand: false,
            is_unloaded: false,
            line: Some(path.to_owned()),
        });
    }
    store.files.remove("/large/gone");
    let mut it = Fixture::on(store);
    assert_eq!(it.ask(Request::Unload, "one"), DONE);
    it.release();
    it.release();
    assert!(it.store.in_force.is_unloaded(ModelId([1; 32])));
    assert_eq!(it.store.in_force.failed[0].name, "gone");
    assert_eq!(it.lines(), ["/large/gone"], "its disk may come back");
}

#[test]
fn abandons_file_after_repeated_store_crashes() {
    let mut it = Fixture::with(&[("/large/bad", 1)]);
    let mut answers = it.ask(Request::Load, "/large/bad");
    for _ in 0..ATTEMPTS_MAX {
        assert_eq!(
            (std::mem::take(&mut it.store.held).len(), answers.len()),
            (1, 0)
        );
        answers.extend(it.down(Address::ModelStore, Exit::Killed));
        answers.extend(it.wait(REOPEN_WAIT));
    }
    assert!(matches!(&answers[..], [Err(Error::Unreadable(why))] if why.contains("interrupted")));
    assert_eq!(it.bench.deadline(), None);
}

#[test]
fn clients_cannot_fill_the_owners_queue() {
    let mut it = Fixture::with(&[("/a/one", 1)]);
    it.store.hangs = true;
    let offers = (0..100).flat_map(|n| it.ask_as(Asker::Gateway, Request::Offer(n.to_string())));
    assert_eq!(offers.count(), 100 - 1 - CLIENT_TASKS_MAX);
    assert_eq!(it.ask(Request::Load, "/a/one"), []);
    assert_eq!(it.release().last(), DONE.first());
}

#[test]
fn keep_loaded_does_not_wait_for_the_store() {
    let mut it = Fixture::with(&[("/models/hub/one", 1), ("/models/hub/two", 2)]);
    let keep = |model| Request::KeepLoaded {
        model,
        time: Micros(0),
    };
    it.store.hangs = true;
    assert_eq!(it.ask(keep, "one"), [Ok(Reply::Kept)]);
}

#[test]
fn documented_transitions_match_behaviour() {
    type Step = fn(&mut Fixture);
    let inputs: [(&str, Step); 4] = [
        ("opened", |it| drop(it.release())),
        ("store down", |it| {
            it.down(Address::ModelStore, Exit::Killed);
        }),
        ("store late", |it| drop(it.wait(OPERATION_WAIT))),
        ("stale version", |it| {
            it.store.rejects = Some(Rejection::Stale);
            if it.bench.actor.phase == Phase::Open {
                it.release();
            }
        }),
    ];
    let page = include_str!("lib.rs");
    kernel::check_transitions(page, &["opening", "open"], &inputs, |phase, input| {
        let mut it = Fixture::on(Store {
            files: [("/a/one".to_owned(), 1)].into(),
            hangs: phase == "opening",
            ..Store::default()
        });
        it.store.hangs = true;
        it.ask(Request::Load, "/a/one");
        input(&mut it);
        it.bench.actor.view().phase
    });
}

#[test]
fn starts_at_most_one_measurement_a_minute() {
    let mut bench = Fixture::with(&[]).bench;
    let (query, asker) = (QueryId(1), Asker::Control);
    let measure = Effect::Tell(Message::Control(control::Command::Measure));
    for (secs, starts) in [(0, true), (59, false), (1, true)] {
        bench.pass(Micros::from_secs(secs));
        let effects = bench.tell(Input::Request {
            query,
            asker,
            request: Request::Measure,
        });
        assert_eq!(
            (effects.contains(&measure), effects.len()),
            (starts, 1 + usize::from(starts))
        );
    }
}

#[test]
fn orders_reach_the_scheduler_and_a_rejected_one_is_resent() {
    let mut it = Fixture::with(&[("/models/one", 1)]);
    let model = ModelId([1; 32]);
    assert_eq!(it.ask(Request::Load, "one"), DONE);
    assert_eq!(it.orders.last(), Some(&Order::Load(model)));
    let time = Micros::from_secs(9);
    it.ask_as(
        Asker::Gateway,
        Request::KeepLoaded {
            model: "one".to_owned(),
            time,
        },
    );
    let order = it.orders.pop().unwrap();
    assert_eq!(order, Order::KeepAlive(model, time));
    it.orders.clear();
    let rejected = Message::Scheduler(DeviceId(0), scheduler::Input::Order(order));
    it.returned(rejected, ReturnReason::Busy);
    it.wait(Micros::from_secs(2));
    assert_eq!(it.orders, [Order::Replan, order]);
}

#[test]
fn resends_only_the_latest_keep_alive_each_time() {
    let mut it = Fixture::with(&[("/models/one", 1)]);
    assert_eq!(it.ask(Request::Load, "one"), DONE);
    let message = |order| Message::Scheduler(DeviceId(0), scheduler::Input::Order(order));
    let (id, time) = (ModelId([1; 32]), Micros::from_secs(9));
    it.returned(
        message(Order::KeepAlive(id, Micros::ZERO)),
        ReturnReason::Busy,
    );
    let model = "one".to_owned();
    it.ask_as(Asker::Gateway, Request::KeepLoaded { model, time });
    for _ in 0..2 {
        it.orders.clear();
        it.wait(Micros::from_secs(2));
        assert_eq!(it.orders, [Order::Replan, Order::KeepAlive(id, time)]);
        it.returned(message(Order::Replan), ReturnReason::Busy);
    }
}
