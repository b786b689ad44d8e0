//! The receiver's side.

use crate::transfer::{Saved, Transfer, cut, reported};
use crate::{Answer, Ctx, Error, Message, OFFERS_PER_SENDER_MAX, OFFLINE, RETRY, State};
use crate::{TransferId, Transfers};
use actor::files::{self, Key, safe_name};
use actor::{Failure, NodeId, Outcome};
use std::time::Duration;

/// Undecided offers of all members together: one invitation can bring many computers.
const OFFERS_MAX: usize = 128;
/// An offer that was not repeated for so long has lost its sender.
const OFFER_LASTS: Duration = Duration::from_secs(20);
/// A declined offer counts against its sender for so long.
const DECLINED_COUNTS: Duration = Duration::from_secs(600);
/// Copies at once, each from another computer. Two from one would only share its line.
const COPIES_MAX: usize = 2;
/// How often the driver is asked about a copy.
const POLL: Duration = Duration::from_millis(50);
/// The longest wait between attempts that copy nothing.
const RETRY_MAX: Duration = Duration::from_secs(60);

impl Transfers {
    pub(crate) fn on_offer(
        &mut self,
        ctx: &mut Ctx,
        (peer, key): (NodeId, Key),
        name: &str,
        bytes: u64,
    ) -> Result<Result<Answer, Error>, Failure> {
        let now = ctx.uptime();
        if let Some(it) = self.find(peer, key).and_then(|id| self.all.get_mut(&id)) {
            if it.is_undecided() {
                it.heard = now;
            }
            return Ok(Ok(Answer::State(it.saved.state.clone(), it.done)));
        }
        let counts = |it: &&Transfer| {
            let is_declined = it.is_incoming() && it.saved.state == State::Declined;
            let is_recent = !it.heard.is_zero() && now < it.heard + DECLINED_COUNTS;
            it.is_undecided() || is_declined && is_recent
        };
        let open = Vec::from_iter(self.all.values().filter(counts).map(|it| it.saved.peer));
        let own = open.iter().filter(|of| **of == peer).count();
        if own >= OFFERS_PER_SENDER_MAX || open.len() >= OFFERS_MAX {
            return Ok(Err(Error::TooManyOffers));
        }
        let saved = Saved {
            peer,
            key,
            name: safe_name(name),
            bytes,
            source: None,
            path: None,
            state: State::Offered,
            since: ctx.unix_time().as_secs(),
            is_clean: false,
        };
        let id = self.add(ctx, saved);
        self.advance(ctx, id)?;
        Ok(Ok(Answer::State(State::Offered, 0)))
    }

    pub(crate) fn accept(
        &mut self,
        ctx: &mut Ctx,
        id: TransferId,
    ) -> Result<Result<Answer, Error>, Failure> {
        let checked = match self.all.get(&id) {
            None => Err(Error::NotFound),
            Some(it) if !it.is_incoming() => Err(Error::NotIncoming),
            Some(it) if it.is_undecided() && !it.is_withdrawn => self.check_room(),
            Some(it) if it.is_undecided() => Err(Error::NotFound),
            Some(it) if it.saved.state.has_ended() && it.saved.state != State::Done => {
                Err(Error::Ended)
            }
            Some(_) => return Ok(Ok(Answer::Done)),
        };
        if checked.is_ok() {
            self.set_state(ctx, id, State::Accepted)?;
            self.advance(ctx, id)?;
        }
        Ok(checked.map(|()| Answer::Done))
    }

    /// The other side says that it has ended a transfer. This side asks how.
    pub(crate) fn on_ended(&mut self, ctx: &mut Ctx, peer: NodeId, key: Key) -> Outcome {
        let found = self.find(peer, key);
        let Some((id, it)) = found.and_then(|id| Some((id, self.all.get_mut(&id)?))) else {
            return Ok(());
        };
        if it.is_undecided() {
            // It counts until its timer ends, so a sender gains nothing by withdrawing offers.
            it.is_withdrawn = true;
            return Ok(());
        }
        it.is_copying = false;
        self.advance(ctx, id)
    }

