//! The socket's place and its protocol, and a running node that joins a network.

use crate::{
    About, ClientError, ControlConfig, ControlSocket, Duties, Kept, ProtocolError, Request,
    Response, Role, Socket, ask, find,
};
use host::{ActorSystem, ActorSystemConfig};
use kernel::{Child, Incarnation, Signal, StepInput};
use messages::activity::{LogLine, Page};
use messages::ports::management::{VERSION, decode, length};
use messages::ports::transport;
use messages::{Address, Label, Message, NetworkId, NodeId, QueryId, roster};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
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
    let error = ask(&folder("empty"), &Request::Inspect(None)).unwrap_err();
    assert!(matches!(error, ClientError::NotRunning(_)));
    assert!(error.to_string().contains("mesh-node serve"));
}

#[test]
fn another_version_and_bad_bytes_are_refused_with_a_sentence() {
    let other = [VERSION.to_le_bytes()[0] + 1, 0];
    let newer = ProtocolError::Version(VERSION + 1);
    assert_eq!(decode::<Request>(&other), Err(newer));
    assert_eq!(decode::<Request>(&[]), Err(ProtocolError::Malformed));
    let own = VERSION.to_le_bytes()[0];
    for rest in [&[200][..], &[0, 0, 0]] {
        let body = [&[own], rest].concat();
        assert_eq!(decode::<Request>(&body), Err(ProtocolError::Malformed));
    }
    let too_long = ProtocolError::TooLong(u32::MAX as usize);
    assert_eq!(length([255; 4], 10), Err(too_long));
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
    let refused = crate::driver::unanswered(&Message::Transport(offer));
    assert_eq!(refused.map(|(of, _)| of), Some(query));
}

const OWN: NetworkId = NetworkId([1; 32]);
const OTHER: NetworkId = NetworkId([2; 32]);
const ACTORS: [Address; 3] = [
    Address::GossipStore(OTHER),
    Address::Publisher(OTHER),
    Address::Roster(OTHER),
];

type Begun = (Address, Incarnation);

/// A node that knows one ticket.
#[derive(Debug)]
struct OneTicket;

impl Duties for OneTicket {
    fn about(&self) -> About {
        unreachable!("nobody asks for the status")
    }
    fn join(&self, ticket: &str) -> Result<(NetworkId, [Child; 3]), String> {
        match ticket {
            "good" => Ok((OTHER, ACTORS.map(Child::driver))),
            _ => Err("no ticket".to_owned()),
        }
    }
    fn rename(
        &self,
        _computer: messages::Name,
        _person: messages::Name,
    ) -> Result<Vec<Child>, String> {
        Err("no name".to_owned())
    }
    fn add_relays(&self, _relays: &[messages::Relay]) {}
    fn key_of(&self, _network: NetworkId) -> Option<messages::ports::management::Secret> {
        None
    }
    fn take_key(&self, _key: &messages::ports::management::Secret) -> Result<(), String> {
        Err("no keys".to_owned())
    }
    fn stop(&self) {
        panic!("a defect in a task of the driver");
    }
    fn guests(&self, _valid: Duration) -> Result<Response, String> {
        Err("nobody is let in".to_owned())
    }
    fn login_link(&self) -> Result<String, String> {
        Err("there is no page".to_owned())
    }
    fn role_of(&self, _peer: NodeId) -> Option<Role> {
        None
    }
    fn shares_files(&self, _network: NetworkId) -> Result<bool, String> {
        Err("no files".to_owned())
    }
    fn conversations(&self, _what: &Kept) -> Result<Response, String> {
        Err("nobody chats".to_owned())
    }
    fn log(&self, _cursor: u64) -> Page<LogLine> {
        Page::default()
    }
}

async fn system(
    home: &Path,
    rejoined: Arc<Notify>,
) -> (ActorSystem, mpsc::UnboundedReceiver<Begun>) {
    let (tell, begun) = mpsc::unbounded_channel();
    let control = ControlConfig {
        socket: Arc::new(Socket::bind(home, home).unwrap()),
        network: OWN,
        duties: Arc::new(OneTicket),
    };
    let config = ActorSystemConfig::for_test(
        Address::Control,
        move |port| Ok(Box::new(ControlSocket::new(control.clone(), port))),
        move |port, input| {
            if let StepInput::Signal(Signal::Started(incarnation)) = input {
                let _ = tell.send((port.address(), incarnation));
            } else if let StepInput::Message(Message::Roster(_, roster::Input::Rejoined)) = input {
                rejoined.notify_one();
            }
            Ok(())
        },
    );
    let control = vec![Child::driver(Address::Control)];
    let system = ActorSystem::start(config, control).await.unwrap();
    (system, begun)
}

async fn join(home: PathBuf, ticket: &str) -> Response {
    let ticket = ticket.to_owned();
    let asked = spawn_blocking(move || ask(&home, &Request::Join { ticket })).await;
    asked.unwrap().unwrap()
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
    let rejoined = Arc::new(Notify::new());
    let (system, mut begun) = system(&home, Arc::clone(&rejoined)).await;
    let refused = join(home.clone(), "bad").await;
    assert_eq!(refused, Response::Refused("no ticket".to_owned()));
    assert_eq!(join(home.clone(), "good").await, Response::Joined(OTHER));
    let first = all(&mut begun).await;
    assert_eq!(join(home.clone(), "good").await, Response::Joined(OTHER));
    let second = all(&mut begun).await;
    for (first, second) in first.into_iter().zip(second) {
        assert!(first.n < second.n, "an incarnation of its own");
    }
    assert!(begun.try_recv().is_err(), "and no more");
    let told = timeout(Duration::from_secs(20), rejoined.notified()).await;
    assert!(told.is_ok(), "the new roster knows that it had sessions");
    system.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_a_connection_restarts_the_driver() {
    let home = folder("panic");
    let starts = Arc::new(AtomicUsize::new(0));
    let control = ControlConfig {
        socket: Arc::new(Socket::bind(&home, &home).unwrap()),
        network: OWN,
        duties: Arc::new(OneTicket),
    };
    let counted = Arc::clone(&starts);
    let build = move |port| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(ControlSocket::new(control.clone(), port)) as _)
    };
    let config = ActorSystemConfig::for_test(Address::Control, build, |_, _| Ok(()));
    let system = ActorSystem::start(config, vec![Child::driver(Address::Control)]);
    let (system, place) = (system.await.unwrap(), home.clone());
    let asked = spawn_blocking(move || ask(&place, &Request::Stop)).await;
    assert!(asked.unwrap().is_err());
    let restarted = async {
        while starts.load(Ordering::Relaxed) < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), restarted).await.unwrap();
    assert_eq!(join(home, "good").await, Response::Joined(OTHER));
    system.stop().await;
}
