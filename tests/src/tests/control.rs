//! What another program writes to the control socket of a running node.

use crate::{Folder, Node, out, scripted};
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// Longer than a node waits for a request that does not come.
const ANSWER_WAIT: Duration = Duration::from_secs(30);

fn connect(node: &Node) -> UnixStream {
    UnixStream::connect(node.home.path().join("control.sock")).expect("it listens")
}

/// The node's answer to these bytes; nothing where it closes the connection.
fn said(node: &Node, bytes: &[u8]) -> String {
    let mut stream = connect(node);
    stream.set_read_timeout(Some(ANSWER_WAIT)).expect("a limit");
    // The node may close the connection before all is written.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    let closed = |error: &std::io::Error| error.kind() == std::io::ErrorKind::ConnectionReset;
    assert!(read.as_ref().err().is_none_or(closed), "{read:?}");
    String::from_utf8_lossy(&answer).into_owned()
}

fn frame(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("short");
    [&length.to_le_bytes(), body].concat()
}

fn answers(node: &Node) {
    let text = out(node, &["status"]);
    assert!(text.contains(&node.id), "{text}");
}

#[test]
fn nonsense_on_the_control_socket_is_told_so_and_harms_nobody() {
    let node = scripted(&Folder::new(), "0", &[]);
    let (own, other) = (6, 9);
    let oversize = (1_u32 << 16) + 1;
    for (bytes, part) in [
        (frame(&[own, 200]), "malformed"),
        (frame(&[own, 0, 0, 0, 0]), "malformed"),
        (frame(&[own, 0, 0, 0]), "does not support this task"),
        (frame(&[]), "malformed"),
        (frame(&[255; 100]), "malformed"),
        (frame(&[other, 0]), "another version"),
        (
            oversize.to_le_bytes().to_vec(),
            "of 65537 bytes is too long",
        ),
        ([255; 4096].to_vec(), "of 4294967295 bytes is too long"),
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), "too long"),
        // A frame that ends early is no request.
        (Vec::new(), ""),
        (vec![1, 0], ""),
        (frame(&[own; 100])[..50].to_vec(), ""),
    ] {
        let answer = said(&node, &bytes);
        match part {
            "" => assert_eq!(answer, "", "{bytes:?}"),
            part => assert!(answer.contains(part), "{bytes:?}: {answer:?}"),
        }
        answers(&node);
    }
}

#[test]
fn who_connects_to_the_control_socket_and_says_nothing_keeps_nobody_out() {
    let node = scripted(&Folder::new(), "0", &[]);
    // More connections than are served at once.
    let _silent = [(); 40].map(|()| connect(&node));
    answers(&node);
}

#[test]
fn stop_has_the_same_bytes_in_every_version() {
    let mut node = scripted(&Folder::new(), "0", &[]);
    assert_eq!(said(&node, &frame(&[5, 6])).as_bytes(), frame(&[5, 5]));
    assert!(node.wait());

    // A node of a later version, which refuses all else in its own way.
    let home = Folder::new();
    let socket = std::os::unix::net::UnixListener::bind(home.path().join("control.sock")).unwrap();
    std::thread::spawn(move || {
        for mut stream in socket.incoming().flatten() {
            let mut request = [0; 64];
            let length = stream.read(&mut request).unwrap();
            let is_stop = request[..length] == frame(&[5, 6]);
            stream
                .write_all(&frame(if is_stop { &[5, 5] } else { &[99, 0] }))
                .unwrap();
        }
    });
    crate::refused_with(&home, &["status"], "another version");
    assert_eq!(crate::out(&home, &["stop"]).trim(), "stopped");
}
