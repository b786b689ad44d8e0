//! `mesh-node usage`: who has used how much.

use super::{answer_if_running, wall};
use crate::cli::By;
use crate::print::Output;
use anyhow::{Error, Result};
use node::control::Request;
use node::lending::{Account, Day, Hours, Used};
use node::{USAGE_DAYS, UsageRow, date_of, read_usage};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

const ALL: [By; 5] = [By::Day, By::Person, By::Key, By::Model, By::Computer];

pub(super) fn show(home: &Path, days: u64, by: &[By]) -> Result<Output> {
    answer_if_running(home, &Request::Rules)?;
    let by = if by.is_empty() { &ALL } else { by };
    let today = Day::of(wall()).0;
    let mut sums: BTreeMap<Vec<String>, Used> = BTreeMap::new();
    let mut hours: BTreeMap<Vec<String>, Hours> = BTreeMap::new();
    for day in ((today + 1).saturating_sub(days.min(USAGE_DAYS))..=today).map(Day) {
        for row in read_usage(home, day).map_err(Error::msg)? {
            let cells = by.iter().map(|by| cell(*by, day, &row));
            let cells: Vec<String> = cells.collect();
            let own = hours.entry(cells.clone()).or_default();
            (row.row.hours.iter())
                .for_each(|(hour, used)| own.entry(*hour).or_default().add(*used));
            sums.entry(cells).or_default().add(row.row.used);
        }
    }
    let object = |(cells, used): (&Vec<String>, &Used)| {
        let mut object = json!(used);
        object["hours"] = json!(hours.get(cells));
        for (by, cell) in by.iter().zip(cells) {
            object[title(*by)] = json!(Some(cell).filter(|it| !it.is_empty()));
        }
        object
    };
    let json = json!({ "usage": sums.iter().map(object).collect::<Vec<Value>>() });
    if sums.is_empty() {
        return Ok(Output::new(
            json,
            [format!("nothing was used in the last {days} days")],
        ));
    }
    let titles = by.iter().map(|by| title(*by));
    let titles = titles.chain(["requests", "tokens read", "tokens written"]);
    let mut table = vec![titles.map(str::to_owned).collect::<Vec<_>>()];
    table.extend(sums.into_iter().map(|(mut cells, used)| {
        let numbers = [used.requests, used.prompt_tokens, used.answer_tokens];
        cells.extend(numbers.map(|it| it.to_string()));
        cells
    }));
    Ok(Output::new(json, aligned(&table)))
}

const fn title(by: By) -> &'static str {
    match by {
        By::Day => "day",
        By::Person => "person",
        By::Key => "key",
        By::Model => "model",
        By::Computer => "computer",
    }
}

fn cell(by: By, day: Day, row: &UsageRow) -> String {
    let account = &row.row.account;
    let is_key = matches!(account, Account::Key(_));
    match by {
        By::Day => date_of(day),
        By::Person | By::Key if is_key == (by == By::Key) => account.name().to_string(),
        By::Person | By::Key => String::new(),
        By::Model => row.model.clone(),
        By::Computer => row.computer.clone(),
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
