//! The endpoint: where it listens, and which addresses are told to others.

use crate::admin::ADMIN_ALPN;
use crate::certificates::{Pins, judged_by};
use crate::links::UNAUTHENTICATED_STREAMS;
use crate::resolver::SystemResolver;
use crate::shared::Shared;
use crate::upkeep::source_towards;
use iroh::address_lookup::AddrFilter;
use iroh::dns::DnsResolver;
use iroh::endpoint::{
    BindOpts, Builder, IdleTimeout, MtuDiscoveryConfig, PortmapperConfig, QuicTransportConfig,
    QuicTransportConfigBuilder, ServerConfig, VarInt, presets,
};
use iroh::{Endpoint, NetReportConfig, RelayMap, RelayMode, SecretKey};
use iroh_mdns_address_lookup::{MdnsAddressLookup, MdnsAddressLookupBuilder};
use messages::limits::{ADDRS_MAX, NETWORKS_MAX};
use messages::wire::ALPN;
use messages::wire::cache::CACHE_ALPN;
use messages::wire::files::FILES_ALPN;
use messages::wire::stage::STAGE_ALPN;
use messages::{List, NetworkId, roster};
use netwatch::ip::LocalAddresses;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The protocols that a node always answers.
pub(crate) const ALPNS: [&[u8]; 5] = [ALPN, ADMIN_ALPN, FILES_ALPN, CACHE_ALPN, STAGE_ALPN];

/// The unread bytes that one stream may hold. With a round trip of 100 ms a stream still carries
/// 640 KB a second, which is ten times what the fastest tokens need, and a prompt of 64 KB arrives
/// in one round trip.
///
/// A connection's window is this value times the number of streams that the peer may hold open. So
/// streams that nobody reads, because their clients are slow, never block a session's frames: each
/// of them stops at its own window. The product, 67 MiB, is what one hostile member can make this
/// node hold for a link. That is why this value is not larger.
pub(crate) const STREAM_WINDOW: u32 = 64 * 1024;

/// An endpoint that looks nobody up and knows no relay yet: networks name them.
fn hermetic(secret: SecretKey, pins: Arc<Pins>) -> Builder {
    Endpoint::builder(presets::Minimal)
        .secret_key(secret)
        .relay_mode(RelayMode::Custom(RelayMap::empty()))
        .ca_tls_config(judged_by(pins))
        .dns_resolver(DnsResolver::custom(SystemResolver::default()))
        .clear_address_lookup()
        .portmapper_config(PortmapperConfig::Disabled)
        .net_report_config(NetReportConfig::minimal())
}

/// A temporary endpoint for one exchange; it carries no network.
pub(crate) async fn momentary(secret: SecretKey, pins: Arc<Pins>) -> Result<Endpoint, String> {
    let bound = hermetic(secret, pins).bind().await;
    bound.map_err(|why| why.to_string())
}

impl Shared {
    /// Binds the endpoint and takes connections, as long as the driver runs. An error says why the
    /// endpoint cannot listen.
    pub(crate) async fn run(self: &Arc<Self>) -> Result<(), String> {
        let mut tries = 0;
        let endpoint = loop {
            match timeout(BIND_WAIT, self.builder()?.bind()).await {
                Ok(Ok(endpoint)) => break endpoint,
                // An earlier incarnation may not have released the port yet.
                Ok(Err(_)) if tries < BIND_TRIES => sleep(BIND_PAUSE).await,
                Ok(Err(error)) => {
                    return Err(format!(
                        "cannot listen at {:?}: {error}. Choose another address.",
                        self.config.bind
                    ));
                }
                Err(_) => return Err("binding the endpoint took too long".to_owned()),
            }
            tries += 1;
        };
        // The last one of a family is its first in the configuration.
        let bound = endpoint.bound_sockets().into_iter().rev().collect();
        let _ = self.config.saved.bound.set(bound);
        let _ = self.endpoint.set(endpoint.clone());
        self.spawn(Arc::clone(self).run_maintenance());
        self.spawn(Arc::clone(self).keep_relays());
        self.spawn(Arc::clone(self).watch_relays());
        self.spawn(Arc::clone(self).follow_home_relay());
        self.spawn(Arc::clone(self).keep_port_mapped());
        self.spawn(Arc::clone(self).keep_outside());
        while let Some(incoming) = endpoint.accept().await {
            self.take_connection(incoming);
        }
        Err("the endpoint closed by itself".to_owned())
    }

