//! Tests one lender against a fake store.

mod cap;
mod continuations;
mod invitees;
mod meter;

use super::*;
use kernel::{Bench, Effect, Harness, ReturnReason, told};
use lending::{Account, Change, Day, Demand, Denial, Key, Limit, Row, Rules, Used};
use messages::lender::{Admit, Report};
use messages::ports::idle_probe::Sample;
use messages::ports::lending_store::{Command, DayRows};
use messages::ports::{gateway, stream};
use messages::{
    Digest, Micros, ModelId, NetworkId, NodeId, RequestId, StreamId, Wall, catalog_publisher,
};
use std::collections::{BTreeMap, VecDeque};

const NOON: Wall = Wall((100 * Day::SECS + 43_200) * 1_000_000);
const MODEL: ModelId = ModelId([1; 32]);
const NETWORK: NetworkId = NetworkId([3; 32]);

#[derive(Clone, Debug, Default)]
struct Disk {
    rules: Rules,
    usage: BTreeMap<Day, Vec<Row>>,
    is_full: bool,
    is_damaged: bool,
    hangs: bool,
}

impl Disk {
    fn answer(&mut self, command: Command) -> Option<Input> {
        match command {
            Command::Terms(_) => None,
            _ if self.hangs => None,
            Command::Load { token, days } => {
                let read = |day| DayRows {
                    day,
                    rows: self.usage.get(&day).cloned().unwrap_or_default(),
                };
                let damage = self.is_damaged.then(damaged);
                Some(Input::Loaded(Box::new(Loaded {
                    token,
                    rules: damage.map_or_else(|| Ok(self.rules.clone()), Err),
                    is_unsaved: false,
                    days: days.into_iter().map(read).collect(),
                })))
            }
            Command::Save(save) => {
                let mut result = Err(StoreError::Unwritten("full".to_owned()));
                if !self.is_full {
                    self.rules = save.rules.unwrap_or_else(|| self.rules.clone());
                    (self.usage).extend(save.days.into_iter().map(|it| (it.day, it.rows)));
                    result = Ok(());
                }
                Some(Input::Saved(Box::new(Saved {
                    token: save.token,
                    rules: result.clone(),
                    usage: result,
                })))
            }
        }
    }

    fn used(&self) -> Used {
        let mut total = Used::default();
        let rows = self.usage.values().flatten();
        rows.for_each(|row| total.add(row.used));
        total
    }
}

fn damaged() -> StoreError {
    StoreError::Unreadable("damaged".to_owned())
}

struct Fixture {
    bench: Bench<Lender>,
    disk: Disk,
}

impl Harness for Fixture {
    type Actor = Lender;
    type Seen = Effect;

    fn bench(&mut self) -> &mut Bench<Lender> {
        &mut self.bench
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Effect> {
        let (mut left, mut seen) = (VecDeque::from(effects), Vec::new());
        while let Some(effect) = left.pop_front() {
            if let Effect::Tell(Message::LendingStore(command)) = &effect
                && let Some(answer) = self.disk.answer(command.clone())
            {
                left.extend(self.bench.tell(answer));
            }
            seen.push(effect);
        }
        seen
    }
}

type Verdicts = Vec<(u64, Result<(), Denial>)>;

impl Fixture {
    fn on(disk: Disk) -> Self {
        let bench = Bench::new(Lender::new(Ctx::seeded(1)), NOON);
        let mut fixture = Self { bench, disk };
        fixture.start();
        fixture
    }

    fn limited(requests_per_day: Option<u64>, tokens_per_day: Option<u64>) -> Self {
        let mut disk = Disk::default();
        disk.rules.everybody = Limit {
            requests_per_day,
            tokens_per_day,
        };
        Self::on(disk)
    }

