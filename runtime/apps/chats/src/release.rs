//! Deletes a spare copy, once the chat's place has read all of it back.

use crate::api::{Ask, Tell};
use crate::plan::SyncAction;
use crate::record::Entry;
use crate::store::{Done, Operation, Part, Parts, Proof, Store};
use crate::worker::Task;
use crate::{ChatId, Chats, Ctx, Error, NodeId, holds_branches};
use actor::{Outcome, Reply};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Version 0.4 does not read pictures back, so they are fetched and compared here.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    id: ChatId,
    place: NodeId,
    entry: Entry,
    own: Proof,
    /// The pictures that are left. The last one is equal up to `offset`.
    parts: Parts,
    offset: u32,
    /// Its next chunk, once that has arrived.
    theirs: Option<Bytes>,
}

impl Chats {
    pub(crate) fn release(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let digest = self
            .catalog
            .held(id)
            .map(|it| it.digest)
            .unwrap_or_default();
        self.worker.ask_disk(
            ctx,
            &Operation::ReadBack(id, digest),
            Task::Release(id, None),
        )
    }

    pub(crate) fn on_read_here(&mut self, ctx: &mut Ctx, id: ChatId, reply: &Reply) -> Outcome {
        let Ok(Ok(Done::Proof(own, is_plain))) = reply.read::<Store>() else {
            return self.on_fault(id, None, reply);
        };
        let place = self.catalog.live(id).map(|live| live.head.place.value);
        let Some(place) = place.filter(|it| self.peers.contains_key(it)) else {
            return self.finish(id, None, Err(Error::Offline));
        };
        let ask = match holds_branches(ctx, place) {
            true => Ask::ReadBack(id),
            // This copy has what version 0.4 drops, for when the chat comes back.
            false if !is_plain => return Ok(()),
            // Version 0.4 answers `Confirm` from its memory, but reads the disk for this.
            false => Ask::Manifest(id),
        };
        self.worker
            .ask_peer(ctx, place, ask, Task::Release(id, Some(own)))
    }

    pub(crate) fn on_read_there(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        own: Proof,
        reply: &Reply,
    ) -> Outcome {
        let place = reply.from().node;
        match self.told(reply) {
            Ok(Tell::Proof(entry, theirs)) => self.on_proof(ctx, (id, place), &entry, own, theirs),
            Ok(Tell::Manifest(record, mut parts)) if !own.has_branches => {
                parts.retain(|(part, length)| *part != Part::Text && *length > 0);
                self.compare(
                    ctx,
                    Comparison {
                        id,
                        place,
                        entry: record.into(),
                        own,
                        parts,
                        offset: 0,
                        theirs: None,
                    },
                )
            }
            Ok(_) | Err(_) => self.finish(id, None, Err(Error::Offline)),
        }
    }

    fn compare(&mut self, ctx: &mut Ctx, it: Comparison) -> Outcome {
        match it.parts.last() {
            Some((part, _)) => self.worker.ask_peer(
                ctx,
                it.place,
                Ask::Read(it.id, *part, it.offset),
                Task::Compare(it.into()),
            ),
            None => self.on_proof(ctx, (it.id, it.place), &it.entry, it.own, it.own),
        }
    }

    pub(crate) fn on_compared(
        &mut self,
        ctx: &mut Ctx,
        mut it: Comparison,
        reply: &Reply,
    ) -> Outcome {
        match (it.theirs.take(), self.told(reply), it.parts.last()) {
            (None, Ok(Tell::Bytes(bytes)), Some(&(part, _))) if !bytes.is_empty() => {
                it.theirs = Some(bytes);
                self.worker.ask_disk(
                    ctx,
                    &Operation::Read(it.id, part, it.offset),
                    Task::Compare(it.into()),
                )
            }
            (None, ..) => self.finish(it.id, None, Err(Error::Offline)),
            (Some(theirs), ..) if reply.read::<Store>() == Ok(Ok(Done::Bytes(theirs.clone()))) => {
                it.offset += u32::try_from(theirs.len())?;
                if it
                    .parts
                    .pop_if(|(_, length)| *length <= it.offset)
                    .is_some()
                {
                    it.offset = 0;
                }
                self.compare(ctx, it)
            }
            // Both copies stay.
            (Some(_), ..) => Ok(()),
        }
    }

    fn on_proof(
        &mut self,
        ctx: &mut Ctx,
        (id, place): (ChatId, NodeId),
        entry: &Entry,
        own: Proof,
        theirs: Proof,
    ) -> Outcome {
        self.catalog.merge(ctx, id, entry)?;
        // Only what that computer has confirmed counts, not what this one has heard since.
        let heads = entry.record.live().zip(self.catalog.live(id));
        let is_confirmed = heads.is_some_and(|(theirs, known)| theirs.head == known.head);
        if !is_confirmed || self.plan(ctx, id) != SyncAction::Release(place) {
            self.finish(id, None, Err(Error::Changed))
        } else if theirs == own {
            self.finish(id, None, Ok(()))?;

            self.operate(ctx, id, &Operation::Release(id, own.content))
        } else if theirs.content == own.content {
            // One of the two has a damaged picture, and nobody can tell which.
            Ok(())
        } else {
            self.finish(id, None, Err(Error::Changed))?;
            self.fetch(ctx, id, None)
        }
    }
}
