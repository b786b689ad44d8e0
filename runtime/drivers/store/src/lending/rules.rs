//! The file of the rules for what a node lends. The running node writes it, or else the commands.

use super::LendingError;
use crate::replace;
use messages::lending::Rules;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = platform::home::RULES;

/// The rules of a home; none where it has no file.
pub fn read_rules(home: &Path) -> Result<Rules, LendingError> {
    let path = home.join(FILE);
    let read = match platform::text::read_text(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Rules::default()),
        read => read.and_then(|text| Ok(serde_json::from_str(&text)?)),
    };
    read.map_err(|why| LendingError::Rules(path, why))
}

/// Writes the rules of a home.
///
/// # Errors
/// The file has its old content then.
pub fn write_rules(home: &Path, rules: &Rules) -> Result<(), LendingError> {
    let path = home.join(FILE);
    let text = serde_json::to_vec(rules).map_err(std::io::Error::from);
    let written = text.and_then(|text| replace(&path, &text));
    written.map_err(|why| LendingError::File(path, why))
}
