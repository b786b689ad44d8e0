//! Checks that real actors carry out the switchboard's decisions.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test names the one thing it waits for"
)]

use crate::{ActorSystem, ActorSystemConfig, Leaf, LeafPort, Port};
use kernel::{
    Child, Effect, Exit, Failure, Incarnation, Mail, ReturnReason, Signal, Source, StepInput,
};
use messages::ports::{control, store, stream};
use messages::{Address, Message, NetworkId, QueryId, Refusal, Seed, StreamId, Token};
use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A timeout generous enough for any machine.
const WAIT: Duration = Duration::from_secs(20);

/// An input observed by a probe.
type Seen = (Address, StepInput);
/// The callback that probes run at each step.
type Act = Box<dyn Fn(&Port, &StepInput) -> Result<(), Failure> + Send + Sync>;

/// A system of probes. Tests observe their inputs and send through their ports.
struct Bench {
    system: ActorSystem,
    seen: Receiver<Seen>,
    ports: Arc<Mutex<Vec<Port>>>,
}

impl Bench {
    /// Returns once all probes have started.
    async fn start(addresses: &[Address], act: Act) -> Self {
        let (sender, seen) = mpsc::channel();
        let ports = Arc::new(Mutex::new(Vec::new()));
        let known = Arc::clone(&ports);
        let step = move |port: &Port, input: StepInput| {
            if matches!(input, StepInput::Signal(Signal::Started(_))) {
                known.lock().unwrap().push(port.clone());
            }
            let result = act(port, &input);
            // The test may have finished already.
            let _ = sender.send((port.address(), input));
            result
        };
        // No test starts the transport.
        let none = |_: Port| Err("it is no probe".into());
        let config = ActorSystemConfig {
            machines: |_, ctx| Some(Box::new(kernel::Erased::new(observer::Observer::new(ctx)))),
            ..ActorSystemConfig::for_test(Address::Transport, none, step)
        };
        let children = addresses.iter().map(|at| Child::driver(*at)).collect();
        let system = ActorSystem::start(config, children).await.unwrap();
        // Probes may start in any order.
        let mut waiting = BTreeSet::from_iter(addresses);
        while !waiting.is_empty() {
            let (who, input) = seen.recv_timeout(WAIT).expect("a step in time");
            if matches!(input, StepInput::Signal(Signal::Started(_))) {
                waiting.remove(&who);
            }
        }
        Self {
            system,
            seen,
            ports,
        }
    }

    /// Waits for the first input at this address for which `wanted` returns a value.
    fn next<T>(&self, at: Address, mut wanted: impl FnMut(StepInput) -> Option<T>) -> T {
        loop {
            let (who, input) = self.seen.recv_timeout(WAIT).expect("a step in time");
            if who == at
                && let Some(found) = wanted(input)
            {
                return found;
            }
        }
    }

    /// Waits for the next incarnation at this address.
    fn started(&self, at: Address) -> Incarnation {
        self.next(at, |input| match input {
            StepInput::Signal(Signal::Started(incarnation)) => Some(incarnation),
            _ => None,
        })
    }

    /// Waits for a message to be returned to the control socket, and returns the reason.
    fn returned(&self) -> ReturnReason {
        self.next(Address::Control, |input| match input {
            StepInput::Signal(Signal::Returned { why, .. }) => Some(why),
            _ => None,
        })
    }

    /// Waits for the control socket to see this address exit, and returns the reason.
    fn down(&self, at: Address) -> Exit {
        self.next(Address::Control, |input| match input {
            StepInput::Signal(Signal::Down { who, why, .. }) if who == at => Some(why),
            _ => None,
        })
    }

    fn port(&self, at: Address) -> Port {
        let ports = self.ports.lock().unwrap();
        ports
            .iter()
            .rev()
            .find(|port| port.address() == at)
            .expect("a port")
            .clone()
    }
}

fn idle() -> Act {
    Box::new(|_, _| Ok(()))
}

fn numbered(n: u64) -> Message {
    let command = store::Command::Commit {
        asker: store::Asker::Roster(NetworkId([0; 32])),
        token: Token(n),
        writes: Vec::new(),
    };
    Message::Store(command)
}

fn number(input: &StepInput) -> Option<u64> {
    match input {
        StepInput::Message(Message::Store(store::Command::Commit { token, .. })) => Some(token.0),
        _ => None,
    }
}

