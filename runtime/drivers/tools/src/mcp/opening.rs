//! Starts a server or connects to it, and agrees on a version of the protocol.

use super::repair::Lines;
use super::{Client, Server, http};
use crate::child::{Output, Processes};
use crate::environment::Environment;
use rmcp::model::{ClientConfig, Implementation, ProtocolVersion};
use rmcp::service::{ClientInitializeError, ClientLifecycleMode, ClientServiceExt};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::Command;

/// The time to save its state: after its input is closed, and again after SIGTERM.
const EXIT_WAIT: Duration = Duration::from_secs(3);
/// What is kept of a child's log, to say why it does not start.
const LOG_BYTES_MAX: usize = 2_000;
/// Most servers answer the first with one of their own. Those that refuse are offered the next.
const VERSIONS: [ProtocolVersion; 5] = [
    ProtocolVersion::V_2025_11_25,
    ProtocolVersion::V_2026_07_28,
    ProtocolVersion::V_2025_06_18,
    ProtocolVersion::V_2025_03_26,
    ProtocolVersion::V_2024_11_05,
];

type Opened = (Client, Option<Processes>);

/// Why an attempt has failed, and what another one may change.
struct Refusal(String, Remedy);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    None,
    Version,
    Slash,
}

/// An error is the reason for the first failure, as a clause.
pub(super) async fn open(server: &Server, node: &Environment) -> Result<Opened, String> {
    let (mut server, mut first, mut at) = (server.clone(), None, 0);
    loop {
        let opened = match server.url.is_empty() {
            true => start(&server, node, &VERSIONS[at]).await,
            false => connect(&server, &VERSIONS[at]).await,
        };
        let Refusal(why, remedy) = match opened {
            Ok(opened) => return Ok(opened),
            Err(refusal) => refusal,
        };
        let url = server.url.parse::<reqwest::Url>().ok();
        match url.filter(|it| remedy == Remedy::Slash && !it.path().ends_with('/')) {
            Some(mut url) => {
                url.set_path(&format!("{}/", url.path()));
                server.url = url.into();
            }
            None if remedy == Remedy::Version && at + 1 < VERSIONS.len() => at += 1,
            None => return Err(first.unwrap_or(why)),
        }
        first.get_or_insert(why);
    }
}

fn handshake(version: &ProtocolVersion) -> (ClientConfig, ClientLifecycleMode) {
    let mut config = ClientConfig::default();
    config.protocol_version = version.clone();
    config.client_info = Implementation::new("mesh-node", env!("CARGO_PKG_VERSION"));
    let preferred_versions = vec![version.clone()];
    match version.has_initialize() {
        true => (config, ClientLifecycleMode::Initialize),
        false => (config, ClientLifecycleMode::Discover { preferred_versions }),
    }
}

impl From<String> for Refusal {
    fn from(why: String) -> Self {
        Self(why, Remedy::None)
    }
}

impl From<ClientInitializeError> for Refusal {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are invalid answers"
    )]
    fn from(error: ClientInitializeError) -> Self {
        use ClientInitializeError as Error;
        let version = |why: &str| Self(why.to_owned(), Remedy::Version);
        match error {
            Error::JsonRpcError(it) => version(&format!("it refused the session: {}", it.message)),
            Error::UncorrelatedErrorResponse { .. } => version("it refused the session."),
            Error::NoCompatibleProtocolVersion { .. } => {
                version("it uses a version of MCP that mesh-node does not know.")
            }
            Error::TransportError { error, .. } => match error.error.downcast_ref() {
                Some(failure) => Self(
                    http::explain(failure),
                    match http::status_of(failure) {
                        Some(301 | 302) => Remedy::Slash,
                        Some(400) => Remedy::Version,
                        _ => Remedy::None,
                    },
                ),
                None => "it closed the connection.".to_owned().into(),
            },
            Error::ConnectionClosed(_) => "it closed the connection.".to_owned().into(),
            _ => "its answer is not valid.".to_owned().into(),
        }
    }
}

async fn connect(server: &Server, version: &ProtocolVersion) -> Result<Opened, Refusal> {
    let ((config, mode), transport) = (handshake(version), http::transport(server)?);
    Ok((config.serve_with_lifecycle(transport, mode).await?, None))
}

/// Instructions for Windows often put `cmd /c` before `npx`, which would cut an argument at `&`.
/// A whole command line, as one argument, is left to `cmd`.
pub(crate) fn without_cmd<'a>(
    command: &'a str,
    arguments: &'a [String],
    is_windows: bool,
) -> (&'a str, &'a [String]) {
    let is_cmd = is_windows && ["cmd", "cmd.exe"].contains(&&*command.to_lowercase());
    let is_syntax = |it: &String| ["&", "&&", "|", "||"].contains(&&**it) || it.contains('%');
    match arguments {
        [flag, program, rest @ ..] if is_cmd && flag.eq_ignore_ascii_case("/c") => {
            let is_plain = !program.contains(' ') && !arguments.iter().any(is_syntax);
            if is_plain {
                (program, rest)
            } else {
                (command, arguments)
            }
        }
        _ => (command, arguments),
    }
}

fn command_of(server: &Server, node: &Environment) -> Result<Command, String> {
    let mut own = if server.inherit_env == Some(true) {
        node.clone()
    } else {
        node.basic()
    };
    // Without a network, `npx` otherwise waits over a minute for a package that it has.
    own.set("npm_config_prefer_offline", "true");
    server
        .env
        .iter()
        .for_each(|(name, value)| own.set(name, value));
    let (given, user) = (
        Path::new(&server.cwd),
        node.user_folder().unwrap_or_else(|| Path::new(".")),
    );
    let folder = match server.cwd.is_empty() && !server.is_imported() {
        true => PathBuf::from("."),
        // A service's account may have no folder.
        false if server.cwd.is_empty() && !user.is_dir() => std::env::temp_dir(),
        false => user.join(given.strip_prefix("~").unwrap_or(given)),
    };
    if !folder.is_dir() {
        return Err(format!("its folder {} was not found.", folder.display()));
    }
    let (program, arguments) = without_cmd(&server.command, &server.args, cfg!(windows));
    let program = own.find(program, &folder);
    let is_script = program
        .extension()
        .is_some_and(|it| !it.eq_ignore_ascii_case("exe"));
    if is_script && crate::shell::is_on_network(&folder) {
        return Err("it cannot start in a network folder. Map that to a drive letter.".to_owned());
    }
    let mut command = Command::new(program);
    command
        .env_clear()
        .args(arguments)
        .envs(&own.0)
        .current_dir(folder);
    Ok(command)
}

async fn start(
    server: &Server,
    node: &Environment,
    version: &ProtocolVersion,
) -> Result<Opened, Refusal> {
    let (name, command) = (&server.command, command_of(server, node)?);
    let mut child = Processes::spawn(command, EXIT_WAIT).map_err(|error| {
        match error.kind() == ErrorKind::NotFound {
            true => format!("{name} was not found. Install it, or enter its full path."),
            false => format!("cannot start {name}: {error}"),
        }
    })?;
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
    let (output, input) = pipes.ok_or_else(|| "it has no pipes.".to_owned())?;
    let (config, mode) = handshake(version);
    let refusal = match config
        .serve_with_lifecycle((Lines::new(output), input), mode)
        .await
    {
        Ok(client) => return Ok((client, Some(child))),
        Err(error) => Refusal::from(error),
    };
    drop(child);
    let said = log.await.unwrap_or_default();
    Err(match refusal.1 == Remedy::None && !said.trim().is_empty() {
        true => said.trim().to_owned().into(),
        false => refusal,
    })
}
