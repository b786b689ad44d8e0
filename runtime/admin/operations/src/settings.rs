//! The settings of `network set`, which take effect at once. One entry gives a setting's values,
//! its help, its row in the manual, its switch on the page, and how it is read and changed.

use crate::availability::{budget_in, budget_of};
use crate::names::rename_network;
use crate::records::{Choices, ReadChoices, ReadRecords, store};
use crate::rules::{set_at_once, set_local_search, set_proxy_keys, set_rule, set_wake};
use crate::{Done, Error, Node, Outcome, composed, operations};
use messages::gossip_store::{PromptPolicy, Setting as Stored, Settings, Trusted};
use messages::lending::Rules;
use messages::roster::{self, Choice};
use messages::shared_prefill::SharedPrefill;
use messages::{Accepting, Kind, List, Names, NetworkId, NodeId, RelayAccess};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

operations! { node, asked;
    /// Change a setting of `network set`. Without a network, it applies to this computer's own.
    task "set" Set { network: Option<String>, setting: String, value: String } -> Applied,
        if is_switch(&asked.setting) { Owner } else { Local } => {
        let network = asked.network.map(|it| node.network_id(&it)).transpose()?;
        set(node, network, &asked.setting, &asked.value)
    };
    /// Read the settings that the page shows as switches.
    task "switches" ReadSwitches {} -> Switches, Owner => switches(node);
    /// Read the name and the value of each setting that has one to show.
    json "settings" ReadSettings { network: NetworkId } -> Vec<(String, String)>, Owner
        => settings(node, Some(asked.network));
}

