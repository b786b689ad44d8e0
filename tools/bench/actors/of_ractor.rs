//! ractor_cluster over plain TCP, its default.

use crate::{Failure, load};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster::{NodeServer, RactorClusterMessage};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

const GROUP: &str = "sinks";

struct Sink;

#[derive(RactorClusterMessage)]
enum Message {
    Tell(Vec<u8>),
    #[rpc]
    Ask(Vec<u8>, RpcReplyPort<Vec<u8>>),
}

impl Actor for Sink {
    type Msg = Message;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, me: ActorRef<Message>, (): ()) -> Result<u64, ActorProcessingErr> {
        ractor::pg::join(GROUP.to_owned(), vec![me.get_cell()]);
        Ok(0)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        message: Message,
        count: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Tell(_) => *count += 1,
            Message::Ask(payload, to) => to.send(load::reply(*count, payload))?,
        }
        Ok(())
    }
}

impl load::Client for ActorRef<Message> {
    async fn tell(&mut self, payload: &[u8]) {
        self.cast(Message::Tell(payload.to_vec())).expect("a tell");
    }

    async fn ask(&mut self, payload: &[u8]) -> Vec<u8> {
        ractor::call!(self, Message::Ask, payload.to_vec()).expect("a reply")
    }
}

pub(crate) async fn run(server: Option<String>) -> Result<(), Failure> {
    let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
    let (port, host) = (address.port(), "localhost".to_owned());
    let node = NodeServer::new(
        port,
        "cookie".to_owned(),
        port.to_string(),
        host,
        None,
        None,
    );
    let (node, ended) = Actor::spawn(None, node.with_listen_addr(address.ip()), ()).await?;
    let Some(server) = server else {
        Actor::spawn(None, Sink, ()).await?;
        println!("{address}");
        return Ok(ended.await?);
    };
    ractor_cluster::client_connect(&node, server).await?;
    for _ in 0..100 {
        if let Some(sink) = ractor::pg::get_members(&GROUP.to_owned()).pop() {
            println!("{}", load::measure(ActorRef::<Message>::from(sink)).await);
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the server's actor was not found".into())
}
