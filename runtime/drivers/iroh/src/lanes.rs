//! Wide actor streams, whose window follows the path.
//!
//! All QUIC streams of a connection have the same small window, because a peer may open a thousand.
//! So the sender spreads its bytes over several of them, its lanes. Each chunk begins with its
//! length and the lane of the next chunk. Lane 0 is the actor stream itself.

mod window;

use crate::control::open_now;
use crate::frames::{STALL_WAIT, write_out};
use bytes::{BufMut, Bytes, BytesMut};
use iroh::endpoint::{Connection, RecvStream, SendStream};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use window::{Sample, Window};

/// 1.5 MiB on their way: 400 Mbit/s over a round trip of 30 ms.
pub(crate) const LANES_MAX: usize = 24;
/// Control and job streams have 0.
pub(crate) const PRIORITY: i32 = -1;
/// A quarter of a lane's window, so that all lanes fill evenly.
const CHUNK_BYTES: usize = 16 << 10;

fn sample(conn: &Connection) -> Sample {
    let paths = conn.paths();
    let selected = paths.iter().find(|path| path.is_selected());
    selected.map_or_else(Sample::default, |path| {
        let stats = path.stats();
        Sample {
            path: Some(path.id()),
            rtt: stats.rtt,
            losses: stats.congestion_events,
        }
    })
}

/// One direction of a wide stream, at its sender.
pub(crate) struct Writer {
    conn: Connection,
    /// The preface of a lane, and the id of the actor stream.
    head: Vec<u8>,
    /// Lanes 1 and up.
    lanes: Vec<SendStream>,
    next: usize,
    window: Window,
}

impl Writer {
    pub(crate) fn new(conn: Connection, preface: &[u8], stream: u64) -> Self {
        Self {
            window: Window::new(Instant::now(), sample(&conn)),
            conn,
            head: [preface, &stream.to_le_bytes()].concat(),
            lanes: Vec::new(),
            next: 0,
        }
    }

    /// Returns nothing if the stream has failed.
    pub(crate) async fn write(&mut self, main: &mut SendStream, mut bytes: Bytes) -> Option<()> {
        while !bytes.is_empty() {
            let chunk = bytes.split_to(bytes.len().min(CHUNK_BYTES));
            let width = (self.window).on_write(Instant::now(), chunk.len(), || sample(&self.conn));
            let lane = self.next;
            self.next = if lane + 1 < width { lane + 1 } else { 0 };
            if self.next > self.lanes.len() && self.open_lane().await.is_none() {
                self.next = 0;
            }
            let mut head = u16::try_from(chunk.len()).ok()?.to_le_bytes().to_vec();
            head.push(u8::try_from(self.next).ok()?);
            let send = match lane.checked_sub(1) {
                Some(extra) => self.lanes.get_mut(extra)?,
                None => &mut *main,
            };
            write_out(send, &mut [head.into(), chunk]).await.ok()?;
        }
        Some(())
    }

    /// Returns nothing if the peer allows no further stream now.
    async fn open_lane(&mut self) -> Option<()> {
        let (mut send, _) = open_now(&self.conn).ok()?;
        send.set_priority(PRIORITY).ok()?;
        let head = [&self.head[..], &[u8::try_from(self.lanes.len() + 1).ok()?]].concat();
        write_out(&mut send, &mut [head.into()]).await.ok()?;
        self.lanes.push(send);
        Some(())
    }
}

/// One direction of a wide stream, at its receiver.
pub(crate) struct Reader {
    /// The lanes that the peer opens, each with its number.
    opened: mpsc::Receiver<(u8, RecvStream)>,
    lanes: Vec<(u8, RecvStream)>,
    next: u8,
}

impl Reader {
    pub(crate) const fn new(opened: mpsc::Receiver<(u8, RecvStream)>) -> Self {
        Self {
            opened,
            lanes: Vec::new(),
            next: 0,
        }
    }

    /// Appends the next chunk. Returns nothing if the stream has ended or is malformed.
    pub(crate) async fn read(&mut self, main: &mut RecvStream, to: &mut BytesMut) -> Option<()> {
        let next = self.next;
        while next != 0 && !self.lanes.iter().any(|(lane, _)| *lane == next) {
            if self.lanes.len() >= LANES_MAX {
                return None;
            }
            let opened = timeout(STALL_WAIT, self.opened.recv()).await;
            self.lanes.push(opened.ok()??);
        }
        let lane = (self.lanes.iter_mut()).find(|(lane, _)| *lane == next && next != 0);
        let (recv, mut head) = (lane.map_or(main, |(_, recv)| recv), [0; 3]);
        recv.read_exact(&mut head).await.ok()?;
        let len = usize::from(u16::from_le_bytes([head[0], head[1]]));
        self.next = Some(head[2]).filter(|it| len > 0 && usize::from(*it) < LANES_MAX)?;
        to.reserve(len);
        let mut room = to.limit(len);
        while room.has_remaining_mut() {
            recv.read_buf(&mut room).await.ok().filter(|it| *it > 0)?;
        }
        Some(())
    }
}
