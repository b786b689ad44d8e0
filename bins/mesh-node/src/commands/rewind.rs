//! `mesh-node rewind`.

use super::answer_of;
use crate::cli::Rewind as Arguments;
use crate::print::Output;
use anyhow::{Context, Result, bail};
use messages::Label;
use node::control::{Request, Response, Rewind};
use node::store::create;
use serde_json::json;
use std::path::Path;

pub(super) fn run(home: &Path, arguments: &Arguments) -> Result<Output> {
    let actor =
        Label::try_from(arguments.actor.trim()).context("this is not an actor's address")?;
    let recording = match &arguments.file {
        Some(_) => Rewind::Save,
        None if arguments.end => Rewind::End,
        None if arguments.begin => Rewind::Begin {
            is_private: arguments.private,
        },
        None => bail!("Name a file for the recording, or add `--begin` or `--end`."),
    };
    let request = Request::Rewind {
        actor: actor.clone(),
        recording,
    };
    let answer = answer_of(home, None, &request)?;
    let done = match (answer, &arguments.file) {
        (Response::Recording(bytes), Some(file)) => {
            create(file, &bytes)
                .with_context(|| format!("Could not create the new file {}", file.display()))?;
            "saved"
        }
        _ if arguments.end => "ended",
        _ => "recording",
    };
    let json = json!({ "actor": actor.to_string(), "done": done });
    Ok(Output::new(json, [format!("{done} {actor}")]))
}
