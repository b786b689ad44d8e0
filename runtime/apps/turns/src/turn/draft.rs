//! How much of an answer is on the disk.

use crate::journal::Journal;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Draft {
    is_stored: bool,
    /// Whether the answer has anything to keep.
    has_content: bool,
    /// The bytes of the journal that are on the disk.
    saved: u64,
    is_saving: bool,
    /// Whether the draft has the end of the answer.
    is_complete: bool,
    /// Whether watchers have been sent the last line.
    is_reported: bool,
}

impl Draft {
    pub(super) const fn new(is_stored: bool) -> Self {
        Self {
            is_stored,
            has_content: false,
            saved: 0,
            is_saving: false,
            is_complete: false,
            is_reported: false,
        }
    }

    pub(super) const fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(super) const fn is_needed(&self) -> bool {
        self.is_stored && self.has_content
    }

    pub(super) const fn has_content(&self) -> bool {
        self.has_content
    }

    pub(super) const fn note_content(&mut self, has_some: bool) {
        self.has_content |= has_some;
    }

    pub(super) const fn is_saving(&self) -> bool {
        self.is_saving
    }

    /// The next part to write and its offset, if there is one and no write is under way.
    pub(super) fn begin_write(&mut self, journal: &Journal) -> Option<(u64, String)> {
        (self.is_needed() && !self.is_saving && self.saved < journal.end()).then(|| {
            self.is_saving = true;
            (self.saved, journal.part(self.saved).to_owned())
        })
    }

    /// Ends the write. `saved` is `None` if it has failed.
    pub(super) fn end_write(&mut self, saved: Option<u64>) {
        (self.is_saving, self.saved) = (false, saved.unwrap_or(self.saved));
    }

    /// Whether more than one part is unwritten.
    pub(super) fn is_far_behind(&self, journal: &Journal) -> bool {
        self.saved + (journal.part(self.saved).len() as u64) < journal.end()
    }

    pub(super) const fn complete(&mut self) {
        self.is_complete = true;
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// True only the first time.
    pub(super) const fn take_report(&mut self) -> bool {
        !std::mem::replace(&mut self.is_reported, true)
    }
}
