//! The text pipeline's output must not depend on token or attempt boundaries.

use super::{Rig, names, peer, piece, seed};
use crate::text::Pipeline;
use kernel::{Entropy, Machine, scripted};
use messages::request_proxy::Seed;
use messages::{EndReason, Label, List};

/// Whether a stop string ended the output.
const STOPPED: bool = true;
const WHOLE: bool = false;

/// The output for these tokens, and whether a stop string ended it.
fn run(tokens: &[&[u8]], stops: &[&str]) -> (String, bool) {
    let mut pipeline = Pipeline::new(stops.iter().copied());
    let mut out = String::new();
    for token in tokens {
        let before = out.len();
        if pipeline.feed(token, &mut out) {
            return (out, STOPPED);
        }
        pipeline.invariants();
        assert!(out.is_char_boundary(before), "text that was out changed");
    }
    out.push_str(&pipeline.finish());
    (out, WHOLE)
}

/// A simple reference model: decodes all bytes at once, then scans for the first stop string to
/// complete.
fn model(bytes: &[u8], stops: &[&str]) -> (String, bool) {
    // A trailing partial character is dropped; only invalid bytes are replaced.
    let whole = match bytes.utf8_chunks().last() {
        Some(last)
            if std::str::from_utf8(last.invalid()).is_err_and(|e| e.error_len().is_none()) =>
        {
            &bytes[..bytes.len() - last.invalid().len()]
        }
        _ => bytes,
    };
    let text = String::from_utf8_lossy(whole).into_owned();
    for (at, c) in text.char_indices() {
        let so_far = &text[..at + c.len_utf8()];
        let ended = stops
            .iter()
            .filter(|stop| !stop.is_empty() && so_far.ends_with(*stop));
        if let Some(stop) = ended.max_by_key(|stop| stop.len()) {
            return (so_far[..so_far.len() - stop.len()].to_owned(), STOPPED);
        }
    }
    (text, WHOLE)
}

#[test]
fn buffers_only_partial_stop_strings_and_characters() {
    let mut pipeline = Pipeline::new(["\n\nUser:"]);
    let mut out = String::new();
    pipeline.feed(b"hello\n", &mut out);
    assert_eq!(out, "hello");
    pipeline.feed(b"\nUs", &mut out);
    assert_eq!(out, "hello");
    pipeline.feed(b"e it", &mut out);
    assert_eq!(out, "hello\n\nUse it");
    pipeline.feed(b" caf\xc3", &mut out);
    assert_eq!(out, "hello\n\nUse it caf");
}

/// Random bytes biased towards stop strings, multi-byte characters and fragments of both.
fn draw_bytes(entropy: &mut Entropy, len: u64) -> Vec<u8> {
    const ALPHABET: [&[u8]; 10] = [
        b"a",
        b"a",
        b"b",
        b"ab",
        "é".as_bytes(),
        "🌐".as_bytes(),
        b"\xff",
        b"\xc3",
        b"\xe2\x82",
        b"c",
    ];
    let pieces = (0..len).map(|_| ALPHABET[usize::try_from(entropy.below(10)).unwrap()]);
    pieces.flatten().copied().collect()
}

fn cut<'a>(entropy: &mut Entropy, mut bytes: &'a [u8]) -> Vec<&'a [u8]> {
    let mut tokens = Vec::new();
    while !bytes.is_empty() {
        let len = usize::try_from(entropy.below(5)).unwrap().min(bytes.len());
        let (token, rest) = bytes.split_at(len);
        tokens.push(token);
        bytes = rest;
    }
    tokens
}

#[test]
fn output_is_independent_of_token_boundaries() {
    const STOPS: [&[&str]; 6] = [
        &[],
        &["aba"],
        &["éa", "", "b🌐"],
        &["aab", "ab", "abab"],
        &["\u{FFFD}b"],
        &["caca", "acac"],
    ];
    let mut entropy = Entropy::from_number(11);
    let mut stopped = 0;
    for _ in 0..20_000 {
        let len = 1 + entropy.below(12);
        let bytes = draw_bytes(&mut entropy, len);
        let stops = STOPS[usize::try_from(entropy.below(6)).unwrap()];
        let expected = model(&bytes, stops);
        let tokens = cut(&mut entropy, &bytes);
        assert_eq!(run(&tokens, stops), expected, "{tokens:?}, {stops:?}");
        stopped += u32::from(expected.1);
    }
    assert!((1_000..19_000).contains(&stopped), "{stopped} stopped");
}

