//! Reports prefill progress to the client, and looks for a provider that would finish sooner.

use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::limits::TOKENS_MAX;
use messages::router::{self, Choice, Prefill, Query};
use messages::{List, Message, Mono};

impl RequestProxy {
    /// The number of tokens to prefill. The provider's `claimed` prompt length is capped, since a
    /// token is at least one byte.
    pub(crate) fn tokens_to_read(&self, claimed: u32) -> u32 {
        let (prompt, options) = (&self.request().prompt, &self.request().options);
        let marks = TEMPLATE_TOKENS + prompt.texts().len() * MESSAGE_TOKENS;
        let pictures = options.media.files.len() * PICTURE_TOKENS;
        let most = prompt.len() + options.weight() + marks + pictures;
        let most = u32::try_from(most.min(TOKENS_MAX)).unwrap_or(u32::MAX);
        claimed.min(most) + self.log.len()
    }

    pub(crate) fn on_progress(&mut self, now: Mono, tokens: u32, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if attempt.reads(now, tokens) {
            *question = None;
            self.quiet = now;
            self.expires = Some(now + self.seed.silence);
        }
        let shared_by = self.helpers.shared_by(attempt.via.node());
        if let Some(status) =
            (attempt.reading.as_mut()).and_then(|it| it.take_status(now, shared_by))
        {
            self.deliver_interim(status, out);
        }
    }

    /// Periodically asks the router whether another provider would finish much sooner.
    pub(crate) fn review(&mut self, now: Mono, out: &mut Outbox) {
        // An image's processing time cannot be estimated from its token count.
        let may_move = self.may_try_another(now) && self.seed.options.media.kind().is_none();
        if let Phase::Serving(attempt, None) = &mut self.phase
            && let Some(reading) = attempt.reading.as_mut().filter(|_| may_move)
            && let Some(pace) = reading.take_review(now)
        {
            let (at, unread) = (attempt.via, reading.unread());
            let earlier = List::truncated(self.outpaced.iter().copied());
            let query = Query {
                prefill: Some(Prefill {
                    at,
                    unread,
                    pace,
                    earlier,
                }),
                ..self.query(now, Some(at))
            };
            self.is_reviewing = true;
            out.tell(Message::Router(router::Input::Route(Box::new(query))));
        }
    }

    /// Starts a handover to a faster provider. The current one keeps prefilling until it accepts.
    pub(crate) fn move_to_faster(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        if let Phase::Serving(attempt, None) = &self.phase
            && let Some(pace) = attempt.reading.as_ref().and_then(|it| it.pace(now))
            && self.may_try_another(now)
        {
            kernel::sometimes!(true, "request: a prompt moves to a faster provider");
            self.outpaced.push((attempt.via.node(), pace));
            self.left = self.kept();
            self.hand_over(now, choice, out);
        }
    }
}

/// Some templates add a page-long system prompt.
const TEMPLATE_TOKENS: usize = 512;
/// Per-message overhead: the role and delimiter tokens.
const MESSAGE_TOKENS: usize = 16;
/// On a CPU, images are scaled to half of this. A GPU uses more tokens but needs only seconds.
const PICTURE_TOKENS: usize = 2_048;