    fn builder(&self) -> Result<Builder, String> {
        let secret = SecretKey::from_bytes(&self.config.secret_key);
        // The latency of each relay is measured over HTTPS too, in case nothing else gets through.
        // No other port of a relay is probed.
        let mut probes = NetReportConfig::minimal();
        probes.https_probes = true;
        let mut builder = hermetic(secret, Arc::clone(&self.relays.pins))
            .net_report_config(probes)
            .transport_config(self.transport_config()?.build())
            .alpns(ALPNS.map(<[u8]>::to_vec).to_vec());
        if self.config.mdns {
            builder = builder.address_lookup(on_local_network());
        }
        let bind = self.config.saved.bound.get().unwrap_or(&self.config.bind);
        if !bind.is_empty() {
            builder = builder.clear_ip_transports();
        }
        for (addr, first) in in_order(bind) {
            builder = builder
                .bind_addr_with_opts(addr, opts(&addr, first))
                .map_err(|error| format!("cannot listen at {addr}: {error}"))?;
        }
        Ok(builder)
    }

    /// How a connection for files, caches or a stage is accepted. It carries gigabytes, so larger
    /// packets are worth their probes, and a piece is sent whole before the next one.
    pub(crate) fn server_for_bulk(&self, alpn: &[u8]) -> Option<Arc<ServerConfig>> {
        let mut transport = self.transport_config().ok()?;
        if alpn == STAGE_ALPN {
            transport = transport.stream_receive_window(crate::stages::WINDOW);
        }
        let transport = transport.mtu_discovery_config(Some(MtuDiscoveryConfig::default()));
        let server = self.endpoint.get()?;
        let server = server.create_server_config_builder(vec![alpn.to_vec()]);
        let server = server.set_transport_config(transport.send_fairness(false).build());
        Some(Arc::new(server.build()))
    }

    fn transport_config(&self) -> Result<QuicTransportConfigBuilder, String> {
        let idle = IdleTimeout::try_from(self.config.idle_timeout)
            .map_err(|_| "the transport's idle time is too long".to_owned())?;
        Ok(QuicTransportConfig::builder()
            .max_idle_timeout(Some(idle))
            .keep_alive_interval(self.config.keep_alive)
            .default_path_keep_alive_interval(self.config.keep_alive)
            .default_path_max_idle_timeout(PATH_SILENCE)
            // An unauthenticated peer's limits: admission raises them.
            .max_concurrent_bidi_streams(VarInt::from_u32(UNAUTHENTICATED_STREAMS))
            .receive_window(VarInt::from_u32(UNAUTHENTICATED_STREAMS * STREAM_WINDOW))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
            .datagram_receive_buffer_size(None)
            // Probes for larger packets cost each connection some 8 KB, which takes seconds on a
            // slow uplink, and gain only a twentieth.
            .mtu_discovery_config(None)
            // A peer that connects may name addresses that this node then probes for a direct path,
            // as many as a node has. With a lower limit, the one that works could be left out.
            .max_remote_nat_traversal_addresses(u8::try_from(ADDRS_MAX).unwrap_or(u8::MAX)))
    }

    /// Starts to carry a network, and tells its roster where this node listens.
    pub(crate) fn attach(&self, network: NetworkId) {
        let mut links = self.links();
        if links.attached.len() >= NETWORKS_MAX && !links.attached.contains(&network) {
            // The node refuses to join so many: this is for a database made in another way.
            tracing::error!(network = %network.short(), "too many networks: not carried");
            return;
        }
        links.attached.insert(network);
        let addrs = self.addrs();
        // Before the endpoint is bound and the interfaces are known, there are none. The roster is
        // told once there are.
        if !addrs.is_empty() {
            self.tell_roster(network, roster::Input::Bound(List::truncated(addrs)));
        }
    }

