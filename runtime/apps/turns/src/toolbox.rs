//! The tools of a turn: which are on, what the model calls them, and what the permissions say.

use crate::{Facts, Fault, Rule, Selection, Tool, ToolServer};
use actor::ActorRef;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Their descriptions alone would fill most contexts.
const TOOLS_MAX: usize = 128;
/// More single tools than all servers of a chat can list.
const OFF_MAX: usize = 4_096;
/// The node's own tools. Permissions know these names even where they are off.
const BUILT_IN: [&str; 3] = ["read_file", "write_file", "shell"];

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Toolbox {
    /// Whether the question came with a selection, even an empty one.
    is_chosen: bool,
    selection: Selection,
    servers: BTreeMap<String, ActorRef<ToolServer>>,
    /// The latest list of the node, and of each server.
    listed: BTreeMap<Option<String>, Vec<Tool>>,
    instructions: BTreeMap<String, String>,
    /// What the last prompt has offered, each with the name that the model calls it by.
    offered: Vec<(String, Tool)>,
}

impl Toolbox {
    pub(crate) fn new(
        selection: Option<Selection>,
        servers: BTreeMap<String, ActorRef<ToolServer>>,
    ) -> Self {
        Self {
            is_chosen: selection.is_some(),
            selection: selection.unwrap_or_default(),
            servers,
            ..Self::default()
        }
    }

    pub(crate) const fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    pub(crate) fn server(&self, name: &str) -> Option<ActorRef<ToolServer>> {
        self.servers.get(name).copied()
    }

    /// The next server that is on, by name.
    pub(crate) fn server_after(&self, last: &str) -> Option<(String, ActorRef<ToolServer>)> {
        let is_next = |name: &String| name.as_str() > last && self.has_server(name);
        let (name, server) = self.servers.iter().find(|it| is_next(it.0))?;
        Some((name.clone(), *server))
    }

    pub(crate) fn has_server(&self, name: &String) -> bool {
        self.selection.servers.contains(name)
    }

    pub(crate) fn has_list(&self, server: &str) -> bool {
        self.listed.contains_key(&Some(server.to_owned()))
    }

    pub(crate) fn set_list(&mut self, server: Option<String>, tools: Vec<Tool>) {
        self.listed.insert(server, tools);
    }

    /// Takes a server's list. Returns the names of its tools, if they have changed.
    pub(crate) fn on_listed(
        &mut self,
        server: &str,
        tools: Vec<Tool>,
        instructions: String,
    ) -> Option<Vec<String>> {
        let names = |all: &Vec<Tool>| Vec::from_iter(all.iter().map(|it| it.name.clone()));
        let now = names(&tools);
        self.instructions.insert(server.to_owned(), instructions);
        let before = self.listed.insert(Some(server.to_owned()), tools);
        Some(now).filter(|now| before.as_ref().map(names).as_ref() != Some(now))
    }

    /// Those of the servers that the last prompt has offered a tool of.
    pub(crate) fn instructions(&self) -> Vec<(String, String)> {
        let is_offered = |name| {
            self.offered
                .iter()
                .any(|it| it.1.server.as_ref() == Some(name))
        };
        let all = self
            .instructions
            .iter()
            .filter(|it| !it.1.is_empty() && is_offered(it.0));
        all.map(|it| (it.0.clone(), it.1.clone())).collect()
    }

    /// Turns off single tools. Past the limit, all servers are off.
    pub(crate) fn turn_off(&mut self, tools: &[String]) {
        let off = &mut self.selection.off;
        off.extend_from_slice(tools);
        off.sort();
        off.dedup();
        if off.len() > OFF_MAX {
            (self.selection.servers, self.selection.off) = Default::default();
        }
    }

    /// Turns off all but these tools and servers.
    pub(crate) fn keep(&mut self, names: &[String]) {
        self.selection.built_in.retain(|it| names.contains(it));
        self.selection.servers.retain(|it| names.contains(it));
    }

    pub(crate) fn is_on(&self, tool: &Tool) -> bool {
        let Selection { built_in, only, .. } = &self.selection;
        let is_selected = |name: &String| only.as_ref().is_none_or(|all| all.contains(name));
        let is_off = |server| {
            self.selection
                .off
                .contains(&format!("{server}/{}", tool.name))
        };
        match &tool.server {
            Some(it) if is_off(it) => false,
            Some(it) => self.has_server(it) && (is_selected(it) || is_selected(&tool.name)),
            None => built_in.contains(&tool.name) && is_selected(&tool.name),
        }
    }

    /// The tools for the next prompt. Each has its own name, unless an earlier one has that.
    pub(crate) fn offer(&mut self) -> Result<Vec<(String, Tool)>, Fault> {
        let mut offered = Vec::<(String, Tool)>::new();
        for tool in self.listed.values().flatten().filter(|it| self.is_on(it)) {
            if offered.len() >= TOOLS_MAX {
                let message = format!("A chat can have {TOOLS_MAX} tools. Turn some off.");
                return Err(Fault::new("tools_unavailable", &message));
            }
            let is_taken = offered.iter().any(|(alias, _)| *alias == tool.name);
            let alias = qualified(tool).filter(|_| is_taken);
            offered.push((alias.unwrap_or_else(|| tool.name.clone()), tool.clone()));
        }
        self.offered.clone_from(&offered);
        Ok(offered)
    }

