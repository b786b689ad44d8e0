//! ractor_cluster and kameo under the load of `load.rs`. `rivals SIDE` serves and prints its
//! address, and `rivals SIDE ADDRESS` measures.

mod load;
mod of_kameo;
mod of_ractor;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let (side, server) = (arguments.next().unwrap_or_default(), arguments.next());
    let run = async move {
        match &*side {
            "ractor_cluster" => of_ractor::run(server).await,
            "kameo-tcp" => of_kameo::run("/ip4/127.0.0.1/tcp/0", server).await,
            "kameo-quic" => of_kameo::run("/ip4/127.0.0.1/udp/0/quic-v1", server).await,
            _ => Err("the sides are ractor_cluster, kameo-tcp and kameo-quic".into()),
        }
    };
    tokio::spawn(run).await?
}
