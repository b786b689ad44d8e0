//! The newest of a stream of events, for consoles.

use messages::activity::{LogLine, Page};
use platform::Locked;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};

/// The newest events, each with its number since the node's boot.
#[derive(Debug)]
pub(crate) struct Recent<T> {
    events: VecDeque<T>,
    /// The number of the next event.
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

    /// The events from this number on. A number that there is not yet is of an earlier boot.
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

/// The end of a process's log. The program that sets the log up writes to it; consoles read it.
#[derive(Clone)]
pub struct LogTail(Arc<Mutex<Recent<LogLine>>>, Arc<Mutex<ShortNames>>);

/// The names of nodes by the beginnings of their ids, as logs have them.
type ShortNames = std::collections::BTreeMap<String, String>;

impl LogTail {
    /// Adds what is written as one line.
    pub fn push(&self, line: &str) {
        let mut lines = self.0.locked();
        lines.push(LogLine::truncated(line.trim_end()));
    }

    /// Sets the names of the nodes that the log may mention.
    pub fn set_names(&self, names: &messages::Names) {
        let short = |(node, name): (messages::NodeId, &str)| (node.short(), name.to_owned());
        *self.1.locked() = names.nodes().map(short).collect();
    }

    /// The nodes with a name that a line mentions: each as the line has it, and its name.
    #[must_use]
    pub fn names_in(&self, line: &str) -> Vec<(String, String)> {
        let names = self.1.locked();
        let words = line.split(|letter: char| !letter.is_ascii_alphanumeric());
        // A colour ends with a letter, right before the id.
        let ends = words.filter_map(|word| word.get(word.len().checked_sub(10)?..));
        let known = ends.filter_map(|id| Some((id.to_owned(), names.get(id)?.clone())));
        known.collect::<ShortNames>().into_iter().collect()
    }

    /// The lines from this number on.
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
    /// Whether both are the tail of one log.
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

/// Lines of the log: half a megabyte at most. A healthy node writes a few an hour.
const LINES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::{LINES_MAX, LogTail, Recent};

    #[test]
    fn events_are_read_once_each_and_a_slow_reader_learns_what_it_missed() {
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
    fn a_cursor_of_an_earlier_boot_reads_from_the_beginning() {
        let mut recent = Recent::new(3);
        recent.push('a');
        let page = recent.after(7);
        assert_eq!((page.events, page.next, page.missed), (vec!['a'], 1, 0));
    }

    #[test]
    fn the_tail_of_a_log_is_bounded_in_lines_and_in_their_length() {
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
