//! How a node reports its readiness: the decision alone, then a whole node.

use super::*;
use crate::{Config, Engine, Node};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// Longer than any of this takes, on any machine.
const WAIT: Duration = Duration::from_secs(60);
/// Between looks of a test.
const PAUSE: Duration = Duration::from_millis(10);

#[test]
fn a_node_is_ready_when_all_is_up_and_every_network_listens() {
    let down = [Address::Router, Address::Store];
    for (missing, listens, expected) in [
        (&down[..0], false, Some("no address to listen on was found")),
        (&down[..0], true, None),
        (&down[..1], false, Some("not running: router")),
        (&down[..2], true, Some("not running: router, store")),
    ] {
        assert_eq!(why_not(missing, listens).as_deref(), expected);
    }
}

/// A node's folder, gone with the test.
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    pub(crate) fn new(name: &str) -> Self {
        let mark = format!("mesh-ready-{}-{name}", std::process::id());
        let path = std::env::temp_dir().join(mark);
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    pub(crate) fn config(&self, listen: SocketAddr) -> Config {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Config {
            home: self.0.join("home"),
            runtime: self.0.clone(),
            api: any,
            console: any,
            listen: vec![listen],
            models: vec!["scripted".to_owned()],
            engine: Engine::Scripted { rate: 0 },
            neighbourhood: messages::Neighbourhood::DEFAULT,
            join: Vec::new(),
            api_key: None,
            hosts: Vec::new(),
            origins: Vec::new(),
            engine_command: Vec::new(),
            version: "0".to_owned(),
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Repeats `meanwhile` until the node is ready, or until it is not, and returns why.
async fn until(node: &Node, is_ready: bool, mut meanwhile: impl FnMut()) -> Option<String> {
    let looks = async {
        loop {
            let why_not = node.why_not_ready();
            if why_not.is_none() == is_ready {
                return why_not;
            }
            meanwhile();
            tokio::time::sleep(PAUSE).await;
        }
    };
    let found = tokio::time::timeout(WAIT, looks).await;
    found.unwrap_or_else(|_| panic!("{:?}", node.why_not_ready()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_actor_stays_down_says_so_until_it_is_back() {
    let folder = Folder::new("down");
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let node = Node::start(folder.config(any)).await.unwrap();
    assert_eq!(node.why_not_ready(), None);
    let mut actors = node.directory().addresses().into_iter();
    let roster = actors.find(|who| matches!(who, Address::Roster(_)));
    let roster = roster.unwrap();
    // The actor dies as soon as it runs, so its supervisor waits longer each time.
    let kill = || {
        node.directory().kill(roster);
    };
    let why_not = until(&node, false, kill).await;
    assert_eq!(why_not, Some(format!("not running: {roster}")));
    until(&node, true, || ()).await;
    node.stop().await;
}
