//! The sender's side.

use crate::transfer::{Saved, cut, reported};
use crate::{
    Answer, Asker, Ctx, Error, OFFLINE, RETRY, State, Tag, TransferId, Transfers, ask_disk,
};
use actor::files::{self, Key, safe_name};
use actor::{NodeId, Outcome};
use std::time::Duration;

/// How often an undecided offer is repeated, for days if need be: twice in the 20 s for which the
/// receiver holds it. A decision or a restart over there is reported without waiting for this.
const OFFER_EVERY: Duration = Duration::from_secs(8);
const PROGRESS_EVERY: Duration = Duration::from_millis(500);
/// A file may be missing for so long: a computer starts before its disks and shares are mounted.
const MISSING_MAX: Duration = Duration::from_secs(600);

type FromDisk = Result<Result<files::Reply, files::Error>, actor::Error>;

impl Transfers {
    pub(crate) fn may_send(&self, ctx: &Ctx, to: NodeId) -> Result<(), Error> {
        ctx.members().get(to).ok_or(Error::NotMember)?;
        self.check_room()
    }

    pub(crate) fn on_inspected(
        &mut self,
        ctx: &mut Ctx,
        user: &Asker,
        peer: NodeId,
        reply: FromDisk,
    ) -> Outcome {
        let source = self.may_send(ctx, peer).and_then(|()| match reply {
            Ok(Ok(files::Reply::Source(source))) => Ok(source),
            Ok(Err(why)) => Err(why.into()),
            Ok(Ok(_)) | Err(_) => Err(Error::Restarting),
        });
        let source = match source {
            Ok(source) => source,
            Err(why) => return Ok(ctx.reply(user, &Err(why))?),
        };
        let saved = Saved {
            peer,
            key: Key::random(ctx),
            name: safe_name(&source.path),
            bytes: source.bytes,
            source: Some(source),
            path: None,
            state: State::Offered,
            since: ctx.unix_time().as_secs(),
            is_clean: false,
        };
        let id = self.add(ctx, saved.clone());
        ctx.save(&id.to_string(), &saved)?;
        ctx.reply(user, &Ok(Answer::Started(id)))?;
        self.advance(ctx, id)
    }

    /// Takes the receiver's reply to an offer.
    pub(crate) fn on_offered(
        &mut self,
        ctx: &mut Ctx,
        id: TransferId,
        reply: Result<Result<Answer, Error>, actor::Error>,
    ) -> Outcome {
        let Some(it) = self.all.get_mut(&id) else {
            return Ok(());
        };
        let obstacle = match reply {
            Ok(Ok(Answer::State(state, _))) if state.has_ended() => {
                return self.end(ctx, id, reported(state));
            }
            Ok(Ok(Answer::State(state, done))) => {
                it.done = done;
                it.obstacle = it.missing_since.map(|_| Error::Missing.to_string());
                let is_open = state == State::Offered;
                it.wait(ctx, id, if is_open { OFFER_EVERY } else { PROGRESS_EVERY })?;
                let state = if is_open { state } else { State::Accepted };
                return self.set_state(ctx, id, state);
            }
            Ok(Err(Error::TooManyOffers)) => Error::TooManyOffers.to_string(),
            Ok(_) | Err(actor::Error::Incompatible) => {
                "The two computers run different versions of mesh-node.".to_owned()
            }
            Err(_) => OFFLINE.to_owned(),
        };
        it.obstacle = Some(obstacle);
        it.wait(ctx, id, RETRY)
    }

    /// The receiver is about to copy.
    pub(crate) fn on_resume(&mut self, ctx: &mut Ctx, from: Asker, key: Key) -> Outcome {
        let found = self.find(from.node(), key);
        let found = found.and_then(|id| Some((id, self.all.get_mut(&id)?)));
        let answer = match found.and_then(|(id, it)| Some((id, it.saved.source.clone()?, it))) {
            None => Ok(Answer::State(State::Cancelled, 0)),
            Some((.., it)) if it.saved.state.has_ended() => {
                Ok(Answer::State(it.saved.state.clone(), 0))
            }
            Some((.., it)) if it.is_sharing => Err(Error::Restarting),
            Some((id, source, it)) => {
                it.is_sharing = true;
                let share = files::Request::Share(key, source, from.node());
                return ask_disk(ctx, &share, Tag::Shared(from, id));
            }
        };
        Ok(ctx.reply(&from, &answer)?)
    }

    pub(crate) fn on_shared(
        &mut self,
        ctx: &mut Ctx,
        receiver: &Asker,
        id: TransferId,
        reply: FromDisk,
    ) -> Outcome {
        let is_shared = matches!(reply, Ok(Ok(_)));
        let is_missing = matches!(reply, Ok(Err(files::Error::Interrupted(_))));
        let now = ctx.uptime();
        let missing_since = self.all.get_mut(&id).and_then(|it| {
            it.is_sharing = false;
            it.missing_since = is_missing.then(|| it.missing_since.unwrap_or(now));
            it.missing_since
        });
        let failure = match missing_since {
            Some(since) => (now >= since + MISSING_MAX).then(|| Error::Missing.to_string()),
            None => reply.ok().and_then(Result::err).map(|why| why.to_string()),
        };
        if let Some(why) = failure {
            self.end(ctx, id, State::Failed(cut(&why)))?;
        }
        let answer = match self.all.get(&id).map(|it| it.saved.state.clone()) {
            Some(state) if state.has_ended() => Ok(Answer::State(state, 0)),
            Some(State::Offered) if is_shared => {
                self.set_state(ctx, id, State::Accepted)?;
                self.advance(ctx, id).map(|()| Ok(Answer::Done))?
            }
            Some(_) if is_shared => Ok(Answer::Done),
            Some(_) if is_missing => Err(Error::Missing),
            Some(_) | None => Err(Error::Restarting),
        };
        Ok(ctx.reply(receiver, &answer)?)
    }
}
