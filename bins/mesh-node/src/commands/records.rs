//! Prompts, tool permissions and the settings of a network, of the running node.

use super::status::snapshot_of;
use super::{answer_of, other_answer};
use crate::cli::{Mode, NetworkCommand, OfNetwork, Permissions, Prompts};
use crate::print::Output;
use anyhow::{Context, Result, bail, ensure};
use messages::gossip_store::{AdminRequest, CHANGED, Fact, PromptPolicy, Setting, Shared, Trusted};
use messages::roster::{self, Choice};
use messages::{Accepting, Kind, List, NetworkId, NodeId, RelayAccess, ToolMode};
use node::catalog::{
    EditError, Effective, PermissionEdit, PromptEdit, decide, edit_permission,
    edit_prompt_and_tools, permission, permissions, prompt, prompts, remove_prompt,
    unset_permission,
};
use node::commands::{Client, composed};
use node::control::{Request, Response};
use node::store::random_bytes;
use node::{
    decision_name, edit_records, meant_network, mode_name, permission_json, permissions_json,
    policy_name, prompt_id, prompt_json, prompts_json, settings_json,
};
use serde_json::json;
use std::fmt::Write as _;
use std::future::ready;
use std::path::PathBuf;
use tokio::runtime::Builder;

/// A client of a running node, for one of its networks.
pub(super) struct RecordsClient {
    home: PathBuf,
    network: Option<NetworkId>,
}

impl RecordsClient {
    pub(super) fn new(home: PathBuf, of: &OfNetwork) -> Result<Self> {
        let network = match &of.network {
            Some(text) => Some(Client::new(&home).network_id(text).context("--network")?),
            None => {
                let (about, snapshot) = snapshot_of(&home)?;
                meant_network(about.node, &snapshot)
            }
        };
        Ok(Self { home, network })
    }

    fn ask(&self, request: AdminRequest) -> Result<Response> {
        let network = self.network;
        answer_of(&self.home, None, &Request::Records { network, request })
    }

    fn read(&self, kind: Kind) -> Result<Shared> {
        if let Response::Shared(shared) = self.ask(AdminRequest::Read(kind))? {
            return Ok(*shared);
        }
        Err(other_answer())
    }

    fn shares_files(&self) -> Result<bool> {
        let network = self.network;
        let answer = answer_of(&self.home, None, &Request::SharesFiles { network })?;
        let Response::SharesFiles(is_on) = answer else {
            return Err(other_answer());
        };
        Ok(is_on)
    }

    fn publish(
        &self,
        kind: Kind,
        edit: impl Fn(&Shared) -> Result<Option<Fact>, EditError>,
    ) -> Result<()> {
        let runtime = Builder::new_current_thread().enable_time().build();
        let runtime = runtime.context("mesh-node could not start")?;
        let published = edit_records(|request| ready(self.ask(request)), kind, edit);
        let answer = runtime.block_on(published)?;
        ensure!(answer != Response::Changed, CHANGED);
        ensure!(answer == Response::Done, other_answer());
        Ok(())
    }
}

fn done(what: &str) -> Output {
    Output::new(json!({ "done": true }), [what])
}

pub(super) fn of_prompts(client: &RecordsClient, command: Prompts) -> Result<Output> {
    Ok(match command {
        Prompts::Add {
            id,
            name,
            system,
            user,
            tools,
        } => {
            let id = id.map_or_else(new_id, Ok)?;
            let edit = PromptEdit {
                name: Some(name),
                system,
                user,
            };
            let edit = (&edit, tools.as_deref());
            let added = |shared: &Shared| edit_prompt_and_tools(shared, &id, edit, true).map(Some);
            client.publish(Kind::PROMPT, added)?;
            Output::new(json!({ "id": id }), [id])
        }
        Prompts::Edit {
            id,
            name,
            system,
            user,
            tools,
        } => {
            let edit = PromptEdit { name, system, user };
            let edit = (&edit, tools.as_deref());
            let edited =
                |shared: &Shared| edit_prompt_and_tools(shared, &id, edit, false).map(Some);
            client.publish(Kind::PROMPT, edited)?;
            done("changed")
        }
        Prompts::Remove { id } => {
            let removed = |shared: &Shared| remove_prompt(shared, &id).map(Some);
            client.publish(Kind::PROMPT, removed)?;
            done("removed")
        }
        Prompts::List => {
            let shared = client.read(Kind::PROMPT)?;
            let names = snapshot_of(&client.home)?.1.names();
            let lines = prompts(&shared).into_iter().map(|row| {
                let whose = if row.author == shared.me {
                    "mine".to_owned()
                } else {
                    format!("of {} {}", names.node(row.author), row.author)
                };
                format!("{} {} {whose}", row.id, row.prompt.name)
            });
            Output::new(prompts_json(&shared), lines.chain(left_out(&shared)))
        }
        Prompts::Show { id } => {
            let shared = client.read(Kind::PROMPT)?;
            let row =
                prompt(&shared, &id).with_context(|| format!("There is no prompt called {id}."))?;
            let lines = [
                format!("id      {}", row.id),
                format!("name    {}", row.prompt.name),
                format!("author  {}", row.author),
                format!("system  {}", row.prompt.system),
                format!("user    {}", row.prompt.user),
            ];
            let tools = Vec::from_iter(row.prompt.tools.iter().flatten().map(|it| &**it));
            let tools = (!tools.is_empty()).then(|| format!("tools   {}", tools.join(", ")));
            Output::new(prompt_json(&shared, &row), lines.into_iter().chain(tools))
        }
    })
}

