//! Transfers: files that one member sends to another.
//!
//! It uses only the public runtime. The bytes go through `actor::files`, and never through a step.
//!
//! # Protocol
//! The sender saves its offer, and repeats it until the receiver's reply says that the transfer has
//! ended. The same reply carries the progress. The receiver holds an offer in memory until its user
//! decides. Before each attempt to copy, it asks the sender to share the file, so either side may
//! restart at any time.
//!
//! | state    | sender                  | receiver                              |
//! |----------|-------------------------|---------------------------------------|
//! | Offered  | repeats the offer       | forgets it if it is not repeated      |
//! | Accepted | the same; shares        | asks to resume, then polls the copy   |
//! | Copied   | the same                | names the file                        |
//! | ended    | stops sharing           | deletes an unfinished copy            |
//!
//! # Invariants
//! The receiver writes nothing before its user decides. A file is shared only after the receiver
//! has asked for it, and only with that computer. A file gets its name once.
//!
//! # After restart
//! Saved transfers continue. Undecided offers come again from their senders.

mod api;
mod receiving;
mod sending;
mod transfer;

pub use api::{Answer, Error, Message, Request, Row, State, TransferId};
pub use transfer::Saved as SavedTransfer;

use actor::files::{self, FILES, Files, Key};
use actor::{Actor, Context, Event, Name, NodeId, Outcome, Registration, Reply, Sender};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use transfer::{Saved, Transfer};

/// The actor's name.
pub const TRANSFERS: Name<Transfers> = Name::new("transfers");

/// Undecided and recently declined offers of one computer: a handful of photos, and no flood.
pub const OFFERS_PER_SENDER_MAX: usize = 16;
/// Transfers that this computer's user has begun or accepted, and that have not ended.
const ACTIVE_MAX: usize = 64;
/// Ended transfers that are listed. With the other limits, the list fits into a message.
const ENDED_MAX: usize = 64;
/// A transfer is given up after this time: a laptop may be off for a week.
const LIFETIME: Duration = Duration::from_secs(14 * 86_400);
/// The wait for a reply: a durable write at the other side, and a slow line.
const REPLY_WAIT: Duration = Duration::from_secs(20);
/// The wait after a failed ask. A computer that returns ends it early.
const RETRY: Duration = Duration::from_secs(5);
/// After its start, a node may take this long to learn of a member again.
const MEMBERS_WAIT: Duration = Duration::from_secs(60);

const OFFLINE: &str = "The other computer is not connected.";

type Ctx = Context<Transfers>;
type Asker = Sender<Result<Answer, Error>>;

/// The actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Transfers {
    all: BTreeMap<TransferId, Transfer>,
    /// The other computers that this incarnation has seen as members.
    seen: BTreeSet<NodeId>,
    started: Duration,
}

/// What the actor waits for.
#[derive(Debug, Serialize, Deserialize)]
pub enum Tag {
    /// The timer of a transfer, and its end.
    Due(TransferId, Duration),
    /// The other computer's reply.
    Peer(TransferId),
    /// The driver's reply.
    Disk(TransferId),
    /// The driver's reply about a file that is to be offered to this member.
    Inspected(Asker, NodeId),
    /// The driver's reply about a file that a receiver has asked for.
    Shared(Asker, TransferId),
}

impl Transfers {
    /// The actor, for all of a node's networks. It needs the driver `actor::files::FILES`.
    pub fn registration() -> Registration {
        let registration = Registration::new(TRANSFERS, Self::default);
        registration.shared().in_all_networks()
    }

    /// All transfers, the newest first.
    #[must_use]
    pub fn rows(&self) -> Vec<Row> {
        let shown = self.all.iter().filter(|(_, it)| !it.is_withdrawn);
        let mut rows = Vec::from_iter(shown.map(|(id, it)| it.row(*id)));
        rows.sort_by_key(|row| std::cmp::Reverse(row.since));
        rows
    }

    fn on_request(&mut self, ctx: &mut Ctx, from: Asker, request: Request) -> Outcome {
        let answer = match request {
            Request::Send(path, to) => match self.may_send(ctx, to) {
                Ok(()) => {
                    return ask_disk(
                        ctx,
                        &files::Request::Inspect(path),
                        Tag::Inspected(from, to),
                    );
                }
                Err(why) => Err(why),
            },
            Request::Accept(id) => self.accept(ctx, id)?,
            Request::Cancel(id) => match self.all.get(&id).map(|it| (&it.saved.state, it)) {
                None => Err(Error::NotFound),
                Some((state, _)) if state.has_ended() || *state == State::Copied => {
                    Err(Error::Ended)
                }
                Some((state, it)) => {
                    let is_offer = *state == State::Offered && it.is_incoming();
                    self.end(
                        ctx,
                        id,
                        if is_offer {
                            State::Declined
                        } else {
                            State::Cancelled
                        },
                    )?;
                    Ok(Answer::Done)
                }
            },
            Request::List => Ok(Answer::List(self.rows())),
            Request::Reach(node) => match ctx.group(TRANSFERS).contains(&TRANSFERS.at(node)) {
                true => Ok(Answer::Done),
                false => Err(Error::Unreachable),
            },
        };
        Ok(ctx.reply(&from, &answer)?)
    }

