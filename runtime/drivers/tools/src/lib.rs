//! The tools that a chat can run: `read_file`, `write_file`, `shell`, and those of MCP servers.
//!
//! It decides nothing: the actor `turns` says which call runs, and for how long. Dropping a call or
//! a [`Toolbox`] ends its processes. Each error is a sentence for the user and the model.

mod arguments;
mod child;
mod files;
mod mcp;
mod shell;
#[cfg(test)]
mod tests;
mod writing;

pub use mcp::Server;

use child::Output;
use files::Folder;
use mcp::Connection;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The names of the node's own tools.
pub const BUILT_IN: [&str; 3] = [READ_FILE, WRITE_FILE, SHELL];
const READ_FILE: &str = "read_file";
const WRITE_FILE: &str = "write_file";
const SHELL: &str = "shell";
/// Their descriptions alone would fill most contexts.
const TOOLS_MAX: usize = 128;

/// The tools that a node has.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// MCP servers, by name.
    pub servers: BTreeMap<String, Server>,
    /// What `~` stands for.
    pub user_folder: Option<PathBuf>,
}

/// The tools that a user has turned on.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Choice {
    /// Those of [`BUILT_IN`], and servers.
    pub names: Vec<String>,
    /// Where the built-in ones work.
    pub folder: String,
    /// A shared prompt's selection among them, by the name of a tool or a server.
    pub only: Option<Vec<String>>,
}

/// Turns a PDF, an office file, or a text in another encoding into text. It may block.
pub type Decoder = Arc<dyn Fn(&[u8]) -> Result<String, String> + Send + Sync>;

/// The tools of one turn.
#[derive(Debug)]
pub struct Toolbox {
    tools: Vec<Tool>,
    folder: Option<Arc<Folder>>,
    connections: Vec<Connection>,
    /// Of the command that is running.
    output: Output,
}

#[derive(Debug)]
struct Tool {
    /// What the model calls it: its own name, unless an earlier tool has that.
    alias: String,
    name: String,
    description: String,
    parameters: Value,
    /// Its server's place among the connections.
    server: Option<usize>,
}

/// A call that names a tool, and has its arguments.
#[derive(Debug)]
pub struct Invocation<'a> {
    toolbox: &'a Toolbox,
    tool: &'a Tool,
    arguments: Map<String, Value>,
}

impl Settings {
    /// The whole path of a folder in which tools may work.
    ///
    /// # Errors
    /// It is no folder, or overlaps the node's home.
    pub fn folder(&self, given: &str, home: &Path) -> Result<PathBuf, String> {
        let given = Path::new(given.trim().trim_matches('"'));
        let own = given.strip_prefix("~").ok().zip(self.user_folder.as_ref());
        files::check(
            &own.map_or_else(|| given.to_owned(), |(rest, user)| user.join(rest)),
            home,
        )
    }
}

fn built_in(name: &str) -> Tool {
    let text = |about| json!({ "type": "string", "description": about });
    let path = text("A path within the user's folder");
    let (description, properties, required) = match name {
        READ_FILE => {
            let line = json!({ "type": "integer", "description": "The first line to read" });
            let about = "Read a file, or list a folder. The path . lists the user's folder.";
            (
                about,
                json!({ "path": path, "from_line": line }),
                &["path"][..],
            )
        }
        WRITE_FILE => {
            let properties = json!({ "path": path, "content": text("The whole new text") });
            (
                "Create or replace a text file.",
                properties,
                &["path", "content"][..],
            )
        }
        _ => (
            shell::ABOUT,
            json!({ "command": text("The command") }),
            &["command"][..],
        ),
    };
    Tool {
        alias: name.to_owned(),
        name: name.to_owned(),
        description: description.to_owned(),
        parameters: json!({ "type": "object", "properties": properties, "required": required }),
        server: None,
    }
}

impl Toolbox {
    /// Starts the chosen servers, and lists their tools.
    ///
    /// # Errors
    /// A name is unknown, the folder cannot be used, or a server does not start.
    pub async fn open(settings: &Settings, choice: &Choice, home: &Path) -> Result<Self, String> {
        let is_selected = |name: &str| {
            choice
                .only
                .iter()
                .all(|all| all.iter().any(|it| it == name))
        };
        let is_chosen = |name: &str| choice.names.iter().any(|it| it == name);
        let known = || {
            BUILT_IN
                .into_iter()
                .chain(settings.servers.keys().map(String::as_str))
        };
        if let Some(name) = choice
            .names
            .iter()
            .find(|name| known().all(|it| it != *name))
        {
            let known = Vec::from_iter(known()).join(", ");
            return Err(format!(
                "There is no tool or MCP server {name}. Choose from {known}."
            ));
        }
        let own = BUILT_IN
            .into_iter()
            .filter(|it| is_chosen(it) && is_selected(it));
        let mut tools = Vec::from_iter(own.map(built_in));
        let folder = match tools.is_empty() {
            true => None,
            false => Some(Arc::new(Folder::open(
                settings.folder(&choice.folder, home)?,
                settings.user_folder.as_deref(),
            )?)),
        };
        let mut connections = Vec::new();
        for (server, config) in settings.servers.iter().filter(|(name, _)| is_chosen(name)) {
            let (connection, listed) = Connection::open(server, config).await?;
            for it in listed
                .into_iter()
                .filter(|it| is_selected(server) || is_selected(&it.name))
            {
                let is_taken = tools.iter().any(|other| other.alias == it.name);
                tools.push(Tool {
                    alias: if is_taken {
                        format!("{server}_{}", it.name)
                    } else {
                        it.name.to_string()
                    },
                    name: it.name.into(),
                    description: it.description.unwrap_or_default().into(),
                    parameters: Value::Object((*it.input_schema).clone()),
                    server: Some(connections.len()),
                });
            }
            connections.push(connection);
        }
        if tools.len() > TOOLS_MAX {
            return Err(format!(
                "A chat can have {TOOLS_MAX} tools. Turn some servers off."
            ));
        }
        Ok(Self {
            tools,
            folder,
            connections,
            output: Output::default(),
        })
    }