    fn admit(&mut self, work: Work, tokens: u64) -> Verdicts {
        let admit = Admit {
            network: None,
            member: None,
            work,
            account: Account::Guests,
            model: Some(MODEL),
            demand: Demand {
                tokens,
                answer: tokens,
                sound: 0,
            },
            may_wait: matches!(work, Work::Request(_)),
            is_background: false,
            answer: None,
        };
        verdicts(&self.tell(Input::Admit(Box::new(admit))))
    }

    fn report(&mut self, work: Work, used: Used, is_last: bool) -> Verdicts {
        let report = report_of(work, used, is_last);
        verdicts(&self.tell(Input::Report(Box::new(report))))
    }

    fn change(&mut self, change: Change) -> Vec<Effect> {
        self.tell(Input::Admin {
            query: QueryId(1),
            changes: vec![change],
            saves_usage: false,
        })
    }

    fn phase(&self) -> &'static str {
        self.bench.actor.view().phase
    }
}

fn report_of(work: Work, used: Used, is_last: bool) -> Report {
    Report {
        network: None,
        work,
        account: Account::Guests,
        model: MODEL,
        node: NodeId([2; 32]),
        used,
        is_last,
        milestone: None,
        is_passage: false,
    }
}

const fn job(n: u64) -> Work {
    Work::Job(StreamId(n))
}

const fn request(n: u64) -> Work {
    Work::Request(RequestId { boot: 1, n })
}

const fn answer_of(answer_tokens: u64) -> Used {
    Used {
        answer_tokens,
        ..Used::REQUEST
    }
}

fn verdicts(effects: &[Effect]) -> Verdicts {
    let of_jobs = told!(effects, Message::Stream(id, stream::Command::Verdict(it)) => (id.0, it));
    let of_requests = told!(
        effects,
        Message::Gateway(gateway::Command::Verdict { request, verdict }) => (request.n, verdict)
    );
    let all = of_jobs.chain(of_requests);
    all.map(|(n, it)| (n, it.clone().map_err(|it| *it)))
        .collect()
}

/// For each command reply, whether the rules are unsaved.
fn answers(effects: &[Effect]) -> Vec<Result<bool, StoreError>> {
    let all = told!(effects, Message::Control(control::Command::Answer { answer, .. }) => answer);
    all.map(|answer| {
        let control::Answer::Rules(status) = &**answer else {
            panic!("{answer:?}")
        };
        (**status).clone().map(|status| status.is_unsaved)
    })
    .collect()
}

fn announced(effects: &[Effect]) -> Vec<bool> {
    told!(effects, Message::Publisher(_, catalog_publisher::Input::Held(it, _)) => it.is_some())
        .collect()
}

#[test]
fn pause_is_announced_once_and_spares_running_work() {
    let mut it = Fixture::on(Disk::default());
    assert_eq!(announced(&it.tell(Input::Attach(NETWORK))), [false]);
    assert_eq!(it.admit(job(1), 10), [(1, Ok(()))]);
    assert_eq!(it.admit(job(2), 10), [(2, Ok(()))]);
    it.report(job(1), Used::REQUEST, false);
    let effects = it.change(Change::Paused(true));
    assert_eq!(announced(&effects), [true]);
    assert_eq!(verdicts(&effects), [(2, Err(Denial::Paused))]);
    assert_eq!(answers(&effects), [Ok(false)]);
    assert!(it.disk.rules.is_paused);
    assert_eq!(it.admit(job(3), 10), [(3, Err(Denial::Paused))]);
    assert!(announced(&it.wait(Micros::from_secs(60))).is_empty());
    assert_eq!(it.bench.deadline(), None, "it polls nothing");
}

