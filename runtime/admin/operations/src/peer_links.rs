//! Whom peers are connected to, as far as they let this node look in. The page draws that.

use crate::{Inspect, Node};
use driver_api::{Links, links_of};
use host::Locked;
use messages::{Micros, Mono, NodeId};
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::task::JoinSet;

/// An answer holds for this long: a page that shows connections is as late as that.
const FRESH: Micros = Micros::from_secs(2);
/// The longest pause before a peer that shows nothing to this node is asked again: its owner may
/// allow it.
const REFUSED: Micros = Micros::from_secs(60);
/// Peers that are asked at once.
const ASKED_MAX: usize = 4;

/// Asks peers while somebody looks.
#[derive(Debug, Default)]
pub struct PeerLinks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    known: BTreeMap<NodeId, Known>,
    /// One task for each peer that has not answered yet.
    asked: JoinSet<(NodeId, Option<Links>)>,
}

#[derive(Debug, Default)]
struct Known {
    links: Links,
    /// When the peer is asked again; nothing while it is asked.
    again: Option<Mono>,
    /// How long it was left alone after its last answer.
    pause: Micros,
}

impl Known {
    /// The peer has answered. It may have no time for one question, so its links are forgotten with
    /// the second that it does not answer.
    fn take(&mut self, now: Mono, links: Option<Links>) {
        let is_second = self.pause > FRESH;
        match links {
            Some(links) => (self.links, self.pause) = (links, FRESH),
            None => {
                self.pause = self.pause.max(FRESH).doubled(1, REFUSED);
                if is_second {
                    self.links.clear();
                }
            }
        }
        self.again = Some(now + self.pause);
    }
}

fn ask(node: &Node, peer: NodeId) -> Option<Links> {
    let status = node.run_at(Some(peer), Inspect {}).ok()?;
    Some(links_of(&status.value.snapshot))
}

impl PeerLinks {
    /// What is known of these peers now. Those whose answers are old are asked again.
    pub fn of(&self, peers: &[NodeId], now: Mono, node: &Node) -> Vec<(NodeId, Links)> {
        let mut state = self.0.locked();
        let State { known, asked } = &mut *state;
        while let Some(answer) = asked.try_join_next() {
            if let Ok((peer, links)) = answer {
                known.entry(peer).or_default().take(now, links);
            }
        }
        known.retain(|peer, _| peers.contains(peer));
        let mut due: Vec<(Option<Mono>, NodeId)> = peers
            .iter()
            .filter_map(|peer| match known.get(peer) {
                None => Some((None, *peer)),
                Some(known) => Some((Some(known.again.filter(|at| *at <= now)?), *peer)),
            })
            .collect();
        due.sort_unstable();
        for (_, peer) in due.into_iter().take(ASKED_MAX.saturating_sub(asked.len())) {
            known.entry(peer).or_default().again = None;
            let node = node.clone();
            asked.spawn_blocking(move || (peer, ask(&node, peer)));
        }
        let known = known.iter().filter(|(_, known)| !known.links.is_empty());
        known
            .map(|(peer, known)| (*peer, known.links.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{FRESH, Known, Links, REFUSED};
    use messages::ports::transport::PathKind;
    use messages::{Micros, Mono, NodeId};

    #[test]
    fn a_peer_that_does_not_answer_is_asked_less_and_its_links_outlast_one_failure() {
        let links = Links::from([(NodeId([1; 32]), PathKind::Direct)]);
        let mut known = Known::default();
        known.take(Mono(0), Some(links.clone()));
        assert_eq!((&known.links, known.again), (&links, Some(Mono(0) + FRESH)));
        known.take(Mono(0), None);
        assert_eq!((&known.links, known.pause), (&links, Micros::from_secs(4)));
        known.take(Mono(0), None);
        assert!(known.links.is_empty());
        for _ in 0..9 {
            known.take(Mono(0), None);
        }
        assert_eq!(known.again, Some(Mono(0) + REFUSED));
        known.take(Mono(0), Some(links));
        assert_eq!(known.pause, FRESH);
    }
}
