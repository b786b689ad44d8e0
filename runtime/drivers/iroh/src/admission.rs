//! Which connections are taken, and which are refused before a session knows their peer. Each
//! refusal is counted by its reason, and in the log. Later ones are logged where a session tells
//! its roster of them (`runtime/core/host/src/refusals.rs`).

use crate::admin::ADMIN_ALPN;
use crate::codes::CODE_ALPN;
use crate::links::{LINKS_MAX, Source, UNAUTHENTICATED_MAX, UNPROVED_MAX};
use crate::shared::{Counts, Shared, code};
use iroh::endpoint::{Incoming, IncomingAddr};
use messages::wire::cache::CACHE_ALPN;
use messages::wire::files::FILES_ALPN;
use messages::wire::stage::STAGE_ALPN;
use messages::{Micros, Mono};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

impl Shared {
    /// Takes a connection, asks its sender to prove its address first, or refuses it.
    pub(crate) fn take_connection(self: &Arc<Self>, incoming: Incoming) {
        let mut links = self.links();
        let unauthenticated = links.unauthenticated();
        let source = match incoming.remote_addr() {
            IncomingAddr::Ip(addr) => Source::of(addr.ip()),
            IncomingAddr::Relay { .. } => Source::Relay,
            // No other transport leads to this endpoint.
            IncomingAddr::Custom(_) | _ => return incoming.refuse(),
        };
        let alike = links.unauthenticated_from(source);
        let crowded = unauthenticated >= UNAUTHENTICATED_MAX || alike >= source.most();
        let suspect = unauthenticated >= UNPROVED_MAX || alike >= source.most_unproved();
        if !crowded && suspect && !incoming.remote_addr_validated() {
            // The sender must prove that it receives packets at its address before it costs more.
            drop(incoming.retry());
            return;
        }
        if crowded || links.links.len() + links.handshakes.len() >= LINKS_MAX {
            self.counts().no_room.add_one();
            return incoming.refuse();
        }
        links.handshakes.push(source);
        drop(links);
        self.spawn(Arc::clone(self).shake_hands(incoming, source));
    }

    async fn shake_hands(self: Arc<Self>, incoming: Incoming, source: Source) {
        let server = bulk_alpn(&incoming).and_then(|alpn| self.server_for_bulk(alpn));
        let accepting = match server {
            Some(server) => incoming.accept_with(server),
            None => incoming.accept(),
        };
        let accepted = async { accepting.ok()?.await.ok() };
        let conn = timeout(HANDSHAKE_WAIT, accepted).await.ok().flatten();
        let mut links = self.links();
        if let Some(at) = links.handshakes.iter().position(|from| *from == source) {
            links.handshakes.swap_remove(at);
        }
        match conn {
            Some(conn) if conn.remote_id().as_bytes() == &self.me.0 => {
                conn.close(code::OVER, b"this node does not speak with itself");
            }
            Some(conn) if conn.alpn() == CODE_ALPN => {
                self.spawn(Arc::clone(&self).answer_code(conn));
            }
            Some(conn) if conn.alpn() == ADMIN_ALPN => {
                self.spawn(Arc::clone(&self).answer_console(conn));
            }
            Some(conn) if conn.alpn() == FILES_ALPN => {
                self.spawn(Arc::clone(&self).give_files(conn));
            }
            Some(conn) if conn.alpn() == CACHE_ALPN => {
                self.spawn(Arc::clone(&self).give_caches(conn));
            }
            Some(conn) if conn.alpn() == STAGE_ALPN => {
                self.spawn(Arc::clone(&self).host_stage(conn));
            }
            Some(conn) => drop(self.add_link(&mut links, conn, Some(source))),
            None => self.counts().handshakes.add_one(),
        }
    }

