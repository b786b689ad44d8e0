//! Uses `lsof`, which ships with macOS. Only root can see other users' sockets, so the query
//! filters those out explicitly.

use super::Connection;
use std::process::{Command, Stdio};

#[cfg_attr(
    target_os = "linux",
    expect(dead_code, reason = "Linux has a list of its own")
)]
pub(super) fn is_own(connection: &Connection) -> bool {
    let own = rustix::process::getuid().as_raw();
    let port = connection.client.port();
    let answer = Command::new("lsof")
        // On macOS, `lsof` is in a directory that is not always on `PATH`.
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .args(["-nP", "-w", "-a", "-Fn", "-sTCP:ESTABLISHED"])
        .args([format!("-u{own},0"), format!("-iTCP:{port}")])
        .stdin(Stdio::null())
        .output();
    answer.is_ok_and(|answer| lists(&String::from_utf8_lossy(&answer.stdout), connection))
}

/// Whether the output lists the client's socket. Each socket line starts with `n`.
fn lists(answer: &str, connection: &Connection) -> bool {
    let end = format!("n{}->{}", connection.client, connection.server);
    answer.lines().any(|line| line == end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_client_socket_only() {
        let connection = |family: &str| Connection {
            client: format!("{family}:50000").parse().unwrap(),
            server: format!("{family}:3131").parse().unwrap(),
        };
        let answer = "p71\nf12\nn127.0.0.1:50000->127.0.0.1:3131\n";
        assert!(lists(answer, &connection("127.0.0.1")));
        assert!(!lists(answer, &connection("[::1]")));
        let own_end = "p70\nf9\nn127.0.0.1:3131->127.0.0.1:50000\n";
        assert!(!lists(own_end, &connection("127.0.0.1")));
        assert!(!lists("", &connection("127.0.0.1")));
    }
}