    /// Where peers can reach this node.
    pub(crate) fn addrs(&self) -> Vec<SocketAddr> {
        let Some(endpoint) = self.endpoint.get() else {
            return Vec::new();
        };
        let known = reachable(endpoint.addr().ip_addrs().copied());
        if !known.is_empty() {
            return known;
        }
        reachable(endpoint.bound_sockets())
    }
}

/// The addresses at which others can reach this node, as many as a ticket holds.
fn reachable(addrs: impl IntoIterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let addrs = addrs.into_iter().filter(|addr| is_reachable(addr.ip()));
    let addrs: Vec<_> = addrs.collect();
    if addrs.len() > ADDRS_MAX {
        most_useful(addrs, &outward())
    } else {
        most_useful(addrs, &[])
    }
}

/// As many addresses as a ticket holds, IPv4 first. Where there are more, neither family takes the
/// other's half, and the networks that a computer has within itself, for containers, come last.
/// `outward` are those with which it sends to the internet.
fn most_useful(addrs: Vec<SocketAddr>, outward: &[IpAddr]) -> Vec<SocketAddr> {
    let is_over = addrs.len() > ADDRS_MAX;
    let (mut ipv4, mut ipv6): (Vec<_>, Vec<_>) = addrs.into_iter().partition(SocketAddr::is_ipv4);
    if is_over {
        let rank = |addr: &SocketAddr| match addr.ip() {
            ip if outward.contains(&ip) => 0,
            ip if is_public(ip) => 1,
            ip if is_like_containers(ip) => 3,
            _ => 2,
        };
        ipv4.sort_by_key(rank);
        ipv6.sort_by_key(rank);
    }
    let room = (ADDRS_MAX / 2).max(ADDRS_MAX.saturating_sub(ipv4.len()));
    ipv6.truncate(room);
    ipv4.truncate(ADDRS_MAX - ipv6.len());
    ipv4.extend(ipv6);
    ipv4
}

/// The addresses with which this computer sends to the internet. This needs no packet.
fn outward() -> Vec<IpAddr> {
    let places: [SocketAddr; 2] = [
        (Ipv4Addr::new(192, 0, 2, 1), 9).into(),
        (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), 9).into(),
    ];
    places.iter().filter_map(source_towards).collect()
}

/// Whether an address is one on the internet, such as that of the router before this node.
const fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !(ip.is_private() || ip.is_loopback() || ip.is_link_local()),
        IpAddr::V6(ip) => !(ip.is_unique_local() || ip.is_loopback()),
    }
}

/// Whether an address is one that Docker and its like take first for their networks.
const fn is_like_containers(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => matches!(ip.octets(), [172, 16..=31, ..]),
        IpAddr::V6(_) => false,
    }
}

/// The IPv4 addresses at which this computer is in a network.
#[must_use]
pub fn local_addresses() -> Vec<Ipv4Addr> {
    let regular = LocalAddresses::new().regular.into_iter();
    let ipv4 = regular.filter_map(|ip| match ip {
        IpAddr::V4(ip) => Some(ip).filter(|ip| !ip.is_link_local()),
        IpAddr::V6(_) => None,
    });
    ipv4.collect()
}

/// An IPv6 link-local address is useless without its interface, whose number differs on each
/// machine and is not sent.
fn is_reachable(ip: IpAddr) -> bool {
    let local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    !local && !ip.is_unspecified() && !ip.is_multicast()
}

/// Announces this node on the local network and looks for others there. The announcement holds the
/// node's id and addresses, and nothing about its networks.
fn on_local_network() -> MdnsAddressLookupBuilder {
    MdnsAddressLookup::builder()
        .service_name("mesh-node")
        .addr_filter(AddrFilter::ip_only())
        .discovery_cadence(MDNS_PAUSE)
}

