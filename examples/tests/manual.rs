//! The code of `docs/guides/embedding.md` and of the README: programs compile, and tests run.

#![allow(
    dead_code,
    clippy::disallowed_macros,
    clippy::print_stdout,
    clippy::wildcard_enum_match_arm,
    reason = "it is the code of another program, whose `main` is not called here"
)]

include!(concat!(env!("OUT_DIR"), "/manual.rs"));
