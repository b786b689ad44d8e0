//! Scans the kernel's socket tables. They are slow to read, so each scan stops at the client's
//! socket.

use super::Connection;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The IPv4 and IPv6 TCP tables, one socket per line. The IPv6 table may hold one end of an IPv4
/// connection.
const SOCKETS: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// The TCP state code for an open connection. A closed socket has no owner.
const ESTABLISHED: &str = "01";

pub(super) fn is_own(connection: &Connection) -> bool {
    let own = rustix::process::getuid().as_raw();
    let lists = ends_of(connection).into_iter().zip(SOCKETS);
    let mut owners = lists.filter_map(|(ends, path)| {
        let list = BufReader::new(File::open(path).ok()?);
        owner_in(list, &ends?)
    });
    owners
        .next()
        .is_some_and(|owner| owner == Some(own) || owner == Some(0))
}

/// Formats both endpoints for each table. The pair identifies a single socket.
fn ends_of(connection: &Connection) -> [Option<[String; 2]>; 2] {
    let ends = [connection.client, connection.server];
    let ends = ends.map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
    let short = match ends.map(|end| end.ip()) {
        [IpAddr::V4(client), IpAddr::V4(server)] => Some([client, server]),
        _ => None,
    };
    let long = ends.map(|end| match end.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    });
    let [client, server] = ends.map(|end| end.port());
    let short = short.map(|[a, b]| [short_form(a, client), short_form(b, server)]);
    [
        short,
        Some([long_form(long[0], client), long_form(long[1], server)]),
    ]
}

fn short_form(ip: Ipv4Addr, port: u16) -> String {
    format!("{:08X}:{port:04X}", u32::from_ne_bytes(ip.octets()))
}

fn long_form(ip: Ipv6Addr, port: u16) -> String {
    let octets = ip.octets();
    let (words, _) = octets.as_chunks::<4>();
    let words = words
        .iter()
        .map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{port:04X}", words.collect::<String>())
}

/// The uid that owns the socket with these endpoints, or `Some(None)` if it is closed.
fn owner_in(list: impl BufRead, ends: &[String; 2]) -> Option<Option<u32>> {
    list.lines().map_while(Result::ok).find_map(|line| {
        let mut words = line.split_whitespace().skip(1);
        if [words.next(), words.next()] != [Some(&*ends[0]), Some(&*ends[1])] {
            return None;
        }
        let is_open = words.next() == Some(ESTABLISHED);
        // Skip the queue, timer and retransmit columns.
        let owner = words.nth(3).filter(|_| is_open);
        Some(owner.and_then(|owner| owner.parse().ok()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when \
                        retrnsmt   uid  timeout inode\n";

    fn line(ends: [&str; 2], state: &str, uid: u32) -> String {
        let [own, other] = ends;
        format!(
            "   3: {own} {other} {state} 00000000:00000000 00:00000000 00000000 {uid:>5}        0 \
             24130 1 0000000000000000 20 4 30 10 -1\n"
        )
    }

    #[test]
    fn finds_owner_of_client_socket() {
        let connection = |client: &str, server: &str| Connection {
            client: client.parse().unwrap(),
            server: server.parse().unwrap(),
        };
        let [short, long] = ends_of(&connection("127.0.0.1:50000", "127.0.0.1:3131"));
        let (short, long) = (short.unwrap(), long.unwrap());
        let (client, node) = ("0100007F:C350", "0100007F:0C3B");
        assert_eq!(short, [client, node]);
        assert_eq!(long[0], "0000000000000000FFFF00000100007F:C350");
        // Neither the server's socket nor a connection to another address matches.
        let other = line([client, "0200007F:0C3B"], "01", 1_001);
        let before = HEAD.to_owned() + &line([node, client], "01", 1_000) + &other;
        assert_eq!(owner_in(before.as_bytes(), &short), None);
        for (state, expected) in [("01", Some(1_001)), ("05", None)] {
            let list = before.clone() + &line([client, node], state, 1_001);
            assert_eq!(owner_in(list.as_bytes(), &short), Some(expected), "{state}");
        }
        let [short, long] = ends_of(&connection("[::1]:50000", "[::1]:3131"));
        assert_eq!(short, None);
        assert_eq!(long.unwrap()[1], "00000000000000000000000001000000:0C3B");
    }
}
