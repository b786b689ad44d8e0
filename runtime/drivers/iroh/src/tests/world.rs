//! Nodes whose rosters, sessions, requests and workers are probes.

use crate::{IrohConfig, IrohTransport, SavedState};
use host::{ActorSystem, ActorSystemConfig, Port};
use iroh::endpoint::{Connection, PortmapperConfig, presets};
use iroh::{Endpoint, EndpointAddr, EndpointId, NetReportConfig, RelayMode, SecretKey};
use kernel::{Child, Effect, Signal, StepInput};
use messages::limits::PROMPT_BYTES_MAX;
use messages::peer_session::LinkLoss;
use messages::ports::transport::Command;
use messages::wire::{ALPN, ControlFrame, Hello};
use messages::{
    Address, Job, JobId, Label, LinkId, List, Message, NetworkId, NodeId, Prompt, RequestId,
    StreamId, Text, peer_session, roster,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Mutex as Stuck, mpsc};
use tokio::time::timeout;

pub(super) const NETWORK: NetworkId = NetworkId([7; 32]);
pub(super) const OTHER: NetworkId = NetworkId([8; 32]);
/// Longer than anything that a test waits for.
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Event {
    Message(Message),
    Signal(Address, Signal),
}

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) system: ActorSystem,
    pub(super) saved: Arc<SavedState>,
    pub(super) addr: SocketAddr,
    /// Held by a test as long as sessions are to be stuck in a step.
    pub(super) stuck: Arc<Stuck<()>>,
    /// Those of the probes that run.
    ports: Arc<Mutex<BTreeMap<Address, Port>>>,
    events: mpsc::UnboundedReceiver<Event>,
    seen: Vec<Event>,
}

impl Node {
    pub(super) async fn start(secret: u8) -> Self {
        Self::with(secret, |_| {}).await
    }

    /// A node on loopback that carries [`NETWORK`].
    pub(super) async fn with(secret: u8, change: impl FnOnce(&mut IrohConfig)) -> Self {
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = IrohConfig::new([secret; 32], vec![loopback]);
        change(&mut config);
        let id = id_of(secret);
        let saved = Arc::clone(&config.saved);
        let (events_in, events) = mpsc::unbounded_channel();
        let stuck = Arc::new(Stuck::new(()));
        let ports = Arc::new(Mutex::new(BTreeMap::new()));
        let (known, held) = (Arc::clone(&ports), Arc::clone(&stuck));
        let system_config = ActorSystemConfig::for_test(
            Address::Transport,
            move |port| Ok(Box::new(IrohTransport::new(config.clone(), port)?)),
            move |port, input| {
                let at = port.address();
                let event = match input {
                    StepInput::Message(message) => Event::Message(message),
                    StepInput::Signal(signal) => Event::Signal(at, signal),
                    StepInput::Deadline => return Ok(()),
                };
                known.lock().unwrap().insert(at, port.clone());
                let _ = events_in.send(event);
                if matches!(at, Address::Session(..)) {
                    tokio::task::block_in_place(|| drop(held.blocking_lock()));
                }
                Ok(())
            },
        );
        let children = vec![
            Child::driver(Address::Transport),
            Child::driver(Address::Roster(NETWORK)),
        ];
        let system = ActorSystem::start(system_config, children).await.unwrap();
        let addr = loopback;
        let mut node = Self {
            id,
            system,
            saved,
            addr,
            stuck,
            ports,
            events,
            seen: Vec::new(),
        };
        node.tell(Message::Transport(Command::Attach(NETWORK)));
        node.addr = node
            .expect("the bound addresses", |event| match event {
                Event::Message(Message::Roster(_, roster::Input::Bound(addrs))) => Some(addrs[0]),
                _ => None,
            })
            .await;
        // What asks for jobs.
        node.probe(Address::Proxy(request(1))).await;
        node
    }

    /// Where another endpoint finds it.
    pub(super) fn at(&self) -> EndpointAddr {
        let id = EndpointId::from_bytes(&self.id.0).unwrap();
        EndpointAddr::new(id).with_ip_addr(self.addr)
    }

