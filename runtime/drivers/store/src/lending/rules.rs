//! The file of the rules for what a node lends. The running node writes it, or else the commands.

use crate::replace;
use messages::lending::Rules;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = platform::home::RULES;

/// The rules of a home; none where it has no file.
pub fn read_rules(home: &Path) -> Result<Rules, String> {
    let path = home.join(FILE);
    let read = match platform::text::read_text(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Rules::default()),
        Err(error) => Err(error.to_string()),
        Ok(text) => serde_json::from_str(&text).map_err(|it| it.to_string()),
    };
    read.map_err(|why| {
        let path = path.display();
        format!("{path}: {why}. Restore the file, or delete it and set up limits and keys again.")
    })
}

/// Writes the rules of a home.
///
/// # Errors
/// A sentence with the file's name. The file has its old content then.
pub fn write_rules(home: &Path, rules: &Rules) -> Result<(), String> {
    let path = home.join(FILE);
    let text = serde_json::to_vec(rules).map_err(|error| error.to_string())?;
    replace(&path, &text).map_err(|error| format!("{}: {error}", path.display()))
}
