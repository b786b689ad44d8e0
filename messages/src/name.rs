//! Display names for people, computers, keys and networks.

use crate::Label;
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use std::ops::Deref;

/// A sanitised, possibly empty name: at most [`Name::BYTES_MAX`] bytes of letters, digits, `-`,
/// `_`, `.` and single spaces, starting with a letter or digit. Even untrusted names are therefore
/// safe in pages, terminals, logs and lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Name(String);

impl Name {
    /// Short enough to fit in a ticket's name together with the holder's role.
    pub const BYTES_MAX: usize = BYTES_MAX;

    /// Sanitises `text` by dropping disallowed characters and truncating to the limit.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let mut name = String::new();
        for letter in text.chars() {
            let letter = if letter.is_whitespace() { ' ' } else { letter };
            let is_letter = letter.is_alphanumeric() && !INVISIBLE.contains(&letter);
            let is_blank = letter == ' ' && !name.ends_with(' ');
            if is_letter || !name.is_empty() && (is_blank || "-_.".contains(letter)) {
                if name.len() + letter.len_utf8() > Self::BYTES_MAX {
                    break;
                }
                name.push(letter);
            }
        }
        name.truncate(name.trim_end().len());
        Self(name)
    }

    /// The lowercase form used for comparison, so `Carla` equals `carla`.
    #[must_use]
    pub fn folded(&self) -> Self {
        Self::new(&self.0.to_lowercase())
    }
}

const BYTES_MAX: usize = 48;
/// Hangul filler characters are classified as letters but are invisible.
const INVISIBLE: [char; 4] = ['\u{115f}', '\u{1160}', '\u{3164}', '\u{ffa0}'];

impl From<&str> for Name {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Label::<BYTES_MAX>::deserialize(from).map(|text| Self::new(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::Name;

    #[test]
    fn sanitises_markup_escapes_and_separators() {
        for (text, name) in [
            ("  Zoë \t Müller\n", "Zoë Müller"),
            ("李明-2.home", "李明-2.home"),
            ("<b>a</b>&\"'`$(x)", "babx"),
            ("\u{1b}[2Ja\u{202e}b\u{3164}", "2Jab"),
            ("carla/laptop~abcd,ben", "carlalaptopabcdben"),
            ("--yes", "yes"),
            ("../..", ""),
        ] {
            assert_eq!(&*Name::new(text), name);
            let sent = postcard::to_stdvec(text).unwrap();
            assert_eq!(&*postcard::from_bytes::<Name>(&sent).unwrap(), name);
        }
        assert_eq!(Name::new(&"é".repeat(99)).len(), Name::BYTES_MAX);
        assert_eq!(Name::new("ÄNNE").folded(), Name::new("änne"));
    }
}
