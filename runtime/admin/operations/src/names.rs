//! The names that users give to computers, persons and networks.

use crate::error::Error;
use crate::node::Node;
use crate::outcome::{Done, Outcome};
use crate::running::done;
use crate::{NodeStatus, operations};
use icu_normalizer::ComposingNormalizerBorrowed;
use management::Called;
use messages::roster::{AdminRequest, Choice};
use messages::{Name, NetworkId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const UNTIL_STOP: &str =
    "The name will last only until mesh-node stops, because this program does not save names.";

operations! { node, asked;
    /// Rename this computer.
    task "name_computer" NameComputer { name: String } -> Named, Owner
        => rename(node, NameKey::Computer, &asked.name);
    /// Rename this computer's user.
    task "name_person" NamePerson { name: String } -> Named, Owner
        => rename(node, NameKey::Person, &asked.name);
    /// Rename a network.
    task "name_network" NameNetwork { network: String, name: String } -> Done, Owner => {
        node.ensure_one_network(&asked.network)?;
        rename_network(node, node.network_id(&asked.network)?, &asked.name)
    };
    /// Give the running node these names. An empty one stands for the host name, or for no person.
    binary "apply_names" ApplyNames { computer: Name, person: Name } -> (), Owner
        => apply(node, asked);
}

/// One of a node's two names. It is written as its key in `config.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NameKey {
    /// The computer's.
    #[serde(rename = "name")]
    Computer,
    /// Its user's.
    #[serde(rename = "person")]
    Person,
}

/// A new name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Named {
    /// Which.
    pub key: NameKey,
    /// The name.
    pub value: Name,
    /// Otherwise it holds from the node's next start on.
    #[serde(rename = "_is_in_force")]
    #[schemars(skip)]
    pub is_in_force: bool,
}

/// Renames this computer or its user.
pub(crate) fn rename(node: &Node, key: NameKey, name: &str) -> Result<Outcome<Named>, Error> {
    let value = name_of(name)?;
    let Called { computer, person } = match (&node.config, key) {
        (Some(config), _) => config.set_name(key, &value)?,
        (None, NameKey::Computer) => Called {
            computer: value.clone(),
            ..called(node)?
        },
        (None, NameKey::Person) => Called {
            person: value.clone(),
            ..called(node)?
        },
    };
    let is_in_force = match node.run(ApplyNames { computer, person }) {
        Err(error) if node.config.is_none() => return Err(error),
        told => told.is_ok(),
    };
    let named = Named {
        key,
        value,
        is_in_force,
    };
    Ok(Outcome::new(named).warn(node.config.is_none().then(|| UNTIL_STOP.to_owned())))
}

fn apply(node: &Node, ApplyNames { computer, person }: ApplyNames) -> Result<(), Error> {
    let parts = node.parts()?;
    parts.networks.rename(Called { computer, person });
    let all = parts.networks.seeds()?.into_iter().map(&parts.actors_of);
    Ok(node.actors()?.replace(all.map(|[.., roster]| roster))?)
}

/// The names that the running node has in its own network.
fn called(node: &Node) -> Result<Called, Error> {
    let NodeStatus { about, snapshot } = node.snapshot()?;
    let own = snapshot.networks().find(|(_, it)| it.owner == about.node);
    let me = node.network(own.ok_or(Error::NoNetwork)?.0)?.me;
    Ok(Called {
        computer: me.computer,
        person: me.person,
    })
}

/// Renames a network, for all its members.
pub(crate) fn rename_network(
    node: &Node,
    network: NetworkId,
    name: &str,
) -> Result<Outcome<Done>, Error> {
    let request = AdminRequest::Choose(Choice::Name(name_of(name)?));
    done(node.ask_roster(Some(network), request)?)?;
    Ok(Outcome::done())
}

/// A name that a user gives to something.
pub fn name_of(text: &str) -> Result<Name, Error> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let text = composed(&words.join(" "));
    let name = Name::new(&text);
    if *name != *text || name.is_empty() {
        return Err(Error::InvalidName(text));
    }
    Ok(name)
}

/// Some systems write an accent behind its letter.
#[must_use]
pub fn composed(text: &str) -> String {
    let composer = ComposingNormalizerBorrowed::new_nfc();
    composer.normalize(text).into_owned()
}

/// Whether a text in lower case begins an id, and is too long to do so by chance.
pub(crate) fn is_start_of_id(text: &str, id: &impl ToString) -> bool {
    text.len() >= 4 && id.to_string().starts_with(text)
}

#[cfg(test)]
mod tests {
    use super::name_of;

    #[test]
    fn a_name_is_taken_in_either_form_of_its_accents_or_refused_with_the_rule() {
        assert_eq!(&*name_of(" Zoe\u{308}  M. ").unwrap(), "Zoë M.");
        for wrong in ["", "a/b", "<b>", &"x".repeat(49)] {
            let why = name_of(wrong).unwrap_err().to_string();
            assert!(why.contains("Use only letters"), "{why}");
        }
    }
}
