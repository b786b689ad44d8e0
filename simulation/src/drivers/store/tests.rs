//! Tests for the simulated disk's durability guarantees.

use super::*;
use crate::event::Time;
use messages::ports::store::Table;
use messages::{Message, Token, roster};

const NETWORK: NetworkId = NetworkId([7; 32]);

fn key(row: u8) -> Key {
    Key {
        network: NETWORK,
        table: Table::Members,
        row: Bytes::from(vec![row]),
    }
}

/// Builds the nth write. One row holds the counter, and others are inserted or deleted.
fn writes(n: u64) -> Writes {
    let value = Bytes::from(n.to_le_bytes().to_vec());
    let other = (!n.is_multiple_of(3)).then(|| Bytes::from(vec![0x5A; 40]));
    vec![(key(0), Some(value)), (key(1 + (n % 4) as u8), other)]
}

/// The expected rows after this many writes.
fn after(n: u64) -> Vec<(Key, Bytes)> {
    let mut disk = Disk::default();
    for n in 1..=n {
        assert!(disk.commit(writes(n)));
    }
    disk.load(Asker::Roster(NETWORK))
}

/// Returns the number of writes on disk, asserting that they form a complete, gapless prefix.
fn count(disk: &Disk) -> u64 {
    let rows = disk.load(Asker::Roster(NETWORK));
    let value = rows.iter().find(|(row, _)| *row == key(0));
    let count = value.map_or(0, |(_, value)| {
        u64::from_le_bytes(value.as_ref().try_into().unwrap())
    });
    assert_eq!(rows, after(count));
    count
}

/// A test harness with a store, its disk and a virtual clock.
#[derive(Default)]
struct Bench {
    disk: Disk,
    store: Store,
    now: Time,
    due: Option<(Time, u64)>,
    issued: u64,
    confirmed: u64,
    failed: u64,
}

impl Bench {
    fn take(&mut self, out: DriverOut) -> bool {
        for (after, what) in out.later {
            let Driven::Disk(tick) = what else {
                panic!("{what:?}")
            };
            self.due = Some((self.now + after, tick));
        }
        for (_, effect) in out.effects {
            let kernel::Effect::Tell(Message::Roster(_, input)) = effect else {
                panic!("{effect:?}")
            };
            if let roster::Input::Committed(Token(n)) = input {
                assert_eq!(n, self.confirmed + self.failed + 1, "in order");
                self.confirmed += 1;
            } else {
                assert!(matches!(input, roster::Input::CommitFailed(_)), "{input:?}");
                self.failed += 1;
            }
        }
        out.power_fails
    }

    fn write(&mut self) {
        self.issued += 1;
        let command = Command::Commit {
            asker: Asker::Roster(NETWORK),
            token: Token(self.issued),
            writes: writes(self.issued),
        };
        let mut out = DriverOut::default();
        self.store.command(&mut self.disk, command, &mut out);
        assert!(!self.take(out));
    }

    /// Advances time. Returns true if the power fails.
    fn pass(&mut self, span: Time) -> bool {
        let until = self.now + span;
        while let Some((at, tick)) = self.due.filter(|(at, _)| *at <= until) {
            self.now = at;
            self.due = None;
            let mut out = DriverOut::default();
            self.store.tick(&mut self.disk, tick, &mut out);
            if self.take(out) {
                return true;
            }
        }
        self.now = until;
        false
    }

    fn power_cut(&mut self, entropy: &mut Entropy) {
        self.disk.lose_power(self.store.writing(), entropy);
        self.store = Store::new(2);
        self.due = None;
        self.disk.recover();
    }
}

#[test]
fn acked_writes_survive_power_failure() {
    let (mut torn, mut whole) = (0, 0);
    for seed in 0..2_000 {
        let mut entropy = Entropy::from_number(seed);
        let mut bench = Bench::default();
        for _ in 0..entropy.below(6) {
            bench.write();
            bench.pass(entropy.below(2_000));
        }
        bench.power_cut(&mut entropy);
        let n = count(&bench.disk);
        assert!(
            n >= bench.confirmed,
            "seed {seed}: a confirmed write is lost"
        );
        assert!(n <= bench.confirmed + 1, "one alone was being written");
        torn += bench.disk.report().torn;
        whole += bench.disk.report().whole;
    }
    assert!(torn > 50 && whole > 5, "{torn} torn, {whole} whole");
}

