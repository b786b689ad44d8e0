//! Makes the files agree with the records. It has one ask open at most.

use crate::api::{Ask, Tell};
use crate::catalog::Catalog;
use crate::fetch::Fetch;
use crate::jobs::Purpose;
use crate::plan::{Inputs, SyncAction, plan};
use crate::store::{Done, Fault, IDS_MAX, Operation, Proof, STORE, Store};
use crate::sync::cursor_key;
use crate::{Answer, Awaited, CHATS, ChatId, Chats, Ctx, Error, Message, NodeId, PEER_WAIT};
use crate::{DISK_WAIT, Question, Response, Tag};
use actor::{Outcome, Reply};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Changed chats that are remembered one by one. Beyond it all are read again.
const CHANGED_MAX: usize = 2 * IDS_MAX;
/// Failed chats that are tried again at each tick, so that an idle computer stays quiet. After as
/// many copies without room, no other is begun.
const PROBES: usize = 16;
/// Attempts at a chat that keeps changing, while a user waits for it.
const RESTARTS_MAX: u8 = 3;

/// What the open ask is about.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// The chats after this id.
    Scan(Option<ChatId>),
    /// An operation on this chat's files.
    Disk(ChatId),
    Changes,
    /// Reading a chat back: first here, and then at its place.
    Release(ChatId, Option<Proof>),
    Fetch(Box<Fetch>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Worker {
    task: Option<Task>,
    /// Whether all files have been read. If not, the scan continues after `scanned`.
    is_scanned: bool,
    scanned: Option<ChatId>,
    /// Whether it is time to check for files that were changed by hand.
    pub(crate) is_check_due: bool,
    /// Copies in a row that have found no room.
    refusals: usize,
    /// The parked chats that the last tick has tried again. If one succeeds, all are tried.
    probes: Vec<ChatId>,
    /// Chats whose files have changed.
    changed: BTreeSet<ChatId>,
    /// Chats whose last step has failed. They wait for a tick, or for a computer to return.
    parked: BTreeSet<ChatId>,
    /// Whether the driver has failed. All work waits then.
    is_paused: bool,
    /// Chats that were claimed since the links last changed. Two computers that are linked only
    /// through a third would otherwise claim them from each other forever.
    pub(crate) claimed: BTreeSet<ChatId>,
    fault: Option<String>,
}

impl Worker {
    pub(crate) fn rescan(&mut self) {
        (self.is_scanned, self.scanned) = (false, None);
        self.changed.clear();
    }

    pub(crate) fn inspect(&mut self, id: ChatId) {
        self.is_paused = false;
        self.changed.insert(id);
        if self.changed.len() > CHANGED_MAX {
            self.rescan();
        }
    }

    /// Whether the catalog can be trusted about the files.
    pub(crate) const fn is_scanned(&self) -> bool {
        self.is_scanned
    }

    pub(crate) fn retry(&mut self, catalog: &mut Catalog) {
        (self.is_paused, self.refusals) = (false, 0);
        self.probes.clear();
        catalog.unsettled.append(&mut self.parked);
    }

    /// Tries the next few parked chats again.
    pub(crate) fn probe(&mut self, catalog: &mut Catalog) {
        (self.is_paused, self.refusals) = (false, 0);
        let last = self.probes.last().copied();
        let later = self.parked.iter().filter(|id| Some(**id) > last);
        let earlier = self.parked.iter().filter(|id| Some(**id) <= last);
        self.probes = later.chain(earlier).take(PROBES).copied().collect();
        for id in &self.probes {
            catalog.unsettled.extend(self.parked.take(id));
        }
    }

    pub(crate) fn backlog(&self, catalog: &Catalog) -> usize {
        catalog.unsettled.len()
            + self.changed.len()
            + self.parked.len()
            + usize::from(self.task.is_some())
    }

    pub(crate) fn fault(&self) -> Option<String> {
        self.fault.clone()
    }

    pub(crate) fn ask_disk(&mut self, ctx: &mut Ctx, operation: &Operation, task: Task) -> Outcome {
        self.task = Some(task);
        Ok(ctx.ask(
            STORE.at(ctx.node()),
            operation,
            DISK_WAIT,
            Tag(Awaited::Work),
        )?)
    }

    pub(crate) fn ask_peer(
        &mut self,
        ctx: &mut Ctx,
        peer: NodeId,
        ask: Ask,
        task: Task,
    ) -> Outcome {
        self.task = Some(task);
        let is_chunk = matches!(ask, Ask::Read(..));
        let wait = if is_chunk { PEER_WAIT } else { DISK_WAIT };
        let question = Message::Peer(Question(ask));
        Ok(ctx.ask(CHATS.at(peer), &question, wait, Tag(Awaited::Work))?)
    }

    /// The driver may have done anything, so all files are read again.
    pub(crate) fn on_lost(&mut self) {
        self.rescan();
        self.is_paused = true;
    }
}

impl Chats {
    /// Takes steps until one has to wait.
    pub(crate) fn work(&mut self, ctx: &mut Ctx) -> Outcome {
        while self.worker.task.is_none() {
            let doomed = (self.catalog.doomed()).find(|id| !self.worker.parked.contains(id));
            if self.worker.is_paused || doomed.is_none() && !self.is_linked(ctx.node()) {
                self.fail_jobs();
                break;
            }
            if let Some(id) = doomed {
                self.operate(ctx, id, &Operation::Remove(id))?;
            } else if !self.worker.is_scanned {
                let after = self.worker.scanned;
                (self.worker).ask_disk(ctx, &Operation::Scan(after), Task::Scan(after))?;
            } else if let Some(id) = self.worker.changed.pop_first() {
                self.operate(ctx, id, &Operation::Inspect(id))?;
            } else if self.jobs.next().is_some() {
                self.work_on_job(ctx)?;
            } else if let Some(id) = self.catalog.unsettled.pop_first() {
                let plan = self.plan(ctx, id);
                self.carry_out(ctx, id, plan)?;
            } else if let Some(id) = self.catalog.unswept.pop_first() {
                self.operate(ctx, id, &Operation::Sweep(id))?;
            } else if std::mem::take(&mut self.worker.is_check_due) {
                self.worker
                    .ask_disk(ctx, &Operation::Changes, Task::Changes)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    fn fail_jobs(&mut self) {
        while let Some(mut job) =
            (self.jobs.next().map(|it| it.id)).and_then(|id| self.jobs.take(id))
        {
            for _ in std::mem::take(&mut job.waiting).union(&std::mem::take(&mut job.arrived)) {
                job.fail(self.worker.fault().map_or(Error::Restarting, Error::Disk));
            }
            self.jobs.end(&job);
        }
    }

    pub(crate) fn plan(&self, ctx: &Ctx, id: ChatId) -> SyncAction {
        let me = ctx.node();
        let place = self.catalog.live(id).map(|live| live.head.place.value);
        let inputs = Inputs {
            me,
            wants_copy: self.group.shared.copies.value || self.jobs.is_moving(id),
            is_place_own: place.is_some_and(|place| place == me || self.group.is_own(place)),
            is_place_unlinked: place.is_some_and(|it| it != me && self.group.ended(it).is_some()),
            is_place_online: place.is_some_and(|it| self.peers.contains_key(&it)),
            may_claim: !self.worker.claimed.contains(&id),
        };
        plan(&self.catalog, id, inputs)
    }

    fn carry_out(&mut self, ctx: &mut Ctx, id: ChatId, plan: SyncAction) -> Outcome {
        match plan {
            SyncAction::Nothing => Ok(()),
            SyncAction::Delete(clock) => self.catalog.delete_covered(ctx, id, clock),
            SyncAction::Claim => {
                self.worker.claimed.insert(id);
                self.catalog.claim(ctx, id).map(drop)
            }
            SyncAction::GiveUpHead => {
                self.worker.claimed.insert(id);
                self.worker.inspect(id);
                self.catalog.give_up_head(ctx, id)
            }
            SyncAction::Disk(operation) => self.operate(ctx, id, &operation),
            SyncAction::Fetch
                if !self.peers.is_empty()
                    && (self.worker.refusals < PROBES || self.catalog.held(id).is_some()) =>
            {
                self.fetch(ctx, id, None)
            }
            SyncAction::Forget(place) => {
                self.catalog.forget(ctx, id);
                // If it is linked again, it has to list its chats from the beginning.
                ctx.delete(&cursor_key(place));
                Ok(())
            }
            SyncAction::Release(place) if self.peers.contains_key(&place) => self.release(ctx, id),
            SyncAction::Fetch | SyncAction::Release(_) => {
                self.worker.parked.insert(id);
                Ok(())
            }
        }
    }

    pub(crate) fn operate(&mut self, ctx: &mut Ctx, id: ChatId, operation: &Operation) -> Outcome {
        if matches!(operation, Operation::Prune(..)) {
            self.worker.inspect(id.remainder());
        }
        (self.worker).ask_disk(ctx, operation, Task::Disk(id))
    }

    fn work_on_job(&mut self, ctx: &mut Ctx) -> Outcome {
        let Some((job, source, first)) =
            (self.jobs.next()).map(|it| (it.id, it.source, it.waiting.first().copied()))
        else {
            return Ok(());
        };
        let Some(id) = first else {
            return self.end_job(ctx, job);
        };
        let is_new = source.is_some() && self.catalog.record(id).is_none();
        if self.catalog.current(id).is_some() {
            return self.finish(id, Some(job), Ok(()));
        }
        if self.catalog.live(id).is_none() && !is_new {
            return self.finish(id, Some(job), Err(Error::NotFound));
        }
        self.fetch(ctx, id, Some(job))
    }

    fn end_job(&mut self, ctx: &mut Ctx, id: u64) -> Outcome {
        let Some(mut job) = self.jobs.take(id) else {
            return Ok(());
        };
        if job.purpose == Purpose::Move {
            for id in job.arrived.clone() {
                if !self.catalog.claim(ctx, id)? {
                    job.arrived.remove(&id);
                    job.fail(Error::Changed);
                    self.catalog.unsettled.insert(id);
                }
            }
        }
        self.jobs.end(&job);
        Ok(())
    }

    /// Ends an attempt at a chat, for a job or for the copies.
    pub(crate) fn finish(
        &mut self,
        id: ChatId,
        job: Option<u64>,
        result: Result<(), Error>,
    ) -> Outcome {
        match &result {
            Ok(()) => {
                (self.worker.fault, self.worker.refusals) = (None, 0);
                self.worker.parked.remove(&id);
                if self.worker.probes.contains(&id) {
                    self.worker.retry(&mut self.catalog);
                }
            }
            Err(Error::Disk(why)) => self.worker.fault = Some(why.clone()),
            Err(_) => {}
        }
        match job.and_then(|job| self.jobs.get_mut(job)) {
            Some(job) if result == Err(Error::Changed) && job.restarts < RESTARTS_MAX => {
                job.restarts += 1
            }
            Some(job) => job.finish(id, result),
            None if result.is_err() => drop(self.worker.parked.insert(id)),
            None => {}
        }
        Ok(())
    }

    /// Ends an attempt because the driver's reply is not the expected one.
    pub(crate) fn on_fault(&mut self, id: ChatId, job: Option<u64>, reply: &Reply) -> Outcome {
        let why = match reply.read::<Store>() {
            Ok(Err(Fault::Changed)) => {
                self.worker.inspect(id);
                Error::Changed
            }
            Ok(Err(Fault::Full(why))) => {
                self.worker.refusals += 1;
                Error::Disk(why)
            }
            Ok(Err(Fault::Disk(why))) => Error::Disk(why),
            Ok(Ok(_)) | Err(_) => {
                self.worker.on_lost();
                Error::Restarting
            }
        };
        self.finish(id, job, Err(why))
    }

    /// What a computer has answered, if it is still linked.
    pub(crate) fn told(&self, reply: &Reply) -> Result<Tell, Error> {
        match reply.read::<Self>() {
            _ if !self.peers.contains_key(&reply.from().node) => Err(Error::NotLinked),
            Ok(Ok(Answer::Peer(Response(told)))) => Ok(told),
            Ok(Err(why)) => Err(why),
            Ok(Ok(_)) | Err(_) => Err(Error::Offline),
        }
    }

    pub(crate) fn on_worked(&mut self, ctx: &mut Ctx, reply: &Reply) -> Outcome {
        match self.worker.task.take() {
            None => Ok(()),
            Some(Task::Scan(after)) => self.on_scanned(ctx, after, reply),
            Some(Task::Changes) => {
                if let Ok(Ok(Done::Changed(ids))) = reply.read::<Store>() {
                    ids.into_iter().for_each(|id| self.worker.inspect(id));
                }
                Ok(())
            }
            Some(Task::Release(id, None)) => self.on_read_here(ctx, id, reply),
            Some(Task::Release(id, Some(own))) => self.on_read_there(ctx, id, own, reply),
            Some(Task::Fetch(fetch)) => self.on_fetched(ctx, *fetch, reply),
            Some(Task::Disk(id)) => {
                let Ok(Ok(Done::File(file))) = reply.read::<Store>() else {
                    return self.on_fault(id, None, reply);
                };
                self.catalog.observe(ctx, id, file.as_ref())
            }
        }
    }

    fn on_scanned(&mut self, ctx: &mut Ctx, after: Option<ChatId>, reply: &Reply) -> Outcome {
        let reply = reply.read::<Store>();
        let Ok(Ok(Done::Scanned(files, next))) = reply else {
            if let Ok(Err(Fault::Disk(why))) = reply {
                self.worker.fault = Some(why);
            }
            self.worker.on_lost();
            return Ok(());
        };
        let held = self
            .catalog
            .held_after(after)
            .take_while(|id| next.is_none_or(|next| *id <= next));
        for id in Vec::from_iter(held.filter(|id| files.iter().all(|(of, _)| of != id))) {
            self.catalog.observe(ctx, id, None)?;
        }
        for (id, file) in &files {
            self.catalog.observe(ctx, *id, file.as_ref())?;
            // The text of a chat that is not deleted may be put back.
            if file.is_none() && self.catalog.is_deleted(*id) {
                self.catalog.unswept.insert(*id);
            }
        }
        // The scan may have begun again meanwhile.
        if self.worker.scanned == after {
            (self.worker.is_scanned, self.worker.scanned) = (next.is_none(), next);
        }
        Ok(())
    }
}
