//! The requests of this computer's user.

use crate::api::{Ask, Tell};
use crate::code::Code;
use crate::jobs::Purpose;
use crate::record::Record;
use crate::store::{Operation, STORE};
use crate::{
    Answer, Answered, Asker, Awaited, CHATS, ChatId, Chats, Ctx, Error, Location, Message,
};
use crate::{NodeId, Question, Reach, Request, Response, Row, Status};
use actor::{Failure, Outcome, Reply};

/// Chats in one reply. With the longest titles they fit into a message.
const ROWS_MAX: usize = 200;

/// The members are known by then, unless a network cannot be loaded at all.
const MEMBERS_WAIT: std::time::Duration = std::time::Duration::from_secs(10);

impl Chats {
    /// Returns nothing if the answer comes later.
    pub(crate) fn on_request(
        &mut self,
        ctx: &mut Ctx,
        user: &Asker,
        request: Request,
    ) -> Result<Option<Answered>, Failure> {
        let me = ctx.node();
        let done = |()| Ok(Answer::Done);
        let answer = match request {
            Request::Status => Ok(Answer::Status(self.status(ctx))),
            Request::Names => Ok(Answer::Names(self.names.clone().into_iter().collect())),
            Request::Code => {
                let code = self.code.insert(Code::new(ctx.random(), ctx.uptime()));
                Ok(Answer::Code(code.text(me)))
            }
            Request::Link(code) => return self.link(ctx, user, &code),
            Request::Unlink(node) if node != me && !self.group.has_link(node) => {
                Err(Error::NotLinked)
            }
            Request::Unlink(node) => self.unlink(ctx, node).map(done)?,
            Request::Copies(are_kept) => {
                self.group.shared.copies.set(are_kept);
                self.catalog.has_updates = true;
                self.regroup(ctx).map(done)?
            }
            Request::List(after) => Ok(Answer::Rows(self.rows(me, after))),
            Request::Locate(id) => Ok(Answer::Location(self.locate(me, id))),
            Request::Write(id, ticket) => return self.write(ctx, user, id, ticket),
            Request::Delete(_) if self.may_have_lost_links(ctx) => Err(Error::Restarting),
            Request::Delete(id) => self.delete(ctx, id).map(done)?,
            Request::Deleted(ids) => Ok(Answer::Deleted(self.find_deleted(ctx, ids)?)),
            Request::SetForeignDeleted(id, true) => {
                self.catalog.foreign.insert(ctx, id).map(done)?
            }
            Request::SetForeignDeleted(id, false) => {
                self.catalog.foreign.remove(ctx, id);
                Ok(Answer::Done)
            }
            Request::ForeignDeleted(mut ids) => {
                ids.retain(|id| self.catalog.foreign.contains(*id));
                Ok(Answer::Deleted(ids))
            }
            Request::IsSaved if ctx.is_unsaved() => Ok(Answer::Unsaved),
            Request::IsSaved => Ok(Answer::Done),
            Request::Rename(id, _) | Request::SetFolder(id, _)
                if self.catalog.live(id).is_none() =>
            {
                Err(Error::NotFound)
            }
            Request::Rename(id, title) => (self
                .catalog
                .edit(ctx, id, |live| live.title.set(Some(title))))
            .map(done)?,
            Request::SetFolder(id, name) => {
                (self.catalog.edit(ctx, id, |live| live.folder.set(name))).map(done)?
            }
            Request::Open(id) => self.jobs.add(ctx, vec![id], Purpose::Open, None),
            Request::Move(..) | Request::Pull(_) if !self.is_linked(me) => Err(Error::NoLinks),
            Request::Pull(ids) => self.jobs.add(ctx, ids, Purpose::Move, None),
            Request::Move(ids, to) if to == me => self.jobs.add(ctx, ids, Purpose::Move, None),
            Request::Move(ids, to) => return self.forward(ctx, user, to, Ask::Pull(ids)),
            Request::Progress(job) if job.node == me => self.jobs.progress(job.id),
            Request::Progress(job) => {
                return self.forward(ctx, user, job.node, Ask::Progress(job.id));
            }
        };
        Ok(Some(answer))
    }

    /// The driver takes operations in order, so a write needs no turn of the worker.
    fn write(
        &mut self,
        ctx: &mut Ctx,
        user: &Asker,
        id: Option<ChatId>,
        ticket: u64,
    ) -> Result<Option<Answered>, Failure> {
        if let Some(id) = id {
            if self.catalog.has_tombstone(id) {
                return Ok(Some(Err(Error::Deleted)));
            }
            if self.catalog.clear_private(ctx, id) {
                ctx.tell(STORE.at(ctx.node()), &Operation::Remove(id))?;
            }
        }
        let apply = Operation::Apply(ticket, self.catalog.stamp(ctx, id));
        self.serve(ctx, &apply, Awaited::Write(user.clone(), id))
    }

    /// After a new invitation, a chat would only seem to be deleted on the other computers too.
    fn may_have_lost_links(&self, ctx: &Ctx) -> bool {
        let is_starting = !ctx.members().is_loaded() && ctx.uptime() < MEMBERS_WAIT;
        is_starting && self.group.links(ctx.node()).next().is_some()
    }

    fn delete(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        if self.group.links(ctx.node()).next().is_some() {
            return self.catalog.delete(ctx, id);
        }
        // A shared tombstone would delete the other computers' copies after the next link.
        if !self.catalog.has_tombstone(id) {
            self.catalog.forget_deleted(ctx, id)?;
        }
        self.catalog.doom(ctx, id)
    }

