//! The source side of a KV cache copy: permits and their snapshots.
//!
//! A permit grants one named node access to one snapshot, and at most the snapshot's size in bytes.
//! To any other node, the permit appears not to exist.

use crate::InferenceWorker;
use crate::transfer::Outgoing;
use kernel::Outbox;
use messages::ports::{cache, engine, transport};
use messages::wire::cache::{Answer, Need, Offer, Part, Permit, Piece, Question, Span};
use messages::{Address, Message, Micros, Mono, NodeId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Active permits, by token.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Exports(BTreeMap<Token, Export>);

#[derive(Debug, Serialize, Deserialize)]
struct Export {
    permit: Permit,
    /// The asker's session; `None` for a local request.
    session: Option<Address>,
    until: Mono,
    stage: Stage,
}

#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    Unused,
    /// The engine is taking the snapshot.
    Preparing(Need),
    Open(Outgoing),
}

impl Exports {
    pub(crate) fn ends(&self) -> Option<Mono> {
        self.0.values().map(|it| it.until).min()
    }

    pub(crate) fn snapshots(&self) -> usize {
        self.0.values().filter(|it| it.is_used()).count()
    }

    pub(crate) fn invariants(&self) {
        assert!(self.0.len() <= PERMITS_MAX, "too many permits");
        assert!(self.snapshots() <= SNAPSHOTS_MAX, "too many snapshots");
    }
}

impl Export {
    const fn is_used(&self) -> bool {
        !matches!(self.stage, Stage::Unused)
    }

    fn answer(&self, part: Part, answer: Answer) -> Message {
        let question = self.permit.source.question(part);
        let command = transport::Command::GiveCache(self.permit.target, question, answer);
        Message::Transport(command)
    }
}

impl InferenceWorker {
    pub(crate) fn on_permit(
        &mut self,
        now: Mono,
        session: Option<Address>,
        permit: Permit,
        out: &mut Outbox,
    ) {
        let all = &mut self.exports.0;
        if permit.source.node != self.seed.me || all.contains_key(&permit.source.token) {
            return;
        }
        let own = all
            .iter()
            .filter(|(_, it)| it.session == session && !it.is_used());
        let own = Vec::from_iter(own.map(|(token, it)| (it.until, *token)));
        // Evict the oldest: a target that already has the conversation never uses its permit.
        if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= PER_ASKER_MAX) {
            all.remove(oldest);
        }
        if all.len() < PERMITS_MAX {
            session.into_iter().for_each(|session| out.watch(session));
            let export = Export {
                permit,
                session,
                until: now + PERMIT_TIME,
                stage: Stage::Unused,
            };
            all.insert(permit.source.token, export);
        }
    }

    pub(crate) fn on_asked(
        &mut self,
        now: Mono,
        (peer, question): (NodeId, Question),
        out: &mut Outbox,
    ) {
        let is_full = self.exports.snapshots() >= SNAPSHOTS_MAX;
        let Question { token, part, .. } = question;
        let export = self.exports.0.get_mut(&token);
        let Some(export) = export.filter(|it| it.permit.target == peer) else {
            return self.on_target_asked(now, (peer, question), out);
        };
        export.until = now + IDLE_MAX;
        let is_admitted = match (part, &mut export.stage) {
            (Part::Piece(span), Stage::Open(it)) => it.admit(span),
            _ => false,
        };
        let command = match (part, &export.stage) {
            (Part::Offer(_), Stage::Unused) if is_full => {
                return out.tell(export.answer(part, Answer::Busy));
            }
            (Part::Offer(need), Stage::Unused) => {
                export.stage = Stage::Preparing(need);
                cache::Command::Export(cache::Export {
                    token,
                    tenant: export.permit.tenant,
                    request: export.permit.request,
                    need,
                })
            }
            (Part::Piece(span), _) if is_admitted => cache::Command::Read(token, span),
            (Part::Offer(_) | Part::Piece(_) | Part::Close, _) => {
                out.tell(export.answer(part, Answer::Refused));
                return self.end_export(token, out);
            }
        };
        let command = engine::Command::Cache(export.permit.model, command);
        self.command(command, out);
    }

    pub(crate) fn on_offered(&mut self, token: Token, offer: Option<Offer>, out: &mut Outbox) {
        let Some(export) = self.exports.0.get_mut(&token) else {
            return;
        };
        let Stage::Preparing(need) = export.stage else {
            return;
        };
        let answer = offer.map_or(Answer::Refused, Answer::Offer);
        out.tell(export.answer(Part::Offer(need), answer));
        let Some(Offer { bytes, .. }) = offer else {
            return self.end_export(token, out);
        };
        export.stage = Stage::Open(Outgoing::new(bytes));
    }

    pub(crate) fn on_piece(&mut self, token: Token, span: Span, piece: Piece, out: &mut Outbox) {
        let Some(export) = self.exports.0.get_mut(&token) else {
            return self.on_batch_piece(token, span, piece, out);
        };
        let Stage::Open(outgoing) = &mut export.stage else {
            return;
        };
        let Some(answer) = outgoing.answer(token, span, piece) else {
            return;
        };
        let is_over = answer == Answer::Refused || outgoing.is_over();
        out.tell(export.answer(Part::Piece(span), answer));
        if is_over {
            self.end_export(token, out);
        }
    }

    pub(crate) fn expire_exports(&mut self, now: Mono, out: &mut Outbox) {
        self.end_exports(|it| it.until <= now, out);
    }

    /// Revokes an asker's permits when its session ends.
    pub(crate) fn end_exports_of(&mut self, session: Address, out: &mut Outbox) {
        self.end_exports(|it| it.session == Some(session), out);
    }

    fn end_exports(&mut self, is_over: impl Fn(&Export) -> bool, out: &mut Outbox) {
        let over = self.exports.0.iter().filter(|(_, it)| is_over(it));
        for token in Vec::from_iter(over.map(|(token, _)| *token)) {
            self.end_export(token, out);
        }
    }

    fn end_export(&mut self, token: Token, out: &mut Outbox) {
        let Some(export) = self.exports.0.remove(&token) else {
            return;
        };
        if export.is_used() {
            let release = cache::Command::Release(token);
            self.command(engine::Command::Cache(export.permit.model, release), out);
        }
        let is_last = self
            .exports
            .0
            .values()
            .all(|it| it.session != export.session);
        if let Some(session) = export.session.filter(|_| is_last) {
            out.unwatch(session);
        }
    }
}

/// The lifetime of an unused permit. The target may have to load the model first.
const PERMIT_TIME: Micros = Micros::from_secs(60);
/// The idle timeout of a snapshot. The target times out sooner.
const IDLE_MAX: Micros = Micros::from_secs(15);
/// Each snapshot uses memory outside the model's budget.
const SNAPSHOTS_MAX: usize = 2;
/// Matches the typical number of slots per device.
const PER_ASKER_MAX: usize = 16;
/// Enough for 64 askers. Further permits are dropped, which costs the asker a prefill.
const PERMITS_MAX: usize = 1_024;
