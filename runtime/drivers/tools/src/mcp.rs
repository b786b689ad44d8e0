//! MCP servers: child processes, and those that speak streamable HTTP.

mod http;
pub(crate) mod opening;
mod repair;
mod server;

pub use server::Server;

use crate::child::Processes;
use crate::environment::Variables;
use crate::{Arguments, Definition, Error, REASON_BYTES, Ran, shortened};
use rmcp::RoleClient;
use rmcp::model::{CallToolRequestParams, ClientConfig, Tool};
use rmcp::service::RunningService;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// Pages of a list of tools.
const PAGES_MAX: usize = 16;
/// A server's instructions are part of every prompt.
const INSTRUCTIONS_BYTES_MAX: usize = 8 << 10;

type Client = RunningService<RoleClient, ClientConfig>;

/// A session with a server. Dropping it ends the session as the specification says: a child's input
/// is closed before it gets any signal, and a server at a URL is told.
#[derive(Debug)]
pub struct Connection {
    name: String,
    written: Server,
    expanded: Server,
    client: Client,
    _child: Option<Processes>,
}

impl Connection {
    /// Starts a server, or connects to it.
    pub async fn open(name: &str, server: &Server, variables: &Variables) -> Result<Self, Error> {
        let node = variables.whole().await;
        let expanded = server
            .expanded(node)
            .map_err(|why| unavailable(name, &why))?;
        let opened = opening::open(&expanded, node).await;
        let (client, child) =
            opened.map_err(|why| unavailable(name, &expanded.hide(&why, server)))?;
        Ok(Self {
            name: name.to_owned(),
            written: server.clone(),
            expanded,
            client,
            _child: child,
        })
    }

    /// The server's name in the settings.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the server has ended, or has closed the connection.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.client.peer().is_transport_closed()
    }

    /// What the server has told models about the use of its tools.
    #[must_use]
    pub fn instructions(&self) -> String {
        let text = self
            .client
            .peer_info()
            .and_then(|it| it.instructions.clone());
        shortened(text.unwrap_or_default().trim(), INSTRUCTIONS_BYTES_MAX)
    }

    /// Its tools at this moment.
    pub async fn list(&self) -> Result<Vec<Definition>, Error> {
        let listed = self.client.list_all_tools_with_max_pages(PAGES_MAX).await;
        let listed = listed.map_err(|why| {
            let why = if let rmcp::ServiceError::McpError(error) = why {
                format!("it does not list its tools: {}", error.message)
            } else {
                "the connection has failed.".to_owned()
            };
            unavailable(&self.name, &self.expanded.hide(&why, &self.written))
        })?;
        let define = |it: Tool| Definition {
            name: it.name.into(),
            description: it.description.unwrap_or_default().into(),
            parameters: Value::Object((*it.input_schema).clone()),
        };
        Ok(listed.items.into_iter().map(define).collect())
    }

    /// Calls a tool for at most this time, and returns about `most` bytes of its output. The server
    /// is told if the call is abandoned.
    pub async fn run(
        &self,
        (tool, arguments): (&str, &Arguments),
        (most, within): (usize, Duration),
    ) -> Ran {
        let shorten = |text: String| shortened(&text, most);
        match timeout(within, self.call(tool, arguments)).await {
            Ok(result) => Ran::of(result.map(shorten).map_err(shorten)),
            Err(_) => Ran::TimedOut(String::new()),
        }
    }

    async fn call(&self, tool: &str, arguments: &Arguments) -> Result<String, String> {
        let call = CallToolRequestParams::new(tool.to_owned()).with_arguments(arguments.clone());
        let result = self.client.peer().call_tool(call).await.map_err(|why| {
            if let rmcp::ServiceError::McpError(error) = why {
                return error.message.into_owned();
            }
            format!(
                "The connection to the MCP server {} failed. The call may have run.",
                self.name
            )
        })?;
        let parts = result.content.iter().map(|part| {
            let part = serde_json::json!(part);
            let texts = [&part["text"], &part["resource"]["text"], &part["uri"]];
            let text = texts.into_iter().find_map(Value::as_str);
            text.unwrap_or("[A part that is not text is left out.]")
                .to_owned()
        });
        let mut parts = Vec::from_iter(parts);
        // Many servers repeat their data as text, and Python's put a text into `result`.
        let is_repeated = |data: &Value| {
            let inner = data
                .get("result")
                .filter(|_| data.as_object().is_some_and(|it| it.len() == 1));
            let is = |it: &Value, text: &str| {
                *it == text || text.parse().is_ok_and(|text: Value| text == *it)
            };
            parts
                .iter()
                .any(|text| is(data, text) || inner.is_some_and(|it| is(it, text)))
        };
        let data = result.structured_content.filter(|it| !is_repeated(it));
        parts.extend(data.map(|it| it.to_string()));
        let text = parts.join("\n");
        if result.is_error == Some(true) {
            Err(text)
        } else {
            Ok(text)
        }
    }
}

fn unavailable(name: &str, why: &str) -> Error {
    Error::Server(name.to_owned(), shortened(why, REASON_BYTES))
}
