//! The settings of `config.toml`. One entry gives a key's type, its check, its flag, its help, its
//! line in the template and its row in the manual.

use super::read_collector;
use super::values::Kind::{
    self, Addresses, Batch, Collector, Context, Flag, HttpAddress, Limit, Models, Servers, Size,
    Text, Texts, Time, Word,
};
use super::values::{Key, U16, U32, flag_help};
use crate::cli::path;
use crate::llama::{bytes, limit};
use crate::units;
use clap::builder::PossibleValuesParser as Words;
use clap::{Args, ValueEnum};
use node::{CacheChoice, Kernels, McpServer, Speculation};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

macro_rules! keys {
    ($($name:ident: $type:ty = $kind:expr, $example:literal, $help:literal
        $(, flag($($flag:tt)*))?;)*
    [llama] $($model_name:ident: $model_type:ty = $model_kind:expr, $model_example:literal,
        $model_help:literal, flag($($model_flag:tt)*) $(, per_model($own:ty))?;)*) => {
        pub(crate) const KEYS: &[Key] = &[
            $(Key { name: stringify!($name), kind: $kind, example: $example, help: $help },)*
        ];

        /// Those of the table `llama`.
        pub(crate) const MODEL_KEYS: &[Key] = &[
            $(Key {
                name: stringify!($model_name),
                kind: $model_kind,
                example: $model_example,
                help: $model_help,
            },)*
            Key {
                name: "models",
                kind: Models,
                example: "{ NAME = { context = 8192 } }",
                help: "Settings for single models, by their names.",
            },
        ];

        /// Those that the table of a single model can have too.
        pub(crate) const PER_MODEL: &[&str] =
            &[$($({ let _: Option<$own>; stringify!($model_name) },)?)*];

        // What is not set follows the machine.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Args, Deserialize, Serialize)]
        #[command(next_help_heading = "Models and hardware")]
        #[serde(default)]
        pub(crate) struct Llama {
            $(#[arg($($model_flag)*, help = flag_help($model_help, $model_kind))]
            pub(crate) $model_name: $model_type,)*
            #[arg(skip)]
            pub(crate) models: BTreeMap<String, OfModel>,
        }

        #[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
        #[serde(default)]
        pub(crate) struct OfModel {
            $($(#[serde(skip_serializing_if = "is_unset")] pub(crate) $model_name: $own,)?)*
        }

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
    drain: Option<u64> = Time, r#""2min""#,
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

    [llama]
    threads: Option<u32> = U32, "6",
        "The number of threads to use [default: this computer's number of performance cores, \
         within any CPU quota].", flag(long, value_name = "N", value_parser = units::count::<u32>),
        per_model(Option<u32>);
    context: Option<u32> = Context, "32768",
        "The maximum number of tokens in a request and its answer combined [default: as many as \
         the model and the memory allow, up to 131072].",
        flag(long, value_name = "TOKENS", value_parser = units::context), per_model(Option<u32>);
    parallel: Option<u32> = U32, "4",
        "How many requests each model answers at once. Further requests wait [default: 32; 4 with \
         --exact, and for models with recurrent layers or a sliding window].",
        flag(long, value_name = "N", value_parser = units::count::<u32>), per_model(Option<u32>);
    gpu_layers: Option<u32> = U32, "20",
        "How many layers of each model to put on the GPU, if this build supports GPUs. 0 uses \
         only the processor [default: as many as fit].",
        flag(long, value_name = "N", value_parser = units::count::<u32>), per_model(Option<u32>);
    devices: Vec<String> = Texts, r#"["CUDA0"]"#,
        "A GPU to use, as named by `mesh-node devices` [default: all].",
        flag(long = "device", value_name = "NAME"), per_model(Vec<String>);
    memory: Option<u64> = Size, r#""6GiB""#,
        "The memory limit on each device for models and running requests combined, such as 6GiB \
         [default: all free memory on a graphics card; in main memory, requests get half of what \
         the models leave free].", flag(long, value_name = "SIZE", value_parser = bytes),
        per_model(Option<u64>);
    exact: bool = Flag, "true",
        "Keep an answer byte-identical when another computer takes it over. Both computers need \
         the same build, processor and settings. This is much slower when several requests run at \
         once.", flag(long), per_model(Option<bool>);
    batch: Option<u32> = Batch, "2048",
        "How many tokens of a prompt are computed at once, from 32 to 8192. More can be faster, \
         and take more memory [default: 512; 2048 for a mixture of experts that is larger than \
         the graphics card].", flag(long, value_name = "TOKENS", value_parser = units::batch),
        per_model(Option<u32>);
    cache_type: Option<String> = Word(&CacheChoice::WORDS), r#""q8_0""#,
        "How a model stores its context. q8_0 needs about half the memory of f16, and q4_0 a \
         quarter [default: auto, which uses q8_0 if there is too little memory for a long \
         context].",
        flag(long, value_name = "TYPE", ignore_case = true,
            value_parser = Words::new(CacheChoice::WORDS)), per_model(Option<String>);
    speculation: Option<String> = Word(&Speculation::WORDS), r#""off""#,
        "When to draft tokens ahead (speculative decoding), which can speed up answers [default: \
         auto, which drafts as long as that is measurably faster].",
        flag(long, value_name = "WHEN", ignore_case = true,
            value_parser = Words::new(Speculation::WORDS)), per_model(Option<String>);
    draft: Option<String> = Text, r#""smollm2-135m""#,
        "The path or name of a small model that drafts tokens for the largest one. Both must be \
         of the same family [default: the model's own MTP head, if any].",
        flag(long, value_name = "MODEL"), per_model(Option<String>);
    with: Vec<String> = Texts, r#"["anna"]"#,
        "Split the largest model between this computer and these members, and no others. Name \
         people or computers, as shown by `members`. They must allow it with `lend-memory`.",
        flag(long, value_name = "NAME", value_delimiter = ','), per_model(Vec<String>);
    idle_unload: Option<u64> = Time, r#""10min""#,
        "Unload a model after this long without a request, such as 10min. The next request loads \
         it again [default: models stay in memory].",
        flag(long, value_name = "TIME", value_parser = units::seconds);
    disk_cache: Option<u64> = Size, r#""4GiB""#,
        "Disk space for caching conversations while their model is unloaded. 0 turns the cache \
         off [default: 4GiB].", flag(long, value_name = "SIZE", value_parser = bytes);
    kernels: Option<String> = Word(&Kernels::WORDS), r#""llama.cpp""#,
        "Whose code computes on the processor [default: auto, which times both and takes the \
         faster].",
        flag(long, value_name = "WHOSE", ignore_case = true,
            value_parser = Words::new(Kernels::WORDS));
    gpu_memory: Option<u64> = Limit, r#""6GiB""#,
        "The memory limit on each GPU, such as 6GiB. --memory applies as well.",
        flag(long, value_name = "SIZE", value_parser = limit);
    main_memory: Option<u64> = Limit, r#""8GiB""#,
        "The limit for main memory, including an integrated GPU's, such as 8GiB. --memory applies \
         as well.", flag(long, value_name = "SIZE", value_parser = limit);
}

fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
