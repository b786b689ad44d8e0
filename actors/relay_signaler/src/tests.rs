//! Feeds messages to one signaler and checks its effects.

use super::*;
use kernel::{Effect, Exit, Incarnation, ReturnReason, Wall};
use messages::{Label, NetworkId, Serves};

const NETWORK: NetworkId = NetworkId([1; 32]);
const ME: NodeId = NodeId([2; 32]);
const PEER: NodeId = NodeId([3; 32]);
const KEY: NostrKey = NostrKey([4; 32]);
const OWNER: NostrKey = NostrKey([5; 32]);

fn reached(port: u16) -> Input {
    reached_through(Serves::Anybody, port)
}

/// A `Reached` input with one relay. `Serves::Members` makes it a community's relay.
fn reached_through(serves: Serves, port: u16) -> Input {
    let url = Label::truncated("wss://relay.example.org/");
    Input::Reached {
        relays: List::truncated([Relay { url, serves }]),
        addrs: List::truncated([SocketAddr::from(([10, 0, 0, 1], port))]),
        owner: Some(OWNER),
    }
}

fn served(models: u32) -> ServedModels {
    List::truncated((0..models).map(|n| (Label::truncated("m"), n)))
}

fn not_reached(number: u8) -> Input {
    Input::NotReached {
        peer: NodeId([number; 32]),
        key: KEY,
        introduction: None,
    }
}

/// An attempt from the peer's first boot.
const fn attempt(n: u64) -> Attempt {
    Attempt { boot: 1, n }
}

fn confirmed(n: u64) -> Input {
    let (peer, key, attempt) = (PEER, KEY, attempt(n));
    Input::Confirmed { peer, key, attempt }
}

/// A call from the peer.
fn call(attempt: Attempt, answers: bool) -> Call {
    Call {
        network: NETWORK,
        from: PEER,
        to: ME,
        attempt,
        answers,
        introduction: None,
        addrs: List::truncated([SocketAddr::from(([10, 0, 0, 3], 1))]),
    }
}

fn heard(call: Call) -> Input {
    let (key, call) = (KEY, Box::new(call));
    Input::Heard { key, call }
}

struct Bench {
    on: kernel::Bench<RelaySignaler>,
    sent: Vec<Effect>,
}

impl Bench {
    fn new() -> Self {
        let seed = Seed {
            network: NETWORK,
            me: ME,
            boot: 5,
        };
        let actor = RelaySignaler::new(seed, Ctx::seeded(1));
        let mut bench = Self {
            on: kernel::Bench::new(actor, Wall(1_700_000_000_000_000)),
            sent: Vec::new(),
        };
        bench.signal(Signal::Started(Incarnation { boot: 1, n: 1 }));
        bench
    }

    fn ready() -> Self {
        let mut bench = Self::new();
        bench.tell(reached(1));
        bench.sent.clear();
        bench
    }

    /// A signaler that is connected to a community's relay.
    fn reporting() -> Self {
        let mut bench = Self::new();
        bench.tell(reached_through(Serves::Members, 1));
        bench.tell(Input::Connected);
        bench.sent.clear();
        bench
    }

    fn tell(&mut self, input: Input) {
        self.sent.extend(self.on.tell(input));
    }

    fn signal(&mut self, signal: Signal) {
        self.sent.extend(self.on.signal(signal));
    }

    fn down(&mut self, why: Exit) {
        self.signal(Signal::down(Address::Nostr(NETWORK), why));
    }

    fn wait(&mut self, span: Micros) {
        let end = self.on.now.mono + span;
        self.on.go(end);
        if self.on.comes_due(end) {
            self.sent.extend(self.on.wake());
        }
    }

    /// Drains the effects and returns the calls and answers.
    fn calls(&mut self) -> Vec<Call> {
        let sent = std::mem::take(&mut self.sent);
        kernel::told!(sent, Message::Nostr(_, Command::Send { call, .. }) => *call).collect()
    }

