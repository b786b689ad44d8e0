//! Mailbox limits and load shedding.

use messages::{Class, MailboxLimits};
use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, SubAssign};

/// The number and size of a mailbox's queued messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Depth {
    /// Messages of all classes.
    pub messages: usize,
    /// Bytes of data messages.
    pub data_bytes: usize,
    /// Bytes of frames.
    pub frame_bytes: usize,
}

/// The mailbox rejected a message, which is returned to its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shed;

impl Depth {
    /// The depth that one message of this class adds.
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

/// Checks whether a mailbox at this depth can accept a message of this class.
///
/// # Errors
/// [`Shed`] if the mailbox is full.
pub const fn admit(class: &Class, depth: Depth, limits: MailboxLimits) -> Result<(), Shed> {
    let most = limits.messages;
    let (most, waiting, more, max) = match class {
        // The reserve keeps room for this node's own messages, however much peers send.
        Class::Control | Class::Coalesce(_) => (most + limits.reserve, 0, 0, 0),
        Class::Data(bytes) => (most, depth.data_bytes, *bytes, limits.data_bytes),
        Class::Frame(bytes) => (most, depth.frame_bytes, *bytes, limits.frame_bytes),
    };
    let is_full = depth.messages >= most;
    // An oversized message is admitted if no other message of its class is queued.
    let is_heavy = waiting > 0 && waiting + more > max;
    match is_full || is_heavy {
        true => Err(Shed),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests;
