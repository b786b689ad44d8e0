//! The inventory updates made by each task.

use messages::library::{Entry, Error, FailedModel, Inventory, ModelInfo};
use messages::ports::DriverError;

/// Four devices with 64 models each. The whole inventory is cloned to the store on each change.
const ENTRIES_MAX: usize = 256;
/// Limits display-only failures, so that they fit in the status alongside the models.
const SHOWN_FAILURES_MAX: usize = 16;

/// Serves a file that the user requested as `asked`. It is also served after a restart, unless it
/// was already served and `is_remembered` is false.
pub(crate) fn load(
    inventory: &mut Inventory,
    asked: &str,
    file: &ModelInfo,
    is_remembered: bool,
) -> Result<(), Error> {
    // `NAME=PATH` and `PATH` can give one file the same name, and only the second follows the hub's
    // `refs/main`. The user's latest choice holds.
    let is_twin = |it: &mut Entry| {
        let (old, new) = (&it.file, file);
        old.reference != new.reference && old.name == new.name && path_of(old) == path_of(new)
    };
    let twins = inventory.entries.extract_if(.., is_twin);
    let is_remembered = twins.filter(|it| it.line.is_some()).count() > 0 || is_remembered;
    let entry = insert(inventory, asked, file)?;
    if is_remembered || entry.is_on_demand {
        entry.line.get_or_insert_with(|| file.reference.clone());
    }
    entry.is_on_demand = false;
    let copies = inventory.entries.iter_mut();
    for copy in copies.filter(|entry| entry.file.id == file.id) {
        copy.is_unloaded = false;
    }
    Ok(())
}

fn path_of(file: &ModelInfo) -> &str {
    let named = file.reference.strip_prefix(&file.name);
    (named.and_then(|it| it.strip_prefix('='))).unwrap_or(&file.reference)
}

/// Offers a file, to be loaded on its first request.
pub(crate) fn offer(inventory: &mut Inventory, file: &ModelInfo) -> Result<(), Error> {
    if inventory.entry(&file.reference).is_none() {
        // Any client can trigger an offer, so it must not restore a model that the owner unloaded.
        let is_unloaded = inventory.is_unloaded(file.id);
        insert(inventory, &file.reference, file)?.is_unloaded = is_unloaded;
    }
    Ok(())
}

/// Inserts or updates a file's entry, replacing any failure recorded for it.
fn insert<'a>(
    inventory: &'a mut Inventory,
    asked: &str,
    file: &ModelInfo,
) -> Result<&'a mut Entry, Error> {
    let entries = &mut inventory.entries;
    let known = (entries.iter()).position(|it| it.file.reference == file.reference);
    let at = known.unwrap_or(entries.len());
    if known.is_none() {
        if entries.len() >= ENTRIES_MAX {
            return Err(Error::TooMany);
        }
        entries.push(Entry {
            file: file.clone(),
            is_on_demand: true,
            is_unloaded: false,
            line: None,
        });
    }
    let entry = &mut entries[at];
    entry.file = file.clone();
    let replaced = inventory.failed.extract_if(.., |failed| {
        let is_this_file = [asked, &file.reference, &file.name].contains(&&*failed.reference);
        is_this_file || failed.line.is_none() && failed.name == file.name
    });
    // The failure's line may not resolve to a file, so use this file's reference.
    if replaced.filter(|failed| failed.line.is_some()).count() > 0 {
        entry.line.get_or_insert_with(|| file.reference.clone());
    }
    Ok(entry)
}

/// Replaces the provisional id of a model that was listed at startup.
pub(crate) fn check(
    inventory: &mut Inventory,
    reference: &str,
    file: &Result<ModelInfo, DriverError>,
) {
    let is_it = |it: &Entry| it.file.reference == reference && !it.file.is_checked;
    let Some(at) = inventory.entries.iter().position(is_it) else {
        return;
    };
    match file {
        Ok(file) => inventory.entries[at].file = file.clone(),
        Err(why) => {
            let entry = inventory.entries.remove(at);
            inventory.failed.push(FailedModel {
                reference: entry.file.reference,
                name: entry.file.name,
                why: why.to_string(),
                line: entry.line.filter(|_| !entry.is_unloaded),
            });
        }
    }
}

/// Records a load failure for display, after the user has stopped waiting for the reply.
pub(crate) fn fail(inventory: &mut Inventory, reference: &str, why: &str) {
    let failed = &mut inventory.failed;
    if let Some(known) = failed.iter_mut().find(|it| it.reference == reference) {
        return why.clone_into(&mut known.why);
    }
    let is_only_shown = |failed: &FailedModel| failed.line.is_none();
    if failed.iter().filter(|it| is_only_shown(it)).count() >= SHOWN_FAILURES_MAX
        && let Some(oldest) = failed.iter().position(is_only_shown)
    {
        failed.remove(oldest);
    }
    failed.push(FailedModel::new(reference.to_owned(), why.to_owned()));
}

pub(crate) fn unload(inventory: &mut Inventory, references: &[String]) {
    for entry in &mut inventory.entries {
        entry.is_unloaded |= references.contains(&entry.file.reference);
    }
    (inventory.failed).retain(|failed| !references.contains(&failed.reference));
}

/// Removes models whose files have changed. A served file that is gone stays, unless it would keep
/// a network's copy open to all.
pub(crate) fn prune(inventory: &mut Inventory, changed: &[String]) {
    let before = inventory.clone();
    let goes = |it: &mut Entry| {
        changed.contains(&it.file.reference)
            && (it.follows_its_file() || before.has_placed(it.file.id))
    };
    let gone = inventory.entries.extract_if(.., goes);
    let failed = gone
        .filter(|it| !it.follows_its_file())
        .map(|it| FailedModel {
            reference: it.file.reference,
            name: it.file.name,
            why: "its file is missing or damaged. Load it again when it is back".to_owned(),
            line: it.line,
        });
    inventory.failed.extend(failed);
}
