//! The arguments of `mesh-node launch`.

use clap::{Args, ValueEnum};
use std::ffi::OsString;

#[derive(Debug, Args)]
pub(crate) struct Launch {
    /// The agent.
    #[arg(ignore_case = true)]
    pub(crate) agent: Agent,
    /// A name from `mesh-node models`, or `auto` for the largest model that is trained for tools.
    #[arg(long, value_name = "NAME", default_value = "auto")]
    pub(crate) model: String,
    /// Show the command and its variables instead of running it. They include your API key, if you
    /// have set one.
    #[arg(long)]
    pub(crate) print: bool,
    /// Arguments for the agent, after `--`.
    #[arg(last = true)]
    pub(crate) arguments: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Agent {
    /// Codex, by OpenAI.
    Codex,
    /// Claude Code, by Anthropic.
    Claude,
    /// opencode.
    Opencode,
}
