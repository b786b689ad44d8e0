//! Who has used how much.

use crate::error::Error;
use crate::node::{Node, now};
use crate::operations;
use crate::outcome::Outcome;
use driver_store::lending::{USAGE_DAYS, UsageRow, date_of, read_usage};
use messages::lending::{Account, Day, Hours, Used};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

operations! { node, asked;
    /// Read the usage of the last days, including today.
    task "usage" ReadUsage {
        days: u16,
        /// What it is summed by. Without this, by every column.
        #[schemars(skip)]
        by: Option<Vec<Column>>,
    } -> Usage, Owner
        => usage(node, asked.days.into(), asked.by.as_deref().unwrap_or(&Column::ALL));
}

/// What usage can be summed by.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Column {
    /// The day, in UTC.
    Day,
    /// The name in a member's invitation.
    Person,
    /// The name of an API key.
    Key,
    /// The model.
    Model,
    /// The member's computer that asked, or the one that answered a client of this node.
    Computer,
}

impl Column {
    /// All of them, in the order of a table.
    pub const ALL: [Self; 5] = [
        Self::Day,
        Self::Person,
        Self::Key,
        Self::Model,
        Self::Computer,
    ];

    fn cell(self, day: Day, row: &UsageRow) -> String {
        let account = &row.row.account;
        let is_key = matches!(account, Account::Key(_));
        match self {
            Self::Day => date_of(day),
            Self::Person | Self::Key if is_key == (self == Self::Key) => account.name().to_string(),
            Self::Person | Self::Key => String::new(),
            Self::Model => row.model.clone(),
            Self::Computer => row.computer.clone(),
        }
    }
}

/// The usage of some days.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// In the order of the columns that were asked for.
    pub usage: Vec<UsageSum>,
}

/// The sum of all usage that has the same cells.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageSum {
    /// The sum. It comes first, so that the cells are the remaining fields.
    #[serde(flatten)]
    pub used: Used,
    /// A cell for each column; `None` where it does not apply.
    #[serde(flatten)]
    #[schemars(with = "BTreeMap<String, serde_json::Value>")]
    pub cells: BTreeMap<Column, Option<String>>,
    /// The same by the hours of a day.
    #[schemars(with = "serde_json::Value")]
    pub hours: Hours,
}

/// Sums the usage of so many days, today included.
pub(crate) fn usage(node: &Node, days: u64, by: &[Column]) -> Result<Outcome<Usage>, Error> {
    // A running node writes what it has counted.
    crate::unless_stopped(node.run(crate::SaveUsage {}))?;
    let today = Day::of(now()).0;
    let mut sums: BTreeMap<Vec<String>, UsageSum> = BTreeMap::new();
    for day in ((today + 1).saturating_sub(days.min(USAGE_DAYS))..=today).map(Day) {
        for row in read_usage(&node.home, day).map_err(|why| Error::Storage(why.to_string()))? {
            let cells = by.iter().map(|column| column.cell(day, &row));
            let sum = sums.entry(cells.collect()).or_default();
            sum.used.add(row.row.used);
            for (hour, used) in &row.row.hours {
                sum.hours.entry(*hour).or_default().add(*used);
            }
        }
    }
    let with_cells = |(cells, sum): (Vec<String>, UsageSum)| {
        let cells = cells
            .into_iter()
            .map(|it| Some(it).filter(|it| !it.is_empty()));
        let cells = by.iter().copied().zip(cells).collect();
        UsageSum { cells, ..sum }
    };
    let usage = sums.into_iter().map(with_cells).collect();
    Ok(Outcome::new(Usage { usage }))
}
