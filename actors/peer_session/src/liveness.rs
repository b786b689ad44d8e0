//! Whether the peer is alive: a ping each second, and the frames that arrived lately.
//!
//! In an idle session only the side with the smaller node id pings, and the other answers. A ping
//! repeats its number until it is answered, so a greater number tells the answering side that its
//! last answer arrived. Both sides know that both directions work, by one ping and one answer a
//! second.
//!
//! This machine has slept if the wall clock ran on while the monotonic clock stood still.
//! Timeouts of the monotonic clock do not notice a sleep, but the peer may have given the
//! connection up minutes ago. So a node that wakes pings at once, and waits for an answer to that
//! very ping: frames received before the sleep prove nothing. A wall clock that is set ahead looks
//! the same. That costs a ping, and for one round trip no request chooses this peer.

use kernel::Deadline;
use messages::{Micros, Mono, Now};
use serde::{Deserialize, Serialize};

/// When the peer was last heard, and whether the peer hears this node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Liveness {
    heard: Mono,
    answered: Mono,
    /// The last number pinged, and the last one answered.
    ping: u64,
    pong: u64,
    /// The last number that the peer has pinged, and when it was answered first.
    asked: Option<(u64, Mono)>,
    ping_at: Mono,
    /// Since when the peer was not heard, or did not hear this node.
    stale: Option<Mono>,
    silence: Option<Silence>,
    /// Whether a job of this node ran at the peer since the peer last had no ping to answer. A
    /// request that leaves a suspected provider does not settle whether that provider is alive.
    pings_fast: bool,
    /// How far the wall clock is ahead of the monotonic one, in microseconds.
    ahead: Option<u64>,
    /// The ping that shows after a sleep whether the peer is still there, and until when its answer
    /// is awaited.
    wake_probe: Option<(u64, Mono)>,
    receipt: Receipt,
}

/// Whether the peer has read this node's own record, which carries its name. Frames arrive in
/// order, so the answer to a later ping proves it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Receipt {
    #[default]
    Unsent,
    /// The record was sent before any ping with this number.
    Awaited(u64),
    Confirmed,
}

/// Nothing was heard after a ping.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Silence {
    /// When the first such ping was sent.
    since: Mono,
    /// Whether requests and the router were told of the silence.
    warned: bool,
}

/// What is due at a deadline of an active session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tick {
    /// The peer is given up.
    Lost,
    /// Whether to warn the requests at the peer of its silence, and whether to ping.
    Alive { warn: bool, ping: bool },
}

impl Liveness {
    /// The session becomes active.
    pub(crate) const fn begin(&mut self, now: Mono) {
        self.heard = now;
        self.answered = now;
        self.ping_at = now;
        self.asked = None;
        self.stale = None;
        self.wake_probe = None;
        // The record may have been lost with an earlier link.
        if !self.is_introduced() {
            self.receipt = Receipt::Unsent;
        }
    }

    /// This node's own record is sent now. Only the first one needs a receipt.
    pub(crate) const fn await_receipt(&mut self) {
        if matches!(self.receipt, Receipt::Unsent) {
            self.receipt = Receipt::Awaited(self.ping + 1);
        }
    }

    /// Whether to ping for the receipt now. An open ping must be answered first.
    pub(crate) fn is_receipt_ping_due(&self) -> bool {
        self.pong == self.ping && self.receipt == Receipt::Awaited(self.ping + 1)
    }

    /// Whether the peer has read this node's own record.
    pub(crate) const fn is_introduced(&self) -> bool {
        matches!(self.receipt, Receipt::Confirmed)
    }

    pub(crate) const fn heard(&mut self, now: Mono) {
        self.heard = now;
        self.silence = None;
    }

    /// Whether the peer was heard lately, and hears this node.
    pub(crate) const fn is_fresh(&self) -> bool {
        self.stale.is_none()
    }

    /// Whether requests and the router were told that the peer is silent, and it still is.
    pub(crate) const fn has_warned(&self) -> bool {
        matches!(self.silence, Some(Silence { warned: true, .. }))
    }

    /// A job of this node begins at the peer: the peer's silence must be noticed soon.
    pub(crate) fn ping_fast(&mut self, now: Mono) {
        self.pings_fast = true;
        self.ping_at = self.ping_at.min(now);
    }

    /// Whether users see the peer as silent: it left a ping unanswered until the next one, or a
    /// request was told of its silence. The router waits a little longer.
    pub(crate) fn seems_silent(&self, now: Mono) -> bool {
        let is_long = |silence: Silence| silence.warned || now >= silence.since + PING;
        self.silence.is_some_and(is_long)
    }

    /// A Pong counts if it answers a ping that is still unanswered.
    pub(crate) fn pong(&mut self, now: Mono, number: u64) {
        if number > self.pong && number <= self.ping {
            self.pong = number;
            self.answered = now;
            self.wake_probe = self.wake_probe.filter(|(asked, _)| *asked > number);
            if matches!(self.receipt, Receipt::Awaited(first) if first <= number) {
                self.receipt = Receipt::Confirmed;
            }
        }
    }

