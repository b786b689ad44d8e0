//! Asks the router to forward this node's UDP port, so that members anywhere reach it directly.
//!
//! Routers speak PCP, its predecessor NAT-PMP, or UPnP, which are tried in this order. Only the
//! default gateway is asked; for UPnP, a search on the local network finds it. A node does this if
//! its user turns it on, or lets it use public relays.

use crate::shared::Shared;
use crab_nat::{
    GatewayAddress, InternetProtocol, PortMapping, PortMappingOptions, PortMappingType,
    TimeoutConfig, natpmp,
};
use n0_future::StreamExt;
use netwatch::interfaces::HomeRouter;
use rupnp::ssdp::{SearchTarget, URN};
use rupnp::{Device, Service, http::Uri};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::num::NonZeroU16;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

#[cfg(test)]
mod tests;

/// The router, and this machine's address behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Router {
    gateway: Ipv4Addr,
    own: Ipv4Addr,
}

/// What a router forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mapped {
    router: Router,
    outside: SocketAddrV4,
    until: Instant,
}

impl Shared {
    /// Runs as long as the driver. The last mapping expires by itself some time later.
    pub(crate) async fn keep_port_mapped(self: Arc<Self>) {
        let mut mapped: Option<Mapped> = None;
        // Which router was asked last, and when it is asked again.
        let mut asked: Option<(Router, Instant)> = None;
        loop {
            let is_wanted = self.config.port_mapping || self.relays.are_public_by_choice();
            let router = is_wanted.then(router).flatten();
            let before = mapped;
            // If the gateway is gone for a moment, as without Wi-Fi, the mapping stays.
            let is_same = |it: &Mapped| is_wanted && router.is_none_or(|by| by == it.router);
            mapped = mapped.filter(|it| is_same(it) && Instant::now() < it.until);
            if router.is_none() {
                asked = None;
            }
            let waits = |(by, until)| Some(by) == router && Instant::now() < until;
            if let Some(router) = router.filter(|_| !asked.is_some_and(waits)) {
                let is_new = asked.is_none_or(|(by, _)| by != router);
                let found = self.map(router, is_new).await;
                let wait = found.map_or(AGAIN, |_| LEASE / 2);
                asked = Some((router, Instant::now() + wait));
                // An earlier mapping holds until it expires, whatever the router answers now.
                mapped = found.or(mapped);
            }
            self.tell_outside(before, mapped).await;
            sleep(LOOK).await;
        }
    }

    async fn map(&self, router: Router, is_new: bool) -> Option<Mapped> {
        let sockets = self.endpoint.wait().await.bound_sockets();
        let socket = sockets.into_iter().find(SocketAddr::is_ipv4)?;
        let port = NonZeroU16::new(socket.port())?;
        let outside = outside(router, port).await.inspect_err(|why| {
            // Public relays work without it; only a user who asked for it has something to fix.
            if self.config.port_mapping && is_new {
                tracing::warn!(
                    "the router {} is not forwarding a port: {why}",
                    router.gateway
                );
            }
        });
        Some(Mapped {
            router,
            outside: outside.ok()?,
            until: Instant::now() + LEASE,
        })
    }

    /// Tells peers the address at which the router forwards to this node.
    async fn tell_outside(&self, before: Option<Mapped>, now: Option<Mapped>) {
        let [before, now] = [before, now].map(|it| Some(SocketAddr::V4(it?.outside)));
        if before == now {
            return;
        }
        let endpoint = self.endpoint.wait().await;
        if let Some(before) = before {
            endpoint.remove_external_addr(&before).await;
        }
        if let Some(now) = now {
            tracing::info!("the router forwards {now} to this computer");
            endpoint.add_external_addr(now).await;
        }
    }
}

fn router() -> Option<Router> {
    let found = HomeRouter::new()?;
    match (found.gateway, found.my_ip?) {
        (IpAddr::V4(gateway), IpAddr::V4(own)) => Some(Router { gateway, own }),
        (IpAddr::V4(_) | IpAddr::V6(_), _) => None,
    }
}

/// Has the router forward this port, and returns its address on the internet.
async fn outside(router: Router, port: NonZeroU16) -> Result<SocketAddrV4, String> {
    let outside = match by_pcp(router, port).await {
        Ok(outside) => outside,
        Err(pcp) => match timeout(UPNP_WAIT, by_upnp(router, port)).await {
            Ok(Ok(outside)) => outside,
            Ok(Err(upnp)) => return Err(format!("{pcp}; {upnp}")),
            Err(_) => return Err(format!("{pcp}; UPnP timed out")),
        },
    };
    match is_routed(*outside.ip()) {
        true => Ok(outside),
        false => Err(format!(
            "its own address, {}, is in another private network",
            outside.ip()
        )),
    }
}

/// Whether an address is one on the internet: this router may be behind a carrier's router.
fn is_routed(ip: Ipv4Addr) -> bool {
    let [first, second, ..] = ip.octets();
    let is_carriers = first == 100 && (64..128).contains(&second);
    let is_local = ip.is_private() || ip.is_loopback() || ip.is_link_local();
    !(is_local || is_carriers || ip.is_unspecified())
}