    /// Drains the effects and returns the status reports.
    fn reported(&mut self) -> Vec<StatusReport> {
        let sent = std::mem::take(&mut self.sent);
        kernel::told!(sent, Message::Nostr(_, Command::Report(report)) => *report).collect()
    }

    /// Drains the effects and returns the messages to the roster.
    fn told(&mut self) -> Vec<roster::Input> {
        let sent = std::mem::take(&mut self.sent);
        kernel::told!(sent, Message::Roster(_, input) => input).collect()
    }
}

#[test]
fn accepts_answer_once_for_matching_attempt() {
    let mut bench = Bench::ready();
    bench.tell(not_reached(3));
    let asked = bench.calls().remove(0);
    assert_eq!((asked.to, asked.answers), (PEER, false));
    assert_eq!(asked.attempt.boot, 5);
    bench.tell(heard(call(attempt(1), true)));
    assert_eq!(bench.told(), [], "it answers another call");
    let called = roster::Input::Called {
        peer: PEER,
        key: KEY,
        addrs: call(attempt(0), true).addrs,
        attempt: None,
    };
    bench.tell(heard(call(asked.attempt, true)));
    assert_eq!(bench.told(), [called]);
    bench.tell(heard(call(asked.attempt, true)));
    assert_eq!(bench.told(), [], "it came already");
}

#[test]
fn retries_unanswered_calls_after_relay_reconnects() {
    let mut bench = Bench::ready();
    bench.tell(not_reached(3));
    bench.tell(not_reached(4));
    let first = bench.calls();
    bench.tell(heard(call(first[0].attempt, true)));
    bench.sent.clear();
    bench.tell(Input::Connected);
    let missing = roster::Input::Unanswered(vec![NodeId([4; 32])]);
    assert_eq!(bench.told(), [missing]);
    bench.tell(not_reached(3));
    bench.tell(not_reached(4));
    let again = bench.calls();
    assert_eq!(again.len(), 1, "the other one was called a moment ago");
    assert!(again[0].attempt > first[1].attempt);
}

#[test]
fn call_numbers_increase_across_restarts() {
    let mut bench = Bench::ready();
    bench.tell(not_reached(3));
    let first = bench.calls()[0].attempt;
    let mut next = Bench::new();
    next.signal(Signal::Started(Incarnation { boot: 1, n: 2 }));
    next.tell(reached(1));
    next.tell(not_reached(3));
    assert!(next.calls()[0].attempt > first);
}

#[test]
fn backs_off_calls_to_offline_member() {
    let mut bench = Bench::ready();
    for _ in 0..2 * 24 * 60 {
        bench.tell(not_reached(3));
        bench.wait(Micros::from_secs(30));
    }
    let calls = bench.calls().len();
    assert!((25..=35).contains(&calls), "{calls} calls in a day");
}

#[test]
fn ignores_misaddressed_calls() {
    let mut bench = Bench::ready();
    let changes: [fn(&mut Call); 3] = [
        |call| call.network = NetworkId([9; 32]),
        |call| call.to = PEER,
        |call| call.from = ME,
    ];
    for change in changes {
        let mut call = call(attempt(1), false);
        change(&mut call);
        bench.tell(heard(call));
    }
    assert_eq!(bench.told(), []);
}

#[test]
fn rate_limits_calls_and_answers_per_member() {
    let mut bench = Bench::ready();
    for second in 0..40 {
        bench.tell(not_reached(3));
        bench.tell(confirmed(second));
        bench.wait(Micros::from_secs(1));
    }
    let calls = bench.calls();
    let answers = calls.iter().filter(|call| call.answers);
    // Calls go out at 0 s and 20 s; the next backoff is 40 s.
    assert_eq!((calls.len(), answers.count()), (10, 8));
    // Calls carry the latest addresses.
    bench.tell(reached(2));
    bench.tell(not_reached(4));
    assert_eq!(bench.calls()[0].addrs[0].port(), 2);
}