    /// The peer has the smaller node id; its ping is answered now. A greater number than before
    /// shows that the last answer arrived, and that this side need not ping for a while.
    pub(crate) fn asked(&mut self, now: Mono, number: u64) {
        match self.asked {
            Some((before, _)) if number == before => return,
            Some((before, since)) if number > before => {
                self.answered = self.answered.max(since);
                if !self.pings_fast && self.wake_probe.is_none() {
                    self.ping_at = self.ping_at.max(now + ASKED);
                }
            }
            Some(_) | None => {}
        }
        self.asked = Some((number, now));
    }

    fn fresh_until(&self) -> Mono {
        (self.heard + FRESH).min(self.answered + ANSWERED)
    }

    pub(crate) fn refresh(&mut self, now: Mono) {
        let is_fresh = now < self.fresh_until() && self.wake_probe.is_none();
        kernel::sometimes!(self.is_fresh() && !is_fresh, "session: a peer is silent");
        self.stale = (!is_fresh).then(|| self.stale.unwrap_or(now));
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        let woken = self.wake_probe.map(|(_, until)| until);
        Deadline::earliest([
            Deadline::at(self.ping_at, "ping"),
            match self.stale {
                None => Deadline::at(self.fresh_until(), "the peer is silent"),
                Some(since) => Deadline::at(since + SILENT, "the peer is lost"),
            },
            Deadline::at(woken, "the peer is gone since this machine slept"),
            Deadline::at(self.warn_at(), "the peer is quiet"),
        ])
    }

    /// Whether this machine has slept since the last call.
    pub(crate) fn has_slept(&mut self, now: Now) -> bool {
        let ahead = now.wall.0.saturating_sub(now.mono.0);
        let before = self.ahead.replace(ahead).unwrap_or(ahead);
        ahead.saturating_sub(before) >= ASLEEP.0
    }

    /// The number of a ping that is sent now. `has_jobs`: jobs of this node run at the peer.
    pub(crate) fn ping(&mut self, now: Mono, has_jobs: bool) -> u64 {
        if self.pong == self.ping {
            self.ping += 1;
        }
        self.pings_fast &= has_jobs || self.silence.is_some();
        self.ping_at = now + if self.pings_fast { PING_IN_USE } else { PING };
        self.silence.get_or_insert(Silence {
            since: now,
            warned: false,
        });
        self.ping
    }

    /// Like [`Self::ping`], but the peer must answer this very ping: earlier answers prove nothing.
    pub(crate) fn probe(&mut self, now: Mono, has_jobs: bool) -> u64 {
        self.pong = self.ping;
        let number = self.ping(now, has_jobs);
        self.wake_probe = Some((number, now + AWAKE));
        number
    }

    pub(crate) fn on_deadline(&mut self, now: Mono) -> Tick {
        self.refresh(now);
        let gone = self.wake_probe.is_some_and(|(_, until)| until <= now);
        let lost = self.stale.is_some_and(|since| now >= since + SILENT);
        kernel::sometimes!(gone, "session: a peer is gone since this machine slept");
        kernel::sometimes!(lost, "session: a silent peer is lost");
        if gone || lost {
            return Tick::Lost;
        }
        let warn = self.warn_at().is_some_and(|at| now >= at);
        if warn && let Some(silence) = &mut self.silence {
            kernel::sometimes!(true, "session: requests are warned of silence");
            silence.warned = true;
        }
        let ping = now >= self.ping_at;
        Tick::Alive { warn, ping }
    }

    /// When the requests at the peer are warned of its silence.
    fn warn_at(&self) -> Option<Mono> {
        let silence = self.silence.filter(|it| self.pings_fast && !it.warned);
        silence.map(|silence| silence.since + QUIET)
    }
}

/// Between pings while a session is active.
const PING: Micros = Micros::from_secs(1);
/// How long a side that was pinged does not ping itself: until the peer's next ping is a quarter
/// late.
const ASKED: Micros = Micros::from_millis(1_250);
/// Between pings while jobs of this node run at the peer.
const PING_IN_USE: Micros = Micros::from_millis(200);
/// Silence after a ping after which such jobs look for another provider, if there is one: with the
/// time between pings a client waits well under a second. A false alarm costs little, because a
/// long prompt returns to a provider that is back.
const QUIET: Micros = Micros::from_millis(450);
/// Silence after which nothing is routed to the peer: two pings and a half.
const FRESH: Micros = Micros::from_millis(2_500);
/// Time without a Pong after which nothing is routed to the peer: frames that arrive do not show
/// that this side's frames do. Longer than [`FRESH`] by a round trip that was lost and repeated.
const ANSWERED: Micros = Micros::from_millis(3_500);
/// Time without freshness after which the session ends: the transport has given up long before.
const SILENT: Micros = Micros::from_secs(15);
/// The least that the wall clock gains in a sleep that matters: a peer gives up after ten seconds,
/// and the session reads its clocks each second. Clocks that are disciplined gain far less.
const ASLEEP: Micros = Micros::from_secs(5);
/// How long to wait for the answer after a sleep: several round trips of the slowest path, and less
/// than five seconds together with a new dial.
const AWAKE: Micros = Micros::from_secs(2);
