//! Fetches a chat from another computer: its manifest, then each missing part, a chunk at a time.

use crate::api::{Ask, Tell};
use crate::jobs::Purpose;
use crate::plan::make_branch;
use crate::record::{Head, NOWHERE, Record};
use crate::store::{Done, Fault, Install, Operation, Parts, Store};
use crate::worker::Task;
use crate::{Answer, ChatId, Chats, Ctx, Error, NodeId, Reach, Response};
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
    /// The version that is wanted, and once it is arriving, all of its parts.
    head: Option<Head>,
    manifest: Parts,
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
        let is_isolated = place.is_some_and(|place| self.reach(ctx, place) == Reach::Isolated);
        let fetch = Fetch {
            id,
            job,
            installs: purpose == Purpose::Move || self.group.shared.copies.value,
            sources,
            error: if is_isolated {
                Error::Isolated
            } else {
                Error::SourceOffline
            },
            lacking: Vec::new(),
            head: self.catalog.live(id).map(|live| live.head.clone()),
            manifest: Parts::new(),
            parts: Parts::new(),
            offset: 0,
        };
        self.ask_source(ctx, fetch)
    }

    fn ask_source(&mut self, ctx: &mut Ctx, mut fetch: Fetch) -> Outcome {
        fetch.sources.retain(|node| self.peers.contains_key(node));
        match fetch.sources.last().copied() {
            Some(peer) => (self.worker).ask_peer(
                ctx,
                peer,
                Ask::Manifest(fetch.id),
                Task::Fetch(fetch.into()),
            ),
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
        let told = reply
            .read::<Self>()
            .ok()
            .filter(|_| self.peers.contains_key(&from));
        match told {
            Some(Ok(Answer::Peer(Response(Tell::Manifest(record, parts))))) => {
                self.catalog.merge(ctx, id, &record)?;
                if let Record::Live(live) = record
                    && self.is_newest(id, &live.head)
                {
                    (fetch.head, fetch.manifest) = (Some(live.head), parts.clone());

                    let begin = Operation::Begin(id, parts);
                    return (self.worker).ask_disk(ctx, &begin, Task::Fetch(fetch.into()));
                }
            }
            Some(Ok(Answer::Peer(Response(Tell::Bytes(bytes))))) => {
                let end = u32::try_from(bytes.len())
                    .ok()
                    .and_then(|it| it.checked_add(fetch.offset));
                if let Some(((part, length), end)) = fetch.parts.last().copied().zip(end)
                    && (fetch.offset + 1..=length).contains(&end)
                {
                    let write = Operation::Write(id, part, fetch.offset, bytes);
                    fetch.offset = end;
                    return (self.worker).ask_disk(ctx, &write, Task::Fetch(fetch.into()));
                }
                fetch.error = Error::Changed;
            }
            Some(Err(why @ (Error::Changed | Error::Disk(_) | Error::Restarting))) => {
                fetch.error = why
            }
            Some(Err(Error::NotFound)) => {
                fetch.lacking.push(from);
                if self
                    .catalog
                    .live(id)
                    .is_none_or(|it| it.head.place.value == from)
                {
                    fetch.error = Error::NotFound;
                }
            }
            Some(_) | None => {}
        }
        fetch.sources.pop();
        self.ask_source(ctx, fetch)
    }

    fn is_newest(&self, id: ChatId, head: &Head) -> bool {
        (self.catalog.live(id)).is_some_and(|live| live.head.version == head.version)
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
            Ok(Ok(Done::File(file))) => {
                self.catalog.observe(ctx, id, file.as_ref())?;
                // A picture that the other computer has lost is still here.
                let both = file.zip(fetch.head.as_ref());
                if fetch.installs && both.is_some_and(|(file, head)| file.digest != head.digest) {
                    self.keep_file(ctx, &fetch, true)?;
                }
                return self.finish(id, job, Ok(()));
            }
            Ok(Err(Fault::Changed)) => {
                self.worker.inspect(id);
                return self.finish(id, job, Err(Error::Changed));
            }
            Ok(Err(fault @ (Fault::Ahead | Fault::Diverged))) => {
                self.finish(id, job, Err(Error::Changed))?;
                return self.keep_file(ctx, &fetch, fault == Fault::Ahead);
            }
            Ok(Err(Fault::Disk(why))) => return self.finish(id, job, Err(Error::Disk(why))),
            Ok(Ok(Done::Scanned(..) | Done::Checksum(_) | Done::Bytes(_))) | Err(_) => {
                self.worker.on_lost();
                return self.finish(id, job, Err(Error::Restarting));
            }
        }
        match (fetch.parts.last().copied(), fetch.sources.last().copied()) {
            (Some((part, _)), Some(peer)) if self.peers.contains_key(&peer) => {
                let read = Ask::Read(id, part, fetch.offset);
                (self.worker).ask_peer(ctx, peer, read, Task::Fetch(fetch.into()))
            }
            (Some(_), _) => self.ask_source(ctx, fetch),
            (None, _) => self.install(ctx, fetch),
        }
    }

    /// The file here has something that the fetched version lacks.
    fn keep_file(&mut self, ctx: &mut Ctx, fetch: &Fetch, is_ahead: bool) -> Outcome {
        let Some((held, head)) = self.catalog.held(fetch.id).zip(fetch.head.as_ref()) else {
            return Ok(());
        };
        if !is_ahead {
            let branch = make_branch(&self.catalog, fetch.id, held, &head.version);
            return self.operate(ctx, fetch.id, &branch);
        }
        let version = head.version.next(ctx.random(), held.turns);
        // That publishes it.
        self.worker.inspect(fetch.id);
        self.catalog.adopt(ctx, fetch.id, version)
    }

    fn install(&mut self, ctx: &mut Ctx, fetch: Fetch) -> Outcome {
        let (id, held, head) = (fetch.id, self.catalog.held(fetch.id), fetch.head.clone());
        let Some((head, live)) = head.zip(self.catalog.live(id)) else {
            return self.finish(id, fetch.job, Err(Error::Changed));
        };
        let install = fetch.installs.then(|| Install {
            replaces: held.map(|it| it.digest),
            compares: held.is_some_and(|it| {
                !it.version.leads_to(&head.version) || it.version == head.version
            }),
            label: live.label(),
            origin: Some(live.origin).filter(|node| *node != ctx.node()),
            branch_of: live.branch_of,
        });
        if fetch.installs {
            self.catalog.expect(ctx, (id, head.digest, head.version))?;
        }
        let finish = Operation::Finish(id, head.digest, fetch.manifest.clone(), install);
        (self.worker).ask_disk(ctx, &finish, Task::Fetch(fetch.into()))
    }
}
