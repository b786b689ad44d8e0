//! `mesh-node pull`: a model from members of this node's networks, or from the hub.

mod members;
mod progress;

use super::client;
use super::session::Session;
use crate::error_code::Coded;
use crate::file::{self, File};
use crate::library::{endpoint, hub_settings, places};
use crate::print::{self, Output};
use anyhow::Result;
use hub::{FetcherConfig, Hub, HubName};
use members::ThroughNode;
use messages::downloader::{Downloaded, Failure};
use progress::Shown;
use serde_json::json;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;

/// How the progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A line that changes, or one for each tenth where nobody watches.
    Text,
    /// An object a second.
    Json,
}

impl Form {
    pub(super) const fn new(as_json: bool) -> Self {
        if as_json { Self::Json } else { Self::Text }
    }
}

pub(super) fn run(home: &Path, named: &str, as_json: bool) -> Result<Output> {
    let session = Session::open(home)?;
    // Only a running node reaches members. The hub is reached without one.
    let is_speakers = named.trim().eq_ignore_ascii_case(hub::SPEAKERS);
    if HubName::parse(named, &endpoint()).is_none() && !is_speakers {
        session.start_node()?;
    }
    let Downloaded { name, path } = pull(home, named, Form::new(as_json))?;
    client(home).offer(&name);
    if as_json {
        // One line, after those of the progress.
        print::line(&json!({ "model": name, "path": path }).to_string());
        return Ok(Output::default());
    }
    if is_speakers {
        let line = "The speaker model is downloaded. This computer's Whisper models can now tell \
                    speakers apart.";
        return Ok(Output::new(json!(null), [line.to_owned()]));
    }
    let example = match name.starts_with("whisper-") {
        true => "select Speak in the chat at `mesh-node console --open`".to_owned(),
        false => format!("run `mesh-node run {name}`"),
    };
    let line = format!("{name} is downloaded, and will load on first use. To try it, {example}.");
    Ok(Output::new(json!(null), [line]))
}

/// Downloads a model, unless it is there.
pub(super) fn pull(home: &Path, named: &str, form: Form) -> Result<Downloaded> {
    let (file, _) = File::read(home)?;
    let config = FetcherConfig {
        home: home.to_owned(),
        hub: hub_settings(),
        speakers: hub::SpeakersSource::default(),
        places: places(),
        llama: file.llama.settings(&file.llama),
        tuning: file.llama.tuning(&file.llama),
        engine_command: file::engine_command()?,
    };
    let (members, mut shown) = (Arc::new(ThroughNode(home.to_owned())), Shown::new(form));
    let model = hub::pull(config, named, members, &mut |status| shown.tell(status));
    shown.end();
    if let Err(Failure::TooLarge { repo, bytes, .. }) = &model
        && form == Form::Text
        && super::together::offer(home, (repo, repo), *bytes)?
    {
        // The group is for this repository now, so the offer is not made again.
        return pull(home, named, form);
    }
    if let Err(Failure::Unknown(_)) = model {
        return Err(unknown(named, form));
    }
    Ok(model?)
}

/// The error for a name that is neither here nor a repository's. It may be a typo, or anything else
/// that the user has pasted, so the hub hears of it only if the user agrees.
pub(super) fn unknown(named: &str, form: Form) -> anyhow::Error {
    let why = format!("{named} was not found on this computer, and no member offers it");
    let hub = match Hub::new(hub_settings()) {
        Ok(hub) => hub,
        Err(error) => return error.into(),
    };
    let endpoint = hub.endpoint();
    let can_ask = form == Form::Text && io::stdin().is_terminal() && io::stderr().is_terminal();
    let agrees = can_ask && {
        let question = format!("{named} was not found. Search {endpoint} for it? [y/N]");
        print::ask(&question).is_ok_and(|it| it.trim().starts_with(['y', 'Y']))
    };
    let next = match agrees {
        true => hub.near(named),
        false => format!(". You can browse models at {endpoint}/models?library=gguf"),
    };
    let why = format!("{why}. To download a model, give its name as ORG/NAME{next}");
    Coded("model_not_found", why).into()
}
