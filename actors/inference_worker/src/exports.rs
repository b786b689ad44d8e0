//! The source side of a KV cache copy: permits and their snapshots.
//!
//! A permit grants one named node access to one snapshot, and at most the snapshot's size in bytes.
//! To any other node, the permit appears not to exist.

use crate::port::{Port, give};
use crate::transfer::Outgoing;
use kernel::Outbox;
use messages::ports::cache;
use messages::wire::cache::{Answer, Need, Offer, Part, Permit, Piece, Question, Span};
use messages::{Address, Micros, Mono, NodeId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Exports {
    port: Port,
    /// Active permits, by token.
    all: BTreeMap<Token, Export>,
}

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

impl Export {
    const fn is_used(&self) -> bool {
        !matches!(self.stage, Stage::Unused)
    }

    fn answer(&self, part: Part, answer: Answer, out: &mut Outbox) {
        let question = self.permit.source.question(part);
        give(self.permit.target, question, answer, out);
    }
}

impl Exports {
    pub(crate) const fn new(port: Port) -> Self {
        Self {
            port,
            all: BTreeMap::new(),
        }
    }

    pub(crate) fn has(&self, token: Token) -> bool {
        self.all.contains_key(&token)
    }

    /// Whether the question names a permit that this peer holds.
    pub(crate) fn permits(&self, (peer, question): (NodeId, Question)) -> bool {
        (self.all.get(&question.token)).is_some_and(|it| it.permit.target == peer)
    }

    pub(crate) fn ends(&self) -> Option<Mono> {
        self.all.values().map(|it| it.until).min()
    }

    pub(crate) fn snapshots(&self) -> usize {
        self.all.values().filter(|it| it.is_used()).count()
    }

    pub(crate) fn invariants(&self) {
        assert!(self.all.len() <= PERMITS_MAX, "too many permits");
        assert!(self.snapshots() <= SNAPSHOTS_MAX, "too many snapshots");
    }

    pub(crate) fn on_permit(
        &mut self,
        now: Mono,
        session: Option<Address>,
        permit: Permit,
        out: &mut Outbox,
    ) {
        let all = &mut self.all;
        if all.contains_key(&permit.source.token) {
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

    pub(crate) fn on_asked(&mut self, now: Mono, question: Question, out: &mut Outbox) {
        let is_full = self.snapshots() >= SNAPSHOTS_MAX;
        let Question { token, part, .. } = question;
        let Some(export) = self.all.get_mut(&token) else {
            return;
        };
        export.until = now + IDLE_MAX;
        let is_admitted = match (part, &mut export.stage) {
            (Part::Piece(span), Stage::Open(it)) => it.admit(span),
            _ => false,
        };
        let command = match (part, &export.stage) {
            (Part::Offer(_), Stage::Unused) if is_full => {
                return export.answer(part, Answer::Busy, out);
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
                export.answer(part, Answer::Refused, out);
                return self.end(token, out);
            }
        };
        self.port.cache(export.permit.model, command, out);
    }

    pub(crate) fn on_offered(&mut self, token: Token, offer: Option<Offer>, out: &mut Outbox) {
        let Some(export) = self.all.get_mut(&token) else {
            return;
        };
        let Stage::Preparing(need) = export.stage else {
            return;
        };
        let answer = offer.map_or(Answer::Refused, Answer::Offer);
        export.answer(Part::Offer(need), answer, out);
        let Some(Offer { bytes, .. }) = offer else {
            return self.end(token, out);
        };
        export.stage = Stage::Open(Outgoing::new(bytes));
    }

    pub(crate) fn on_piece(&mut self, token: Token, span: Span, piece: Piece, out: &mut Outbox) {
        let Some(export) = self.all.get_mut(&token) else {
            return;
        };
        let Stage::Open(outgoing) = &mut export.stage else {
            return;
        };
        let Some(answer) = outgoing.answer(token, span, piece) else {
            return;
        };
        let is_over = answer == Answer::Refused || outgoing.is_over();
        export.answer(Part::Piece(span), answer, out);
        if is_over {
            self.end(token, out);
        }
    }

    pub(crate) fn expire(&mut self, now: Mono, out: &mut Outbox) {
        self.end_all(|it| it.until <= now, out);
    }

    /// Revokes an asker's permits when its session ends.
    pub(crate) fn revoke(&mut self, session: Address, out: &mut Outbox) {
        self.end_all(|it| it.session == Some(session), out);
    }

    fn end_all(&mut self, is_over: impl Fn(&Export) -> bool, out: &mut Outbox) {
        let over = self.all.iter().filter(|(_, it)| is_over(it));
        for token in Vec::from_iter(over.map(|(token, _)| *token)) {
            self.end(token, out);
        }
    }

    fn end(&mut self, token: Token, out: &mut Outbox) {
        let Some(export) = self.all.remove(&token) else {
            return;
        };
        if export.is_used() {
            let release = cache::Command::Release(token);
            self.port.cache(export.permit.model, release, out);
        }
        let is_last = self.all.values().all(|it| it.session != export.session);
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
