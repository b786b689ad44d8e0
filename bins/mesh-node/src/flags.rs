//! The flags of the running node, which `config show` names: they win over `config.toml`.

use crate::cli::Serve;
use crate::file::{API_VARIABLE, CONSOLE_VARIABLE, variable};
use anyhow::{Context, Result};
use clap::Parser;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

#[cfg(test)]
mod tests;

/// The home's file of these flags. It is valid only while the node runs.
const FLAGS: &str = platform::home::FLAGS;
/// Variables that are as good as a flag.
const VARIABLES: [&str; 2] = [API_VARIABLE, CONSOLE_VARIABLE];

/// Writes down how this process was started.
pub(crate) fn remember(home: &Path) -> Result<()> {
    let variables = VARIABLES.into_iter().filter_map(|name| {
        let value = variable(name)?.into_string().ok()?;
        Some(format!("{name}={value}"))
    });
    let arguments = std::env::args_os().map(|text| text.to_string_lossy().into_owned());
    let flags: Vec<String> = variables.chain(of_serve(arguments)).collect();
    fs::write(home.join(FLAGS), serde_json::to_vec(&flags)?)
        .with_context(|| format!("could not write {}", home.join(FLAGS).display()))
}

/// The flags with which the home's node was started; the caller knows that it runs.
pub(crate) fn of_running(home: &Path) -> Vec<String> {
    // An embedded node writes none.
    let text = fs::read(home.join(FLAGS)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

/// The settings that such flags stand for; none where this version does not know them all.
pub(crate) fn read(flags: &[String]) -> Serve {
    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct Flags {
        #[command(flatten)]
        serve: Serve,
    }
    let is_flag = |text: &&String| !VARIABLES.iter().any(|name| text.starts_with(name));
    let read = Flags::try_parse_from(flags.iter().filter(is_flag));
    read.map_or_else(|_| Serve::default(), |flags| flags.serve)
}

/// This program's arguments, for starting the node again. Joining again would undo a `leave`.
pub(crate) fn for_restart(mut arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut kept = Vec::new();
    while let Some(argument) = arguments.next() {
        match &*argument.to_string_lossy() {
            "--join" | "--join-file" => drop(arguments.next()),
            text if text.starts_with("--join") => {}
            _ => kept.push(argument.clone()),
        }
    }
    kept
}

/// A relay's address without the secret that proves the right to use it.
fn without_secret(relay: &str) -> String {
    relay.split('#').next().unwrap_or_default().to_owned()
}

/// The flags of a `serve` command that are settings, without the secrets in their URLs.
fn of_serve(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut flags = Vec::new();
    let mut is_serve = false;
    let mut arguments = arguments.skip(1);
    while let Some(argument) = arguments.next() {
        match &*argument {
            "--home" | "--join" | "--join-file" => drop(arguments.next()),
            "--json" => {}
            "serve" if !is_serve => is_serve = true,
            text if text.starts_with("--home=") || text.starts_with("--join") => {}
            "--relay" => {
                let relay = arguments.next().unwrap_or_default();
                flags.extend([argument, without_secret(&relay)]);
            }
            text if text.starts_with("--relay=") => flags.push(without_secret(text)),
            _ => flags.push(crate::redact::url(&argument)),
        }
    }
    flags
}
