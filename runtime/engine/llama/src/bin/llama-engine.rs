//! The engine's process as a program of its own: it does nothing unless a node starts it.

use std::process::ExitCode;

fn main() -> ExitCode {
    llama::engine_main()
}
