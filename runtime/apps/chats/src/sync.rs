//! What linked computers ask and answer each other.

use crate::api::{Ask, Tell};
use crate::group::Shared;
use crate::jobs::Purpose;
use crate::record::Entry;
use crate::store::{Digest, Done, Fault, Operation, STORE, Store};
use crate::{
    Answer, Answered, Asker, Awaited, CHATS, Chats, Ctx, Error, Message, NodeId, PEER_WAIT,
};
use crate::{ChatId, DISK_WAIT, Question, Response, Tag};
use actor::{Failure, Outcome, Reply};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry::Vacant;

/// Asks that may wait for the driver or another computer. Each computer has one or two open.
const RELAYED_MAX: usize = 64;

const CURSOR: &str = "cursor/";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Peer {
    is_syncing: bool,
    /// Whether it may have changes that the open ask does not bring.
    has_updates: bool,
    /// Whether it has refused the last ask. It is asked again when it shows that it is ready.
    has_refused: bool,
    /// Whether that was because of its `auto-gossip`.
    pub(crate) is_isolated: bool,
    /// How many asks in a row it has refused because it knows of no link.
    denials: u8,
}

impl Peer {
    /// A computer that is just connecting denies the link too, but not for long.
    pub(crate) const fn has_lost_link(&self) -> bool {
        self.denials > 1
    }
}

/// Stored cursors without the number have passed records without clocks, and are not used.
pub(crate) fn cursor_key(peer: NodeId) -> String {
    format!("{CURSOR}2/{peer}")
}

fn tell(tell: Tell) -> Answered {
    Ok(Answer::Peer(Response(tell)))
}

/// What another computer wants of this disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Wanted {
    Delta,
    Proof,
    Bytes,
}

/// Passes the driver's reply on to the computer that has asked.
pub(crate) fn served(reply: &Reply, wanted: Wanted, entry: Option<Entry>) -> Answered {
    let done = reply.read::<Store>().map_err(|_| Error::Restarting)?;
    let done = done.map_err(|fault| match fault {
        Fault::Changed => Error::Changed,
        Fault::Disk(why) | Fault::Full(why) => Error::Disk(why),
    })?;
    tell(match (wanted, done, entry) {
        (Wanted::Delta, Done::Offer(parts, content), Some(it)) => Tell::Delta(it, parts, content),
        (Wanted::Proof, Done::Proof(proof), Some(it)) => Tell::Proof(it, proof),
        (Wanted::Bytes, Done::Bytes(bytes), _) => Tell::Bytes(bytes),
        _ => return Err(Error::Restarting),
    })
}

impl Chats {
    pub(crate) fn update_peers(&mut self, ctx: &mut Ctx) -> Outcome {
        let is_open = |node: &NodeId| ctx.members().get(*node).is_some_and(|it| !it.is_isolated);
        let open = Vec::from_iter(self.group.others(ctx.node()).filter(is_open));
        let up = if open.is_empty() {
            Vec::new()
        } else {
            ctx.group(CHATS)
        };
        let now = Vec::from_iter(
            open.into_iter()
                .filter(|node| up.contains(&CHATS.at(*node))),
        );
        self.revision += self
            .peers
            .extract_if(.., |node, _| !now.contains(node))
            .count() as u64;
        for node in now {
            if let Vacant(place) = self.peers.entry(node) {
                place.insert(Peer::default());
                self.revision += 1;
                self.worker.retry(&mut self.catalog);
                self.catalog.unsettle_all();
                self.sync(ctx, node)?;
            }
        }
        Ok(())
    }

    pub(crate) fn announce(&mut self, ctx: &mut Ctx) -> Outcome {
        (self.is_announcing, self.catalog.has_updates) = (false, false);
        self.announcements += 1;
        for peer in self.peers.keys() {
            ctx.tell(CHATS.at(*peer), &Message::Peer(Question(Ask::Announce)))?;
        }
        Ok(())
    }

