//! Models that were added while the node ran. They are served again after a restart.
//!
//! The file `served` in the home has a reference on each line, as `--model` takes it. A path in the
//! home's `models` is stored relative to the home, so that the home can be moved.

use crate::replace;
use platform::home::MODELS;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};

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
    Ok(lines
        .map(|it| with_path(it, |path| located(home, path)))
        .collect())
}

/// A reference with another path, if `change` has one.
fn with_path(line: &str, change: impl Fn(&Path) -> Option<PathBuf>) -> String {
    let is_name = |it: &str| !Path::new(it).is_absolute() && !Path::new(it).starts_with(MODELS);
    let at = line
        .find('=')
        .filter(|at| is_name(&line[..*at]) || line[..*at] == *MODELS);
    let (name, path) = line.split_at(at.map_or(0, |at| at + 1));
    change(Path::new(path)).map_or_else(|| line.to_owned(), |it| format!("{name}{}", it.display()))
}

/// Where a stored path of the home's `models` is now.
fn located(home: &Path, stored: &Path) -> Option<PathBuf> {
    let is_in_models = stored.parent()?.starts_with(MODELS);
    Some(absolute(home).ok()?.join(stored)).filter(|_| is_in_models)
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

/// Stores these references instead, unless the file has them in the form that moves with the home.
pub fn migrate(home: &Path, all: &[String]) -> io::Result<()> {
    let stored = fs::read_to_string(home.join(NAME)).unwrap_or_default();
    let stored = stored.lines().map(str::trim).filter(|it| !it.is_empty());
    match stored.eq(text(home, all)?.lines()) {
        true => Ok(()),
        false => write(home, all),
    }
}

fn write(home: &Path, all: &[String]) -> io::Result<()> {
    replace(&home.join(NAME), text(home, all)?.as_bytes())
}

fn text(home: &Path, all: &[String]) -> io::Result<String> {
    let models = absolute(home)?.join(MODELS);
    let stored = |path: &Path| Some(Path::new(MODELS).join(path.strip_prefix(&models).ok()?));
    Ok(all.iter().map(|it| with_path(it, stored) + "\n").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_models_of_a_home_move_with_it() {
        let root = std::env::temp_dir().join(format!("served-moved-{}", std::process::id()));
        let [old, new] = ["old", "new"].map(|it| root.join(it));
        let lines = |home: &Path| {
            let file = home.join(MODELS).join("a=1.gguf").display().to_string();
            [
                format!("named={file}"),
                file,
                "/elsewhere/models/b.gguf".to_owned(),
            ]
        };
        fs::create_dir_all(old.join(MODELS)).unwrap();
        fs::write(old.join(MODELS).join("a=1.gguf"), "").unwrap();
        fs::write(old.join(NAME), lines(&old).join("\n")).unwrap();
        migrate(&old, &read(&old).unwrap()).unwrap();
        assert!(!fs::read_to_string(old.join(NAME)).unwrap().contains("old"));
        fs::rename(&old, &new).unwrap();
        assert_eq!(read(&new).unwrap(), lines(&new));
        fs::remove_dir_all(root).unwrap();
    }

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
