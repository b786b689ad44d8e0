//! The queue of large files to hash, with the tasks waiting for each.

use crate::ATTEMPTS_MAX;
use crate::tasks::Task;
use kernel::Deadline;
use messages::library::ModelInfo;
use messages::ports::DriverError;
use messages::{Micros, Mono, Token};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// A slower disk is presumed hung, and could not load the model anyway.
const BYTES_PER_SEC_MIN: u64 = 1 << 20;
/// Added to the read timeout, since the disk may have to spin up.
const START_WAIT: Micros = Micros::from_secs(60);

/// Hashes one file at a time, because sequential reads are fastest.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Digests {
    files: VecDeque<Pending>,
    /// The token and deadline of the command for the first file.
    running: Option<(Token, Mono)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Pending {
    file: ModelInfo,
    tasks: Vec<Task>,
    attempts: u8,
}

impl Digests {
    pub(crate) fn add(&mut self, file: &ModelInfo, task: Task) {
        let mut files = self.files.iter_mut();
        match files.find(|it| it.file.reference == file.reference) {
            Some(known) if task.waiter.is_none() && known.tasks.contains(&task) => {}
            Some(known) => known.tasks.push(task),
            None => self.files.push_back(Pending {
                file: file.clone(),
                tasks: vec![task],
                attempts: 0,
            }),
        }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &ModelInfo> + Clone {
        self.files.iter().map(|pending| &pending.file)
    }

    /// The files with a pending load.
    pub(crate) fn loading(&self) -> impl Iterator<Item = &ModelInfo> + Clone {
        let files = self.files.iter();
        let loading = files.filter(|it| it.tasks.iter().any(Task::is_load));
        loading.map(|pending| &pending.file)
    }

    /// The number of waiting tasks.
    pub(crate) fn waiting(&self) -> usize {
        self.files.iter().map(|it| it.tasks.len()).sum()
    }

    /// Removes and returns a file's load tasks.
    pub(crate) fn cancel_loads(&mut self, reference: &str) -> Vec<Task> {
        let mut files = self.files.iter_mut();
        let Some(pending) = files.find(|it| it.file.reference == reference) else {
            return Vec::new();
        };
        let loads = pending.tasks.extract_if(.., |task| task.is_load());
        loads.collect()
    }

    /// The next file to hash, unless one is in progress.
    pub(crate) fn next(&mut self) -> Option<String> {
        if self.running.is_some() {
            return None;
        }
        self.files.retain(|pending| !pending.tasks.is_empty());
        Some(self.files.front()?.file.reference.clone())
    }

    pub(crate) fn begin(&mut self, now: Mono, token: Token) {
        let bytes = self.files.front().map_or(0, |it| it.file.bytes);
        let until = now + START_WAIT + Micros::from_secs(bytes / BYTES_PER_SEC_MIN);
        self.running = Some((token, until));
    }

    /// Returns the tasks that can continue with this result.
    pub(crate) fn finish(
        &mut self,
        token: Token,
        file: &Result<ModelInfo, DriverError>,
    ) -> Vec<Task> {
        if self.running.take_if(|(it, _)| *it == token).is_none() {
            return Vec::new();
        }
        let tasks = self.files.pop_front().into_iter().flat_map(|it| it.tasks);
        tasks.map(|task| task.with_file(file.clone())).collect()
    }

    /// Retries the read. Returns the file's tasks if it has run out of attempts.
    pub(crate) fn on_store_down(&mut self) -> Vec<Task> {
        let Some(first) = self.files.front_mut().filter(|_| self.running.is_some()) else {
            return Vec::new();
        };
        first.attempts += 1;
        if first.attempts < ATTEMPTS_MAX {
            self.running = None;
            return Vec::new();
        }
        self.give_up("reading it was interrupted three times")
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.running.map(|(_, until)| until), "a digest is late")
    }

    /// Returns the current file's tasks if its read has timed out.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<Task> {
        if self.running.is_none_or(|(_, until)| now < until) {
            return Vec::new();
        }
        self.give_up("its disk is too slow or is not responding")
    }

    fn give_up(&mut self, why: &str) -> Vec<Task> {
        let (Some((token, _)), Some(first)) = (self.running, self.files.front()) else {
            return Vec::new();
        };
        let why = format!("{} could not be checked: {why}", first.file.path);
        self.finish(token, &Err(DriverError::new(why)))
    }
}
