//! `mesh-node access`: who can use or manage this computer.

use super::client;
use crate::cli::AccessCommand;
use crate::print::Output;
use anyhow::Result;
use messages::NodeId;
use messages::access::Row;
use node::commands::now;
use serde_json::json;
use std::path::Path;

const REVIEW: &str = "A backup does not know what you have revoked since. To revoke access, run \
                      `mesh-node access revoke ID`. To keep the rest, run `mesh-node access keep`.";

pub(super) fn run(home: &Path, command: Option<AccessCommand>) -> Result<Output> {
    let client = client(home);
    Ok(match command {
        None | Some(AccessCommand::List) => {
            let list = client.access()?;
            let output = Output::of(&list, list.value.access.iter().map(line));
            match (list.value.access.is_empty(), list.value.restored) {
                (true, _) => output.note("No key, browser, phone or other computer has access."),
                (false, true) => output.note(REVIEW),
                (false, false) => output,
            }
        }
        Some(AccessCommand::Revoke { id }) => Output::of(&client.revoke_access(&id)?, ["Revoked."]),
        Some(AccessCommand::Keep) => Output::of(&client.keep_access()?, ["Kept."]),
    })
}

fn line(row: &Row) -> String {
    let short = row
        .id
        .split_once(':')
        .and_then(|(kind, id)| Some(format!("{kind}:{}", id.parse::<NodeId>().ok()?.short())));
    let end = match row
        .until
        .map(|end| end.since(now()).as_millis().div_ceil(60_000))
    {
        _ if row.suspended => " (suspended)".to_owned(),
        Some(minutes @ ..120) => format!(" (for {minutes} min)"),
        Some(minutes @ ..2_880) => format!(" (for {} hours)", minutes / 60),
        Some(minutes) => format!(" (for {} days)", minutes / 1_440),
        None if row.basis.is_empty() => String::new(),
        None => format!(" (ends with {})", row.basis),
    };
    format!(
        "{:<25} {}: {}{end}",
        short.as_ref().unwrap_or(&row.id),
        row.who,
        row.rights
    )
}

/// Adds who has access again after a restore.
pub(super) fn with_restored(home: &Path, mut output: Output) -> Output {
    let list = match client(home).access() {
        Ok(list) => list.value,
        Err(why) => {
            return output.note(format!(
                "Check who has access with `mesh-node access`. {why}"
            ));
        }
    };
    if list.access.is_empty() || !list.restored {
        // If the marker stays, the page asks for a review once.
        let _ = client(home).keep_access();
        return output;
    }
    output.json["access"] = json!(list.access);
    let output = output.note("These have access again:");
    list.access
        .iter()
        .fold(output, |all, it| all.note(format!("  {}", line(it))))
        .note(REVIEW)
}
