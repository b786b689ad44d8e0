use super::addresses::{AddressPlan, Delivery, Hop, NatBox};
use super::*;
use messages::{NetworkId, StreamId};
use std::net::{Ipv4Addr, SocketAddrV4};

fn rough() -> PathModel {
    PathModel {
        loss_permille: 200,
        reorder_permille: 300,
        bytes_per_sec: Some(1_000_000),
        ..PathModel::new(Latency::new(Micros(5_000), Micros(20_000)))
    }
}

fn connected(path: PathModel) -> (Network, u64) {
    let ids = vec![NodeId([1; 32]), NodeId([2; 32])];
    let mut network = Network::new(&NetworkConfig::new(path), ids, Entropy::from_number(7));
    let name = network.begin(0);
    let way = Some(Way {
        seen: network.addresses.address(0),
        dialled: network.addresses.address(1),
    });
    while network.arrivals.is_empty() {
        let verdict = Ok(());
        network.send(0, packet(1, 0, name, Body::Answer { way, verdict }));
    }
    network.arrivals.clear();
    network.establish(0, name, way);
    (network, name)
}

const fn packet(from: usize, to: usize, connection: u64, body: Body) -> Packet {
    Packet {
        from,
        to,
        connection,
        body,
    }
}

fn frame(name: u64, n: u64) -> Packet {
    let bytes = n.to_be_bytes().to_vec();
    let body = match n % 3 {
        0 => Body::Control {
            network: NetworkId([0; 32]),
            frame: OnWire::Bytes(bytes),
        },
        stream => Body::JobReply {
            stream: StreamId(stream),
            bytes,
        },
    };
    packet(0, 1, name, body)
}

/// A stream's frame numbers, in arrival order.
fn order(mut arrivals: Vec<(Time, u64)>, stream: u64) -> Vec<u64> {
    arrivals.retain(|(_, n)| n % 3 == stream);
    arrivals.sort_by_key(|(at, _)| *at);
    arrivals.into_iter().map(|(_, n)| n).collect()
}

/// Drains the sent frames as (arrival time, number) pairs.
fn arrivals(network: &mut Network) -> Vec<(Time, u64)> {
    let number = |(at, packet): (Time, Packet)| {
        let (Body::Control {
            frame: OnWire::Bytes(bytes),
            ..
        }
        | Body::JobReply { bytes, .. }) = packet.body
        else {
            panic!("{packet:?}")
        };
        (at, u64::from_be_bytes(bytes.try_into().unwrap()))
    };
    network.arrivals.drain(..).map(number).collect()
}

#[test]
fn preserves_order_within_but_not_across_streams() {
    let (mut network, name) = connected(rough());
    for n in 0..3_000 {
        network.send(n * 100, frame(name, n));
    }
    let mut arrivals = arrivals(&mut network);
    for stream in 0..3 {
        let order = order(arrivals.clone(), stream);
        assert_eq!(order.len(), 1_000);
        assert!(order.is_sorted(), "stream {stream}");
    }
    arrivals.sort_by_key(|(at, _)| *at);
    let numbers: Vec<u64> = arrivals.into_iter().map(|(_, n)| n).collect();
    assert!(!numbers.is_sorted());
}

#[test]
fn delivers_held_packets_in_order_after_heal() {
    let (mut network, name) = connected(rough());
    network.cut(0, &[0], &[1]);
    for n in 0..30 {
        network.send(n, frame(name, n));
    }
    network.timers.clear();
    network.heal(1_000);
    let [(at, 0, _)] = network.timers[..] else {
        panic!("one sender has something: {:?}", network.timers)
    };
    assert!((1_000..1_000 + PTO_MAX).contains(&at));
    network.send(1_001, frame(name, 30));
    assert!(network.arrivals.is_empty(), "all of it waits");
    network.resend(at, name, 0);
    assert_eq!(network.arrivals.len(), 31);
    network.send(at, frame(name, 31));
    let arrivals = arrivals(&mut network);
    for stream in 0..3 {
        assert!(order(arrivals.clone(), stream).is_sorted());
    }
}

#[test]
fn tracks_order_only_for_streams_in_flight() {
    let (mut network, name) = connected(rough());
    for n in 0..10_000_u64 {
        let body = Body::JobEnd {
            stream: StreamId(n),
        };
        network.send(n * 10_000, packet(0, 1, name, body));
    }
    let direction = &network.connections.get(name).unwrap().directions[0];
    assert!(direction.jobs.len() < 500, "{}", direction.jobs.len());
}

