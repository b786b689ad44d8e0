//! Fetches a chat from another computer: its record, then each missing part, a chunk at a time.

use crate::api::{Ask, Tell};
use crate::jobs::Purpose;
use crate::record::{Entry, Head, NOWHERE};
use crate::store::{Content, Digest, Done, Install, Operation, Parts, Store, Summary};
use crate::worker::Task;
use crate::{ChatId, Chats, Ctx, Error, NodeId, Reach};
use actor::{Outcome, Reply};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Fetch {
    id: ChatId,
    job: Option<u64>,
    /// Whether the chat is saved here. Otherwise it is only read.
    installs: bool,
    /// The computers that may have it. The last one is being asked.
    sources: Vec<NodeId>,
    /// What to report if none has it.
    error: Error,
    /// The computers that have said that they do not have it.
    lacking: Vec<NodeId>,
    /// The version that is wanted.
    head: Option<Head>,
    /// The branches that are here already.
    leaves: Vec<Digest>,
    /// All that the source holds.
    content: Content,
    /// The parts that are missing. The last one is arriving, and has `offset` bytes so far.
    parts: Parts,
    offset: u32,
}

impl Chats {
    pub(crate) fn fetch(&mut self, ctx: &mut Ctx, id: ChatId, job: Option<u64>) -> Outcome {
        let of = job.and_then(|job| self.jobs.get_mut(job));
        let (purpose, pusher) = of.map_or((Purpose::Move, None), |it| (it.purpose, it.source));
        let place = self.catalog.live(id).map(|live| live.head.place.value);
        let mut sources = Vec::from_iter(self.peers.keys().copied());
        sources.sort_by_key(|node| (Some(*node) == pusher, Some(*node) == place));
        let is_held = self.catalog.held(id).is_some();
        let is_isolated = place.is_some_and(|place| self.reach(ctx, place) == Reach::Isolated);
        let fetch = Fetch {
            id,
            job,
            installs: is_held || purpose == Purpose::Move || self.group.shared.copies.value,
            sources,
            error: if is_isolated {
                Error::Isolated
            } else {
                Error::SourceOffline
            },
            lacking: Vec::new(),
            head: self.catalog.live(id).map(|live| live.head.clone()),
            leaves: Vec::new(),
            content: Content::default(),
            parts: Parts::new(),
            offset: 0,
        };
        // A flat copy lacks the notes of its messages, so those are fetched again.
        if is_held && self.catalog.held(id).is_none_or(|it| !it.is_flat) {
            return self
                .worker
                .ask_disk(ctx, &Operation::Leaves(id), Task::Fetch(fetch.into()));
        }
        self.ask_source(ctx, fetch)
    }

    fn ask_source(&mut self, ctx: &mut Ctx, mut fetch: Fetch) -> Outcome {
        fetch.sources.retain(|node| self.peers.contains_key(node));
        match fetch.sources.last().copied() {
            Some(peer) => {
                let ask = Ask::Delta(fetch.id, fetch.leaves.clone());
                self.worker
                    .ask_peer(ctx, peer, ask, Task::Fetch(fetch.into()))
            }
            None if self.is_lost(ctx.node(), &fetch) => {
                self.catalog.give_up_head(ctx, fetch.id)?;
                self.worker.inspect(fetch.id);
                self.finish(fetch.id, fetch.job, Err(Error::NotFound))
            }
            None => self.finish(fetch.id, fetch.job, Err(fetch.error)),
        }
    }

    /// Whether neither the chat's place nor any computer that is online has the wanted version.
    fn is_lost(&self, me: NodeId, fetch: &Fetch) -> bool {
        let head = self.catalog.live(fetch.id).map(|live| &live.head);
        head == fetch.head.as_ref()
            && head.is_some_and(|head| [me, NOWHERE].contains(&head.place.value))
            && !fetch.lacking.is_empty()
            && self.peers.keys().all(|peer| fetch.lacking.contains(peer))
    }

