//! The arguments of `mesh-node send` and `mesh-node transfers`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(crate) struct Send {
    /// The file.
    pub(crate) file: PathBuf,
    /// A person, or one computer, as in `carla/laptop`.
    pub(crate) person: String,
    /// Return once the file is offered, without waiting for it to arrive.
    #[arg(long)]
    pub(crate) no_wait: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TransfersCommand {
    /// Accept a file, and wait until it has arrived.
    #[command(after_help = "Example: mesh-node transfers accept ID")]
    Accept {
        /// The id, as shown by `mesh-node transfers`.
        id: String,
        /// Return without waiting for it to arrive.
        #[arg(long)]
        no_wait: bool,
    },
    /// Decline a file, or stop a transfer in either direction.
    #[command(
        visible_alias = "cancel",
        after_help = "Example: mesh-node transfers decline ID"
    )]
    Decline {
        /// The id, as shown by `mesh-node transfers`.
        id: String,
    },
}
