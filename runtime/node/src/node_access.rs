//! What the management port needs of the node: whom peers are connected to, as far as they let this
//! node look in, and what the node's user has it do.

use crate::presence::Presence;
use driver_control::{ClientError, ProtocolError, Request, Response, ask, ask_at};
use driver_http::{Links, NoAnswer, NodeAccess, links_of};
use host::Clock;
use host::Locked;
use messages::{Micros, Mono, NodeId, Wall};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use tokio::task::JoinSet;

/// An answer holds for this long: a page that shows connections is as late as that.
const FRESH: Micros = Micros::from_secs(2);
/// The longest pause before a peer that shows nothing to this node is asked again: its owner may
/// allow it.
const REFUSED: Micros = Micros::from_secs(60);
/// Peers that are asked at once. The control socket has room for consoles besides.
const ASKED_MAX: usize = 4;

/// Asks peers while somebody looks.
#[derive(Debug)]
pub(crate) struct LocalAccess {
    home: PathBuf,
    clock: Clock,
    program: Option<PathBuf>,
    presence: Arc<Presence>,
    state: Mutex<State>,
    /// What starts an engine's process, which reads documents too.
    engine_command: Vec<String>,
}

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

impl LocalAccess {
    pub(crate) fn new(
        home: PathBuf,
        clock: Clock,
        program: Option<PathBuf>,
        presence: Arc<Presence>,
        engine_command: Vec<String>,
    ) -> Self {
        Self {
            engine_command,
            program,
            presence,
            home,
            clock,
            state: Mutex::default(),
        }
    }
}

impl NodeAccess for LocalAccess {
    fn program(&self) -> Option<Command> {
        let mut command = Command::new(self.program.as_ref()?);
        command.arg("--home").arg(&self.home).arg("--json");
        // `CREATE_NO_WINDOW`.
        #[cfg(windows)]
        std::os::windows::process::CommandExt::creation_flags(&mut command, 0x0800_0000);
        Some(command)
    }

    fn document(&self, file: &[u8], most: usize) -> Result<(String, Vec<String>), String> {
        driver_llama::read_document(&self.engine_command, file, most)
    }

    fn addresses(&self) -> Vec<IpAddr> {
        driver_iroh::local_addresses()
            .into_iter()
            .map(IpAddr::from)
            .collect()
    }

    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        self.presence.last_seen()
    }

    fn ask(&self, request: &Request) -> Result<Response, NoAnswer> {
        ask(&self.home, request).or_else(|error| match error {
            // It was not sent.
            ClientError::Protocol(ProtocolError::TooLong(_)) => {
                Ok(Response::Refused(error.to_string()))
            }
            ClientError::NotRunning(_) => Err(NoAnswer::Closed),
            ClientError::Io { .. } | ClientError::Protocol(_) => Err(NoAnswer::Lost),
        })
    }

    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)> {
        let now = self.clock.now().mono;
        let mut state = self.state.locked();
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
            let home = self.home.clone();
            asked.spawn_blocking(move || {
                let answer = ask_at(&home, Some(peer), &Request::Status);
                let Ok(Response::Status(_, snapshot)) = answer else {
                    return (peer, None);
                };
                (peer, Some(links_of(&snapshot)))
            });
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