    pub(crate) fn on_fetched(&mut self, ctx: &mut Ctx, mut fetch: Fetch, reply: &Reply) -> Outcome {
        let (id, from) = (fetch.id, reply.from().node);
        if from == ctx.node() {
            return self.on_stored(ctx, fetch, reply);
        }
        match self.told(reply) {
            Ok(Tell::Delta(entry, parts, content)) => {
                return self.on_offer(ctx, fetch, &entry, parts, content);
            }
            Ok(Tell::Bytes(bytes)) => {
                let end = u32::try_from(bytes.len())
                    .ok()
                    .and_then(|it| it.checked_add(fetch.offset));
                if let Some(((part, length), end)) = fetch.parts.last().copied().zip(end)
                    && (fetch.offset + 1..=length).contains(&end)
                {
                    let write = Operation::Write(part, fetch.offset, bytes);
                    fetch.offset = end;
                    return (self.worker).ask_disk(ctx, &write, Task::Fetch(fetch.into()));
                }
                fetch.error = Error::Changed;
            }
            Err(why @ (Error::Changed | Error::Disk(_) | Error::Restarting)) => fetch.error = why,
            Err(Error::NotFound) => {
                fetch.lacking.push(from);
                if self
                    .catalog
                    .live(id)
                    .is_none_or(|it| it.head.place.value == from)
                {
                    fetch.error = Error::NotFound;
                }
            }
            Ok(_) | Err(_) => {}
        }
        fetch.sources.pop();
        self.ask_source(ctx, fetch)
    }

    fn on_offer(
        &mut self,
        ctx: &mut Ctx,
        mut fetch: Fetch,
        entry: &Entry,
        parts: Parts,
        content: Content,
    ) -> Outcome {
        let id = fetch.id;
        self.catalog.merge(ctx, id, entry)?;
        let both = entry.record.live().zip(self.catalog.live(id));
        let Some((offered, live)) =
            both.filter(|(it, known)| it.head.version == known.head.version)
        else {
            fetch.sources.pop();
            return self.ask_source(ctx, fetch);
        };
        let install = fetch.installs.then(|| Install {
            is_successor: self
                .catalog
                .held(id)
                .is_some_and(|it| it.version.leads_to(&live.head.version)),
            is_spare: fetch.job.is_none() && live.head.place.value != ctx.node(),
            label: live.label(),
            origin: Some(live.origin).filter(|node| *node != ctx.node()),
            branch_of: live.branch_of,
        });
        (fetch.head, fetch.content) = (Some(offered.head.clone()), content);
        self.worker.ask_disk(
            ctx,
            &Operation::Begin(id, parts, install),
            Task::Fetch(fetch.into()),
        )
    }

    fn on_stored(&mut self, ctx: &mut Ctx, mut fetch: Fetch, reply: &Reply) -> Outcome {
        let (id, job) = (fetch.id, fetch.job);
        match reply.read::<Store>() {
            Ok(Ok(Done::Parts(missing))) => (fetch.parts, fetch.offset) = (missing, 0),
            Ok(Ok(Done::Written)) => {
                if fetch
                    .parts
                    .pop_if(|(_, length)| *length <= fetch.offset)
                    .is_some()
                {
                    fetch.offset = 0;
                }
            }
            Ok(Ok(Done::Leaves(leaves))) => {
                fetch.leaves = leaves;
                return self.ask_source(ctx, fetch);
            }
            Ok(Ok(Done::Merged(file, includes))) => {
                return self.on_merged(ctx, fetch, &file, includes);
            }
            Ok(Ok(Done::File(_))) => return self.finish(id, job, Ok(())),
            Ok(_) | Err(_) => return self.on_fault(id, job, reply),
        }
        match (fetch.parts.last().copied(), fetch.sources.last().copied()) {
            (Some((part, _)), Some(peer)) if self.peers.contains_key(&peer) => {
                let read = Ask::Read(id, part, fetch.offset);
                (self.worker).ask_peer(ctx, peer, read, Task::Fetch(fetch.into()))
            }
            (Some(_), _) => self.ask_source(ctx, fetch),
            (None, _) => {
                let digest = fetch.head.as_ref().map(|it| it.digest).unwrap_or_default();
                self.worker.ask_disk(
                    ctx,
                    &Operation::Finish(id, digest),
                    Task::Fetch(fetch.into()),
                )
            }
        }
    }

    /// A union that has more than the source is published, so that the source fetches it in turn.
    fn on_merged(
        &mut self,
        ctx: &mut Ctx,
        fetch: Fetch,
        file: &Summary,
        includes: bool,
    ) -> Outcome {
        let Some(head) = fetch.head else {
            return Ok(());
        };
        let is_same = file.digest == head.digest && fetch.content == file.content;
        let version = match (is_same, includes) {
            (true, _) => head.version,
            (false, true) => head.version.next(ctx.random(), file.turns),
            (false, false) => head.version.rival(ctx.random(), file.turns),
        };
        self.catalog
            .observe_as(ctx, fetch.id, file, (version, None), false)?;
        self.finish(fetch.id, fetch.job, Ok(()))
    }
}
