//! Ends the membership of a person, or of one computer.

mod plan;

use crate::error::Error;
use crate::names::{composed, is_start_of_id};
use crate::network::Network;
use crate::node::Node;
use crate::operations;
use crate::outcome::Outcome;
use crate::renewal::change_members;
use crate::tickets::ticket_rows;
use messages::ports::control::TicketRow;
use messages::roster::Offer;
use messages::steward::{Renewal, Renewed};
use messages::{Holder, MemberFact, Name, NodeId, Rank, TicketKey};
pub use plan::Obstacle;
use plan::{Membership, RemovalPlan, Whom};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

operations! { node, asked;
    /// End a membership. Those who stay get new tickets first.
    #[derive(Default)]
    task "remove" Remove {
        /// Without one: the network that this computer has joined, or else its own.
        network: Option<String>,
        /// A person, or one computer.
        name: String,
        /// Whether all whom they invited stay. If they have guests, this or `keep` is needed.
        keep_guests: Option<bool>,
        /// The guests who stay.
        #[serde(default)]
        keep: Vec<String>,
    } -> Removal, Owner => remove(node, &asked);
    /// Read whom this computer can remove, by network.
    task "removable" ListRemovable {} -> BTreeMap<String, Removable>, Owner => removable(node);
}

/// A computer that was invited by the one who is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guest {
    /// Its id.
    pub node: NodeId,
    /// Its name.
    pub name: String,
}

/// A removal that is in force. Computers are given by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    /// The network's name.
    #[serde(rename = "_network")]
    #[schemars(skip)]
    pub network: String,
    /// Who is out. Nobody, if the invitation was not used yet.
    pub removed: Vec<String>,
    /// Who has a new ticket, or a code for one.
    pub stayed: Vec<String>,
    /// Those of them who were away.
    pub codes: Vec<Rejoin>,
}

impl Removal {
    /// Enters the result of a member's renewal. Returns a warning if it has failed.
    fn note(&mut self, name: String, renewed: Renewed) -> Option<String> {
        match renewed {
            Renewed::Taken => self.stayed.push(name),
            Renewed::Away(code) => {
                self.stayed.push(name.clone());
                self.codes.push(Rejoin { name, code });
            }
            Renewed::Failed(why) => {
                return Some(format!(
                    "The membership of {name} could not be renewed, so they need a new invitation. \
                     {why}"
                ));
            }
        }
        None
    }
}

/// How a computer that was away stays a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rejoin {
    /// The computer.
    pub name: String,
    /// What it joins with.
    pub code: String,
}

/// Whom this computer can remove from one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Removable {
    /// By their ids.
    pub computers: Vec<String>,
    /// By their names in lower case. Those who were only invited are among them.
    pub persons: Vec<Name>,
}

/// Whom this computer can remove, by the id of each network.
pub(crate) fn removable(node: &Node) -> Result<Outcome<BTreeMap<String, Removable>>, Error> {
    let mut all = BTreeMap::new();
    for (id, _) in node.snapshot()?.snapshot.members() {
        // A computer that may not invite has no list, and removes nobody.
        let Ok(issued) = ticket_rows(node, Some(id)) else {
            continue;
        };
        let network = node.network(id)?;
        let (known, others) = (membership(&network, &issued), network.others());
        let can = |whom: &Whom| RemovalPlan::new(&known, whom, &[]).is_ok();
        let computers = others.iter().filter(|it| can(&Whom::Computer(it.node)));
        let invited = issued.iter().filter(|it| !it.revoked);
        let invited = invited.map(|it| Name::new(&it.name).folded());
        let persons = others.iter().map(|it| it.person.folded()).chain(invited);
        let mut persons = Vec::from_iter(BTreeSet::from_iter(persons));
        persons.retain(|name| !name.is_empty() && can(&Whom::Person(name.clone())));
        let computers = computers.map(|it| it.node.to_string()).collect();
        all.insert(id.to_string(), Removable { computers, persons });
    }
    Ok(Outcome::new(all))
}