    /// The tool that the model has meant, if that is still on.
    pub(crate) fn find(&self, alias: &str) -> Option<&Tool> {
        let found = self.offered.iter().find(|(name, _)| name == alias);
        found.map(|(_, tool)| tool).filter(|it| self.is_on(it))
    }

    /// The strictest rule for a tool. `facts` are about the names of [`names_of`].
    pub(crate) fn rule(&self, tool: &Tool, facts: &Facts) -> Rule {
        // Where another tool has the qualified name as its own, only a denial counts for both.
        let others = self.listed.values().flatten().map(|it| &*it.name);
        let is_shared = |name: String| others.chain(BUILT_IN).any(|it| it == name);
        let own = if qualified(tool).is_some_and(is_shared) {
            1
        } else {
            2
        };
        let rules = Vec::from_iter(facts.rules.iter().take(own).flatten());
        let is_accepted = !rules.is_empty() && rules.iter().all(|it| **it == Rule::Run);
        if facts.rules.iter().flatten().any(|it| *it == Rule::Refuse) {
            Rule::Refuse
        } else if (is_accepted || facts.is_always) && !facts.is_incomplete {
            Rule::Run
        } else {
            Rule::Ask
        }
    }
}

fn qualified(tool: &Tool) -> Option<String> {
    Some(format!("{}_{}", tool.server.as_ref()?, tool.name))
}

/// The names under which permissions know a tool, whichever of them the chat shows.
pub(crate) fn names_of(tool: &Tool) -> Vec<String> {
    [tool.name.clone()]
        .into_iter()
        .chain(qualified(tool))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tool(server: Option<&str>, name: &str) -> Tool {
        Tool {
            name: name.to_owned(),
            server: server.map(str::to_owned),
            ..Tool::default()
        }
    }

    fn toolbox(only: Option<Vec<String>>) -> Toolbox {
        let mut toolbox = Toolbox::new(
            Some(Selection {
                built_in: vec!["shell".into()],
                servers: vec!["echo".into()],
                only,
                off: Vec::new(),
            }),
            BTreeMap::new(),
        );
        let listed = ["pid", "shell", "echo_pid"].map(|it| tool(Some("echo"), it));
        toolbox.set_list(Some("echo".into()), listed.into());
        toolbox.set_list(None, vec![tool(None, "shell")]);
        toolbox
    }

    fn aliases(toolbox: &mut Toolbox) -> Vec<String> {
        toolbox
            .offer()
            .unwrap()
            .into_iter()
            .map(|it| it.0)
            .collect()
    }

    #[test]
    fn a_prompt_only_narrows_the_choice() {
        let only = vec!["pid".into(), "read_file".into()];
        assert_eq!(aliases(&mut toolbox(Some(only))), ["pid"]);
    }

    #[test]
    fn single_tools_are_turned_off_and_a_server_without_any_has_no_instructions() {
        let mut toolbox = toolbox(None);
        let tools = Vec::from(["pid", "shell"].map(|it| tool(Some("echo"), it)));
        let mut list = || toolbox.on_listed("echo", tools.clone(), "Be brief.".into());
        assert_eq!(
            [list(), list()],
            [Some(vec!["pid".into(), "shell".into()]), None]
        );
        toolbox.turn_off(&["echo/shell".into()]);
        assert_eq!(aliases(&mut toolbox), ["shell", "pid"]);
        assert_eq!(
            toolbox.instructions(),
            [("echo".into(), "Be brief.".into())]
        );
        toolbox.turn_off(&["echo/pid".into()]);
        assert_eq!(toolbox.find("pid"), None);
        assert_eq!(aliases(&mut toolbox), ["shell"]);
        assert_eq!(toolbox.instructions(), []);
    }

    #[test]
    fn a_call_of_a_tool_that_was_turned_off_does_not_reach_another_of_its_name() {
        let mut toolbox = toolbox(None);
        assert_eq!(
            aliases(&mut toolbox),
            ["shell", "pid", "echo_shell", "echo_pid"]
        );
        toolbox.keep(&["echo".into()]);
        assert_eq!(toolbox.find("shell"), None);
        assert_eq!(
            toolbox.find("echo_shell"),
            Some(&tool(Some("echo"), "shell"))
        );
    }

    #[test]
    fn a_name_that_two_tools_share_denies_both_and_accepts_only_its_owner() {
        let rule = |name, rule| {
            let rules = vec![Vec::new(), vec![rule]];
            let facts = Facts {
                rules,
                ..Facts::default()
            };
            toolbox(None).rule(&tool(Some("echo"), name), &facts)
        };
        assert_eq!(rule("shell", Rule::Run), Rule::Run);
        assert_eq!(rule("pid", Rule::Run), Rule::Ask);
        assert_eq!(rule("pid", Rule::Refuse), Rule::Refuse);
    }
}