    pub(crate) fn sync(&mut self, ctx: &mut Ctx, node: NodeId) -> Outcome {
        let Some(peer) = self.peers.get_mut(&node) else {
            return Ok(());
        };
        peer.has_updates = std::mem::replace(&mut peer.is_syncing, true);
        if !peer.has_updates {
            let after = ctx.load(&cursor_key(node))?.unwrap_or(0);
            let latest = self.catalog.latest();
            let question = Message::Peer(Question(Ask::Sync { after, latest }));
            ctx.ask(
                CHATS.at(node),
                &question,
                PEER_WAIT,
                Tag(Awaited::Sync(node)),
            )?;
        }
        Ok(())
    }

    pub(crate) fn on_synced(&mut self, ctx: &mut Ctx, node: NodeId, reply: &Reply) -> Outcome {
        let (me, reply) = (ctx.node(), reply.read::<Self>());
        let Some(peer) = self.peers.get_mut(&node) else {
            return Ok(());
        };
        let is_isolated = reply == Ok(Err(Error::Isolated));
        self.revision += u64::from(is_isolated != peer.is_isolated);
        let mut is_behind = peer.has_updates;
        let is_denied = reply == Ok(Err(Error::NotLinked));
        *peer = Peer {
            has_refused: matches!(reply, Ok(Err(_))),
            is_isolated,
            denials: if is_denied {
                peer.denials.saturating_add(1)
            } else {
                0
            },
            ..Peer::default()
        };
        let Ok(Ok(Answer::Peer(Response(told)))) = reply else {
            return if is_behind {
                self.sync(ctx, node)
            } else {
                Ok(())
            };
        };
        if let Tell::Unlinked(ended) = told {
            if self.group.on_ended(me, node, ended) {
                self.catalog.forget_unshared_deletions(ctx)?;
            }
            self.peers
                .entry(node)
                .and_modify(|it| it.has_refused = true);
        } else if let Tell::Changes {
            group,
            tenures,
            records,
            cursor,
            has_more,
        } = told
        {
            self.group.merge(me, node, &group);
            self.adopt_tenures(ctx, tenures)?;
            self.received += records.len() as u64;
            for (id, entry) in records {
                self.catalog.merge(ctx, id, &entry)?;
            }
            if ctx.load(&cursor_key(node))? != Some(cursor) {
                ctx.save(&cursor_key(node), &cursor)?;
            }
            is_behind |= has_more;
        }
        self.regroup(ctx)?;
        if is_behind {
            self.sync(ctx, node)
        } else {
            Ok(())
        }
    }

    /// Asks another computer on behalf of the user.
    pub(crate) fn relay(
        &mut self,
        ctx: &mut Ctx,
        to: NodeId,
        ask: Ask,
        awaited: Awaited,
    ) -> Result<Option<Answered>, Failure> {
        if self.relayed >= RELAYED_MAX {
            return Ok(Some(Err(Error::Busy)));
        }
        self.relayed += 1;
        ctx.ask(
            CHATS.at(to),
            &Message::Peer(Question(ask)),
            PEER_WAIT,
            Tag(awaited),
        )?;
        Ok(None)
    }

    /// Asks the driver on behalf of the user or another computer.
    pub(crate) fn serve(
        &mut self,
        ctx: &mut Ctx,
        operation: &Operation,
        awaited: Awaited,
    ) -> Result<Option<Answered>, Failure> {
        if self.relayed >= RELAYED_MAX {
            return Ok(Some(Err(Error::Busy)));
        }
        self.relayed += 1;
        let is_whole = matches!(operation, Operation::Offer(..) | Operation::ReadBack(..));
        let wait = if is_whole { DISK_WAIT } else { PEER_WAIT };
        ctx.ask(STORE.at(ctx.node()), operation, wait, Tag(awaited))?;
        Ok(None)
    }

    /// Answers with a chat's record once the driver has found its newest version on the disk.
    /// Without the asker's leaves, it reads the chat back.
    fn serve_chat(
        &mut self,
        ctx: &mut Ctx,
        from: &Asker,
        id: ChatId,
        leaves: Option<Vec<Digest>>,
    ) -> Result<Option<Answered>, Failure> {
        if !self.worker.is_scanned() {
            return Ok(Some(Err(Error::Restarting)));
        }
        let (operation, wanted) = match (self.catalog.current(id).map(|live| &live.head), leaves) {
            (Some(head), Some(leaves)) => {
                (Operation::Offer(id, head.digest, leaves), Wanted::Delta)
            }
            (Some(head), None) if head.place.value == ctx.node() => {
                (Operation::ReadBack(id, head.digest), Wanted::Proof)
            }
            _ => return Ok(Some(Err(Error::NotFound))),
        };
        let awaited = Awaited::Serve(from.clone(), id, wanted, self.catalog.entry(id).cloned());
        self.serve(ctx, &operation, awaited)
    }

