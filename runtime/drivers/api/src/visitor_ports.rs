//! Opens, serves and closes the ports for guests and phones, as [`Visitors`] decides, and stores
//! that state.

use crate::NodeAccess;
use crate::config::ApiKey;
use crate::front::{Front, Side};
use crate::gateway;
use crate::in_progress::Gate;
use crate::visitors::{Link, LocalNetwork, Visitors, after};
use host::Locked;
use messages::{Digest, Micros, NodeId, Wall};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// How soon a port follows the computer into another network. Also the pause between two tries of a
/// failed write or a taken port.
const POLL: Duration = Duration::from_secs(5);
/// Ports are chosen here, below those that systems give to outgoing connections. One of those could
/// be taken after a restart.
const FIRST_PORT: u16 = 20_000;
const PORTS: u16 = 10_000;
const PORT_TRIES: u8 = 16;

pub(crate) const OFFLINE: &str = "This computer is offline. Connect it to Wi-Fi or Ethernet first.";

type Listeners = BTreeMap<(Side, SocketAddrV4), Arc<TcpListener>>;

/// The part of [`Front`] for guests and phones.
#[derive(Debug)]
pub(crate) struct VisitorPorts {
    /// Each request locks this, so nothing slow happens under it.
    visitors: Mutex<Visitors>,
    /// Held while the disk is written or ports are bound.
    applied: Mutex<Applied>,
    listeners: watch::Sender<Listeners>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Applied {
    stored: Vec<u8>,
    /// The last failure, which is logged once.
    failure: Option<String>,
    is_closed: bool,
}

impl VisitorPorts {
    /// Continues from the node's file. If that cannot be read, nobody may connect.
    pub(crate) fn read(node: &dyn NodeAccess, me: NodeId) -> Self {
        let read = node.read_visitors();
        let read = read.and_then(|bytes| Ok(serde_json::from_slice::<Visitors>(&bytes)?));
        if let Some(error) = read
            .as_ref()
            .err()
            .filter(|it| it.kind() != ErrorKind::NotFound)
        {
            tracing::warn!("Phones and guests need a new link: their list is unreadable: {error}");
        }
        let mut visitors = read
            .ok()
            .filter(|it| it.node == Some(me))
            .unwrap_or_default();
        visitors.node = Some(me);
        let stored = serde_json::to_vec(&visitors).unwrap_or_default();
        Self {
            visitors: Mutex::new(visitors),
            applied: Mutex::new(Applied {
                stored,
                ..Applied::default()
            }),
            listeners: watch::Sender::default(),
            changed: Notify::new(),
        }
    }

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
    pub(crate) fn visitors(&self) -> MutexGuard<'_, Visitors> {
        self.ports().visitors.locked()
    }

    /// Opens a port for guests in this computer's local networks, and gives its number. An earlier
    /// link ends. It blocks.
    ///
    /// # Errors
    /// One sentence: there is no network, no port, or no room on the disk.
    pub fn invite(&self, key: ApiKey, valid: Duration) -> Result<u16, String> {
        let valid = Micros(u64::try_from(valid.as_micros()).unwrap_or(u64::MAX));
        let link = self.new_link(Digest(*key.salt()), valid)?;
        let port = self.free_port(&link.networks)?;
        let opened = self.change_visitors(|it| (it.guests, it.guest_port) = (Some(link), port));
        opened.inspect_err(|_| drop(self.dismiss()))?;
        Ok(port)
    }

    /// Ends the link for guests. Says whether there was one. It blocks.
    ///
    /// # Errors
    /// One sentence: the link has ended, but that is not stored yet.
    pub fn dismiss(&self) -> Result<bool, String> {
        let mut was_open = false;
        self.change_visitors(|it| was_open = it.guests.take().is_some())?;
        Ok(was_open)
    }

    pub(crate) fn now(&self) -> Result<Wall, String> {
        let gate = self.gate().borrow().upgrade();
        let gate = gate.ok_or("A part of mesh-node is restarting. Try again in a moment.")?;
        Ok(gate.port.now().wall)
    }

