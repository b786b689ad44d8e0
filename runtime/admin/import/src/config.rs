//! Reads a `config.json`: of MyOwnMesh, of MyOwnLLM, or of both in one file.
//!
//! Both programs own a file of this name, and in one folder they write over each other. So the
//! reader does not ask whose file it is: it takes each field that is there for what it is.

use crate::ImportError;
use crate::fields::{Fields, Remarks};
use crate::plan::{Api, Draft, Secret, Step, known, short};
use crate::source::Foreign;
use messages::gossip_store::Setting;
use messages::limits::{COMMAND_BYTES_MAX, COMMANDS_MAX, NAME_BYTES_MAX};
use messages::{Accepting, Digest, Label, List, SharedPrompt, TooLong, ToolMode, ToolPermission};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The newest configuration of MyOwnMesh whose form this program knows.
const VERSION: u64 = 3;
/// Where MyOwnLLM listens by default. It writes the default down too, so the value is no user's
/// choice.
const DEFAULT_API: (IpAddr, u16) = (IpAddr::V4(Ipv4Addr::LOCALHOST), 1473);

const INVITE: &str = "in mesh-node each node owns a network, and other devices join by ticket: \
                      make a ticket for each device with `mesh-node ticket new`";

/// Why the permissions and settings of a network are left.
const NOT_ACTIVE: &str = "this node's own network gets those of the network that was active";
const NONE_ACTIVE: &str = "the file does not say which network was active: set them with \
                           `mesh-node permissions set` and `mesh-node network set`";

/// Adds the items of a configuration.
pub(crate) fn read(draft: &mut Draft, file: &Foreign, is_llm: bool) -> Result<(), ImportError> {
    let mut remarks = Remarks::default();
    let value: Value = match serde_json::from_slice(&file.bytes) {
        Ok(value) => value,
        Err(error) => {
            let why = format!("it is damaged, and nothing of it is imported: {error}");
            draft.leave("configuration", file.path.clone(), why);
            return Ok(());
        }
    };
    if let Some(mut fields) = Fields::of("", value, &mut remarks) {
        if let Some(kind) = fields.text("kind", &mut remarks) {
            return Err(ImportError::Foreign(format!(
                "{} is of the kind {}, not a MyOwnMesh or MyOwnLLM configuration. Nothing was \
                 imported.",
                file.path,
                short(&kind)
            )));
        }
        known(file, fields.number("version", &mut remarks), VERSION)?;
        let mut reader = Reader {
            draft,
            remarks,
            file: &file.path,
            seen: BTreeSet::new(),
        };
        reader.all(fields, is_llm);
        remarks = reader.remarks;
    }
    draft.remark(&file.path, remarks);
    Ok(())
}

struct Reader<'a> {
    draft: &'a mut Draft,
    remarks: Remarks,
    file: &'a str,
    /// The prompts so far, as they are written.
    seen: BTreeSet<Digest>,
}

