//! Fuzz targets for the parsers that this project wrote. `make fuzz` runs them.
//!
//! A fuzzer cannot guess a checksum or a signature, so the targets add those to its bytes.

#![expect(
    clippy::expect_used,
    reason = "a target reports a finding by panicking"
)]

mod backups;
mod beacons;
mod caches;
mod chats;
mod documents;
mod gguf;
mod tickets;
mod tool_calls;
mod wire;

/// The parsers of one kind of input.
#[derive(Debug)]
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Parses any bytes, and panics if a rule is broken. Returns whether they were valid.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs, from which the search begins.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident),*) => {
        &[$(Target { name: stringify!($name), run: $name::run, seeds: $name::seeds }),*]
    };
}

/// All targets.
pub const TARGETS: &[Target] = targets![
    wire, tickets, beacons, caches, gguf, chats, backups, documents, tool_calls
];

/// Separates the files of an archive, and each name from its content.
const SEPARATOR: u8 = 0xfe;

/// Reads the fuzzer's bytes as the files of an archive.
fn unpack(bytes: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut parts = bytes.split(|it| *it == SEPARATOR);
    std::iter::from_fn(move || parts.next().zip(parts.next()))
}

fn pack<'a>(files: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Vec<u8> {
    let parts = files.into_iter().flat_map(|it| [it.0.as_bytes(), it.1]);
    Vec::from_iter(parts).join(&SEPARATOR)
}
