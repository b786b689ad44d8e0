//! Asks a STUN server from where this computer's packets come.
//!
//! iroh does not share its socket, so the question leaves from another one. If the router keeps
//! that socket's port, it most likely keeps the node's too.

use messages::Relay;
use messages::locator::Mapping;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use stun_types::attribute::XorMappedAddress;
use stun_types::message::{
    BINDING, Message, MessageClass, MessageType, MessageWrite, MessageWriteVec, TransactionId,
};
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

pub(crate) async fn probe(servers: &[Relay]) -> Mapping {
    for server in servers.iter().filter_map(Relay::stun_address) {
        match timeout(SERVER_WAIT, ask(server)).await {
            Ok(Ok(mapping)) => return mapping,
            Ok(Err(error)) => tracing::debug!("cannot ask the STUN server {server}: {error}"),
            Err(_) => tracing::debug!("the STUN server {server} does not answer"),
        }
    }
    Mapping::Unanswered
}

/// Repeats its question until there is an answer.
async fn ask(server: &str) -> io::Result<Mapping> {
    let server = lookup_host(server).await?.find(SocketAddr::is_ipv4);
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket
        .connect(server.ok_or(io::ErrorKind::AddrNotAvailable)?)
        .await?;
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|why| io::Error::other(why.to_string()))?;
    let id = TransactionId::from(u128::from_be_bytes(random));
    let kind = MessageType::from_class_method(MessageClass::Request, BINDING);
    let request = Message::builder(kind, id, MessageWriteVec::new()).finish();
    let seen = loop {
        socket.send(&request).await?;
        if let Ok(seen) = timeout(RESEND, answer(&socket, id)).await {
            break seen?;
        }
    };
    Ok(match seen {
        SocketAddr::V4(seen) if seen.port() == socket.local_addr()?.port() => {
            Mapping::KeepsPorts(*seen.ip())
        }
        SocketAddr::V4(_) | SocketAddr::V6(_) => Mapping::ChangesPorts,
    })
}

async fn answer(socket: &UdpSocket, id: TransactionId) -> io::Result<SocketAddr> {
    let mut packet = [0; 1_500];
    loop {
        let length = socket.recv(&mut packet).await?;
        if let Ok(message) = Message::from_bytes(&packet[..length])
            && message.has_class(MessageClass::Success)
            && message.transaction_id() == id
            && let Ok(mapped) = message.attribute::<XorMappedAddress>()
            && is_dialable(mapped.addr(id).ip())
        {
            return Ok(mapped.addr(id));
        }
    }
}

/// Members will dial this address, so it must be that of one other computer.
fn is_dialable(ip: IpAddr) -> bool {
    !(ip.is_loopback() || ip.is_multicast() || ip.is_unspecified() || ip == Ipv4Addr::BROADCAST)
}

/// RFC 8489's first timeout.
const RESEND: Duration = Duration::from_millis(500);
/// A lookup and five tries.
const SERVER_WAIT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;
    use messages::RelayAccess;
    use stun_types::message::MessageWriteExt;

    /// A server that loses the first question, and sends noise before its answer.
    async fn server(seen: fn(SocketAddr) -> SocketAddr) -> (Relay, impl Future<Output = ()>) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let relay: RelayAccess = format!("stun:{}", socket.local_addr().unwrap())
            .parse()
            .unwrap();
        let serve = async move {
            let mut packet = [0; 1_500];
            socket.recv_from(&mut packet).await.unwrap();
            let (length, from) = socket.recv_from(&mut packet).await.unwrap();
            let request = Message::from_bytes(&packet[..length]).unwrap();
            let mut answer = Message::builder_success(&request, MessageWriteVec::new());
            answer
                .add_attribute(&XorMappedAddress::new(seen(from), request.transaction_id()))
                .unwrap();
            let answer = answer.finish();
            let mut other = answer.clone();
            other[19] ^= 1;
            *other.last_mut().unwrap() ^= 1;
            for packet in [&b"noise"[..], &answer[..answer.len() - 1], &other, &answer] {
                socket.send_to(packet, from).await.unwrap();
            }
        };
        (relay.relay, serve)
    }

    #[tokio::test]
    async fn an_address_that_no_other_computer_can_have_is_no_answer() {
        let (relay, serve) = server(|from| (Ipv4Addr::LOCALHOST, from.port()).into()).await;
        let servers = [relay];
        assert_eq!(tokio::join!(probe(&servers), serve).0, Mapping::Unanswered);
    }

    #[tokio::test]
    async fn a_router_that_keeps_ports_is_told_from_one_that_changes_them() {
        const PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 5);
        let (relay, serve) = server(|from| (PUBLIC, from.port()).into()).await;
        let (gone, _) = server(|from| from).await;
        let servers = [gone, relay];
        assert_eq!(
            tokio::join!(probe(&servers), serve).0,
            Mapping::KeepsPorts(PUBLIC)
        );
        assert_eq!(probe(&servers[..1]).await, Mapping::Unanswered);
        let (relay, serve) = server(|from| (PUBLIC, from.port() ^ 1).into()).await;
        let servers = [relay];
        assert_eq!(
            tokio::join!(probe(&servers), serve).0,
            Mapping::ChangesPorts
        );
    }
}