fn left_out(shared: &Shared) -> Option<String> {
    (shared.left_out > 0).then(|| format!("more records not shown: {}", shared.left_out))
}

pub(super) fn of_permissions(client: &RecordsClient, command: Permissions) -> Result<Output> {
    Ok(match command {
        Permissions::Show { tool: None } => {
            let shared = client.read(Kind::TOOL_PERMISSION)?;
            let lines = permissions(&shared).into_iter().map(|one| in_words(&one));
            Output::new(permissions_json(&shared), lines.chain(left_out(&shared)))
        }
        Permissions::Show { tool: Some(tool) } => {
            let one = permission(&client.read(Kind::TOOL_PERMISSION)?, &tool);
            Output::new(permission_json(&one), [in_words(&one)])
        }
        Permissions::Set { unset, tool, .. } if unset => {
            let unset = |shared: &Shared| unset_permission(shared, &tool);
            client.publish(Kind::TOOL_PERMISSION, unset)?;
            done("unset")
        }
        Permissions::Set {
            tool,
            mode,
            always_accept,
            ..
        } => {
            let edit = PermissionEdit {
                mode: mode.map(|mode| match mode {
                    Mode::Ask => ToolMode::Ask,
                    Mode::AcceptAll => ToolMode::AcceptAll,
                    Mode::Denied => ToolMode::Denied,
                }),
                always_accept: (!always_accept.is_empty()).then_some(always_accept),
            };
            if edit == PermissionEdit::default() {
                bail!("Nothing to change. Add `--mode`, `--always-accept` or `--unset`.");
            }
            let set = |shared: &Shared| edit_permission(shared, &tool, &edit).map(Some);
            client.publish(Kind::TOOL_PERMISSION, set)?;
            done("set")
        }
        Permissions::Check { tool, command } => {
            let shared = client.read(Kind::TOOL_PERMISSION)?;
            let decision = decision_name(decide(&shared, &tool, &command));
            Output::new(json!({ "decision": decision }), [decision])
        }
    })
}

fn in_words(one: &Effective) -> String {
    let mut line = format!("{} {}", one.tool, mode_name(one.mode));
    for command in &one.always_accept {
        let _ = write!(line, ", runs {command:?}");
    }
    match &one.own {
        None => line.push_str(", not set here"),
        Some(own) if own.mode != one.mode => {
            let _ = write!(line, ", set here to {}", mode_name(own.mode));
        }
        Some(_) => {}
    }
    for author in &one.tightened_by {
        let _ = write!(line, ", tightened by {author}");
    }
    line
}