#[test]
fn reports_to_community_relay_on_change_and_periodically() {
    let mut bench = Bench::reporting();
    for models in 1..=3 {
        bench.tell(Input::Serves(served(models), Default::default()));
    }
    assert_eq!(bench.reported(), [], "more may change");
    bench.wait(REPORT_DELAY);
    let report = bench.reported().remove(0);
    assert_eq!((report.node, &report.models), (ME, &served(3)));
    assert_eq!(report.addrs[0].port(), 1);
    let hour = |bench: &mut Bench| {
        let seconds = (0..3_600).filter(|_| {
            bench.wait(Micros::from_secs(1));
            !bench.reported().is_empty()
        });
        seconds.collect::<Vec<_>>()
    };
    let first = hour(&mut bench);
    assert!((48..=80).contains(&first.len()), "{}", first.len());
    let mut other = Bench::reporting();
    other.on.actor.seed.me = NodeId([200; 32]);
    other.tell(Input::Serves(served(1), Default::default()));
    other.wait(REPORT_DELAY);
    other.sent.clear();
    assert_ne!(hour(&mut other), first, "nodes report at different times");
    // Reports stop until the client reconnects.
    bench.down(Exit::Killed);
    assert!(hour(&mut bench).is_empty());
    bench.tell(Input::Connected);
    assert_eq!(bench.reported().len(), 1);
    // Ordinary Nostr relays get no reports.
    bench.tell(reached(1));
    bench.tell(Input::Connected);
    bench.sent.clear();
    assert!(hour(&mut bench).is_empty());
}

#[test]
fn does_not_call_unlisted_members() {
    let listed = |key, members| Input::Listed { key, members };
    for (lists, calls, why) in [
        (vec![], 1, "there is no list yet"),
        (vec![listed(OWNER, vec![KEY])], 1, "it is listed"),
        (vec![listed(OWNER, vec![])], 0, "an empty list is one"),
        (vec![listed(KEY, vec![])], 1, "only the relay lists members"),
    ] {
        let mut bench = Bench::reporting();
        lists.into_iter().for_each(|list| bench.tell(list));
        // The last list stays valid while the relay is down.
        bench.down(Exit::Killed);
        bench.tell(not_reached(3));
        assert_eq!(bench.calls().len(), calls, "{why}");
    }
}

#[test]
fn does_not_answer_relay_signed_call() {
    let mut bench = Bench::reporting();
    bench.tell(Input::Heard {
        key: OWNER,
        call: Box::new(call(attempt(1), false)),
    });
    assert_eq!(bench.told().len(), 1);
    bench.tell(Input::Confirmed {
        peer: PEER,
        key: OWNER,
        attempt: attempt(1),
    });
    assert_eq!(bench.calls(), []);
}

#[test]
fn evicts_oldest_call_at_limit() {
    let mut bench = Bench::ready();
    for peer in 3..=67 {
        bench.tell(not_reached(peer));
        bench.wait(Micros(1));
    }
    assert_eq!(bench.calls().len(), 65);
    bench.tell(not_reached(4));
    assert_eq!(bench.calls().len(), 0);
    bench.tell(not_reached(3));
    assert_eq!(bench.calls().len(), 1);
}

const PHASES: [&str; 3] = ["waiting", "ready", "reporting"];

kernel::page_rows!(rows_of, TOLD, Input {
    Input::Reached { .. } => ["Reached"],
    Input::Serves(..) => ["Serves"],
    Input::NotReached { .. } => ["NotReached", "NotReached again"],
    Input::Confirmed { .. } => ["Confirmed", "Confirmed again"],
    Input::Connected => ["Connected"],
    Input::Listed { .. } => ["Listed"],
    Input::Heard { .. } => ["Heard", "Heard, answer", "Heard, other"],
});

