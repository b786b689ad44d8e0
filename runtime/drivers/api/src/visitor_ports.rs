//! Opens, serves and closes the ports for guests and phones, as the table of access says.

use crate::config::ApiKey;
use crate::front::{Front, Side};
use crate::gateway;
use crate::in_progress::Gate;
use host::Locked;
use messages::access::{Answer, Link, LocalNetwork, Request, after};
use messages::{Digest, Micros};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// How soon a port follows the computer into another network. Also the pause between two tries of a
/// taken port.
const POLL: Duration = Duration::from_secs(5);
/// Ports are chosen here, below those that systems give to outgoing connections. One of those could
/// be taken after a restart.
const FIRST_PORT: u16 = 20_000;
const PORTS: u16 = 10_000;
const PORT_TRIES: u8 = 16;

pub(crate) const OFFLINE: &str = "This computer is offline. Connect it to Wi-Fi or Ethernet first.";

type Listeners = BTreeMap<(Side, SocketAddrV4), Arc<TcpListener>>;

/// The part of [`Front`] for guests and phones.
#[derive(Debug, Default)]
pub(crate) struct VisitorPorts {
    /// Held while ports are bound.
    applied: Mutex<Applied>,
    listeners: watch::Sender<Listeners>,
}

#[derive(Debug, Default)]
struct Applied {
    /// The last failure, which is logged once.
    failure: Option<String>,
    is_closed: bool,
}

impl VisitorPorts {
    /// The node has stopped. Its visitors stay valid for the next start.
    pub(crate) fn close(&self) {
        let mut applied = self.applied.locked();
        applied.is_closed = true;
        self.listeners.send_replace(Listeners::new());
    }

    /// Opens exactly these ports.
    fn listen(&self, wanted: BTreeSet<(Side, SocketAddrV4)>) -> Result<(), String> {
        let mut open = self.listeners.borrow().clone();
        open.retain(|key, _| wanted.contains(key));
        let mut result = Ok(());
        for key in wanted {
            if let Entry::Vacant(place) = open.entry(key) {
                match bind(key.1) {
                    Ok(listener) => drop(place.insert(Arc::new(listener))),
                    Err(error) => result = Err(format!("Could not open {}: {error}", key.1)),
                }
            }
        }
        self.listeners.send_if_modified(|before| {
            let is_same = before.keys().eq(open.keys());
            *before = open;
            !is_same
        });
        result
    }
}

fn bind(at: SocketAddrV4) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(at)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

impl Front {
    /// Opens a port for guests in this computer's local networks, and gives its number. An earlier
    /// link ends.
    pub async fn invite(&self, key: ApiKey, valid: Duration) -> Result<u16, crate::PortError> {
        let valid = Micros(u64::try_from(valid.as_micros()).unwrap_or(u64::MAX));
        let (link, port) = self
            .new_link(Side::Guests, Digest(*key.salt()), valid)
            .await?;
        let opened = self
            .change_visitors(Request::Guests(Some((link, port))))
            .await;
        if opened.is_err() {
            let _ = self.dismiss().await;
        }
        opened.map(|_| port)
    }

    /// Ends the link for guests. Says whether there was one.
    pub async fn dismiss(&self) -> Result<bool, crate::PortError> {
        self.change_visitors(Request::Guests(None)).await
    }

    /// A link for this computer's present networks, and a port for it. A link for the public URL
    /// has no networks, and opens no port.
    pub(crate) async fn new_link(
        &self,
        side: Side,
        digest: Digest,
        valid: Micros,
    ) -> Result<(Link, u16), crate::PortError> {
        let (front, until) = (
            self.clone(),
            after(self.table(|_| true).await?.1.now().wall, valid),
        );
        if self.public_url().is_some() {
            let (table, networks) = (self.last_table(), Vec::new());
            let port = match side == Side::Phone {
                true => table.clients.visitors.phone_port,
                false => table.clients.visitors.guest_port,
            };
            return Ok((
                Link {
                    digest,
                    until,
                    networks,
                },
                port,
            ));
        }
        let made = spawn_blocking(move || {
            let networks = front.config().node.local_networks();
            if networks.is_empty() {
                return Err(crate::PortError::Offline);
            }
            let port = if side == Side::Phone {
                front.phone_port(&networks)
            } else {
                front.free_port(&networks)
            };
            Ok((
                Link {
                    digest,
                    until,
                    networks,
                },
                port?,
            ))
        });
        made.await.map_err(|error| error.to_string())?
    }

