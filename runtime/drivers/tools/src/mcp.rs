//! MCP servers: child processes, and those that speak streamable HTTP.

use crate::child::{Output, Processes};
use crate::{Arguments, Definition, REASON_BYTES, Ran, shortened};
use rmcp::model::{CallToolRequestParams, Tool};
use rmcp::service::RunningService;
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{RoleClient, ServiceExt};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::process::Command;
use tokio::time::timeout;

/// The time to save its state: after its input is closed, and again after SIGTERM.
const EXIT_WAIT: Duration = Duration::from_secs(3);
/// One message of a server. Results may hold pictures.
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

/// A session with a server. Dropping it ends the session as the specification says: a child's input
/// is closed before it gets any signal, and a server at a URL is told.
#[derive(Debug)]
pub struct Connection {
    name: String,
    server: Server,
    client: Client,
    _child: Option<Processes>,
}

impl Connection {
    /// Starts a server, or connects to it.
    ///
    /// # Errors
    /// It does not start.
    pub async fn open(name: &str, server: &Server) -> Result<Self, String> {
        let opened = match server.url.is_empty() {
            true => start(server).await.map(|it| (it.0, Some(it.1))),
            false => connect(server).await.map(|it| (it, None)),
        };
        let (client, child) = opened.map_err(|why| server.unavailable(name, &why))?;
        Ok(Self {
            name: name.to_owned(),
            server: server.clone(),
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

    /// Its tools at this moment.
    ///
    /// # Errors
    /// The connection has failed.
    pub async fn list(&self) -> Result<Vec<Definition>, String> {
        let listed = self.client.list_all_tools_with_max_pages(PAGES_MAX).await;
        let listed = listed.map_err(|why| self.server.unavailable(&self.name, &why.into()))?;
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
        let shorten = |text: String| shortened(&text, text.len() as u64, most);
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
    fn unavailable(&self, name: &str, why: &Failure) -> String {
        let why = self.hide(why);
        let why = shortened(&why, why.len() as u64, REASON_BYTES);
        format!("The MCP server {name} is not available: {why}")
    }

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

/// A child's output, with the length of its last line. It fails at a line that is too long.
struct BoundedLines<R>(R, usize);

impl<R: AsyncRead + Unpin> AsyncRead for BoundedLines<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.1 > OUTPUT_BYTES_MAX {
            return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        let new = &buffer.filled()[before..];
        let after_break = new.iter().rev().position(|it| *it == b'\n');
        self.1 = after_break.unwrap_or(self.1 + new.len());
        Poll::Ready(Ok(()))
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
    // Without a network, `npx` otherwise waits over a minute for a package that it has.
    command.env("npm_config_prefer_offline", "true");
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
    match ().serve((BoundedLines(output, 0), input)).await {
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