    fn changes(&mut self, ctx: &mut Ctx, after: u64) -> Result<Tell, Failure> {
        let (records, cursor, has_more) = self.catalog.page(after);
        self.catalog.mark_shared(ctx, &records, cursor)?;
        Ok(Tell::Changes {
            group: self.group.export(ctx.node()),
            tenures: self.tenures.clone(),
            records,
            cursor,
            has_more,
        })
    }

    /// Links a computer that has proved itself by a code.
    pub(crate) fn join(
        &mut self,
        ctx: &mut Ctx,
        peer: NodeId,
        theirs: &Shared,
        confirms: bool,
    ) -> Outcome {
        if !self.is_linked(ctx.node()) {
            self.catalog.forget_others(ctx);
            self.worker.rescan();
        }
        // Either side may have forgotten records that the other's cursor has passed.
        let cursors = ctx.keys().filter(|key| key.starts_with(CURSOR));
        for key in Vec::from_iter(cursors.map(str::to_owned)) {
            ctx.delete(&key);
        }
        self.group.link((ctx.node(), peer), theirs, confirms);
        self.catalog.has_updates = true;
        self.regroup(ctx)
    }

    fn on_link(
        &mut self,
        ctx: &mut Ctx,
        peer: NodeId,
        secret: &str,
        theirs: &Shared,
    ) -> Result<Answered, Failure> {
        let (me, now) = (ctx.node(), ctx.uptime());
        if !(self.code.as_mut()).is_some_and(|code| code.redeem(peer, secret, now)) {
            return Ok(Err(Error::WrongCode));
        }
        if ctx.members().get(peer).is_some_and(|it| it.is_isolated) {
            return Ok(Err(Error::Isolated));
        }
        if let Err(why) = self.group.check_room(me, peer, theirs) {
            return Ok(Err(why));
        }
        self.join(ctx, peer, theirs, true)?;
        Ok(tell(Tell::Linked(self.group.export(me))))
    }

    /// The one gate for what other computers ask. Returns nothing if the answer comes later.
    pub(crate) fn on_question(
        &mut self,
        ctx: &mut Ctx,
        from: &Asker,
        ask: Ask,
    ) -> Result<Option<Answered>, Failure> {
        let node = from.node();
        if let Ask::Link { secret, group } = &ask {
            return self.on_link(ctx, node, secret, group).map(Some);
        }
        let Some(peer) = self.peers.get(&node) else {
            return Ok(Some(match self.group.ended(node) {
                Some(ended) => tell(Tell::Unlinked(ended)),
                None if self.group.is_own(node)
                    && self.reach(ctx, node) == crate::Reach::Isolated =>
                {
                    Err(Error::Isolated)
                }
                None => Err(Error::NotLinked),
            }));
        };
        Ok(Some(match ask {
            Ask::Link { .. } => Err(Error::WrongCode),
            Ask::Announce => self.sync(ctx, node).map(|()| Ok(Answer::Done))?,
            Ask::Sync { after, latest } => {
                let is_known = ctx.load(&cursor_key(node))?.unwrap_or(0) == latest;
                if peer.has_refused || !is_known && !peer.is_syncing {
                    self.sync(ctx, node)?;
                }
                tell(self.changes(ctx, after)?)
            }
            Ask::Delta(id, leaves) => {
                return self.serve_chat(ctx, from, id, Some(leaves));
            }
            Ask::ReadBack(id) => return self.serve_chat(ctx, from, id, None),
            Ask::Read(id, part, offset) => {
                let awaited = Awaited::Serve(from.clone(), id, Wanted::Bytes, None);
                return self.serve(ctx, &Operation::Read(id, part, offset), awaited);
            }
            Ask::Pull(ids) => self.jobs.add(ctx, ids, Purpose::Move, Some(node)),
            Ask::Progress(job) => self.jobs.progress(job),
        }))
    }
}