    fn find(&self, peer: NodeId, key: Key) -> Option<TransferId> {
        let mut all = self.all.iter();
        let found = all.find(|(_, it)| it.saved.peer == peer && it.saved.key == key);
        found.map(|(id, _)| *id)
    }

    fn add(&mut self, ctx: &mut Ctx, saved: Saved) -> TransferId {
        loop {
            let id = TransferId(u32::try_from(ctx.random() >> 32).unwrap_or_default());
            if !self.all.contains_key(&id) {
                self.seen
                    .extend(ctx.members().get(saved.peer).map(|_| saved.peer));
                self.all.insert(id, Transfer::new(saved, ctx.uptime()));
                return id;
            }
        }
    }

    fn check_room(&self) -> Result<(), Error> {
        let active = self.all.values().filter(|it| it.is_active()).count();
        (active < ACTIVE_MAX)
            .then_some(())
            .ok_or(Error::TooMany(ACTIVE_MAX))
    }

    fn set_state(&mut self, ctx: &mut Ctx, id: TransferId, state: State) -> Outcome {
        if let Some(it) = self.all.get_mut(&id).filter(|it| it.saved.state != state) {
            it.saved.state = state;
            ctx.save(&id.to_string(), &it.saved)?;
        }
        Ok(())
    }

    /// Ends a transfer, and tells the other side. If that is lost, its next ask tells it.
    fn end(&mut self, ctx: &mut Ctx, id: TransferId, state: State) -> Outcome {
        let Some(it) = self
            .all
            .get_mut(&id)
            .filter(|it| !it.saved.state.has_ended())
        else {
            return Ok(());
        };
        (it.obstacle, it.is_copying, it.heard) = (None, false, ctx.uptime());
        ctx.tell(TRANSFERS.at(it.saved.peer), &Message::Ended(it.saved.key))?;
        self.set_state(ctx, id, state)?;
        self.advance(ctx, id)?;
        self.advance_where(ctx, Transfer::is_waiting_to_copy)
    }

    /// Takes the next step of a transfer, unless a reply is awaited.
    fn advance(&mut self, ctx: &mut Ctx, id: TransferId) -> Outcome {
        let Some(it) = self.all.get_mut(&id).filter(|it| !it.is_asking) else {
            return Ok(());
        };
        if it.saved.state.has_ended() {
            return it.clean_up(ctx, id);
        }
        let age = ctx
            .unix_time()
            .saturating_sub(Duration::from_secs(it.saved.since));
        let is_late = ctx.uptime() >= self.started + MEMBERS_WAIT;
        let was_member = is_late || self.seen.contains(&it.saved.peer);
        let obstacle = if it.saved.state == State::Copied {
            None
        } else if was_member && ctx.members().lacks(it.saved.peer) {
            Some("The two computers are no longer in the same network.")
        } else {
            (age > LIFETIME).then_some("The file did not arrive within 14 days.")
        };
        match (obstacle, it.is_incoming()) {
            (Some(_), _) if !it.is_active() => {
                self.all.remove(&id);
                Ok(())
            }
            (Some(why), _) => self.end(ctx, id, State::Failed(why.to_owned())),
            (None, true) => self.receive(ctx, id),
            (None, false) => it.offer(ctx, id),
        }
    }

    fn advance_where(&mut self, ctx: &mut Ctx, is_meant: impl Fn(&Transfer) -> bool) -> Outcome {
        let meant = self.all.iter().filter(|(_, it)| is_meant(it));
        for id in Vec::from_iter(meant.map(|(id, _)| *id)) {
            self.advance(ctx, id)?;
        }
        Ok(())
    }

    fn on_cleaned(&mut self, ctx: &mut Ctx, id: TransferId) -> Outcome {
        if let Some(it) = self.all.get_mut(&id) {
            it.saved.is_clean = true;
            ctx.save(&id.to_string(), &it.saved)?;
        }
        let clean = self.all.iter().filter(|(_, it)| it.saved.is_clean);
        let mut clean = Vec::from_iter(clean.map(|(id, it)| (it.heard, it.saved.since, *id)));
        clean.sort_unstable();
        for (.., oldest) in clean.iter().rev().skip(ENDED_MAX) {
            self.all.remove(oldest);
            ctx.delete(&oldest.to_string());
        }
        Ok(())
    }

