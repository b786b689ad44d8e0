//! N-gram lookup: drafts whatever followed the same tokens earlier in the prompt or answer. Pure.

use super::policy::{DraftToken, Source};

/// A single-token match is too weak a predictor.
const MATCH_MIN: usize = 2;
/// Longer matches are no more reliable.
const MATCH_MAX: usize = 24;
/// A few dozen pages. A longer search would slow down every token.
const LOOK_BACK: usize = 16_384;

/// Up to `most` tokens that followed the longest earlier match of the last tokens. Ties go to the
/// latest match.
pub(super) fn guess(tokens: &[i32], most: usize) -> Vec<DraftToken> {
    let recent = &tokens[tokens.len().saturating_sub(LOOK_BACK)..];
    let mut best = (0, 0);
    for end in (1..recent.len()).rev() {
        let pairs = recent[..end].iter().rev().zip(recent.iter().rev());
        let length = pairs.take(MATCH_MAX).take_while(|(a, b)| a == b).count();
        if length > best.0 {
            best = (length, end);
        }
        if length == MATCH_MAX {
            break;
        }
    }
    let (length, end) = best;
    if length < MATCH_MIN {
        return Vec::new();
    }
    // Wrap around at the end, since the text is then periodic. Never draft image tokens.
    let following = recent[end..].iter().cycle().take_while(|it| **it >= 0);
    let guess = |(token, matched): (&i32, usize)| DraftToken {
        token: *token,
        source: Source::Lookup(matched),
    };
    following.zip(length..).take(most).map(guess).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(text: &[i32], most: usize) -> Vec<i32> {
        guess(text, most).iter().map(|it| it.token).collect()
    }

    #[test]
    fn drafts_continuation_of_longest_match() {
        assert_eq!(tokens(&[1, 2, 3, 4, 5, 9, 1, 2, 3], 2), [4, 5]);
        assert_eq!(tokens(&[1, 2, 4, 1, 2, 5, 8, 1, 2], 1), [5], "the latest");
        assert_eq!(tokens(&[8, 1, 2, 4, 1, 2, 5, 8, 1, 2], 1), [4]);
        assert_eq!(tokens(&[6, 7, 6, 7], 5), [6, 7, 6, 7, 6]);
        assert_eq!(tokens(&[1, 2, 3, -4, 5, 1, 2], 5), [3], "a picture follows");
        assert_eq!(tokens(&[1, 2, 3, 4, 3], 5), [0; 0], "one is not enough");
        assert_eq!(tokens(&[], 5), [0; 0]);
        let sources = guess(&[1, 2, 3, 4, 1, 2], 2)
            .into_iter()
            .map(|it| it.source);
        assert!(sources.eq([2, 3].map(Source::Lookup)));
    }
}
