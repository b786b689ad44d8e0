//! `mesh-relay serve`.

use crate::Serve;
use crate::admission::Admission;
use crate::community::{Community, own_node, signing_key};
use crate::home::{Certificate, Home};
use crate::members::{Members, Role, npub};
use crate::nostr_server::{About, Dialect, NostrServer};
use crate::ports::Ports;
use crate::tls::Tls;
use anyhow::{Context, Result, ensure};
use iroh_relay::tls::{CaTlsConfig, default_provider};
use messages::{Label, Relay, RelayAccess, Serves, pin_of};
use nostr::key::Keys;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep};

/// How often the relay looks for nodes that it must not serve any more.
const SWEEP: Duration = Duration::from_secs(10);
/// Tries to name a new community's owner: its node has addresses after a few.
const OWNER_TRIES: u32 = 50;
const OWNER_PAUSE: Duration = Duration::from_millis(200);
const PORT: u16 = 8443;
/// The port where Let's Encrypt checks a domain, and the port of an address that names none.
const ACME_PORT: u16 = 443;

/// The address to listen at. Reports options that would not work.
fn check_options(options: &mut Serve) -> Result<SocketAddr> {
    let name = options.community.as_deref().map(str::trim);
    ensure!(name != Some(""), "--community: write a name");
    options.acme = options.acme.take().map(host_of);
    options.host = options.host.take().map(host_of);
    let port = options.acme.as_ref().map_or(PORT, |_| ACME_PORT);
    let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    let listen = options.listen.unwrap_or(everywhere);
    if let Some(domain) = options.acme.as_ref().filter(|_| listen.port() != port) {
        tracing::warn!(
            "the relay gets a certificate only if port {port} of {domain} leads to {listen}: \
             forward it, or leave out --listen"
        );
    }
    if let Some(metrics) = options.metrics {
        TcpListener::bind(metrics).with_context(|| format!("--metrics {metrics}"))?;
    }
    Ok(listen)
}

pub(crate) async fn until_stopped(mut options: Serve) -> Result<()> {
    let listen = check_options(&mut options)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let folder = options.home.clone().context("the relay's folder")?;
    let home = Home::open(&folder)?;
    let secret = home.secret()?;
    let (tls, chain) = tls_of(&options, &home)?;
    let networks = home.networks()?;
    let own = home.certificate()?;
    let community = match options.community.take() {
        Some(name) => Some((name, home.owner_key()?)),
        None => None,
    };
    let admission = Arc::new(Admission::new(home, secret, networks));
    let mut ports = Ports::open(listen, tls, own, options.metrics, &admission).await?;
    let at = ports.at;

    let host = options
        .acme
        .or(options.host)
        .map_or_else(|| own_address(at.ip()), Ok)?;
    // An ACME server's certificate changes every few months.
    let serves = match &chain {
        Some(chain) => serves_under(chain, &host, &CaTlsConfig::embedded())?,
        None => Serves::Members,
    };
    let access = RelayAccess {
        relay: named(&host, at.port(), serves)?,
        secret: Some(secret),
    };
    writeln!(std::io::stdout(), "{access}").context("the relay's address cannot be printed")?;
    tracing::info!("the relay listens at {at}, TCP and UDP");
    let mut naming = JoinSet::new();
    let node = match community {
        Some((name, owner)) => {
            let node = own_node(&folder, &access, at).await?;
            let about = about(name.clone(), &folder, &access, options.dialect)?;
            let keys = signing_key(&folder)?;
            let (server, changes) = NostrServer::new(about, keys, &folder, Arc::clone(&admission))?;
            ports.serve_programs(server, changes);
            let community = Community::new(name.clone(), access.relay.clone(), &folder);
            let _ = admission.community.set(community);
            // Members and their programs are served from this line on.
            print_community(&name, access.relay)?;
            if let Some(key) = owner {
                naming.spawn(name_owner(folder, key));
            }
            Some(node)
        }
        None => None,
    };

    let mut sweep = interval(SWEEP);
    sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            Some(named) = naming.join_next() => named??,
            why = ports.ended() => return Err(why),
            _ = sweep.tick() => admission.sweep(),
        }
    }
    tracing::info!(nodes = admission.gate().connected(), "the relay stops");
    if let Some(node) = node {
        node.stop().await;
    }
    ports.close().await
}

fn print_community(name: &str, relay: Relay) -> Result<()> {
    // If a public authority signed for the relay's name, its URL is enough.
    let is_enough = relay.serves == Serves::Members && relay.url.parse::<RelayAccess>().is_ok();
    let address = if is_enough {
        relay.url.to_string()
    } else {
        // Members need no secret: nobody brings another network with this address.
        let secret = None;
        RelayAccess { relay, secret }.to_string()
    };
    let address = address.replacen("https://", "wss://", 1);
    writeln!(std::io::stdout(), "{address}").context("the community's address")?;
    tracing::info!("members of {name} join with: mesh-node network add '{address}'");
    Ok(())
}

