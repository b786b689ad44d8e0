//! The node's driver for files of any size, which go from disk to disk.
//!
//! Messages between actors are too small and too slow for that. One actor shares a file with one
//! member under a random key, and tells the key to an actor there. That actor has its own driver
//! copy the file. The bytes take the connection of model copies: in verified pieces, and with
//! pauses while the sender computes answers.
//!
//! The driver remembers nothing but the copied bytes. After a restart, share and copy again.

use crate::{Actor, Context, Driver, Name, NodeId};
use serde::{Deserialize, Serialize};

/// The driver's name. `Builder::files` adds it to an embedded node.
pub const FILES: Name<Files> = Name::new("files.driver");

/// The driver's type.
pub type Files = Driver<Request, Result<Reply, Error>>;

/// Bytes of a file's name. Disks allow 255, and a number may be added.
const NAME_BYTES_MAX: usize = 200;
/// An ending is kept when a name is cut, unless it is longer than this.
const ENDING_BYTES_MAX: usize = 16;

/// Names a shared file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key(pub [u64; 4]);

impl Key {
    /// A new key.
    pub fn random<A: Actor>(ctx: &mut Context<A>) -> Self {
        Self([(); 4].map(|()| ctx.random()))
    }
}

/// A file on this computer, as it was when it was inspected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Its whole path.
    pub path: String,
    /// Its length.
    pub bytes: u64,
    /// When it was last written, in nanoseconds since 1970.
    pub modified: u64,
}

/// A file that a member shares with this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remote {
    /// The member.
    pub node: NodeId,
    /// The key that it has chosen.
    pub key: Key,
    /// The file's length.
    pub bytes: u64,
}

/// What the driver is asked. Each request is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Check that the file at this whole path can be read. The reply is [`Reply::Source`].
    Inspect(String),
    /// Let one member copy a file, for as long as the file does not change.
    Share(Key, Source, NodeId),
    /// End that. A file that the page has uploaded is deleted.
    Unshare(Key, Source),
    /// Begin or continue a copy. The reply comes at once: [`Reply::Copying`] or [`Reply::Copied`].
    /// A copy stops if this is not asked for ten seconds.
    Copy(Remote),
    /// Give a finished copy this name, made safe, or a numbered one if the name is taken. The reply
    /// is [`Reply::Kept`].
    Keep(Remote, String),
    /// Stop a copy, and delete what it has written.
    Discard(Remote),
}

/// What the driver replies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The request was carried out.
    Done,
    /// The file as it is now.
    Source(Source),
    /// This many bytes are verified and written.
    Copying(u64),
    /// The whole file is on the disk.
    Copied,
    /// The file's path.
    Kept(String),
}

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// The file differs from its [`Source`].
    #[error("The file was changed or moved after it was offered.")]
    Changed,
    /// The member has stopped sending, or the file to share is missing. Asking again may work.
    #[error("The transfer was interrupted: {0}.")]
    Interrupted(String),
    /// A sentence about this computer's disk.
    #[error("{0}")]
    Disk(String),
}

/// A name that every system takes for a visible file in the folder itself, and that shows on a
/// screen as what it is.
#[must_use]
pub fn safe_name(name: &str) -> String {
    let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
    let plain = |letter: char| match letter {
        // Marks of direction can make `gpj.exe` look like `exe.jpg`.
        '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' => '_',
        '\u{2060}'..='\u{2069}' | '\u{feff}' => '_',
        _ if letter.is_control() || messages::wire::files::NOT_IN_FILE_NAMES.contains(letter) => {
            '_'
        }
        _ => letter,
    };
    let name: String = name.chars().map(plain).collect();
    let is_edge = |letter: char| letter == '.' || letter.is_whitespace();
    let (stem, ending) = split_ending(name.trim_matches(is_edge));
    // One byte is left for the mark of a reserved name.
    let stem = &stem[..stem.floor_char_boundary(NAME_BYTES_MAX - 1 - ending.len())];
    let name = format!("{stem}{ending}");
    match name.trim_matches(is_edge) {
        "" => "file".to_owned(),
        name if is_device(name) => format!("_{name}"),
        name => name.to_owned(),
    }
}

/// The names to try for a file, in order: `a.txt`, `a (2).txt`, and so on.
pub fn numbered(name: &str) -> impl Iterator<Item = String> {
    let (stem, ending) = split_ending(name);
    let later = (2..).map(move |number: u32| format!("{stem} ({number}){ending}"));
    [name.to_owned()].into_iter().chain(later)
}

fn split_ending(name: &str) -> (&str, &str) {
    let is_tar = |at: &usize| {
        name.get(*at..at + 4)
            .is_some_and(|it| it.eq_ignore_ascii_case(".tar"))
    };
    let dot = name
        .rfind('.')
        .map(|at| at.checked_sub(4).filter(is_tar).unwrap_or(at));
    let dot = dot.filter(|at| name.len() - at <= ENDING_BYTES_MAX);
    name.split_at(dot.unwrap_or(name.len()))
}

/// Windows opens a device for these names, with any ending.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let stem = stem.trim_end().to_ascii_lowercase();
    let port = stem
        .strip_prefix("com")
        .or_else(|| stem.strip_prefix("lpt"));
    let is_port =
        port.is_some_and(|it| it.chars().count() == 1 && it.starts_with(char::is_numeric));
    is_port || ["con", "prn", "aux", "nul", "conin$", "conout$"].contains(&&*stem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_from_outside_is_a_plain_visible_file() {
        for (given, safe) in [
            ("Übung 3.pdf", "Übung 3.pdf"),
            ("../../.ssh/authorized_keys", "authorized_keys"),
            ("C:\\Windows\\a.dll", "a.dll"),
            ("C:a.txt:stream", "C_a.txt_stream"),
            ("..", "file"),
            ("a/", "file"),
            (" .bashrc. ", "bashrc"),
            ("NUL.tar.gz", "_NUL.tar.gz"),
            ("com¹", "_com¹"),
            ("a\u{202e}gpj.exe\n", "a_gpj.exe_"),
        ] {
            assert_eq!(safe_name(given), safe);
        }
        let long = safe_name(&format!("{}.jpeg", "é".repeat(300)));
        assert!(long.len() <= NAME_BYTES_MAX && long.ends_with("é.jpeg"));
        assert_eq!(Vec::from_iter(numbered("a.b").take(2)), ["a.b", "a (2).b"]);
        for (name, second) in [
            ("src.tar.gz", "src (2).tar.gz"),
            ("A.TAR.XZ", "A (2).TAR.XZ"),
            ("ééa.gz", "ééa (2).gz"),
            ("v1.2.zip", "v1.2 (2).zip"),
        ] {
            assert_eq!(numbered(name).nth(1).unwrap(), second);
        }
    }

    #[test]
    fn any_text_gives_a_safe_name() {
        let letters = Vec::from_iter("./\\ :a\0é💾\u{202e}nul".chars());
        let mut entropy = kernel::Entropy::from_number(1);
        let mut below = |end: usize| usize::try_from(entropy.number() % end as u64).unwrap();
        for round in 0..5_000 {
            let length = below(if round % 10 == 0 { 600 } else { 8 });
            let given = String::from_iter((0..length).map(|_| letters[below(letters.len())]));
            let safe = safe_name(&given);
            assert!((1..=NAME_BYTES_MAX).contains(&safe.len()), "{given:?}");
            assert!(!safe.contains(['/', '\\', ':', '\0']), "{given:?}");
            assert!(!safe.starts_with('.') && !safe.ends_with(['.', ' ']) && !is_device(&safe));
        }
    }
}
