//! Single computers of a member. All of them share the member's ticket, so the removal of one gives
//! the member another ticket, and the other computers get that.

use super::{Members, npub};
use anyhow::{Context, Result, ensure};
use messages::NodeId;
use messages::observer::Snapshot;
use node::operations::{Inspect, Renew};
use nostr::key::PublicKey;
use std::time::Duration;

/// Removed computers of one member: each has cost a ticket.
const REMOVED_MAX: usize = 32;
/// The time in which a connected computer takes a ticket. Others ask for theirs when they are back.
const RENEWAL: Duration = Duration::from_secs(1);
const NO_MEMBER: &str = "this key does not belong to a member";

impl Members {
    /// Ends the membership of one computer, which `text` names. Returns what became of each.
    pub(crate) fn remove_computer(&self, key: PublicKey, text: &str) -> Result<Vec<String>> {
        let _lock = self.lock()?;
        let mut members = self.read()?;
        let member = members.iter_mut().find(|it| it.key == key && !it.leaves);
        let member = member.context(NO_MEMBER)?;
        let snapshot = self.look()?;
        let (network, known) = snapshot.members().next().context("the relay starts")?;
        let name = npub(&key);
        let old = self.tickets_that(|row| !row.revoked && *row.name == *name)?;
        let its = known
            .members
            .iter()
            .filter(|it| old.iter().any(|row| it.basis.depends_on(row.ticket)));
        let its: Vec<NodeId> = its.map(|it| it.node).collect();
        let node = snapshot.names().find_node(text, its.iter().copied());
        let node = node.map_err(|_| {
            anyhow::anyhow!("{text} names no single computer of this member: see `members status`")
        })?;
        ensure!(
            member.removed.len() < REMOVED_MAX,
            "too many computers of this member were removed: remove the member, and add it again"
        );
        let ticket = self.new_ticket(key)?;
        member.removed.retain(|it| *it != node.to_string());
        member.removed.push(node.to_string());
        member.ticket.clone_from(&ticket);
        let removed = member.removed.clone();
        self.write(&members)?;
        let renew = |peer: &NodeId| {
            let (peer, ticket) = (*peer, ticket.clone());
            self.order(Renew {
                network,
                peer,
                ticket,
            })
            .is_ok()
        };
        let mut staying = its;
        staying.retain(|it| !removed.contains(&it.to_string()));
        if staying.iter().copied().filter(renew).count() > 0 {
            std::thread::sleep(RENEWAL);
        }
        old.iter().try_for_each(|row| self.revoke(row.ticket))?;
        let (names, after) = (snapshot.names(), self.look()?);
        let members = after.members().flat_map(|(_, fact)| &fact.members);
        let renewed: Vec<NodeId> = members.map(|it| it.node).collect();
        let waiting = staying.iter().filter(|it| !renewed.contains(it)).map(|it| {
            let name = names.node(*it);
            format!("{name} has no new ticket yet. It asks for one when it runs.")
        });
        Ok([format!("removed {node}")]
            .into_iter()
            .chain(waiting)
            .collect())
    }

    fn look(&self) -> Result<Snapshot> {
        Ok(self.order(Inspect {})?.snapshot)
    }

    /// Lets a removed computer in again, by its id or the beginning of that.
    pub(crate) fn add_computer(&self, key: PublicKey, text: &str) -> Result<()> {
        let _lock = self.lock()?;
        let mut members = self.read()?;
        let member = members.iter_mut().find(|it| it.key == key && !it.leaves);
        let removed = &mut member.context(NO_MEMBER)?.removed;
        let (before, text) = (removed.len(), text.trim().to_lowercase());
        removed.retain(|it| !it.starts_with(&text));
        ensure!(
            removed.len() + 1 == before,
            "{text} names no single removed computer of this member: see `members status`"
        );
        self.write(&members)
    }
}
