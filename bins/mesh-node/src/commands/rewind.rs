//! `mesh-node rewind`.

use super::client;
use crate::cli::Rewind as Arguments;
use crate::error_code::Usage;
use crate::print::Output;
use anyhow::{Context, Result, bail};
use node::operations::{Recording, Rewind};
use node::store::create;
use serde_json::json;
use std::path::Path;

pub(super) fn run(home: &Path, arguments: &Arguments) -> Result<Output> {
    let actor = arguments.actor.trim();
    let step = match &arguments.file {
        Some(_) => Recording::Save,
        None if arguments.end => Recording::End,
        None if arguments.begin => Recording::Begin {
            is_private: arguments.private,
        },
        None => bail!(Usage(
            "Name a file for the recording, or add `--begin` or `--end`."
        )),
    };
    let answer = client(home).get(Rewind {
        actor: actor.to_owned(),
        step,
    })?;
    let done = match (answer, &arguments.file) {
        (Some(bytes), Some(file)) => {
            create(file, &bytes)
                .with_context(|| format!("Could not create the new file {}", file.display()))?;
            "saved"
        }
        _ if arguments.end => "ended",
        _ => "recording",
    };
    let json = json!({ "actor": actor, "done": done });
    Ok(Output::new(json, [format!("{done} {actor}")]))
}
