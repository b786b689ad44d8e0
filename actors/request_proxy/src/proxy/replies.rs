//! Handles replies from the current attempt's provider, and passes backpressure on to it.

use super::{Phase, RequestProxy};
use crate::attempt::Attempt;
use crate::search::{QueryState, Why};
use crate::witnesses::name_helpers;
use kernel::Outbox;
use messages::ports::gateway;
use messages::request_proxy::Flow;
use messages::router::Loss;
use messages::wire::{Accepted, End, JobReply, Preview};
use messages::{EndReason, Label, Message, Mono, TokenBatch};

impl RequestProxy {
    pub(crate) fn on_reply(&mut self, now: Mono, reply: JobReply, out: &mut Outbox) {
        match reply {
            JobReply::Accepted(accepted) => self.on_accepted(now, accepted, out),
            JobReply::Tokens(batch) => self.on_tokens(now, &batch, out),
            JobReply::Beacon(beacon) => {
                self.on_beacon(now, beacon.steps);
                self.review(now, out);
                self.review_helpers(now, out);
            }
            JobReply::Progress(progress) => self.on_progress(now, progress.tokens, out),
            JobReply::Preview(preview) => self.on_preview(&preview, out),
            JobReply::End(end) => self.on_end(now, end, out),
            JobReply::Refused(refused) => self.on_refusal(now, refused.why, out),
            JobReply::Reused(reused) => self.on_reused(reused.tokens),
            JobReply::Usage(report) => self.answer.on_usage(report.usage),
            JobReply::Waits(_) => self.on_waits(now, out),
            JobReply::Keeps(keeps) => {
                if let Phase::Serving(attempt, _) = &mut self.phase {
                    attempt.keeps = Some(keeps.device);
                }
            }
            JobReply::Helpers(it) => name_helpers(self.request.id(), &it.nodes, out),
            JobReply::Shares(shares) => {
                if let Phase::Serving(attempt, _) = &mut self.phase {
                    attempt.shares = Some(shares);
                    self.review_helpers(now, out);
                }
            }
            // Only followers send this.
            JobReply::Copied(_) => {}
        }
    }

    fn on_reused(&mut self, tokens: u32) {
        self.answer.on_reused(tokens);
        if let Phase::Serving(attempt, _) = &mut self.phase
            && let Some(reading) = &mut attempt.reading
        {
            reading.skip_cached();
        }
    }

    fn on_beacon(&mut self, now: Mono, steps: u64) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        let before = attempt.progress;
        if attempt.beacon(now, steps) {
            *question = None;
        }
        let span = attempt.progress.since(before);
        self.timeouts.excuse_until(self.timeouts.quiet() + span);
        self.search.extend(span);
    }

    fn on_accepted(&mut self, now: Mono, accepted: Accepted, out: &mut Outbox) {
        let tokens =
            self.request.prompt_tokens_at_most(accepted.prompt_tokens) + self.answer.log().len();
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if attempt.accepted().is_some() {
            attempt.mark_replied();
            return;
        }
        let begins = !self.answer.has_begun();
        if !self.answer.agrees_with(&accepted) {
            return self.lose(now, Loss::Rejected, out);
        }
        attempt.accept(now, accepted.compute, tokens);
        // The search timer keeps running, since the provider may stall after accepting.
        *question = None;
        let advert = attempt.advert.clone();
        let (request, served_by) = (self.request.id(), attempt.via.node());
        if !attempt.ignored.is_empty() {
            let names = Label::truncated(&attempt.ignored);
            out.tell(Message::Gateway(gateway::Command::Ignored {
                request,
                names,
            }));
        }
        out.tell(Message::Gateway(match begins {
            true => gateway::Command::Started {
                request,
                served_by,
                model: advert.clone().into(),
                prompt_tokens: accepted.prompt_tokens,
            },
            false => gateway::Command::Moved { request, served_by },
        }));
        self.witnesses.on_accepted(served_by);
        self.witnesses.flush(request, out);
        if !begins {
            name_helpers(request, &advert.details.split.helpers, out);
        }
        self.answer.on_accepted(accepted, advert);
        self.search.note(Why::Lost);
        self.handover.release(self.handover.reason(), out);
    }

    fn on_progress(&mut self, now: Mono, tokens: u32, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if attempt.reads(now, tokens) {
            *question = None;
            self.timeouts.on_prefill(now, self.request.seed().silence);
        }
        let shared_by = self.helpers.shared_by(attempt.via.node());
        if let Some(status) =
            (attempt.reading.as_mut()).and_then(|it| it.take_status(now, shared_by))
        {
            self.delivery.send_interim(status, out);
        }
    }

    fn on_tokens(&mut self, now: Mono, batch: &TokenBatch, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        let fitting = self.answer.log().fit(batch);
        let Some((next, compute)) = fitting.zip(attempt.accepted()) else {
            return self.lose(now, Loss::Broken, out);
        };
        if next.is_empty() {
            kernel::sometimes!(true, "request: tokens come twice");
            attempt.mark_replied();
            return;
        }
        attempt.tokens(now);
        let provider = (attempt.via, compute);
        *question = None;
        self.stalled.release(out);
        self.helpers.release(out);
        self.progress(now);
        let over = self.answer.take(next, provider, self.delivery.buffer());
        if let Some(attempt) = self.phase.attempt().filter(|_| over.is_none()) {
            attempt.has_read(self.answer.log().len(), out);
        }
        self.delivery.send(out);
        match over {
            Some(reason) => self.finish(reason, true, out),
            None => {
                self.regulate(now, out);
                self.keep_up(now, out);
            }
        }
    }

    fn on_end(&mut self, now: Mono, end: End, out: &mut Outbox) {
        let accepted = self.phase.attempt().and_then(Attempt::accepted);
        if accepted.is_none() || end.tokens != self.answer.log().len() {
            // Tokens were lost in transit or never sent.
            self.lose(now, Loss::Broken, out);
        } else if end.reason == EndReason::Length && self.fills_context() {
            kernel::sometimes!(true, "request: an answer fills the context of its provider");
            self.answer.on_context_full();
            self.lose(now, Loss::TooShort, out);
        } else {
            self.finish(end.reason, false, out);
        }
    }

    /// Whether the provider's context filled up before `max_tokens` was reached.
    fn fills_context(&self) -> bool {
        let context = self.phase.attempt().map(|attempt| attempt.advert.context);
        !self.answer.log().is_full()
            && context.is_some_and(|context| self.length_known() >= context)
    }

    pub(crate) fn on_preview(&mut self, preview: &Preview, out: &mut Outbox) {
        // A stop string may truncate the call.
        if self.request.resolved().stops.is_empty() && !self.answer.log().is_empty() {
            self.delivery.on_preview(preview, out);
        }
    }

    /// Pauses or resumes the provider, depending on backpressure from the client and the gateway.
    pub(crate) fn regulate(&mut self, now: Mono, out: &mut Outbox) {
        let Some(flow) = self.delivery.regulate() else {
            return;
        };
        let full = matches!(flow, Flow::Full);
        if !full {
            // The pause was caused by the client, so reset the timeouts.
            self.progress(now);
        }
        if let Phase::Serving(attempt, question) = &mut self.phase {
            attempt.flow(flow, out);
            if full {
                // Do not suspect a provider that is paused for the client.
                kernel::sometimes!(true, "request: the client is slow");
                *question = None;
            } else {
                attempt.resume(now);
            }
        } else if !full && self.phase.question() == Some(QueryState::Held) {
            self.ask_router(now, out);
        }
    }
}