    pub(crate) fn receive(&mut self, ctx: &mut Ctx, id: TransferId) -> Outcome {
        let copying = self.all.values().filter(|it| it.is_copying);
        let copying = Vec::from_iter(copying.map(|it| it.saved.peer));
        let Some(it) = self.all.get_mut(&id) else {
            return Ok(());
        };
        if it.is_undecided() {
            return match (it.heard + OFFER_LASTS).saturating_sub(ctx.uptime()) {
                Duration::ZERO => {
                    self.all.remove(&id);
                    Ok(())
                }
                rest => it.wait(ctx, id, rest),
            };
        }
        if it.saved.state == State::Copied {
            let keep = files::Request::Keep(it.remote(), it.saved.name.clone());
            return it.ask_disk(ctx, id, &keep);
        }
        if it.is_copying {
            return it.ask_disk(ctx, id, &files::Request::Copy(it.remote()));
        }
        if copying.len() >= COPIES_MAX || copying.contains(&it.saved.peer) {
            it.obstacle = Some("Another file is arriving first.".to_owned());
            return it.wait(ctx, id, RETRY);
        }
        it.is_copying = true;
        it.ask_peer(ctx, id, &Message::Resume(it.saved.key))
    }

    pub(crate) fn on_resumed(
        &mut self,
        ctx: &mut Ctx,
        id: TransferId,
        reply: Result<Result<Answer, Error>, actor::Error>,
    ) -> Outcome {
        match reply {
            Ok(Ok(Answer::Done)) => self.advance(ctx, id),
            Ok(Ok(Answer::State(state @ State::Failed(_), _))) => {
                self.end(ctx, id, reported(state))
            }
            // Only this side can know that a file has arrived.
            Ok(Ok(Answer::State(..))) => self.end(ctx, id, State::Cancelled),
            Ok(Err(Error::Missing)) => self.interrupt(ctx, id, &Error::Missing.to_string()),
            Ok(_) | Err(_) => self.interrupt(ctx, id, OFFLINE),
        }
    }

    /// Takes the driver's reply about the copy, or about its name.
    pub(crate) fn on_copied(
        &mut self,
        ctx: &mut Ctx,
        id: TransferId,
        reply: Result<Result<files::Reply, files::Error>, actor::Error>,
    ) -> Outcome {
        let Some(it) = self.all.get_mut(&id) else {
            return Ok(());
        };
        match reply {
            Ok(Ok(files::Reply::Copying(done))) => {
                if done > it.done {
                    (it.done, it.failures, it.obstacle) = (done, 0, None);
                }
                it.wait(ctx, id, POLL)
            }
            Ok(Ok(files::Reply::Copied)) => {
                self.set_state(ctx, id, State::Copied)?;
                self.advance(ctx, id)
            }
            Ok(Ok(files::Reply::Kept(path))) => {
                it.saved.path = Some(path);
                self.end(ctx, id, State::Done)
            }
            Ok(Err(why @ files::Error::Interrupted(_))) => {
                self.interrupt(ctx, id, &why.to_string())
            }
            Ok(Err(why)) => self.end(ctx, id, State::Failed(cut(&why.to_string()))),
            Ok(Ok(_)) | Err(_) => self.interrupt(ctx, id, &Error::Restarting.to_string()),
        }
    }

    fn interrupt(&mut self, ctx: &mut Ctx, id: TransferId, why: &str) -> Outcome {
        let Some(it) = self.all.get_mut(&id) else {
            return Ok(());
        };
        (it.is_copying, it.obstacle) = (false, Some(cut(why)));
        let wait = Duration::from_secs(1 << it.failures.min(8)).min(RETRY_MAX);
        it.failures = it.failures.saturating_add(1);
        it.wait(ctx, id, wait)
    }
}
