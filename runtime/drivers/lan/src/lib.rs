//! Lan: network cards, broadcasts and STUN, for the waker and the locator.
//!
//! It decides nothing. Broadcasts go only to the subnets of this computer's own cards, and to two
//! fixed ports. A packet that cannot be sent is logged, and the actors repeat it.

mod beacon;
mod cards;
mod stun;

use beacon::Keys;
use host::{Driver, Locked, Port};
use kernel::{Failure, StepInput};
use messages::lan::Mac;
use messages::ports::lan::Command;
use messages::{List, Message, NodeId, locator, waker};
use socket2::{Domain, Socket, Type};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};
use tokio::net::UdpSocket;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

pub use cards::{Interface, interfaces};

/// The UDP port of beacons.
pub const BEACON_PORT: u16 = 7339;
/// The port that magic packets usually go to. A sleeping card looks only at their content.
const WAKE_PORT: u16 = 9;

/// The driver.
pub struct Lan {
    port: Port,
    keys: Arc<Mutex<Keys>>,
    sending: JoinSet<()>,
    /// Each holds one task at most.
    listening: JoinSet<()>,
    probing: JoinSet<()>,
}

impl Lan {
    /// A driver that has no socket yet. `secret` is the node's key.
    #[must_use]
    pub fn new(secret: &[u8; 32], port: Port) -> Self {
        Self {
            port,
            keys: Arc::new(Mutex::new(Keys::new(secret))),
            sending: JoinSet::new(),
            listening: JoinSet::new(),
            probing: JoinSet::new(),
        }
    }

    /// Does something with the cards. Reading them takes up to some tens of milliseconds.
    fn with_cards(&mut self, job: impl FnOnce(Vec<Interface>, &Port) + Send + 'static) {
        while self.sending.try_join_next().is_some() {}
        if self.sending.len() >= SENDING_MAX {
            return tracing::warn!("the system is slow to list its network cards");
        }
        let (port, outer) = (self.port.clone(), self.port.clone());
        self.sending.spawn(async move {
            if spawn_blocking(move || job(interfaces(), &port))
                .await
                .is_err()
            {
                outer.fail("reading the network cards panicked".to_owned());
            }
        });
    }

    fn listen(&mut self, peers: &[NodeId]) {
        self.keys.locked().listen_to(peers);
        if peers.is_empty() {
            self.listening = JoinSet::new();
        } else if self.listening.is_empty() {
            let task = listen(Arc::clone(&self.keys), self.port.clone());
            self.listening.spawn(self.port.supervise(task));
        }
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Cards(addrs) => self.with_cards(move |all, port| {
                let used = all.iter().filter(|it| it.port_among(&addrs).is_some());
                let cards = List::truncated(used.map(|it| it.card));
                port.tell(Message::Waker(waker::Input::Cards(cards)));
            }),
            Command::Wake(subnet, mac) => self.with_cards(move |all, _| {
                for interface in all.iter().filter(|it| it.card.subnet == subnet) {
                    interface.broadcast(WAKE_PORT, &[magic_packet(mac)]);
                }
            }),
            Command::Listen(peers) => self.listen(&peers),
            Command::Beacon {
                to,
                addrs,
                is_answer,
            } => {
                let keys = Arc::clone(&self.keys);
                self.with_cards(move |all, port| {
                    for interface in all {
                        let Some(own) = interface.port_among(&addrs) else {
                            continue;
                        };
                        let from = std::net::SocketAddrV4::new(interface.ip, own);
                        let packets = keys.locked().seal(port.now().wall, from, &to, is_answer);
                        interface.broadcast(BEACON_PORT, &packets);
                    }
                });
            }
            Command::Probe(servers) => {
                while self.probing.try_join_next().is_some() {}
                if self.probing.is_empty() {
                    let port = self.port.clone();
                    self.probing.spawn(self.port.supervise(async move {
                        let mapping = stun::probe(&servers).await;
                        port.tell(Message::Locator(locator::Input::Probed(mapping)));
                    }));
                }
            }
        }
    }
}

impl Driver for Lan {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        if let StepInput::Message(Message::Lan(command)) = input {
            self.execute(command);
        }
        Ok(())
    }
}

impl fmt::Debug for Lan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lan")
    }
}

/// Six bytes of ones, and then the card's address sixteen times.
fn magic_packet(mac: Mac) -> Vec<u8> {
    [vec![0xff; 6], mac.0.repeat(16)].concat()
}

/// Reports beacons until it is dropped.
async fn listen(keys: Arc<Mutex<Keys>>, port: Port) {
    let mut has_warned = false;
    let socket = loop {
        match shared_socket() {
            Ok(socket) => break socket,
            Err(_) if std::mem::replace(&mut has_warned, true) => {}
            Err(error) => tracing::warn!(
                "cannot listen for lost members on UDP port {BEACON_PORT}: {error}. Close the \
                 program that uses the port."
            ),
        }
        sleep(BIND_AGAIN).await;
    };
    let mut packet = [0; beacon::BYTES + 1];
    loop {
        if let Ok((length, SocketAddr::V4(from))) = socket.recv_from(&mut packet).await
            && let Some(heard) =
                keys.locked()
                    .receive(port.now().wall, *from.ip(), &packet[..length])
        {
            port.tell(Message::Locator(heard));
        }
        sleep(READ_PAUSE).await;
    }
}

/// Several nodes on one computer all get each broadcast.
fn shared_socket() -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    #[cfg(target_os = "macos")]
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, BEACON_PORT)).into())?;
    UdpSocket::from_std(socket.into())
}

/// One round of wakes for a lab.
const SENDING_MAX: usize = 64;
const BIND_AGAIN: Duration = Duration::from_secs(10);
/// A flood on the local network costs this node at most 500 packets' hashes a second.
const READ_PAUSE: Duration = Duration::from_millis(2);
