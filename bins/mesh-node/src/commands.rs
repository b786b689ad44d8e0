//! Commands that ask a running node, or look at a home.

mod access;
mod admin;
mod backup;
mod bench;
mod chat;
mod chat_link;
mod community;
mod config;
mod console;
mod conversations;
mod devices;
mod doctor;
mod fit;
mod import;
mod invite;
mod keys;
mod launch;
mod library;
mod maintenance;
mod manual;
mod models;
mod moving;
mod owners;
mod page_settings;
mod pull;
mod records;
mod reference;
mod remove;
mod rewind;
mod rules;
mod run;
mod sending;
mod service;
mod session;
mod status;
mod tailscale;
mod ticket;
mod together;
mod updates;
mod usage;

use crate::cli::{Cli, Command, Config as ConfigCommand, Identity, NetworkCommand, State};
use crate::file::{self, TEMPLATE};
use crate::print::Output;
use crate::serve;
use anyhow::{Context, Result, bail, ensure};
pub(crate) use config::ConfigToml;
pub(crate) use maintenance::PageMaintenance;
use messages::NodeId;
use node::operations::{Node, composed};
use node::store::{Database, Home, load_or_create};
use records::RecordsClient;
use serde_json::json;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
pub(crate) use ticket::join_by_codes;

/// How often `stop` looks whether the node is gone: for 20 seconds.
const STOP_LOOKS: u32 = 400;
/// The time between two looks.
const STOP_LOOK: Duration = Duration::from_millis(50);

#[expect(clippy::too_many_lines, reason = "an arm for each command")]
pub(crate) fn run(cli: Cli) -> Result<ExitCode> {
    let home = file::home(cli.home);
    let output = match cli.command {
        // They need no home.
        Command::Version => version(),
        Command::Devices => devices::show()?,
        Command::Completions { shell } => manual::completions(shell)?,
        Command::ManPages { folder } => manual::pages(&folder)?,
        Command::Reference { folder } => reference::write(&folder)?,
        Command::Launch(arguments) => launch::run(&home?, &arguments, cli.json)?,
        Command::Open => console::start_and_open(&home?, cli.json)?,
        Command::Serve(arguments) => return serve::run(&home?, &arguments, cli.json),
        Command::Run {
            model,
            words,
            options,
        } => {
            return run::run(&home?, &model, (&words, options), cli.json);
        }
        Command::Pull { model } => pull::run(&home?, &model, cli.json)?,
        Command::Bench { model } => bench::run(&home?, model.as_deref(), cli.json)?,
        Command::List => library::list(&home?),
        Command::Ps => library::running(&home?)?,
        Command::Show { model } => library::show(&home?, &model)?,
        Command::Rm { model } => library::remove(&home?, &model)?,
        Command::Init => init(&home?)?,
        Command::Import(arguments) => import::run(&home?, &arguments)?,
        Command::Ticket { network, command } => {
            ticket::run(&home?, network.as_deref(), command, cli.json)?
        }
        Command::Invite(arguments) => invite::invite(&home?, &arguments, cli.json)?,
        Command::Join { ticket, no_start } => invite::join(&home?, ticket, !no_start)?,
        Command::Members(of) => owners::members(&home?, of.network.as_deref())?,
        Command::Remove(arguments) => remove::run(&home?, &arguments)?,
        Command::CoOwner { name, yes, of } => {
            owners::add(&home?, of.network.as_deref(), &name, yes)?
        }
        Command::Leave { network, yes } => owners::leave(&home?, network.as_deref(), yes)?,
        Command::Pause => rules::pause(&home?, true)?,
        Command::Resume => rules::pause(&home?, false)?,
        Command::LendMemory { size } => rules::lend_memory(&home?, &size)?,
        Command::Together { stop: true, .. } => together::stop(&home?)?,
        Command::Together { model: None, .. } => together::show(&home?)?,
        Command::Together {
            model: Some(model),
            with,
            network,
            ..
        } => together::run(&home?, &model, &with, network.as_deref())?,
        Command::Limit(arguments) => rules::limit(&home?, &arguments)?,
        Command::Keys(command) => keys::run(&home?, &command)?,
        Command::Usage { days, by } => usage::show(&home?, days, &by)?,
        Command::Status => {
            let home = home?;
            let trial = "mesh-node is trying a new version, and starts again afterwards.";
            ensure!(!update::Trial::runs_in(&home), trial);
            status::show(&home)?
        }
        Command::Console(arguments) => console::run(&home?, &arguments, cli.json)?,
        Command::ChatLink { valid, end } => chat_link::run(&home?, &valid, end, cli.json)?,
        Command::Rewind(arguments) => rewind::run(&home?, &arguments)?,
        Command::Access { command } => access::run(&home?, command)?,
        Command::Admin(command) => admin::run(&home?, command)?,
        Command::Conversations(command) => conversations::run(&home?, command)?,
        Command::Send(arguments) => sending::send(&home?, &arguments, cli.json)?,
        Command::Transfers { command } => sending::run(&home?, command, cli.json)?,
        Command::Doctor => doctor::run(&home?),
        Command::Models { command } => models::run(&home?, command)?,
        Command::Prompts { of, command } => {
            records::of_prompts(&RecordsClient::new(home?, &of)?, command)?
        }
        Command::Permissions { of, command } => {
            records::of_permissions(&RecordsClient::new(home?, &of)?, command)?
        }
        Command::Network {
            command: NetworkCommand::Add { address },
            ..
        } => community::add(&home?, &address)?,
        Command::Network { of, command } => {
            let home = home?;
            if let (NetworkCommand::Set { .. }, Some(text)) = (&command, &of.network) {
                client(&home).ensure_one_network(text)?;
            }
            records::of_network(&RecordsClient::new(home, &of)?, command)?
        }
        Command::Stop => stop(&home?)?,
        Command::Service(command) => service::run(&home?, &command)?,
        Command::Update { check } => updates::run(&home?, check, cli.json)?,
        Command::Uninstall(arguments) => service::uninstall(&home?, &arguments)?,
        Command::Config(command) => match command {
            ConfigCommand::Check => config::check(&home?),
            ConfigCommand::Show => config::show(&home?)?,
            ConfigCommand::Set { key, value } => config::edit(&home?, &key, Some(&value))?,
            ConfigCommand::ImportMcp { file, replace } => {
                config::import_mcp(&home?, &file, replace)?
            }
            ConfigCommand::Unset { key } => config::edit(&home?, &key, None)?,
        },
        Command::Identity(command) => match command {
            Identity::Show => identity(&home?)?,
            Identity::Nostr { import } => community::identity(&home?, import.as_deref())?,
            Identity::Export { file } => moving::export_identity(&home?, &file)?,
            Identity::Import { file, replace } => moving::import_identity(&home?, &file, replace)?,
        },
        Command::Backup { file } => backup::create(&home?, &file)?,
        Command::Restore {
            file,
            replace,
            keep_access,
        } => backup::restore(&home?, &file, replace, keep_access)?,
        Command::State(command) => match command {
            State::Check => moving::check_state(&home?)?,
            State::Export { file } => moving::export_state(&home?, &file)?,
            State::Import { file, keep_access } => {
                moving::import_state(&home?, &file, keep_access)?
            }
        },
    };
    Ok(output.print(cli.json))
}

