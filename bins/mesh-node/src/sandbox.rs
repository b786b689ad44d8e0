//! Whether the running node's engines are without their sandbox. `config.toml` may have changed
//! since the start, so the node leaves a marker in its home.

use anyhow::{Context, Result};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The file that exists while the home's node runs without the sandbox.
pub(crate) const MARKER: &str = platform::home::UNCONFINED;
pub(crate) const WARNING: &str =
    "the sandbox is off: a harmful model file or request could take over your user account";
pub(crate) const REMEDY: &str = "Run `mesh-node config unset sandbox`, then restart mesh-node.";

/// Records how the node that owns this home was started.
pub(crate) fn remember(home: &Path, is_off: bool) -> Result<()> {
    let path = home.join(MARKER);
    let done = match is_off {
        true => fs::write(&path, WARNING),
        false => fs::remove_file(&path),
    };
    match done {
        Err(error) if !is_off && error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.with_context(|| path.display().to_string()),
    }
}

/// Whether the sandbox of the home's node is off; the caller knows that the node runs.
pub(crate) fn is_off(home: &Path) -> bool {
    home.join(MARKER).exists()
}
