//! One iroh stream: a write for each message, and buffered reads. The task that reads a message
//! handles it.

use super::{FLOOD, LARGE, load};
use anyhow::{Context, Result};
use iroh::endpoint::{QuicTransportConfig, RecvStream, SendStream, VarInt, presets};
use iroh::{Endpoint, EndpointAddr};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::time::Instant;

const ALPN: &[u8] = b"bench";

struct Stream(SendStream, BufReader<RecvStream>);

impl Stream {
    fn new((send, recv): (SendStream, RecvStream)) -> Self {
        Self(send, BufReader::with_capacity(64 * 1024, recv))
    }

    async fn write(&mut self, is_ask: bool, payload: &[u8]) -> Result<()> {
        let head = u32::try_from(payload.len())? << 1 | u32::from(is_ask);
        let frame = [&head.to_be_bytes(), payload].concat();
        Ok(self.0.write_chunk(frame.into()).await?)
    }

    async fn read(&mut self) -> Result<(bool, Vec<u8>)> {
        let head = self.1.read_u32().await?;
        let mut payload = vec![0; head as usize >> 1];
        self.1.read_exact(&mut payload).await?;
        Ok((head & 1 == 1, payload))
    }
}

#[expect(
    clippy::expect_used,
    reason = "a lost message leaves nothing to measure"
)]
impl load::Client for Stream {
    async fn tell(&mut self, payload: &[u8]) {
        self.write(false, payload).await.expect("a tell");
    }

    async fn ask(&mut self, payload: &[u8]) -> Vec<u8> {
        self.write(true, payload).await.expect("an ask");
        self.read().await.expect("a reply").1
    }
}

/// It has iroh's own settings, unless it `is_bounded` like a node's streams: then 64 KiB may be on
/// their way, in packets of the smallest size.
pub(super) async fn run(
    at: std::net::SocketAddr,
    server: Option<String>,
    is_bounded: bool,
    floods: bool,
) -> Result<()> {
    let mut builder = Endpoint::builder(presets::Minimal).alpns(vec![ALPN.to_vec()]);
    if is_bounded {
        let config =
            QuicTransportConfig::builder().stream_receive_window(VarInt::from_u32(64 << 10));
        builder = builder.transport_config(config.mtu_discovery_config(None).build());
    }
    let endpoint = builder.clear_ip_transports().bind_addr(at)?.bind().await?;
    let Some(server) = server else {
        println!("{} {}", endpoint.id(), endpoint.bound_sockets()[0]);
        let connection = endpoint.accept().await.context("a client")?.await?;
        let (mut stream, mut count) = (Stream::new(connection.accept_bi().await?), 0);
        while let Ok((is_ask, payload)) = stream.read().await {
            match is_ask {
                true => stream.write(false, &load::reply(count, payload)).await?,
                false => count += 1,
            }
        }
        return std::future::pending().await;
    };
    let (id, address) = server.split_once(' ').context("an id and an address")?;
    let server = EndpointAddr::new(id.parse()?).with_ip_addr(address.parse()?);
    let connection = endpoint.connect(server, ALPN).await?;
    let mut stream = Stream::new(connection.open_bi().await?);
    if floods {
        let (begun, payload, mut count) = (Instant::now(), vec![7; LARGE], 0.0);
        while begun.elapsed() < FLOOD {
            stream.write(false, &payload).await?;
            count += 1.0;
        }
        load::Client::ask(&mut stream, &[]).await;
        println!("{}", count / begun.elapsed().as_secs_f64());
    } else {
        println!("{}", load::measure(stream).await);
    }
    endpoint.close().await;
    Ok(())
}