pub(super) fn of_network(client: &RecordsClient, command: NetworkCommand) -> Result<Output> {
    Ok(match command {
        NetworkCommand::Show => {
            let shared = client.read(Kind::PROMPT)?;
            let settings = &shared.settings;
            let trusted = match &settings.trusted {
                Trusted::All => "all".to_owned(),
                Trusted::Only(nodes) if nodes.is_empty() => "none".to_owned(),
                Trusted::Only(nodes) => {
                    let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
                    nodes.join(",")
                }
            };
            let shares_files = client.shares_files()?;
            let word = |is_on| if is_on { "on" } else { "off" };
            let on = word(settings.auto_gossip);
            let rules = Client::new(&client.home).rules()?.rules;
            let idle = if rules.when_idle { ", when-idle" } else { "" };
            let mut lines = vec![
                format!("network     {}", shared.network),
                format!("auto-gossip {on}"),
                format!("trusted     {trusted}"),
                format!("prompts     {}", policy_name(settings.prompts)),
                format!("accepting   {}{idle}", settings.accepting.name()),
                format!("share-files {}", word(shares_files)),
            ];
            let mut json = settings_json(&shared, Some(shares_files));
            for (name, asked) in [
                ("auto", Request::AutoNetworks),
                ("standby", Request::StandbyNetworks),
            ] {
                // A running node of an earlier release does not know the question.
                if let Ok(Response::Networks(all)) = answer_of(&client.home, None, &asked) {
                    json[name] = all.contains(&shared.network).into();
                    lines.push(format!("{name:<11} {}", word(json[name] == true)));
                }
            }
            let most = rules
                .at_once
                .map_or_else(|| "off".to_owned(), |it| it.to_string());
            lines.extend([
                format!("at-once     {most}"),
                format!("wake        {}", word(rules.wake)),
                format!("proxy-keys  {}", word(rules.proxy_keys == Some(true))),
                format!(
                    "local-search {}",
                    rules.local_search.map_or("only listens", word)
                ),
            ]);
            if let Ok(network) = Client::new(&client.home).network(shared.network) {
                let invite = network
                    .me
                    .rank
                    .is_owner()
                    .then_some(network.fact.members_invite);
                lines.push(format!("name        {}", network.name()));
                lines.extend(invite.map(|is_on| format!("members-invite {}", word(is_on))));
            }
            Output::new(json, lines)
        }
        NetworkCommand::Set { setting, value } => set(client, &setting, &value)?,
        // This command concerns no network that the node is in.
        NetworkCommand::Add { .. } => Output::default(),
    })
}

const WAKE_NOTE: &str = "Members can now wake this computer for its models. Run `mesh-node doctor` \
                         to check that its network card is set up for that.";

fn set(client: &RecordsClient, setting: &str, value: &str) -> Result<Output> {
    let home = &client.home;
    if let Some(network) = client.network.filter(|_| setting == "name") {
        return Ok(Output::of(
            &Client::new(home).rename_network(network, value)?,
            ["set"],
        ));
    }
    if let Some((network, choice)) = client.network.zip(choice_of(setting, value)?) {
        let request = roster::AdminRequest::Choose(choice);
        answer_of(home, None, &Request::Roster { network, request })?;
        return Ok(done("set"));
    }
    match (setting, value) {
        ("accepting", "when-idle") | ("when-idle", "on") => return set_when_idle(client, true),
        ("when-idle", "off") => return set_when_idle(client, false),
        ("at-once", most) => return Ok(Output::of(&Client::new(home).set_at_once(most)?, ["set"])),
        ("local-search", "on" | "off") => {
            let outcome = Client::new(home).set_local_search(value == "on")?;
            return Ok(Output::of(&outcome, ["set"]));
        }
        ("proxy-keys", "on" | "off") => {
            let outcome = Client::new(home).set_proxy_keys(value == "on")?;
            return Ok(Output::of(&outcome, ["set"]));
        }
        ("wake", "on" | "off") => {
            let mut output = Output::of(&Client::new(home).set_wake(value == "on")?, ["set"]);
            output
                .notes
                .extend((value == "on").then(|| WAKE_NOTE.to_owned()));
            return Ok(output);
        }
        _ => {}
    }
    let chosen = setting_of(client, setting, value)?;
    let mut output = done("set");
    if let Setting::Trusted(Trusted::Only(nodes)) = &chosen
        && let Ok((_, snapshot)) = snapshot_of(home)
    {
        let names = snapshot.names();
        let line = |node: &NodeId| format!("Trusted: {} ({node})", names.node(*node));
        output.notes.extend(nodes.iter().map(line));
    }
    if chosen == Setting::Standby(true) {
        output = output.note(
            "An idle computer in this network now keeps up with your long conversations, so it \
             can read them too.",
        );
    }
    let is_opened = chosen == Setting::Accepting(Accepting::Available);
    client.ask(AdminRequest::Set(vec![chosen]))?;
    let has_more = || snapshot_of(home).is_ok_and(|(_, it)| it.networks().count() > 1);
    // `limited` and `busy` are restrictions, and lift no other.
    if is_opened && Client::new(home).rules()?.rules.when_idle {
        let ended = set_when_idle(client, false)?;
        output = ended.note("This turns off when-idle in all networks.");
    } else if (setting, value) == ("accepting", "busy") && has_more() {
        output = output
            .note("This applies to one network. To pause all of them, run `mesh-node pause`.");
    }
    Ok(output)
}