#[test]
fn admits_waiting_request_when_reservation_is_released() {
    for end in 0..3 {
        let mut it = Fixture::limited(None, Some(100));
        assert_eq!(it.admit(job(1), 100), [(1, Ok(()))]);
        assert_eq!(it.admit(job(2), 1), [(2, Err(Denial::Reserved))]);
        assert_eq!(it.admit(request(3), 100), []);
        assert_eq!(it.admit(request(4), 100), []);
        let released = match end {
            0 => it.report(job(1), answer_of(5), true),
            1 => verdicts(&it.tell(Input::Close(job(1)))),
            _ => verdicts(&it.down(Address::Stream(StreamId(1)), Exit::Killed)),
        };
        assert_eq!(released, [(3, Ok(()))]);
        it.down(Address::Gateway, Exit::Killed);
        assert_eq!(it.admit(job(5), 1), [(5, Ok(()))]);
        assert_eq!(it.bench.actor.admissions.admitted(), 1);
    }
}

#[test]
fn counts_1024_passages_as_one_request() {
    let mut it = Fixture::limited(Some(1), None);
    for n in 0..1_024 {
        assert_eq!(it.admit(job(n), 10), [(n, Ok(()))]);
        it.tell(Input::Report(Box::new(Report {
            is_passage: true,
            ..report_of(job(n), Used::REQUEST, true)
        })));
    }
    let verdicts = it.admit(job(1_024), 10);
    assert!(matches!(verdicts[..], [(_, Err(Denial::Limit(_)))]));
}

#[test]
fn denies_queued_work_on_usage_not_reservations() {
    let mut it = Fixture::limited(None, Some(1_000));
    for (n, tokens) in [(1, 600), (2, 100), (3, 500)] {
        assert_eq!(it.admit(job(n), tokens), [(n, Ok(()))]);
    }
    it.report(job(1), Used::REQUEST, false);
    assert_eq!(it.report(job(3), answer_of(500), true), []);
    let denied = it.report(job(1), answer_of(600), true);
    assert!(matches!(denied[..], [(2, Err(Denial::Limit(_)))]));
}

#[test]
fn caps_reservation_at_model_context() {
    let mut it = Fixture::limited(None, Some(100));
    it.tell(Input::Models(vec![Model {
        id: MODEL,
        name: "smol".to_owned(),
        context: 60,
    }]));
    assert_eq!(it.admit(job(1), 1_000), [(1, Ok(()))]);
    assert_eq!(it.admit(job(2), 1_000), [(2, Ok(()))]);
    assert_eq!(it.admit(job(3), 1_000), [(3, Err(Denial::Reserved))]);
}

#[test]
fn saves_usage_and_keeps_metering_after_restart() {
    let mut it = Fixture::limited(None, Some(100));
    it.admit(job(1), 100);
    it.report(job(1), answer_of(40), false);
    it.wait(Micros::from_secs(5));
    assert_eq!(it.disk.used(), answer_of(40));

    let mut it = Fixture::on(it.disk);
    let rest = Used {
        requests: 0,
        ..answer_of(60)
    };
    it.report(job(1), rest, true);
    assert!(matches!(
        it.admit(job(2), 1)[..],
        [(2, Err(Denial::Limit(_)))]
    ));
    it.tell(Input::Flush);
    assert_eq!(it.disk.used(), answer_of(100));
}

#[test]
fn loads_stored_usage_before_admitting_on_another_day() {
    let mut it = Fixture::limited(Some(1), None);
    it.admit(job(1), 1);
    it.report(job(1), Used::REQUEST, true);
    it.wait(Micros::from_secs(5));
    let mut later = Fixture {
        bench: Bench::new(
            Lender::new(Ctx::seeded(1)),
            NOON + Micros::from_secs(10 * Day::SECS),
        ),
        disk: it.disk,
    };
    later.start();
    later.bench.now.wall = NOON;
    assert!(matches!(
        later.admit(job(2), 1)[..],
        [(2, Err(Denial::Limit(_)))]
    ));
}

#[test]
fn applies_change_on_full_disk_and_saves_it_later() {
    let mut it = Fixture::on(Disk::default());
    it.report(job(1), answer_of(3), true);
    it.disk.is_full = true;
    assert_eq!(answers(&it.change(Change::Paused(true))), [Ok(true)]);
    assert_eq!(answers(&it.change(Change::Memory(Some(9)))), [Ok(true)]);
    assert_eq!(it.phase(), "paused");
    assert_eq!(it.steps(Micros::from_secs(10)).len(), 10);
    it.disk.is_full = false;
    it.wait(Micros::from_secs(1));
    assert_eq!(
        (it.disk.rules.is_paused, it.disk.rules.memory),
        (true, Some(9))
    );
    assert_eq!(it.disk.used(), answer_of(3));
}

