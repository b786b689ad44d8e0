//! Who gets a stream for a stage, and for how long.

use super::world::{NETWORK, Node, close, pair, visit};
use crate::{StageHost, StageLink, Stages};
use host::Locked;
use messages::wire::stage::STAGE_ALPN;
use messages::{NetworkId, NodeId};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Returns what it is sent, and knows whom it has served.
#[derive(Debug, Default)]
struct Echo(Mutex<Vec<(NodeId, Vec<NetworkId>)>>);

impl StageHost for Echo {
    fn serve(
        self: Arc<Self>,
        peer: NodeId,
        networks: Vec<NetworkId>,
        (mut read, mut write): StageLink,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.0.locked().push((peer, networks));
        Box::pin(async move { drop(tokio::io::copy(&mut read, &mut write).await) })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_member_has_a_stream_and_only_until_its_session_ends() {
    let (stages, echo) = (Arc::new(Stages::default()), Arc::new(Echo::default()));
    let mut a = Node::with(1, |config| config.stages = Arc::clone(&stages)).await;
    let mut b = Node::with(2, |config| config.stage_host = Some(Arc::clone(&echo) as _)).await;
    assert!(stages.connect(b.id).await.is_err());
    let (endpoint, _) = visit(&b).await;
    let unadmitted = endpoint.connect(b.at(), STAGE_ALPN).await.unwrap();
    if let Ok((mut send, _)) = unadmitted.open_bi().await {
        let _ = send.write_all(b"x").await;
    }
    unadmitted.closed().await;
    assert_eq!(*echo.0.locked(), []);

    let (link, _) = pair(&mut a, &mut b).await;
    let (mut read, mut write) = stages.connect(b.id).await.unwrap();
    // Both ends have full windows before anything is read.
    let (sent, mut back) = (vec![7; 12 << 20], vec![0; 12 << 20]);
    let late = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        read.read_exact(&mut back).await
    };
    tokio::try_join!(write.write_all(&sent), late).unwrap();
    assert!(back == sent);
    assert_eq!(*echo.0.locked(), [(a.id, vec![NETWORK])]);
    a.command(close(link, NETWORK));
    assert!(read.read_u8().await.is_err());
}
