//! MCP servers: child processes, and those that speak streamable HTTP.

use crate::child::{Output, Processes};
use rmcp::model::{CallToolRequestParams, Tool};
use rmcp::service::RunningService;
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{RoleClient, ServiceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::timeout;

/// `npx` and `uvx` download a server when it first starts.
const START_WAIT: Duration = Duration::from_secs(120);
/// The time to save its state: after its input is closed, and again after SIGTERM.
const EXIT_WAIT: Duration = Duration::from_secs(3);
/// All that a child may send in one turn, and one message over HTTP. Results may hold pictures.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
/// What is kept of a child's log, to say why it does not start.
const LOG_BYTES_MAX: usize = 2_000;
/// Pages of a list of tools.
const PAGES_MAX: usize = 16;

/// A table `[mcp.NAME]` of the settings. It has a command or a URL.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// The program to start.
    pub command: String,
    /// Its arguments.
    pub args: Vec<String>,
    /// Its additional variables.
    pub env: BTreeMap<String, String>,
    /// Where a server listens.
    pub url: String,
    /// What is sent with each request to it.
    pub headers: BTreeMap<String, String>,
}

impl fmt::Debug for Server {
    /// Most fields can hold a key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Server({})", self.command)
    }
}

impl Server {
    /// Checks it without starting it.
    ///
    /// # Errors
    /// What is wrong.
    pub fn check(&self, name: &str) -> Result<(), &'static str> {
        let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
        let is_http = |it: reqwest::Url| ["http", "https"].contains(&it.scheme());
        if !(1..=32).contains(&name.len()) || !name.bytes().all(is_plain) {
            Err("a server's name has up to 32 letters, digits, - and _")
        } else if crate::BUILT_IN.contains(&name) {
            Err("a built-in tool has this name, so choose another one")
        } else if self.command.is_empty() == self.url.is_empty() {
            Err("set either command or url")
        } else if !self.url.is_empty() && !self.url.parse().is_ok_and(is_http) {
            Err("url must begin with http:// or https://")
        } else {
            Ok(())
        }
    }
}

type Client = RunningService<RoleClient, ()>;
type Failure = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) name: String,
    client: Client,
    _child: Option<Processes>,
}

impl Connection {
    pub(crate) async fn open(name: &str, server: &Server) -> Result<(Self, Vec<Tool>), String> {
        let opening = async {
            let (client, child) = match server.url.is_empty() {
                true => start(server)
                    .await
                    .map(|(client, child)| (client, Some(child)))?,
                false => (connect(server).await?, None),
            };
            let tools = client.list_all_tools_with_max_pages(PAGES_MAX).await?.items;
            let name = name.to_owned();
            Ok::<_, Failure>((
                Self {
                    name,
                    client,
                    _child: child,
                },
                tools,
            ))
        };
        let opened = timeout(START_WAIT, opening).await;
        let opened = opened.unwrap_or_else(|_| Err("it does not answer".into()));
        opened.map_err(|why| {
            format!(
                "The MCP server {name} is not available: {}",
                server.hide(&why)
            )
        })
    }

    pub(crate) async fn call(
        &self,
        tool: &str,
        arguments: &Map<String, Value>,
    ) -> Result<String, String> {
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
        let text = match result.structured_content {
            Some(value) if result.content.is_empty() => value.to_string(),
            Some(_) | None => Vec::from_iter(parts).join("\n"),
        };
        if result.is_error == Some(true) {
            Err(text)
        } else {
            Ok(text)
        }
    }
}

impl Server {
    /// An error without the URL, which may hold a key.
    fn hide(&self, error: &Failure) -> String {
        let Ok(url) = self.url.parse::<reqwest::Url>() else {
            return error.to_string();
        };
        // reqwest removes the password from the URL that it reports, and servers quote the path.
        let path = Some(url.path()).filter(|it| *it != "/");
        let parts = [url.query(), url.fragment(), path, url.password()]
            .into_iter()
            .flatten();
        let secrets = parts.chain(self.headers.values().map(String::as_str));
        let text = error.to_string().replace(url.as_str(), "its address");
        secrets
            .filter(|it| !it.is_empty())
            .fold(text, |text, it| text.replace(it, "…"))
    }
}

async fn start(server: &Server) -> Result<(Client, Processes), Failure> {
    // On Windows `npx` is a script, which only the shell finds.
    let mut command = Command::new(if cfg!(windows) {
        "cmd"
    } else {
        &server.command
    });
    if cfg!(windows) {
        command.args(["/D", "/C", &server.command]);
    }
    command.args(&server.args).envs(&server.env);
    let failed = |error| format!("cannot start {}: {error}", server.command);
    let mut child = Processes::spawn(command, EXIT_WAIT).map_err(failed)?;
    let errors = child.first.stderr().take();
    #[expect(
        clippy::disallowed_methods,
        reason = "it ends with the child, which may log while it saves after the connection is gone"
    )]
    let log = tokio::spawn(async move {
        let output = Output::default();
        output.read(errors, LOG_BYTES_MAX).await;
        output.take()
    });
    let pipes = child.first.stdout().take().zip(child.first.stdin().take());
    let (output, input) = pipes.ok_or("it has no pipes")?;
    match ().serve((output.take(OUTPUT_BYTES_MAX as u64), input)).await {
        Ok(client) => Ok((client, child)),
        Err(error) => {
            drop(child);
            let said = log.await.unwrap_or_default();
            Err(if said.trim().is_empty() {
                error.into()
            } else {
                said.trim().into()
            })
        }
    }
}

async fn connect(server: &Server) -> Result<Client, Failure> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Only the address in the settings may get a call, or the headers.
    let client = reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .build()?;
    let mut config = StreamableHttpClientTransportConfig::with_uri(server.url.as_str())
        .max_sse_event_size(OUTPUT_BYTES_MAX)
        .max_json_response_size(OUTPUT_BYTES_MAX)
        // That would send a call again.
        .reinit_on_expired_session(false);
    for (name, value) in &server.headers {
        config.custom_headers.insert(name.parse()?, value.parse()?);
    }
    Ok(
        ().serve(StreamableHttpClientTransport::with_client(client, config))
            .await?,
    )
}