#[test]
fn lost_syncs_drop_only_latest_writes() {
    let mut lost = 0;
    for seed in 0..500 {
        let mut entropy = Entropy::from_number(seed);
        let mut bench = Bench::default();
        bench.write();
        bench.pass(2_000);
        bench.disk.set(DiskFault::LoseSyncs);
        for _ in 0..4 {
            bench.write();
            bench.pass(2_000);
        }
        assert_eq!(bench.confirmed, 5, "it says so");
        bench.power_cut(&mut entropy);
        let n = count(&bench.disk);
        assert!((1..=5).contains(&n), "what was written before is safe");
        assert_eq!(bench.disk.report().lost, 5 - n);
        lost += 5 - n;
    }
    assert!(lost > 500, "only {lost}");
}

#[test]
fn clearing_fault_flushes_unsynced_writes() {
    let mut bench = Bench::default();
    bench.disk.set(DiskFault::LoseSyncs);
    bench.write();
    bench.pass(2_000);
    bench.disk.set(DiskFault::None);
    bench.power_cut(&mut Entropy::from_number(1));
    assert_eq!((count(&bench.disk), bench.disk.report().lost), (1, 0));
}

#[test]
fn torn_write_cuts_power_and_is_never_acked() {
    for seed in 0..50 {
        let mut bench = Bench::default();
        bench.write();
        bench.pass(2_000);
        bench.disk.set(DiskFault::TornNext);
        bench.write();
        assert!(bench.pass(2_000), "the power fails");
        bench.power_cut(&mut Entropy::from_number(seed));
        assert_eq!((count(&bench.disk), bench.confirmed), (1, 1));
        assert_eq!(bench.disk.report().torn, 1, "it is seen");
        assert_eq!(bench.disk.fault, DiskFault::None, "once");
    }
}

#[test]
fn load_waits_for_earlier_writes_on_slow_disk() {
    let mut bench = Bench::default();
    bench.disk.set(DiskFault::Slow(messages::Micros(500_000)));
    bench.write();
    bench.write();
    let mut out = DriverOut::default();
    let load = Command::Load(Asker::Roster(NETWORK));
    bench.store.command(&mut bench.disk, load, &mut out);
    assert!(out.effects.is_empty(), "not before what it is to show");
    bench.pass(1_001_999);
    assert_eq!(bench.confirmed, 1, "one after the other");
    bench.pass(1);
    assert_eq!(bench.confirmed, 2);
    let (_, tick) = bench.due.expect("the load takes time too");
    let mut out = DriverOut::default();
    bench.store.tick(&mut bench.disk, tick, &mut out);
    let (_, effect) = out.effects.remove(0);
    let kernel::Effect::Tell(Message::Roster(_, roster::Input::Loaded(rows))) = effect else {
        panic!("{effect:?}")
    };
    assert_eq!(rows, after(2));
}

#[test]
fn ignores_completion_from_earlier_incarnation() {
    let mut bench = Bench::default();
    bench.write();
    let (_, old) = bench.due.take().unwrap();
    bench.store = Store::new(2);
    bench.write();
    let mut out = DriverOut::default();
    bench.store.tick(&mut bench.disk, old, &mut out);
    assert!(out.effects.is_empty(), "it has not written that");
}

#[test]
fn full_queue_rejects_write_immediately() {
    let mut bench = Bench::default();
    for _ in 0..QUEUE_MAX + 1 {
        bench.write();
    }
    assert_eq!(bench.failed, 1);
}

impl Store {
    /// Injects a bug for the checkers to catch: queues this many commits.
    pub(crate) fn stuff(&mut self, commits: usize) {
        let commit = |n| Command::Commit {
            asker: Asker::Roster(NETWORK),
            token: Token(n),
            writes: Vec::new(),
        };
        self.queue.extend((0..).map(commit).take(commits));
    }
}