    pub(crate) fn new_link(&self, digest: Digest, valid: Micros) -> Result<Link, String> {
        let networks = self.config().node.local_networks();
        if networks.is_empty() {
            return Err(OFFLINE.to_owned());
        }
        Ok(Link {
            digest,
            until: after(self.now()?, valid),
            networks,
        })
    }

    /// The phones' port, unless another program has taken it.
    pub(crate) fn phone_port(&self, networks: &[LocalNetwork]) -> Result<u16, String> {
        let port = self.visitors().phone_port;
        let is_open = (self.ports().listeners.borrow().keys()).any(|it| it.0 == Side::Phone);
        if port != 0 && (is_open || is_free(port, networks)) {
            return Ok(port);
        }
        self.free_port(networks)
    }

    fn free_port(&self, networks: &[LocalNetwork]) -> Result<u16, String> {
        let taken = {
            let visitors = self.visitors();
            [visitors.guest_port, visitors.phone_port]
        };
        let ports = (0..PORT_TRIES).map(|_| FIRST_PORT + (self.random() % u64::from(PORTS)) as u16);
        let mut ports = ports.filter(|port| !taken.contains(port));
        let found = ports.find(|port| is_free(*port, networks));
        found.ok_or_else(|| "No port is free on this computer. Try again.".to_owned())
    }

    /// Makes a change, which is in force even if it cannot be stored yet. It blocks.
    pub(crate) fn change_visitors(&self, change: impl FnOnce(&mut Visitors)) -> Result<(), String> {
        change(&mut self.visitors());
        self.ports().changed.notify_one();
        self.apply_visitors()
    }

    /// Brings the ports and the file in line with who may connect now. Only a failed write is an
    /// error: a port is tried again.
    fn apply_visitors(&self) -> Result<(), String> {
        let (ports, node) = (self.ports(), &self.config().node);
        let mut applied = ports.applied.locked();
        let visitors = {
            let mut visitors = self.visitors();
            if let Ok(now) = self.now() {
                visitors.expire(now);
            }
            visitors.clone()
        };
        let is_wanted = visitors.next_end().is_some() && !applied.is_closed;
        let present = if is_wanted {
            node.local_networks()
        } else {
            Vec::new()
        };
        let on = |side, port| move |ip| (side, SocketAddrV4::new(ip, port));
        let guests = visitors.for_guests(&present).into_iter();
        let phones = visitors.for_phones(&present).into_iter();
        let guests = guests.map(on(Side::Guests, visitors.guest_port));
        let wanted = guests.chain(phones.map(on(Side::Phone, visitors.phone_port)));
        let listening = ports.listen(wanted.collect());
        let bytes = serde_json::to_vec(&visitors).unwrap_or_default();
        let mut stored = Ok(());
        if bytes != applied.stored {
            let written = node.write_visitors(&bytes).map(|()| applied.stored = bytes);
            stored = written.map_err(|error| {
                format!("The change could not be saved, so a restart would undo it: {error}")
            });
        }
        let failure = stored.clone().and(listening).err();
        if let Some(why) = failure.as_ref().filter(|_| failure != applied.failure) {
            tracing::warn!("phones and guests: {why}");
        }
        applied.failure = failure;
        stored
    }
}

fn is_free(port: u16, networks: &[LocalNetwork]) -> bool {
    let mut all = networks
        .iter()
        .map(|it| it.address)
        .chain([Ipv4Addr::LOCALHOST]);
    all.all(|ip| bind(SocketAddrV4::new(ip, port)).is_ok())
}

/// Ends links in time, and follows the computer from one network to the next. Without visitors it
/// sleeps.
pub(crate) async fn supervise(gate: Arc<Gate>, mut stopping: watch::Receiver<bool>) {
    loop {
        let front = gate.front.clone();
        let applied = spawn_blocking(move || front.apply_visitors()).await;
        let left = |end: Wall| Duration::from_micros(end.since(gate.port.now().wall).0);
        let wait = gate
            .front
            .visitors()
            .next_end()
            .map(|end| left(end).min(POLL));
        let wait = wait.or_else(|| (!matches!(applied, Ok(Ok(())))).then_some(POLL));
        tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => return,
            () = gate.front.ports().changed.notified() => {}
            () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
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
            let server = gateway::run(Arc::clone(&gate), key.0, listener, ends);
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
