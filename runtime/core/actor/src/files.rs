//! The node's driver for disk-to-disk transfers of files of any size.
//!
//! Actor messages are too small and slow for this. The sender shares a file with one member under a
//! random key, and sends the key to an actor on that member, whose own driver copies the file. The
//! data uses the model transfer connection, in verified pieces, and pauses while the sender is
//! generating answers.
//!
//! The driver persists only the copied bytes. After a restart, share and copy again.

use crate::{Actor, Context, Driver, Name, NodeId};
use serde::{Deserialize, Serialize};

/// The driver's name. `Builder::files` adds it to an embedded node.
pub const FILES: Name<Files> = Name::new("files.driver");

/// The driver's type.
pub type Files = Driver<Request, Result<Reply, Error>>;

/// The maximum file name length. File systems allow 255 bytes, and a number may be appended.
const NAME_BYTES_MAX: usize = 200;
/// The longest extension that is preserved when a name is truncated.
const ENDING_BYTES_MAX: usize = 16;

/// Identifies a shared file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key(pub [u64; 4]);

impl Key {
    /// Generates a random key.
    pub fn random<A: Actor>(ctx: &mut Context<A>) -> Self {
        Self([(); 4].map(|()| ctx.random()))
    }
}

/// A local file's metadata at the time it was inspected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The absolute path.
    pub path: String,
    /// The file size.
    pub bytes: u64,
    /// The modification time, in Unix nanoseconds.
    pub modified: u64,
}

/// A file that a member shares with this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remote {
    /// The member.
    pub node: NodeId,
    /// The key chosen by the member.
    pub key: Key,
    /// The file size.
    pub bytes: u64,
}

/// A request to the driver. All requests are idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Check that the file at this absolute path is readable. Replies with [`Reply::Source`].
    Inspect(String),
    /// Allow one member to copy a file, as long as the file is unchanged.
    Share(Key, Source, NodeId),
    /// Stop sharing a file. A file uploaded through the web page is also deleted.
    Unshare(Key, Source),
    /// Start or continue a copy. Replies immediately with [`Reply::Copying`] or [`Reply::Copied`].
    /// The copy stops if it is not polled for ten seconds.
    Copy(Remote),
    /// Move a finished copy to this name, sanitised and numbered if already taken. Replies with
    /// [`Reply::Kept`].
    Keep(Remote, String),
    /// Cancel a copy and delete its data.
    Discard(Remote),
}

/// A reply from the driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The request succeeded.
    Done,
    /// The file's current metadata.
    Source(Source),
    /// The number of bytes verified and written so far.
    Copying(u64),
    /// The whole file is on disk.
    Copied,
    /// The file's path.
    Kept(String),
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// The file differs from its [`Source`].
    #[error("The file was changed or moved after it was offered.")]
    Changed,
    /// The member stopped sending, or the shared file is missing. A retry may succeed.
    #[error("The transfer was interrupted: {0}.")]
    Interrupted(String),
    /// A local disk error, as a user-facing sentence.
    #[error("{0}")]
    Disk(String),
}

/// Sanitises a name so that on every OS it is a visible file directly in the folder, and cannot
/// display misleadingly.
#[must_use]
pub fn safe_name(name: &str) -> String {
    let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
    let plain = |letter: char| match letter {
        // Bidi control characters can make `gpj.exe` look like `exe.jpg`.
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
    // Leave one byte for the underscore that escapes a reserved name.
    let stem = &stem[..stem.floor_char_boundary(NAME_BYTES_MAX - 1 - ending.len())];
    let name = format!("{stem}{ending}");
    match name.trim_matches(is_edge) {
        "" => "file".to_owned(),
        name if is_device(name) => format!("_{name}"),
        name => name.to_owned(),
    }
}

/// Candidate file names, in order: `a.txt`, `a (2).txt`, and so on.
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

/// Whether Windows treats the name as a device, which it does regardless of extension.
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
    fn sanitises_untrusted_file_names() {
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
    fn arbitrary_input_yields_safe_name() {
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
