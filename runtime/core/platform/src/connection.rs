//! Which user of this computer a client belongs to. On loopback a port that asks for no key is open
//! to every user, but only the node's own may change what others read in that user's name.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(all(unix, any(not(target_os = "linux"), test)))]
mod lsof;

use std::net::SocketAddr;

/// A connection of a client on this computer, by the addresses of its ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The client's end.
    pub client: SocketAddr,
    /// The end of this process.
    pub server: SocketAddr,
}

impl Connection {
    /// Whether the client belongs to the user of this process, or to one who may do all: root, or
    /// the system of Windows. It does not where the system cannot tell.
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
    fn a_connection_of_this_process_is_its_users() {
        // An end may be of the other family: such addresses of IPv6 are IPv4's.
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
