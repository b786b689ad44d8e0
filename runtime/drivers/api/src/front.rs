//! State that outlives the driver: the listening sockets, the counters, the list of models.

use crate::access;
use crate::config::{API_FLAG, ApiKey, CONSOLE_FLAG, HttpConfig};
use crate::in_progress::Gate;
use crate::metrics::Metrics;
use crate::models::Models;
use crate::visitor_ports::VisitorPorts;
use host::Locked;
use kernel::Entropy;
use messages::{Digest, ModelAdvert, QueryId, RequestId, TraceContext, Wall};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch;

/// The bound sockets and the other state that all incarnations of the driver share. Cheap to clone.
///
/// A node binds it once, before anything else, so that its caller gets one sentence about a taken
/// port. While a driver restarts, new connections wait in the sockets' queues.
#[derive(Clone, Debug)]
pub struct Front(Arc<Shared>);

/// Where the server listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The OpenAI-compatible API.
    pub api: SocketAddr,
    /// The management API.
    pub console: SocketAddr,
}

const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

impl Addresses {
    /// Those of a node that opened no port for clients.
    pub const NONE: Self = Self {
        api: NOWHERE,
        console: NOWHERE,
    };
}

/// Which of the listeners a connection came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The model APIs.
    Api,
    /// The management API and the owner's page.
    Console,
    /// A port for guests, while there is one.
    Guests,
    /// A port for the phones of the node's user, while there is one.
    Phone,
}

/// The public listener has no side of its own.
type Listeners = Vec<(Option<Side>, TcpListener)>;

#[derive(Debug)]
struct Shared {
    config: HttpConfig,
    /// Nothing once the node stopped.
    listeners: Mutex<Option<Listeners>>,
    addresses: Option<Addresses>,
    requests: AtomicU64,
    queries: AtomicU64,
    /// Draws the traces of requests that come without one.
    traces: Mutex<Entropy>,
    metrics: Metrics,
    ports: VisitorPorts,
    access: access::Shared,
    models: Mutex<Arc<Models>>,
    models_changed: watch::Sender<()>,
    /// The running incarnation of the driver, for requests from inside the process.
    gate: watch::Sender<Weak<Gate>>,
    prepared: crate::prepared::Shelf,
}

/// Why a port, or a link to one, could not be opened or closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// The address is not available, or needs an API key.
    #[error("{0}")]
    Bind(String),
    /// The node has no management port.
    #[error("This program has no page. Use `mesh-node console` in a terminal.")]
    NoPage,
    /// This computer is on no local network.
    #[error("{}", crate::visitor_ports::OFFLINE)]
    Offline,
    /// The change is in force, but not durable.
    #[error("The change could not be saved, so a restart would undo it: {0}")]
    Unsaved(String),
    /// The actor for access does not answer.
    #[error(transparent)]
    Restarting(#[from] crate::Restarting),
}

impl From<String> for PortError {
    fn from(why: String) -> Self {
        Self::Bind(why)
    }
}

impl From<PortError> for String {
    fn from(error: PortError) -> Self {
        error.to_string()
    }
}

impl Front {
    /// Binds both listeners.
    pub fn bind(config: HttpConfig) -> Result<Self, PortError> {
        let (api, console) = (config.api, config.console);
        Self::bind_only(config, Some(api), Some(console))
    }

    /// Binds the listeners that have an address here, whatever the configuration has.
    pub fn bind_only(
        mut config: HttpConfig,
        api: Option<SocketAddr>,
        console: Option<SocketAddr>,
    ) -> Result<Self, PortError> {
        let (mut listeners, mut addresses) = (Vec::new(), Addresses::NONE);
        for (side, wanted, flag, bound) in [
            (Side::Api, api, API_FLAG, &mut addresses.api),
            (Side::Console, console, CONSOLE_FLAG, &mut addresses.console),
        ] {
            let Some(wanted) = wanted else { continue };
            require_key(wanted, flag, &config)?;
            let listener;
            (listener, *bound) = listen(wanted, flag)?;
            listeners.push((Some(side), listener));
        }
        for (side, at) in [
            (Side::Api, addresses.api),
            (Side::Console, addresses.console),
        ] {
            listeners.extend(other_loopback(at).map(|other| (Some(side), other)));
        }
        if let Some(public) = &mut config.public {
            let listener;
            (listener, public.address) = listen(public.address, "--public")?;
            let both = [listener].into_iter().chain(other_loopback(public.address));
            listeners.extend(both.map(|it| (None, it)));
        }
        let addresses = Some(addresses).filter(|it| *it != Addresses::NONE);
        Ok(Self::with(config, listeners, addresses))
    }

    /// Opens no port: for a node that nobody sends requests to.
    #[must_use]
    pub fn closed(config: HttpConfig) -> Self {
        Self::with(config, Vec::new(), None)
    }

    fn with(config: HttpConfig, listeners: Listeners, addresses: Option<Addresses>) -> Self {
        let traces = Mutex::new(Entropy::from_seed(config.seed));
        Self(Arc::new(Shared {
            access: access::Shared::read(&config),
            ports: VisitorPorts::default(),
            prepared: crate::prepared::Shelf::default(),
            config,
            listeners: Mutex::new(Some(listeners)),
            addresses,
            requests: AtomicU64::new(0),
            queries: AtomicU64::new(0),
            traces,
            metrics: Metrics::default(),
            models: Mutex::default(),
            models_changed: watch::Sender::new(()),
            gate: watch::Sender::default(),
        }))
    }

    /// Where it listens: real ports, where port 0 was asked for. Nothing if it opened none.
    #[must_use]
    pub fn addresses(&self) -> Option<Addresses> {
        self.0.addresses
    }

