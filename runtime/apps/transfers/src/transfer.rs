//! One transfer, in either direction.

use crate::{Ctx, Message, REPLY_WAIT, Row, State, TRANSFERS, Tag, TransferId, ask_disk};
use actor::files::{Key, Remote, Request, Source};
use actor::{NodeId, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Bytes of a reason or a path in a list.
const TEXT_BYTES_MAX: usize = 500;

/// What outlasts a restart of one transfer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Saved {
    pub(crate) peer: NodeId,
    pub(crate) key: Key,
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// The file, if this computer sends it.
    pub(crate) source: Option<Source>,
    /// Where it is, once this computer has received it.
    pub(crate) path: Option<String>,
    pub(crate) state: State,
    /// Seconds since 1970.
    pub(crate) since: u64,
    /// Whether it has ended, and the driver holds nothing of it.
    pub(crate) is_clean: bool,
}

impl Saved {
    /// Whether it is offered or on its way.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        !self.state.has_ended()
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) saved: Saved,
    pub(crate) done: u64,
    pub(crate) obstacle: Option<String>,
    /// When it was last offered, or when it ended. Zero if that was before this incarnation.
    pub(crate) heard: Duration,
    /// Since when the file to send cannot be read.
    pub(crate) missing_since: Option<Duration>,
    /// When its open timers end.
    pub(crate) timers: BTreeSet<Duration>,
    /// Failed attempts in a row that have copied nothing.
    pub(crate) failures: u32,
    /// Whether it is an offer that its sender has taken back.
    pub(crate) is_withdrawn: bool,
    pub(crate) is_asking: bool,
    /// Whether the driver is being asked to share it. A receiver cannot pile such asks up.
    pub(crate) is_sharing: bool,
    pub(crate) is_cleaning: bool,
    /// Whether it has one of the places for copies.
    pub(crate) is_copying: bool,
}

impl Transfer {
    pub(crate) const fn new(saved: Saved, now: Duration) -> Self {
        Self {
            saved,
            done: 0,
            obstacle: None,
            heard: now,
            missing_since: None,
            timers: BTreeSet::new(),
            failures: 0,
            is_withdrawn: false,
            is_asking: false,
            is_sharing: false,
            is_cleaning: false,
            is_copying: false,
        }
    }

    pub(crate) const fn is_incoming(&self) -> bool {
        self.saved.source.is_none()
    }

    /// Whether it is an offer that exists only in memory.
    pub(crate) fn is_undecided(&self) -> bool {
        self.is_incoming() && self.saved.state == State::Offered
    }

    pub(crate) fn is_active(&self) -> bool {
        !self.saved.state.has_ended() && !self.is_undecided()
    }

    pub(crate) fn is_waiting_to_copy(&self) -> bool {
        self.is_incoming() && self.saved.state == State::Accepted && !self.is_copying
    }

    pub(crate) const fn remote(&self) -> Remote {
        Remote {
            node: self.saved.peer,
            key: self.saved.key,
            bytes: self.saved.bytes,
        }
    }

    /// Has the transfer advance after this time at the latest. Timers cannot be cancelled, so it
    /// sets none while an earlier one is open: a member could otherwise use them all up.
    pub(crate) fn wait(&mut self, ctx: &mut Ctx, id: TransferId, time: Duration) -> Outcome {
        let at = ctx.uptime() + time;
        if self.timers.first().is_none_or(|first| at < *first) {
            self.timers.insert(at);
            ctx.after(time, Tag::Due(id, at))?;
        }
        Ok(())
    }

    pub(crate) fn ask_peer(&mut self, ctx: &mut Ctx, id: TransferId, message: &Message) -> Outcome {
        self.is_asking = true;
        Ok(ctx.ask(
            TRANSFERS.at(self.saved.peer),
            message,
            REPLY_WAIT,
            Tag::Peer(id),
        )?)
    }

    pub(crate) fn ask_disk(&mut self, ctx: &mut Ctx, id: TransferId, request: &Request) -> Outcome {
        self.is_asking = true;
        ask_disk(ctx, request, Tag::Disk(id))
    }

    pub(crate) fn offer(&mut self, ctx: &mut Ctx, id: TransferId) -> Outcome {
        let Saved {
            key, name, bytes, ..
        } = self.saved.clone();
        self.ask_peer(ctx, id, &Message::Offer { key, name, bytes })
    }

    pub(crate) fn clean_up(&mut self, ctx: &mut Ctx, id: TransferId) -> Outcome {
        if self.saved.is_clean {
            return Ok(());
        }
        let request = match self.saved.source.clone() {
            Some(source) => Request::Unshare(self.saved.key, source),
            None => Request::Discard(self.remote()),
        };
        self.is_cleaning = true;
        self.ask_disk(ctx, id, &request)
    }

    pub(crate) fn row(&self, id: TransferId) -> Row {
        let saved = &self.saved;
        let is_whole = matches!(saved.state, State::Copied | State::Done);
        Row {
            id,
            peer: saved.peer,
            is_incoming: self.is_incoming(),
            name: saved.name.clone(),
            bytes: saved.bytes,
            done: if is_whole {
                saved.bytes
            } else {
                self.done.min(saved.bytes)
            },
            state: saved.state.clone(),
            obstacle: self.obstacle.clone(),
            path: saved.path.as_deref().map(cut),
            since: saved.since,
        }
    }
}

pub(crate) fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// The state in which the other side has ended a transfer, as this side keeps it.
pub(crate) fn reported(state: State) -> State {
    let State::Failed(why) = state else {
        return state;
    };
    let why = why.replace(char::is_control, " ");
    State::Failed(cut(&format!("The other computer reports: {why}")))
}
