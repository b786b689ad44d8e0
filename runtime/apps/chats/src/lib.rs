//! Chats: one list of a person's chats on all of that person's computers.
//!
//! It uses only the public runtime. Its driver ([`store`]) is the only writer of the files.
//!
//! # Role
//! Each linked computer has a record of every chat: its title, its newest version, and where that
//! is kept. A computer numbers the changes of its records, and the others ask for those after their
//! cursors. A worker makes the files agree with the records, one operation at a time.
//!
//! | part     | job                                             |
//! |----------|-------------------------------------------------|
//! | `group`  | which computers are linked; `code` links them   |
//! | `sync`   | what they ask and answer each other             |
//! | `catalog`| the records, and the versions on this disk      |
//! | `plan`   | the next step for one chat                      |
//! | `worker` | takes those steps; see `fetch` and `release`    |
//! | `jobs`   | what a user is waiting for                      |
//!
//! # Invariants
//! Nothing about a chat goes to a computer that is not linked, or that `auto-gossip` isolates. A
//! chat is a tree of messages, and two copies merge into their union. A copy is deleted only after
//! all that it holds was read back from another disk. A tombstone is final once a linked computer
//! has it, and deletes only the messages that were known where it was made.
//!
//! # After restart
//! It reads all files again before it answers for any. Jobs and the code are lost, and so are
//! changes that a full disk has not taken. Without a link it saves only tombstones.

mod api;
mod catalog;
mod clock;
mod code;
mod fetch;
mod group;
mod jobs;
mod links;
mod plan;
mod record;
mod release;
pub mod store;
mod sync;
mod tombstones;
mod user;
mod version;
mod worker;

pub use api::{
    Answer, ChatId, Error, Job, Location, Message, Progress, Question, Reach, Request, Response,
    Row, Status,
};
pub use jobs::MOVED_MAX;
pub use links::SavedLinks;

use actor::{Actor, Context, Event, Name, NodeId, Outcome, Registration, Reply, Sender};
use catalog::Catalog;
use code::Code;
use group::Group;
use jobs::Jobs;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use sync::Peer;
use worker::Worker;

/// The actor's name.
pub const CHATS: Name<Chats> = Name::new("chats");

/// How often linked computers compare cursors, and failed steps are tried again. It covers lost
/// announcements, and changes that reach a computer through a third one.
const TICK: Duration = Duration::from_secs(30);
/// Changes within this time share one announcement.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(100);
/// The wait for another computer: a chunk over a slow line. It is shorter than a command's wait.
const PEER_WAIT: Duration = Duration::from_secs(12);
/// The wait for a driver, here or on another computer, to read the largest chat from a slow disk.
/// An ask still fails at once when that computer disconnects.
const DISK_WAIT: Duration = Duration::from_secs(120);

/// Begins the key of an empty value that each restore adds.
pub const RESTORE: &str = "restore/";
/// The key of the saved links. It has a value on a computer that was ever linked.
pub const GROUP: &str = "group";
/// The key of the linked computers' last names.
pub const NAMES: &str = "names";
const TENURES: &str = "tenures";

/// The memberships that each link is bound to, with the count of its earlier removals.
type LinkTenures = BTreeMap<NodeId, (u64, actor::Tenures)>;

type Ctx = Context<Chats>;
type Answered = Result<Answer, Error>;
type Asker = Sender<Answered>;

/// The actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Chats {
    group: Group,
    /// The group as it is on the disk.
    saved: Group,
    /// The last name of each linked computer, by which it can be unlinked after its removal.
    names: BTreeMap<NodeId, String>,
    tenures: LinkTenures,
    code: Option<Code>,
    /// The linked computers that can be reached and are not isolated here.
    peers: BTreeMap<NodeId, Peer>,
    catalog: Catalog,
    worker: Worker,
    jobs: Jobs,
    /// Asks that wait for the driver or another computer.
    relayed: usize,
    is_ticking: bool,
    is_announcing: bool,
    /// Counts changes that leave the records as they are.
    revision: u64,
    announcements: u64,
    received: u64,
}

/// What the actor waits for.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tag(Awaited);