#[test]
fn reuses_slots_and_ignores_stale_connection_ids() {
    let (mut network, name) = connected(rough());
    network.let_go(0, name, 0);
    assert_eq!(network.hearing(1, name, 1), Liveness::Reset);
    network.let_go(0, name, 1);
    let next = network.begin(0);
    assert_ne!(next, name);
    assert_eq!(u32::try_from(next & 0xFFFF_FFFF), Ok(0), "the same place");
    network.send(1, frame(name, 1));
    assert!(network.arrivals.is_empty());
}

#[test]
fn detects_silent_peer_after_idle_timeout() {
    let (mut network, name) = connected(rough());
    assert_eq!(network.hearing(5, name, 1), Liveness::Fine);
    network.cut(7, &[0], &[1]);
    assert_eq!(network.hearing(9, name, 1), Liveness::Nothing(7));
    assert_eq!(network.hearing(9, name, 0), Liveness::Fine, "one way only");
    let deaf = 7 + IDLE_TIMEOUT.0;
    assert!(matches!(network.timers[..], [(at, 1, _)] if at == deaf));
    network.heal(20);
    assert_eq!(network.hearing(21, name, 1), Liveness::Fine);
    network.silence(30, 0, true);
    network.died(30, 0);
    network.silence(40, 0, false);
    assert_eq!(
        network.hearing(50, name, 1),
        Liveness::Nothing(30),
        "no reset"
    );
}

/// Node 0 is behind a NAT; nodes 1 and 2 are public.
fn boxed(nat: Nat) -> AddressPlan {
    let mut addresses = AddressPlan::new(3);
    addresses.shelter(&[0], nat);
    addresses
}

fn seen(addresses: &mut AddressPlan, now: Time, to: SocketAddrV4) -> SocketAddrV4 {
    addresses.walk(now, 0, to).unwrap().seen
}

#[test]
fn nat_filters_inbound_packets_as_configured() {
    use Dependence::{Address, AddressAndPort, Endpoint};
    for mapping in [Endpoint, Address, AddressAndPort] {
        for filtering in [Endpoint, Address, AddressAndPort] {
            let nat = Nat {
                mapping,
                filtering,
                ..Nat::SYMMETRIC
            };
            let mut addresses = boxed(nat);
            let one = addresses.address(1);
            let port = SocketAddrV4::new(*one.ip(), 99);
            let first = seen(&mut addresses, 0, one);
            let _ = addresses.walk(0, 0, port);
            let case = format!("{mapping:?} {filtering:?}");
            let home = Ok(Delivery { node: 0, seen: one });
            assert_eq!(addresses.walk(0, 1, first), home, "{case}");
            let mut fresh = boxed(nat);
            let first = seen(&mut fresh, 0, one);
            let unknown = fresh.walk(0, 2, first).is_ok();
            assert_eq!(unknown, filtering == Endpoint, "{case}");
            // The reply comes from a contacted address, but from a different port.
            let mut fresh = boxed(nat);
            let _ = fresh.walk(0, 0, port);
            let answered = fresh.walk(0, 1, first).is_ok();
            assert_eq!(answered, filtering != AddressAndPort, "{case}");
        }
    }
}

#[test]
fn nat_reuses_port_for_equivalent_destinations() {
    use Dependence::{Address, AddressAndPort, Endpoint};
    let at = |host, port| SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, host), port);
    let inside = SocketAddrV4::new(Ipv4Addr::new(192, 168, 1, 2), 7337);
    for (mapping, ports) in [
        (Endpoint, [0, 0, 0]),
        (Address, [0, 0, 1]),
        (AddressAndPort, [0, 1, 2]),
    ] {
        let nat = Nat {
            mapping,
            ..Nat::SYMMETRIC
        };
        let mut sees = NatBox::new(nat, Ipv4Addr::new(198, 18, 0, 0));
        // Send twice each to a host, another port on it, and a second host.
        let towards = [at(1, 7337), at(1, 99), at(2, 7337)];
        for _ in 0..2 {
            let seen = towards.map(|to| sees.outbound(0, Hop::Node(0), inside, to).port());
            assert_eq!(seen.map(|port| port - seen[0]), ports, "{mapping:?}");
        }
    }
}

#[test]
fn only_outbound_traffic_refreshes_mapping() {
    let mut addresses = boxed(Nat::PORT_RESTRICTED);
    let one = addresses.address(1);
    let expiry = Nat::PORT_RESTRICTED.expiry.0;
    let first = seen(&mut addresses, 0, one);
    assert_eq!(seen(&mut addresses, expiry, one), first);
    assert!(addresses.walk(2 * expiry, 1, first).is_ok());
    // Inbound packets do not refresh a mapping (RFC 4787, REQ-6).
    assert_eq!(
        addresses.walk(2 * expiry + 1, 1, first),
        Err(Obstacle::Filtered)
    );
    assert_ne!(seen(&mut addresses, 2 * expiry + 1, one), first);
}
