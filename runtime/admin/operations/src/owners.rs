//! Who owns a network: adding a co-owner, and handing a network over.

use crate::renewal::change_members;
use crate::{Error, Network, Node, Rejoin, composed, operations};
use messages::roster::Offer;
use messages::steward::{Renewal, Renewed};
use messages::{Message, NetworkId, Rank, catalog_publisher};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A node that has just started has met its members by then.
const MEETING: Duration = Duration::from_secs(5);
/// A record is published after a quarter of a second, written, and then sent.
const DEPARTURE: Duration = Duration::from_secs(1);

operations! { node, asked;
    /// Give a connected member a network's key. Without `is_sure` it only says what that means.
    json "co_owner" AddCoOwner { network: Option<String>, name: String, is_sure: bool } -> CoOwner,
        Local => add(node, &asked);
    /// From an owner's node: store a network's key. The node keeps only the key of a network that
    /// it has joined. It passes no machine, and so no recording has it.
    binary "take_key" TakeKey { key: Secret } -> (), Member => take_key(node, &asked.key);
    /// Make the members of an owned network controllers, unless another owner stays, and announce
    /// that this one leaves.
    json "hand_over" HandOver { network: NetworkId } -> Handover, Local
        => hand_over(node, asked.network);
}

/// A secret key, redacted in debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret([u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

/// A new co-owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CoOwner {
    /// The computer's id.
    pub co_owner: String,
    /// Its name.
    #[serde(rename = "_name")]
    pub name: String,
    /// The network's name.
    #[serde(rename = "_network")]
    pub network: String,
}

/// What has become of a network's members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Handover {
    /// In sentences.
    pub lines: Vec<String>,
    /// The invitations of those who were away.
    pub codes: Vec<Rejoin>,
}

fn add(node: &Node, asked: &AddCoOwner) -> Result<CoOwner, Error> {
    let network = node.meant_network(asked.network.as_deref())?;
    let (member, title) = (network.computer(&asked.name)?, network.name());
    let (name, refuse) = (network.names.node(member.node), |why| {
        Err(Error::Refused(why))
    });
    // A computer chooses its own name, and may call itself as another person.
    let whole = [&*name, &*member.person, &member.node.to_string()].map(str::to_lowercase);
    if !network.me.rank.is_owner() {
        return refuse(format!("Only an owner of {title} can add a co-owner."));
    } else if !whole.contains(&composed(asked.name.trim()).to_lowercase()) {
        return refuse(format!(
            "This cannot be undone, so enter the full name if you mean {name}."
        ));
    } else if !network.has_key() {
        return refuse(format!(
            "{title} was created by an earlier release and cannot have co-owners: it uses this \
             computer's own key, which must not be shared. Run `mesh-node leave` to start a \
             network that can."
        ));
    } else if !asked.is_sure {
        return refuse(format!(
            "{name} would get the key to {title}, and could then invite and remove anyone. This \
             cannot be undone: the only way to remove a co-owner is to start a new network. Add \
             `--yes` to continue."
        ));
    } else if !member.is_here {
        return Err(Error::NotConnected(name));
    }
    let key = node.parts()?.networks.config.keys.secret_of(network.id);
    let lacks = || Error::refused("This computer does not have the network's key.");
    let key = Secret(key.ok_or_else(lacks)?);
    let given = node.run_at(Some(member.node), TakeKey { key });
    given.map_err(|why| Error::Refused(format!("{name}: {why}")))?;
    node.log(format_args!("makes {} a co-owner", member.node.short()));
    let renewal = Renewal {
        // A co-owner's membership has no end.
        expires: None,
        ..Renewal::of(member, Offer::CoOwner)
    };
    let renew = || change_members(node, network.id, &[renewal], &[]);
    if !member.rank.is_owner() && renew()?.renewals != [Renewed::Taken] {
        return refuse(format!(
            "{name} has the key, but has not received its new invitation yet. Run this command \
             again."
        ));
    }
    Ok(CoOwner {
        co_owner: member.node.to_string(),
        name,
        network: title,
    })
}

fn take_key(node: &Node, key: &Secret) -> Result<(), Error> {
    let config = &node.parts()?.networks.config;
    let taken = (config.keys).take(&node.home, &key.0, &config.database.memberships()?);
    taken.map_err(Error::refused)?;
    node.log("gives this computer a network's key");
    Ok(())
}

fn hand_over(node: &Node, id: NetworkId) -> Result<Handover, Error> {
    let uptime = Duration::from_micros(node.snapshot()?.snapshot.uptime.0);
    node.wait(MEETING.saturating_sub(uptime), |_, snapshot| {
        let (_, fact) = snapshot.networks().find(|(of, _)| *of == id)?;
        (fact.members > 1 && fact.active + 1 >= fact.members).then_some(())
    })?;
    let (network, mut all) = (node.network(id)?, Handover::default());
    let has_owner = network.others().iter().any(|it| it.rank.is_owner());
    let plain = (network.others().iter()).filter(|it| it.rank < Rank::Controller && !has_owner);
    let renewals = Vec::from_iter(plain.map(|member| Renewal::of(member, Offer::Controller)));
    let report = (!renewals.is_empty()).then(|| change_members(node, id, &renewals, &[]));
    for (renewal, renewed) in
        (renewals.iter()).zip(report.transpose()?.unwrap_or_default().renewals)
    {
        let name = network.names.node(renewal.node);
        all.lines.push(match renewed {
            Renewed::Taken => format!("{name} is now a controller."),
            Renewed::Away(code) => {
                let rejoin = Rejoin { name, code };
                all.codes.push(rejoin.clone());
                rejoin.to_become_controller()
            }
            Renewed::Failed(why) => format!("{name} remains an ordinary member: {why}"),
        });
    }
    let name = network.name();
    all.lines.push(match has_owner {
        true => format!("{name}: {}", network.after_leaving()),
        false => format!(
            "{name} continues without an owner, so nobody can remove controllers or change relays."
        ),
    });
    // Nobody can remove an owner, so members list one until it says that it has left.
    let depart = Message::Publisher(id, catalog_publisher::Input::Depart);
    node.actors()?.port()?.tell(depart);
    std::thread::sleep(DEPARTURE);
    Ok(all)
}

impl Rejoin {
    /// What its member must do after a handover.
    #[must_use]
    pub fn to_become_controller(&self) -> String {
        let Self { name, code } = self;
        format!("To become a controller, {name} must run: mesh-node join {code}")
    }
}

impl Network {
    /// Whether it has a key of its own: then its founder has a ticket too.
    const fn has_key(&self) -> bool {
        self.me.basis.own.is_some()
    }

    /// What becomes of it without this computer.
    #[must_use]
    pub fn after_leaving(&self) -> String {
        let owners = self.others().iter().filter(|it| it.rank.is_owner());
        let owners: Vec<String> = owners.map(|it| self.names.node(it.node)).collect();
        if self.others().is_empty() {
            return "It has no other members.".to_owned();
        } else if !owners.is_empty() {
            return format!("It continues, owned by {}.", owners.join(" and "));
        }
        let advice = " To avoid that, first add a co-owner with `mesh-node co-owner NAME`.";
        format!(
            "Its members become controllers, who can invite. Without an owner, nobody can remove \
             controllers or change relays.{}",
            if self.has_key() { advice } else { "" }
        )
    }
}
