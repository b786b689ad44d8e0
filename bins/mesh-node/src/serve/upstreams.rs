//! Asks once whether an upstream server on another computer is the user's own.

use crate::print;
use anyhow::{Context, Result};
use node::Upstream;
use platform::{durable, files, home};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// Marks the servers that are the user's own. `are_mine` answers for all of them.
pub(super) fn with_owners(
    home: &Path,
    servers: Vec<Upstream>,
    are_mine: Option<bool>,
) -> Result<Vec<Upstream>> {
    let file = home.join(home::UPSTREAMS);
    // Without the file no server counts as the user's, which is safe.
    let stored = std::fs::read(&file).unwrap_or_default();
    let stored: BTreeMap<String, bool> = serde_json::from_slice(&stored).unwrap_or_default();
    let mut answers = stored.clone();
    for server in servers.iter().filter(|it| !it.is_own()) {
        let address = server.address();
        let answer = match are_mine.or_else(|| answers.get(address).copied()) {
            None => ask(address)?,
            known => known,
        };
        answers.extend(answer.map(|it| (address.to_owned(), it)));
    }
    if answers != stored {
        let bytes = serde_json::to_vec(&answers)?;
        let written = files::make_folder(home).and_then(|()| durable::replace(&file, &bytes));
        written.with_context(|| format!("cannot write {}", file.display()))?;
    }
    let mark = |it: Upstream| match answers.get(it.address()) {
        Some(true) => it.own(),
        Some(false) | None => it,
    };
    Ok(servers.into_iter().map(mark).collect())
}

/// `None` if nobody is there to answer.
fn ask(address: &str) -> io::Result<Option<bool>> {
    if !platform::terminal::is_attended() {
        print::note(&format!(
            "Chats set to “Only mine” do not use {address}. If that computer is yours, start once \
             with `--upstream-is-mine yes`."
        ));
        return Ok(None);
    }
    let question =
        format!("Is {address} your own computer? Chats set to “Only mine” may then use it. [y/N]");
    let answer = print::ask(&question)?.trim().to_lowercase();
    Ok(Some(matches!(&*answer, "y" | "yes")))
}
