//! The name under which a program registers an actor.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// It fits a column of the console, and makes an address no larger than a node's id does.
const BYTES_MAX: usize = 32;

/// One to 32 lowercase letters, digits, `-`, `_` and `.`, so it is safe to show anywhere.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorName([u8; BYTES_MAX]);

/// A text cannot be an actor's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an actor's name must have 1 to 32 characters from a-z, 0-9, `-`, `_` and `.`")]
pub struct InvalidName;

impl ActorName {
    /// The program that embeds the node, when it sends messages through its handle.
    pub const HANDLE: Self = match Self::new("handle") {
        Ok(name) => name,
        Err(InvalidName) => unreachable!(),
    };

    /// Checks a name.
    ///
    /// # Errors
    /// [`InvalidName`].
    pub const fn new(text: &str) -> Result<Self, InvalidName> {
        let text = text.as_bytes();
        if text.is_empty() || text.len() > BYTES_MAX {
            return Err(InvalidName);
        }
        let (mut bytes, mut at) = ([0; BYTES_MAX], 0);
        while at < text.len() {
            if !matches!(text[at], b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.') {
                return Err(InvalidName);
            }
            bytes[at] = text[at];
            at += 1;
        }
        Ok(Self(bytes))
    }

    /// Whether it is [`Self::HANDLE`].
    #[must_use]
    pub const fn is_handle(&self) -> bool {
        matches!(self.0, [b'h', b'a', b'n', b'd', b'l', b'e', 0, ..])
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        let len = self.0.iter().position(|byte| *byte == 0);
        str::from_utf8(&self.0[..len.unwrap_or(BYTES_MAX)]).unwrap_or_default()
    }
}

impl fmt::Display for ActorName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ActorName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl Serialize for ActorName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for ActorName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(NameVisitor)
    }
}

struct NameVisitor;

impl serde::de::Visitor<'_> for NameVisitor {
    type Value = ActorName;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an actor's name")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<ActorName, E> {
        ActorName::new(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_short_names_are_made_or_decoded() {
        let decode = |text: &str| crate::read_whole(&postcard::to_stdvec(text).unwrap());
        for good in ["a", "queue-2.worker_1", "handler", &"x".repeat(32)] {
            let name = ActorName::new(good).unwrap();
            assert_eq!((name.as_str(), decode(good)), (good, Some(name)));
            assert!(!name.is_handle());
        }
        for bad in ["", "Ping", "a/b", "a\0", "é", "\x1b[2J", &"x".repeat(33)] {
            assert_eq!((ActorName::new(bad), decode(bad)), (Err(InvalidName), None));
        }
        assert!(ActorName::HANDLE.is_handle());
    }
}