/// Removes a person or a computer. Those who stay get new tickets first.
pub(crate) fn remove(node: &Node, asked: &Remove) -> Result<Outcome<Removal>, Error> {
    let network = node.meant_network(asked.network.as_deref())?;
    // A computer that may not invite has no list. The plan then says who can remove.
    let issued = match network.me.rank >= Rank::Controller {
        true => ticket_rows(node, Some(network.id))?,
        false => Vec::new(),
    };
    let persons = network.others().iter().map(|it| it.person.clone());
    let invited = issued.iter().filter(|it| !it.revoked);
    let persons = persons.chain(invited.map(|it| Name::new(&it.name)));
    let whom = whom(&network, &asked.name, &Vec::from_iter(persons))?;
    let refuse = |why| Error::MayNotRemove {
        name: asked.name.clone(),
        why,
    };
    let known = membership(&network, &issued);
    let plan = |kept: &[&MemberFact]| RemovalPlan::new(&known, &whom, kept).map_err(refuse);
    let all = plan(&[])?;
    check_kept(&network, &all, asked)?;
    let stays = |guest: &&MemberFact| {
        let is_kept = |text: &String| means(&network, text, guest);
        asked.keep_guests == Some(true) || asked.keep.iter().any(is_kept)
    };
    let fewer = plan(&Vec::from_iter(all.guests.iter().copied().filter(stays)))?;
    // A kept guest keeps its earlier links, unless one who must go depends on them.
    let is_obeyed = (all.guests.iter()).all(|it| stays(it) || fewer.guests.contains(it));
    let mut plan = if is_obeyed { fewer } else { all };
    let (kept, going): (Vec<_>, Vec<_>) = plan.guests.iter().copied().partition(stays);
    let earlier = plan.end_earlier_links(&known, &going).map_err(refuse)?;
    let staying = [plan.siblings.clone(), kept.clone(), earlier.staying].concat();
    let renewal = |it: &&MemberFact| match kept.contains(it) || plan.is_guest(it) {
        true => Renewal::of(it, Offer::Replacement(it.node)),
        false => Renewal::of(it, Offer::Continuation(it.node)),
    };
    let renewals = Vec::from_iter(staying.iter().map(renewal));
    let mut tickets = Vec::from_iter(plan.tickets.iter().copied());
    // Nobody invites by a ticket that a member has made.
    let may_invite = |key: &&TicketKey| !issued.iter().any(|it| it.ticket == **key && !it.controls);
    tickets.extend(
        plan.hosts
            .iter()
            .filter(may_invite)
            .map(|it| it.of_guests()),
    );
    tickets.extend(key_of_person(&network, &whom)?);
    // An owner who misses this removal may give them replacements, also under another name.
    let (gone, random) = (plan.removed.iter().chain(&going), crate::random()?);
    tickets.extend(gone.map(|it| Holder::from(it.node).key(random)));
    let report = change_members(node, network.id, &renewals, &tickets)?;
    let name = |member: &&MemberFact| network.names.node(member.node);
    let removed = plan.removed.iter().chain(&going).map(name);
    let mut removal = Removal {
        network: network.name(),
        removed: removed.collect(),
        ..Removal::default()
    };
    let mut warnings = Vec::from_iter(earlier.returning.iter().map(name).map(|name| {
        format!(
            "{name} also has an earlier invitation from somebody else, and may return with it. \
             Only an owner or that person can revoke it."
        )
    }));
    for (name, renewed) in staying.iter().map(name).zip(report.renewals) {
        warnings.extend(removal.note(name, renewed));
    }
    Ok(Outcome::new(removal)
        .unsaved(report.is_unsaved)
        .warn(warnings))
}

fn membership<'a>(network: &'a Network, issued: &'a [TicketRow]) -> Membership<'a> {
    Membership {
        me: &network.me,
        others: network.others(),
        issued,
        revoked: network.fact.revoked.iter().map(|it| it.0).collect(),
    }
}

/// The name of a person means all of their computers, and anything else one computer.
fn whom(network: &Network, text: &str, persons: &[Name]) -> Result<Whom, Error> {
    let lower = composed(text.trim()).to_lowercase();
    let mut persons = persons.iter().map(Name::folded);
    match persons.find(|it| **it == *lower && !it.is_empty()) {
        Some(person) => Ok(Whom::Person(person)),
        None => computer(network, text).map(Whom::Computer),
    }
}

/// The start of a name is not enough: it may be the whole name of somebody who is not listed, or is
/// out already.
fn computer(network: &Network, text: &str) -> Result<NodeId, Error> {
    let (meant, lower) = (
        network.computer(text)?,
        composed(text.trim()).to_lowercase(),
    );
    let name = network.names.node(meant.node);
    let whole = [&*name, &*meant.computer].map(str::to_lowercase);
    match whole.contains(&lower) || is_start_of_id(&lower, &meant.node) {
        true => Ok(meant.node),
        false => Err(Error::PartialName(name)),
    }
}

/// What an owner revokes to end the invitations that others have made for a person.
fn key_of_person(network: &Network, whom: &Whom) -> Result<Option<TicketKey>, Error> {
    let Whom::Person(person) = whom else {
        return Ok(None);
    };
    let me = &network.me;
    let key = TicketKey::of_person(person, whom.stays(me), crate::random()?);
    Ok(me.rank.is_owner().then_some(key))
}

fn means(network: &Network, text: &str, guest: &MemberFact) -> bool {
    *guest.person.folded() == composed(text).to_lowercase()
        || computer(network, text).is_ok_and(|it| it == guest.node)
}

/// Checks that the user has said which guests stay, and has named each beyond doubt.
fn check_kept(network: &Network, plan: &RemovalPlan<'_>, asked: &Remove) -> Result<(), Error> {
    let guests = &plan.guests;
    for text in asked.keep.iter().cloned() {
        let meant = Vec::from_iter(guests.iter().filter(|it| means(network, &text, it)));
        let tickets = BTreeSet::from_iter(meant.iter().map(|it| it.basis.own));
        match tickets.len() {
            0 => return Err(Error::UnknownGuest(text)),
            1 => {}
            // The member who is removed can invite itself under the name of a guest.
            _ => {
                let fitting = meant.iter().map(|it| network.names.node(it.node));
                let fitting = fitting.collect();
                return Err(Error::AmbiguousGuest { text, fitting });
            }
        }
    }
    if guests.is_empty() || asked.keep_guests.is_some() || !asked.keep.is_empty() {
        return Ok(());
    }
    let guest = |member: &&MemberFact| Guest {
        node: member.node,
        name: network.names.node(member.node),
    };
    Err(Error::GuestsUndecided(guests.iter().map(guest).collect()))
}
