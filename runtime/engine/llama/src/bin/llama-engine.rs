//! The engine process as a standalone binary. It does nothing unless started by a node.

use std::process::ExitCode;

fn main() -> ExitCode {
    llama::engine_main()
}
