//! Ring buffers of recent events, for consoles.

use messages::activity::{LogLine, Page};
use platform::Locked;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};

/// The most recent events, numbered sequentially from the node's boot.
#[derive(Debug)]
pub(crate) struct Recent<T> {
    events: VecDeque<T>,
    /// The next event's sequence number.
    next: u64,
    max: usize,
}

impl<T: Clone> Recent<T> {
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            events: VecDeque::new(),
            next: 0,
            max,
        }
    }

    pub(crate) fn push(&mut self, event: T) {
        if self.events.len() == self.max {
            self.events.pop_front();
        }
        self.events.push_back(event);
        self.next += 1;
    }

    pub(crate) fn newest_first(&self) -> impl Iterator<Item = &T> {
        self.events.iter().rev()
    }

    /// The events from `cursor` onwards. A cursor past the end is from an earlier boot, and resets
    /// to 0.
    pub(crate) fn after(&self, cursor: u64) -> Page<T> {
        let cursor = if cursor > self.next { 0 } else { cursor };
        let oldest = self.next - self.events.len() as u64;
        let skipped = usize::try_from(cursor.saturating_sub(oldest)).unwrap_or(usize::MAX);
        Page {
            events: self.events.iter().skip(skipped).cloned().collect(),
            next: self.next,
            missed: oldest.saturating_sub(cursor),
        }
    }
}

/// The tail of the process log. The program that sets up logging writes to it, and consoles read
/// it.
#[derive(Clone)]
pub struct LogTail(Arc<Mutex<Recent<LogLine>>>, Arc<Mutex<ShortNames>>);

/// Node names keyed by the short ids that appear in logs.
type ShortNames = std::collections::BTreeMap<String, String>;

impl LogTail {
    /// Appends one log line.
    pub fn push(&self, line: &str) {
        let mut lines = self.0.locked();
        lines.push(LogLine::truncated(line.trim_end()));
    }

    /// Sets the names of the nodes that the log may mention.
    pub fn set_names(&self, names: &messages::Names) {
        let short = |(node, name): (messages::NodeId, &str)| (node.short(), name.to_owned());
        *self.1.locked() = names.nodes().map(short).collect();
    }

    /// The short id and name of each known node that a line mentions.
    #[must_use]
    pub fn names_in(&self, line: &str) -> Vec<(String, String)> {
        let names = self.1.locked();
        let words = line.split(|letter: char| !letter.is_ascii_alphanumeric());
        // Match on the word's suffix, because an ANSI colour code ends in a letter just before the
        // id.
        let ends = words.filter_map(|word| word.get(word.len().checked_sub(10)?..));
        let known = ends.filter_map(|id| Some((id.to_owned(), names.get(id)?.clone())));
        known.collect::<ShortNames>().into_iter().collect()
    }

    /// The lines from `cursor` onwards.
    #[must_use]
    pub fn after(&self, cursor: u64) -> Page<LogLine> {
        let lines = self.0.locked();
        lines.after(cursor)
    }
}

impl Default for LogTail {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Recent::new(LINES_MAX))), Arc::default())
    }
}

impl PartialEq for LogTail {
    /// Whether both handles refer to the same log.
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for LogTail {}

impl fmt::Debug for LogTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogTail")
    }
}

/// The number of lines kept, at most half a megabyte. A healthy node logs a few per hour.
const LINES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::{LINES_MAX, LogTail, Recent};

    #[test]
    fn pages_events_and_reports_missed_count() {
        let mut recent = Recent::new(3);
        assert_eq!(recent.after(0).next, 0);
        recent.push('a');
        recent.push('b');
        let page = recent.after(0);
        assert_eq!(
            (page.events, page.next, page.missed),
            (vec!['a', 'b'], 2, 0)
        );
        "cde".chars().for_each(|event| recent.push(event));
        let page = recent.after(2);
        assert_eq!((page.events, page.missed), (vec!['c', 'd', 'e'], 0));
        let page = recent.after(1);
        assert_eq!((page.events, page.missed), (vec!['c', 'd', 'e'], 1));
        assert_eq!(recent.after(5).events, []);
    }

    #[test]
    fn cursor_from_earlier_boot_restarts_at_zero() {
        let mut recent = Recent::new(3);
        recent.push('a');
        let page = recent.after(7);
        assert_eq!((page.events, page.next, page.missed), (vec!['a'], 1, 0));
    }

    #[test]
    fn log_tail_bounds_line_count_and_length() {
        let tail = LogTail::default();
        let line = "é".repeat(10_000);
        (0..2 * LINES_MAX).for_each(|_| tail.push(&line));
        let page = tail.after(0);
        assert_eq!(
            (page.events.len(), page.missed),
            (LINES_MAX, LINES_MAX as u64)
        );
        assert_eq!(page.events[0].len(), 1024);
    }
}
