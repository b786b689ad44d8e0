//! Path models: latency, loss, duplication, reordering and bandwidth.

use super::PTO_MAX;
use crate::event::NodeIndex;
use kernel::Entropy;
use messages::Micros;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One-way delay of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// The minimum delay.
    pub base: Micros,
    /// The maximum random delay added to each packet.
    pub jitter: Micros,
    /// Tail latency, which affects only a few packets.
    pub tail: Tail,
}

/// The tail latency of a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The share of affected packets, per thousand.
    pub permille: u16,
    /// The maximum extra delay.
    pub extra: Micros,
}

/// A one-way path between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathModel {
    /// The one-way delay.
    pub latency: Latency,
    /// Packet loss per thousand. A lost stream packet arrives one retransmission later.
    pub loss_permille: u16,
    /// Duplicated packets per thousand.
    pub duplicate_permille: u16,
    /// Packets per thousand that are overtaken by later packets on other streams.
    pub reorder_permille: u16,
    /// The bandwidth, or `None` for unlimited.
    pub bytes_per_sec: Option<u64>,
}

impl Latency {
    /// A latency with no tail.
    #[must_use]
    pub const fn new(base: Micros, jitter: Micros) -> Self {
        let (permille, extra) = (0, Micros(0));
        Self {
            base,
            jitter,
            tail: Tail { permille, extra },
        }
    }
}

impl PathModel {
    /// A lossless path with unlimited bandwidth.
    #[must_use]
    pub const fn new(latency: Latency) -> Self {
        Self {
            latency,
            loss_permille: 0,
            duplicate_permille: 0,
            reorder_permille: 0,
            bytes_per_sec: None,
        }
    }

    /// Samples the one-way delay of a packet.
    pub(super) fn delay(&self, entropy: &mut Entropy) -> u64 {
        let Latency { base, jitter, tail } = self.latency;
        let delay = base.0 + entropy.below(jitter.0 + 1);
        match in_thousand(tail.permille, entropy) {
            true => delay + entropy.below(tail.extra.0 + 1),
            false => delay,
        }
    }

    pub(super) fn loses(&self, entropy: &mut Entropy) -> bool {
        in_thousand(self.loss_permille, entropy)
    }

    pub(super) fn doubles(&self, entropy: &mut Entropy) -> bool {
        in_thousand(self.duplicate_permille, entropy)
    }

    /// Samples the extra delay caused by reordering.
    pub(super) fn straggle(&self, entropy: &mut Entropy) -> u64 {
        match in_thousand(self.reorder_permille, entropy) {
            true => entropy.below(4 * (self.latency.base.0 + self.latency.jitter.0) + 1),
            false => 0,
        }
    }

    /// QUIC's probe timeout, with the smoothed RTT and its variance taken from the model.
    pub(super) const fn probe_timeout(&self) -> u64 {
        let rtt = 2 * self.latency.base.0 + self.latency.jitter.0;
        let pto = rtt + 2 * self.latency.jitter.0 + ACK_DELAY_MAX;
        if pto < PTO_MAX { pto } else { PTO_MAX }
    }

    /// Samples the extra delay caused by retransmissions.
    pub(super) fn resends(&self, entropy: &mut Entropy) -> u64 {
        let (mut late, mut pto) = (0, self.probe_timeout());
        for _ in 0..RESENDS_MAX {
            if !self.loses(entropy) {
                break;
            }
            late += pto;
            pto = (2 * pto).min(PTO_MAX);
        }
        late
    }

    /// The transmission time for this many bytes.
    pub(super) fn occupied(&self, bytes: u64) -> u64 {
        self.bytes_per_sec.map_or(0, |rate| {
            (bytes + OVERHEAD_BYTES).saturating_mul(1_000_000) / rate.max(1)
        })
    }
}

fn in_thousand(permille: u16, entropy: &mut Entropy) -> bool {
    // Skip the random draw for a disabled fault: this is the hot path in most worlds.
    permille > 0 && entropy.below(1_000) < u64::from(permille)
}

#[derive(Debug)]
pub(super) struct Paths {
    usual: PathModel,
    special: BTreeMap<(NodeIndex, NodeIndex), PathModel>,
}

impl Paths {
    pub(super) const fn new(usual: PathModel) -> Self {
        let special = BTreeMap::new();
        Self { usual, special }
    }

    pub(super) fn set(&mut self, from: NodeIndex, to: NodeIndex, path: PathModel) {
        self.special.insert((from, to), path);
    }

    pub(super) fn of(&self, from: NodeIndex, to: NodeIndex) -> &PathModel {
        if self.special.is_empty() {
            return &self.usual;
        }
        self.special.get(&(from, to)).unwrap_or(&self.usual)
    }
}

/// QUIC's maximum acknowledgement delay (RFC 9000, 18.2).
const ACK_DELAY_MAX: u64 = 25_000;
/// This many consecutive losses take longer than the idle timeout.
const RESENDS_MAX: u32 = 16;
/// IP, UDP and QUIC headers, plus the authentication tag.
pub(super) const OVERHEAD_BYTES: u64 = 60;
