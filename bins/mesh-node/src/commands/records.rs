//! Prompts, tool permissions and the settings of a network, of the running node.

use super::client;
use super::status::snapshot_of;
use crate::cli::{Mode, NetworkCommand, OfNetwork, Permissions, Prompts};
use crate::print::Output;
use anyhow::{Context, Result, bail};
use messages::gossip_store::{Fact, Shared};
use messages::{Kind, NetworkId, ToolMode};
use node::catalog::{
    EditError, Effective, PermissionEdit, PromptEdit, decide, edit_permission,
    edit_prompt_and_tools, permission, permissions, prompt, prompts, remove_prompt,
    unset_permission,
};
use node::operations::{Node, ReadChoices, ReadRecords, ReadSettings, Set, edit_records};
use node::store::random_bytes;
use node::{
    decision_name, meant_network, mode_name, permission_json, permissions_json, prompt_id,
    prompt_json, prompts_json, settings_json,
};
use serde_json::json;
use std::fmt::Write as _;
use std::path::PathBuf;

/// A client of a running node, for one of its networks.
pub(super) struct RecordsClient {
    home: PathBuf,
    network: Option<NetworkId>,
}

impl RecordsClient {
    pub(super) fn new(home: PathBuf, of: &OfNetwork) -> Result<Self> {
        let network = match &of.network {
            Some(text) => Some(client(&home).network_id(text).context("--network")?),
            None => {
                let (about, snapshot) = snapshot_of(&home)?;
                meant_network(about.node, &snapshot)
            }
        };
        Ok(Self { home, network })
    }

    fn read(&self, kind: Kind) -> Result<Shared> {
        let network = self.network;
        Ok(Node::new(&self.home).get(ReadRecords { network, kind })?)
    }

    fn publish(
        &self,
        kind: Kind,
        edit: impl Fn(&Shared) -> Result<Option<Fact>, EditError>,
    ) -> Result<()> {
        Ok(edit_records(
            &Node::new(&self.home),
            self.network,
            kind,
            edit,
        )?)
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

pub(super) fn of_network(records: &RecordsClient, command: NetworkCommand) -> Result<Output> {
    let (node, network) = (client(&records.home), records.network);
    Ok(match command {
        NetworkCommand::Show => {
            let shared = records.read(Kind::PROMPT)?;
            let all = node.get(ReadSettings {
                network: shared.network,
            })?;
            let json = settings_json(&shared, node.get(ReadChoices { network })?);
            let id = ("network".to_owned(), shared.network.to_string());
            let rows = [id].into_iter().chain(all);
            Output::new(
                json,
                rows.map(|(name, value)| format!("{name:<11} {value}")),
            )
        }
        NetworkCommand::Set { setting, value } => {
            let network = network.map(|it| it.to_string());
            let outcome = node.run(Set {
                network,
                setting,
                value,
            })?;
            (outcome.value.notes.iter()).fold(Output::of(&outcome, ["set"]), Output::note)
        }
        // This command concerns no network that the node is in.
        NetworkCommand::Add { .. } => Output::default(),
    })
}

/// An id that no prompt has yet.
fn new_id() -> Result<String> {
    let [a, b, c, d, e, f, g, h, ..]: [u8; 32] =
        random_bytes().context("Could not get random numbers from the system")?;
    Ok(prompt_id(u64::from_be_bytes([a, b, c, d, e, f, g, h])))
}