    /// Closes connections on which no session has admitted the peer in time.
    pub(crate) fn expire_unauthenticated(&self) {
        let (links, now) = (self.links(), self.port.now().mono);
        let over = |since: Mono, wait: Micros| now.since(since) >= wait;
        for (id, link) in &links.links {
            let silent = link.sessions.is_empty() && over(link.since, FIRST_STREAM_WAIT);
            let late = over(link.since, ADMISSION_WAIT) && !links.is_admitted(*id);
            if silent || late {
                self.counts().unauthenticated.add_one();
                // The task that takes its streams cleans up after it.
                link.conn
                    .close(code::UNAUTHENTICATED, b"nobody was admitted in time");
            }
        }
    }
}

/// The protocol that the first packet of a connection asks for, if it carries bulk data.
fn bulk_alpn(incoming: &Incoming) -> Option<&'static [u8]> {
    let alpns = incoming.decrypt().and_then(|packet| packet.alpns());
    let first = alpns.and_then(|mut alpns| alpns.next()?.ok())?;
    [FILES_ALPN, CACHE_ALPN, STAGE_ALPN]
        .into_iter()
        .find(|alpn| first == *alpn)
}

/// The rejections that the log has, and when it may have more.
#[derive(Debug)]
pub(crate) struct RejectionLog {
    told: [u64; REASONS],
    next: Mono,
}

impl RejectionLog {
    /// A log that has all rejections so far.
    pub(crate) fn of(counts: &Counts) -> Self {
        Self {
            told: reasons(counts).map(|(count, _)| count),
            next: Mono::default(),
        }
    }

    /// A line on what was refused since the last one, if it is time for one.
    pub(crate) fn line(&mut self, now: Mono, counts: &Counts) -> Option<String> {
        let all = reasons(counts);
        let new = all.iter().zip(self.told);
        let new = new.filter(|((count, _), told)| count > told);
        let new: Vec<String> = new
            .map(|((count, why), told)| format!("{} {why}", count - told))
            .collect();
        if now < self.next || new.is_empty() {
            return None;
        }
        self.told = all.map(|(count, _)| count);
        self.next = now + EVERY;
        Some(format!("connections were refused: {}", new.join(", ")))
    }
}

fn reasons(counts: &Counts) -> [(u64, &'static str); REASONS] {
    [
        (counts.no_room.get(), "for lack of room"),
        (counts.handshakes.get(), "whose handshake failed"),
        (counts.prefaces.get(), "that named no network"),
        (counts.tags.get(), "for a network that is not here"),
        (counts.early_streams.get(), "with too many streams"),
        (counts.unauthenticated.get(), "without a member"),
        (counts.jobs.get(), "for jobs or actors of no member"),
        (
            counts.unread_jobs.get(),
            "for jobs that did not arrive whole",
        ),
    ]
}

/// Two and a half times the longest round trip over which a session can be held.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(5);
/// An unauthenticated peer's first stream with its preface; both take one round trip.
const FIRST_STREAM_WAIT: Micros = Micros::from_secs(6);
/// The first stream, a session's handshake of 5 s, and the start of both sessions.
const ADMISSION_WAIT: Micros = Micros::from_secs(12);
const REASONS: usize = 8;
/// Anybody who reaches this node can cause rejections, so they have one line an hour.
const EVERY: Micros = Micros::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_have_a_line_an_hour_with_their_reasons() {
        let counts = Counts::default();
        counts.tags.add_one();
        let mut log = RejectionLog::of(&counts);
        assert_eq!(log.line(Mono(1), &counts), None, "it is in an earlier log");
        counts.no_room.add_one();
        counts.no_room.add_one();
        counts.tags.add_one();
        let line = log.line(Mono(1), &counts).unwrap();
        let both = "2 for lack of room, 1 for a network that is not here";
        assert_eq!(line, format!("connections were refused: {both}"));
        counts.handshakes.add_one();
        assert_eq!(log.line(Mono(2), &counts), None);
        let line = log.line(Mono(1) + EVERY, &counts).unwrap();
        assert_eq!(line, "connections were refused: 1 whose handshake failed");
        assert_eq!(log.line(Mono(1) + EVERY + EVERY, &counts), None);
    }
}
