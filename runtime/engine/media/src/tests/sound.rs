//! Tests with concatenated, truncated and unsupported recordings.

use super::{TONES, sample, samples};
use crate::RATE;

const HIGH_TONES: &str = "more/high.mp3 more/high.aac more/stereo.aac more/high.aiff more/high.caf";

/// Estimates the frequency over the quarter second starting at `seconds`.
fn hertz(all: &[f32], seconds: f64) -> usize {
    let part = &all[(seconds * f64::from(RATE)) as usize..][..RATE as usize / 4];
    let rises = part.windows(2).filter(|it| it[0] < 0.0 && it[1] >= 0.0);
    (4 * rises.count() + 20) / 40 * 40
}

fn loudness(all: &[f32]) -> f32 {
    (all.iter().map(|it| it * it).sum::<f32>() / all.len() as f32).sqrt()
}

/// Builds a 16-bit, 16 kHz WAV file whose header declares `stated` bytes of audio.
fn wav(channels: &[f32], stated: Option<u32>) -> Vec<u8> {
    let wave = (0..RATE).map(|at| (at as f32 * 440.0 * std::f32::consts::TAU / RATE as f32).sin());
    let sound = wave.flat_map(|it| channels.iter().map(move |gain| (it * gain * 16e3) as i16));
    let sound: Vec<u8> = sound.flat_map(i16::to_le_bytes).collect();
    let (count, length) = (channels.len() as u32, stated.unwrap_or(sound.len() as u32));
    let whole = stated.unwrap_or_else(|| length.saturating_add(36));
    let format = [
        16,
        1 | count << 16,
        RATE,
        RATE * 2 * count,
        (2 * count) | 16 << 16,
    ];
    let format = format.map(u32::to_le_bytes).concat();
    let (whole, length) = (whole.to_le_bytes(), length.to_le_bytes());
    [
        b"RIFF",
        &whole[..],
        b"WAVEfmt ",
        &format,
        b"data",
        &length,
        &sound,
    ]
    .concat()
}

#[test]
fn decodes_all_parts_of_concatenated_audio() {
    let all_tones = format!("{TONES} {HIGH_TONES}");
    let twice = all_tones.split(' ').map(|name| [name, name]);
    let mixed = [
        ["tone.mp3", "more/high.mp3"],
        ["more/high.mp3", "tone.mp3"],
        ["more/high.aac", "more/stereo.aac"],
        ["tone.wav", "more/high.mp3"],
        ["tone.ogg", "more/opposite.opus"],
        ["tone.flac", "more/high.aiff"],
    ];
    for names in twice.chain(mixed) {
        let joined = samples(names.map(sample).concat());
        let (seconds, all) = joined.unwrap_or_else(|why| panic!("{names:?}: {why}"));
        for seconds in [seconds, all.len() as f64 / f64::from(RATE)] {
            assert!((1.9..2.35).contains(&seconds), "{names:?}: {seconds}");
        }
        let expected = names.map(|name| if name.starts_with("more") { 880 } else { 440 });
        assert_eq!([0.4, 1.5].map(|at| hertz(&all, at)), expected, "{names:?}");
    }
}

#[test]
fn error_identifies_unreadable_part() {
    let refused = samples(["tone.wav", "more/gsm.wav"].map(sample).concat()).unwrap_err();
    assert!(
        refused.contains("part 2 of 2") && refused.contains("GSM"),
        "{refused}"
    );
}

#[test]
fn rejects_too_many_concatenated_files() {
    let refused = samples(wav(&[1.0], None)[..48].repeat(50_000)).unwrap_err();
    assert!(refused.contains("more than 4096 files"), "{refused}");
}

#[test]
fn reads_whole_wav_despite_wrong_header_length() {
    for stated in [
        None,
        Some(0),
        Some(u32::MAX),
        Some(0x7fff_ffff),
        Some(8_000),
    ] {
        let (seconds, all) = samples(wav(&[1.0], stated)).unwrap();
        assert_eq!((seconds, all.len()), (1.0, RATE as usize), "{stated:?}");
    }
}

#[test]
fn error_names_unsupported_codec() {
    for (name, codec) in [
        ("call.amr", "AMR"),
        ("call.3gp", "AMR"),
        ("gsm.wav", "GSM"),
        ("surround.m4a", "AAC in 5.1"),
        ("film.mka", "AC-3"),
        ("song.wma", "WMA"),
    ] {
        let refused = samples(sample(&format!("more/{name}"))).unwrap_err();
        assert!(
            refused.contains(&format!("as {codec},")),
            "{name}: {refused}"
        );
    }
    // No free encoder writes HE-AAC, so patch the header to claim it: 22.05 kHz, doubled by SBR.
    let mut file = sample("tone.m4a");
    let at = memchr::memmem::find(&file, b"\x12\x10\x56\xe5\x00").unwrap();
    file[at..at + 5].copy_from_slice(b"\x2b\x92\x08\x00\x00");
    assert!(samples(file).unwrap_err().contains("as HE-AAC,"));
}

#[test]
fn downmix_avoids_phase_cancellation() {
    let alone = loudness(&samples(wav(&[1.0], None)).unwrap().1);
    for gains in [&[1.0, -1.0][..], &[1.0, 1.0], &[1.0, -1.0, -1.0, 1.0]] {
        let mixed = loudness(&samples(wav(gains, None)).unwrap().1);
        assert!((mixed / alone - 1.0).abs() < 0.01, "{gains:?}: {mixed}");
    }
    for name in ["more/opposite.opus", "more/opposite.mp3"] {
        let all = samples(sample(name)).unwrap().1;
        assert!(loudness(&all) > 0.05 && hertz(&all, 0.4) == 880, "{name}");
    }
}

#[test]
fn conceals_few_corrupt_packets_but_rejects_many() {
    let with_damage = |every: usize| {
        let (mut file, mut at) = (sample("more/stereo.aac"), 0);
        for index in 1.. {
            let Some([_, _, _, a, b, c, ..]) = file.get(at..) else {
                break;
            };
            let length = usize::from(a & 3) << 11 | usize::from(*b) << 3 | usize::from(c >> 5);
            if index % every == 0 {
                // A coupling channel element, which is invalid in this stream.
                file[at + 7..at + length].fill(0x40);
            }
            at += length;
        }
        samples(file).map(|(_, all)| all.len())
    };
    assert_eq!(with_damage(30), with_damage(usize::MAX));
    assert!(
        with_damage(2)
            .unwrap_err()
            .contains("% of the recording is damaged")
    );
}