#[derive(Debug, Serialize, Deserialize)]
enum Awaited {
    Tick,
    Announcement,
    /// The worker's one open ask.
    Work,
    Sync(NodeId),
    /// The reply of the computer that has shown a code.
    Link(Asker),
    /// Another computer's reply, which goes to the user as it is.
    Forward(Asker),
    /// The driver's reply for another computer about this chat, with its record at that time.
    Serve(Asker, ChatId, sync::Wanted, Option<record::Entry>),
    /// The driver's reply to a user's write.
    Write(Asker, Option<ChatId>),
}

impl Chats {
    /// The actor, for all of a node's networks. It needs the driver [`store::STORE`].
    pub fn registration() -> Registration {
        let registration = Registration::new(CHATS, Self::default);
        registration.shared().in_all_networks()
    }

    fn is_linked(&self, me: NodeId) -> bool {
        self.group.others(me).next().is_some()
    }

    /// Follows a change of the links, the members, or who is connected.
    fn regroup(&mut self, ctx: &mut Ctx) -> Outcome {
        let me = ctx.node();
        self.end_reinvited_links(ctx)?;
        if self.group.follow(me, ctx.members()) {
            self.catalog.forget_unshared_deletions(ctx)?;
        }
        if self.group != self.saved {
            ctx.save(GROUP, &self.group)?;
            self.saved = self.group.clone();
            self.worker.claimed.clear();
            self.catalog.unsettle_all();
            self.revision += 1;
        }
        if !self.is_linked(me) {
            self.worker.rescan();
        } else if !std::mem::replace(&mut self.is_ticking, true) {
            ctx.after(TICK, Tag(Awaited::Tick))?;
        }
        self.update_names(ctx)?;
        self.update_peers(ctx)
    }

    /// Unlinks the computers whose membership has had a gap, even while this one was off.
    fn end_reinvited_links(&mut self, ctx: &mut Ctx) -> Outcome {
        let mut tenures = BTreeMap::new();
        for node in Vec::from_iter(self.group.links(ctx.node())) {
            // A link that was made again elsewhere is under the new membership.
            let removals = self.group.removals(node);
            let held = self.tenures.get(&node).filter(|it| it.0 == removals);
            let mut held = held.map(|it| it.1.clone()).unwrap_or_default();
            match ctx.members().follow(node, &mut held) {
                true => _ = tenures.insert(node, (removals, held)),
                false => self.group.remove_reinvited(node),
            }
        }
        if tenures != self.tenures {
            self.tenures = tenures;
            ctx.save(TENURES, &self.tenures)?;
        }
        Ok(())
    }

    /// Binds the links that were made elsewhere as they are bound there. This computer may first
    /// meet the other one under a new invitation.
    fn adopt_tenures(&mut self, ctx: &mut Ctx, theirs: LinkTenures) -> Outcome {
        for (node, told) in theirs {
            let is_bound = |it: &(u64, actor::Tenures)| {
                it.0 == self.group.removals(node) && it.1 != actor::Tenures::default()
            };
            let is_linked = node != ctx.node() && self.group.has_link(node);
            if is_linked && is_bound(&told) && !self.tenures.get(&node).is_some_and(is_bound) {
                self.tenures.insert(node, told);
                ctx.save(TENURES, &self.tenures)?;
            }
        }
        Ok(())
    }

    fn update_names(&mut self, ctx: &mut Ctx) -> Outcome {
        let named = |node: NodeId| {
            let now = ctx
                .members()
                .get(node)
                .map(|it| format!("{}/{}", it.person, it.computer));
            let name = now.or_else(|| self.names.get(&node).cloned());
            (node, name.unwrap_or_else(|| node.short()))
        };
        let names = self.group.links(ctx.node()).map(named).collect();
        if names != self.names {
            self.names = names;
            ctx.save(NAMES, &self.names)?;
        }
        Ok(())
    }

    fn linked(&self, ctx: &Ctx) -> Vec<NodeId> {
        let others = self.group.others(ctx.node());
        (others.filter(|it| self.reach(ctx, *it) != crate::Reach::Unlinked)).collect()
    }

    /// Ends each step.
    fn settle(&mut self, ctx: &mut Ctx) -> Outcome {
        ctx.report_links(self.linked(ctx), false);
        self.work(ctx)?;
        if self.catalog.has_updates && !std::mem::replace(&mut self.is_announcing, true) {
            ctx.after(ANNOUNCE_AFTER, Tag(Awaited::Announcement))?;
        }
        Ok(())
    }
}