    /// All clients with one key are one tenant, and so are this node's guests; clients of other
    /// nodes are others again.
    pub(crate) fn tenant(&self, given: Option<ApiKey>) -> Digest {
        let key = given.or_else(|| self.config().api_key);
        let salt = key.as_ref().map_or(&[][..], |key| key.salt());
        Digest::of("mesh-node tenant", &[&self.config().me.0, salt])
    }

    pub(crate) fn ports(&self) -> &VisitorPorts {
        &self.0.ports
    }

    pub(crate) fn prepared(&self) -> &crate::prepared::Shelf {
        &self.0.prepared
    }

    pub(crate) fn access(&self) -> &access::Shared {
        &self.0.access
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// The server's configuration.
    pub fn config(&self) -> &HttpConfig {
        &self.0.config
    }

    pub(crate) fn address(&self, side: Side) -> SocketAddr {
        let addresses = self.0.addresses.unwrap_or(Addresses::NONE);
        match side {
            Side::Api => addresses.api,
            Side::Console => addresses.console,
            // These ports are open at several addresses.
            Side::Guests | Side::Phone => NOWHERE,
        }
    }

    /// The listeners for one incarnation of the driver.
    pub(crate) fn listeners(&self) -> Result<Listeners, String> {
        let listeners = self.0.listeners.locked();
        let listeners = listeners
            .as_ref()
            .ok_or("the ports are closed, because the node stopped")?;
        let shared = listeners
            .iter()
            .map(|(side, listener)| Ok((*side, listener.try_clone()?)));
        let shared: io::Result<_> = shared.collect();
        shared.map_err(|error| format!("a listener cannot be shared: {error}"))
    }

    /// Closes the ports: the driver stopped for good.
    pub(crate) fn close(&self) {
        self.0.ports.close();
        *self.0.listeners.locked() = None;
    }

    /// Ends the background requests that are not advancing, so that a stop need not wait for them.
    pub fn end_waiting_background(&self) {
        let gate = self.0.gate.borrow().upgrade();
        if let Some(gate) = gate {
            gate.end_waiting_background();
        }
    }

    /// An id that no request of this boot had.
    pub fn mint(&self) -> RequestId {
        let n = self.0.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let boot = self.0.config.boot;
        RequestId { boot, n }
    }

    pub(crate) fn begin_trace(&self) -> TraceContext {
        let mut traces = self.0.traces.locked();
        let mut number = || traces.number();
        TraceContext::begin([number(), number()], number())
    }

    /// A random number that is no secret.
    pub fn random(&self) -> u64 {
        self.0.traces.locked().number()
    }

    pub(crate) fn mint_query(&self) -> QueryId {
        QueryId(self.0.queries.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// The models that clients are shown.
    pub fn models(&self) -> Arc<Models> {
        Arc::clone(&self.0.models.locked())
    }

    pub(crate) fn set_models(&self, adverts: Vec<ModelAdvert>, now: Wall) {
        // Requests do not wait for the list while it is written. Only the gateway replaces it.
        let next = self.models().next(adverts, now);
        *self.0.models.locked() = Arc::new(next);
        self.0.models_changed.send_replace(());
    }

    /// Changes whenever the list of models may have.
    #[must_use]
    pub fn model_changes(&self) -> watch::Receiver<()> {
        self.0.models_changed.subscribe()
    }

    pub(crate) fn gate(&self) -> &watch::Sender<Weak<Gate>> {
        &self.0.gate
    }
}

/// Listens on the other loopback address too, because programs mean either one by `localhost`.
/// Nothing where another program has the port there, or the system has no such address.
fn other_loopback(at: SocketAddr) -> Option<TcpListener> {
    let other = match at.ip() {
        IpAddr::V4(Ipv4Addr::LOCALHOST) => IpAddr::V6(Ipv6Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V4(_) | IpAddr::V6(_) => return None,
    };
    let listener = TcpListener::bind((other, at.port())).ok()?;
    listener.set_nonblocking(true).ok()?;
    Some(listener)
}

fn require_key(at: SocketAddr, flag: &str, config: &HttpConfig) -> Result<(), String> {
    let has_named_keys = flag == API_FLAG && config.has_named_keys;
    if !at.ip().is_loopback() && config.api_key.is_none() && !has_named_keys {
        return Err(format!(
            "Other computers can reach {flag} {at}, so an API key is required. Set one, \
             or use a loopback address such as 127.0.0.1:{}",
            at.port()
        ));
    }
    Ok(())
}

fn listen(at: SocketAddr, flag: &str) -> Result<(TcpListener, SocketAddr), String> {
    let listener = TcpListener::bind(at).map_err(|error| explain_bind_error(at, flag, &error))?;
    listener
        .set_nonblocking(true)
        .map_err(|error| format!("cannot listen on {at} without blocking: {error}"))?;
    let bound = listener.local_addr();
    Ok((
        listener,
        bound.map_err(|error| format!("a listener has no address: {error}"))?,
    ))
}

fn explain_bind_error(at: SocketAddr, flag: &str, error: &io::Error) -> String {
    let (port, ip) = (at.port(), at.ip());
    if error.kind() == ErrorKind::AddrInUse {
        format!(
            "port {port} of {ip} is taken by another program. Stop that program, or choose \
             another port with {flag}"
        )
    } else if error.kind() == ErrorKind::PermissionDenied {
        format!("port {port} needs administrator rights. Choose one above 1023 with {flag}")
    } else {
        format!("cannot listen on {at}: {error}. Choose another address with {flag}")
    }
}