/// A setting of a network, or of this computer in all networks.
#[derive(Debug)]
pub struct Setting {
    /// Its name on the command line.
    pub name: &'static str,
    /// The values that it takes, separated by `|`.
    pub values: &'static str,
    /// What it does.
    pub help: &'static str,
    /// The label and the hint of its switch under "Availability" on the page.
    switch: Option<[&'static str; 2]>,
    get: fn(&Scope<'_>) -> Result<Option<String>, Error>,
    set: fn(&Scope<'_>, &str) -> Result<Outcome<Applied>, Error>,
}

/// All of them, in the order of `network show`.
pub const SETTINGS: &[Setting] = &[
    Setting {
        name: "auto-gossip",
        values: "on|off",
        help: "Whether this computer sends and receives prompts, permissions and chats.",
        switch: None,
        get: |it| Ok(word(it.stored()?.auto_gossip)),
        set: |it, value| it.store(Stored::AutoGossip(is_on(value)?)),
    },
    Setting {
        name: "trusted",
        values: "all|none|NODE,…",
        help: "The members whose prompts and permissions apply on this computer.",
        switch: None,
        get: |it| {
            Ok(Some(match it.stored()?.trusted {
                Trusted::All => "all".to_owned(),
                Trusted::Only(nodes) if nodes.is_empty() => "none".to_owned(),
                Trusted::Only(nodes) => {
                    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(",")
                }
            }))
        },
        set: set_trusted,
    },
    Setting {
        name: "prompts",
        values: "newest|own",
        help: "With `own`, this computer's version of a prompt applies, if it has one.",
        switch: None,
        get: |it| {
            let is_own = it.stored()?.prompts == PromptPolicy::Own;
            Ok(Some(if is_own { "own" } else { "newest" }.to_owned()))
        },
        set: |it, value| match value {
            "newest" => it.store(Stored::Prompts(PromptPolicy::Newest)),
            "own" => it.store(Stored::Prompts(PromptPolicy::Own)),
            _ => Err(INVALID),
        },
    },
    Setting {
        name: "accepting",
        values: "available|limited|busy|when-idle",
        help: "Whether members may use this computer. `limited` allows one job at a time on each \
               device. `when-idle` applies to all networks.",
        switch: None,
        get: |it| {
            let when_idle = it.rules()?.when_idle;
            let idle = if when_idle { ", when-idle" } else { "" };
            Ok(Some(format!("{}{idle}", it.stored()?.accepting.name())))
        },
        set: set_accepting,
    },
    Setting {
        name: "when-idle",
        values: "on|off",
        help: "Share this computer only while you are not using it, in all networks.",
        switch: None,
        get: |_| Ok(None),
        set: |it, value| set_when_idle(it, is_on(value)?),
    },
    Setting {
        name: "share-files",
        values: "on|off",
        help: "Whether members may copy this computer's models.",
        switch: None,
        get: |it| Ok(word(it.choices()?.share_files)),
        set: |it, value| it.store(Stored::ShareFiles(is_on(value)?)),
    },
    Setting {
        name: "disk-budget",
        values: "off|SIZE",
        help: "How much disk space this network may use here for the models that it keeps, such as \
               50GiB. It begins off.",
        switch: None,
        get: |it| budget_in(it.node, it.id()?).map(Some),
        set: |it, value| it.store(Stored::DiskBudget(budget_of(it.node, value)?)),
    },
    Setting {
        name: "auto",
        values: "on|off",
        help: "Whether your requests for the model `auto` may go to this network. It begins off in \
               a community, and on elsewhere.",
        switch: None,
        get: |it| Ok(word(it.choices()?.auto)),
        set: |it, value| it.store(Stored::Auto(is_on(value)?)),
    },
    Setting {
        name: "standby",
        values: "on|off",
        help: "Whether an idle member keeps up with your long conversations, so that it can take \
               over at once. It can read them too. It begins off.",
        switch: None,
        get: |it| Ok(word(it.choices()?.standby)),
        set: |it, value| {
            let note = "An idle computer in this network now keeps up with your long \
                        conversations, so it can read them too.";
            let applied = it.store(Stored::Standby(is_on(value)?))?;
            Ok(applied.note(value == "on", note))
        },
    },
    Setting {
        name: "shared-prefill",
        values: "on|own|off",
        help: "Whether idle members help to read your long prompts, which shows them the prompt. \
               It begins at `own`: only this computer and your linked ones.",
        switch: None,
        get: |it| {
            Ok(match it.choices()?.shared_prefill {
                SharedPrefill::Own => Some("own".to_owned()),
                who @ (SharedPrefill::On | SharedPrefill::Off) => word(who == SharedPrefill::On),
            })
        },
        set: |it, value| {
            let who = match value {
                "own" => SharedPrefill::Own,
                _ if is_on(value)? => SharedPrefill::On,
                _ => SharedPrefill::Off,
            };
            let note = "Idle computers in this network now help to read your long prompts, so \
                        they can see them.";
            let applied = it.store(Stored::SharedPrefill(who))?;
            Ok(applied.note(who == SharedPrefill::On, note))
        },
    },
    Setting {
        name: "at-once",
        values: "off|N",
        help: "How many requests of members this computer takes at once, in all networks.",
        switch: None,
        get: |it| {
            let limit = it.rules()?.at_once;
            Ok(limit.map_or_else(|| word(false), |it| Some(it.to_string())))
        },
        set: |it, value| set_at_once(it.node, value).map(applied),
    },
    Setting {
        name: "wake",
        values: "on|off",
        help: "Whether members may wake this computer when they need one of its models.",
        switch: Some([
            "Let members wake this computer",
            "While it sleeps, a request for one of its models wakes it. This needs Wake-on-LAN, \
             and usually a network cable.",
        ]),
        get: |it| Ok(word(it.rules()?.wake)),
        set: |it, value| {
            let note = "Members can now wake this computer for its models. Run `mesh-node doctor` \
                        to check that its network card is set up for that.";
            Ok(applied(set_wake(it.node, is_on(value)?)?).note(value == "on", note))
        },
    },
    Setting {
        name: "proxy-keys",
        values: "on|off",
        help: "Whether requests that a proxy forwards need an API key.",
        switch: None,
        get: |it| Ok(word(it.rules()?.proxy_keys != Some(false))),
        set: |it, value| set_proxy_keys(it.node, is_on(value)?).map(applied),
    },
    Setting {
        name: "entry",
        values: "on|off",
        help: "Whether this computer accepts the API keys that this network's owners make. It can \
               be an entry of one network.",
        switch: None,
        get: |it| Ok(word(it.rules()?.entry == Some(it.id()?))),
        set: set_entry,
    },
    Setting {
        name: "local-search",
        values: "on|off",
        help: "Whether this computer searches the local network for lost members.",
        switch: Some([
            "Look for my computers",
            "Finds members on the local network when addresses change, such as with a new router. \
             Strangers cannot recognise this computer by it.",
        ]),
        get: |it| {
            let choice = it.rules()?.local_search;
            Ok(choice.map_or_else(|| Some("only listens".to_owned()), word))
        },
        set: |it, value| set_local_search(it.node, is_on(value)?).map(applied),
    },
    Setting {
        name: "name",
        values: "NAME",
        help: "The network's name. Only owners can set it.",
        switch: None,
        get: |it| {
            let network = it.node.network(it.id()?).ok();
            Ok(network.map(|it| it.name().to_string()))
        },
        set: |it, value| rename_network(it.node, it.id()?, value).map(applied),
    },
    Setting {
        name: "members-invite",
        values: "on|off",
        help: "Whether members may invite others. Only owners can set it.",
        switch: None,
        get: |it| {
            let network = it.node.network(it.id()?).ok();
            let owned = network.filter(|it| it.me.rank.is_owner());
            Ok(owned.and_then(|it| word(it.fact.members_invite)))
        },
        set: |it, value| it.choose(Choice::MembersInvite(is_on(value)?)),
    },
    Setting {
        name: "relays",
        values: "none|public|URL,…",
        help: "The relays that this computer adds to the network. Only owners can set them.",
        switch: None,
        get: |_| Ok(None),
        set: |it, value| {
            it.choose(Choice::Relays(match value {
                "none" => List::new(),
                "public" => List::truncated(driver_iroh::public_relays()),
                all => {
                    let relays = all
                        .split(',')
                        .map(|it| it.parse().map(|it: RelayAccess| it.relay));
                    let relays = relays.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
                    List::try_from(relays)
                        .map_err(|_| invalid("A network can have at most four relays."))?
                }
            }))
        },
    },
];

/// Whether the page shows it. A phone that may manage can change only those settings.
fn is_switch(name: &str) -> bool {
    SETTINGS
        .iter()
        .any(|it| it.name == name && it.switch.is_some())
}

/// A setting that was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    done: bool,
    /// Consequences that a user may not expect.
    #[serde(rename = "_notes")]
    #[schemars(skip)]
    pub notes: Vec<String>,
}

/// The settings that the page shows as switches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Switches {
    switches: Vec<Switch>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
struct Switch {
    name: &'static str,
    label: &'static str,
    hint: &'static str,
    on: bool,
}

/// Changes a setting. Without a network, it applies to the node's own.
pub(crate) fn set(
    node: &Node,
    network: Option<NetworkId>,
    name: &str,
    value: &str,
) -> Result<Outcome<Applied>, Error> {
    let setting = SETTINGS.iter().find(|it| it.name == name);
    let changed = setting
        .ok_or(INVALID)
        .and_then(|it| (it.set)(&Scope { node, network }, value));
    changed.map_err(|error| {
        if !matches!(&error, Error::InvalidSetting(why) if why.is_empty()) {
            return error;
        }
        let shown = setting.map_or(SETTINGS, std::slice::from_ref).iter();
        let usage = Vec::from_iter(shown.map(|it| format!("{} {}", it.name, it.values)));
        invalid(format!("{name} {value}: use {}", usage.join(", ")))
    })
}

/// The name and the value of each setting that has one to show.
pub(crate) fn settings(
    node: &Node,
    network: Option<NetworkId>,
) -> Result<Vec<(String, String)>, Error> {
    let scope = Scope { node, network };
    let read = |it: &Setting| Ok((it.get)(&scope)?.map(|value| (it.name.to_owned(), value)));
    SETTINGS
        .iter()
        .filter_map(|it| read(it).transpose())
        .collect()
}

pub(crate) fn switches(node: &Node) -> Result<Outcome<Switches>, Error> {
    let network = None;
    let (scope, mut switches) = (Scope { node, network }, Vec::new());
    for Setting {
        name, switch, get, ..
    } in SETTINGS
    {
        if let Some([label, hint]) = *switch {
            switches.push(Switch {
                name,
                label,
                hint,
                on: get(&scope)? == word(true),
            });
        }
    }
    Ok(Outcome::new(Switches { switches }))
}

/// The network to which a setting applies.
#[derive(Debug)]
struct Scope<'a> {
    node: &'a Node,
    network: Option<NetworkId>,
}

impl Scope<'_> {
    fn id(&self) -> Result<NetworkId, Error> {
        self.node.or_own(self.network)
    }