fn version() -> Output {
    let version = env!("CARGO_PKG_VERSION");
    let json = json!({ "version": version, "protocol": messages::wire::VERSION });
    Output::new(json, [format!("mesh-node {version}")])
}

fn init(path: &Path) -> Result<Output> {
    let home = Home::open(path)?;
    let signer = load_or_create(&home)?;
    Database::open(&home)?;
    let config = home.path().join(platform::home::CONFIG);
    if !config.exists() {
        std::fs::write(&config, &*TEMPLATE).with_context(|| config.display().to_string())?;
    }
    let node = node::id_of(&signer).to_string();
    let lines = [
        format!("home {}", home.path().display()),
        format!("node {node}"),
    ];
    Ok(Output::new(
        json!({ "home": home.path(), "node": node }),
        lines,
    ))
}

/// The node of this home, with the places in which this process finds models.
pub(crate) fn client(home: &Path) -> Node {
    let (hub, places) = (crate::library::hub_settings(), crate::library::places());
    let config = Arc::new(ConfigToml {
        home: home.to_owned(),
        warn: crate::print::error,
    });
    Node::new(home)
        .with_models(&hub, places)
        .with_config_file(Some(config))
}

/// The node that an id names, or a name or the beginning of either.
fn node_of(home: &Path, text: &str) -> Result<NodeId> {
    ensure!(
        !text.trim().is_empty(),
        "Enter a computer's name or id, or its first few characters."
    );
    if let Ok(node) = text.to_lowercase().parse() {
        return Ok(node);
    }
    let node::operations::NodeStatus { snapshot, .. } =
        client(home).snapshot().with_context(|| {
            format!("{text} is not a full id, and the connected computers could not be listed")
        })?;
    let members = snapshot.members().flat_map(|(_, fact)| &fact.members);
    let peers = snapshot.peers().map(|(_, peer, _)| peer);
    let all = peers.chain(members.map(|it| it.node));
    let found = snapshot.names().find_node(&composed(text), all);
    let text = text.to_owned();
    Ok(found.map_err(|why| node::operations::Error::UnknownMember { text, why })?)
}

fn stop(home: &Path) -> Result<Output> {
    let flag = crate::flags::read(&crate::flags::of_running(home)).drain;
    let draining = crate::serve::drain_time(home, flag).as_millis() / STOP_LOOK.as_millis();
    if !update::Trial::cancel_in(home) {
        client(home).stop()?;
    }
    for _ in 0..u128::from(STOP_LOOKS) + draining {
        if Home::open(home).is_ok() {
            return Ok(Output::new(json!({ "stopped": true }), ["stopped"]));
        }
        std::thread::sleep(STOP_LOOK);
    }
    bail!("mesh-node was asked to stop, but is still running.")
}

fn identity(path: &Path) -> Result<Output> {
    let node = match client(path).running()? {
        Some(status) => status.about.node,
        None => node::id_of(&load_or_create(&Home::open(path)?)?),
    };
    let node = node.to_string();
    Ok(Output::new(json!({ "node": node }), [node]))
}

/// The seconds in a span like `90s`, `30min`, `7 days`. A number alone could mean any of these.
fn seconds(text: &str) -> Option<u64> {
    let has_unit = text.contains(char::is_alphabetic);
    crate::units::seconds(text).ok().filter(|_| has_unit)
}
