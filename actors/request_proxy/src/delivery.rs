//! Delivers text to the gateway one chunk at a time, with backpressure from the client.

use crate::search::QueryState;
use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::limits::PROMPT_BYTES_MAX;
use messages::ports::gateway::{self, Interim};
use messages::request_proxy::Flow;
use messages::wire::Preview;
use messages::{Message, Mono, Text};
use serde::{Deserialize, Serialize};

/// Above this the provider is paused: a thousand short tokens, or a few seconds of output.
const WAITING_BYTES_MAX: usize = 4 << 10;

/// Tracks the text sent to the gateway, and buffers new text until that is acknowledged.
///
/// A slow gateway thus holds one chunk per request, however fast the providers are. Its mailbox has
/// room for every request, so no text is rejected.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) sent: u64,
    /// Whether a chunk is in flight.
    travels: bool,
    pub(crate) waiting: String,
    /// The number of tool call preview bytes received, and the bytes not yet sent to the gateway.
    previewed: usize,
    preview: Vec<u8>,
}

impl Delivery {
    /// Stops the preview, which may now have a gap.
    pub(crate) fn end_preview(&mut self) {
        (self.previewed, self.preview) = (usize::MAX, Vec::new());
    }

    pub(crate) fn invariants(&self) {
        let is_idle = self.waiting.is_empty();
        assert!(self.travels || is_idle, "text waits for nothing");
    }
}

impl RequestProxy {
    /// Sends the buffered text, unless a chunk is in flight.
    pub(crate) fn deliver(&mut self, out: &mut Outbox) {
        let waits = self.delivery.travels && !self.delivery.waiting.is_empty();
        kernel::sometimes!(waits, "request: text waits for the gateway");
        if !self.delivery.travels {
            self.deliver_all(out);
        }
    }

    /// Sends the buffered text, even if a chunk is in flight.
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

    /// Sends an interim update, or drops it if the gateway is behind.
    pub(crate) fn deliver_interim(&mut self, interim: Interim, out: &mut Outbox) {
        if !std::mem::replace(&mut self.delivery.travels, true) {
            let command = gateway::Command::Interim(self.seed.request, interim);
            out.tell(Message::Gateway(command));
        }
    }

    /// Forwards new preview bytes. After a resume, the provider resends the preview from the start.
    pub(crate) fn on_preview(&mut self, preview: &Preview, out: &mut Outbox) {
        let known = self.delivery.previewed.checked_sub(preview.offset as usize);
        let new = known.and_then(|known| preview.text.0.get(known..));
        // A stop string may truncate the call, and a longer call would not fit in the next prompt.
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

    /// Handles the gateway's acknowledgement of a chunk.
    pub(crate) fn on_taken(&mut self, now: Mono, out: &mut Outbox) {
        self.delivery.travels = false;
        self.deliver_all(out);
        self.deliver_preview(out);
        self.regulate(now, out);
    }

    /// Pauses or resumes the provider, depending on backpressure from the client and the gateway.
    pub(crate) fn regulate(&mut self, now: Mono, out: &mut Outbox) {
        let full = self.slow || self.delivery.waiting.len() > WAITING_BYTES_MAX;
        if full == self.full {
            return;
        }
        self.full = full;
        let flow = if full { Flow::Full } else { Flow::Ready };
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
