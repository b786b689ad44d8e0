//! Application actor names: a registered name, followed by any child keys.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::hash::{Hash, Hasher};

/// Short enough to fit a console column.
const ROOT_BYTES_MAX: usize = 32;
/// Keeps a child's address no larger than a session's.
const BYTES_MAX: usize = 64;

/// Lowercase letters, digits, `-`, `_` and `.`, so it is safe to display anywhere. A registered
/// name has 1 to 32 characters. A child's name is `PARENT/KEY`, up to 64 characters in total.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ActorName {
    bytes: [u8; BYTES_MAX],
    len: u8,
    /// The length of the registered-name prefix.
    root_len: u8,
}

/// The string is not a valid actor name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an actor's name must have 1 to 32 characters from a-z, 0-9, `-`, `_` and `.`; a child's key \
     has the same characters, and up to 64 together with its parent's name"
)]
pub struct InvalidName;

impl ActorName {
    /// The sender name of the embedding program when it uses its handle.
    pub const HANDLE: Self = match Self::new("handle") {
        Ok(name) => name,
        Err(InvalidName) => unreachable!(),
    };

    const EMPTY: Self = Self {
        bytes: [0; BYTES_MAX],
        len: 0,
        root_len: 0,
    };

    /// Validates a name for registration.
    pub const fn new(text: &str) -> Result<Self, InvalidName> {
        match Self::EMPTY.append(text, ROOT_BYTES_MAX) {
            Ok(name) => Ok(Self {
                root_len: name.len,
                ..name
            }),
            Err(InvalidName) => Err(InvalidName),
        }
    }

    pub const fn child(mut self, key: &str) -> Result<Self, InvalidName> {
        if self.len as usize == BYTES_MAX {
            return Err(InvalidName);
        }
        self.bytes[self.len as usize] = b'/';
        self.len += 1;
        self.append(key, BYTES_MAX)
    }

    /// Validates and joins a registered name and its child keys.
    pub(crate) fn from_parts<'a>(
        mut parts: impl Iterator<Item = &'a str>,
    ) -> Result<Self, InvalidName> {
        let root = Self::new(parts.next().ok_or(InvalidName)?)?;
        parts.try_fold(root, Self::child)
    }

    const fn append(mut self, text: &str, limit: usize) -> Result<Self, InvalidName> {
        let (text, mut at) = (text.as_bytes(), 0);
        if text.is_empty() || self.len as usize + text.len() > limit {
            return Err(InvalidName);
        }
        while at < text.len() {
            if !matches!(text[at], b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.') {
                return Err(InvalidName);
            }
            self.bytes[self.len as usize] = text[at];
            self.len += 1;
            at += 1;
        }
        Ok(self)
    }

    /// Whether it is [`Self::HANDLE`].
    #[must_use]
    pub const fn is_handle(&self) -> bool {
        matches!(self.bytes, [b'h', b'a', b'n', b'd', b'l', b'e', 0, ..])
    }

    /// Whether the actor was spawned by another actor.
    #[must_use]
    pub const fn is_child(&self) -> bool {
        self.len > self.root_len
    }

    /// The registered ancestor, or the name itself if it is not a child.
    #[must_use]
    pub fn root(self) -> Self {
        self.truncated(self.root_len)
    }

    #[must_use]
    pub fn parent(self) -> Option<Self> {
        let is_slash = |at: &u8| self.bytes[usize::from(*at)] == b'/';
        let slash = (self.root_len..self.len).rfind(is_slash)?;
        Some(self.truncated(slash))
    }

    /// The key under which the parent spawned this actor.
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        self.as_str().rsplit_once('/').map(|(_, key)| key)
    }

    fn truncated(mut self, len: u8) -> Self {
        self.bytes[len.into()..self.len.into()].fill(0);
        Self { len, ..self }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.bytes[..self.len.into()]).unwrap_or_default()
    }
}

/// Hashes word by word, because the kernel's hasher reads only the last word of a slice.
impl Hash for ActorName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let words = self.bytes.as_chunks().0.iter();
        for word in words.take(usize::from(self.len).div_ceil(8)) {
            state.write_u64(u64::from_le_bytes(*word));
        }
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
        ActorName::from_parts(text.split('/')).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validates_names_on_creation_and_decoding() {
        let decode = |text: &str| crate::read_whole(&postcard::to_stdvec(text).unwrap());
        for good in ["a", "queue-2.worker_1", "handler", &"x".repeat(32)] {
            let name = ActorName::new(good).unwrap();
            assert_eq!((name.as_str(), decode(good)), (good, Some(name)));
            assert!(!name.is_handle());
        }
        for bad in [
            "",
            "Ping",
            "a/",
            "/a",
            "a//b",
            "a\0",
            "é",
            "\x1b[2J",
            &"x".repeat(33),
        ] {
            assert_eq!((ActorName::new(bad), decode(bad)), (Err(InvalidName), None));
        }
        assert!(ActorName::HANDLE.is_handle());
    }

    #[test]
    fn child_name_resolves_parent_and_root() {
        let root = ActorName::new("rooms").unwrap();
        let room = root.child("lobby").unwrap();
        let seat = room.child("7").unwrap();
        assert_eq!((seat.as_str(), seat.key()), ("rooms/lobby/7", Some("7")));
        assert_eq!([seat, room, root].map(ActorName::root), [root; 3]);
        let parents = [seat, room, root].map(ActorName::parent);
        assert_eq!(parents, [Some(room), Some(root), None]);
        let bytes = postcard::to_stdvec(&seat).unwrap();
        assert_eq!(crate::read_whole(&bytes), Some(seat));
        assert_eq!(ActorName::new("rooms/lobby"), Err(InvalidName));

        let longest = root.child(&"x".repeat(58)).unwrap();
        assert_eq!(longest.child("a"), Err(InvalidName));
        for bad in ["", "a/b", "Lobby", &"x".repeat(59)] {
            assert_eq!(root.child(bad), Err(InvalidName));
        }
    }
}
