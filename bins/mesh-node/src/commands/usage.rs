//! `mesh-node usage`: who has used how much.

use super::client;
use crate::cli::By;
use crate::print::Output;
use anyhow::Result;
use node::operations::{Column, ReadUsage, UsageSum};
use std::path::Path;

const ALL: [By; 5] = [By::Day, By::Person, By::Key, By::Model, By::Computer];

pub(super) fn show(home: &Path, days: u64, by: &[By]) -> Result<Output> {
    let by = if by.is_empty() { &ALL } else { by };
    let (columns, titles): (Vec<Column>, Vec<&str>) = by.iter().map(|by| column(*by)).unzip();
    let outcome = client(home).run(ReadUsage {
        days: days.try_into().unwrap_or(u16::MAX),
        by: Some(columns.clone()),
    })?;
    if outcome.value.usage.is_empty() {
        return Ok(Output::of(
            &outcome,
            [format!("nothing was used in the last {days} days")],
        ));
    }
    let titles = titles
        .into_iter()
        .chain(["requests", "tokens read", "tokens written"]);
    let row = |UsageSum { cells, used, .. }: &UsageSum| {
        let cell = |column| cells.get(column).cloned().flatten().unwrap_or_default();
        let numbers = [used.requests, used.prompt_tokens, used.answer_tokens];
        Vec::from_iter(
            columns
                .iter()
                .map(cell)
                .chain(numbers.map(|it| it.to_string())),
        )
    };
    let mut table = vec![titles.map(str::to_owned).collect()];
    table.extend(outcome.value.usage.iter().map(row));
    Ok(Output::of(&outcome, aligned(&table)))
}

const fn column(by: By) -> (Column, &'static str) {
    match by {
        By::Day => (Column::Day, "day"),
        By::Person => (Column::Person, "person"),
        By::Key => (Column::Key, "key"),
        By::Model => (Column::Model, "model"),
        By::Computer => (Column::Computer, "computer"),
    }
}

fn aligned(table: &[Vec<String>]) -> Vec<String> {
    let mut widths = vec![0; table.first().map_or(0, Vec::len)];
    for (at, cell) in table.iter().flat_map(|row| row.iter().enumerate()) {
        widths[at] = cell.chars().count().max(widths[at]);
    }
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let cells: Vec<String> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned()
    };
    table.iter().map(line).collect()
}