#[test]
fn reports_which_stop_string_matched() {
    for (stops, expected) in [
        (vec!["x", "", "cd", "bcd"], Some(3)),
        (vec!["d"], Some(0)),
        (vec!["e"], None),
    ] {
        let mut pipeline = Pipeline::new(stops);
        pipeline.feed(b"abcd", &mut String::new());
        assert_eq!(pipeline.stopped_by, expected);
    }
}

/// The answer's length in the stop string tests.
const TOKENS: u32 = 40;

fn stopping(draw: u64, stops: &[&str]) -> Rig {
    let stops = List::truncated(stops.iter().map(|stop| Label::truncated(stop)));
    Rig::new(Seed {
        seed: Some(draw),
        stops,
        ..seed()
    })
}

/// The number of tokens until the text contains `stop`.
fn tokens_until(draw: u64, stop: &str) -> u32 {
    (1..=TOKENS)
        .find(|tokens| scripted::text(draw, *tokens).contains(stop))
        .unwrap()
}

/// Loses the provider after `k` tokens, and checks that the answer still ends before `stop`.
fn check(draw: u64, stop: &str, k: u32) {
    let whole = scripted::text(draw, TOKENS);
    let expected = whole.split(stop).next().unwrap();
    let needed = tokens_until(draw, stop);
    let mut rig = stopping(draw, &["never said", stop]);
    rig.accepted(peer(1));
    rig.stream_tokens(0..k.min(needed));
    if k < needed {
        rig.stream_ended();
        rig.accepted(peer(2));
        rig.stream_tokens(k..needed);
    }
    assert_eq!(rig.text, expected, "{stop:?}, the provider lost at {k}");
    let (reason, usage, _) = rig.finished();
    assert_eq!((reason, usage.completion), (EndReason::Stop, needed));
}

#[test]
fn detects_stop_string_across_resume_point() {
    let mut across = 0;
    for draw in 0..4 {
        let text = scripted::text(draw, TOKENS);
        let letters: Vec<(usize, char)> = text.char_indices().collect();
        // Vary length and offset, so that stop strings span tokens and multi-byte characters.
        for start in (20..160).step_by(7) {
            let len = 2 + start % 17;
            let stop = &text[letters[start].0..letters[start + len].0];
            let first = text.find(stop).unwrap();
            let needed = tokens_until(draw, stop);
            let begun = (0..=needed)
                .rfind(|n| scripted::text(draw, *n).len() <= first)
                .unwrap();
            across += u32::from(needed > begun + 1);
            for k in begun..=needed {
                check(draw, stop, k);
            }
        }
    }
    assert!(across > 20, "{across} stop strings lie across tokens");
}

#[test]
fn stop_string_cancels_job() {
    let mut rig = stopping(5, &["STOP"]);
    rig.accepted(peer(1));
    assert_eq!(names(&rig.tokens(0, vec![piece(1, b"one ST")])), "text");
    assert_eq!(rig.text, "one ");
    let rest = vec![piece(2, b"OP two"), piece(3, b" three")];
    assert_eq!(names(&rig.tokens(1, rest)), "cancel end");
    assert_eq!(rig.text, "one ");
    // The token after the stop string in the same batch does not count.
    assert_eq!(rig.finished().1.completion, 2);
}

#[test]
fn flushes_partial_stop_string_at_end() {
    let mut rig = stopping(5, &["STOP"]);
    rig.accepted(peer(1));
    rig.tokens(0, vec![piece(1, b"one STO")]);
    assert_eq!(rig.text, "one ");
    assert_eq!(names(&rig.end(EndReason::Length, 1)), "text end");
    assert_eq!(rig.text, "one STO");
}

#[test]
fn debug_output_omits_buffered_text() {
    let mut rig = stopping(5, &["secret"]);
    rig.accepted(peer(1));
    rig.tokens(0, vec![piece(1, b"secre")]);
    assert!(!format!("{:?}{:?}", rig.on.actor, rig.on.actor.view()).contains("secre"));
}
