//! Logs rejected and lost peers on both ends, with the reason. The roster decides admission
//! (`actors/roster/src/gate.rs`), and a session rejects a faulty handshake
//! (`actors/peer_session/src/links.rs`).

use kernel::Effect;
use messages::peer_session::Ended;
use messages::wire::Deny;
use messages::{Message, Micros, Mono, NodeId, roster};
use platform::Locked;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Mutex;
use tracing::{info, warn};

/// Deduplicates refusal log lines, because any peer can trigger refusals at any rate.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<RefusalState>);

#[derive(Debug, Default)]
struct RefusalState {
    since: Mono,
    refusals: Vec<(NodeId, Ended)>,
    /// Peers with a session. Only these can be reported as lost.
    active: BTreeSet<NodeId>,
}

impl Refusals {
    /// Logs a line when a session reports to its roster that either side denied admission or the
    /// peer is gone.
    pub(crate) fn follow(&self, now: impl FnOnce() -> Mono, effect: &Effect) {
        if let Some((peer, text, why)) = self.line(now, effect) {
            let is_lost = matches!(
                effect,
                Effect::Tell(Message::Roster(
                    _,
                    roster::Input::Ended {
                        why: Ended::LinkLost(_),
                        ..
                    }
                ))
            );
            if is_lost {
                warn!(peer = %peer.short(), %why, "{text}");
            } else {
                info!(peer = %peer.short(), %why, "{text}");
            }
        }
    }

    fn line(
        &self,
        now: impl FnOnce() -> Mono,
        effect: &Effect,
    ) -> Option<(NodeId, &'static str, String)> {
        if let Effect::Tell(Message::Roster(_, roster::Input::Active { peer })) = effect {
            let mut known = self.0.locked();
            if known.active.len() < PEERS_MAX {
                known.active.insert(*peer);
            }
        }
        let Effect::Tell(Message::Roster(_, roster::Input::Ended { peer, why, .. })) = effect
        else {
            return None;
        };
        let was_active = self.0.locked().active.remove(peer);
        let (text, reason): (_, &dyn fmt::Display) = match why {
            // Not an error: one side has enough neighbours.
            Ended::DeniedHere(Deny::Enough) | Ended::DeniedByPeer(Deny::Enough) => return None,
            Ended::DeniedHere(why) => ("a peer is not admitted", why),
            Ended::DeniedByPeer(why) => ("a peer does not admit this node", why),
            Ended::LinkLost(why) if was_active => ("a peer is lost", why),
            Ended::Left if was_active => ("a peer has left", &"it was stopped"),
            Ended::LinkLost(_) | Ended::Left => return None,
        };
        let is_new = self.is_new(now(), *peer, why);
        is_new.then(|| (*peer, text, reason.to_string()))
    }

    fn is_new(&self, now: Mono, peer: NodeId, why: &Ended) -> bool {
        let mut known = self.0.locked();
        if now.since(known.since) >= DEDUP_WINDOW {
            known.since = now;
            known.refusals.clear();
        }
        let is_known = |(of, reason): &(NodeId, Ended)| (*of, reason) == (peer, why);
        if known.refusals.len() == LINES_MAX || known.refusals.iter().any(is_known) {
            return false;
        }
        known.refusals.push((peer, why.clone()));
        true
    }
}

/// The deduplication window. Refused peers redial every 30 s, and one line per hour is enough.
const DEDUP_WINDOW: Micros = Micros::from_secs(3_600);
/// The maximum number of tracked sessions, well above what a node has.
const PEERS_MAX: usize = 4_096;
/// The maximum lines per window, well above a network's number of distinct peer and reason pairs.
const LINES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::{DEDUP_WINDOW, LINES_MAX, Refusals};
    use kernel::Effect;
    use messages::peer_session::{Ended, LinkLoss};
    use messages::wire::Deny;
    use messages::{Message, Mono, NetworkId, NodeId, roster};

    #[test]
    fn logs_loss_only_for_peers_with_session() {
        let (log, network, peer) = (Refusals::default(), NetworkId([1; 32]), NodeId([2; 32]));
        let tell = |input| Effect::Tell(Message::Roster(network, input));
        let line = |effect: &Effect| log.line(|| Mono(1), effect);
        let end = |why| {
            tell(roster::Input::Ended {
                peer,
                why,
                refused: None,
            })
        };
        let ended = end(Ended::LinkLost(LinkLoss::TimedOut));
        assert_eq!(line(&ended), None);
        assert_eq!(line(&tell(roster::Input::Active { peer })), None);
        let lost = (peer, "a peer is lost", "it stopped responding".to_owned());
        assert_eq!(line(&ended), Some(lost));
        assert_eq!(line(&ended), None);
        assert_eq!(line(&tell(roster::Input::Active { peer })), None);
        let left = line(&end(Ended::Left));
        assert_eq!(left.unwrap().1, "a peer has left");
    }

    #[test]
    fn deduplicates_and_caps_refusals_per_hour() {
        let (log, revoked) = (Refusals::default(), Ended::DeniedHere(Deny::Revoked));
        let peer = |n: usize| {
            let mut id = [0; 32];
            id[..8].copy_from_slice(&n.to_le_bytes());
            NodeId(id)
        };
        assert!(log.is_new(Mono(1), peer(0), &revoked));
        assert!(!log.is_new(Mono(2), peer(0), &revoked));
        assert!(log.is_new(Mono(2), peer(0), &Ended::DeniedByPeer(Deny::Revoked)));
        let new = (1..1_000).filter(|n| log.is_new(Mono(3), peer(*n), &revoked));
        assert_eq!(new.count(), LINES_MAX - 2);
        assert!(log.is_new(Mono(0) + DEDUP_WINDOW, peer(0), &revoked));
    }
}
