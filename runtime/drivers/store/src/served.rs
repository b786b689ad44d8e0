//! Models that were added while the node ran. They are served again after a restart.
//!
//! The file `served` in the home has a reference on each line, as `--model` takes it.

use crate::replace;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

const NAME: &str = platform::home::SERVED;
/// More than the models of a node, each with a long path.
const BYTES_MAX: u64 = 1 << 20;

/// The references, in the order in which they were added.
///
/// # Errors
/// The system's, or the file is too long.
pub fn read(home: &Path) -> io::Result<Vec<String>> {
    let file = home.join(NAME);
    match fs::metadata(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Ok(facts) if facts.len() > BYTES_MAX => {
            return Err(io::Error::other("it is too long: delete it"));
        }
        Ok(_) | Err(_) => {}
    }
    let text = fs::read_to_string(file)?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.map(str::to_owned).collect())
}

/// Applies the change from one list to the next. Lines that a user has edited meanwhile stay.
pub fn update(home: &Path, before: &[String], after: &[String]) -> io::Result<()> {
    let mut all = read(home)?;
    all.retain(|line| after.contains(line) || !before.contains(line));
    for line in after {
        if !before.contains(line) && !all.contains(line) && !line.contains('\n') {
            all.push(line.clone());
        }
    }
    write(home, &all)
}

/// Removes references from the models that the node of this home serves again when it starts.
/// Returns them.
pub fn remove(home: &Path, is_meant: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let all = read(home)?;
    let (gone, left): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| is_meant(it));
    if !gone.is_empty() {
        write(home, &left)?;
    }
    Ok(gone)
}

fn write(home: &Path, all: &[String]) -> io::Result<()> {
    let lines: String = all.iter().flat_map(|line| [line, "\n"]).collect();
    replace(&home.join(NAME), lines.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_keeps_the_lines_that_a_user_has_edited() {
        let home = std::env::temp_dir().join(format!("served-{}", std::process::id()));
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join(NAME), "kept\r\nunloaded\n\nby hand\n").unwrap();
        let before = ["kept", "unloaded", "deleted by hand"].map(str::to_owned);
        let after = ["kept", "deleted by hand", "new"].map(str::to_owned);
        update(&home, &before, &after).unwrap();
        assert_eq!(read(&home).unwrap(), ["kept", "by hand", "new"]);
        fs::remove_dir_all(home).unwrap();
    }
}
