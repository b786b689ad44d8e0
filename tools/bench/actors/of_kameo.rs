//! kameo over libp2p: TCP with Noise, or QUIC.

use crate::{Failure, load};
use kameo::prelude::*;
use kameo::remote::{self, messaging};
use libp2p::futures::StreamExt;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::time::Duration;

#[derive(Actor, RemoteActor)]
struct Sink(u64);

#[derive(Serialize, Deserialize)]
struct Tell(ByteBuf);

#[derive(Serialize, Deserialize)]
struct Ask(ByteBuf);

#[derive(Reply, Serialize, Deserialize)]
struct Echo(ByteBuf);

#[remote_message]
impl Message<Tell> for Sink {
    type Reply = ();

    async fn handle(&mut self, _: Tell, _: &mut Context<Self, ()>) {
        self.0 += 1;
    }
}

#[remote_message]
impl Message<Ask> for Sink {
    type Reply = Echo;

    async fn handle(&mut self, ask: Ask, _: &mut Context<Self, Echo>) -> Echo {
        Echo(load::reply(self.0, ask.0.into_vec()).into())
    }
}

struct Client(RemoteActorRef<Sink>);

impl load::Client for Client {
    async fn tell(&mut self, payload: &[u8]) {
        self.0
            .tell(&Tell(payload.to_vec().into()))
            .send()
            .expect("a tell");
    }

    async fn ask(&mut self, payload: &[u8]) -> Vec<u8> {
        let ask = Ask(payload.to_vec().into());
        self.0.ask(&ask).await.expect("a reply").0.into_vec()
    }
}

pub(crate) async fn run(listen: &str, server: Option<String>) -> Result<(), Failure> {
    // Each message is a stream, and the default of 100 would drop some of a burst.
    let config = messaging::Config::default().with_max_concurrent_streams(1_024);
    let tcp = tcp::Config::default().nodelay(true);
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp, noise::Config::new, yamux::Config::default)?
        .with_quic()
        .with_behaviour(|key| remote::Behaviour::new(key.public().to_peer_id(), config))?
        .build();
    swarm.behaviour().try_init_global()?;
    let is_server = server.is_none();
    match server {
        Some(server) => {
            let mut address: Multiaddr = server.parse()?;
            let Some(Protocol::P2p(peer)) = address.pop() else {
                return Err("the server's address names no peer".into());
            };
            // The registry asks only peers whose addresses it was told.
            swarm.add_peer_address(peer, address.clone());
            swarm.dial(address.with(Protocol::P2p(peer)))?;
        }
        None => drop(swarm.listen_on(listen.parse()?)?),
    }
    let running = tokio::spawn(async move {
        loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                println!("{address}/p2p/{}", swarm.local_peer_id());
            }
        }
    });
    if is_server {
        let sink = Sink::spawn_with_mailbox(Sink(0), mailbox::bounded(4_096));
        sink.register("sink").await?;
        return Ok(running.await?);
    }
    for _ in 0..100 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        if let Ok(Some(sink)) = RemoteActorRef::lookup("sink").await {
            println!("{}", load::measure(Client(sink)).await);
            return Ok(());
        }
    }
    Err("the server's actor was not found".into())
}
