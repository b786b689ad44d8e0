//! Two nodes: one has the actor, and the other's handle sends to it.

use super::{FLOOD, LARGE, load};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use node::actor::{Actor, ActorRef, Context, Name, Outcome, Registration, Sender};
use node::{Handle, Node};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const SINK: Name<Sink> = Name::new("sink");
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default, Serialize, Deserialize)]
struct Sink(u64);

impl Actor for Sink {
    type Message = Bytes;
    type Reply = Bytes;
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<Bytes>, payload: Bytes) -> Outcome {
        if from.is_asking() {
            return Ok(ctx.reply(&from, &load::reply(self.0, payload.into()).into())?);
        }
        self.0 += 1;
        Ok(())
    }
}

#[expect(
    clippy::expect_used,
    reason = "a lost message leaves nothing to measure"
)]
impl load::Client for (&Handle, ActorRef<Sink>) {
    async fn tell(&mut self, payload: &[u8]) {
        let told = self.0.tell(self.1, &Bytes::copy_from_slice(payload));
        told.expect("a tell");
    }

    async fn ask(&mut self, payload: &[u8]) -> Vec<u8> {
        let payload = Bytes::copy_from_slice(payload);
        self.0
            .ask(self.1, &payload, PATIENCE)
            .await
            .expect("a reply")
            .into()
    }
}

/// Keeps 1.75 MiB on their way, as the manual advises. Returns the messages a second.
async fn flood(node: &Arc<Handle>, sink: ActorRef<Sink>) -> Result<f64> {
    let (begun, mut senders) = (Instant::now(), JoinSet::new());
    for _ in 0..28 {
        let (node, payload) = (Arc::clone(node), Bytes::from(vec![7; LARGE]));
        senders.spawn(async move {
            while begun.elapsed() < FLOOD {
                node.tell(sink, &payload)?;
                node.ask(sink, &Bytes::new(), 6 * PATIENCE).await?;
            }
            anyhow::Ok(())
        });
    }
    senders.join_all().await.into_iter().try_for_each(|it| it)?;
    let seconds = begun.elapsed().as_secs_f64();
    let count = node.ask(sink, &Bytes::new(), PATIENCE).await?;
    Ok(u64::from_le_bytes(count[..].try_into()?) as f64 / seconds)
}

pub(super) async fn run(at: SocketAddr, server: Option<String>, floods: bool) -> Result<()> {
    let builder = Node::builder().listen(at);
    let Some(server) = server else {
        let sink = Registration::new(SINK, Sink::default).shared();
        let node = builder.home("server").actor(sink).start().await?;
        println!("{} {}", node.id(), node.invite("client").await?.ticket);
        return std::future::pending().await;
    };
    let (id, ticket) = server.split_once(' ').context("an id and a ticket")?;
    let (node, sink) = (
        builder.home("client").join(ticket).start().await?,
        SINK.at(id.parse()?),
    );
    node.wait_for(sink, PATIENCE).await?;
    let node = Arc::new(node);
    match floods {
        true => println!("{}", flood(&node, sink).await?),
        false => println!("{}", load::measure((&*node, sink)).await),
    }
    Arc::into_inner(node)
        .context("a sender is left")?
        .stop()
        .await;
    Ok(())
}
