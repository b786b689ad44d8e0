//! How much may wait in an actor's mailbox, and which messages are rejected.

use messages::{Class, MailboxLimits};
use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, SubAssign};

/// What waits in one mailbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Depth {
    /// Messages of all classes.
    pub messages: usize,
    /// Bytes of data messages.
    pub data_bytes: usize,
    /// Bytes of frames.
    pub frame_bytes: usize,
}

/// A mailbox rejects a message, which goes back to its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shed;

impl Depth {
    /// What one message of this class adds.
    #[must_use]
    pub const fn of(class: &Class) -> Self {
        let (data_bytes, frame_bytes) = match class {
            Class::Control | Class::Coalesce(_) => (0, 0),
            Class::Frame(bytes) => (0, *bytes),
            Class::Data(bytes) => (*bytes, 0),
        };
        Self {
            messages: 1,
            data_bytes,
            frame_bytes,
        }
    }
}

impl AddAssign for Depth {
    fn add_assign(&mut self, more: Self) {
        self.messages += more.messages;
        self.data_bytes += more.data_bytes;
        self.frame_bytes += more.frame_bytes;
    }
}

impl SubAssign for Depth {
    fn sub_assign(&mut self, less: Self) {
        self.messages -= less.messages;
        self.data_bytes -= less.data_bytes;
        self.frame_bytes -= less.frame_bytes;
    }
}

/// Whether a message of this class may enter a mailbox of this depth.
///
/// # Errors
/// [`Shed`].
pub const fn admit(class: &Class, depth: Depth, limits: MailboxLimits) -> Result<(), Shed> {
    let most = limits.messages;
    let (most, waiting, more, max) = match class {
        // The reserve is for this node's own messages, however much a peer sends.
        Class::Control | Class::Coalesce(_) => (most + limits.reserve, 0, 0, 0),
        Class::Data(bytes) => (most, depth.data_bytes, *bytes, limits.data_bytes),
        Class::Frame(bytes) => (most, depth.frame_bytes, *bytes, limits.frame_bytes),
    };
    let is_full = depth.messages >= most;
    // A message over the byte limit may enter a mailbox that holds no other of its class.
    let is_heavy = waiting > 0 && waiting + more > max;
    match is_full || is_heavy {
        true => Err(Shed),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests;