fn data(bytes: usize) -> Message {
    let text = messages::Text::from("x".repeat(bytes).as_str());
    let request = messages::RequestId { boot: 1, n: 1 };
    Message::Gateway(messages::ports::gateway::Command::Delta {
        request,
        offset: 0,
        text,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preserves_message_order_per_sender() {
    let bench = Bench::start(&[Address::Store, Address::Control], idle()).await;
    let port = bench.port(Address::Control);
    for n in 0..1_000 {
        port.tell(numbered(n));
    }
    for n in 0..1_000 {
        assert_eq!(bench.next(Address::Store, |input| number(&input)), n);
    }
}

/// Fails on messages 666 and 668, and panics on 667.
fn fragile() -> Act {
    Box::new(|_, input| match number(input) {
        Some(666) => Err(Failure("an invariant is broken".to_owned())),
        Some(667) => panic!("{}", "what a user wrote ".repeat(100)),
        Some(668) => Err(Failure("é".repeat(10_000))),
        _ => Ok(()),
    })
}

/// Sends the store a fatal message, and returns the exit reason that its watcher sees.
async fn ended_at(fatal: u64) -> (Bench, Exit) {
    let bench = Bench::start(&[Address::Store, Address::Control], fragile()).await;
    let port = bench.port(Address::Control);
    port.post(vec![Effect::Watch(Address::Store)]);
    port.tell(numbered(fatal));
    let why = bench.down(Address::Store);
    (bench, why)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_actor_receives_parked_messages() {
    let (bench, why) = ended_at(666).await;
    assert_eq!(why, Exit::Failed("an invariant is broken".to_owned()));
    let port = bench.port(Address::Control);
    for n in 0..10 {
        port.tell(numbered(n));
    }
    bench.started(Address::Store);
    for n in 0..10 {
        assert_eq!(bench.next(Address::Store, |input| number(&input)), n);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_reports_location_but_not_message() {
    let (_, Exit::Panicked(place)) = ended_at(667).await else {
        panic!("no panic")
    };
    assert!(
        place.starts_with("at runtime/core/host/src/tests.rs:"),
        "{place}"
    );
    assert!(!place.contains("user"), "{place}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncates_long_failure_reason() {
    let (_, why) = ended_at(668).await;
    assert_eq!(why, Exit::Failed("é".repeat(128)));
}

#[test]
fn forwards_only_panics_outside_steps_to_hook() {
    use crate::panics::{guard, put_before};
    use std::panic::catch_unwind;
    let (said, heard) = mpsc::channel();
    let said = Mutex::new(said);
    assert!(guard(|| ()).is_ok());
    put_before(Box::new(move |panic| {
        let line = panic.location().map(std::panic::Location::line);
        // The test may have finished already.
        let _ = said.lock().unwrap().send(line);
    }));
    let place = guard(|| ["a", "b"][guard_index()].len()).unwrap_err();
    assert!(
        place.starts_with("at runtime/core/host/src/tests.rs:"),
        "{place}"
    );
    assert!(heard.try_recv().is_err(), "the process's hook was asked");
    assert!(catch_unwind(|| panic!("outside")).is_err());
    assert!(heard.try_recv().is_ok(), "the process's hook was not asked");
}

/// An out-of-range index that the compiler cannot constant-fold.
fn guard_index() -> usize {
    std::env::args().count() + 2
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_actor_restarts_with_higher_incarnation() {
    let bench = Bench::start(&[Address::Store], idle()).await;
    let next = || {
        assert!(bench.system.directory().kill(Address::Store));
        bench.started(Address::Store)
    };
    let first = next();
    assert_eq!(first.boot, 1);
    assert!(next() > first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_mailbox_rejects_data_but_admits_control() {
    let (block, gate) = mpsc::channel::<()>();
    let gate = Mutex::new(gate);
    let act: Act = Box::new(move |port, input| {
        if port.address() == Address::Gateway && matches!(input, StepInput::Message(_)) {
            // Block until the test releases the gate.
            let _ = gate.lock().unwrap().recv();
        }
        Ok(())
    });
    let bench = Bench::start(&[Address::Gateway, Address::Control], act).await;
    let port = bench.port(Address::Control);
    let limit = Address::Gateway.profile().mailbox.messages;
    for _ in 0..=limit + 1 {
        port.tell(data(10));
    }
    assert_eq!(bench.returned(), ReturnReason::Busy);
    let depth = bench.system.directory().depth(Address::Gateway).unwrap();
    assert!(depth.messages <= limit + 1, "{depth:?}");
    assert!(
        port.offer(data(10)).is_err(),
        "what is rejected is known at once"
    );
    let command = messages::ports::gateway::Command::Failed {
        request: messages::RequestId { boot: 1, n: 1 },
        why: messages::request_proxy::Failure::Internal,
    };
    port.tell(Message::Gateway(command));
    let deeper = bench.system.directory().depth(Address::Gateway).unwrap();
    assert!(deeper.messages > depth.messages || deeper.messages == limit + 1);
    drop(block);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parks_actor_after_exhausting_restarts() {
    let bench = Bench::start(&[Address::Store, Address::Control], fragile()).await;
    let port = bench.port(Address::Control);
    for _ in 0..13 {
        port.tell(numbered(666));
        bench.started(Address::Store);
    }
    port.tell(numbered(666));
    port.post(vec![Effect::Watch(Address::Store)]);
    while !matches!(bench.down(Address::Store), Exit::StartFailed(_)) {
        port.post(vec![Effect::Watch(Address::Store)]);
    }
    port.tell(numbered(1));
    assert_eq!(bench.returned(), ReturnReason::StartFailed);
}

struct Slot(Mutex<Sender<Mail>>);

impl Leaf for Slot {
    fn offer(&self, mail: Mail) -> Result<(), Box<Message>> {
        if let Mail::Message(message @ Message::Stream(_, stream::Command::Refuse(_))) = mail {
            return Err(Box::new(message));
        }
        self.0.lock().unwrap().send(mail).unwrap();
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaf_receives_and_watches_until_port_is_dropped() {
    let bench = Bench::start(&[Address::Control], idle()).await;
    let port = bench.port(Address::Control);
    let at = StreamId(3);
    let (sender, mail) = mpsc::channel();
    let leaf: LeafPort = port.leaf(Address::Stream(at), Arc::new(Slot(Mutex::new(sender))));
    port.post(vec![Effect::Watch(Address::Stream(at))]);
    port.tell(Message::Stream(at, stream::Command::Cancel));
    assert!(matches!(mail.recv_timeout(WAIT), Ok(Mail::Message(_))));
    port.tell(Message::Stream(
        at,
        stream::Command::Refuse(Refusal::NoModel),
    ));
    assert_eq!(bench.returned(), ReturnReason::Busy);
    leaf.watch(Address::Store);
    let down = mail.recv_timeout(WAIT);
    assert!(matches!(
        down,
        Ok(Mail::Signal(Signal::Down {
            why: Exit::NoActor,
            ..
        }))
    ));
    drop(leaf);
    bench.down(Address::Stream(at));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_drains_mailboxes_and_stops_all_actors() {
    let bench = Bench::start(&[Address::Store, Address::Control], idle()).await;
    let directory = Arc::clone(bench.system.directory());
    for n in 0..100 {
        directory.send(Source::World, numbered(n));
    }
    let Bench { system, seen, .. } = bench;
    system.stop().await;
    let taken = seen
        .try_iter()
        .filter_map(|(_, input)| number(&input))
        .count();
    assert_eq!(taken, 100);
    assert_eq!(directory.addresses(), Vec::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_through_port_restarts_driver() {
    let bench = Bench::start(&[Address::Store], idle()).await;
    bench
        .port(Address::Store)
        .fail("the disk is gone".to_owned());
    bench.started(Address::Store);
}

/// Responses to the control socket are ordinary messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observer_answers_query() {
    let bench = Bench::start(&[Address::Control], idle()).await;
    bench
        .system
        .start_child(Child::new(Address::Observer, Seed::Observer));
    let query = messages::observer::Input::Query {
        query: QueryId(5),
        asker: messages::observer::Asker::Control,
    };
    bench.port(Address::Control).tell(Message::Observer(query));
    let answered = bench.next(Address::Control, |input| match input {
        StepInput::Message(Message::Control(control::Command::Answer { query, .. })) => Some(query),
        _ => None,
    });
    assert_eq!(answered, QueryId(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn task_panic_fails_driver() {
    let bench = Bench::start(&[Address::Store, Address::Control], idle()).await;
    let (watcher, port) = (bench.port(Address::Control), bench.port(Address::Store));
    watcher.post(vec![Effect::Watch(Address::Store)]);
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(port.supervise(async { panic!("a bug") }));
    let why = "one of its tasks panicked".to_owned();
    assert_eq!(bench.down(Address::Store), Exit::Failed(why));
}
