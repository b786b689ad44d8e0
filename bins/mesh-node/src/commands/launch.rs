//! `mesh-node launch`: starts a coding agent with the models of the network.

mod agents;
mod no_proxy;

use super::client;
use super::run::{api_of, local_client};
use super::session::{KEEPS_RUNNING, start_for_good};
use super::status::snapshot_of;
use crate::cli::{Agent, Launch};
use crate::file::variable;
use crate::print::{self, Output};
use agents::{Endpoint, Setup};
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A node that has just started has read its models and met its members by then.
const STARTING: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(200);

/// Returns only with `--print`, or with an error: the agent takes this process's place.
pub(super) fn run(home: &Path, launch: &Launch, as_json: bool) -> Result<Output> {
    let agent = launch.agent;
    ensure!(
        launch.print || !as_json,
        crate::error_code::Usage("`--json` works only together with `--print`.")
    );
    let program = (!launch.print).then(|| find(agent)).transpose()?;
    if client(home).running()?.is_none() {
        ensure!(
            !launch.print,
            "mesh-node is not running. Start it with `mesh-node open`, and try again."
        );
        platform::files::make_folder(home).with_context(|| home.display().to_string())?;
        start_for_good(home)?;
        print::note(KEEPS_RUNNING);
    } else if !launch.print {
        // If `mesh-node run` has started the node, the end of its chat must not stop it.
        let _ = std::fs::remove_file(home.join(platform::home::RUN_NODE));
    }
    let (url, key) = api_of(home)?;
    // Agents refuse to start without a key.
    let key = key.unwrap_or_else(|| "none".to_owned());
    let about = about_model(home, (&url, &key), &launch.model)?;
    let (name, context) = likely_model(agent, &about);
    let model = model_to_ask(&about, name).to_owned();
    let endpoint = Endpoint {
        no_proxy: no_proxy::variables(agent, &url),
        url,
        key,
        model,
        context,
    };
    let setup = agent.setup(&endpoint, &launch.arguments);
    let notes = notes_on(agent, &about, (name, context));
    let Some(program) = program else {
        return Ok(notes
            .into_iter()
            .fold(printed(launch, &endpoint, &setup), Output::note));
    };
    notes.iter().for_each(|note| print::note(note));
    let mut command = Command::new(&program);
    command.args(setup.arguments);
    command.envs(setup.variables);
    Err(replace_with(&mut command))
        .with_context(|| format!("Could not start {}", program.display()))
}

/// On Windows, npm installs a `.cmd` file, which `Command` does not look for.
fn find(agent: Agent) -> Result<PathBuf> {
    let endings: &[&str] = if cfg!(windows) {
        &["exe", "cmd"]
    } else {
        &[""]
    };
    let (name, path) = (agent.program(), variable("PATH").unwrap_or_default());
    // An empty entry would mean the project's folder, whose files nobody has vouched for.
    let folders = std::env::split_paths(&path).filter(|it| it.is_absolute());
    let mut files = folders.flat_map(|folder| {
        endings
            .iter()
            .map(move |it| folder.join(name).with_extension(it))
    });
    files.find(|file| file.is_file()).with_context(|| {
        let package = agent.package();
        format!("{name} is not installed. Install it with `npm install -g {package}`.")
    })
}

/// The answer of `GET /v1/models/{model}`.
fn about_model(home: &Path, (url, key): (&str, &str), model: &str) -> Result<Value> {
    let client = local_client().build()?;
    let mut url = reqwest::Url::parse(url)?;
    if let Ok(mut path) = url.path_segments_mut() {
        path.extend(["v1", "models", model]);
    }
    let mut is_told = false;
    loop {
        let answer = client.get(url.clone()).bearer_auth(key).send();
        let answer = answer.context("mesh-node is not responding")?;
        let is_found = answer.status().is_success();
        let about: Value = serde_json::from_slice(&answer.bytes()?)?;
        let is_starting = Duration::from_micros(snapshot_of(home)?.1.uptime.0) < STARTING;
        // A better model may still come.
        if is_found && (about["mesh"]["tools"] == true || about["id"] != "auto" || !is_starting) {
            return Ok(about);
        }
        // A model's loading ends, with success or without.
        if about["error"]["reason"] == "loading" {
            if !std::mem::replace(&mut is_told, true) {
                print::note("Waiting for the model to load…");
            }
        } else if !is_starting {
            let why = about["error"]["message"].as_str();
            bail!("{}", why.unwrap_or("mesh-node gave an unexpected answer."));
        }
        std::thread::sleep(POLL);
    }
}

