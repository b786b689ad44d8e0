//! `mesh-node backup` and `restore`: a whole node in one file, without its models.

use super::client;
use super::moving::{faults, identity_of};
use crate::file::File;
use crate::print::{self, Output};
use anyhow::{Context, Result, anyhow};
use node::id_of;
use node::operations::ExportState;
use node::store::backup::{self, Written};
use node::store::{Home, HomeError, NodeSigner, State, random_bytes};
use platform::files;
use serde_json::json;
use std::fs::{self, OpenOptions};
use std::io::{BufWriter, ErrorKind};
use std::path::{Component, Path, PathBuf};

pub(super) fn create(home: &Path, file: &Path) -> Result<Output> {
    let signer = identity_of(home)?;
    let (node, state) = (id_of(&signer), exported_state(home, &signer)?);
    let mut options = OpenOptions::new();
    let out = files::open_private(options.write(true).create_new(true), file).map_err(|error| {
        if error.kind() == ErrorKind::AlreadyExists {
            return anyhow!("{} already exists. Choose a new file name.", file.display());
        }
        anyhow!("{}: {error}", file.display())
    })?;
    let KeyFiles { inside, outside } = KeyFiles::of(home);
    let write = || -> Result<Written> {
        let written = backup::write(home, &state, &inside, BufWriter::new(&out))?;
        out.sync_all()?;
        std::path::absolute(file)?
            .parent()
            .map_or(Ok(()), files::sync)?;
        Ok(written)
    };
    // Half a backup must not pass for one.
    let written = write().inspect_err(|_| drop(fs::remove_file(file)));
    let Written {
        files,
        mut left_out,
    } = written.with_context(|| file.display().to_string())?;
    let itself = node::real_path(&std::path::absolute(file)?);
    left_out.retain(|name| node::real_path(&home.join(name)) != itself);
    left_out.extend(outside.iter().map(|file| file.display().to_string()));
    let json =
        json!({ "node": node.to_string(), "file": file, "files": files, "left_out": left_out });
    let mut output = Output::new(
        json,
        [format!("Backed up computer {node} to {}.", file.display())],
    );
    if !left_out.is_empty() {
        output = output.note(format!(
            "Not in the backup: {}. Copy these yourself if you need them.",
            left_out.join(", ")
        ));
    }
    if let Some(warning) = missing_chats(home, &State::open(&state, node)?) {
        output.json["chats_warning"] = json!(warning);
        output = output.note(warning);
    }
    Ok(output.note(
        "Models are not in the backup. The file contains this computer's secret keys, so keep it \
         as safe as a password.",
    ))
}

/// A warning about the chats on linked computers. Only a running node can count them.
fn missing_chats(home: &Path, state: &State) -> Option<String> {
    let what = match client(home).get(node::ChatOverview {}) {
        Ok(all) => match all.iter().filter(|it| it["computer"].is_string()).count() {
            0 => return None,
            count => format!("{count} of your chats, kept on linked computers"),
        },
        Err(_) if state.has(&node::operations::links_row()) => {
            "any chats that are kept only on linked computers".to_owned()
        }
        Err(_) => return None,
    };
    Some(format!(
        "This backup lacks {what}. Back those computers up too, or turn copies on first."
    ))
}

/// The export of the database, from the node if that runs.
fn exported_state(home: &Path, signer: &NodeSigner) -> Result<Vec<u8>> {
    match Home::open(home) {
        Err(HomeError::Taken { .. }) => {}
        locked => {
            let state = State::of(&locked?)?;
            faults(&state.contents())
                .iter()
                .for_each(|it| print::error(it));
            return Ok(state.seal(signer)?);
        }
    }
    let state = export_running(home)?;
    State::open(&state, id_of(signer))?;
    Ok(state)
}

/// The export of a running node's database.
pub(super) fn export_running(home: &Path) -> Result<Vec<u8>> {
    let random = random_bytes()?;
    let number = u64::from_le_bytes(
        *random
            .first_chunk()
            .context("Could not generate a random number.")?,
    );
    client(home).run(ExportState { number }).map_err(|why| {
        anyhow!(
            "Could not export the data while mesh-node is running ({why}). Stop it and try \
                 again."
        )
    })?;
    let path = backup::export_path(home, number);
    let state = fs::read(&path).with_context(|| path.display().to_string());
    let _ = fs::remove_file(path);
    state
}

/// The files with API keys that the settings name.
#[derive(Default)]
struct KeyFiles {
    /// By their paths below the home.
    inside: Vec<String>,
    outside: Vec<PathBuf>,
}

impl KeyFiles {
    fn of(home: &Path) -> Self {
        let named = File::read(home).map(|(file, _)| [file.api_key_file, file.upstream_key_file]);
        let mut all = Self::default();
        for file in named.into_iter().flatten().flatten() {
            let plain = |part: Component<'_>| {
                let is_plain = matches!(part, Component::Normal(_));
                is_plain.then_some(part.as_os_str().to_str()?.to_owned())
            };
            // An absolute path would not lead to the restored file.
            match file
                .components()
                .map(plain)
                .collect::<Option<Vec<String>>>()
            {
                Some(parts) if !file.starts_with("~") => all.inside.push(parts.join("/")),
                Some(_) | None => all.outside.push(file),
            }
        }
        all
    }
}

pub(super) fn restore(home: &Path, file: &Path, replaces: bool, keeps: bool) -> Result<Output> {
    let at = || file.display().to_string();
    let from = fs::File::open(file).with_context(at)?;
    let restored = backup::restore(home, from, replaces).with_context(at)?;
    let node = restored.node;
    let json = json!({ "node": node.to_string(), "file": file });
    let output = Output::new(json, [format!("Restored computer {node}.")]);
    let output = with_left(output, &restored.left);
    let output =
        output.note("If you moved to a new computer, do not start mesh-node on the old one again.");
    super::access::with_restored(home, with_kept(output, &restored.kept), keeps)
}

/// Adds which networks were skipped.
pub(super) fn with_left(mut output: Output, left: &[messages::NetworkId]) -> Output {
    output.json["left"] = left.iter().map(ToString::to_string).collect();
    output.notes.extend(left.iter().map(|network| {
        format!(
            "Network {network} was not restored, because this computer has left it. To join again, \
             ask for a new invitation."
        )
    }));
    output
}

/// Adds which entries the home has kept as they were.
pub(super) fn with_kept(mut output: Output, kept: &[String]) -> Output {
    output.json["kept"] = json!(kept);
    if kept.is_empty() {
        return output;
    }
    output.note(format!(
        "These differ from the file and were left unchanged: {}. To restore everything, choose an \
         empty folder with `--home`.",
        kept.join(", ")
    ))
}
