//! Prompts, permissions and settings of a network: the routes of the management port, and the JSON
//! that commands print too.

use crate::WebPage;
use crate::management::{failed, run};
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::response::Response;
use driver_api::guard::{self, check_json};
use driver_api::server::{
    Acknowledgement, Api, ApiError, Caller, Gate, Listener, Named, Sent, done, ok, reply, snapshot,
};
use messages::gossip_store::{Fact, PromptPolicy, Setting, Shared, Trusted};
use messages::observer::Snapshot;
use messages::shared_prefill::SharedPrefill;
use messages::{Accepting, Kind, NetworkId, NodeId, ToolMode, ToolPermission};
use operations::{Choices, Error, Node, ReadChoices, ReadRecords, Store, edit_records};
use prompts::{
    Decision, EditError, Effective, PermissionEdit, PromptEdit, PromptRow, decide, edit_permission,
    edit_prompt_and_tools, permission, permissions, prompt, prompts, remove_prompt,
    unset_permission,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

fn prompt_routes() -> Api {
    Api::default()
        .route("GET /api/prompts", "List the shared prompts.", list_prompts)
        .query("network")
        .reply::<Prompts>()
        .route("POST /api/prompts", "Add a prompt.", add_prompt)
        .for_owner()
        .query("network")
        .body::<PromptBody>()
        .reply_as::<Created>(201, "application/json")
        .route("GET /api/prompts/{id}", "Read a prompt.", show_prompt)
        .query("network")
        .reply::<Prompt>()
        .route("PATCH /api/prompts/{id}", "Change a prompt.", change_prompt)
        .for_owner()
        .query("network")
        .body::<PromptBody>()
        .reply::<Acknowledgement>()
        .route(
            "DELETE /api/prompts/{id}",
            "Remove a prompt.",
            delete_prompt,
        )
        .for_owner()
        .query("network")
        .reply::<Acknowledgement>()
}

pub(crate) fn routes() -> Api {
    prompt_routes()
        .route(
            "GET /api/permissions",
            "List tool permissions.",
            list_permissions,
        )
        .query("network")
        .reply::<Permissions>()
        .route(
            "GET /api/permissions/{tool}",
            "Read a permission.",
            show_permission,
        )
        .query("network")
        .reply::<Permission>()
        .route("PUT /api/permissions/{tool}", "Set a permission.", set)
        .for_owner()
        .query("network")
        .body::<PermissionBody>()
        .reply::<Acknowledgement>()
        .route("DELETE /api/permissions/{tool}", "Unset one.", unset)
        .for_owner()
        .query("network")
        .reply::<Acknowledgement>()
        .route(
            "POST /api/permissions/{tool}/check",
            "Check a command.",
            check,
        )
        .query("network")
        .body::<CheckBody>()
        .reply::<Verdict>()
        .route(
            "GET /api/network",
            "Read a network's settings.",
            show_settings,
        )
        .query("network")
        .reply::<NetworkSettings>()
        .route(
            "PATCH /api/network",
            "Change its settings.",
            change_settings,
        )
        .for_owner()
        .query("network")
        .body::<NetworkBody>()
        .reply::<NetworkSettings>()
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PromptBody {
    id: Option<String>,
    name: Option<String>,
    system: Option<String>,
    user: Option<String>,
    tools: Option<Vec<String>>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PermissionBody {
    mode: Option<ToolMode>,
    always_accept: Option<Vec<String>>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CheckBody {
    command: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NetworkBody {
    auto_gossip: Option<bool>,
    trusted: Option<TrustedBody>,
    prompts: Option<PromptPolicy>,
    accepting: Option<Accepting>,
    share_files: Option<bool>,
    auto: Option<bool>,
    standby: Option<bool>,
    shared_prefill: Option<SharedPrefill>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum TrustedBody {
    Word(String),
    Nodes(Vec<String>),
}

async fn list_prompts(records: Records) -> Result<Response, ApiError> {
    Ok(ok(&prompts_json(&records.read(Kind::PROMPT).await?)))
}

/// Those that are in force in any network, for a chat page.
pub(crate) async fn prompts_of_all_networks(
    axum::extract::State(at): axum::extract::State<Listener>,
    axum::Extension(page): axum::Extension<WebPage>,
    axum::Extension(caller): axum::Extension<Caller>,
) -> Result<Response, ApiError> {
    // A named key is for answers: its holder need not be a member.
    if matches!(caller, Caller::Key(..)) {
        return Ok(ok(&AllPrompts::new(Vec::new())));
    }
    let mut all = Vec::new();
    for shared in of_all_networks(&at.gate, &page.node, Kind::PROMPT).await? {
        all.extend(prompts(&shared).iter().map(|row| Prompt::new(&shared, row)));
    }
    Ok(ok(&AllPrompts::new(all)))
}

/// The records of a kind in each of the node's networks.
pub(crate) async fn of_all_networks(
    gate: &Arc<Gate>,
    node: &Arc<Node>,
    kind: Kind,
) -> Result<Vec<Shared>, ApiError> {
    let mut all = Vec::new();
    for (network, _) in snapshot(gate).await?.networks() {
        let (gate, node) = (Arc::clone(gate), Arc::clone(node));
        all.push(
            Records {
                gate,
                node,
                network,
            }
            .read(kind)
            .await?,
        );
    }
    Ok(all)
}

async fn add_prompt(
    Editable(records): Editable,
    Sent(body): Sent<PromptBody>,
) -> Result<Response, ApiError> {
    let id = body.id;
    let id = id.unwrap_or_else(|| prompt_id(records.gate.front.random()));
    let edit = PromptEdit {
        name: Some(body.name.unwrap_or_default()),
        system: body.system,
        user: body.user,
    };
    let created = json!(Created::new(id.clone()));
    let added = move |shared: &Shared| {
        edit_prompt_and_tools(shared, &id, (&edit, body.tools.as_deref()), true).map(Some)
    };
    records.publish(Kind::PROMPT, added).await?;
    Ok(reply(201, created.to_string()))
}

async fn show_prompt(records: Records, name: Named) -> Result<Response, ApiError> {
    let id = decoded(name)?;
    let shared = records.read(Kind::PROMPT).await?;
    let row = prompt(&shared, &id);
    let row = row.ok_or_else(|| ApiError::from(EditError::NoSuchPrompt(id)))?;
    Ok(ok(&prompt_json(&shared, &row)))
}

async fn change_prompt(
    Editable(records): Editable,
    name: Named,
    Sent(body): Sent<PromptBody>,
) -> Result<Response, ApiError> {
    let id = decoded(name)?;
    if body.id.is_some_and(|other| other != id) {
        return Err(ApiError::value(
            "id",
            "the id of a prompt cannot be changed",
        ));
    }
    let edit = PromptEdit {
        name: body.name,
        system: body.system,
        user: body.user,
    };
    let edited = move |shared: &Shared| {
        edit_prompt_and_tools(shared, &id, (&edit, body.tools.as_deref()), false).map(Some)
    };
    records.publish(Kind::PROMPT, edited).await
}

async fn delete_prompt(Editable(records): Editable, name: Named) -> Result<Response, ApiError> {
    let id = decoded(name)?;
    let removed = move |shared: &Shared| remove_prompt(shared, &id).map(Some);
    records.publish(Kind::PROMPT, removed).await
}

async fn list_permissions(records: Records) -> Result<Response, ApiError> {
    let shared = records.read(Kind::TOOL_PERMISSION).await?;
    Ok(ok(&permissions_json(&shared)))
}

async fn show_permission(records: Records, name: Named) -> Result<Response, ApiError> {
    let tool = decoded(name)?;
    let shared = records.read(Kind::TOOL_PERMISSION).await?;
    Ok(ok(&permission_json(&permission(&shared, &tool))))
}

async fn set(
    Editable(records): Editable,
    name: Named,
    Sent(body): Sent<PermissionBody>,
) -> Result<Response, ApiError> {
    let tool = decoded(name)?;
    let edit = PermissionEdit {
        mode: body.mode,
        always_accept: body.always_accept,
    };
    let set = move |shared: &Shared| edit_permission(shared, &tool, &edit).map(Some);
    records.publish(Kind::TOOL_PERMISSION, set).await
}

async fn unset(Editable(records): Editable, name: Named) -> Result<Response, ApiError> {
    let tool = decoded(name)?;
    let unset = move |shared: &Shared| unset_permission(shared, &tool);
    records.publish(Kind::TOOL_PERMISSION, unset).await
}

async fn check(
    records: Records,
    name: Named,
    Sent(CheckBody { command }): Sent<CheckBody>,
) -> Result<Response, ApiError> {
    let tool = decoded(name)?;
    let shared = records.read(Kind::TOOL_PERMISSION).await?;
    Ok(ok(&Verdict::new(decide(&shared, &tool, &command))))
}

async fn show_settings(records: Records) -> Result<Response, ApiError> {
    let shared = records.read(Kind::PROMPT).await?;
    let choices = records.run(|node, network| node.get(ReadChoices { network }));
    Ok(ok(&NetworkSettings::new(&shared, choices.await?)))
}

async fn change_settings(
    Editable(records): Editable,
    Sent(body): Sent<NetworkBody>,
) -> Result<Response, ApiError> {
    let trusted = body.trusted.map(trusted_of).transpose()?;
    let changes = [
        body.auto_gossip.map(Setting::AutoGossip),
        trusted.map(Setting::Trusted),
        body.prompts.map(Setting::Prompts),
        body.accepting.map(Setting::Accepting),
        body.share_files.map(Setting::ShareFiles),
        body.auto.map(Setting::Auto),
        body.standby.map(Setting::Standby),
        body.shared_prefill.map(Setting::SharedPrefill),
    ];
    let settings = changes.into_iter().flatten().collect();
    (records.run(|node, network| node.get(Store { network, settings }))).await?;
    show_settings(records).await
}

/// The records of the network in `?network=ID`; without it, of the default one.
#[derive(Debug)]
struct Records {
    gate: Arc<Gate>,
    node: Arc<Node>,
    network: NetworkId,
}

impl FromRequestParts<Listener> for Records {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, at: &Listener) -> Result<Self, ApiError> {
        // A page of another site learns nothing of the networks.
        check_json(&parts.method, &parts.headers)?;
        if at.is_public && parts.uri.path().starts_with("/api/permissions") {
            return Err(not_local());
        }
        let gate = Arc::clone(&at.gate);
        let network = network_of(&gate, parts.uri.query()).await?;
        let page: &WebPage = parts.extensions.get().ok_or_else(ApiError::lost)?;
        let node = Arc::clone(&page.node);
        Ok(Self {
            gate,
            node,
            network,
        })
    }
}

/// The same for a client that may change them.
struct Editable(Records);

impl FromRequestParts<Listener> for Editable {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, at: &Listener) -> Result<Self, ApiError> {
        guard::change(parts)?;
        if at.is_public {
            return Err(not_local());
        }
        Records::from_request_parts(parts, at).await.map(Self)
    }
}

fn not_local() -> ApiError {
    let message = "Manage prompts and tool permissions on the computer itself.";
    ApiError::new(403, "not_local", message)
}

impl Records {
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Node, Option<NetworkId>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, ApiError> {
        let network = Some(self.network);
        let done = run(&self.gate, &self.node, move |node| work(node, network));
        done.await?.map_err(failed)
    }

    async fn read(&self, kind: Kind) -> Result<Shared, ApiError> {
        (self.run(move |node, network| node.get(ReadRecords { network, kind }))).await
    }

    async fn publish(
        &self,
        kind: Kind,
        edit: impl Fn(&Shared) -> Result<Option<Fact>, EditError> + Send + 'static,
    ) -> Result<Response, ApiError> {
        (self.run(move |node, network| edit_records(node, network, kind, edit))).await?;
        Ok(done())
    }
}

/// The id of a new prompt, which a random number makes.
#[must_use]
pub fn prompt_id(number: u64) -> String {
    format!("prm-{number:016x}")
}

async fn network_of(gate: &Gate, query: Option<&str>) -> Result<NetworkId, ApiError> {
    let Some(query) = query.filter(|query| !query.is_empty()) else {
        let snapshot = snapshot(gate).await?;
        let meant = meant_network(gate.front.config().me, &snapshot);
        let none = || {
            ApiError::overloaded(
                "This computer is not in a network right now. Try again in a moment.",
            )
        };
        return meant.ok_or_else(none);
    };
    let id = query
        .strip_prefix("network=")
        .and_then(|id| id.parse().ok());
    id.ok_or_else(|| ApiError::value("network", "use ?network= followed by a network's id"))
}

fn decoded(name: Named) -> Result<String, ApiError> {
    let wrong = |_| ApiError::value("path", "the path is not percent-encoded UTF-8");
    name.map(|Path(name)| name).map_err(wrong)
}

fn trusted_of(body: TrustedBody) -> Result<Trusted, ApiError> {
    let wanted = "use \"all\", or a list of at most 64 computer ids";
    let wrong = || ApiError::value("trusted", wanted);
    let nodes = match body {
        TrustedBody::Word(word) if word == "all" => return Ok(Trusted::All),
        TrustedBody::Word(_) => return Err(wrong()),
        TrustedBody::Nodes(nodes) => nodes,
    };
    let nodes: Result<Vec<NodeId>, _> = nodes.iter().map(|node| node.parse()).collect();
    let nodes = nodes.map_err(|_| wrong())?;
    Ok(Trusted::Only(nodes.try_into().map_err(|_| wrong())?))
}

/// The default network where none is named: the one that the node has joined, if there is exactly
/// one, and otherwise its own.
#[must_use]
pub fn meant_network(me: NodeId, snapshot: &Snapshot) -> Option<NetworkId> {
    let all = snapshot.networks().map(|(id, fact)| (id, fact.owner == me));
    let all: Vec<(NetworkId, bool)> = all.collect();
    let mut joined = all.iter().filter(|(_, is_own)| !is_own);
    match (joined.next(), joined.next()) {
        (Some((only, _)), None) => Some(*only),
        (Some(_) | None, _) => all.iter().find(|(_, is_own)| *is_own).map(|(own, _)| *own),
    }
}

/// The prompts that are in force.
#[must_use]
pub fn prompts_json(shared: &Shared) -> Value {
    json!(Prompts::new(shared))
}

/// One prompt.
#[must_use]
pub fn prompt_json(shared: &Shared, row: &PromptRow) -> Value {
    json!(Prompt::new(shared, row))
}

/// What tools may do here.
#[must_use]
pub fn permissions_json(shared: &Shared) -> Value {
    json!(Permissions::new(shared))
}

/// The permission of one tool.
#[must_use]
pub fn permission_json(effective: &Effective) -> Value {
    json!(Permission::new(effective))
}

/// A network's settings on this node.
#[must_use]
pub fn settings_json(shared: &Shared, choices: Choices) -> Value {
    json!(NetworkSettings::new(shared, choices))
}

driver_api::replies! {
    struct Prompts(shared: &Shared) {
        prompts: Vec<Prompt> = prompts(shared).iter().map(|it| Prompt::new(shared, it)).collect(),
        /// Records that did not fit into the reply: the oldest of the author who has most.
        left_out: u64 = shared.left_out,
    }

    pub(crate) struct AllPrompts(prompts: Vec<Prompt>) {
        prompts: Vec<Prompt> = prompts,
    }

    pub(crate) struct Prompt(shared: &Shared, row: &PromptRow) {
        id: String = row.id.clone(),
        name: String = row.prompt.name.to_string(),
        system: String = row.prompt.system.to_string(),
        user: String = row.prompt.user.to_string(),
        tools: Vec<String> = row.prompt.tools.iter().flatten().map(ToString::to_string).collect(),
        author: String = row.author.to_string(),
        mine: bool = row.author == shared.me,
        stamp_us: u64 = row.stamp.0,
    }

    struct Created(id: String) {
        id: String = id,
    }

    struct Permissions(shared: &Shared) {
        permissions: Vec<Permission> = permissions(shared).iter().map(Permission::new).collect(),
        left_out: u64 = shared.left_out,
    }

    struct Permission(effective: &Effective) {
        tool: String = effective.tool.clone(),
        mode: ToolMode = effective.mode,
        always_accept: Vec<String> = effective.always_accept.clone(),
        /// This node's own setting.
        own: Option<OwnPermission> = effective.own.as_ref().map(OwnPermission::new),
        /// The members whose mode is stricter than that.
        tightened_by: Vec<String> = effective.tightened_by.iter().map(NodeId::to_string).collect(),
    }

    struct OwnPermission(own: &ToolPermission) {
        mode: ToolMode = own.mode,
        always_accept: Vec<String> = own.always_accept.iter().map(ToString::to_string).collect(),
    }

    struct Verdict(decision: Decision) {
        /// `run`, `ask` or `refuse`.
        decision: &'static str = decision_name(decision),
    }

    struct NetworkSettings(shared: &Shared, choices: Choices) {
        network: String = shared.network.to_string(),
        auto_gossip: bool = shared.settings.auto_gossip,
        /// `all`, or the ids of computers.
        trusted: TrustedBody = match &shared.settings.trusted {
            Trusted::All => TrustedBody::Word("all".to_owned()),
            Trusted::Only(all) => TrustedBody::Nodes(all.iter().map(NodeId::to_string).collect()),
        },
        prompts: PromptPolicy = shared.settings.prompts,
        accepting: Accepting = shared.settings.accepting,
        share_files: bool = choices.share_files,
        auto: bool = choices.auto,
        standby: bool = choices.standby,
        shared_prefill: SharedPrefill = choices.shared_prefill,
    }
}

/// `ask`, `accept_all`, `denied`.
#[must_use]
pub const fn mode_name(mode: ToolMode) -> &'static str {
    match mode {
        ToolMode::Ask => "ask",
        ToolMode::AcceptAll => "accept_all",
        ToolMode::Denied => "denied",
    }
}

/// `run`, `ask`, `refuse`.
#[must_use]
pub const fn decision_name(decision: Decision) -> &'static str {
    match decision {
        Decision::Run => "run",
        Decision::Ask => "ask",
        Decision::Refuse => "refuse",
    }
}

/// `newest`, `own`.
#[must_use]
pub const fn policy_name(policy: PromptPolicy) -> &'static str {
    match policy {
        PromptPolicy::Newest => "newest",
        PromptPolicy::Own => "own",
    }
}