fn in_phase(phase: &str) -> Bench {
    let mut bench = match phase {
        "waiting" => Bench::new(),
        "ready" => Bench::ready(),
        _ => Bench::reporting(),
    };
    assert_eq!(bench.on.actor.view().phase, phase);
    bench.sent.clear();
    bench
}

/// Applies the row's input, discarding the effects of any setup.
fn happen(bench: &mut Bench, row: &str) {
    let input = match row {
        "Reached" => match bench.on.actor.phase() {
            "reporting" => reached_through(Serves::Members, 2),
            _ => reached(2),
        },
        "Serves" => Input::Serves(served(1), Default::default()),
        "Listed" => Input::Listed {
            key: OWNER,
            members: vec![KEY],
        },
        "NotReached" => not_reached(3),
        "NotReached again" => {
            bench.tell(not_reached(3));
            not_reached(3)
        }
        "Confirmed" => confirmed(1),
        "Confirmed again" => {
            bench.tell(confirmed(1));
            confirmed(2)
        }
        "Connected" => {
            bench.tell(not_reached(3));
            Input::Connected
        }
        "Heard" => heard(call(attempt(1), false)),
        "Heard, answer" => {
            bench.tell(not_reached(3));
            let asked = bench.calls().pop().map(|asked| asked.attempt);
            let asked = asked.unwrap_or_default();
            heard(call(asked, true))
        }
        "Heard, other" => heard(call(attempt(1), true)),
        "Started" => return bench.signal(Signal::Started(Incarnation { boot: 1, n: 2 })),
        "Client down" => return bench.down(Exit::Killed),
        "Client absent" => return bench.down(Exit::NoActor),
        "Returned" => {
            let relays = Message::Nostr(NETWORK, Command::Relays(List::new()));
            return bench.signal(Signal::returned(relays, ReturnReason::Busy));
        }
        other => panic!("no such row: {other}"),
    };
    assert!(rows_of(&input).contains(&row));
    bench.sent.clear();
    bench.tell(input);
}

const SIGNALS: [&str; 4] = ["Started", "Client down", "Client absent", "Returned"];

fn names(bench: &mut Bench) -> String {
    let now = std::mem::take(&mut bench.sent);
    bench.wait(Micros::from_secs(10));
    let now = now.iter().map(|effect| name(effect).to_owned());
    let later = |effect: &Effect| format!("later {}", name(effect));
    let later = bench.sent.iter().map(later);
    // Abbreviate to fit the table's cells.
    kernel::cell(&now.chain(later).collect::<Vec<_>>())
        .replace("later start, later watch, later relays", "later start")
        .replace("ask, ask", "ask")
}

#[expect(clippy::wildcard_enum_match_arm, reason = "what a signaler does")]
fn name(effect: &Effect) -> &'static str {
    match effect {
        Effect::Watch(_) => "watch",
        Effect::Start(_) => "start",
        Effect::Tell(Message::Nostr(_, Command::Relays(_))) => "relays",
        Effect::Tell(Message::Nostr(_, Command::Send { call, .. })) if call.answers => "answer",
        Effect::Tell(Message::Nostr(_, Command::Send { .. })) => "call",
        Effect::Tell(Message::Nostr(_, Command::Report(_))) => "report",
        Effect::Tell(Message::Publisher(_, catalog_publisher::Input::Signaler)) => "ask",
        Effect::Tell(Message::Roster(
            _,
            roster::Input::Signaler | roster::Input::Unanswered(_),
        )) => "ask",
        Effect::Tell(Message::Roster(_, roster::Input::Called { .. })) => "called",
        other => panic!("unexpected: {other:?}"),
    }
}

#[test]
fn documented_table_matches_behaviour() {
    let (page, all) = (include_str!("lib.rs"), [&SIGNALS[..], TOLD].concat());
    kernel::check_page(page, &PHASES, &all, |phase, row| {
        let mut bench = in_phase(PHASES[phase]);
        happen(&mut bench, row);
        names(&mut bench)
    });
}
