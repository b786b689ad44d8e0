//! The progress of a download, in a terminal or as lines of JSON.

use super::Form;
use crate::print;
use hub::gigabytes;
use messages::downloader::{Progress, Status};
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// The progress as users see it.
pub(super) struct Shown {
    form: Form,
    is_live: bool,
    /// How many of the download's notes are printed.
    notes: usize,
    /// The bytes that were shown last, and when.
    last: Option<(u64, Instant)>,
    tenths: u64,
}

impl Shown {
    pub(super) fn new(form: Form) -> Self {
        Self {
            form,
            is_live: form == Form::Text && io::stderr().is_terminal(),
            notes: 0,
            last: None,
            tenths: 0,
        }
    }

    pub(super) fn tell(&mut self, status: &Status) {
        for note in status.notes.iter().skip(self.notes) {
            print::note(note);
        }
        self.notes = status.notes.len();
        let Some(progress) = &status.progress else {
            return;
        };
        let (done, now) = (progress.done, now());
        match self.last {
            None => self.begin(progress),
            Some((shown, _)) if shown == done => return,
            Some((_, at)) if now - at < EVERY && done < progress.bytes => return,
            Some(_) => {}
        }
        self.last = Some((done, now));
        let tenth = done
            .saturating_mul(10)
            .checked_div(progress.bytes)
            .unwrap_or_default();
        match self.form {
            Form::Json => {
                print::can_add(&node::operations::progress_json(progress).to_string());
            }
            Form::Text if self.is_live => {
                let _ = write!(io::stderr(), "\r\u{1b}[K{}", line(progress));
            }
            Form::Text if tenth > self.tenths => {
                self.tenths = tenth;
                print::note(&line(progress));
            }
            Form::Text => {}
        }
    }

    /// Says what is fetched, and from how many members.
    fn begin(&self, progress: &Progress) {
        let from = match progress.members {
            0 => String::new(),
            1 => ", from a member".to_owned(),
            several => format!(", from {several} members"),
        };
        if self.form == Form::Text {
            print::note(&format!(
                "{}, {}{from}",
                progress.title,
                gigabytes(progress.bytes)
            ));
            progress
                .warning
                .as_deref()
                .into_iter()
                .for_each(print::note);
        }
    }

    pub(super) fn end(&self) {
        if self.is_live && self.last.is_some() {
            print::note("");
        }
    }
}

fn line(progress: &Progress) -> String {
    let left = progress.seconds_left();
    let left = left.map_or_else(String::new, |left| format!(", {} left", span(left)));
    let [done, all, speed] =
        [progress.done, progress.bytes, progress.bytes_per_second].map(gigabytes);
    format!("{done} of {all}, {speed} per second{left}")
}

fn span(secs: u64) -> String {
    match secs {
        0..90 => format!("{secs} s"),
        90..5_400 => format!("{} min", secs.div_ceil(60)),
        _ => format!("{} h", secs.div_ceil(3_600)),
    }
}

#[expect(clippy::disallowed_methods, reason = "a command reads the clock")]
fn now() -> Instant {
    Instant::now()
}

/// Often enough to be watched, and seldom enough for a log.
const EVERY: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::{gigabytes, span};

    #[test]
    fn sizes_and_times_are_short() {
        assert_eq!(gigabytes(99_500_000), "100 MB");
        assert_eq!(gigabytes(4_920_000_000), "4.9 GB");
        assert_eq!([span(59), span(200), span(9_000)], ["59 s", "4 min", "3 h"]);
    }
}
