//! The probability of each token, as its provider writes it: see [`messages::Output`].

use data_encoding::BASE64;
use serde_json::{Value, json};

/// A token, and others that were likely in its place.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scored {
    token: Likely,
    others: Vec<Likely>,
}

/// A token and the natural logarithm of its probability.
#[derive(Clone, Debug, PartialEq)]
struct Likely {
    bytes: Vec<u8>,
    score: f64,
}

/// Reads an answer that has a line for each token, in pieces of any length.
#[derive(Debug, Default)]
pub(super) struct Lines {
    held: String,
    /// The beginning of a character whose rest is in the next token.
    partial: Vec<u8>,
}

impl Lines {
    /// The tokens that a piece completes, each with the whole characters that it adds.
    pub(super) fn feed(&mut self, text: &str) -> Vec<(String, Scored)> {
        self.held.push_str(text);
        let whole = self.held.rfind('\n').map_or(0, |at| at + 1);
        let rest = self.held.split_off(whole);
        let lines = std::mem::replace(&mut self.held, rest);
        let scored = lines.lines().filter_map(Scored::parse);
        scored
            .map(|scored| (self.characters(&scored.token.bytes), scored))
            .collect()
    }

    fn characters(&mut self, bytes: &[u8]) -> String {
        self.partial.extend_from_slice(bytes);
        let valid = match std::str::from_utf8(&self.partial) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            Ok(_) | Err(_) => self.partial.len(),
        };
        let rest = self.partial.split_off(valid);
        let whole = std::mem::replace(&mut self.partial, rest);
        String::from_utf8_lossy(&whole).into_owned()
    }
}

impl Scored {
    /// Reads a line; nothing where it is malformed.
    fn parse(line: &str) -> Option<Self> {
        let mut all = line.split(' ').map(Likely::parse);
        Some(Self {
            token: all.next()??,
            others: all.collect::<Option<_>>()?,
        })
    }

    /// The token in the format of OpenAI's chat API.
    pub(super) fn of_chat(&self) -> Value {
        let mut value = self.token.json();
        value["top_logprobs"] = self.others.iter().map(Likely::json).collect();
        value
    }
}

impl Likely {
    fn parse(text: &str) -> Option<Self> {
        let (bytes, score) = text.split_once(':')?;
        Some(Self {
            bytes: BASE64.decode(bytes.as_bytes()).ok()?,
            // JSON has no infinite numbers.
            score: score.parse::<f64>().ok()?.clamp(LEAST, 0.0),
        })
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    fn json(&self) -> Value {
        json!({ "token": self.text(), "logprob": self.score, "bytes": self.bytes })
    }
}

/// The tokens of a text in the format of OpenAI's older API. `offset` is where the text begins.
pub(super) fn of_text(scored: &[(String, Scored)], mut offset: usize) -> Value {
    let mut offsets = Vec::new();
    for (text, _) in scored {
        offsets.push(offset);
        offset += text.chars().count();
    }
    let tokens = scored.iter().map(|(_, scored)| scored);
    let likely = |scored: &Scored| {
        // The token itself is one of them, however unlikely it was.
        let others = scored.others.iter().chain([&scored.token]);
        Value::from_iter(others.map(|other| (other.text(), other.score)))
    };
    json!({
        "tokens": tokens.clone().map(|it| it.token.text()).collect::<Vec<_>>(),
        "token_logprobs": tokens.clone().map(|it| it.token.score).collect::<Vec<_>>(),
        "top_logprobs": tokens.map(likely).collect::<Vec<_>>(),
        "text_offset": offsets,
    })
}

/// The score that is reported for a token that could not be drawn.
const LEAST: f64 = -9_999.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_come_with_their_text_however_the_lines_are_cut() {
        // "a", then the two halves of "\u{e4}", then a malformed line.
        let text = "YQ==:-0.50000 YQ==:-0.50000 Yg==:-1.00000\nww==:-0.10000\npA==:-inf\nno\n";
        for length in 1..=text.len() {
            let mut lines = Lines::default();
            let pieces: Vec<String> = text
                .as_bytes()
                .chunks(length)
                .map(|piece| String::from_utf8(piece.to_vec()).unwrap())
                .collect();
            let read: Vec<_> = pieces.iter().flat_map(|piece| lines.feed(piece)).collect();
            let texts: Vec<&str> = read.iter().map(|(text, _)| &**text).collect();
            assert_eq!(texts, ["a", "", "\u{e4}"]);
            let first = read[0].1.of_chat();
            assert_eq!(first["logprob"], -0.5);
            assert_eq!(first["top_logprobs"][1]["token"], "b");
            let all = of_text(&read, 7);
            assert_eq!(all["text_offset"], json!([7, 8, 8]));
            assert_eq!(all["token_logprobs"], json!([-0.5, -0.1, LEAST]));
            assert_eq!(all["top_logprobs"][0]["b"], -1.0);
            // The token itself, though it was not among the likeliest.
            assert_eq!(all["top_logprobs"][1]["\u{fffd}"], -0.1);
        }
    }
}