impl Reader<'_> {
    fn all(&mut self, mut fields: Fields, is_llm: bool) {
        let networks = fields.list("networks", &mut self.remarks);
        let is_daemons = !networks.is_empty();
        for (at, network) in networks {
            if let Some(mut network) = Fields::of(&at, network, &mut self.remarks) {
                self.name(&mut network, INVITE);
                network.close(&mut self.remarks);
            }
        }
        let mut permissions = fields.object("agent_permissions", &mut self.remarks);
        match fields.object("cloud_mesh", &mut self.remarks) {
            Some(mesh) => self.mesh(mesh, &mut permissions),
            None if is_llm && is_daemons => {
                let why = "MyOwnMesh has overwritten what MyOwnLLM kept in this file, which is a \
                           known fault of those programs: look for the lost data in an older copy";
                let from = self.file.to_owned();
                self.draft
                    .leave("prompts, permissions and settings", from, why);
            }
            None => {}
        }
        if let Some(permissions) = permissions {
            self.permissions(permissions);
        }
        if let Some(api) = fields.object("api", &mut self.remarks) {
            self.api(api);
        }
        fields.close(&mut self.remarks);
    }

    fn from(&self, at: &str) -> String {
        format!("{}: {at}", self.file)
    }

    /// Reports why a saved network as such is left.
    fn name(&mut self, network: &mut Fields, why: &str) {
        network.take("id");
        let id = network.text("network_id", &mut self.remarks);
        let what = format!("network {}", short(&id.unwrap_or_default()));
        self.draft
            .leave(what.trim_end(), self.from(&network.at), why);
    }

    /// Reads the networks of MyOwnLLM. In the oldest form, prompts, permissions and settings are
    /// common to all networks.
    fn mesh(&mut self, mut mesh: Fields, common: &mut Option<Fields>) {
        let active = mesh.text("active_network_id", &mut self.remarks);
        if !mesh.has("networks") && mesh.has("network_id") {
            // In files from before there could be several networks, the only one is written here.
            return self.network(mesh, None, common);
        }
        let networks = mesh.list("networks", &mut self.remarks);
        let is_active = |(_, network): &(String, Value)| {
            active.is_some() && network.get("id").and_then(Value::as_str) == active.as_deref()
        };
        // None of several is guessed: any may be looser than the one that was in use.
        let only = matches!(networks.as_slice(), [(_, Value::Object(_))]).then_some(0);
        let chosen = networks.iter().position(is_active).or(only);
        let why = chosen.map_or(NONE_ACTIVE, |_| NOT_ACTIVE);
        if chosen.is_none() && !networks.is_empty() {
            self.leave_common(common, why);
        }
        for (n, (at, network)) in networks.into_iter().enumerate() {
            if let Some(network) = Fields::of(&at, network, &mut self.remarks) {
                self.network(network, (chosen != Some(n)).then_some(why), common);
            }
        }
        mesh.close(&mut self.remarks);
    }

    /// Leaves permissions that are common to all networks, and are not those that were in use.
    fn leave_common(&mut self, common: &mut Option<Fields>, why: &str) {
        let common = common.take().filter(|common| !common.keys().is_empty());
        if let Some(common) = common {
            let from = self.from(&common.at);
            self.draft.leave("common permissions", from, why);
        }
    }

    /// Takes the prompts of every network, and permissions and settings of the chosen one only. For
    /// the others an item says why theirs are left.
    fn network(&mut self, mut network: Fields, left: Option<&str>, common: &mut Option<Fields>) {
        for (at, prompt) in network.list("prompts", &mut self.remarks) {
            self.prompt(&at, prompt);
        }
        let has_permissions = network.has("agent_permissions");
        let permissions = network.object("agent_permissions", &mut self.remarks);
        let share = network.flag("auto_gossip", &mut self.remarks);
        let accepting = network.text("accepting", &mut self.remarks);
        if let Some(why) = left {
            let why = format!(
                "{INVITE}; this network's prompts are imported, but its permissions and settings \
                 are not, because {why}"
            );
            self.name(&mut network, &why);
            return network.close(&mut self.remarks);
        }
        if has_permissions {
            let why = "the network that was active has permissions of its own";
            self.leave_common(common, why);
        }
        if let Some(permissions) = permissions {
            self.permissions(permissions);
        }
        if let Some(share) = share {
            let from = self.from(&network.way("auto_gossip"));
            self.draft
                .add("auto_gossip", from, Step::Set(Setting::AutoGossip(share)));
        }
        if let Some(accepting) = accepting {
            let at = network.way("accepting");
            match accepting.parse::<Accepting>() {
                Err(error) => self.remarks.fault(&at, error.to_string()),
                Ok(accepting) => {
                    let step = Step::Set(Setting::Accepting(accepting));
                    self.draft.add("accepting", self.from(&at), step);
                }
            }
        }
        self.name(&mut network, INVITE);
        network.close(&mut self.remarks);
    }

    fn permissions(&mut self, mut permissions: Fields) {
        for tool in permissions.keys() {
            let at = permissions.way(&tool);
            match permissions.take(&tool) {
                Some(value) if value.get("mode").is_some() => self.permission(&at, &tool, value),
                Some(_) => self.remarks.fault(&at, "an object with a mode is wanted"),
                None => {}
            }
        }
    }

    /// Reads the permission of one tool. Anything in it that cannot be read makes it stricter.
    fn permission(&mut self, at: &str, tool: &str, value: Value) {
        let Some(mut fields) = Fields::of(at, value, &mut self.remarks) else {
            return;
        };
        let mode = match fields.text("mode", &mut self.remarks).as_deref() {
            Some("accept_all") => ToolMode::AcceptAll,
            Some("denied") => ToolMode::Denied,
            Some("ask") => ToolMode::Ask,
            Some(_) | None => {
                let wanted =
                    "ask, accept_all or denied is wanted: the tool will ask before each command";
                self.remarks.fault(&fields.way("mode"), wanted);
                ToolMode::Ask
            }
        };
        let mut permission = ToolPermission {
            mode,
            ..ToolPermission::default()
        };
        for (at, command) in fields.list("always_accept", &mut self.remarks) {
            let command = command.as_str().and_then(|text| Label::try_from(text).ok());
            let known = permission.always_accept.iter().cloned();
            let more = ToolPermission {
                always_accept: List::truncated(known.chain(command)),
                ..permission.clone()
            };
            if more != permission && more.encode().is_ok() {
                permission = more
            } else {
                self.remarks.fault(
                    &at,
                    format!(
                        "a command must be a text of at most {COMMAND_BYTES_MAX} bytes, and a \
                         tool may have at most {COMMANDS_MAX}, which must fit into one record: \
                         the tool will ask before this command"
                    ),
                )
            }
        }
        fields.take("updated_at");
        fields.close(&mut self.remarks);
        // A tool asks here too if the user has chosen nothing.
        if permission != ToolPermission::default() {
            let tool = tool.to_owned();
            let what = format!("permission of {}", short(&tool));
            self.draft
                .add(what, self.from(at), Step::Permit(tool, permission));
        }
    }

    fn tools(&mut self, prompt: &mut Fields) -> Vec<String> {
        let mut names = Vec::new();
        for (at, tool) in prompt.list("tools", &mut self.remarks) {
            if let Value::String(name) = tool {
                names.push(name);
            } else {
                self.remarks.fault(&at, "a text is wanted");
            }
        }
        names
    }

    /// Reads one prompt. A prompt that cannot become a record is kept as a file.
    fn prompt(&mut self, at: &str, value: Value) {
        let whole = format!("{value:#}\n").into_bytes();
        let Some(mut fields) = Fields::of(at, value, &mut self.remarks) else {
            return;
        };
        let mut text = |key| fields.text(key, &mut self.remarks).unwrap_or_default();
        let (id, name) = (text("id"), text("name"));
        let (system, user) = (text("system_prompt"), text("user_prompt"));
        let tools = fields.has("tools").then(|| self.tools(&mut fields));
        fields.take("updated_at");
        fields.close(&mut self.remarks);
        let name = if name.is_empty() { &id } else { &name };
        let what = format!("prompt {}", short(name));
        let from = self.from(at);
        let with = |tools| prompt_of(&id, name, (&system, &user), tools);
        let mut prompt = with(tools.as_deref());
        if let (Err(why), Ok(plain)) = (&prompt, with(None)) {
            let wanted = format!("fewer tools are wanted ({why})");
            self.remarks.fault(&format!("{at}.tools"), wanted);
            prompt = Ok(plain);
        }
        match prompt {
            Ok(prompt) => {
                // Several networks may have copies of one prompt.
                if self.seen.insert(Digest::of("prompt", &[&whole])) {
                    self.draft.add(what, from, Step::Prompt(id, prompt));
                }
            }
            Err(why) => {
                let digest = Digest::of("prompt", &[&whole]).short();
                let place = format!("imported/prompts/{digest:016x}.json");
                let note = format!("{why}: shorten it, and add it with `mesh-node prompts add`");
                self.draft
                    .add_with(what, from, note, Step::Keep(place, whole));
            }
        }
    }

    /// Reads the address and the key that clients use.
    fn api(&mut self, mut api: Fields) {
        let is_on = api.flag("enabled", &mut self.remarks) != Some(false);
        let host = api.text("host", &mut self.remarks);
        let port = api.number("port", &mut self.remarks);
        let key = api.text("bearer_token", &mut self.remarks);
        let (host_at, port_at) = (api.way("host"), api.way("port"));
        let (key_at, at) = (api.way("bearer_token"), self.from(&api.at));
        api.close(&mut self.remarks);
        if !is_on {
            return;
        }
        let host = match host.as_deref() {
            None | Some("localhost") => Some(DEFAULT_API.0),
            Some(host) => host.parse().ok(),
        };
        let port = port.map_or(Ok(DEFAULT_API.1), u16::try_from);
        let port = port.ok().filter(|port| *port != 0);
        let key = key.filter(|key| !key.is_empty());
        let is_usable = |key: &String| key.bytes().all(|byte| byte.is_ascii_graphic());
        if key.as_ref().is_some_and(|key| !is_usable(key)) {
            let wanted = "one line of visible ASCII characters is wanted";
            self.remarks.fault(&key_at, wanted);
        }
        let key = key.filter(is_usable).map(Secret);
        let address = match (host, port) {
            (None, _) => Err((host_at, "an IP address is wanted")),
            (_, None) => Err((port_at, "a port from 1 to 65535 is wanted")),
            (Some(host), _) if !host.is_loopback() && key.is_none() => Err((
                host_at,
                "other machines may use the API only with a key: set api and api_key_file in \
                 config.toml",
            )),
            (Some(host), Some(port)) => Ok(SocketAddr::from((host, port))),
        };
        if let Err((at, wanted)) = &address {
            self.remarks.fault(at, *wanted);
        }
        let address = address.ok();
        let address = address.filter(|address| *address != SocketAddr::from(DEFAULT_API));
        let api = Api { address, key };
        if api != Api::default() {
            self.draft
                .add("address and key of the API", at, Step::Config(api));
        }
    }
}

fn prompt_of(
    id: &str,
    name: &str,
    (system, user): (&str, &str),
    tools: Option<&[String]>,
) -> Result<SharedPrompt, String> {
    if id.is_empty() {
        return Err("it has no id".to_owned());
    }
    let long = |what: &'static str| {
        move |error: TooLong| format!("{what} has {} bytes, of {} at most", error.len, error.max)
    };
    // The id is checked here, and again when it becomes a record.
    let _: Label<NAME_BYTES_MAX> = id.try_into().map_err(long("its id"))?;
    let prompt = SharedPrompt {
        name: name.try_into().map_err(long("its name"))?,
        system: system.try_into().map_err(long("its system prompt"))?,
        user: user.try_into().map_err(long("its user prompt"))?,
        removed: false,
        tools: tools
            .map(prompts::tools_of)
            .transpose()
            .map_err(|why| why.to_string())?,
    };
    prompt
        .encode()
        .map_err(|error| format!("it is too long: {error}"))?;
    Ok(prompt)
}