/// The addresses as iroh takes them, each with whether it is the first of its family: those come
/// last.
fn in_order(bind: &[SocketAddr]) -> Vec<(SocketAddr, bool)> {
    let is_first = |at: usize| {
        let mut earlier = bind[..at].iter();
        earlier.all(|earlier| earlier.is_ipv4() != bind[at].is_ipv4())
    };
    let all = bind.iter().enumerate();
    let mut all: Vec<_> = all.map(|(at, addr)| (*addr, is_first(at))).collect();
    all.reverse();
    all.sort_by_key(|(_, first)| *first);
    all
}

/// The first address of a family takes all packets that are not for another address's subnet.
fn opts(addr: &SocketAddr, first: bool) -> BindOpts {
    match addr {
        _ if first => BindOpts::default(),
        SocketAddr::V4(_) => BindOpts::default().set_prefix_len(24),
        SocketAddr::V6(_) => BindOpts::default().set_prefix_len(64),
    }
}

/// How long one of several paths may be silent, for example because a firewall closed it. After
/// that, packets take another path, such as the relay's. A session gets an answer each second, and
/// an unused path gets one every [`keep_alive`](crate::IrohConfig::keep_alive). The last path stays
/// open.
pub(crate) const PATH_SILENCE: Duration = Duration::from_secs(4);
/// The time between mDNS queries. A peer that is dialled answers within this time.
const MDNS_PAUSE: Duration = Duration::from_secs(2);
/// Binding takes milliseconds.
const BIND_WAIT: Duration = Duration::from_secs(5);
/// How often a bind is retried, with [`BIND_PAUSE`] between attempts: an earlier incarnation
/// releases its port within a second.
const BIND_TRIES: u32 = 30;
const BIND_PAUSE: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn addrs(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn both_families_are_told_and_what_reaches_nobody_is_not() {
        let all = addrs(&[
            "0.0.0.0:7",
            "192.0.2.2:7",
            "[::]:7",
            "[fe80::1]:7",
            "[fe80::1%2]:7",
            "[ff02::1]:7",
            "[2001:db8::2]:7",
            "[fd00::2]:7",
            "[::1]:7",
        ]);
        let told = addrs(&["192.0.2.2:7", "[2001:db8::2]:7", "[fd00::2]:7", "[::1]:7"]);
        assert_eq!(reachable(all), told);
    }

    #[test]
    fn a_crowd_of_one_family_leaves_the_other_its_half() {
        let ipv4 = |n: u16| SocketAddr::from(([192, 0, 2, 1], n));
        let ipv6 = |n: u16| SocketAddr::from(([1, 2, 3, 4, 5, 6, 7, 8], n));
        for (fours, sixes, told4, told6) in [
            (40, 40, 8, 8),
            (40, 0, 16, 0),
            (0, 40, 0, 16),
            (40, 3, 13, 3),
            (3, 40, 3, 13),
            (9, 7, 9, 7),
        ] {
            let all = (0..fours).map(ipv4).chain((0..sixes).map(ipv6));
            let told: Vec<_> = (0..told4).map(ipv4).chain((0..told6).map(ipv6)).collect();
            assert_eq!(reachable(all), told, "{fours} {sixes}");
        }
    }

    #[test]
    fn many_networks_of_containers_push_out_no_useful_address() {
        let containers = (16..32).map(|n| SocketAddr::from(([172, n, 0, 1], 7)));
        let useful = addrs(&[
            "172.20.0.9:7",
            "203.0.113.5:7",
            "10.0.0.2:7",
            "192.168.1.7:7",
        ]);
        let mut all: Vec<_> = containers.chain(useful.clone()).collect();
        all.sort();
        let told = most_useful(all, &[useful[0].ip()]);
        assert_eq!(told[..4], useful);
        assert_eq!(told.len(), ADDRS_MAX);
    }
}