    fn rules(&self) -> Result<Rules, Error> {
        Ok(self.node.rules()?.rules)
    }

    fn stored(&self) -> Result<Settings, Error> {
        let (network, kind) = (self.network, Kind::PROMPT);
        Ok(self.node.get(ReadRecords { network, kind })?.settings)
    }

    fn store(&self, setting: Stored) -> Result<Outcome<Applied>, Error> {
        store(self.node, self.network, vec![setting])?;
        Ok(applied(Outcome::done()))
    }

    fn choose(&self, choice: Choice) -> Result<Outcome<Applied>, Error> {
        self.node
            .ask_roster(self.network, roster::AdminRequest::Choose(choice))?;
        Ok(applied(Outcome::done()))
    }

    fn choices(&self) -> Result<Choices, Error> {
        let network = self.network;
        self.node.get(ReadChoices { network })
    }
}

impl Outcome<Applied> {
    fn note(mut self, applies: bool, note: &str) -> Self {
        self.value.notes.extend(applies.then(|| note.to_owned()));
        self
    }
}

/// [`set`] replaces it with the setting's usage.
const INVALID: Error = Error::InvalidSetting(String::new());

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::InvalidSetting(why.to_string())
}

fn applied(outcome: Outcome<Done>) -> Outcome<Applied> {
    outcome.map(|_| Applied {
        done: true,
        notes: Vec::new(),
    })
}

