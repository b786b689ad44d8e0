//! Chats that a user is waiting for.

use crate::{Answer, Answered, ChatId, Ctx, Error, NodeId, Progress};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// Chats of one move. Commands split larger moves.
pub const MOVED_MAX: usize = 2_000;
/// Jobs that wait: a few tabs and commands.
const OPEN_MAX: usize = 32;
/// Ended jobs whose result can still be asked for.
const ENDED_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// The chat is read, and stays where it is.
    Open,
    Move,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) id: u64,
    pub(crate) purpose: Purpose,
    /// The computer that pushes them. It may have chats that this one has not heard of.
    pub(crate) source: Option<NodeId>,
    pub(crate) waiting: BTreeSet<ChatId>,
    /// They are claimed together at the end, so that a move is one announcement.
    pub(crate) arrived: BTreeSet<ChatId>,
    /// Attempts that were overtaken by a change of the first waiting chat.
    pub(crate) restarts: u8,
    progress: Progress,
}

impl Job {
    pub(crate) fn finish(&mut self, id: ChatId, result: Result<(), Error>) {
        if !self.waiting.remove(&id) {
            return;
        }
        self.restarts = 0;
        match result {
            Ok(()) => drop(self.arrived.insert(id)),
            Err(why) => self.fail(why),
        }
    }

    pub(crate) fn fail(&mut self, why: Error) {
        self.progress.failed += 1;
        self.progress.error.get_or_insert(why);
    }

    fn progress(&self, has_ended: bool) -> Progress {
        Progress {
            arrived: u32::try_from(self.arrived.len()).unwrap_or(u32::MAX),
            has_ended,
            ..self.progress.clone()
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Jobs {
    open: VecDeque<Job>,
    ended: VecDeque<(u64, Progress)>,
}

impl Jobs {
    pub(crate) fn add(
        &mut self,
        ctx: &mut Ctx,
        ids: Vec<ChatId>,
        purpose: Purpose,
        source: Option<NodeId>,
    ) -> Answered {
        if ids.len() > MOVED_MAX {
            return Err(Error::TooManyChats(MOVED_MAX));
        }
        if self.open.len() >= OPEN_MAX {
            return Err(Error::Busy);
        }
        let id = ctx.random();
        self.open.push_back(Job {
            id,
            purpose,
            source,
            waiting: ids.into_iter().collect(),
            arrived: BTreeSet::new(),
            restarts: 0,
            progress: Progress::default(),
        });
        let node = ctx.node();
        Ok(Answer::Started(crate::Job { node, id }))
    }

    pub(crate) fn progress(&self, id: u64) -> Answered {
        let open = self.open.iter().find(|job| job.id == id);
        let ended = || self.ended.iter().find(|(of, _)| *of == id);
        let progress = (open.map(|job| job.progress(false))).or_else(|| Some(ended()?.1.clone()));
        progress.map(Answer::Progress).ok_or(Error::Restarting)
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut Job> {
        self.open.iter_mut().find(|job| job.id == id)
    }

    /// The job with the least left to do, so that opening a chat does not wait for a long move.
    pub(crate) fn next(&self) -> Option<&Job> {
        self.open.iter().min_by_key(|job| job.waiting.len())
    }

    pub(crate) fn take(&mut self, id: u64) -> Option<Job> {
        let at = self.open.iter().position(|job| job.id == id)?;
        self.open.remove(at)
    }

    pub(crate) fn end(&mut self, job: &Job) {
        if self.ended.len() >= ENDED_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((job.id, job.progress(true)));
    }

    pub(crate) fn is_moving(&self, id: ChatId) -> bool {
        let mut moves = self.open.iter().filter(|job| job.purpose == Purpose::Move);
        moves.any(|job| job.waiting.contains(&id) || job.arrived.contains(&id))
    }
}
