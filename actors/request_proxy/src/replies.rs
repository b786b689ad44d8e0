//! Handles replies from the current attempt's provider.

use crate::attempt::Attempt;
use crate::search::Why;
use crate::witnesses::name_helpers;
use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::ports::gateway;
use messages::router::Loss;
use messages::wire::{Accepted, End, JobReply};
use messages::{EndReason, Label, Message, Mono, TokenBatch, TokenPiece};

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
            JobReply::Usage(report) => self.reported = Some(report.usage),
            JobReply::Waits(_) => self.on_waits(now, out),
            JobReply::Keeps(keeps) => {
                if let Phase::Serving(attempt, _) = &mut self.phase {
                    attempt.keeps = Some(keeps.device);
                }
            }
            JobReply::Helpers(it) => name_helpers(self.seed.request, &it.nodes, out),
            JobReply::Shares(shares) => self.on_shares(now, shares, out),
            // Only followers send this.
            JobReply::Copied(_) => {}
        }
    }

    fn on_reused(&mut self, tokens: u32) {
        // Cache hits after a failover save the client nothing, so they are not reported.
        if self.log.is_empty() && !self.has_moved_cache {
            self.reused = tokens;
        }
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
        self.quiet = self.quiet + span;
        self.search.extend(span);
    }

    fn on_accepted(&mut self, now: Mono, accepted: Accepted, out: &mut Outbox) {
        let tokens = self.tokens_to_read(accepted.prompt_tokens);
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if attempt.accepted().is_some() {
            attempt.mark_replied();
            return;
        }
        let begins = self.first.is_none();
        let agrees = self
            .first
            .as_ref()
            .is_none_or(|(first, _)| first.prompt == accepted.prompt && accepted.compute.resumable);
        if !agrees && !self.log.is_empty() {
            return self.lose(now, Loss::Rejected, out);
        }
        attempt.accept(now, accepted.compute, tokens);
        self.reported = None;
        // The search timer keeps running, since the provider may stall after accepting.
        *question = None;
        let advert = attempt.advert.clone();
        let (request, served_by) = (self.seed.request, attempt.via.node());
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
        if self.log.is_empty() {
            self.first = Some((accepted, advert));
            if !self.has_moved_cache {
                self.reused = 0;
            }
        }
        self.search.note(Why::Lost);
        self.release_outgoing(self.handover.reason(), out);
    }

    fn on_tokens(&mut self, now: Mono, batch: &TokenBatch, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        let fitting = self.log.fit(batch);
        let Some(next) = fitting.filter(|_| attempt.accepted().is_some()) else {
            return self.lose(now, Loss::Broken, out);
        };
        if next.is_empty() {
            kernel::sometimes!(true, "request: tokens come twice");
            attempt.mark_replied();
            return;
        }
        attempt.tokens(now);
        *question = None;
        self.release_stalled(out);
        self.helpers.release(out);
        self.filled = false;
        self.progress(now);
        let over = self.take(next);
        if let Some(attempt) = self.phase.attempt().filter(|_| over.is_none()) {
            attempt.has_read(self.log.len(), out);
        }
        self.deliver(out);
        match over {
            Some(reason) => self.finish(reason, true, out),
            None => {
                self.regulate(now, out);
                self.keep_up(now, out);
            }
        }
    }

    /// Logs tokens and buffers their text. Returns the end reason if the answer is over. Works
    /// token by token, because tokens after a stop string must not count.
    fn take(&mut self, tokens: &[TokenPiece]) -> Option<EndReason> {
        let provider = self.phase.attempt()?;
        let compute = provider.accepted()?;
        for token in tokens {
            if !self.log.push(token.id, provider.via, compute) {
                // The provider exceeded the token limit in its job.
                return Some(EndReason::Length);
            }
            if self.text.feed(&token.bytes, &mut self.delivery.waiting) {
                return Some(EndReason::Stop);
            }
        }
        None
    }

    fn on_end(&mut self, now: Mono, end: End, out: &mut Outbox) {
        let accepted = self.phase.attempt().and_then(Attempt::accepted);
        if accepted.is_none() || end.tokens != self.log.len() {
            // Tokens were lost in transit or never sent.
            self.lose(now, Loss::Broken, out);
        } else if end.reason == EndReason::Length && self.fills_context() {
            kernel::sometimes!(true, "request: an answer fills the context of its provider");
            self.filled = true;
            self.lose(now, Loss::TooShort, out);
        } else {
            self.finish(end.reason, false, out);
        }
    }

    /// Whether the provider's context filled up before `max_tokens` was reached.
    fn fills_context(&self) -> bool {
        let context = self.phase.attempt().map(|attempt| attempt.advert.context);
        !self.log.is_full() && context.is_some_and(|context| self.length_known() >= context)
    }
}