/// Uses PCP, or NAT-PMP if the router knows no more.
async fn by_pcp(router: Router, port: NonZeroU16) -> Result<SocketAddrV4, String> {
    let gateway = GatewayAddress::IpV4(router.gateway);
    let options = PortMappingOptions {
        external_port: Some(port),
        lifetime_seconds: u32::try_from(LEASE.as_secs()).ok(),
        timeout_config: Some(PCP_TIMES),
    };
    let own = IpAddr::V4(router.own);
    let mapping = PortMapping::new(gateway, own, InternetProtocol::Udp, port, options)
        .await
        .map_err(|why| format!("PCP: {why}"))?;
    let ip = match mapping.mapping_type() {
        PortMappingType::Pcp { external_ip, .. } => external_ip,
        PortMappingType::NatPmp => natpmp::external_address(gateway, Some(PCP_TIMES))
            .await
            .map(IpAddr::V4)
            .map_err(|why| format!("NAT-PMP: {why}"))?,
    };
    match ip.to_canonical() {
        IpAddr::V4(ip) => Ok(SocketAddrV4::new(ip, mapping.external_port().get())),
        IpAddr::V6(ip) => Err(format!("PCP: the router is reachable only at {ip}")),
    }
}

async fn by_upnp(router: Router, port: NonZeroU16) -> Result<SocketAddrV4, String> {
    let search = SearchTarget::URN(URN::device("schemas-upnp-org", "InternetGatewayDevice", 1));
    let found = rupnp::ssdp::search(&search, SEARCH, 1, None).await;
    let mut found = pin!(found.map_err(|why| format!("UPnP: {why}"))?);
    while let Some(answer) = found.next().await {
        let location = answer.ok().and_then(|it| it.location().parse::<Uri>().ok());
        // Any device on the network may answer, and name any address.
        let gateway = router.gateway.to_string();
        if let Some(at) = location.filter(|at| at.host() == Some(&*gateway)) {
            return forwarded(at, router.own, port)
                .await
                .map_err(|why| format!("UPnP: {why}"));
        }
    }
    Err("UPnP: the router does not answer".to_owned())
}

/// Asks the router whose description is at this address to forward the port.
async fn forwarded(at: Uri, own: Ipv4Addr, port: NonZeroU16) -> Result<SocketAddrV4, String> {
    let router = Device::from_url(at).await.map_err(|why| why.to_string())?;
    let service = SERVICES.iter().find_map(|(name, version)| {
        router.find_service(&URN::service("schemas-upnp-org", name, *version))
    });
    let service = service.ok_or("the router does not forward ports")?;
    if let Err(why) = add(service, &router, own, port, LEASE.as_secs()).await {
        // Some routers support only mappings that never expire.
        add(service, &router, own, port, 0).await.map_err(|_| why)?;
    }
    let answer = service.action(router.url(), "GetExternalIPAddress", "");
    let answer = answer.await.map_err(|why| why.to_string())?;
    let ip = answer.get("NewExternalIPAddress").map(|ip| ip.parse());
    match ip {
        Some(Ok(ip)) => Ok(SocketAddrV4::new(ip, port.get())),
        Some(Err(_)) | None => Err("the router does not know its own address".to_owned()),
    }
}

async fn add(
    service: &Service,
    router: &Device,
    own: Ipv4Addr,
    port: NonZeroU16,
    lease: u64,
) -> Result<(), String> {
    let arguments = format!(
        "<NewRemoteHost></NewRemoteHost><NewExternalPort>{port}</NewExternalPort>\
         <NewProtocol>UDP</NewProtocol><NewInternalPort>{port}</NewInternalPort>\
         <NewInternalClient>{own}</NewInternalClient><NewEnabled>1</NewEnabled>\
         <NewPortMappingDescription>mesh-node</NewPortMappingDescription>\
         <NewLeaseDuration>{lease}</NewLeaseDuration>"
    );
    let done = service.action(router.url(), "AddPortMapping", &arguments);
    done.await.map(drop).map_err(|why| why.to_string())
}

/// The UPnP services that forward ports, by the age of routers.
const SERVICES: [(&str, u32); 3] = [
    ("WANIPConnection", 2),
    ("WANIPConnection", 1),
    ("WANPPPConnection", 1),
];
/// The lifetime of a mapping that is not renewed. The port of a node that is gone stays open for
/// this time, and for ever if the router supports no lifetime.
const LEASE: Duration = Duration::from_secs(3_600);
/// How often the default gateway is checked: a laptop changes it.
const LOOK: Duration = Duration::from_secs(2);
/// After this a router that refused is asked again.
const AGAIN: Duration = Duration::from_secs(300);
/// A router in the same house answers within milliseconds, and one packet may get lost.
const PCP_TIMES: TimeoutConfig = TimeoutConfig {
    initial_timeout: Duration::from_millis(250),
    max_retries: 2,
    max_retry_timeout: Some(Duration::from_millis(500)),
};
/// How long devices may take to answer a search that asks for one second.
const SEARCH: Duration = Duration::from_millis(1_500);
/// The search, and four answers of a slow web server.
const UPNP_WAIT: Duration = Duration::from_secs(10);
