//! Stop strings for answers with probabilities, where each token is one line (see
//! [`messages::Output::Scores`]). A line is buffered until its token's text may be sent.

use data_encoding::BASE64;
use messages::limits::TOKEN_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Lines {
    /// The incomplete last line.
    partial: Vec<u8>,
    /// Each buffered token's text, and the rest of its line.
    waiting: VecDeque<(Vec<u8>, String)>,
    /// How many bytes of buffered text may be sent.
    free: usize,
}

impl Lines {
    /// Appends a chunk of the answer. Returns the text of each token it completes.
    pub(crate) fn push(&mut self, piece: &[u8]) -> Vec<Vec<u8>> {
        let mut texts = Vec::new();
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(part);
            if !part.ends_with(b"\n") && self.partial.len() <= TOKEN_BYTES_MAX {
                break;
            }
            let line = std::mem::take(&mut self.partial);
            let line = String::from_utf8_lossy(&line);
            // The client's node would skip a malformed line too.
            if let Some((text, rest)) = line.split_once(':')
                && let Ok(text) = BASE64.decode(text.as_bytes())
            {
                texts.push(text.clone());
                self.waiting.push_back((text, rest.to_owned()));
            }
        }
        texts
    }

    /// Releases `bytes` more bytes of text. A stop string may truncate the final token.
    pub(crate) fn release(&mut self, bytes: usize, is_over: bool, out: &mut String) {
        self.free += bytes;
        while let Some((text, rest)) =
            (self.waiting).pop_front_if(|it| it.0.len() <= self.free || is_over && self.free > 0)
        {
            let text = &text[..text.len().min(self.free)];
            self.free -= text.len();
            out.extend([&BASE64.encode(text), ":", &rest]);
        }
        if is_over {
            self.waiting.clear();
        }
    }
}
