//! Makes the files agree with the records. It has one ask open at most, so nothing changes a file
//! between a decision and its operation but the page, which the digests guard against.

use crate::api::{Ask, Tell};
use crate::catalog::Catalog;
use crate::fetch::Fetch;
use crate::jobs::Purpose;
use crate::plan::{Inputs, Plan, plan};
use crate::store::{Done, Fault, Operation, STORE, Store, checksum};
use crate::sync::cursor_key;
use crate::{Answer, Awaited, CHATS, ChatId, Chats, Ctx, Error, Message, NodeId, PEER_WAIT};
use crate::{Question, Response, Tag};
use actor::{Outcome, Reply};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The wait for the driver: the largest chats on a slow disk.
const DISK_WAIT: Duration = Duration::from_secs(120);
/// Changed chats that are remembered one by one. Beyond it all are read again.
const CHANGED_MAX: usize = 4_096;
/// Attempts at a chat that keeps changing, while a user waits for it.
const RESTARTS_MAX: u8 = 3;

/// What the open ask is about.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// The chats after this id.
    Scan(Option<ChatId>),
    /// An operation whose reply is about the file `target`, for the sake of the chat `id`.
    Disk {
        id: ChatId,
        target: ChatId,
    },
    Checksum,
    Release(ChatId),
    Fetch(Box<Fetch>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Worker {
    task: Option<Task>,
    /// Whether all files have been read. If not, the scan continues after `scanned`.
    is_scanned: bool,
    scanned: Option<ChatId>,
    /// Whether it is time to check for files that have appeared or vanished.
    pub(crate) is_check_due: bool,
    /// The checksums of the files and of the catalog when they last differed. A damaged file makes
    /// them differ for good, and must not cause a scan at each check.
    mismatch: Option<(u64, u64)>,
    /// Chats that the page has written.
    changed: BTreeSet<ChatId>,
    /// Chats whose last step has failed. They wait for the next tick, or for a computer to return.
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
        self.is_paused = false;
        catalog.unsettled.append(&mut self.parked);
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
        let question = Message::Peer(Question(ask));
        Ok(ctx.ask(CHATS.at(peer), &question, PEER_WAIT, Tag(Awaited::Work))?)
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
                self.operate(ctx, id, &Operation::Remove(id, None))?;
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
                    .ask_disk(ctx, &Operation::Checksum, Task::Checksum)?;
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

    fn plan(&self, ctx: &Ctx, id: ChatId) -> Plan {
        let me = ctx.node();
        let place = self.catalog.live(id).map(|live| live.head.place.value);
        let inputs = Inputs {
            me,
            wants_copy: self.group.shared.copies.value || self.jobs.is_moving(id),
            is_place_own: place.is_some_and(|place| place == me || self.group.is_own(place)),
            is_place_unlinked: place.is_some_and(|it| it != me && self.group.ended(it).is_some()),
            may_claim: !self.worker.claimed.contains(&id),
        };
        plan(&self.catalog, id, inputs)
    }

    fn carry_out(&mut self, ctx: &mut Ctx, id: ChatId, plan: Plan) -> Outcome {
        match plan {
            Plan::Nothing => Ok(()),
            Plan::Adopt(version) => self.catalog.adopt(ctx, id, version),
            Plan::Claim => {
                self.worker.claimed.insert(id);
                self.catalog.claim(ctx, id).map(drop)
            }
            Plan::GiveUpHead => {
                self.worker.inspect(id);
                self.catalog.give_up_head(ctx, id)
            }
            Plan::Disk(operation) => self.operate(ctx, id, &operation),
            Plan::Fetch => self.fetch(ctx, id, None),
            Plan::Forget(place) => {
                self.catalog.forget(ctx, id);
                // If it is linked again, it has to list its chats from the beginning.
                ctx.delete(&cursor_key(place));
                Ok(())
            }
            Plan::Release(place) if self.peers.contains_key(&place) => {
                // Version 0.4 answers `Confirm` from its memory, but reads the disk for this.
                (self.worker).ask_peer(ctx, place, Ask::Manifest(id), Task::Release(id))
            }
            Plan::Release(_) => {
                self.worker.parked.insert(id);
                Ok(())
            }
        }
    }

    pub(crate) fn operate(&mut self, ctx: &mut Ctx, id: ChatId, operation: &Operation) -> Outcome {
        let mut target = id;
        if let Operation::Fork {
            to, digest, skip, ..
        } = *operation
        {
            target = to;
            if let Some(held) = self.catalog.held(id).filter(|_| skip == 0) {
                self.catalog
                    .expect(ctx, (to, digest, held.version.clone()))?;
            }
        } else if let Operation::Parts(copy, _) = *operation {
            target = copy;
        }
        (self.worker).ask_disk(ctx, operation, Task::Disk { id, target })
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
        match self.plan(ctx, id) {
            // The file here is a branch, and has to make room first.
            Plan::Disk(operation @ (Operation::Fork { .. } | Operation::Parts(..))) => {
                match self.worker.parked.contains(&id) {
                    true => self.finish(
                        id,
                        Some(job),
                        Err(self.worker.fault().map_or(Error::Changed, Error::Disk)),
                    ),
                    false => self.operate(ctx, id, &operation),
                }
            }
            Plan::Disk(_)
            | Plan::Nothing
            | Plan::Adopt(_)
            | Plan::Claim
            | Plan::GiveUpHead
            | Plan::Fetch
            | Plan::Forget(_)
            | Plan::Release(_) => self.fetch(ctx, id, Some(job)),
        }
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
            Ok(()) => self.worker.fault = None,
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

    pub(crate) fn on_worked(&mut self, ctx: &mut Ctx, reply: &Reply) -> Outcome {
        let (id, target) = match self.worker.task.take() {
            None => return Ok(()),
            Some(Task::Scan(after)) => return self.on_scanned(ctx, after, reply),
            Some(Task::Checksum) => {
                self.on_checksum(reply);
                return Ok(());
            }
            Some(Task::Release(id)) => return self.on_confirmed(ctx, id, reply),
            Some(Task::Fetch(fetch)) => return self.on_fetched(ctx, *fetch, reply),
            Some(Task::Disk { id, target }) => (id, target),
        };
        match reply.read::<Store>() {
            Ok(Ok(Done::File(file))) => {
                self.catalog.unsettled.insert(id);
                self.catalog.observe(ctx, target, file.as_ref())?;
                // A fork is finished at once. Its copy may be deleted or released in the next step.
                if target != id && file.is_some() {
                    return self.remove_file(ctx, id);
                }
            }
            Ok(Ok(Done::Parts(_))) => return self.remove_file(ctx, id),
            Ok(Err(Fault::Changed | Fault::Ahead | Fault::Diverged)) => {
                self.worker.changed.extend([id, target]);
                return Ok(());
            }
            Ok(Err(Fault::Disk(why))) => return self.finish(id, None, Err(Error::Disk(why))),
            Ok(Ok(_)) | Err(_) => self.worker.on_lost(),
        }
        Ok(())
    }

    fn remove_file(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let digest = self.catalog.held(id).map(|held| held.digest);
        digest.map_or(Ok(()), |_| {
            self.operate(ctx, id, &Operation::Remove(id, digest))
        })
    }

    fn on_checksum(&mut self, reply: &Reply) {
        if let Ok(Ok(Done::Checksum(found))) = reply.read::<Store>() {
            let known = checksum(self.catalog.held_ids());
            let mismatch = (found != known).then_some((found, known));
            if std::mem::replace(&mut self.worker.mismatch, mismatch) != mismatch && found != known
            {
                self.worker.rescan();
            }
        }
    }

    fn on_scanned(&mut self, ctx: &mut Ctx, after: Option<ChatId>, reply: &Reply) -> Outcome {
        let reply = reply.read::<Store>();
        let Ok(Ok(Done::Scanned(files, next, mut remains))) = reply else {
            if let Ok(Err(Fault::Disk(why))) = reply {
                self.worker.fault = Some(why);
            }
            self.worker.on_lost();
            return Ok(());
        };
        let is_covered = |id: &ChatId| Some(*id) > after && next.is_none_or(|next| *id <= next);
        let held = self.catalog.held_ids().filter(is_covered);
        for id in Vec::from_iter(held.filter(|id| files.iter().all(|(of, _)| of != id))) {
            self.catalog.observe(ctx, id, None)?;
        }
        for (id, file) in &files {
            self.catalog.observe(ctx, *id, Some(file))?;
        }
        // The text of a chat that is not deleted may be put back.
        remains.retain(|id| {
            self.catalog
                .record(*id)
                .is_some_and(|it| it.live().is_none())
        });
        self.catalog.unswept.extend(remains);
        // The scan may have begun again meanwhile.
        if self.worker.scanned == after {
            (self.worker.is_scanned, self.worker.scanned) = (next.is_none(), next);
        }
        Ok(())
    }

    fn on_confirmed(&mut self, ctx: &mut Ctx, id: ChatId, reply: &Reply) -> Outcome {
        let place = reply.from().node;
        let told = reply
            .read::<Self>()
            .ok()
            .filter(|_| self.peers.contains_key(&place));
        let Some(Ok(Answer::Peer(Response(Tell::Manifest(record, _))))) = told else {
            return self.finish(id, None, Err(Error::Offline));
        };
        self.catalog.merge(ctx, id, &record)?;
        // Only what that computer has confirmed counts, not what this one has heard since.
        let heads = record.live().zip(self.catalog.live(id));
        let is_confirmed = heads.is_some_and(|(theirs, known)| theirs.head == known.head);
        if is_confirmed && self.plan(ctx, id) == Plan::Release(place) {
            return self.remove_file(ctx, id);
        }
        self.finish(id, None, Err(Error::Changed))
    }
}