    /// What a command had written when its call was dropped.
    #[must_use]
    pub fn unfinished_output(&self) -> String {
        self.output.take()
    }

    /// The tools as OpenAI's API takes them.
    #[must_use]
    pub fn definitions(&self) -> Vec<Value> {
        let define = |it: &Tool| {
            let function = json!({
                "name": it.alias,
                "description": it.description,
                "parameters": it.parameters,
            });
            json!({ "type": "function", "function": function })
        };
        self.tools.iter().map(define).collect()
    }

    /// Reads a call.
    ///
    /// # Errors
    /// The tool is not on, or it would not apply the arguments as they are.
    pub fn invocation(&self, name: &str, arguments: &str) -> Result<Invocation<'_>, String> {
        let tool = self.tools.iter().find(|it| it.alias == name);
        let tool = tool.ok_or_else(|| format!("The tool {name} is not turned on in this chat."))?;
        let arguments: Map<String, Value> = serde_json::from_str(arguments)
            .map_err(|error| format!("The arguments are not a JSON object: {error}"))?;
        arguments::check_names(&tool.parameters, &arguments)?;
        if tool.server.is_none() {
            arguments::check_values(&tool.parameters, &arguments)?;
        }
        Ok(Invocation {
            toolbox: self,
            tool,
            arguments,
        })
    }
}

impl Invocation<'_> {
    /// The tool's own name.
    #[must_use]
    pub fn tool(&self) -> &str {
        &self.tool.name
    }

    /// The names under which permissions know the tool. A server's tool is shown as `SERVER_TOOL`
    /// if another one has its name, so that name counts too, whichever other tools are on.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let qualified = (self.tool.server).map(|_| format!("{}_{}", self.place(), self.tool()));
        let others = self.toolbox.tools.iter().map(|it| &*it.name);
        let others = Vec::from_iter(others.chain(BUILT_IN));
        let qualified = qualified.filter(|it| !others.contains(&it.as_str()));
        let own = self.tool.name.clone();
        [own].into_iter().chain(qualified).collect()
    }

    /// The arguments as they will be used.
    #[must_use]
    pub const fn arguments(&self) -> &Map<String, Value> {
        &self.arguments
    }

    /// What `always_accept` is compared with: a command, a path, or a server's arguments as JSON.
    #[must_use]
    pub fn command(&self) -> String {
        match (self.tool.server, self.tool()) {
            (Some(_), _) => json!(self.arguments).to_string(),
            (None, SHELL) => self.text("command"),
            (None, _) => self.text("path"),
        }
    }

    /// Where it runs: a folder, or the name of a server.
    #[must_use]
    pub fn place(&self) -> String {
        match (self.tool.server, &self.toolbox.folder) {
            (Some(at), _) => self.toolbox.connections[at].name.clone(),
            (None, folder) => folder
                .iter()
                .map(|it| it.path.display().to_string())
                .collect(),
        }
    }

    fn text(&self, name: &str) -> String {
        let text = self.arguments.get(name).and_then(Value::as_str);
        text.unwrap_or_default().to_owned()
    }

    /// Runs it, and returns about `most` bytes of its output.
    ///
    /// # Errors
    /// The tool has failed.
    pub async fn run(&self, most: usize, decode: Decoder) -> Result<String, String> {
        // A command that was dropped may have written more since its output was taken.
        self.toolbox.output.take();
        let output = match (self.tool.server, self.toolbox.folder.clone()) {
            (Some(at), _) => {
                self.toolbox.connections[at]
                    .call(self.tool(), &self.arguments)
                    .await
            }
            (None, None) => Err("No folder is chosen.".to_owned()),
            (None, Some(it)) if self.tool() == SHELL => {
                return shell::run(&self.command(), &it.path, &self.toolbox.output, most).await;
            }
            (None, Some(folder)) => {
                let (path, is_read) = (self.command(), self.tool() == READ_FILE);
                let from = self.arguments.get("from_line").and_then(Value::as_u64);
                let content = self.text("content");
                let done = tokio::task::spawn_blocking(move || match is_read {
                    true => folder.read(&path, from.unwrap_or(1), most, &decode),
                    false => folder.write(&path, &content),
                });
                return done.await.map_err(|error| error.to_string())?;
            }
        };
        let shorten = |text: String| shortened(&text, text.len() as u64, most);
        output.map(shorten).map_err(shorten)
    }
}

/// The beginning of an output that has `all` bytes.
fn shortened(text: &str, all: u64, most: usize) -> String {
    let kept = &text[..text.floor_char_boundary(most)];
    match all.saturating_sub(kept.len() as u64) {
        0 => kept.to_owned(),
        more => format!("{kept}\n[{more} more bytes are left out.]"),
    }
}
