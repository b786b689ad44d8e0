//! Fetches a plan's files in order, from members where possible and otherwise from the hub.

use super::Job;
use crate::hub::Retries;
use crate::members::Group;
use kernel::pieces::{Pieces, Source};
use kernel::sometimes;
use messages::downloader::{Failure, MemberAnswer, Progress, Question};
use messages::ports::fetcher::{Disconnect, DownloadPlan, Operation, Outcome};
use messages::{Micros, Mono, NodeId};
use serde::{Deserialize, Serialize};

/// Fetcher inactivity timeout. Allows for a few hub redirects of 30 s each.
const SILENCE_MAX: Micros = Micros::from_secs(300);
/// A disk slower than this is considered hung.
const DISK_BYTES_PER_SEC_MIN: u64 = 1 << 20;
/// Poll interval for a file that another program is writing.
const LOCK_POLL: Micros = Micros::from_millis(500);
/// Members that send less than `PATIENCE_BYTES` in this time are almost always slower than the hub.
const PATIENCE: Micros = Micros::from_secs(10);
const PATIENCE_BYTES: u64 = 10_000_000;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Transfer {
    plan: DownloadPlan,
    /// The members that have the plan's first files.
    group: Option<Group>,
    /// Members left to try individually, or `None` until the group's files prove wrong.
    alone: Option<Vec<NodeId>>,
    /// Whether the member being tried individually resumed from other members' data.
    has_inherited: bool,
    /// The index of the current file and its length on disk.
    file: usize,
    done: u64,
    /// Whether the current file may contain data from members.
    is_from_members: bool,
    retries: Retries,
    state: State,
    /// The current state's deadline.
    until: Mono,
    speed: Speed,
}

#[derive(Debug, Serialize, Deserialize)]
enum State {
    /// Waiting for the fetcher to open, finish or identify a file.
    Waiting,
    /// Another program is writing the file.
    Locked,
    /// Fetching from members. Holds the file length at the start of the current period.
    Members(Box<Pieces>, u64),
    /// Fetching from the hub. Holds the file length when the connection opened.
    Hub(u64),
    /// Backing off between hub connections.
    Paused,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Speed {
    since: Mono,
    /// Bytes received after `since`, and the time of the latest.
    bytes: u64,
    last: Mono,
}

impl From<Mono> for Speed {
    fn from(now: Mono) -> Self {
        Self {
            since: now,
            bytes: 0,
            last: now,
        }
    }
}

impl Transfer {
    pub(super) fn begin(
        now: Mono,
        plan: DownloadPlan,
        group: Option<Group>,
        job: &mut Job<'_>,
    ) -> Self {
        job.work(Operation::Begin(Box::new(plan.clone())));
        let mut transfer = Self {
            plan,
            group,
            alone: None,
            has_inherited: false,
            file: 0,
            done: 0,
            is_from_members: false,
            retries: Retries::default(),
            state: State::Waiting,
            until: now,
            speed: Speed::from(now),
        };
        transfer.open(now, 0, job);
        transfer
    }