    pub(super) fn tell(&self, message: Message) {
        self.system.tell(message);
    }

    pub(super) fn command(&self, command: Command) {
        self.tell(Message::Transport(command));
    }

    /// Sends as a probe, which receives what is returned.
    pub(super) fn tell_as(&self, at: Address, effect: Effect) {
        let port = self.ports.lock().unwrap().get(&at).unwrap().clone();
        port.post(vec![effect]);
    }

    /// Starts a probe and waits until it runs.
    pub(super) async fn probe(&mut self, at: Address) {
        self.system.start_child(Child::driver(at));
        self.expect("a probe's start", |event| match event {
            Event::Signal(who, Signal::Started(_)) if *who == at => Some(()),
            _ => None,
        })
        .await;
    }

    /// The first event, seen before or yet to come, that `wanted` takes. Others are kept.
    pub(super) async fn expect<T>(
        &mut self,
        what: &str,
        mut wanted: impl FnMut(&Event) -> Option<T>,
    ) -> T {
        if let Some((at, found)) = self
            .seen
            .iter()
            .enumerate()
            .find_map(|(at, event)| Some((at, wanted(event)?)))
        {
            self.seen.remove(at);
            return found;
        }
        loop {
            let event = timeout(PATIENCE, self.events.recv()).await;
            let event = event.unwrap_or_else(|_| panic!("no {what}; seen: {:#?}", self.seen));
            let event = event.expect("the probes live");
            if let Some(found) = wanted(&event) {
                return found;
            }
            self.seen.push(event);
        }
    }

    /// Whether such an event arrived so far and was not taken.
    pub(super) fn saw(&mut self, wanted: impl Fn(&Event) -> bool) -> bool {
        while let Ok(event) = self.events.try_recv() {
            self.seen.push(event);
        }
        self.seen.iter().any(wanted)
    }

    pub(super) fn dial(&self, network: NetworkId, to: &Self) {
        self.command(Command::Dial {
            network,
            peer: to.id,
            addrs: List::truncated([to.addr]),
        });
    }

    pub(super) async fn link_up(&mut self, network: NetworkId) -> (NodeId, LinkId, bool) {
        self.expect("LinkUp", |event| match event {
            Event::Message(Message::Roster(
                of,
                roster::Input::LinkUp {
                    peer,
                    link,
                    dialled,
                },
            )) if *of == network => Some((*peer, *link, *dialled)),
            _ => None,
        })
        .await
    }

    pub(super) fn send(&self, link: LinkId, network: NetworkId, frame: ControlFrame) {
        self.command(Command::Send {
            link,
            network,
            frame: Box::new(frame),
        });
    }

    pub(super) fn open(&self, link: LinkId, peer: NodeId, job: Box<Job>) {
        self.command(Command::Open {
            link,
            network: NETWORK,
            peer,
            request: job.id.request,
            job,
        });
    }

    pub(super) async fn session(&mut self, what: &str) -> peer_session::Input {
        self.expect(what, |event| match event {
            Event::Message(Message::Session(_, _, input))
                if !matches!(input, peer_session::Input::Path { .. }) =>
            {
                Some(input.clone())
            }
            _ => None,
        })
        .await
    }

    pub(super) async fn exchange(&mut self) -> messages::exchange::Input {
        self.expect("a message to the exchange", |event| match event {
            Event::Message(Message::Exchange(input)) => Some(input.clone()),
            _ => None,
        })
        .await
    }

    /// A job that reaches the session, and its stream.
    pub(super) async fn inbound(&mut self) -> (StreamId, Box<Job>) {
        match self.session("a job").await {
            peer_session::Input::Inbound { stream, job, .. } => (stream, job),
            other => panic!("{other:?} instead of a job"),
        }
    }

    /// The stream that was opened for a job.
    pub(super) async fn opened(&mut self) -> StreamId {
        match self.session("a stream").await {
            peer_session::Input::Opened { stream, .. } => stream,
            other => panic!("{other:?} instead of a stream"),
        }
    }