impl Actor for Chats {
    type Message = Message;
    type Reply = Answered;
    type Tag = Tag;

    /// Room for 100,000 chats of 4 KiB each. A usual one takes 1 KiB.
    const STORAGE_BYTES: usize = 400 << 20;
    /// Deleting and unlinking must work on a full disk. Losing them in a crash is like a restore.
    const RETRIES_WRITES: bool = true;

    fn start(&mut self, ctx: &mut Ctx) -> Outcome {
        self.saved = ctx.load(GROUP)?.unwrap_or_default();
        self.names = ctx.load(NAMES)?.unwrap_or_default();
        self.tenures = ctx.load(TENURES)?.unwrap_or_default();
        self.group = self.saved.clone();
        self.catalog = Catalog::load(ctx)?;
        self.catalog.unsettle_all();
        self.revision = ctx.random() >> 32;
        ctx.watch_members();
        ctx.watch_group(CHATS)?;
        self.regroup(ctx)?;
        // The router may have the list of an earlier incarnation.
        ctx.report_links(self.linked(ctx), true);
        self.settle(ctx)
    }

    fn handle(&mut self, ctx: &mut Ctx, from: Asker, message: Message) -> Outcome {
        let answer = match message {
            Message::User(request) if from.node() == ctx.node() => {
                self.on_request(ctx, &from, request)?
            }
            Message::User(_) => Some(Err(Error::NotAllowed)),
            Message::Peer(Question(ask)) => self.on_question(ctx, &from, ask)?,
        };
        if let Some(answer) = answer {
            ctx.reply(&from, &answer)?;
        }
        self.settle(ctx)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, Tag(tag): Tag) -> Outcome {
        if matches!(tag, Awaited::Announcement) {
            self.announce(ctx)?;
        } else {
            (self.is_ticking, self.worker.is_check_due) = (false, true);
            self.worker.probe(&mut self.catalog);
            self.regroup(ctx)?;
            for peer in Vec::from_iter(self.peers.keys().copied()) {
                self.sync(ctx, peer)?;
            }
        }
        self.settle(ctx)
    }

    fn on_reply(&mut self, ctx: &mut Ctx, Tag(tag): Tag, reply: Reply) -> Outcome {
        let (asker, answer) = match tag {
            Awaited::Tick | Awaited::Announcement => return Ok(()),
            Awaited::Work => return self.on_worked(ctx, &reply).and_then(|()| self.settle(ctx)),
            Awaited::Sync(peer) => {
                return self
                    .on_synced(ctx, peer, &reply)
                    .and_then(|()| self.settle(ctx));
            }
            Awaited::Write(user, id) => {
                id.into_iter().for_each(|id| self.worker.inspect(id));
                (
                    user,
                    reply
                        .read::<store::Store>()
                        .map_or(Err(Error::Restarting), |_| Ok(Answer::Done)),
                )
            }
            Awaited::Link(user) => (user, self.on_linked(ctx, &reply)?),
            Awaited::Forward(user) => (user, reply.read::<Self>().unwrap_or(Err(Error::Offline))),
            Awaited::Serve(peer, id, wanted, entry) if self.peers.contains_key(&peer.node()) => {
                let answer = sync::served(&reply, wanted, entry);
                // The file may have been changed by hand.
                if answer == Err(Error::Changed) {
                    self.worker.inspect(id);
                }
                (peer, answer)
            }
            Awaited::Serve(peer, ..) => (peer, Err(Error::NotLinked)),
        };
        self.relayed -= 1;
        ctx.reply(&asker, &answer)?;
        self.settle(ctx)
    }

    fn on_event(&mut self, ctx: &mut Ctx, event: Event) -> Outcome {
        if let Event::Down(actor, _) = event {
            // It may be up again already, and have missed something.
            self.revision += u64::from(self.peers.remove(&actor.node).is_some());
        }
        self.regroup(ctx)?;
        self.settle(ctx)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        vec![
            ("computers online", self.peers.len().to_string()),
            ("records", self.catalog.len().to_string()),
            ("chats here", self.catalog.held_count().to_string()),
            ("unsettled", self.worker.backlog(&self.catalog).to_string()),
            ("announcements", self.announcements.to_string()),
            ("records received", self.received.to_string()),
        ]
    }
}