    /// The phones' port, unless another program has taken it.
    fn phone_port(&self, networks: &[LocalNetwork]) -> Result<u16, String> {
        let port = self.last_table().clients.visitors.phone_port;
        let is_open = (self.ports().listeners.borrow().keys()).any(|it| it.0 == Side::Phone);
        if port != 0 && (is_open || is_free(port, networks)) {
            return Ok(port);
        }
        self.free_port(networks)
    }

    fn free_port(&self, networks: &[LocalNetwork]) -> Result<u16, String> {
        let taken = {
            let visitors = &self.last_table().clients.visitors;
            [visitors.guest_port, visitors.phone_port]
        };
        let ports = (0..PORT_TRIES).map(|_| FIRST_PORT + (self.random() % u64::from(PORTS)) as u16);
        let mut ports = ports.filter(|port| !taken.contains(port));
        let found = ports.find(|port| is_free(*port, networks));
        found.ok_or_else(|| "No port is free on this computer. Try again.".to_owned())
    }

    /// Makes a change, which is in force even if it cannot be stored yet. Returns whether the actor
    /// has accepted it.
    pub(crate) async fn change_visitors(&self, request: Request) -> Result<bool, crate::PortError> {
        let answer = self.ask_access(request).await?;
        self.follow_table().await;
        if let Answer::Unsaved(why) = answer {
            return Err(crate::PortError::Unsaved(why));
        }
        Ok(answer == Answer::Done)
    }

    async fn follow_table(&self) {
        let front = self.clone();
        let _ = spawn_blocking(move || front.bind_ports()).await;
    }

    /// Brings the ports in line with who may connect now. It blocks.
    fn bind_ports(&self) {
        let (ports, node) = (self.ports(), &self.config().node);
        let mut applied = ports.applied.locked();
        let table = self.last_table();
        let (clients, visitors) = (&table.clients, &table.clients.visitors);
        let is_wanted = clients.next_end().is_some() && !applied.is_closed;
        let present = if is_wanted {
            node.local_networks()
        } else {
            Vec::new()
        };
        let on = |side, port| move |ip| (side, SocketAddrV4::new(ip, port));
        let guests = clients.for_guests(&present).into_iter();
        let phones = clients.for_phones(&present).into_iter();
        let guests = guests.map(on(Side::Guests, visitors.guest_port));
        let wanted = guests.chain(phones.map(on(Side::Phone, visitors.phone_port)));
        let failure = ports.listen(wanted.collect()).err();
        if let Some(why) = failure.as_ref().filter(|_| failure != applied.failure) {
            tracing::warn!("phones and guests: {why}");
        }
        applied.failure = failure;
    }
}

fn is_free(port: u16, networks: &[LocalNetwork]) -> bool {
    let mut all = networks
        .iter()
        .map(|it| it.address)
        .chain([Ipv4Addr::LOCALHOST]);
    all.all(|ip| bind(SocketAddrV4::new(ip, port)).is_ok())
}

/// Follows the table, and the computer from one network to the next. Without visitors it
/// sleeps.
pub(crate) async fn supervise(gate: Arc<Gate>, mut stopping: watch::Receiver<bool>) {
    let mut changes = gate.front.access().published.subscribe();
    loop {
        let has_visitors = changes
            .borrow_and_update()
            .table
            .clients
            .next_end()
            .is_some();
        gate.front.follow_table().await;
        tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => return,
            _ = changes.changed() => {}
            () = sleep(POLL), if has_visitors => {}
        }
    }
}

/// Runs a server on each open port. A port that closes ends its connections.
pub(crate) async fn serve(gate: Arc<Gate>, mut stopping: watch::Receiver<bool>) {
    let mut listeners = gate.front.ports().listeners.subscribe();
    let (mut running, mut servers) = (BTreeMap::new(), JoinSet::new());
    loop {
        let open = listeners.borrow_and_update().clone();
        running.retain(|key, end: &mut watch::Sender<bool>| {
            end.send_if_modified(|ends| !open.contains_key(key) && !std::mem::replace(ends, true));
            open.contains_key(key)
        });
        for (key, listener) in open {
            if running.contains_key(&key) {
                continue;
            }
            let listener = listener.try_clone();
            let Ok(listener) = listener.and_then(tokio::net::TcpListener::from_std) else {
                tracing::warn!("the port {} for guests or phones cannot be used", key.1);
                continue;
            };
            let (end, ends) = watch::channel(false);
            let server = gateway::run(Arc::clone(&gate), Some(key.0), listener, ends);
            servers.spawn(gate.port.supervise(server));
            running.insert(key, end);
        }
        while servers.try_join_next().is_some() {}
        tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => break,
            _ = listeners.changed() => {}
        }
    }
    for end in running.values() {
        end.send_replace(true);
    }
    while servers.join_next().await.is_some() {}
}
