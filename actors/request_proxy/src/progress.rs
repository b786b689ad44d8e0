//! What a request does while its provider works without sending text: it tells the client, and it
//! looks for a provider that would finish sooner.

use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::limits::TOKENS_MAX;
use messages::router::{self, Choice, Prefill, Query};
use messages::{List, Message, Mono};

impl RequestProxy {
    /// The tokens that a provider has to read, if it claims that the prompt has so many. No token
    /// is shorter than a byte.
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
        if let Some(status) = attempt.reading.as_mut().and_then(|it| it.take_status(now)) {
            self.deliver_interim(status, out);
        }
    }

    /// Asks the router now and then whether another provider would finish clearly sooner.
    pub(crate) fn review(&mut self, now: Mono, out: &mut Outbox) {
        // The time for a picture does not follow from its tokens.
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

    /// The router has named a faster provider. The current one reads on until that has accepted.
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

/// Some templates add a system prompt of a page.
const TEMPLATE_TOKENS: usize = 512;
/// A role, and the marks around a message.
const MESSAGE_TOKENS: usize = 16;
/// A processor scales pictures to half of this. A GPU takes more, and reads them in seconds.
const PICTURE_TOKENS: usize = 2_048;