#[test]
fn change_keeps_manual_edits_and_fails_on_corrupt_file() {
    let mut it = Fixture::on(Disk::default());
    it.disk.rules.memory = Some(9);
    it.change(Change::Paused(true));
    assert_eq!(
        (it.disk.rules.is_paused, it.disk.rules.memory),
        (true, Some(9))
    );
    it.disk.is_damaged = true;
    assert_eq!(answers(&it.change(Change::Paused(false))), [Err(damaged())]);
    assert_eq!(it.phase(), "paused");
}

#[test]
fn denies_all_work_until_rules_are_readable() {
    let mut it = Fixture::on(Disk {
        is_damaged: true,
        ..Disk::default()
    });
    assert_eq!(announced(&it.tell(Input::Attach(NETWORK))), [true]);
    assert_eq!(it.admit(job(1), 1), [(1, Err(Denial::Unavailable))]);
    it.disk.is_damaged = false;
    assert_eq!(announced(&it.wait(Micros::from_secs(1))), [false]);
    assert_eq!(it.admit(job(2), 1), [(2, Ok(()))]);
}

#[test]
fn pause_takes_effect_despite_hung_or_missing_store() {
    let mut it = Fixture::on(Disk::default());
    it.disk.hangs = true;
    assert_eq!(answers(&it.change(Change::Paused(true))), []);
    let effects = it.wait(Micros::from_secs(4));
    assert_eq!(it.phase(), "paused");
    let save = told!(&effects, Message::LendingStore(it @ Command::Save(_)) => it.clone()).next();
    let effects = it.returned(
        Message::LendingStore(save.unwrap()),
        ReturnReason::StartFailed,
    );
    assert_eq!(answers(&effects), [Ok(true)]);
    it.disk.hangs = false;
    it.wait(Micros::from_secs(1));
    assert!(it.disk.rules.is_paused);
}

#[test]
fn defers_admission_until_rules_are_loaded() {
    let mut disk = Disk {
        hangs: true,
        ..Disk::default()
    };
    disk.rules.is_paused = true;
    let bench = Bench::new(Lender::new(Ctx::seeded(1)), NOON);
    let mut it = Fixture { bench, disk };
    let load = told!(it.start(), Message::LendingStore(it) => it).next();
    assert_eq!(it.admit(job(1), 1), []);
    assert_eq!(it.report(job(9), answer_of(1), true), []);
    it.disk.hangs = false;
    let loaded = it.disk.answer(load.unwrap()).unwrap();
    assert_eq!(verdicts(&it.tell(loaded)), [(1, Err(Denial::Paused))]);
}

#[test]
fn sends_keys_to_access_on_change_and_restart() {
    let mut it = Fixture::on(Disk::default());
    it.tell(Input::AttachAccess);
    let (digest, limit) = (Digest([7; 32]), Limit::default());
    let added = it.change(Change::Key("editor".into(), Some(Key { digest, limit })));
    for effects in [added, it.tell(Input::AttachAccess)] {
        let keys = told!(effects, Message::Access(messages::access::Input::Keys(it, _)) => it);
        let kind = lending::KeyKind::Standard;
        let expected =
            BTreeMap::from([("editor".into(), messages::access::NamedKey { digest, kind })]);
        assert_eq!(Vec::from_iter(keys), [expected]);
    }
}

