//! Failure detection, based on one ping per second and on recently received frames.
//!
//! In an idle session only the side with the smaller node id pings. A ping's number is repeated
//! until it is answered, so a higher number acknowledges the last pong. One ping and one pong per
//! second thus prove to both sides that both directions work.
//!
//! Sleep is detected when the wall clock advances while the monotonic clock stands still. Monotonic
//! timeouts miss a sleep, but the peer may have dropped the connection minutes ago. So a waking
//! node pings immediately and waits for the reply to that ping: frames received before the sleep
//! prove nothing. A forward jump of the wall clock looks the same; it costs one ping and excludes
//! the peer from routing for one round trip.

use kernel::Deadline;
use messages::{Micros, Mono, Now};
use serde::{Deserialize, Serialize};

/// Tracks whether traffic is getting through in both directions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Liveness {
    heard: Mono,
    answered: Mono,
    /// The numbers of the last ping sent and the last pong received.
    ping: u64,
    pong: u64,
    /// The number of the peer's last ping, and when it was first answered.
    asked: Option<(u64, Mono)>,
    ping_at: Mono,
    /// When traffic in either direction went stale.
    stale: Option<Mono>,
    silence: Option<Silence>,
    /// Set when a local job starts at the peer, and kept until the peer has no such jobs and is not
    /// silent. A request leaving a suspected provider does not show whether that provider is alive.
    pings_fast: bool,
    /// The wall clock's offset from the monotonic clock, in microseconds.
    ahead: Option<u64>,
    /// The number and deadline of the ping that probes the peer after a sleep.
    wake_probe: Option<(u64, Mono)>,
    receipt: Receipt,
}

/// Whether the peer has received this node's own record, which carries its name. Frames arrive in
/// order, so the pong for a later ping confirms it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Receipt {
    #[default]
    Unsent,
    /// A pong with at least this number confirms receipt.
    Awaited(u64),
    Confirmed,
}

/// A period with no frames received since a ping.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Silence {
    /// When the first unanswered ping was sent.
    since: Mono,
    /// Whether requests and the router have been warned.
    warned: bool,
}

/// The work due at an active session's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tick {
    /// The peer has timed out.
    Lost,
    /// Whether to warn the requests running at the peer of its silence, and whether to ping.
    Alive { warn: bool, ping: bool },
}

impl Liveness {
    /// Resets the state when the session becomes active.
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

    /// Records that this node's own record was sent. Only the first one needs a receipt.
    pub(crate) const fn await_receipt(&mut self) {
        if matches!(self.receipt, Receipt::Unsent) {
            self.receipt = Receipt::Awaited(self.ping + 1);
        }
    }

    /// Whether to ping for the receipt now. Any ping in flight must be answered first.
    pub(crate) fn is_receipt_ping_due(&self) -> bool {
        self.pong == self.ping && self.receipt == Receipt::Awaited(self.ping + 1)
    }

    /// Whether the peer has received this node's own record.
    pub(crate) const fn is_introduced(&self) -> bool {
        matches!(self.receipt, Receipt::Confirmed)
    }

    pub(crate) const fn heard(&mut self, now: Mono) {
        self.heard = now;
        self.silence = None;
    }

    /// Whether traffic has recently got through in both directions.
    pub(crate) const fn is_fresh(&self) -> bool {
        self.stale.is_none()
    }

    /// Whether the peer is still silent after requests and the router were warned.
    pub(crate) const fn has_warned(&self) -> bool {
        matches!(self.silence, Some(Silence { warned: true, .. }))
    }

    /// Switches to fast pings when a local job starts at the peer, to detect failure quickly.
    pub(crate) fn ping_fast(&mut self, now: Mono) {
        self.pings_fast = true;
        self.ping_at = self.ping_at.min(now);
    }

    /// Whether to show the peer as silent: a ping went unanswered for a full interval, or a request
    /// was warned. The router waits slightly longer.
    pub(crate) fn seems_silent(&self, now: Mono) -> bool {
        let is_long = |silence: Silence| silence.warned || now >= silence.since + PING;
        self.silence.is_some_and(is_long)
    }

    /// Accepts a Pong only for an unanswered ping.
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

    /// Handles a ping from a peer with the smaller node id. A higher number acknowledges the last
    /// pong, so this side can postpone its own ping.
    pub(crate) fn asked(&mut self, now: Mono, number: u64) {
        match self.asked {
            Some((before, _)) if number == before => return,
            Some((before, since)) if number > before => {
                self.answered = self.answered.max(since);
                if !self.pings_fast && self.wake_probe.is_none() {
                    self.ping_at = self.ping_at.max(now + PING_DEFERRAL);
                }
            }
            Some(_) | None => {}
        }
        self.asked = Some((number, now));
    }

    fn fresh_until(&self) -> Mono {
        (self.heard + FRESH).min(self.answered + PONG_TIMEOUT)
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

    /// Whether this computer has slept since the last call.
    pub(crate) fn has_slept(&mut self, now: Now) -> bool {
        let ahead = now.wall.0.saturating_sub(now.mono.0);
        let before = self.ahead.replace(ahead).unwrap_or(ahead);
        ahead.saturating_sub(before) >= SLEEP_MIN.0
    }

    /// Records a ping and returns its number. `has_jobs`: local jobs are running at the peer.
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

    /// Like [`Self::ping`], but only a reply to this ping counts.
    pub(crate) fn probe(&mut self, now: Mono, has_jobs: bool) -> u64 {
        self.pong = self.ping;
        let number = self.ping(now, has_jobs);
        self.wake_probe = Some((number, now + PROBE_TIMEOUT));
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

    /// When to warn the requests running at the peer of its silence.
    fn warn_at(&self) -> Option<Mono> {
        let silence = self.silence.filter(|it| self.pings_fast && !it.warned);
        silence.map(|silence| silence.since + QUIET)
    }
}

/// The ping interval of an active session.
const PING: Micros = Micros::from_secs(1);
/// How long a received ping postpones this side's own: the ping interval plus a quarter.
const PING_DEFERRAL: Micros = Micros::from_millis(1_250);
/// The ping interval while local jobs are running at the peer.
const PING_IN_USE: Micros = Micros::from_millis(200);
/// Jobs look for another provider once a ping is unanswered for this long. Including the ping
/// interval, a client waits well under a second. A false alarm is cheap, because a long prompt
/// returns to its provider if that recovers.
const QUIET: Micros = Micros::from_millis(450);
/// Routing to the peer stops after this much silence: two and a half ping intervals.
const FRESH: Micros = Micros::from_millis(2_500);
/// Routing to the peer stops after this long without a Pong, since inbound frames do not prove that
/// outbound ones arrive. Exceeds [`FRESH`] by one lost and retried round trip.
const PONG_TIMEOUT: Micros = Micros::from_millis(3_500);
/// The session ends after being stale for this long. The transport times out much earlier.
const SILENT: Micros = Micros::from_secs(15);
/// The smallest wall clock jump treated as sleep. A peer times out after ten seconds, and the
/// session reads its clocks every second. Disciplined clocks drift far less.
const SLEEP_MIN: Micros = Micros::from_secs(5);
/// The timeout for the probe after a sleep: several round trips on the slowest path, but under five
/// seconds including a redial.
const PROBE_TIMEOUT: Micros = Micros::from_secs(2);
