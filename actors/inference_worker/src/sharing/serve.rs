//! Serves a helper's results to the one node that its assignment names, each batch at most once.

use super::{Ending, Sharing};
use crate::port::give;
use crate::transfer::Outgoing;
use kernel::Outbox;
use messages::ports::cache::{Batch, Command};
use messages::wire::cache::{Answer, Offer, Part, Piece, Question, Span};
use messages::wire::prefill::Assignment;
use messages::{DeviceId, JobId, Micros, Mono, NodeId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Serve {
    assignment: Assignment,
    /// The target needs no batch before this position.
    pub(super) wanted: u32,
    /// The size of each batch that the engine holds, by its start.
    ready: BTreeMap<u32, u64>,
    /// The target's question for the next batch, which is answered once there is one.
    pending: Option<Question>,
    /// The batch in transit, by its start.
    open: Option<(u32, Outgoing)>,
    /// When the target last asked.
    heard: Mono,
}

impl Serve {
    pub(super) const fn new(now: Mono, assignment: Assignment) -> Self {
        Self {
            assignment,
            wanted: 0,
            ready: BTreeMap::new(),
            pending: None,
            open: None,
            heard: now,
        }
    }

    pub(super) fn deadline(&self) -> Mono {
        self.heard + self.pending.map_or(IDLE_MAX, |_| PENDING_MAX)
    }

    pub(super) fn on_computed(&mut self, batch: Batch) {
        if batch.bytes > 0 {
            self.ready.insert(batch.start, batch.bytes);
        }
    }

    pub(super) fn refuse_pending(&mut self, out: &mut Outbox) {
        if let Some(question) = self.pending.take() {
            self.answer(question, Answer::Refused, out);
        }
    }

    fn answer(&self, question: Question, answer: Answer, out: &mut Outbox) {
        give(self.assignment.target, question, answer, out);
    }

    fn answer_piece(&mut self, device: DeviceId, (span, piece): (Span, Piece), out: &mut Outbox) {
        let (token, part) = (self.assignment.token, Part::Piece(span));
        let answer = (self.open.as_mut()).and_then(|(_, it)| it.answer(token, span, piece));
        if let Some(answer) = answer {
            self.answer(
                Question {
                    device,
                    token,
                    part,
                },
                answer,
                out,
            );
        }
    }
}

impl Sharing {
    /// Handles a question that is not about a cache copy. It may end a helper's job.
    pub(crate) fn on_asked(
        &mut self,
        now: Mono,
        (peer, question): (NodeId, Question),
        out: &mut Outbox,
    ) -> Option<(JobId, Ending)> {
        let found = self.all.iter_mut().find_map(|(job, it)| {
            let serve = it.serve.as_mut()?;
            let is_named =
                (serve.assignment.target, serve.assignment.token) == (peer, question.token);
            is_named.then_some((*job, serve, it.terms?, it.model))
        });
        let Some((job, serve, terms, model)) = found else {
            give(peer, question, Answer::Unknown, out);
            return None;
        };
        serve.heard = now;
        if let Part::Offer(need) = question.part
            && need.format == terms.key
            && serve.pending.is_none()
        {
            let sent = serve.open.take().map_or(0, |(start, _)| start + 1);
            serve.wanted = serve.wanted.max(sent).max(need.known);
            serve.pending = Some(question);
        } else if let (Part::Piece(span), Some((start, open))) = (question.part, &mut serve.open)
            && open.admit(span)
        {
            let read = Command::Read(serve.assignment.token_of(*start), span);
            self.port.cache(model, read, out);
        } else {
            serve.answer(question, Answer::Refused, out);
            let is_early = serve.wanted.saturating_add(2 * serve.assignment.batch) < terms.end;
            let ending = match question.part {
                Part::Close if is_early => Ending::Useless,
                Part::Close => Ending::Done,
                // The two engines may differ in their version or their cache type.
                Part::Offer(_) | Part::Piece(_) => Ending::Unable,
            };
            return Some((job, ending));
        }
        None
    }

    pub(crate) fn on_piece(&mut self, of: Token, span: Span, piece: Piece, out: &mut Outbox) {
        let mut all = self.all.values_mut().filter_map(|it| it.serve.as_mut());
        let is_open = |it: &&mut Serve| {
            (it.open.as_ref()).is_some_and(|(start, _)| it.assignment.token_of(*start) == of)
        };
        if let Some(serve) = all.find(is_open) {
            serve.answer_piece(self.port.device, (span, piece), out);
        }
    }

    /// Offers the next batch and frees obsolete ones.
    pub(crate) fn advance_serving(
        &mut self,
        now: Mono,
        job: JobId,
        out: &mut Outbox,
    ) -> Option<Ending> {
        let it = self.all.get_mut(&job)?;
        let (serve, model) = (it.serve.as_mut()?, it.model);
        let useful = serve.ready.split_off(&serve.wanted);
        let obsolete = std::mem::replace(&mut serve.ready, useful);
        if let Some(question) = serve.pending {
            if let Some((&tokens, &bytes)) = serve.ready.first_key_value() {
                (serve.pending, serve.open) = (None, Some((tokens, Outgoing::new(bytes))));
                serve.answer(question, Answer::Offer(Offer { tokens, bytes }), out);
            } else if now >= serve.deadline() {
                serve.pending = None;
                serve.answer(question, Answer::Busy, out);
            }
        }
        for start in obsolete.into_keys() {
            self.port.cache(
                model,
                Command::Release(serve.assignment.token_of(start)),
                out,
            );
        }
        (now >= serve.deadline()).then_some(Ending::Done)
    }
}

/// A question is answered well before the transport's timeout, and then asked again.
const PENDING_MAX: Micros = Micros::from_secs(5);
/// The target asks once per batch, which can take a slow CPU half a minute deep in a prompt.
const IDLE_MAX: Micros = Micros::from_secs(60);
