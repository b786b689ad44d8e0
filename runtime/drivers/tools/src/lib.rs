//! The tools that a chat can run: `read_file`, `write_file`, `shell`, and those of MCP servers.
//!
//! It decides nothing: the actors of `turns` say which call runs, and for how long. Dropping a call
//! or a [`Connection`] ends its processes. Each error is a sentence for the user and the model.

mod arguments;
mod child;
mod environment;
mod error;
mod files;
mod mcp;
mod shell;
#[cfg(test)]
mod tests;
mod writing;

pub use environment::Variables;
pub use error::Error;
pub use mcp::{Connection, Server};

use child::Output;
use files::Folder;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The names of the node's own tools.
pub const BUILT_IN: [&str; 3] = [READ_FILE, WRITE_FILE, SHELL];
const READ_FILE: &str = "read_file";
const WRITE_FILE: &str = "write_file";
const SHELL: &str = "shell";
/// An error may quote what a model or a server wrote.
const REASON_BYTES: usize = 2_000;

/// The tools that a node has.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// MCP servers, by name.
    pub servers: BTreeMap<String, Server>,
    /// What `~` stands for.
    pub user_folder: Option<PathBuf>,
    /// What servers and commands start with.
    pub variables: Variables,
}

/// The tools that a user has turned on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Choice {
    /// Those of [`BUILT_IN`], and servers.
    pub names: Vec<String>,
    /// Where the built-in ones work.
    pub folder: String,
    /// A shared prompt's selection among them, by the name of a tool or a server.
    pub only: Option<Vec<String>>,
    /// Single tools of servers that are off, each as `SERVER/TOOL`.
    pub off: Vec<String>,
}

/// Turns a PDF, an office file, or a text in another encoding into text. It may block.
pub type Decoder = Arc<dyn Fn(&[u8]) -> std::io::Result<String> + Send + Sync>;

/// A tool, as a model is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its name.
    pub name: String,
    /// What it does.
    pub description: String,
    /// The JSON Schema of its arguments.
    pub parameters: Value,
}

/// How a call has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ran {
    /// With this output.
    Done(String),
    /// With this error.
    Failed(String),
    /// It has run out of time, after this output.
    TimedOut(String),
}

/// The folder in which the node's own tools work.
#[derive(Clone, Debug)]
pub struct Workspace {
    folder: Arc<Folder>,
    /// The path as its user wrote it. On Windows, only this has the letter of a network drive.
    given: PathBuf,
    variables: Variables,
}

/// The arguments of a call.
pub type Arguments = Map<String, Value>;

impl Settings {
    /// The whole path of a folder in which tools may work.
    ///
    /// # Errors
    /// It is no folder, or overlaps the node's home.
    pub fn folder(&self, given: &str, home: &Path) -> Result<PathBuf, Error> {
        let given = self.path_of(given);
        let found = files::check(&given, home).map_err(Error::Folder)?;
        Ok(if shell::is_on_network(&found) {
            given
        } else {
            found
        })
    }

    fn path_of(&self, given: &str) -> PathBuf {
        let given = Path::new(given.trim().trim_matches('"'));
        let own = given.strip_prefix("~").ok().zip(self.user_folder.as_ref());
        own.map_or_else(|| given.to_owned(), |(rest, user)| user.join(rest))
    }

    /// Opens such a folder.
    pub fn workspace(&self, given: &str, home: &Path) -> Result<Workspace, Error> {
        let given = self.path_of(given);
        let folder = files::check(&given, home);
        let folder = folder.and_then(|it| Folder::open(it, self.user_folder.as_deref()));
        let folder = Arc::new(folder.map_err(Error::Folder)?);
        Ok(Workspace {
            folder,
            given,
            variables: self.variables.clone(),
        })
    }

    /// Checks that each name is that of a built-in tool or of a server.
    pub fn check_names(&self, names: &[String]) -> Result<(), Error> {
        let servers = self.servers.keys().map(String::as_str);
        let known = Vec::from_iter(BUILT_IN.into_iter().chain(servers));
        let unknown = names.iter().find(|it| !known.contains(&it.as_str()));
        unknown.map_or(Ok(()), |name| {
            let known = known.iter().map(|it| (*it).to_owned());
            Err(Error::UnknownName(name.clone(), known.collect()))
        })
    }
}

/// The definition of one of [`BUILT_IN`].
#[must_use]
pub fn built_in(name: &str) -> Definition {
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
    Definition {
        name: name.to_owned(),
        description: description.to_owned(),
        parameters: json!({ "type": "object", "properties": properties, "required": required }),
    }
}

/// Reads the arguments of a call. A server checks their values itself.
///
/// # Errors
/// The tool would not apply them as they are.
pub fn arguments(schema: &Value, is_built_in: bool, text: &str) -> Result<Arguments, Error> {
    let read = || {
        let all: Arguments = serde_json::from_str(text)
            .map_err(|error| format!("The arguments are not a JSON object: {error}"))?;
        arguments::check_names(schema, &all)?;
        if is_built_in {
            arguments::check_values(schema, &all)?;
            shell::check(&text_of(&all, "command"), cfg!(windows))?;
        }
        Ok(all)
    };
    read().map_err(|why: String| Error::Arguments(shortened(&why, REASON_BYTES)))
}

/// What `always_accept` is compared with for a built-in tool: a command, or a path.
#[must_use]
pub fn subject(tool: &str, arguments: &Arguments) -> String {
    text_of(arguments, if tool == SHELL { "command" } else { "path" })
}

fn text_of(arguments: &Arguments, name: &str) -> String {
    let text = arguments.get(name).and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

impl Ran {
    fn of(result: Result<String, String>) -> Self {
        result.map_or_else(Self::Failed, Self::Done)
    }
}

impl Workspace {
    /// Its whole path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.folder.path
    }

    /// Runs a built-in tool for at most this time, and returns about `most` bytes of its output.
    pub async fn run(
        &self,
        (tool, arguments): (&str, &Arguments),
        (most, within): (usize, Duration),
        decode: Decoder,
    ) -> Ran {
        let (subject, output) = (subject(tool, arguments), Output::default());
        let running = async {
            if tool == SHELL {
                let mut paths = [self.path(), &self.given].into_iter();
                let folder = paths
                    .find(|it| !shell::is_on_network(it))
                    .ok_or(shell::ON_NETWORK)?;
                let variables = self.variables.whole().await.basic();
                return shell::run(&subject, (folder, &variables), &output, most).await;
            }
            let (folder, is_read) = (Arc::clone(&self.folder), tool == READ_FILE);
            let from = arguments.get("from_line").and_then(Value::as_u64);
            let (path, content) = (subject.clone(), text_of(arguments, "content"));
            let done = tokio::task::spawn_blocking(move || match is_read {
                true => folder.read(&path, from.unwrap_or(1), most, &decode),
                false => folder.write(&path, &content),
            });
            let done = done.await.map_err(|error| error.to_string())?;
            done.map_err(|why| shortened(&why, REASON_BYTES))
        };
        let ran = timeout(within, running).await;
        ran.map_or_else(|_| Ran::TimedOut(output.take()), Ran::of)
    }
}

/// The two ends of a long text. An error is usually at the end.
fn shortened(text: &str, most: usize) -> String {
    let output = Output::default();
    output.add(text.as_bytes(), most);
    output.take()
}
