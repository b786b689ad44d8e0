//! Turns a user's changes into values that this node publishes.

use crate::permissions::permission;
use crate::prompts::prompt;
use bytes::Bytes;
use messages::gossip_store::{Fact, Shared, to_outdo};
use messages::limits::NAME_BYTES_MAX;
use messages::{
    Kind, Label, PromptTools, RecordClass, RecordError, SharedPrompt, SignedRecord, Stamp,
    ToolMode, ToolPermission,
};

/// Why nothing is changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// There is no such prompt.
    #[error("There is no prompt called {0}. Check the list of prompts.")]
    NoSuchPrompt(String),
    /// There is one already.
    #[error("A prompt called {0} already exists. Edit it instead.")]
    Exists(String),
    /// A text is longer than it may be.
    #[error("Shorten {0}: the limit is {1} bytes.")]
    TooLong(&'static str, usize),
    /// More than a list may hold.
    #[error("At most {0} commands can be always accepted.")]
    TooMany(usize),
    /// More tools than a prompt may name.
    #[error("A prompt can have at most {0} tools.")]
    TooManyTools(usize),
    /// An edit that changes nothing.
    #[error("Nothing to change. Specify {0}.")]
    Nothing(&'static str),
    /// A name that is empty.
    #[error("{0} must not be empty")]
    Empty(&'static str),
    /// All together is more than a record may hold.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// The changes to a prompt; absent fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PromptEdit {
    /// Its name.
    pub name: Option<String>,
    /// What the model is told first.
    pub system: Option<String>,
    /// What the user's first message begins with.
    pub user: Option<String>,
}

/// The changes to a tool's permission; absent fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PermissionEdit {
    /// Its mode.
    pub mode: Option<ToolMode>,
    /// All commands that are always accepted.
    pub always_accept: Option<Vec<String>>,
}

fn label<const MAX: usize>(what: &'static str, text: &str) -> Result<Label<MAX>, EditError> {
    Label::try_from(text).map_err(|_| EditError::TooLong(what, MAX))
}

fn id(what: &'static str, text: &str) -> Result<Label<NAME_BYTES_MAX>, EditError> {
    match text.is_empty() {
        true => Err(EditError::Empty(what)),
        false => label(what, text),
    }
}

/// The value that this node publishes under an id, unless it has published another one meanwhile.
fn fact(shared: &Shared, kind: Kind, id: Label<NAME_BYTES_MAX>, value: Bytes) -> Fact {
    let stamps = |are_own: bool| {
        let records = shared.records.iter().map(|signed| &signed.record);
        let of_it = records.filter(|record| record.kind == kind && record.id == id);
        let theirs = of_it.filter(move |record| (record.author == shared.me) == are_own);
        theirs.map(|record| record.stamp)
    };
    let after = match kind {
        // A permission does not replace that of another author.
        Kind::TOOL_PERMISSION => Stamp(0),
        _ => to_outdo(shared.horizon, stamps(false)),
    };
    let expects = Some(stamps(true).max().unwrap_or_default());
    Fact {
        class: RecordClass::OptIn,
        kind,
        id,
        value: Some(value),
        after,
        expects,
    }
}

/// Adds a prompt, or changes one that is in force, also one of another member.
pub fn edit_prompt(
    shared: &Shared,
    which: &str,
    edit: &PromptEdit,
    is_new: bool,
) -> Result<Fact, EditError> {
    edit_prompt_and_tools(shared, which, (edit, None), is_new)
}

/// The same, and with `tools` it also replaces the prompt's list of tools.
pub fn edit_prompt_and_tools(
    shared: &Shared,
    which: &str,
    (edit, tools): (&PromptEdit, Option<&[String]>),
    is_new: bool,
) -> Result<Fact, EditError> {
    let mut prompt = match prompt(shared, which) {
        Some(_) if is_new => return Err(EditError::Exists(which.to_owned())),
        None if !is_new => return Err(EditError::NoSuchPrompt(which.to_owned())),
        known => known.map(|row| row.prompt).unwrap_or_default(),
    };
    if !is_new && *edit == PromptEdit::default() && tools.is_none() {
        return Err(EditError::Nothing(
            "the name, the system prompt, the user prompt or the tools",
        ));
    }
    if let Some(name) = &edit.name {
        prompt.name = id("the name", name)?;
    }
    if let Some(system) = &edit.system {
        prompt.system = label("the system prompt", system)?;
    }
    if let Some(user) = &edit.user {
        prompt.user = label("the user prompt", user)?;
    }
    if let Some(tools) = tools {
        prompt.tools = Some(tools_of(tools)?);
    }
    // Otherwise the tools of a removed prompt with this id would come back.
    let is_reused = |it: &SignedRecord| it.record.kind == Kind::PROMPT && *it.record.id == *which;
    if is_new && shared.records.iter().any(is_reused) {
        prompt.tools.get_or_insert_default();
    }
    let which = id("the id", which)?;
    Ok(fact(shared, Kind::PROMPT, which, prompt.encode()?))
}

/// Names of tools as a record has them: in their order, each once.
pub fn tools_of(names: &[String]) -> Result<PromptTools, EditError> {
    let mut all = Vec::new();
    for name in names.iter().map(|it| it.trim()).filter(|it| !it.is_empty()) {
        let name = label("the name of a tool", name)?;
        if !all.contains(&name) {
            all.push(name);
        }
        PromptTools::try_from(all.clone()).map_err(|_| EditError::TooManyTools(all.len() - 1))?;
    }
    Ok(PromptTools::truncated(all))
}

/// Removes a prompt for all nodes that trust this one, also one of another member.
pub fn remove_prompt(shared: &Shared, which: &str) -> Result<Fact, EditError> {
    if prompt(shared, which).is_none() {
        return Err(EditError::NoSuchPrompt(which.to_owned()));
    }
    let removed = SharedPrompt {
        removed: true,
        ..SharedPrompt::default()
    };
    let which = id("the id", which)?;
    Ok(fact(shared, Kind::PROMPT, which, removed.encode()?))
}

/// Changes this node's own setting for a tool.
pub fn edit_permission(
    shared: &Shared,
    tool: &str,
    edit: &PermissionEdit,
) -> Result<Fact, EditError> {
    if *edit == PermissionEdit::default() {
        return Err(EditError::Nothing("the mode, or what is always accepted"));
    }
    let mut setting: ToolPermission = permission(shared, tool).own.unwrap_or_default();
    if let Some(mode) = edit.mode {
        setting.mode = mode;
    }
    if let Some(commands) = &edit.always_accept {
        let labels: Result<Vec<_>, _> = commands
            .iter()
            .map(|text| label("a command", text))
            .collect();
        setting.always_accept = labels?
            .try_into()
            .map_err(|_| EditError::TooMany(messages::limits::COMMANDS_MAX))?;
    }
    let tool = id("the tool", tool)?;
    Ok(fact(shared, Kind::TOOL_PERMISSION, tool, setting.encode()?))
}

/// Withdraws this node's own setting for a tool; returns nothing if it has none.
pub fn unset_permission(shared: &Shared, tool: &str) -> Result<Option<Fact>, EditError> {
    if permission(shared, tool).own.is_none() {
        return Ok(None);
    }
    let unset = ToolPermission {
        unset: true,
        ..ToolPermission::default()
    };
    let tool = id("the tool", tool)?;
    let value = unset.encode()?;
    Ok(Some(fact(shared, Kind::TOOL_PERMISSION, tool, value)))
}