    fn find_deleted(
        &mut self,
        ctx: &mut Ctx,
        mut ids: Vec<ChatId>,
    ) -> Result<Vec<ChatId>, Failure> {
        ids.retain(|id| self.catalog.is_deleted(*id));
        for id in &ids {
            match self.catalog.has_tombstone(*id) {
                true => self.worker.inspect(*id),
                false => self.catalog.doom(ctx, *id)?,
            }
        }
        Ok(ids)
    }

    fn forward(
        &mut self,
        ctx: &mut Ctx,
        user: &Asker,
        to: NodeId,
        ask: Ask,
    ) -> Result<Option<Answered>, Failure> {
        let why = match self.reach(ctx, to) {
            _ if !self.group.is_own(to) => Error::NotLinked,
            Reach::Online => return self.relay(ctx, to, ask, Awaited::Forward(user.clone())),
            Reach::Offline => Error::Offline,
            Reach::Unlinked => Error::NotLinked,
            Reach::Isolated => Error::Isolated,
        };
        Ok(Some(Err(why)))
    }

    fn link(
        &mut self,
        ctx: &mut Ctx,
        user: &Asker,
        code: &str,
    ) -> Result<Option<Answered>, Failure> {
        let me = ctx.node();
        let found = Code::parse(code).and_then(|(id, secret)| {
            let nodes = ctx.group(CHATS).into_iter().map(actor::ActorRef::node);
            match Vec::from_iter(nodes.filter(|node| node.short() == id))[..] {
                [node] if node == me => Err(Error::OwnCode),
                [node] if ctx.members().get(node).is_some_and(|it| it.is_isolated) => {
                    Err(Error::Isolated)
                }
                [node] => Ok((node, secret)),
                _ => Err(Error::UnknownCode),
            }
        });
        match found {
            Ok((node, secret)) => {
                let group = self.group.export(me);
                self.relay(
                    ctx,
                    node,
                    Ask::Link { secret, group },
                    Awaited::Link(user.clone()),
                )
            }
            Err(why) => Ok(Some(Err(why))),
        }
    }

    pub(crate) fn on_linked(&mut self, ctx: &mut Ctx, reply: &Reply) -> Result<Answered, Failure> {
        Ok(match reply.read::<Self>() {
            Ok(Ok(Answer::Peer(Response(Tell::Linked(group))))) => {
                self.join(ctx, reply.from().node, &group, false)?;
                Ok(Answer::Done)
            }
            Ok(Err(why)) => Err(why),
            Ok(Ok(_)) | Err(_) => Err(Error::Offline),
        })
    }

    fn unlink(&mut self, ctx: &mut Ctx, node: NodeId) -> Outcome {
        // The computer that has used the code could otherwise use it again.
        self.code = None;
        // They ask at once, and so learn of it.
        for peer in self.peers.keys() {
            ctx.tell(CHATS.at(*peer), &Message::Peer(Question(Ask::Announce)))?;
        }
        if node == ctx.node() {
            self.group.leave(node);
            self.catalog.forget_unshared_deletions(ctx)?;
        } else {
            self.group.unlink(node, ctx.unix_time());
        }
        self.regroup(ctx)
    }

    pub(crate) fn reach(&self, ctx: &Ctx, node: NodeId) -> Reach {
        match self.peers.get(&node) {
            _ if ctx.members().get(node).is_some_and(|it| it.is_suspended) => Reach::Unlinked,
            Some(peer) if peer.is_isolated => Reach::Isolated,
            Some(peer) if peer.has_lost_link() => Reach::Unlinked,
            Some(_) => Reach::Online,
            None if ctx.members().get(node).is_some_and(|it| it.is_isolated) => Reach::Isolated,
            None => Reach::Offline,
        }
    }

    fn status(&self, ctx: &Ctx) -> Status {
        let (me, copies) = (ctx.node(), self.group.shared.copies.value);
        let missing = if copies {
            self.elsewhere(me, None).count()
        } else {
            0
        };
        let others = self.group.others(me);
        Status {
            revision: self.catalog.latest().wrapping_add(self.revision),
            copies,
            computers: others.map(|node| (node, self.reach(ctx, node))).collect(),
            missing: u32::try_from(missing).unwrap_or(u32::MAX),
            fault: self.worker.fault().filter(|_| missing > 0),
        }
    }

    fn elsewhere(&self, me: NodeId, after: Option<ChatId>) -> impl Iterator<Item = ChatId> {
        let ids = self.catalog.live_after(after).map(|(id, _)| id);
        ids.filter(move |id| matches!(self.locate(me, *id), Location::Elsewhere { .. }))
    }

    /// The chats after this id whose newest version is on another of the user's computers.
    #[must_use]
    pub fn rows(&self, me: NodeId, after: Option<ChatId>) -> Vec<Row> {
        let row = |id| {
            let live = self.catalog.live(id)?;
            Some(Row {
                id,
                title: live
                    .title
                    .value
                    .as_ref()
                    .unwrap_or(&live.head.title)
                    .clone(),
                folder: live.folder.value.clone(),
                updated: live.head.updated,
                branch_of: live.branch_of,
                place: live.head.place.value,
            })
        };
        self.elsewhere(me, after)
            .take(ROWS_MAX)
            .filter_map(row)
            .collect()
    }

    /// Where the newest version of a chat is.
    #[must_use]
    pub fn locate(&self, me: NodeId, id: ChatId) -> Location {
        match self.catalog.record(id) {
            _ if self.catalog.is_deleted(id) => Location::Deleted,
            Some(Record::Live(live))
                if live.head.place.value != me
                    && self.group.is_own(live.head.place.value)
                    && self.catalog.current(id).is_none() =>
            {
                let origin = Some(live.origin).filter(|node| *node != me);
                Location::Elsewhere { origin }
            }
            Some(_) | None => Location::Here,
        }
    }
}
