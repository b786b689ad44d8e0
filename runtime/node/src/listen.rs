//! The default addresses at which peers connect: every interface, on a port that the home
//! remembers.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

#[cfg(test)]
mod tests;

/// Fresh ports that are tried until one is free in both address families. A port that is free in
/// one family is hardly ever taken in the other, so another try finds one.
const FRESH_TRIES: u32 = 4;

/// IPv4 and IPv6 on the port of earlier boots, so that addresses in tickets stay valid; on another
/// free port where that one is taken. IPv4 alone where there is no IPv6.
pub(crate) fn everywhere(home: &Path) -> Result<Vec<SocketAddr>, String> {
    let path = home.join(platform::home::PORT);
    let last = fs::read_to_string(&path).ok();
    let last = last.and_then(|port| port.trim().parse::<u16>().ok());
    let places = choose(last, free)?;
    let port = places[0].port();
    if last == Some(port) {
        return Ok(places);
    }
    if let Some(last) = last {
        tracing::warn!(
            "another program is using UDP port {last}, so mesh-node will use {port} from now on. \
             Computers that know only the old port will not find this one, and invitations without \
             a relay must be created again."
        );
    }
    fs::write(&path, format!("{port}\n"))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(places)
}

/// These addresses, if the node can listen on all of them; else a sentence that names the first one
/// that fails.
pub(crate) fn exactly(places: &[SocketAddr]) -> Result<Vec<SocketAddr>, String> {
    for place in places {
        free(*place).map_err(|error| {
            format!(
                "Other computers cannot connect at {place} ({error}). Stop the program that uses \
                 this address. You can also choose another address with `--listen`."
            )
        })?;
    }
    Ok(places.to_vec())
}

/// Chooses the addresses. `free` returns the port of an address, or why it is not free.
fn choose(
    last: Option<u16>,
    free: impl Fn(SocketAddr) -> io::Result<u16>,
) -> Result<Vec<SocketAddr>, String> {
    let known = last.filter(|port| *port != 0 && free(ipv4(*port)).is_ok());
    let mut tries = 1;
    loop {
        let fresh = || free(ipv4(0)).map_err(|error| format!("no UDP port is free: {error}"));
        let port = known.map_or_else(fresh, Ok)?;
        match free(ipv6(port)) {
            Ok(_) => return Ok(vec![ipv4(port), ipv6(port)]),
            // Peers know the remembered port: it is worth more with IPv4 alone than another port
            // with both.
            Err(error) if known.is_some() || tries == FRESH_TRIES => {
                tracing::info!(
                    "other computers can reach this one only over IPv4: mesh-node cannot listen on \
                     IPv6 ({error})"
                );
                return Ok(vec![ipv4(port)]);
            }
            Err(_) => tries += 1,
        }
    }
}

/// The port of an address, if it is free. The IPv6 wildcard address may claim IPv4 as well, so this
/// process does not keep the port bound meanwhile.
fn free(place: SocketAddr) -> io::Result<u16> {
    Ok(UdpSocket::bind(place)?.local_addr()?.port())
}

fn ipv4(port: u16) -> SocketAddr {
    (Ipv4Addr::UNSPECIFIED, port).into()
}

fn ipv6(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}
