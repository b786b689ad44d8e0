//! Delivers text to the gateway one chunk at a time, with backpressure from the client.

use kernel::Outbox;
use messages::limits::PROMPT_BYTES_MAX;
use messages::ports::gateway::{self, Interim};
use messages::request_proxy::Flow;
use messages::wire::Preview;
use messages::{Message, RequestId, Text};
use serde::{Deserialize, Serialize};

/// Above this the provider is paused: a thousand short tokens, or a few seconds of output.
const WAITING_BYTES_MAX: usize = 4 << 10;

/// Tracks the text sent to the gateway, and buffers new text until that is acknowledged.
///
/// A slow gateway thus holds one chunk per request, however fast the providers are. Its mailbox has
/// room for every request, so no text is rejected.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Delivery {
    request: RequestId,
    sent: u64,
    /// Whether a chunk is in flight.
    travels: bool,
    waiting: String,
    /// The number of tool call preview bytes received, and the bytes not yet sent to the gateway.
    previewed: usize,
    preview: Vec<u8>,
    /// Whether the gateway reports backpressure from the client.
    is_slow: bool,
    /// Whether the provider is paused because the client or the gateway is slow.
    is_full: bool,
}

impl Delivery {
    pub(crate) const fn new(request: RequestId) -> Self {
        Self {
            request,
            sent: 0,
            travels: false,
            waiting: String::new(),
            previewed: 0,
            preview: Vec::new(),
            is_slow: false,
            is_full: false,
        }
    }

    /// The bytes of text that the gateway was sent.
    pub(crate) const fn sent(&self) -> u64 {
        self.sent
    }

    /// Whether the provider is paused because the client or the gateway is slow.
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Where new text is appended.
    pub(crate) const fn buffer(&mut self) -> &mut String {
        &mut self.waiting
    }

    /// Stops the preview, which may now have a gap.
    pub(crate) fn end_preview(&mut self) {
        (self.previewed, self.preview) = (usize::MAX, Vec::new());
    }

    pub(crate) fn invariants(&self) {
        let is_idle = self.waiting.is_empty();
        assert!(self.travels || is_idle, "text waits for nothing");
    }

    /// Sends the buffered text, unless a chunk is in flight.
    pub(crate) fn send(&mut self, out: &mut Outbox) {
        let waits = self.travels && !self.waiting.is_empty();
        kernel::sometimes!(waits, "request: text waits for the gateway");
        if !self.travels {
            self.send_all(out);
        }
    }

    /// Sends the buffered text, even if a chunk is in flight.
    pub(crate) fn send_all(&mut self, out: &mut Outbox) {
        if self.waiting.is_empty() {
            return;
        }
        self.travels = true;
        let text = Text::from(std::mem::take(&mut self.waiting));
        let (request, offset) = (self.request, self.sent);
        self.sent += u64::try_from(text.len()).unwrap_or(0);
        out.tell(Message::Gateway(gateway::Command::Delta {
            request,
            offset,
            text,
        }));
    }

    /// Sends an interim update, or drops it if the gateway is behind.
    pub(crate) fn send_interim(&mut self, interim: Interim, out: &mut Outbox) {
        if !std::mem::replace(&mut self.travels, true) {
            let command = gateway::Command::Interim(self.request, interim);
            out.tell(Message::Gateway(command));
        }
    }

    /// Forwards new preview bytes. After a resume, the provider resends the preview from the start.
    pub(crate) fn on_preview(&mut self, preview: &Preview, out: &mut Outbox) {
        let known = self.previewed.checked_sub(preview.offset as usize);
        let new = known.and_then(|known| preview.text.0.get(known..));
        // A longer call would not fit in the next prompt.
        if let Some(new) = new.filter(|_| self.previewed < PROMPT_BYTES_MAX) {
            self.previewed += new.len();
            self.preview.extend_from_slice(new);
            self.send_preview(out);
        }
    }

    fn send_preview(&mut self, out: &mut Outbox) {
        if !self.travels && !self.preview.is_empty() {
            let text = Text(std::mem::take(&mut self.preview).into());
            self.send_interim(Interim::Preview(text), out);
        }
    }

    pub(crate) const fn on_client(&mut self, flow: Flow) {
        self.is_slow = matches!(flow, Flow::Full);
    }

    /// Handles the gateway's acknowledgement of a chunk.
    pub(crate) fn on_taken(&mut self, out: &mut Outbox) {
        self.travels = false;
        self.send_all(out);
        self.send_preview(out);
    }

    /// What the provider must be told, if the backpressure has changed.
    pub(crate) fn regulate(&mut self) -> Option<Flow> {
        let is_full = self.is_slow || self.waiting.len() > WAITING_BYTES_MAX;
        let has_changed = std::mem::replace(&mut self.is_full, is_full) != is_full;
        has_changed.then_some(if is_full { Flow::Full } else { Flow::Ready })
    }
}