/// The best model with room for the agent, or else the one with the most, and its context. An agent
/// that is told a longer one would outgrow that model in the middle of a task.
fn likely_model(agent: Agent, about: &Value) -> (&str, u64) {
    let all = about["mesh"]["models"].as_array().into_iter().flatten();
    let all = all.map(|it| (&it["id"], it["context"].as_u64().unwrap_or(0)));
    let best = all.min_by_key(|(_, context)| agent.context_needed().saturating_sub(*context));
    let named = (&about["id"], about["mesh"]["context"].as_u64().unwrap_or(0));
    let (name, context) = best.unwrap_or(named);
    (name.as_str().unwrap_or_default(), context)
}

/// `auto` begins with the best model, even if that is too short for the agent.
fn model_to_ask<'a>(about: &'a Value, likely: &'a str) -> &'a str {
    match about["id"].as_str() {
        Some(id) if about["mesh"]["models"][0]["id"] == likely => id,
        Some(_) | None => likely,
    }
}

fn notes_on(agent: Agent, about: &Value, (name, context): (&str, u64)) -> Vec<String> {
    let (program, needed) = (agent.program(), agent.context_needed());
    let mut notes = vec![format!("{program} uses {name}.")];
    if about["mesh"]["tools"] != true {
        notes.push(format!(
            "{name} is not known to be trained for tools, so it may use them badly. The page marks \
             suitable models with \"Tools\"."
        ));
    }
    if context < needed {
        notes.push(format!(
            "{program} needs a context of {needed} tokens, but only {context} are available. It \
             may fail or forget."
        ));
    }
    notes
}

fn printed(launch: &Launch, at: &Endpoint, setup: &Setup) -> Output {
    let arguments = setup.arguments.iter().map(|it| it.to_string_lossy());
    let command = Vec::from_iter([launch.agent.program().into()].into_iter().chain(arguments));
    let variables = setup.variables.iter();
    let env = Map::from_iter((variables.clone()).map(|(name, it)| ((*name).to_owned(), json!(it))));
    let json = json!({ "command": command, "env": env, "model": at.model, "context": at.context });
    let exports = variables.map(|(name, value)| format!("export {name}={}", quoted(value)));
    let line = Vec::from_iter(command.iter().map(|it| quoted(it))).join(" ");
    Output::new(json, exports.chain([line]))
}

/// A word as a POSIX shell reads it back. Members choose the names of models.
fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:=".contains(it);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(unix)]
fn replace_with(command: &mut Command) -> std::io::Error {
    std::os::unix::process::CommandExt::exec(command)
}

/// Windows cannot replace a process. Ctrl-C reaches both, and is the agent's to handle.
#[cfg(windows)]
fn replace_with(command: &mut Command) -> std::io::Error {
    let mut run = || {
        let runtime = tokio::runtime::Runtime::new()?;
        let _context = runtime.enter();
        let _ignored = tokio::signal::windows::ctrl_c()?;
        command.status()
    };
    match run() {
        Ok(status) => std::process::exit(status.code().unwrap_or(1)),
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_told_the_context_of_the_best_model_that_has_room_for_it() {
        let models = [("large", 8_192), ("medium", 32_768), ("small", 60_000)];
        let models = models.map(|(id, context)| json!({ "id": id, "context": context }));
        let about = json!({ "id": "auto", "mesh": { "models": models, "context": 60_000 } });
        assert_eq!(likely_model(Agent::Codex, &about), ("medium", 32_768));
        assert_eq!(likely_model(Agent::Claude, &about), ("small", 60_000));
        assert_eq!(model_to_ask(&about, "medium"), "medium");
        assert_eq!(model_to_ask(&about, "large"), "auto");
    }
}
