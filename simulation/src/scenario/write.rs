//! Serialises a randomly generated run as a scenario file.

use super::file::{AskPart, ExpectPart, FaultPart, File, MeshPart};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Write as _;
use toml::{Spanned, Table, Value};

impl File {
    /// Returns the file as TOML, with per-seed parameters fixed at their current values.
    ///
    /// # Errors
    /// Fails if a number is too large for TOML.
    pub(crate) fn text(&self) -> Result<String, toml::ser::Error> {
        let Self {
            guards,
            seeds,
            open,
            lasts,
            limit,
            mesh,
            ..
        } = self;
        let mut text = String::new();
        write(&mut text, "guards", guards)?;
        write(&mut text, "seeds", seeds)?;
        for (key, is_set) in [("hosts", self.hosts), ("long", self.long)] {
            if is_set {
                write(&mut text, key, &true)?;
            }
        }
        if let Some(open) = open {
            write(&mut text, "open", open)?;
        }
        write(&mut text, "lasts", lasts)?;
        write(&mut text, "limit", limit)?;
        table::<MeshPart>(&mut text, "[mesh]", mesh, "nodes = 1")?;
        for part in self.ask.iter().map(Spanned::get_ref) {
            table::<AskPart>(&mut text, "[[ask]]", part, "name = ''\nnode = 0")?;
        }
        for part in self.fault.iter().map(Spanned::get_ref) {
            table::<FaultPart>(&mut text, "[[fault]]", part, "do = 'heal'")?;
        }
        for part in self.expect.iter().map(Spanned::get_ref) {
            table::<ExpectPart>(&mut text, "[[expect]]", part, "that = 'connected'")?;
        }
        Ok(text)
    }
}

fn write(text: &mut String, key: &str, value: &impl Serialize) -> Result<(), toml::ser::Error> {
    let value = Value::try_from(value)?;
    // Writing to a `String` cannot fail.
    let _ = writeln!(text, "{key} = {value}");
    Ok(())
}

/// Writes a table, omitting default values. `least` contains the table's required keys.
fn table<P: Serialize + DeserializeOwned>(
    text: &mut String,
    header: &str,
    part: &P,
    least: &str,
) -> Result<(), toml::ser::Error> {
    let _ = writeln!(text, "\n{header}");
    let usual = toml::from_str::<P>(least).map(Table::try_from);
    let usual = usual.unwrap_or_else(|_| Ok(Table::new()))?;
    for (key, value) in Table::try_from(part)? {
        if least.contains(&format!("{key} = ")) || usual.get(&key) != Some(&value) {
            write(text, &key, &value)?;
        }
    }
    Ok(())
}
