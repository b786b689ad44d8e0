//! Who has used how much: a file for each day in the home's folder `usage`.

use super::LendingError;
use crate::replace;
use messages::lending::{Day, Row};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use time::OffsetDateTime;

/// Days that are kept: a year can be compared with the one before for a month.
pub const USAGE_DAYS: u64 = 400;

/// A row of a day, with the names that its model and its computer had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRow {
    /// Who used how much.
    #[serde(flatten, deserialize_with = "through_json")]
    pub row: Row,
    /// The model.
    pub model: String,
    /// The computer that asked for a member's job, or that served a client's request.
    pub computer: String,
}

/// The hours are keys, which JSON writes as text, and which `flatten` alone cannot read as numbers.
fn through_json<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Row, D::Error> {
    let row = serde_json::Value::deserialize(from)?;
    serde_json::from_value(row).map_err(serde::de::Error::custom)
}

/// A day as people write it: `2026-12-25`.
#[must_use]
pub fn date_of(day: Day) -> String {
    let secs = i64::try_from(day.0.saturating_mul(Day::SECS)).unwrap_or(i64::MAX);
    let moment = OffsetDateTime::from_unix_timestamp(secs);
    let date = moment.unwrap_or(OffsetDateTime::UNIX_EPOCH).date();
    let (year, month, day) = (date.year(), u8::from(date.month()), date.day());
    format!("{year}-{month:02}-{day:02}")
}

fn file_of(home: &Path, day: Day) -> PathBuf {
    home.join(platform::home::USAGE)
        .join(format!("{}.json", date_of(day)))
}

/// The rows of a day; none where nothing was used.
pub fn read_usage(home: &Path, day: Day) -> Result<Vec<UsageRow>, LendingError> {
    let path = file_of(home, day);
    let read = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    read.map_err(|why| LendingError::File(path, why))
}

/// Writes the rows of a day. With a day's first ones, days that are too old are deleted.
pub(crate) fn write(home: &Path, day: Day, rows: &[UsageRow]) -> io::Result<()> {
    let (folder, path) = (home.join(platform::home::USAGE), file_of(home, day));
    if !path.exists() {
        platform::files::make_folder(&folder)?;
        let oldest = file_of(home, Day(day.0.saturating_sub(USAGE_DAYS)));
        let all = fs::read_dir(&folder)?.flatten().map(|file| file.path());
        // A clock that is far ahead deletes one day at a time.
        if let Some(old) = all.filter(|file| *file < oldest).min() {
            let _ = fs::remove_file(old);
        }
    }
    replace(&path, &serde_json::to_vec(rows)?)
}
