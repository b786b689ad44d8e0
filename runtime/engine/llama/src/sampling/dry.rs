//! The DRY ("don't repeat yourself") sampler, linear in its window size. See [`Dry`].

use super::{WHOLE, exp, ln};
use messages::Dry;
use messages::limits::BREAKER_BYTES_MAX;
use std::collections::BTreeMap;

/// Penalises each token that would extend a repetition at the end of `window`.
pub(super) fn apply(dry: &Dry, logits: &mut [f32], window: &[i32], text: impl Fn(i32) -> Vec<u8>) {
    let backwards = Vec::from_iter(window.iter().rev().copied());
    let allowed = dry.allowed_length as usize;
    let mut repeats: BTreeMap<i32, usize> = BTreeMap::new();
    let lengths = prefix_lengths(&backwards);
    for (next, length) in backwards.iter().zip(lengths.iter().skip(1)) {
        if *length >= allowed.max(1) {
            let longest = repeats.entry(*next).or_default();
            *longest = (*length).min(LENGTH_MAX).max(*longest);
        }
    }
    let longest = repeats.values().copied().max().unwrap_or(0);
    let unbroken = before_breaker(dry, &backwards[..longest], &text);
    let growth = ln(f64::from(dry.base_e6.max(WHOLE)) / f64::from(WHOLE));
    for (token, length) in repeats {
        if let Some(excess) = length.min(unbroken).checked_sub(allowed)
            && before_breaker(dry, &[token], &text) > 0
            && let Some(logit) = usize::try_from(token)
                .ok()
                .and_then(|it| logits.get_mut(it))
        {
            let power = 1.0 / exp(-(growth * excess as f64).min(EXPONENT_MAX));
            *logit -= (f64::from(dry.multiplier_e6) / f64::from(WHOLE) * power) as f32;
        }
    }
}

/// The Z-algorithm: for each index but the first, the length of the common prefix of `tokens` and
/// its suffix from there.
fn prefix_lengths(tokens: &[i32]) -> Vec<usize> {
    let mut lengths = vec![0; tokens.len()];
    let (mut from, mut to) = (0, 0_usize);
    for at in 1..tokens.len() {
        let mut length = lengths[at - from].min(to.saturating_sub(at));
        while tokens.get(at + length) == Some(&tokens[length]) {
            length += 1;
        }
        lengths[at] = length;
        if at + length > to {
            (from, to) = (at, at + length);
        }
    }
    lengths
}

/// The number of tokens since the last sequence breaker. `backwards` is newest first.
fn before_breaker(dry: &Dry, backwards: &[i32], text: impl Fn(i32) -> Vec<u8>) -> usize {
    // The bytes from the current token onwards, and each byte's token index.
    let (mut bytes, mut owners) = (Vec::new(), Vec::new());
    for (index, token) in backwards.iter().enumerate() {
        let piece = text(*token);
        bytes.truncate(BREAKER_BYTES_MAX);
        owners.truncate(BREAKER_BYTES_MAX);
        owners.splice(..0, piece.iter().map(|_| index));
        bytes.splice(..0, piece.iter().copied());
        for at in (0..piece.len()).rev() {
            let mut breakers = dry.breakers.iter().filter(|it| !it.is_empty());
            if let Some(found) = breakers.find(|it| bytes[at..].starts_with(it.as_bytes())) {
                return owners[at + found.len() - 1];
            }
        }
    }
    backwards.len()
}

/// Caps the repeat length. With the usual base, the penalty is prohibitive well before this.
const LENGTH_MAX: usize = 512;
/// Keeps the penalty within a logit's range.
const EXPONENT_MAX: f64 = 60.0;

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Label, List};

    /// The penalties after `text`, with one token per byte.
    fn penalties(text: &str, breakers: &[&str]) -> Vec<(char, f32)> {
        let dry = Dry {
            multiplier_e6: 500_000,
            base_e6: 2_000_000,
            allowed_length: 2,
            last_n: u32::MAX,
            breakers: List::truncated(breakers.iter().map(|it| Label::truncated(it))),
        };
        let (mut logits, tokens) = ([0.0; 128], Vec::from_iter(text.bytes().map(i32::from)));
        apply(&dry, &mut logits, &tokens, |token| vec![token as u8]);
        let all = (0..128_u8).map(char::from).zip(logits);
        all.filter(|it| it.1 < 0.0).collect()
    }

    #[test]
    fn penalty_grows_with_repeat_length_until_breaker() {
        assert_eq!(penalties("ab a", &[]), []);
        assert_eq!(penalties("abc ab", &[]), [('c', -0.5)]);
        assert_eq!(penalties("abcdx cdy abcd", &[]), [('x', -2.0), ('y', -0.5)]);
        assert_eq!(penalties("abcdex abcde", &["ab"]), [('x', -1.0)]);
        assert_eq!(penalties("abcdex abcde", &["d"]), []);
        assert_eq!(penalties("abc: abc", &[":"]), [], "a breaker is free");
        let endless = penalties(&"a".repeat(1_000_000), &["\n"]);
        assert!(matches!(endless[..], [('a', it)] if it.is_finite() && it < -1e20));
    }
}
