//! The top-level keys of `config.toml`. One entry gives a key's type, its check, its flag, its
//! help, its line in the template and its row in the manual.

use super::read_collector;
use super::values::Kind::{
    self, Addresses, Collector, Flag, HttpAddress, Servers, Text, Texts, Word,
};
use super::values::{Key, U16, U32, flag_help};
use crate::cli::path;
use crate::llama::Llama;
use crate::units;
use clap::{Args, ValueEnum};
use node::McpServer;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

macro_rules! keys {
    ($($name:ident: $type:ty = $kind:expr, $example:literal, $help:literal
        $(, flag($($flag:tt)*))?;)*) => {
        pub(crate) const KEYS: &[Key] = &[
            $(Key { name: stringify!($name), kind: $kind, example: $example, help: $help },)*
        ];

        #[derive(Debug, Default, Serialize, Deserialize)]
        #[serde(default)]
        pub(crate) struct File {
            $(pub(crate) $name: $type,)*
            /// Its keys, known or not.
            #[serde(skip)]
            pub(crate) set: BTreeSet<String>,
        }

        #[derive(Clone, Debug, Default, Args)]
        pub(crate) struct Serve {
            $($(#[arg($($flag)*, help = flag_help($help, $kind))] pub(crate) $name: $type,)?)*
            /// Whether upstream servers on other computers are yours, so that chats set to "Only
            /// mine" may use them. The answer is remembered.
            #[arg(long, value_name = "yes|no", hide_possible_values = true)]
            #[arg(value_parser = clap::builder::BoolishValueParser::new())]
            pub(crate) upstream_is_mine: Option<bool>,
            /// Join a network with the output of `ticket new` or `ticket new --code`. Outside the
            /// local network, add the relay to the code: 4821-9037@relay.example.org. Can be
            /// repeated.
            #[arg(long, value_name = "TICKET")]
            pub(crate) join: Vec<String>,
            /// Join a network with the ticket in this file, such as a container's secret.
            #[arg(long, value_name = "FILE", value_parser = path())]
            pub(crate) join_file: Option<PathBuf>,
            /// Only test whether a node starts on this copy of the home.
            #[arg(long = update::TRIAL_FLAG, value_name = "FOLDER", hide = true)]
            pub(crate) trial: Option<PathBuf>,
            /// Write logs to this file instead of standard error. It holds up to 8 MiB, and the
            /// previous 8 MiB are kept in FILE.old.
            #[arg(long, value_name = "FILE", value_parser = path())]
            pub(crate) log_file: Option<PathBuf>,
            #[command(flatten)]
            pub(crate) llama: Llama,
        }
    };
}

keys! {
    name: Option<String> = Text, r#""desktop""#,
        "The name that members see. `config set` changes it at once [default: the host name].";
    person: Option<String> = Text, r#""anna""#,
        "Your name in the network that this computer owns.";
    models: Vec<String> = Texts, r#"["builtin"]"#,
        "A model to serve: `builtin`, the path of a .gguf file, or a name in the models folder.",
        flag(long = "model", value_name = "REF");
    engine: Option<EngineKind> = Word(&["llama", "scripted"]), r#""llama""#,
        "The engine that runs the models [default: llama].", flag(long, value_enum);
    scripted_rate: Option<u32> = U32, "50",
        "The scripted engine's speed, in tokens per second for each job. 0 means as fast as \
         possible [default: 50].", flag(long, value_name = "N", value_parser = rate);
    upstreams: Vec<String> = Texts, r#"["http://127.0.0.1:11434"]"#,
        "Also offer the models of another server, such as Ollama, LM Studio, vLLM or llama.cpp. \
         Example: http://127.0.0.1:11434.", flag(long = "upstream", value_name = "URL");
    upstream_key_file: Option<PathBuf> = Text, "'upstream.key'",
        "A file containing the upstream server's API key. The key is sent only to that server, so \
         there can be only one.", flag(long, value_name = "FILE", value_parser = path());
    api: Option<SocketAddr> = HttpAddress, r#""127.0.0.1:9337""#,
        "The address of the OpenAI-compatible API. A loopback address covers IPv4 and IPv6 \
         [default: 127.0.0.1:9337, or the port in MESH_API_PORT].",
        flag(long, value_name = "ADDR", value_parser = units::http_address);
    console: Option<SocketAddr> = HttpAddress, r#""127.0.0.1:3131""#,
        "The address of the management API [default: 127.0.0.1:3131, or the port in \
         MESH_CONSOLE_PORT].", flag(long, value_name = "ADDR", value_parser = units::http_address);
    public: Option<SocketAddr> = HttpAddress, r#""127.0.0.1:9338""#,
        "The address for a reverse proxy or a tunnel. It serves the API and the chat, and always \
         requires a key [default: 127.0.0.1:9338 if `public_url` is set].",
        flag(long, value_name = "ADDR", value_parser = units::http_address);
    public_url: Option<String> = Kind::PublicUrl, r#""https://ai.example.org""#,
        "The address at which browsers reach that proxy. Links for phones and guests use it.",
        flag(long, value_name = "URL");
    listen: Vec<SocketAddr> = Addresses, r#"["0.0.0.0:7337", "[::]:7337"]"#,
        "The UDP address that other computers connect to [default: every interface, IPv4 and \
         IPv6].", flag(long, value_name = "ADDR", value_parser = units::address);
    relays: Vec<String> = Texts, r#"["public"]"#,
        "A relay for members that cannot reach each other directly. Give the address that \
         mesh-relay prints, `public` for the relays run by the makers of iroh, `wss://…` for a \
         Nostr relay, or `stun:…` for a STUN server. This computer's own network can have four.",
        flag(long = "relay", value_name = "URL");
    mdns: bool = Flag, "true",
        "Find members on the local network even after their addresses change. This announces this \
         computer's id and addresses to every computer on the local network.", flag(long);
    port_mapping: bool = Flag, "true",
        "Ask the router to forward mesh-node's UDP port (PCP, NAT-PMP, UPnP). Members can then \
         connect directly from anywhere. `--relay public` also does this.", flag(long);
    neighbours_sought: Option<u16> = U16, "64",
        "Connect to more members below this many sessions per network [default: 64].";
    neighbours_kept: Option<u16> = U16, "256",
        "Close idle sessions above this many. It is at least 4 × neighbours_sought [default: \
         256].";
    api_key_file: Option<PathBuf> = Text, "'api.key'",
        "A file with one line: the API key that clients must send. It is required unless `api` \
         and `console` are loopback addresses.",
        flag(long, value_name = "FILE", value_parser = path());
    hosts: Vec<String> = Texts, r#"["node.lan"]"#,
        "Host names that clients may use, besides localhost.";
    origins: Vec<String> = Texts, r#"["http://localhost:3000"]"#,
        "Sites whose pages may call the API; `*` for all.";
    drain: Option<u64> = Kind::Time, r#""2min""#,
        "On a stop, fail /readyz, refuse new requests after three seconds, and wait up to this \
         long for running ones. After a change, run `service install` again [default: wait ten \
         seconds, and refuse nothing].",
        flag(long, value_name = "TIME", value_parser = units::seconds);
    auto_update: Option<node::updater::Mode> = Word(&["off", "notify", "install"]), r#""notify""#,
        "Check for a new version daily (`notify`), and also install it (`install`). Computers that \
         share a model take turns. `config set` changes it at once [default: off, and the page \
         asks].";
    log: Option<LogForm> = Word(&["pretty", "json"]), r#""pretty""#,
        "The log format [default: pretty]. Logs go to standard error. Set `MESH_LOG` to filter \
         them, for example to `warn,job=info`.", flag(long, value_enum);
    otlp: Option<String> = Collector, r#""http://127.0.0.1:4318""#,
        "Send request traces to this collector, using OTLP over HTTP.",
        flag(long, value_name = "URL", value_parser = read_collector);
    sandbox: Option<bool> = Flag, "true",
        "Set this to false only if the sandbox stops models from loading [default: true].";
    mcp: BTreeMap<String, McpServer> = Servers,
        r#"{ NAME = { command = "uvx", args = ["PACKAGE"] } }"#,
        "MCP servers, whose tools a chat can use. `config import-mcp` adds them from JSON.";
    llama: Llama = Kind::Llama, "{ threads = 6 }",
        "The model settings: threads, context, devices, memory and others.";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EngineKind {
    /// llama.cpp, in a child process.
    Llama,
    /// Deterministic tokens, for tests.
    Scripted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogForm {
    /// Readable text.
    Pretty,
    /// One JSON object per line.
    Json,
}

fn rate(text: &str) -> Result<u32, String> {
    let wanted = "enter tokens per second as a whole number, for example 50";
    text.parse().map_err(|_| wanted.to_owned())
}