/// The rule holds for all networks, and leaves what each of them accepts as it is.
fn set_when_idle(client: &RecordsClient, is_on: bool) -> Result<Output> {
    let mut output = Output::of(&Client::new(&client.home).set_when_idle(is_on)?, ["set"]);
    if is_on {
        output = output.note(
            "In all networks, members can use this computer only while you are not using it.",
        );
    }
    let shared = client.read(Kind::PROMPT);
    if shared.is_ok_and(|it| it.settings.accepting == Accepting::Busy) {
        output = output.note(
            "Members of this network still cannot use it, because the network is set to `accepting \
             busy`.",
        );
    }
    Ok(output)
}

/// A setting that concerns all members, if it is one.
fn choice_of(setting: &str, value: &str) -> Result<Option<Choice>> {
    Ok(Some(match (setting, value) {
        ("members-invite", "on") => Choice::MembersInvite(true),
        ("members-invite", "off") => Choice::MembersInvite(false),
        ("relays", "none") => Choice::Relays(List::new()),
        ("relays", "public") => Choice::Relays(List::truncated(node::public_relays())),
        ("relays", all) => {
            let relays = all
                .split(',')
                .map(|it| Ok(it.parse::<RelayAccess>()?.relay));
            let relays = List::try_from(relays.collect::<Result<Vec<_>>>()?);
            Choice::Relays(relays.context("A network can have at most four relays")?)
        }
        _ => return Ok(None),
    }))
}

fn setting_of(client: &RecordsClient, setting: &str, value: &str) -> Result<Setting> {
    Ok(match (setting, value) {
        ("auto-gossip", "on") => Setting::AutoGossip(true),
        ("auto-gossip", "off") => Setting::AutoGossip(false),
        ("share-files", "on") => Setting::ShareFiles(true),
        ("share-files", "off") => Setting::ShareFiles(false),
        ("auto", "on") => Setting::Auto(true),
        ("auto", "off") => Setting::Auto(false),
        ("standby", "on") => Setting::Standby(true),
        ("standby", "off") => Setting::Standby(false),
        ("prompts", "newest") => Setting::Prompts(PromptPolicy::Newest),
        ("prompts", "own") => Setting::Prompts(PromptPolicy::Own),
        ("trusted", "all") => Setting::Trusted(Trusted::All),
        ("trusted", "none") => Setting::Trusted(Trusted::Only(Vec::new().try_into()?)),
        ("trusted", nodes) => {
            let wrong = || {
                format!(
                    "trusted {nodes}: use all, none, or computer names or ids separated by commas"
                )
            };
            let nodes = nodes.split(',').map(|it| trusted_node(client, it));
            let nodes: Vec<NodeId> = nodes.collect::<Result<_>>().with_context(wrong)?;
            Setting::Trusted(Trusted::Only(nodes.try_into().ok().with_context(wrong)?))
        }
        ("accepting", accepting) => {
            let wrong = || format!("accepting {accepting}");
            Setting::Accepting(accepting.parse().with_context(wrong)?)
        }
        _ => bail!(
            "{setting} {value}: use auto-gossip on|off, prompts newest|own, trusted \
             all|none|NODE,…, accepting available|limited|busy|when-idle, when-idle on|off, \
             share-files on|off, auto on|off, standby on|off, at-once N|off, wake on|off, \
             local-search on|off, proxy-keys on|off, name NAME, members-invite on|off, or \
             relays none|public|URL,…"
        ),
    })
}

/// The member of this network that a text means. Members choose their names, so a text that fits
/// a second one in any way is refused.
fn trusted_node(client: &RecordsClient, text: &str) -> Result<NodeId> {
    if let Ok(node) = text.trim().to_lowercase().parse() {
        return Ok(node);
    }
    let network = Client::new(&client.home).network(client.read(Kind::PROMPT)?.network)?;
    let members = network.fact.members.iter().map(|member| member.node);
    // A member may have another name in another network.
    let names = messages::Names::of([(network.id, &network.fact)]);
    Ok(names.find_only_node(&composed(text), members)?)
}

/// An id that no prompt has yet.
fn new_id() -> Result<String> {
    let [a, b, c, d, e, f, g, h, ..]: [u8; 32] =
        random_bytes().context("Could not get random numbers from the system")?;
    Ok(prompt_id(u64::from_be_bytes([a, b, c, d, e, f, g, h])))
}
