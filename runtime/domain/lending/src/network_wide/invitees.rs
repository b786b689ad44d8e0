//! Whose account a member's invitee uses. The member chose the name, so it grants nothing: only a
//! limit that was set for that very membership gives it an account, which its own invitees share.

use super::{Network, NetworkWide};
use crate::{Account, Lending, Used};
use messages::lending::Invitees;
use messages::{DailyLimit, MemberFact, Name, NetworkId, NodeId, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the walk from an invitee up to the member whom an owner invited.
const HOSTS_MAX: usize = 64;

/// A network's members, and who invited whom.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Hosts {
    members: BTreeMap<NodeId, MemberFact>,
    by_ticket: BTreeMap<TicketKey, NodeId>,
    accounts: BTreeSet<Name>,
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
            let is_named = all.any(|it| it.includes(member));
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
            accounts: members.iter().map(|it| it.account.folded()).collect(),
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

    /// A member's name if that has a limit, and whether somebody has the account of that name.
    fn limited_name(&self, (network, member): (NetworkId, NodeId)) -> Option<(Name, bool)> {
        let all = &self.network_wide;
        let network = all.networks.get(&network)?;
        let name = network.hosts.members.get(&member)?.person.folded();
        let shared = network.latest(&name);
        let has_limit =
            shared.is_some_and(|it| it.limit.is_some()) || self.rules.persons.contains_key(&name);
        let is_claimed = network.hosts.accounts.contains(&name)
            || all.invitees.contains_key(&name)
            || shared.is_some_and(|it| it.invitees.invitation.is_some());
        has_limit.then_some((name, is_claimed))
    }

    /// Holds an invitee on its host's account to the limits of its name too. A resumed answer has
    /// passed the network's already. `waiting` has the sender of each request on that account which
    /// is not counted yet.
    pub fn check_name(
        &mut self,
        now: Wall,
        account: &Account,
        sender: (NetworkId, NodeId),
        waiting: impl Iterator<Item = NodeId>,
        is_resumed: bool,
    ) -> Result<(), DailyLimit> {
        let network = self.network_wide.networks.get(&sender.0);
        let name = (self.limited_name(sender)).filter(|it| it.0 != account.name());
        let Some(((name, is_claimed), network)) = name.zip(network) else {
            return Ok(());
        };
        let mut here = Used::default();
        let has_name =
            |node| (network.hosts.members.get(&node)).is_some_and(|it| it.person.folded() == name);
        let rows = self.ledger.by_computer(account);
        (rows.filter(|it| has_name(it.0))).for_each(|it| here.add(it.1));
        let waiting = waiting.filter(|it| has_name(*it)).count() as u64;
        let shared = network.latest(&name).and_then(|it| it.limit);
        let everywhere = match is_claimed {
            true => here,
            false => network.total(&name, self.ledger.day()),
        };
        let limits = [
            (self.rules.persons.get(&name).copied(), here),
            (shared.filter(|_| !is_resumed), everywhere),
        ];
        let person = Account::Person(name);
        limits.into_iter().try_for_each(|(limit, mut used)| {
            used.requests = used.requests.saturating_add(waiting);
            self.check_against(now, &person, limit.unwrap_or_default(), used)
        })
    }

    /// Counts its use under that name in the whole network, unless that is somebody's account.
    pub fn count_name(&mut self, sender: (NetworkId, NodeId), used: Used) {
        if let Some((name, false)) = self.limited_name(sender) {
            (self.network_wide).count(sender.0, name, self.ledger.day(), used);
        }
    }
}
