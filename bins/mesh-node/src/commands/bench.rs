//! `mesh-node bench`.

use super::fit::planning_client;
use crate::print::{self, Output};
use anyhow::Result;
use node::operations::Agreement;
use std::path::Path;

/// Prints the progress beside the report, which can be redirected to a file.
pub(super) fn run(home: &Path, model: Option<&str>, as_json: bool) -> Result<Output> {
    let mut shown = None;
    let outcome = planning_client(home)?.bench(model, &mut |progress| {
        let now = Some((progress.step, progress.percent / 10));
        if std::mem::replace(&mut shown, now) != now && !as_json {
            print::note(&format!("{:>3} %  {}", progress.percent, progress.step));
        }
        true
    })?;
    let report = &outcome.value;
    Ok(Output {
        is_failure: report.failure.is_some()
            || matches!(report.agreement, Agreement::Differ { .. }),
        notes: outcome.warnings.clone(),
        ..Output::new(outcome.json(), report.lines.clone())
    })
}