    /// Takes the reply to the ask of [`Self::advance`].
    fn on_step(&mut self, ctx: &mut Ctx, id: TransferId, reply: &Reply, is_disk: bool) -> Outcome {
        let Some(it) = self.all.get_mut(&id) else {
            return Ok(());
        };
        it.is_asking = false;
        if std::mem::take(&mut it.is_cleaning) {
            return match reply.read::<Files>() {
                // A file that cannot be deleted now is left to its user.
                Ok(_) => self.on_cleaned(ctx, id),
                Err(_) => it.wait(ctx, id, RETRY),
            };
        }
        match (it.saved.state.has_ended(), it.is_incoming(), is_disk) {
            (true, ..) => self.advance(ctx, id),
            (false, false, _) => self.on_offered(ctx, id, reply.read::<Self>()),
            (false, true, false) => self.on_resumed(ctx, id, reply.read::<Self>()),
            (false, true, true) => self.on_copied(ctx, id, reply.read::<Files>()),
        }
    }
}

fn ask_disk(ctx: &mut Ctx, request: &files::Request, tag: Tag) -> Outcome {
    Ok(ctx.ask(FILES.at(ctx.node()), request, REPLY_WAIT, tag)?)
}

impl Actor for Transfers {
    type Message = Message;
    type Reply = Result<Answer, Error>;
    type Tag = Tag;

    fn start(&mut self, ctx: &mut Ctx) -> Outcome {
        self.started = ctx.uptime();
        for key in Vec::from_iter(ctx.keys().map(str::to_owned)) {
            if let Some(saved) = ctx.load(&key)? {
                self.all
                    .insert(key.parse()?, Transfer::new(saved, Duration::ZERO));
            }
        }
        ctx.watch_members();
        ctx.watch_group(TRANSFERS)?;
        self.advance_where(ctx, |_| true)
    }

    fn handle(&mut self, ctx: &mut Ctx, from: Asker, message: Message) -> Outcome {
        let peer = from.node();
        let answer = match message {
            Message::User(request) if peer == ctx.node() => {
                return self.on_request(ctx, from, request);
            }
            Message::User(_) => Err(Error::NotAllowed),
            Message::Offer { key, name, bytes } => self.on_offer(ctx, (peer, key), &name, bytes)?,
            Message::Resume(key) => return self.on_resume(ctx, from, key),
            Message::Ended(key) => return self.on_ended(ctx, peer, key),
        };
        Ok(ctx.reply(&from, &answer)?)
    }

    fn on_timer(&mut self, ctx: &mut Ctx, tag: Tag) -> Outcome {
        let Tag::Due(id, at) = tag else {
            return Ok(());
        };
        if let Some(it) = self.all.get_mut(&id) {
            it.timers.remove(&at);
        }
        self.advance(ctx, id)
    }

    fn on_reply(&mut self, ctx: &mut Ctx, tag: Tag, reply: Reply) -> Outcome {
        match tag {
            Tag::Peer(id) => self.on_step(ctx, id, &reply, false),
            Tag::Disk(id) => self.on_step(ctx, id, &reply, true),
            Tag::Inspected(user, to) => self.on_inspected(ctx, &user, to, reply.read::<Files>()),
            Tag::Shared(peer, id) => self.on_shared(ctx, &peer, id, reply.read::<Files>()),
            Tag::Due(..) => Ok(()),
        }
    }

    fn on_event(&mut self, ctx: &mut Ctx, event: Event) -> Outcome {
        if let Event::Up(actor) = event {
            return self.advance_where(ctx, |it| it.saved.peer == actor.node && it.is_active());
        }
        if event != Event::Members {
            return Ok(());
        }
        let open = self.all.values().filter(|it| !it.saved.state.has_ended());
        let peers = BTreeSet::from_iter(open.map(|it| it.saved.peer));
        self.seen.retain(|peer| peers.contains(peer));
        (self.seen).extend(peers.iter().filter(|it| ctx.members().get(**it).is_some()));
        let gone = Vec::from_iter(peers.into_iter().filter(|it| ctx.members().lacks(*it)));
        self.advance_where(ctx, |it| it.is_active() && gone.contains(&it.saved.peer))
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let count = |such: fn(&Transfer) -> bool| self.all.values().filter(|it| such(it)).count();
        vec![
            ("offers", count(Transfer::is_undecided).to_string()),
            ("active", count(Transfer::is_active).to_string()),
            ("copying", count(|it| it.is_copying).to_string()),
        ]
    }
}
