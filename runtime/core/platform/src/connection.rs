//! Identifies the local user behind a connection. A loopback port without a key is open to all
//! users, but only the node's own user may change data published in their name.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(all(unix, any(not(target_os = "linux"), test)))]
mod lsof;

use std::net::SocketAddr;

/// A local client connection, identified by its endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The client's address.
    pub client: SocketAddr,
    /// This process's address.
    pub server: SocketAddr,
}

impl Connection {
    /// Whether the client runs as this process's user, root or Windows SYSTEM. Returns false if the
    /// OS cannot tell.
    #[must_use]
    pub fn is_own(&self) -> bool {
        #[cfg(target_os = "linux")]
        return linux::is_own(self);
        #[cfg(all(unix, not(target_os = "linux")))]
        return lsof::is_own(self);
        #[cfg(windows)]
        crate::windows::sockets::is_own(self)
    }
}

#[cfg(test)]
mod tests {
    use super::Connection;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn recognises_connection_from_own_user() {
        // The client may use an IPv4-mapped IPv6 address.
        for address in ["127.0.0.1", "::ffff:127.0.0.1"] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port();
            let client = TcpStream::connect((address, port)).unwrap();
            let (server, _) = listener.accept().unwrap();
            let connection = Connection {
                client: server.peer_addr().unwrap(),
                server: server.local_addr().unwrap(),
            };
            assert!(connection.is_own(), "{address}");
            drop(client);
            let other = Connection {
                client: "127.0.0.1:1".parse().unwrap(),
                ..connection
            };
            assert!(!other.is_own());
        }
    }
}