fn is_on(value: &str) -> Result<bool, Error> {
    let is_valid = matches!(value, "on" | "off");
    is_valid.then_some(value == "on").ok_or(INVALID)
}

fn word(is_on: bool) -> Option<String> {
    Some(if is_on { "on" } else { "off" }.to_owned())
}

fn set_accepting(scope: &Scope<'_>, value: &str) -> Result<Outcome<Applied>, Error> {
    if value == "when-idle" {
        return set_when_idle(scope, true);
    }
    let accepting = value
        .parse()
        .map_err(|why| invalid(format!("accepting {value}: {why}")))?;
    let stored = scope.store(Stored::Accepting(accepting))?;
    // `limited` and `busy` are restrictions, and lift no other.
    if accepting == Accepting::Available && scope.rules()?.when_idle {
        return Ok(
            set_when_idle(scope, false)?.note(true, "This turns off when-idle in all networks.")
        );
    }
    let networks = || Some(scope.node.snapshot().ok()?.snapshot.networks().count());
    let note = "This applies to one network. To pause all of them, run `mesh-node pause`.";
    Ok(stored.note(accepting == Accepting::Busy && networks() > Some(1), note))
}

/// The rule holds for all networks, and does not change what each of them accepts.
fn set_when_idle(scope: &Scope<'_>, is_on: bool) -> Result<Outcome<Applied>, Error> {
    let idle = "In all networks, members can use this computer only while you are not using it.";
    let busy = "Members of this network still cannot use it, because the network is set to \
                `accepting busy`.";
    let outcome = applied(crate::rules::set_when_idle(scope.node, is_on)?).note(is_on, idle);
    let accepting = scope.stored().ok().map(|it| it.accepting);
    Ok(outcome.note(accepting == Some(Accepting::Busy), busy))
}

fn set_entry(scope: &Scope<'_>, value: &str) -> Result<Outcome<Applied>, Error> {
    let (is_on, network) = (is_on(value)?, scope.id()?);
    let other = scope.rules()?.entry.filter(|it| *it != network);
    let edited = set_rule(scope.node, |rules| {
        rules.entry = if is_on { Some(network) } else { other };
    })?;
    let reach = "This network's keys can now use every model that this computer can, also those of \
                 its other networks.";
    let replaced = "It no longer accepts the keys of the network that it was an entry of.";
    let outcome = applied(Outcome::done().unsaved(edited.is_unsaved));
    Ok(outcome
        .note(is_on, reach)
        .note(is_on && other.is_some(), replaced))
}

fn set_trusted(scope: &Scope<'_>, value: &str) -> Result<Outcome<Applied>, Error> {
    let wrong = |why: &dyn std::fmt::Display| {
        let usage = "use all, none, or computer names or ids separated by commas";
        invalid(format!("trusted {value}: {usage}: {why}"))
    };
    let member = |text: &str| {
        if let Ok(node) = text.trim().to_lowercase().parse() {
            return Ok(node);
        }
        // Members choose their names, and may have another one in another network.
        let network = scope.node.network(scope.id()?)?;
        let members = network.fact.members.iter().map(|member| member.node);
        let found =
            Names::of([(network.id, &network.fact)]).find_only_node(&composed(text), members);
        found.map_err(|why| wrong(&why))
    };
    let nodes: Vec<NodeId> = match value {
        "all" => return scope.store(Stored::Trusted(Trusted::All)),
        "none" => Vec::new(),
        names => names.split(',').map(member).collect::<Result<_, Error>>()?,
    };
    let trusted = Trusted::Only(nodes.clone().try_into().map_err(|why| wrong(&why))?);
    let mut outcome = scope.store(Stored::Trusted(trusted))?;
    // The setting is stored, so missing names are no reason to fail.
    let names = scope.node.snapshot().map(|it| it.snapshot.names());
    let names = names.unwrap_or_default();
    let line = |node: &NodeId| format!("Trusted: {} ({node})", names.node(*node));
    outcome.value.notes.extend(nodes.iter().map(line));
    Ok(outcome)
}
