//! The socket's place and its protocol, and a running node that joins a network.

use crate::{
    Actors, ClientError, ControlConfig, ControlSocket, Operations, Readmission, Socket, call, find,
    stop,
};
use host::{ActorSystem, ActorSystemConfig};
use kernel::{Child, Incarnation, Signal, StepInput};
use messages::ports::management::{Call, Format, Refusal, Remarks, Reply};
use messages::ports::transport;
use messages::{Address, Label, Message, NetworkId, NodeId, QueryId};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

fn folder(name: &str) -> PathBuf {
    let folder = std::env::temp_dir().join(format!("mesh-control-{}-{name}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    folder
}

#[test]
fn the_socket_lies_in_the_home_for_its_user_alone() {
    let home = folder("home");
    let socket = Socket::bind(&home, &home).unwrap();
    assert_eq!(find(&home), home.join("control.sock"));
    let mode = fs::metadata(socket.path()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    drop(socket);
    assert!(!home.join("control.sock").exists());
}

#[test]
fn a_long_home_points_to_a_socket_in_the_runtime_folder() {
    let home = folder("long").join("x".repeat(120));
    fs::create_dir_all(&home).unwrap();
    let runtime = folder("runtime");
    let socket = Socket::bind(&home, &runtime).unwrap();
    assert!(socket.path().starts_with(&runtime));
    assert!(socket.path().as_os_str().len() <= 107);
    assert_eq!(find(&home), socket.path());
}

#[test]
fn a_pointer_of_an_earlier_longer_home_leads_nobody_astray() {
    let home = folder("moved");
    fs::write(home.join("control.path"), "/nobody/is/here.sock").unwrap();
    let socket = Socket::bind(&home, &home).unwrap();
    assert_eq!(find(&home), socket.path());
}

#[test]
fn a_dead_socket_is_replaced() {
    let home = folder("dead");
    let listener = std::os::unix::net::UnixListener::bind(home.join("control.sock")).unwrap();
    drop(listener);
    assert!(Socket::bind(&home, &home).is_ok());
}

#[test]
fn a_home_without_a_node_says_what_to_do() {
    let error = call(&folder("empty"), &named("any")).unwrap_err();
    assert!(matches!(error, ClientError::NotRunning(_)));
    assert!(error.to_string().contains("mesh-node serve"));
}

#[test]
fn a_ticket_that_reaches_no_transport_is_refused_at_once() {
    let query = QueryId(7);
    let (code, ticket) = (Label::truncated("12345678"), String::new());
    let offer = transport::Command::Offer {
        query,
        code,
        ticket,
    };
    let refused = crate::actors::unanswered(&Message::Transport(offer));
    assert_eq!(refused.map(|(of, _)| of), Some(query));
}

const OTHER: NetworkId = NetworkId([2; 32]);
const ACTORS: [Address; 3] = [
    Address::GossipStore(OTHER),
    Address::Publisher(OTHER),
    Address::Roster(OTHER),
];

type Begun = (Address, Incarnation);

/// A node that knows one ticket, and one slow operation.
#[derive(Debug)]
struct OneTicket(Actors);

impl Operations for OneTicket {
    fn answer(&self, _peer: Option<NodeId>, call: &Call) -> Reply {
        match &*call.name {
            "good" => self.0.replace(ACTORS.map(Child::driver)).unwrap(),
            "slow" => std::thread::sleep(Duration::from_secs(21)),
            _ => return Refusal::new("refused", &"no ticket").into(),
        }
        Reply {
            result: Ok(Remarks::default()),
            output: Default::default(),
        }
    }
    fn stop(&self) {
        panic!("a defect in a task of the driver");
    }
    fn measure(&self) {}
    fn readmit(&self, _network: NetworkId) -> Readmission {
        unreachable!("it is in no community")
    }
}

fn config(home: &Path) -> ControlConfig {
    let actors = Actors::default();
    ControlConfig {
        socket: Arc::new(Socket::bind(home, home).unwrap()),
        operations: Arc::new(OneTicket(actors.clone())),
        actors,
    }
}

fn named(name: &str) -> Call {
    Call {
        name: name.to_owned(),
        format: Format::Json,
        input: Default::default(),
    }
}

async fn system(home: &Path) -> (ActorSystem, mpsc::UnboundedReceiver<Begun>) {
    let (tell, begun) = mpsc::unbounded_channel();
    let control = config(home);
    let config = ActorSystemConfig::for_test(
        Address::Control,
        move |port| Ok(Box::new(ControlSocket::new(control.clone(), port))),
        move |port, input| {
            if let StepInput::Signal(Signal::Started(incarnation)) = input {
                let _ = tell.send((port.address(), incarnation));
            }
            Ok(())
        },
    );
    let control = vec![Child::driver(Address::Control)];
    let system = ActorSystem::start(config, control).await.unwrap();
    (system, begun)
}

async fn join(home: PathBuf, name: &str) -> Result<(), String> {
    let asked = named(name);
    let reply = spawn_blocking(move || call(&home, &asked))
        .await
        .unwrap()
        .unwrap();
    reply.result.map(drop).map_err(|it| it.message)
}

/// The incarnations of all actors that begin next, in the order of their addresses.
async fn all(begun: &mut mpsc::UnboundedReceiver<Begun>) -> [Incarnation; 3] {
    let mut incarnations = Vec::new();
    for _ in ACTORS {
        let next = timeout(Duration::from_secs(20), begun.recv()).await;
        incarnations.push(next.unwrap().unwrap());
    }
    ACTORS.map(|at| {
        let found = incarnations.iter().find(|(who, _)| *who == at);
        found.expect("all begin, once each").1
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_is_joined_has_all_its_actors_and_new_ones_when_joined_again() {
    let home = folder("joining");
    let (system, mut begun) = system(&home).await;
    let refused = join(home.clone(), "bad").await;
    assert_eq!(refused, Err("no ticket".to_owned()));
    assert_eq!(join(home.clone(), "good").await, Ok(()));
    let first = all(&mut begun).await;
    assert_eq!(join(home.clone(), "good").await, Ok(()));
    let second = all(&mut begun).await;
    for (first, second) in first.into_iter().zip(second) {
        assert!(first.n < second.n, "an incarnation of its own");
    }
    assert!(begun.try_recv().is_err(), "and no more");
    system.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_a_connection_restarts_the_driver() {
    let home = folder("panic");
    let starts = Arc::new(AtomicUsize::new(0));
    let control = config(&home);
    let counted = Arc::clone(&starts);
    let build = move |port| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(ControlSocket::new(control.clone(), port)) as _)
    };
    let config = ActorSystemConfig::for_test(Address::Control, build, |_, _| Ok(()));
    let system = ActorSystem::start(config, vec![Child::driver(Address::Control)]);
    let (system, place) = (system.await.unwrap(), home.clone());
    let asked = spawn_blocking(move || stop(&place)).await;
    assert!(asked.unwrap().is_err());
    let restarted = async {
        while starts.load(Ordering::Relaxed) < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), restarted).await.unwrap();
    assert_eq!(join(home, "good").await, Ok(()));
    system.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_may_take_longer_than_a_command_waits_for_a_silent_node() {
    let home = folder("slow");
    let (system, _) = system(&home).await;
    assert_eq!(join(home, "slow").await, Ok(()));
    system.stop().await;
}
