//! What points each coding agent at a node for one run, without a change to its files.

use crate::cli::Agent;
use serde_json::{Map, json};
use std::ffi::OsString;

/// Where an agent gets its answers.
pub(super) struct Endpoint {
    /// `http://127.0.0.1:9337`.
    pub(super) url: String,
    pub(super) key: String,
    pub(super) model: String,
    /// No agent asks for it, and each one assumes a hosted model's.
    pub(super) context: u64,
    /// The variables that exempt it from the user's proxy.
    pub(super) no_proxy: [(&'static str, String); 2],
}

/// How an agent is started.
pub(super) struct Setup {
    pub(super) arguments: Vec<OsString>,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Agent {
    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Codex => "codex",
            Self::Claude => "claude",
            Self::Opencode => "opencode",
        }
    }

    /// Its package on npm.
    pub(super) const fn package(self) -> &'static str {
        match self {
            Self::Codex => "@openai/codex",
            Self::Claude => "@anthropic-ai/claude-code",
            Self::Opencode => "opencode-ai",
        }
    }

    /// Its instructions take some 12,000 tokens, and Claude Code keeps 33,000 more free.
    pub(super) const fn context_needed(self) -> u64 {
        match self {
            Self::Codex | Self::Opencode => 32_768,
            Self::Claude => 65_536,
        }
    }

    /// `own` are the user's arguments for the agent.
    pub(super) fn setup(self, at: &Endpoint, own: &[OsString]) -> Setup {
        let (mut setup, place) = match self {
            Self::Codex => (codex(at), last_setting(own)),
            Self::Claude => (claude(at), 0),
            Self::Opencode => (opencode(at), 0),
        };
        let (before, after) = own.split_at(place);
        setup.arguments = [before, &setup.arguments, after].concat();
        setup.variables.extend(at.no_proxy.clone());
        setup
    }
}

/// A `-c` after a subcommand of Codex voids all before it, and Codex would then ask OpenAI. So ours
/// stand beside the user's last one.
fn last_setting(arguments: &[OsString]) -> usize {
    let words = arguments.iter().map(|it| it.to_string_lossy());
    let flags = words.take_while(|it| it != "--").enumerate();
    let settings = flags.filter(|(_, it)| it.starts_with("-c") || it.starts_with("--config"));
    settings.last().map_or(0, |(at, _)| at)
}

/// Other users can read a command line, so keys are passed in variables.
const KEY_VARIABLE: &str = "MESH_NODE_API_KEY";

fn codex(at: &Endpoint) -> Setup {
    // A string of JSON is one of TOML too.
    let settings = [
        ("model", json!(at.model)),
        ("model_provider", json!("mesh-node")),
        ("model_context_window", json!(at.context)),
        ("model_providers.mesh-node.name", json!("mesh-node")),
        (
            "model_providers.mesh-node.base_url",
            json!(format!("{}/v1", at.url)),
        ),
        ("model_providers.mesh-node.wire_api", json!("responses")),
        ("model_providers.mesh-node.env_key", json!(KEY_VARIABLE)),
    ];
    let flags = settings.map(|(key, value)| ["-c".into(), format!("{key}={value}").into()]);
    Setup {
        arguments: flags.concat(),
        variables: vec![(KEY_VARIABLE, at.key.clone())],
    }
}

fn claude(at: &Endpoint) -> Setup {
    let mut variables = vec![
        ("ANTHROPIC_BASE_URL", at.url.clone()),
        // The node would be sent the user's key for Anthropic.
        ("ANTHROPIC_API_KEY", String::new()),
        ("CLAUDE_CODE_MAX_CONTEXT_TOKENS", at.context.to_string()),
        // Otherwise each system prompt begins differently, and no conversation is recognised.
        ("CLAUDE_CODE_ATTRIBUTION_HEADER", "0".to_owned()),
        // Its reminder of the tokens left counts as a question in some templates.
        ("CLAUDE_CODE_TOTAL_TOKENS_REMINDER", "off".to_owned()),
    ];
    // These would send the project to a cloud, whatever the URL is.
    let clouds = [
        "CLAUDE_CODE_USE_BEDROCK",
        "CLAUDE_CODE_USE_VERTEX",
        "CLAUDE_CODE_USE_FOUNDRY",
        "CLAUDE_CODE_USE_ANTHROPIC_AWS",
        "CLAUDE_CODE_USE_ANTHROPIC_GOOGLE_CLOUD",
        "CLAUDE_CODE_USE_MANTLE",
        "CLAUDE_CODE_USE_GATEWAY",
    ];
    variables.extend(clouds.map(|name| (name, String::new())));
    // It asks other models for titles and for the work of its subagents.
    let roles = [
        "ANTHROPIC_DEFAULT_HAIKU_MODEL",
        "ANTHROPIC_DEFAULT_SONNET_MODEL",
        "ANTHROPIC_DEFAULT_OPUS_MODEL",
        "ANTHROPIC_DEFAULT_FABLE_MODEL",
        "CLAUDE_CODE_SUBAGENT_MODEL",
    ];
    variables.extend(roles.map(|name| (name, at.model.clone())));
    // Its settings override the environment, and this flag overrides its settings.
    let env = Map::from_iter(
        variables
            .iter()
            .chain(&at.no_proxy)
            .map(|(name, it)| ((*name).to_owned(), json!(it))),
    );
    let settings = json!({ "env": env }).to_string();
    variables.push(("ANTHROPIC_AUTH_TOKEN", at.key.clone()));
    let arguments = ["--settings", &settings, "--model", &at.model];
    Setup {
        arguments: arguments.map(OsString::from).into(),
        variables,
    }
}

fn opencode(at: &Endpoint) -> Setup {
    let limit = json!({ "context": at.context, "output": (at.context / 4).min(32_000) });
    let name = format!("mesh-node/{}", at.model);
    let config = json!({
        "model": name,
        "small_model": name,
        // An agent with a model of its own would send the project to that provider.
        "agent": { "build": { "model": name }, "plan": { "model": name } },
        "enabled_providers": ["mesh-node"],
        "provider": {
            "mesh-node": {
                "npm": "@ai-sdk/openai-compatible",
                "name": "mesh-node",
                "options": {
                    "baseURL": format!("{}/v1", at.url),
                    "apiKey": format!("{{env:{KEY_VARIABLE}}}"),
                },
                "models": { &at.model: { "tool_call": true, "limit": limit } },
            },
        },
    });
    Setup {
        arguments: Vec::new(),
        variables: vec![
            (KEY_VARIABLE, at.key.clone()),
            ("OPENCODE_CONFIG_CONTENT", config.to_string()),
        ],
    }
}
