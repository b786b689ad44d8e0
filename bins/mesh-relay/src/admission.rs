//! Admits nodes to the relay server, disconnects them, and stores the state of the
//! [gate](crate::gate).

use crate::community::{Community, NotAdmitted};
use crate::gate::{Gate, Networks, NotServed, Read};
use crate::home::Home;
use iroh_base::EndpointId;
use iroh_relay::server::{Access, AccessControl, ClientRequest, ConnectionId, RelayService};
use messages::{Joined, Meeting, NodeId, Pass, SecondPort, Wall};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::SystemTime;

/// The access control of the relay server.
#[derive(Debug)]
pub(crate) struct Admission {
    gate: Mutex<Gate>,
    /// Whether the disk lacks the latest state: each pass tries to write it.
    behind: AtomicBool,
    writing: Mutex<()>,
    home: Home,
    /// The server whose connections this may end.
    pub(crate) service: OnceLock<RelayService>,
    /// The relay names it to nodes that ask for it.
    pub(crate) second_port: OnceLock<SecondPort>,
    /// Its members' nodes are admitted.
    pub(crate) community: OnceLock<Community>,
}

impl Admission {
    pub(crate) fn new(home: Home, secret: [u8; 16], networks: Networks) -> Self {
        Self {
            gate: Mutex::new(Gate::new(secret, networks)),
            behind: AtomicBool::new(false),
            writing: Mutex::new(()),
            home,
            service: OnceLock::new(),
            second_port: OnceLock::new(),
            community: OnceLock::new(),
        }
    }

    pub(crate) fn gate(&self) -> MutexGuard<'_, Gate> {
        self.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a pass, and decides on the node that shows it.
    fn judge(&self, node: NodeId, pass: Option<&Pass>) -> Result<(), NotServed> {
        let mut gate = self.gate();
        let read = pass.map(|pass| gate.read(pass, now()));
        let Read {
            changed,
            cut,
            denied,
        } = read.unwrap_or_default();
        if changed {
            tracing::info!(cut = cut.len(), "learned of a new network or revocation");
            self.behind.store(true, Ordering::Release);
        }
        let verdict = gate.enter(node, now());
        drop(gate);
        self.cut(cut);
        let denied = denied.into_iter().find(|(of, _)| *of == node);
        verdict.map_err(|why| match denied {
            Some((_, fault)) if why == NotServed::NoMember => fault,
            Some(_) | None => why,
        })
    }

    /// Writes the state if the disk lacks it. One write runs at a time, each with the latest state.
    fn write(&self) -> anyhow::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.behind.swap(false, Ordering::AcqRel) {
            let networks = self.gate().networks.clone();
            self.home.write(&networks).inspect_err(|why| {
                self.behind.store(true, Ordering::Release);
                tracing::error!("{why:#}");
            })?;
        }
        Ok(())
    }

    fn cut(&self, nodes: Vec<NodeId>) {
        let Some(service) = self.service.get() else {
            return;
        };
        for node in nodes {
            if let Ok(id) = EndpointId::from_bytes(&node.0) {
                service.clients().disconnect(id, None);
            }
        }
    }

    /// Ends the connections of nodes that must not be served any more, and logs whom the gate
    /// refused.
    pub(crate) fn sweep(&self) {
        let mut gate = self.gate();
        let (over, refusals) = (gate.expire(now()), gate.refusals(now()));
        drop(gate);
        self.cut(over);
        if let Some(line) = refusals {
            tracing::info!("{line}");
        }
    }
}

impl AccessControl for Admission {
    async fn on_connect(&self, request: &ClientRequest) -> Access {
        let node = NodeId(*request.endpoint_id().as_bytes());
        let shown = request.auth_token();
        if shown.as_deref() == Some(SecondPort::QUESTION) {
            let port = self.second_port.get().map(SecondPort::to_string);
            return denied(port.unwrap_or_else(|| "it has no second port".to_owned()));
        }
        if let Some(who) = shown.as_deref().filter(|text| Community::is_asked(text)) {
            let community = self.community.get().ok_or(NotAdmitted::NoCommunity);
            // The list of members is on the disk.
            let welcome = tokio::task::block_in_place(|| community?.admit(node, who, now()));
            let is_revoked = |by: &Joined| self.gate().has_revoked(&by.grant.grant);
            return denied(match welcome {
                Ok(welcome) if welcome.credential.by_owner().is_some_and(is_revoked) => {
                    NotAdmitted::NoMember.to_string()
                }
                Ok(welcome) => welcome.to_string(),
                Err(why) => why.to_string(),
            });
        }
        if let Some(question) = shown.as_deref().and_then(Meeting::parse) {
            return match self.gate().meet(node, question, now()) {
                Ok(None) => Access::Allow,
                Ok(Some(answer)) => denied(answer),
                Err(why) => denied(why.to_string()),
            };
        }
        let pass = shown.as_deref().and_then(Pass::parse);
        let verdict = self.judge(node, pass.as_ref());
        // A write to the disk may take a while.
        let durable = tokio::task::block_in_place(|| self.write());
        let Err(mut refused) = verdict else {
            return Access::Allow;
        };
        if shown.is_some() && pass.is_none() {
            refused = NotServed::OtherVersion;
        }
        let is_for_others = pass.is_some_and(|pass| pass.members.iter().all(|(of, _)| *of != node));
        denied(match durable {
            // A pass for another node is shown with a temporary id, which is never admitted.
            Ok(()) if is_for_others => Pass::read_at(now()),
            Err(_) if is_for_others => "the relay cannot write to its disk".to_owned(),
            Ok(()) | Err(_) => {
                let why = refused.to_string();
                self.gate().refused(node, refused);
                why
            }
        })
    }

    fn on_disconnect(&self, endpoint: EndpointId, _: ConnectionId) {
        self.gate().leave(NodeId(*endpoint.as_bytes()));
    }
}

fn denied(why: String) -> Access {
    Access::Deny { reason: Some(why) }
}

#[expect(clippy::disallowed_methods, reason = "binaries read the clock")]
pub(crate) fn now() -> Wall {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let micros = since.unwrap_or_default().as_micros();
    Wall(u64::try_from(micros).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::tests::{SECRET, member, node, owner, pass};
    use crate::home::tests::Place;
    use messages::List;
    use messages::wire::Deny;

    #[test]
    fn a_fault_of_one_ticket_is_the_reason_only_if_the_node_has_no_valid_one() {
        let place = Place::new("reason");
        let home = Home::open(&place.0).unwrap();
        let relay = Admission::new(home, SECRET, Networks::default());
        let first = pass(Some(SECRET), owner(1));
        relay.judge(node(1), Some(&first)).unwrap();
        let expired = || member(1, 100, 2, Some(Wall(2_000)));
        let why = relay.judge(node(2), Some(&pass(None, expired())));
        assert_eq!(why, Err(NotServed::Denied(Deny::Expired)));
        let both = Pass {
            members: List::truncated(
                [expired(), member(1, 101, 2, None)].map(|it| (it.0, it.1.into())),
            ),
            ..Pass::default()
        };
        // A node has a few connections at most.
        let why = (0..10).find_map(|_| relay.judge(node(2), Some(&both)).err());
        assert_eq!(why, Some(NotServed::ConnectedTooOften));
    }
}
