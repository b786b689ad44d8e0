//! Whom a limit for a name gives an account of their own.

use crate::node::Node;
use crate::tickets::ticket_rows;
use messages::lending::{Account, Invitees};
use messages::ports::control::TicketRow;
use messages::{List, MemberFact, Name, NetworkId, TicketKey};

/// The invitees that get the account, and a warning if others of their name do not.
pub(crate) type Chosen = (Option<Invitees>, Option<String>);

/// Chooses among the members of one network, or of all. `earlier` have the account already.
pub(crate) fn invitees_named(
    node: &Node,
    name: &Name,
    only: Option<NetworkId>,
    earlier: Option<&Invitees>,
) -> Chosen {
    let (mut named, mut tickets) = (Vec::new(), Vec::new());
    let status = node.snapshot().ok();
    let networks = status.iter().flat_map(|it| it.snapshot.members());
    for (network, fact) in networks.filter(|it| only.is_none_or(|only| only == it.0)) {
        named.extend(fact.members.iter().filter(|it| it.person.folded() == *name));
        tickets.extend(ticket_rows(node, Some(network)).unwrap_or_default());
    }
    let is_open = |row: &&TicketRow| {
        let is_used = named.iter().any(|it| it.basis.depends_on(row.ticket));
        !row.revoked && !is_used && Name::new(&row.name).folded() == *name
    };
    let open = tickets.iter().find(is_open).map(|it| it.ticket);
    choose(name, &named, open, earlier)
}

/// Anybody who may invite can choose a name, so it must stand for one invitation.
fn choose(
    name: &Name,
    named: &[&MemberFact],
    open_ticket: Option<TicketKey>,
    earlier: Option<&Invitees>,
) -> Chosen {
    let is_invitee = |it: &&MemberFact| it.account.folded() != *name;
    let has_account = |it: &&MemberFact| earlier.is_some_and(|all| all.includes(it));
    let (mut chosen, mut others): (Vec<_>, Vec<_>) = named.iter().copied().partition(has_account);
    let invitation = |it: &MemberFact| it.basis.invitation();
    let is_one = |it: &&MemberFact| is_invitee(it) && invitation(it) == invitation(named[0]);
    if chosen.is_empty() && open_ticket.is_none() && named.iter().all(is_one) {
        std::mem::swap(&mut chosen, &mut others);
    }
    let invitees = chosen.first().map(|first| Invitees {
        invitation: invitation(first),
        computers: List::truncated(chosen.iter().map(|it| it.node)),
    });
    let warning = others.into_iter().find(is_invitee).map(|other| {
        let host = Account::Person(other.account.clone()).name();
        format!(
            "There are several invitations for {name}. Somebody whom a member invited under that \
             name has this limit, but counts against that of {host} too. An invitation from an \
             owner gives them their own."
        )
    });
    // The account is kept for the person whom this computer has invited.
    let awaited = open_ticket.map(|ticket| Invitees {
        invitation: Some(ticket),
        computers: List::new(),
    });
    (invitees.or_else(|| earlier.cloned()).or(awaited), warning)
}
