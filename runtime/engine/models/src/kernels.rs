//! Which kernels compute on the processor: ours or llama.cpp's.
//!
//! An engine's process times both, and its parent remembers the result in the file `cache/kernels`
//! of the home. That file can be deleted at any time.

use crate::plan::Kernels;
use platform::files;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The user's choice, and where timings are remembered. The default remembers none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KernelConfig {
    choice: Kernels,
    folder: Option<PathBuf>,
}

/// What an engine's process is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KernelSetup {
    /// The user's choice.
    pub choice: Kernels,
    /// The last timing in this home.
    pub timing: Option<Timing>,
}

/// The operations that our kernels compute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KernelSet {
    /// Attention.
    pub attention: bool,
    /// Products with weight matrices.
    pub matmul: bool,
}

/// The result of timing both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// A digest of the program and the processor. With another one, the timing does not count.
    pub key: u64,
    /// Which of ours to use for one token, for fewer than 64, and for more.
    pub ours: [KernelSet; 3],
}

impl KernelConfig {
    /// For the engines of this home.
    #[must_use]
    pub fn new(choice: Kernels, home: &Path) -> Self {
        let folder = Some(home.join(platform::home::CACHE));
        Self { choice, folder }
    }

    /// Reads the last timing. A missing or damaged file has none.
    #[must_use]
    pub fn setup(&self) -> KernelSetup {
        let read = |folder: &PathBuf| {
            let (file, mut bytes) = (File::open(folder.join(FILE)).ok()?, Vec::new());
            file.take(BYTES_MAX).read_to_end(&mut bytes).ok()?;
            serde_json::from_slice(&bytes).ok()
        };
        KernelSetup {
            choice: self.choice,
            timing: self.folder.as_ref().and_then(read),
        }
    }

    /// Remembers a new timing, if there is one. If that fails, the next process times again.
    pub fn remember(&self, timing: Option<Timing>) {
        let write = |(folder, timing): (&PathBuf, Timing)| -> io::Result<()> {
            files::make_folder(folder)?;
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true);
            let mut file = files::open_private(&mut options, &folder.join(FILE))?;
            file.write_all(&serde_json::to_vec(&timing)?)
        };
        if let Some(Err(error)) = self.folder.as_ref().zip(timing).map(write) {
            tracing::debug!(%error, "could not save the timing of the kernels");
        }
    }
}

const FILE: &str = "kernels";
/// A timing takes under two hundred bytes.
const BYTES_MAX: u64 = 1_024;