/// Makes the operator a new community's first member, who names admins from programs of Nostr, and
/// prints the member's key.
async fn name_owner(home: PathBuf, (keys, file): (Keys, PathBuf)) -> Result<()> {
    let key = keys.public_key();
    let mut tries = 0;
    loop {
        let home = home.clone();
        // The community's node issues tickets once it has addresses.
        let add = move || {
            let members = Members::of(&home);
            let addrs = members.addrs_of_owner().filter(|addrs| !addrs.is_empty());
            addrs.context("the community's node has no address")?;
            members.add(key, "Owner".to_owned(), Some(Role::Owner))
        };
        match spawn_blocking(add).await? {
            Ok(_) => break,
            Err(_) if tries < OWNER_TRIES => tries += 1,
            Err(why) => return Err(why).context("the community's owner cannot be named"),
        }
        sleep(OWNER_PAUSE).await;
    }
    writeln!(std::io::stdout(), "{}", npub(&key)).context("the owner's key")?;
    tracing::info!(
        "the key of the community's owner is in {}: import it into your own node with `mesh-node \
         identity nostr --import`, or into a Nostr app",
        file.display()
    );
    Ok(())
}

/// What programs of Nostr read about the community.
fn about(name: String, home: &Path, access: &RelayAccess, dialect: Dialect) -> Result<About> {
    let network = tokio::task::block_in_place(|| Members::of(home).own_network());
    let (network, _) = network.context("the community's node does not answer")?;
    Ok(About {
        name,
        url: access.relay.url.to_string(),
        network: network.to_string(),
        dialect,
    })
}

/// TLS with the relay's certificate, and that one with its chain, if it stays the same.
fn tls_of(options: &Serve, home: &Home) -> Result<(Tls, Option<Vec<CertificateDer<'static>>>)> {
    if let Some(domain) = &options.acme {
        let tls = Tls::acme(domain, options, &home.path.join("acme"))?;
        return Ok((tls, None));
    }
    let certificate = match (&options.certificate, &options.key) {
        (Some(chain), Some(key)) => Certificate::read(chain, key)?,
        _ => home.certificate()?,
    };
    let chain = certificate.chain.clone();
    Ok((Tls::fixed(certificate)?, Some(chain)))
}

/// How members verify the relay: by an authority that they trust, if it vouches for this host, or
/// else by the certificate itself.
fn serves_under(chain: &[CertificateDer<'_>], host: &str, trusted: &CaTlsConfig) -> Result<Serves> {
    let (own, others) = chain
        .split_first()
        .context("the relay has no certificate")?;
    let verifier = trusted.server_cert_verifier(default_provider())?;
    let name = ServerName::try_from(host).with_context(|| format!("--host {host}"))?;
    let verified = verifier.verify_server_cert(own, others, &name, &[], UnixTime::now());
    Ok(match verified {
        Ok(_) => Serves::Members,
        Err(_) => Serves::MembersPinned(pin_of(own)),
    })
}

/// The host in an option, even if the operator wrote a whole address.
fn host_of(text: String) -> String {
    let host = text.trim().trim_end_matches('/');
    host.strip_prefix("https://").unwrap_or(host).to_owned()
}

/// The relay as its address names it.
fn named(host: &str, port: u16, serves: Serves) -> Result<Relay> {
    let host = host.to_ascii_lowercase();
    let url = match port {
        ACME_PORT => format!("https://{host}/"),
        _ => format!("https://{host}:{port}/"),
    };
    let url = Label::try_from(&*url).context("--host is too long")?;
    let relay = Relay { url, serves };
    ensure!(
        relay.is_sound(),
        "--host {host}: write a name or an IPv4 address, and nothing else"
    );
    Ok(relay)
}

/// The address from which this machine reaches the internet. No packet is sent to find it.
fn own_address(listen: IpAddr) -> Result<String> {
    const ANYWHERE: (Ipv4Addr, u16) = (Ipv4Addr::new(192, 0, 2, 1), 9);
    ensure!(
        listen.is_ipv4() || listen.is_unspecified(),
        "nodes know a relay by a name or an IPv4 address: set one with --host"
    );
    if !listen.is_unspecified() {
        return Ok(listen.to_string());
    }
    let way = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| {
        socket.connect(ANYWHERE)?;
        socket.local_addr()
    });
    let own = way
        .context("set --host to the address at which nodes reach this machine")?
        .ip();
    if matches!(own, IpAddr::V4(own) if own.is_private() || own.is_loopback()) {
        tracing::warn!(
            "{own} is not a public address: if nodes elsewhere reach this machine at another one, \
             set it with --host"
        );
    }
    Ok(own.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    #[test]
    fn members_know_a_certificate_that_no_public_authority_vouches_for_by_itself() {
        let key = || KeyPair::generate().unwrap();
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority_key = key();
        let root = authority.self_signed(&authority_key).unwrap();
        let issuer = Issuer::new(authority, authority_key);
        let params = CertificateParams::new(["relay.example.org".to_owned()]).unwrap();
        let own = params.signed_by(&key(), &issuer).unwrap();
        let chain = [own.der().clone()];
        let serves = |host: &str, trusted| serves_under(&chain, host, &trusted).unwrap();
        let pinned = Serves::MembersPinned(pin_of(own.der()));
        assert_eq!(serves("relay.example.org", CaTlsConfig::embedded()), pinned);
        let trusted = || CaTlsConfig::custom_roots([root.der().clone()]);
        assert_eq!(serves("relay.example.org", trusted()), Serves::Members);
        assert_eq!(serves("192.0.2.1", trusted()), pinned);
    }
}