    /// The session learns that its link is down, and nothing else before.
    pub(super) async fn lost(&mut self, link: LinkId, why: LinkLoss) {
        let end = self.session("the end").await;
        assert_eq!(end, peer_session::Input::LinkDown { link, why });
    }

    pub(super) async fn frame(&mut self) -> ControlFrame {
        match self.session("a frame").await {
            peer_session::Input::Frame { frame, .. } => frame,
            other => panic!("{other:?} instead of a frame"),
        }
    }

    pub(super) async fn down(&mut self, who: Address) {
        self.expect("a Down", |event| match event {
            Event::Signal(_, Signal::Down { who: down, .. }) if *down == who => Some(()),
            _ => None,
        })
        .await;
    }
}

/// Two nodes with an admitted session in [`NETWORK`]: the dialler first.
pub(super) async fn pair(a: &mut Node, b: &mut Node) -> (LinkId, LinkId) {
    let (link_a, link_b) = greet(NETWORK, a, b).await;
    for (node, link) in [(&mut *a, link_a), (&mut *b, link_b)] {
        node.send(link, NETWORK, ControlFrame::Admit(()));
    }
    assert_eq!(a.frame().await, ControlFrame::Admit(()));
    assert_eq!(b.frame().await, ControlFrame::Admit(()));
    (link_a, link_b)
}

/// Two nodes whose sessions in this network sent Hello.
pub(super) async fn greet(network: NetworkId, a: &mut Node, b: &mut Node) -> (LinkId, LinkId) {
    a.dial(network, b);
    let (peer, link_a, dialled) = a.link_up(network).await;
    assert_eq!((peer, dialled), (b.id, true));
    a.probe(Address::Session(network, b.id)).await;
    a.send(link_a, network, hello(1));
    let (peer, link_b, dialled) = b.link_up(network).await;
    assert_eq!((peer, dialled), (a.id, false));
    b.probe(Address::Session(network, a.id)).await;
    b.send(link_b, network, hello(2));
    assert_eq!(a.frame().await, hello(2));
    assert_eq!(b.frame().await, hello(1));
    (link_a, link_b)
}

pub(super) fn hello(boot: u64) -> ControlFrame {
    ControlFrame::Hello(Hello {
        version: messages::wire::VERSION,
        flags: 0,
        boot,
    })
}

pub(super) fn id_of(secret: u8) -> NodeId {
    NodeId(*SecretKey::from_bytes(&[secret; 32]).public().as_bytes())
}

pub(super) fn request(n: u64) -> RequestId {
    RequestId { boot: 1, n }
}

pub(super) fn job(origin: NodeId, n: u64, attempt: u32) -> Box<Job> {
    Box::new(kernel::scripted::job(JobId {
        origin,
        request: request(n),
        attempt,
    }))
}

/// A job with as much text as one may have.
pub(super) fn long_job(origin: NodeId) -> Box<Job> {
    let mut long = job(origin, 1, 1);
    long.prompt = Prompt::Raw(Text::from("x".repeat(PROMPT_BYTES_MAX)));
    long
}

pub(super) fn close(link: LinkId, network: NetworkId) -> Command {
    Command::Close {
        link,
        network,
        why: Label::truncated("done"),
    }
}

/// An endpoint that speaks QUIC and nothing else of ours.
pub(super) async fn raw(secret: u8, alpn: &[u8], at: &str) -> Endpoint {
    Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .clear_address_lookup()
        .portmapper_config(PortmapperConfig::Disabled)
        .net_report_config(NetReportConfig::minimal())
        .secret_key(SecretKey::from_bytes(&[secret; 32]))
        .alpns(vec![alpn.to_vec()])
        .clear_ip_transports()
        .bind_addr(at)
        .unwrap()
        .bind()
        .await
        .unwrap()
}

/// A connection of another node.
pub(super) async fn visit(to: &Node) -> (Endpoint, Connection) {
    let endpoint = raw(9, ALPN, "127.0.0.1:0").await;
    let conn = endpoint.connect(to.at(), ALPN).await.unwrap();
    (endpoint, conn)
}
