//! Deletes a spare copy, once the chat's place has read all of it back.

use crate::api::{Ask, Tell};
use crate::plan::SyncAction;
use crate::record::Entry;
use crate::store::{Done, Operation, Proof, Store};
use crate::worker::Task;
use crate::{ChatId, Chats, Ctx, Error, NodeId};
use actor::{Outcome, Reply};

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
        let Ok(Ok(Done::Proof(own))) = reply.read::<Store>() else {
            return self.on_fault(id, None, reply);
        };
        let place = self.catalog.live(id).map(|live| live.head.place.value);
        let Some(place) = place.filter(|it| self.peers.contains_key(it)) else {
            return self.finish(id, None, Err(Error::Offline));
        };
        self.worker
            .ask_peer(ctx, place, Ask::ReadBack(id), Task::Release(id, Some(own)))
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
            Ok(_) | Err(_) => self.finish(id, None, Err(Error::Offline)),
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
