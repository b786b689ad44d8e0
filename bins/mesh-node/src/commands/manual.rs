//! What shells and `man` read of the command line.

use crate::cli::Cli;
use crate::print::{self, Output};
use anyhow::{Context, Result};
use clap::CommandFactory;
use clap_complete::{Shell, generate};
use std::path::Path;

pub(super) fn completions(shell: Shell) -> Result<Output> {
    let mut script = Vec::new();
    generate(shell, &mut Cli::command(), "mesh-node", &mut script);
    // For Bash, clap_complete spells a hyphen in the program's name in two ways, and so never
    // recognises a subcommand.
    let script = String::from_utf8(script)?.replace("mesh__subcmd__node", "mesh__node");
    print::bytes(script.as_bytes())?;
    Ok(Output::default())
}

/// Writes a page for each command into a folder.
pub(super) fn pages(folder: &Path) -> Result<Output> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    clap_mangen::generate_to(Cli::command(), folder)?;
    Ok(Output::default())
}
