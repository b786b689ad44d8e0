//! W3C trace context: the trace that a request belongs to, and its parent span.

use data_encoding::HEXLOWER;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// A request's trace and the span of the forwarding node, always encoded as 25 bytes. All-zero ids
/// are invalid and never stored.
///
/// The `tracestate` header is not propagated. It would put half a kilobyte of client-controlled
/// data in every node's log, nothing here reads it, and the standard allows dropping it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize)]
pub struct TraceContext {
    trace_id: [u8; 16],
    parent_id: [u8; 8],
    flags: u8,
}

impl TraceContext {
    /// Returns `None` if either id is all zeros.
    #[must_use]
    pub fn new(trace_id: [u8; 16], parent_id: [u8; 8], flags: u8) -> Option<Self> {
        (trace_id != [0; 16] && parent_id != [0; 8]).then_some(Self {
            trace_id,
            parent_id,
            flags,
        })
    }

    /// Starts an unsampled trace with `drawn` as its id and `span` as the parent.
    #[must_use]
    pub fn begin(drawn: [u64; 2], span: u64) -> Self {
        let mut trace_id = [0; 16];
        let [high, low] = drawn;
        let (first, last) = trace_id.split_at_mut(8);
        first.copy_from_slice(&high.to_be_bytes());
        last.copy_from_slice(&id_of(low));
        Self {
            trace_id,
            parent_id: id_of(span),
            flags: 0,
        }
    }

    /// Parses a `traceparent` header, or returns `None` if it is malformed. For versions above 00,
    /// only the version 00 fields are read, as the standard requires.
    #[must_use]
    pub fn parse(header: &str) -> Option<Self> {
        let (fields, rest) = header.as_bytes().split_at_checked(HEADER_BYTES)?;
        let (version, fields) = byte_and_dash(fields)?;
        let (trace_id, fields) = id_and_dash::<16>(fields)?;
        let (parent_id, fields) = id_and_dash::<8>(fields)?;
        let [flags] = HEXLOWER.decode(fields).ok()?.try_into().ok()?;
        let known = match version {
            0 if rest.is_empty() => SAMPLED | RANDOM,
            // Only this flag is guaranteed to keep its meaning in later versions.
            1..=0xfe if matches!(rest, [] | [b'-', ..]) => SAMPLED,
            _ => return None,
        };
        Self::new(trace_id, parent_id, flags & known)
    }

    /// Returns the same trace with `span` as the parent. Zero is invalid and maps to 1.
    #[must_use]
    pub fn under(self, span: u64) -> Self {
        Self {
            parent_id: id_of(span),
            ..self
        }
    }

    /// The trace id as 32 lowercase hex digits.
    #[must_use]
    pub fn trace_id(&self) -> String {
        HEXLOWER.encode(&self.trace_id)
    }

    /// The parent span id as 16 hex digits.
    #[must_use]
    pub fn parent_id(&self) -> String {
        HEXLOWER.encode(&self.parent_id)
    }
}

/// Formats a version 00 `traceparent` header.
impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (trace, parent) = (self.trace_id(), self.parent_id());
        write!(f, "00-{trace}-{parent}-{:02x}", self.flags)
    }
}

impl fmt::Debug for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TraceContext({self})")
    }
}

/// Rejects all-zero ids from peers, just as from clients.
impl<'de> Deserialize<'de> for TraceContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (trace_id, parent_id, flags) = Deserialize::deserialize(deserializer)?;
        Self::new(trace_id, parent_id, flags)
            .ok_or_else(|| D::Error::custom("an id of a trace is all zeros"))
    }
}

fn id_of(number: u64) -> [u8; 8] {
    number.max(1).to_be_bytes()
}

fn byte_and_dash(text: &[u8]) -> Option<(u8, &[u8])> {
    let ([byte], rest) = id_and_dash(text)?;
    Some((byte, rest))
}

/// The standard allows only lowercase hex digits.
fn id_and_dash<const BYTES: usize>(text: &[u8]) -> Option<([u8; BYTES], &[u8])> {
    let (digits, rest) = text.split_at_checked(2 * BYTES)?;
    let id = HEXLOWER.decode(digits).ok()?.try_into().ok()?;
    Some((id, rest.strip_prefix(b"-")?))
}

/// The length of a version 00 header, which is the minimum for any version.
const HEADER_BYTES: usize = 55;
/// The sampled flag: the caller may have recorded trace data.
const SAMPLED: u8 = 1;
/// The random trace id flag (Trace Context level 2). It is propagated, and unknown flags are
/// cleared.
const RANDOM: u8 = 2;

#[cfg(test)]
mod tests;