#[test]
fn stays_in_use_five_minutes_after_input_or_other_gpu_load() {
    let mut it = Fixture::on(Disk::default());
    it.change(Change::WhenIdle(true));
    assert_eq!(it.phase(), "in use");
    let mut is_in_use = |secs: Option<u64>, is_computing, gpu| {
        it.next_deadline();
        it.tell(Input::Sample(Sample {
            since_input: secs.map(Micros::from_secs),
            is_computing,
            gpu_percent: Some(gpu),
        }));
        it.phase() == "in use"
    };
    assert!(is_in_use(Some(299), false, 5));
    assert!(!is_in_use(Some(300), false, 5));
    assert!(is_in_use(None, false, 5), "it cannot be measured");
    let away = Some(3_600);
    assert!(!is_in_use(away, true, 90));
    assert!(!is_in_use(away, false, 90), "the answer has just ended");
    assert!(is_in_use(away, false, 90));
    let samples = (0..1_000).take_while(|_| is_in_use(away, false, 5));
    assert_eq!(samples.count(), 99);

    it.wait(Micros::from_secs(12));
    assert_eq!(it.phase(), "in use", "the probe is silent");
    assert!(it.bench.actor.status().is_idle_unknown);
}

#[test]
fn documented_transitions_match_behaviour() {
    let phases = [Phase::Loading, Phase::Closed, Phase::Open];
    let inputs = [
        ("rules loaded", Some(false)),
        ("rules unreadable", Some(true)),
        ("store down", None),
    ];
    kernel::check_transitions(include_str!("lib.rs"), &phases, &inputs, |phase, damage| {
        let mut it = Fixture::on(Disk {
            is_damaged: phase == Phase::Closed,
            ..Disk::default()
        });
        it.disk.hangs = true;
        let effects = if phase == Phase::Loading {
            it.bench.actor = Lender::new(Ctx::seeded(1));
            it.start()
        } else {
            it.change(Change::Paused(true))
        };
        assert_eq!(it.bench.actor.phase, phase);
        let load = told!(effects, Message::LendingStore(it) => it).next();
        if let Some(is_damaged) = *damage {
            (it.disk.hangs, it.disk.is_damaged) = (false, is_damaged);
            let loaded = it.disk.answer(load.unwrap()).unwrap();
            it.tell(loaded);
        } else {
            it.down(Address::LendingStore, Exit::Killed);
        }
        it.bench.actor.phase
    });
}

#[test]
fn exempts_owners_other_computers_from_cap() {
    let (mut fixture, network) = (Fixture::on(Disk::default()), messages::NetworkId([7; 32]));
    fixture.change(Change::AtOnce(Some(1)));
    let anna = messages::Name::new("Anna");
    fixture
        .bench
        .actor
        .admissions
        .set_owner(network, Some(&anna));
    let mut ask = |n, person| {
        let admit = Admit {
            network: Some(network),
            member: None,
            work: job(n),
            account: Account::Person(messages::Name::new(person)),
            model: Some(MODEL),
            demand: Demand {
                tokens: 1,
                answer: 1,
                sound: 0,
            },
            may_wait: false,
            is_background: false,
            answer: None,
        };
        verdicts(&fixture.tell(Input::Admit(Box::new(admit))))
            .remove(0)
            .1
    };
    let all = [
        ask(1, "anna"),
        ask(2, "ben"),
        ask(3, "carla"),
        ask(4, "anna"),
    ];
    assert_eq!(all, [Ok(()), Ok(()), Err(Denial::Full), Ok(())]);
}

#[test]
fn disables_wake_when_idle_time_is_unknown() {
    let mut it = Fixture::on(Disk::default());
    it.change(Change::Wake(true));
    it.change(Change::WhenIdle(true));
    it.tell(Input::AttachWaker);
    for (since_input, is_wakeable) in [(None, false), (Some(Micros(0)), true)] {
        it.next_deadline();
        let effects = it.tell(Input::Sample(Sample {
            since_input,
            ..Sample::default()
        }));
        let told = told!(effects, Message::Waker(messages::waker::Input::Wakeable(it)) => it);
        assert_eq!(told.last(), Some(is_wakeable));
    }
}
