//! `mesh-node import`.

use crate::cli::Import;
use crate::file::TEMPLATE;
use crate::print::Output;
use anyhow::Result;
use import::{Became, Item, Plan, Source, Terms};
use node::store::{BEGUN, Home};
use serde_json::{Value, json};
use std::path::Path;

/// Imports a foreign home into this one, or shows what would be imported.
pub(super) fn run(home: &Path, arguments: &Import) -> Result<Output> {
    Source::check_apart(&arguments.from, home)?;
    let plan = Plan::of(&Source::read(&arguments.from)?)?;
    let from = arguments.from.to_string_lossy();
    let mut rows = Vec::new();
    let mut is_changed = false;
    if arguments.dry_run {
        rows.extend(plan.items.iter().map(|item| match item.aim() {
            Some(aim) => row(item, "planned", Some(aim), &item.note),
            None => row(item, "left", None, &item.note),
        }));
    } else {
        let terms = Terms {
            from: &from,
            now: node::operations::now(),
            template: &TEMPLATE,
        };
        let home = Home::open(home)?;
        for outcome in import::import(&home, &plan, &terms)? {
            let item = outcome.item;
            is_changed |= matches!(outcome.became, Became::New(_));
            rows.push(match outcome.became {
                Became::New(what) => row(item, "new", Some(what), &item.note),
                Became::Known(what) => row(item, "known", Some(what), &item.note),
                Became::Left(why) => row(item, "left", None, &why),
            });
        }
    }
    let (items, lines): (Vec<Value>, Vec<String>) = rows.into_iter().unzip();
    let json = json!({
        "from": from,
        "dry_run": arguments.dry_run,
        "changed": is_changed,
        "items": items,
    });
    let mut output = Output::new(json, lines);
    if arguments.dry_run && home.join(BEGUN).exists() {
        let begun =
            "This folder is already in use. It will keep its identity and all its other data.";
        output = output.note(begun);
    } else if !is_changed && !arguments.dry_run {
        let nothing = "Nothing was changed: everything that can be imported is already here.";
        output.lines.push(nothing.to_owned());
    }
    Ok(output)
}

/// An item and what it became here, for scripts and for users. The note says why it is left out, or
/// what there is to do.
fn row(item: &Item, state: &str, became: Option<String>, note: &str) -> (Value, String) {
    let Item { what, from, .. } = item;
    let json = json!({
        "what": what,
        "from": from,
        "state": state,
        "became": became,
        "note": note,
    });
    let is = match state {
        "planned" => "will become",
        "known" => "already",
        _ => "now",
    };
    let line = match became {
        None => format!("{what} ({from}): skipped: {note}"),
        Some(became) if note.is_empty() => format!("{what} ({from}): {is} {became}"),
        Some(became) => format!("{what} ({from}): {is} {became}; {note}"),
    };
    (json, line)
}
