//! What a tool may do without being asked.

use crate::counted;
use messages::gossip_store::Shared;
use messages::{Kind, NodeId, ToolMode, ToolPermission};
use std::collections::{BTreeMap, BTreeSet};

/// What becomes of a command of a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It runs.
    Run,
    /// A user is asked.
    Ask,
    /// It does not run.
    Refuse,
}

/// What is in force for one tool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    /// Its name.
    pub tool: String,
    /// The strictest mode of all that count.
    pub mode: ToolMode,
    /// Commands that run although the mode is to ask: those that this node's user always accepts.
    /// What others accept counts on their nodes only.
    pub always_accept: Vec<String>,
    /// This node's own setting; nothing if it has none, and a user is asked.
    pub own: Option<ToolPermission>,
    /// Other members whose mode is stricter than this node's own.
    pub tightened_by: Vec<NodeId>,
}

/// All tools for which this node or a trusted member has a setting, by name.
#[must_use]
pub fn permissions(shared: &Shared) -> Vec<Effective> {
    let tools: BTreeSet<&str> = counted(shared, Kind::TOOL_PERMISSION)
        .map(|record| &*record.id)
        .collect();
    tools
        .into_iter()
        .filter(|tool| !settings(shared, tool).is_empty())
        .map(|tool| permission(shared, tool))
        .collect()
}

/// What is in force for a tool, whether or not there is a setting for it.
#[must_use]
pub fn permission(shared: &Shared, tool: &str) -> Effective {
    let settings = settings(shared, tool);
    let own = settings.get(&shared.me).cloned();
    let mine = own.clone().unwrap_or_default();
    let others = settings.iter().filter(|(author, _)| **author != shared.me);
    let stricter = others.filter(|(_, one)| one.mode > mine.mode);
    let tightened_by: Vec<NodeId> = stricter.map(|(author, _)| *author).collect();
    let modes = tightened_by.iter().map(|author| settings[author].mode);
    let mode = modes.fold(mine.mode.max(least(shared)), ToolMode::max);
    let accepted = mine.always_accept.iter().map(ToString::to_string);
    let always_accept = match mode {
        ToolMode::Ask if shared.left_out == 0 => accepted.collect(),
        ToolMode::Ask | ToolMode::AcceptAll | ToolMode::Denied => Vec::new(),
    };
    Effective {
        tool: tool.to_owned(),
        mode,
        always_accept,
        own,
        tightened_by,
    }
}

/// What becomes of a command.
#[must_use]
pub fn decide(shared: &Shared, tool: &str, command: &str) -> Decision {
    let effective = permission(shared, tool);
    let is_accepted = || effective.always_accept.iter().any(|one| one == command);
    match effective.mode {
        ToolMode::Denied => Decision::Refuse,
        ToolMode::AcceptAll => Decision::Run,
        ToolMode::Ask if is_accepted() => Decision::Run,
        ToolMode::Ask => Decision::Ask,
    }
}

/// If not all settings could be checked, no command runs before a user is asked.
const fn least(shared: &Shared) -> ToolMode {
    match shared.left_out {
        0 => ToolMode::AcceptAll,
        _ => ToolMode::Ask,
    }
}

/// The settings of a tool, by author. One that cannot be read counts as the default: to ask.
fn settings(shared: &Shared, tool: &str) -> BTreeMap<NodeId, ToolPermission> {
    let of_tool = counted(shared, Kind::TOOL_PERMISSION).filter(|record| &*record.id == tool);
    let read = of_tool.filter_map(|record| {
        let setting = ToolPermission::decode(record.value.as_ref()?).unwrap_or_default();
        (!setting.unset).then_some((record.author, setting))
    });
    read.collect()
}
