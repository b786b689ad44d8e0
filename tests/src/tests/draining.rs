//! Readiness, and stops that wait for clients.

use crate::{CHAT, Folder, Node, chat, get, out, post, scripted, ticket};

#[test]
fn drain_turns_readiness_off_then_refuses_and_finishes_the_running_stream() {
    let mut node = scripted(&Folder::new(), "10", &["--drain", "1min"]);
    // It outlasts the ten seconds of a plain stop.
    let mut stream = node.stream(7, 150);
    assert!(stream.read_deltas(1));
    node.signal("TERM");
    node.wait_for("a failing /readyz", |_| {
        get(&node.api, "/readyz").status == 503
    });
    node.wait_for("a refusal", |_| {
        post(&node.api, CHAT, &chat(1, 1, false)).status == 503
    });
    stream.read_scripted(7, 150);
    assert!(node.wait());
}

#[test]
fn drain_ends_at_its_limit() {
    let node = scripted(&Folder::new(), "10", &["--drain", "1s"]);
    let mut stream = node.stream(7, 3_000);
    assert!(stream.read_deltas(1));
    out(&node, &["stop"]);
    stream.read_all();
    assert_eq!(stream.errors.len(), 1);
}

#[test]
fn readiness_of_a_model_follows_its_provider() {
    let mut provider = scripted(&Folder::new(), "0", &[]);
    let entry = Node::serve(&Folder::new(), &["--join", &ticket(&provider)]);
    let status = |query| get(&entry.api, &format!("/readyz?{query}")).status;
    entry.wait_for_model("scripted", true);
    let queries = ["model=%53cripted", "model=scripted&model=other", "model="];
    assert_eq!(queries.map(status), [200, 503, 503]);
    provider.kill();
    entry.wait_for_model("scripted", false);
    assert_eq!(["model=scripted", ""].map(status), [503, 200]);
}
