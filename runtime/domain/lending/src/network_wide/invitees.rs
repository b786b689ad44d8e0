//! Whose account a member's invitee uses. The member chose the name, so it grants nothing: only a
//! limit that was set for that very membership gives it an account, which its own invitees share.

use super::{Network, NetworkWide};
use crate::{Account, Lending, Used};
use messages::lending::Invitees;
use messages::{DailyLimit, MemberFact, Name, NetworkId, NodeId, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Bounds the walk from an invitee up to the member whom an owner invited.
const HOSTS_MAX: usize = 64;

/// A network's members, and who invited whom.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Hosts {
    members: BTreeMap<NodeId, MemberFact>,
    by_ticket: BTreeMap<TicketKey, NodeId>,
}

impl Hosts {
    /// A member, the one who invited it, and so on.
    fn chain(&self, node: NodeId) -> impl Iterator<Item = &MemberFact> {
        let host_of = |guest: &&MemberFact| {
            let [first, last] = match guest.basis.by_owner {
                Some(ticket) if guest.basis.own != Some(ticket) => [ticket; 2],
                Some(_) | None => guest.basis.origin?.hosts(),
            };
            (self.members).get(self.by_ticket.range(first..=last).next()?.1)
        };
        std::iter::successors(self.members.get(&node), host_of).take(HOSTS_MAX)
    }
}

impl Network {
    /// The account that a limit has given to a member, or to the nearest of its hosts.
    pub(super) fn own_account(
        &self,
        node: NodeId,
        local: &BTreeMap<Name, Invitees>,
    ) -> Option<Name> {
        self.hosts.chain(node).find_map(|member| {
            let name = member.person.folded();
            let shared = self.latest(&name).map(|it| &it.invitees);
            let mut all = local.get(&name).into_iter().chain(shared);
            let is_named = all.any(|all| all.iter().any(|it| member.continues(it)));
            is_named.then_some(name)
        })
    }
}

impl NetworkWide {
    /// Takes a network's members.
    pub fn set_hosts(&mut self, id: NetworkId, members: &[MemberFact]) {
        let ticket = |it: &MemberFact| Some((it.basis.own?, it.node));
        self.networks.entry(id).or_default().hosts = Hosts {
            members: members.iter().map(|it| (it.node, it.clone())).collect(),
            by_ticket: members.iter().filter_map(ticket).collect(),
        };
    }

    /// Takes the invitees that this computer's own limits were set for.
    pub fn set_invitees(&mut self, invitees: &BTreeMap<Name, Invitees>) {
        self.invitees.clone_from(invitees);
    }
}

impl Lending {
    /// Replaces the account of a member's job, if a limit has given it another.
    pub fn assign(&self, account: &mut Account, network: NetworkId, member: NodeId) {
        let NetworkWide {
            networks, invitees, ..
        } = &self.network_wide;
        let own = (networks.get(&network)).and_then(|it| it.own_account(member, invitees));
        if let (Account::Person(name), Some(own)) = (account, own) {
            *name = own;
        }
    }

    /// Holds an invitee on its host's account to the limit of its name too, such as one that was
    /// set before it joined. Only this computer's usage is known by name.
    pub fn check_name(
        &mut self,
        now: Wall,
        account: &Account,
        (network, member): (NetworkId, NodeId),
    ) -> Result<(), DailyLimit> {
        let Some(network) = self.network_wide.networks.get(&network) else {
            return Ok(());
        };
        let name_of = |node| Some(network.hosts.members.get(&node)?.person.folded());
        let Some(name) = name_of(member).filter(|it| *it != account.name()) else {
            return Ok(());
        };
        let shared = network.latest(&name).and_then(|it| it.limit);
        let limits = [self.rules.persons.get(&name).copied(), shared];
        if limits == [None; 2] {
            return Ok(());
        }
        let mut used = Used {
            requests: self.ledger.waiting(account),
            ..Used::default()
        };
        let rows = self.ledger.by_computer(account);
        (rows.filter(|it| name_of(it.0).as_ref() == Some(&name))).for_each(|it| used.add(it.1));
        let person = Account::Person(name);
        (limits.into_iter().flatten()).try_for_each(|it| self.check_against(now, &person, it, used))
    }
}
