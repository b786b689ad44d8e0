//! A turn's current request to the model: how its prompt fits the context, and what it has brought.

use crate::{Fault, Fit, Prepared};
use actor::{Audience, ToolCall};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A prompt's length is an estimate, which each refusal corrects.
const SHORTENED_MAX: u32 = 4;
/// Of one request's answer: more than any context holds.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// In a shorter prompt the template's own text would distort the scale.
const MEASURED_TOKENS_MIN: usize = 1_000;
/// The bounds of that scale.
const SCALES: (u32, u32) = (50, 1_600);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Round {
    fit: Fit,
    /// What the search or the request was told last.
    audience: Audience,
    /// Whether a prompt was built before.
    has_asked: bool,
    shortened: u32,
    estimated: usize,
    /// The bytes that one result may take.
    room: usize,
    /// What the current request has brought.
    bytes: usize,
    calls: Vec<ToolCall>,
    thinks_since: Option<Duration>,
    /// Whether the status says what the request is waiting for.
    is_waiting: bool,
}

/// How a request has ended.
#[derive(Debug)]
pub(super) enum Finish {
    /// The prompt left no room for an answer.
    NoRoom,
    Cut,
    Empty,
    Complete,
    Calls(Vec<ToolCall>),
}

impl Round {
    pub(super) const fn open(&mut self, fit: Fit) {
        self.fit = fit;
    }

    pub(super) const fn begin(&mut self) {
        self.shortened = 0;
    }

    pub(super) const fn fit(&self) -> Fit {
        self.fit
    }

    pub(super) const fn room(&self) -> usize {
        self.room
    }

    /// Records the audience of the search. Returns whether the prompt is the turn's first.
    pub(super) fn prepare(&mut self, audience: Audience) -> bool {
        self.audience = audience;
        !self.has_asked
    }

    /// The audience of the running work, if `to` narrows it.
    pub(super) fn narrow(&mut self, to: &Audience) -> Option<Audience> {
        self.audience.narrow(to).then(|| self.audience.clone())
    }

    pub(super) fn ask(&mut self, prepared: &Prepared, audience: Audience) {
        *self = Self {
            fit: Fit {
                context: prepared.context,
                left_out: prepared.left_out,
                tool_tokens: prepared.tool_tokens,
                ..self.fit
            },
            audience,
            has_asked: true,
            shortened: self.shortened,
            estimated: prepared.estimated,
            room: prepared.room,
            ..Self::default()
        };
    }

    /// Returns whether it was waiting before.
    pub(super) const fn set_waiting(&mut self, is_waiting: bool) -> bool {
        std::mem::replace(&mut self.is_waiting, is_waiting)
    }

    pub(super) const fn set_context(&mut self, context: u32) {
        self.fit.context = context;
    }

    pub(super) const fn on_output(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// The milliseconds since the first thought.
    pub(super) fn on_thought(&mut self, now: Duration) -> u64 {
        let time = now - *self.thinks_since.get_or_insert(now);
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) fn on_call(&mut self, call: ToolCall) {
        self.bytes += 1_024 + call.name.len() + call.arguments.len();
        self.calls.push(call);
    }

    pub(super) const fn is_overlong(&self) -> bool {
        self.bytes > ANSWER_BYTES_MAX
    }

    pub(super) fn on_done(&mut self, is_cut: bool, (prompt, answer): (u32, u32)) -> Finish {
        self.fit.tokens = prompt.saturating_add(answer);
        if self.estimated >= MEASURED_TOKENS_MIN {
            self.fit.scale = scale_of(prompt, self.estimated);
        }
        let calls = std::mem::take(&mut self.calls);
        match (is_cut, self.bytes) {
            (true, 0) => Finish::NoRoom,
            (true, _) => Finish::Cut,
            (false, 0) => Finish::Empty,
            (false, _) if calls.is_empty() => Finish::Complete,
            (false, _) => Finish::Calls(calls),
        }
    }

    /// Corrects the fit by a refusal's context and prompt length. Fails after too many tries.
    pub(super) fn shorten(&mut self, exceeded: Option<(u32, u32)>) -> Result<(), Fault> {
        if let Some((context, _)) = exceeded.filter(|it| it.0 < self.fit.context) {
            self.fit.context = context;
        } else {
            let measured = exceeded.map_or(0, |it| scale_of(it.1, self.estimated));
            let before = if self.fit.scale == 0 {
                100
            } else {
                self.fit.scale
            };
            self.fit.scale = (measured.max(before).saturating_mul(5) / 4).min(SCALES.1);
        }
        self.shortened += 1;
        match self.shortened > SHORTENED_MAX {
            true => Err(too_long(self.fit)),
            false => Ok(()),
        }
    }
}

fn too_long(
    Fit {
        tool_tokens,
        context,
        ..
    }: Fit,
) -> Fault {
    if tool_tokens > context / 2 {
        let message = format!(
            "The tools fill this model's context: their descriptions take about {tool_tokens} of \
             its {context} tokens. Turn some off, or shorten your message if it is long."
        );
        return Fault::new("context_length_exceeded", &message);
    }
    let message = "Your message is too long for this model. Shorten it, or attach it as a file.";
    Fault::new("context_length_exceeded", message)
}

fn scale_of(tokens: u32, estimated: usize) -> u32 {
    let scale = u64::from(tokens) * 100 / estimated.max(1) as u64;
    u32::try_from(scale)
        .unwrap_or(u32::MAX)
        .clamp(SCALES.0, SCALES.1)
}