    fn bytes_of(&self, files: usize) -> u64 {
        let files = self.plan.files.iter().take(files);
        files.fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    fn length(&self) -> u64 {
        self.plan.files.get(self.file).map_or(0, |file| file.bytes)
    }

    fn name(&self) -> String {
        let file = self.plan.files.get(self.file);
        file.map(|file| file.path.clone()).unwrap_or_default()
    }

    /// The first file's path relative to the download folder, once it has any data.
    pub(super) fn first_file(&self) -> Option<String> {
        let first = self
            .plan
            .files
            .first()
            .filter(|_| self.file > 0 || self.done > 0)?;
        Some(format!("{}/{}", self.plan.folder, first.path))
    }

    pub(super) fn progress(&self) -> Progress {
        let Speed { since, bytes, last } = self.speed;
        Progress {
            title: self.plan.title.clone(),
            warning: self.plan.warning.clone(),
            members: self.group.as_ref().map_or(0, |group| group.nodes.len()),
            done: self.bytes_of(self.file).saturating_add(self.done),
            bytes: self.bytes_of(usize::MAX),
            bytes_per_second: bytes.saturating_mul(1_000) / (last.since(since).0 / 1_000).max(1),
        }
    }

    pub(super) fn pieces_held(&self) -> usize {
        if let State::Members(pieces, _) = &self.state {
            return pieces.held();
        }
        0
    }

    pub(super) fn due(&self) -> Mono {
        if let State::Members(pieces, _) = &self.state {
            return pieces.due().map_or(self.until, |due| due.min(self.until));
        }
        self.until
    }

    /// Drops any buffered pieces.
    pub(super) fn stop(&mut self) {
        self.state = State::Waiting;
    }

    /// Sends an operation, with a timeout long enough to read all files.
    fn wait_for(&mut self, now: Mono, operation: Operation, job: &mut Job<'_>) {
        let reading =
            Micros::from_secs(self.bytes_of(usize::MAX).min(1 << 50) / DISK_BYTES_PER_SEC_MIN);
        (self.state, self.until) = (State::Waiting, now + SILENCE_MAX + reading);
        job.work(operation);
    }

    fn open(&mut self, now: Mono, file: usize, job: &mut Job<'_>) {
        (self.file, self.done, self.is_from_members) = (file, 0, false);
        self.retries = Retries::default();
        let operation = if file < self.plan.files.len() {
            Operation::Open(file)
        } else {
            // Hub files have their own digests. Members' files must match the model id in signed
            // records.
            let only_members = self.group.as_ref().filter(|_| self.plan.repo.is_none());
            Operation::Complete(only_members.map(|group| group.model))
        };
        self.wait_for(now, operation, job);
    }

    /// Updates the file length. Data already on disk does not count towards the speed.
    fn set_done(&mut self, now: Mono, done: u64, has_arrived: bool) {
        let speed = &mut self.speed;
        if has_arrived {
            (speed.bytes, speed.last) = (speed.bytes + done.saturating_sub(self.done), now);
        } else if speed.bytes == 0 {
            *speed = Speed::from(now);
        }
        self.done = done;
    }

    pub(super) fn on_outcome(
        &mut self,
        now: Mono,
        outcome: &Outcome,
        job: &mut Job<'_>,
    ) -> Result<(), Failure> {
        match outcome {
            Outcome::Opened(done) => {
                sometimes!(*done > 0, "downloader: a file continues where it stopped");
                self.set_done(now, *done, false);
                self.take_from_members(now, job)?;
            }
            Outcome::Locked(done) => {
                self.set_done(now, *done, self.done > 0);
                (self.state, self.until) = (State::Locked, now + LOCK_POLL);
            }
            Outcome::Written(done) => {
                self.set_done(now, *done, true);
                let length = self.length();
                if let State::Members(pieces, _) = &mut self.state {
                    pieces.on_written(*done, length);
                } else if let State::Hub(_) = self.state {
                    self.until = now + SILENCE_MAX;
                }
            }
            Outcome::Disconnected(end) => self.on_disconnected(now, end.clone(), job)?,
            Outcome::Finished => {
                self.set_done(now, 0, false);
                self.open(now, self.file + 1, job);
            }
            Outcome::Damaged => self.on_damaged(now, job)?,
            Outcome::Resolved(_) | Outcome::Complete(_) | Outcome::Failed(_) => {}
        }
        Ok(())
    }

    pub(super) fn on_member(&mut self, now: Mono, question: Question, answer: MemberAnswer) {
        if let State::Members(pieces, _) = &mut self.state {
            pieces.on_answer(now, question.peer, question.about, answer);
        }
    }

    fn take_from_members(&mut self, now: Mono, job: &mut Job<'_>) -> Result<(), Failure> {
        let group = self.group.as_ref().filter(|it| self.file < it.files.len());
        let source = group.map(|group| Source {
            model: group.model,
            file: self.file,
            bytes: self.length(),
            nodes: &group.nodes,
        });
        let Some(pieces) = source.and_then(|source| Pieces::new(&source, self.done)) else {
            return self.take_from_hub(now, job);
        };
        self.is_from_members = true;
        self.state = State::Members(Box::new(pieces), self.done);
        self.until = now + self.period();
        Ok(())
    }

    /// The window in which members must make progress, or enough progress to beat the hub.
    const fn period(&self) -> Micros {
        if self.plan.repo.is_some() {
            PATIENCE
        } else {
            SILENCE_MAX
        }
    }

    fn take_from_hub(&mut self, now: Mono, job: &mut Job<'_>) -> Result<(), Failure> {
        if self.done == self.length() {
            self.wait_for(now, Operation::Finish, job);
        } else if self.plan.repo.is_some() {
            (self.state, self.until) = (State::Hub(self.done), now + SILENCE_MAX);
            job.work(Operation::Connect);
        } else {
            return Err(Failure::MembersLost(self.name()));
        }
        Ok(())
    }

    fn on_disconnected(
        &mut self,
        now: Mono,
        end: Disconnect,
        job: &mut Job<'_>,
    ) -> Result<(), Failure> {
        let State::Hub(before) = self.state else {
            return Ok(());
        };
        if self.done == self.length() {
            return self.take_from_hub(now, job);
        }
        let pause = self.retries.after(end, self.done > before, &self.name())?;
        (self.state, self.until) = (State::Paused, now + pause);
        Ok(())
    }

    fn on_damaged(&mut self, now: Mono, job: &mut Job<'_>) -> Result<(), Failure> {
        if self.plan.repo.is_some() {
            // The hub is authoritative, and the members' file may differ from it.
            if !self.is_from_members {
                return Err(Failure::Damaged(self.name()));
            }
            self.group = None;
            self.open(now, self.file, job);
            return Ok(());
        }
        if std::mem::take(&mut self.has_inherited) {
            self.open(now, 0, job);
            return Ok(());
        }
        if self.try_next_alone(now, job) {
            return Ok(());
        }
        Err(Failure::WrongModel(self.plan.title.clone()))
    }

    /// Tries the next member on its own, since one bad member corrupts a combined download.
    fn try_next_alone(&mut self, now: Mono, job: &mut Job<'_>) -> bool {
        let Some(group) = &mut self.group else {
            return false;
        };
        let several = group
            .nodes
            .iter()
            .copied()
            .filter(|_| group.nodes.len() > 1);
        let Some(next) = self.alone.get_or_insert_with(|| several.collect()).pop() else {
            return false;
        };
        sometimes!(true, "downloader: a member is tried alone");
        group.nodes = vec![next];
        self.open(now, 0, job);
        true
    }

    /// Handles timeouts, writes received pieces and requests more.
    pub(super) fn advance(&mut self, now: Mono, job: &mut Job<'_>) -> Result<(), Failure> {
        match self.state {
            State::Members(..) => return self.advance_members(now, job),
            _ if now < self.until => {}
            State::Locked => self.wait_for(now, Operation::Open(self.file), job),
            State::Paused => self.take_from_hub(now, job)?,
            State::Waiting | State::Hub(_) => return Err(Failure::Interrupted),
        }
        Ok(())
    }

    fn advance_members(&mut self, now: Mono, job: &mut Job<'_>) -> Result<(), Failure> {
        let (is_whole, period) = (self.done == self.length(), self.period());
        let enough = if self.plan.repo.is_some() {
            PATIENCE_BYTES
        } else {
            1
        };
        let State::Members(pieces, before) = &mut self.state else {
            return Ok(());
        };
        let (mut is_slow, do_differ) = (false, pieces.do_differ());
        if self.until <= now {
            // Members that are busy serving requests send slowly.
            is_slow = self.done.saturating_sub(*before) < enough;
            (*before, self.until) = (self.done, now + period);
        }
        if !is_whole && !is_slow {
            while let Some(append) = pieces.take() {
                job.work(append);
            }
            (pieces.ask(now).into_iter()).for_each(|(peer, about)| job.ask(peer, about));
            if !pieces.is_exhausted() {
                return Ok(());
            }
        }
        if !is_whole && self.plan.repo.is_some() {
            sometimes!(true, "downloader: the hub takes over from members");
            self.group = None;
        } else if !is_whole && (do_differ || self.alone.is_some()) && self.try_next_alone(now, job)
        {
            self.has_inherited = true;
            return Ok(());
        }
        self.take_from_hub(now, job)
    }
}
