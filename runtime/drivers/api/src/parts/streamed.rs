//! Passes the arguments of a long call on while the model writes them. Pure.
//!
//! Their closing brace is sent only with the whole call, so a cut call is never valid JSON.

use super::{Call, Part};
use messages::tools::STREAMED_FROM;

#[derive(Debug, Default)]
pub(super) struct Streamed {
    /// The call that the client has the beginning of.
    open: Option<Call>,
    /// The open objects in its arguments, and the place within a string.
    depth: u32,
    in_string: bool,
    is_escaped: bool,
    /// Whether the answer has gone on with something other than that call.
    pub(super) is_broken: bool,
}

impl Streamed {
    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Takes the JSON of a call so far, and emits what is new of its arguments.
    pub(super) fn advance(
        &mut self,
        json: &str,
        tools: &[(String, bool)],
        emit: &mut dyn FnMut(Part<'_>),
    ) {
        let Some((name, arguments)) = split(json).filter(|_| !self.is_broken) else {
            return;
        };
        let is_allowed = || tools.iter().any(|(tool, may)| *may && tool == name);
        if !(self.is_open() || arguments.len() >= STREAMED_FROM && is_allowed()) {
            return;
        }
        let sent = self.open.as_ref().map_or(0, |it| it.arguments.len());
        let new = arguments.get(sent..).unwrap_or_default();
        let more = &new[..new.bytes().take_while(|byte| self.take(*byte)).count()];
        if !more.is_empty() {
            let call = self.open.get_or_insert_with(|| Call::named(name));
            call.arguments.push_str(more);
            emit(Part::Arguments { name, more });
        }
    }

    /// Reads a byte of the arguments, unless it is their last.
    const fn take(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.in_string = !self.in_string,
            _ if self.in_string => self.is_escaped = byte == b'\\',
            b'{' => self.depth += 1,
            b'}' if self.depth == 1 => return false,
            b'}' => self.depth -= 1,
            _ => {}
        }
        true
    }

    /// Whether a part may follow what was sent. Only the call itself may follow its beginning.
    pub(super) fn allows(&mut self, part: &Part<'_>) -> bool {
        if let Some(sent) = self.open.take() {
            let completes =
                |it: &Call| it.name == sent.name && it.arguments.starts_with(&sent.arguments);
            let is_broken = !matches!(part, Part::Call(call) if completes(call));
            *self = Self {
                is_broken,
                ..Self::default()
            };
        }
        !self.is_broken
    }
}

/// The name of a call, and the text from its arguments on. Other shapes are sent whole.
fn split(json: &str) -> Option<(&str, &str)> {
    fn skip<'a>(text: &'a str, tokens: &[&str]) -> Option<&'a str> {
        (tokens.iter()).try_fold(text, |rest, token| rest.trim_start().strip_prefix(token))
    }
    let head = &json[..json.floor_char_boundary(HEAD_BYTES_MAX)];
    let (name, rest) = skip(head, &["{", "\"name\"", ":", "\""])?.split_once('"')?;
    let mut keys = ["\"arguments\"", "\"parameters\""].into_iter();
    let rest = keys.find_map(|key| skip(rest, &[",", key, ":", "{"]))?;
    Some((name, &json[head.len() - rest.len() - 1..]))
}

/// The start of a call is read again for each token. A tool's name has 64 bytes in most APIs.
const HEAD_BYTES_MAX: usize = 512;
