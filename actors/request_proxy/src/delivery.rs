//! Text on its way to the gateway: one piece at a time, and no faster than the client reads.

use crate::search::Question;
use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::limits::PROMPT_BYTES_MAX;
use messages::ports::gateway::{self, Interim};
use messages::request_proxy::Flow;
use messages::wire::latest::Preview;
use messages::{Message, Mono, Text};
use serde::{Deserialize, Serialize};

/// Above this the provider is told to wait: a thousand short tokens, some seconds of most engines.
const WAITING_BYTES_MAX: usize = 4 << 10;

/// The text that was sent to the gateway, and the text that waits until the gateway took that.
///
/// So a slow gateway has one piece of each request in its mailbox, however fast the providers are.
/// The mailbox has room for every request, and no text is rejected.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) sent: u64,
    /// Whether a piece is on its way.
    travels: bool,
    pub(crate) waiting: String,
    /// The bytes of a tool call's preview that have arrived, and those that wait for the gateway.
    previewed: usize,
    preview: Vec<u8>,
}

impl Delivery {
    /// Takes no more of the preview, which may have a gap.
    pub(crate) fn end_preview(&mut self) {
        (self.previewed, self.preview) = (usize::MAX, Vec::new());
    }

    pub(crate) fn invariants(&self) {
        let is_idle = self.waiting.is_empty();
        assert!(self.travels || is_idle, "text waits for nothing");
    }
}

impl RequestProxy {
    /// Sends the waiting text, unless the gateway has yet to take what was sent before.
    pub(crate) fn deliver(&mut self, out: &mut Outbox) {
        let waits = self.delivery.travels && !self.delivery.waiting.is_empty();
        kernel::sometimes!(waits, "request: text waits for the gateway");
        if !self.delivery.travels {
            self.deliver_all(out);
        }
    }

    /// Sends all waiting text, even if a piece is on its way.
    pub(crate) fn deliver_all(&mut self, out: &mut Outbox) {
        if self.delivery.waiting.is_empty() {
            return;
        }
        self.delivery.travels = true;
        let text = Text::from(std::mem::take(&mut self.delivery.waiting));
        let (request, offset) = (self.seed.request, self.delivery.sent);
        self.delivery.sent += u64::try_from(text.len()).unwrap_or(0);
        out.tell(Message::Gateway(gateway::Command::Delta {
            request,
            offset,
            text,
        }));
    }

    /// Sends news that is no text, or skips it if the gateway is behind.
    pub(crate) fn deliver_interim(&mut self, interim: Interim, out: &mut Outbox) {
        if !std::mem::replace(&mut self.delivery.travels, true) {
            let command = gateway::Command::Interim(self.seed.request, interim);
            out.tell(Message::Gateway(command));
        }
    }

    /// A provider that resumes an answer sends the preview from its start.
    pub(crate) fn on_preview(&mut self, preview: &Preview, out: &mut Outbox) {
        let known = self.delivery.previewed.checked_sub(preview.offset as usize);
        let new = known.and_then(|known| preview.text.0.get(known..));
        // A stop string may cut the call, and a longer call would not fit into the next prompt.
        let is_wanted =
            self.request().stops.is_empty() && self.delivery.previewed < PROMPT_BYTES_MAX;
        if let Some(new) = new.filter(|_| is_wanted && !self.log.is_empty()) {
            self.delivery.previewed += new.len();
            self.delivery.preview.extend_from_slice(new);
            self.deliver_preview(out);
        }
    }

    fn deliver_preview(&mut self, out: &mut Outbox) {
        if !self.delivery.travels && !self.delivery.preview.is_empty() {
            let text = Text(std::mem::take(&mut self.delivery.preview).into());
            self.deliver_interim(Interim::Preview(text), out);
        }
    }

    pub(crate) fn on_client(&mut self, now: Mono, flow: Flow, out: &mut Outbox) {
        self.slow = matches!(flow, Flow::Full);
        self.regulate(now, out);
    }

    /// The gateway took what it was sent.
    pub(crate) fn on_taken(&mut self, now: Mono, out: &mut Outbox) {
        self.delivery.travels = false;
        self.deliver_all(out);
        self.deliver_preview(out);
        self.regulate(now, out);
    }

    /// Pauses or resumes the provider, as the client and the gateway keep up with its text.
    pub(crate) fn regulate(&mut self, now: Mono, out: &mut Outbox) {
        let full = self.slow || self.delivery.waiting.len() > WAITING_BYTES_MAX;
        if full == self.full {
            return;
        }
        self.full = full;
        let flow = if full { Flow::Full } else { Flow::Ready };
        if !full {
            // The time that passed was the client's.
            self.progress(now);
        }
        if let Phase::Serving(attempt, question) = &mut self.phase {
            attempt.flow(flow, out);
            if full {
                // The provider is silent because of the client.
                kernel::sometimes!(true, "request: the client is slow");
                *question = None;
            } else {
                attempt.resume(now);
            }
        } else if !full && self.phase.question() == Some(Question::Held) {
            self.ask_router(now, out);
        }
    }
}
